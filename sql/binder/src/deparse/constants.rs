//! Constants: a number, TRUE and FALSE as they are, all others as a string with its type.

use common::datum::Datum;
use common::types::{Scalar, SqlType};
use common::user_types::extensions::Extension;
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::ObjectName;
use types::text::quoting::quote_ident;

use super::{Form, Writer, Written};
use crate::error::Result;
use crate::expr::collation::named_collation;

impl Writer<'_, '_> {
    /// A string or NULL without a type.
    pub(super) fn open(&self, text: Option<String>) -> Written {
        let shown = text.as_ref().map_or_else(|| "NULL".to_owned(), |text| quoted(text));
        Written { open: Some(text), ..Written::new(shown, Scalar::Unknown, Form::Plain) }
    }

    /// A constant without a type becomes one of this type; anything else stays.
    pub(super) fn decided(&self, written: Written, ty: SqlType) -> Result<Written> {
        if self.shows_casts { self.typed(written, ty) } else { Ok(written) }
    }

    /// The same where the definition itself gives the type.
    pub(super) fn typed(&self, written: Written, ty: SqlType) -> Result<Written> {
        if let Some(entries) = written.entries.as_ref().filter(|_| ty.row_definition().is_some()) {
            return self.row(entries.clone(), Some(ty));
        }
        let Some(open) = &written.open else { return Ok(written) };
        let Some(text) = open else {
            return Ok(Written::new(
                format!("NULL::{}", self.type_name(ty.without_typmod())),
                ty,
                Form::Plain,
            ));
        };
        if ty.scalar == Scalar::Unknown {
            return Ok(written);
        }
        // What a modifier does to the value is not done yet: the type says that it will be.
        let read_as = if ty.scalar == Scalar::Interval { ty } else { ty.without_typmod() };
        let cx = self.binder.cx();
        let value = resolve::cast(
            &cx,
            resolve::unknown_literal(text.clone()),
            read_as,
            CastContext::Explicit,
        )?;
        Ok(match resolve::constant(&value.expr, value.ty) {
            Some(value) if ty.scalar != Scalar::Regclass => self.constant(&value, ty),
            _ => self.named_object(text, ty),
        })
    }

    /// An expression by itself: an open constant is text.
    pub(super) fn settled(&self, written: Written) -> Result<Written> {
        self.decided(written, Scalar::Text.into())
    }

    pub(super) fn constant(&self, value: &Datum, ty: SqlType) -> Written {
        let text = self.search_object(value, ty).unwrap_or_else(|| {
            types::value::text_output::to_text(value, ty, &self.settings.format)
        });
        let is_bare = match (value, ty.typmod) {
            (Datum::Bool(_), _) => {
                return Written::new(if text == "t" { "true" } else { "false" }, ty, Form::Plain);
            }
            (Datum::Null, _) => {
                return Written::new(format!("NULL::{}", self.type_name(ty)), ty, Form::Plain);
            }
            (Datum::Int4(number), _) => *number >= 0,
            // Without a point it would be an integer.
            (Datum::Numeric(_), -1) => text.contains('.') && !text.starts_with('-'),
            _ => false,
        };
        let text =
            if is_bare { text } else { format!("{}::{}", quoted(&text), self.type_name(ty)) };
        Written::new(text, ty, Form::Plain)
    }

    /// The name of a text search configuration or dictionary, with its schema if the search path
    /// lacks that.
    fn search_object(&self, value: &Datum, ty: SqlType) -> Option<String> {
        let (Datum::Oid(oid), Scalar::Regconfig | Scalar::Regdictionary) = (value, ty.scalar)
        else {
            return None;
        };
        let (schema, object) =
            resolve::search_objects(self.settings).find(|(_, object)| object.oid.0 == *oid)?;
        Some(self.in_schema(schema, quote_ident(&object.name)))
    }

    fn in_schema(&self, schema: &str, name: String) -> String {
        let is_searched =
            schema == "pg_catalog" || self.settings.search_path.iter().any(|own| own == schema);
        if is_searched { name } else { format!("{}.{name}", quote_ident(schema)) }
    }

    /// A constant that the binder has bound.
    pub(super) fn bound_constant(&self, bound: &TypedExpr) -> Option<Written> {
        resolve::constant(&bound.expr, bound.ty).map(|value| self.constant(&value, bound.ty))
    }

    /// `'t'::regclass`; the catalog keeps the oid of a sequence, whose name may have changed.
    fn named_object(&self, text: &str, ty: SqlType) -> Written {
        let by_oid = text.parse().ok().filter(|_| ty.scalar == Scalar::Regclass);
        let name = by_oid
            .and_then(|oid| self.binder.view.relation_by_oid(common::ids::Oid(oid)))
            .map(|(schema, name)| self.relation_name(&schema, &name));
        Written::new(
            format!("{}::{}", quoted(name.as_deref().unwrap_or(text)), self.type_name(ty)),
            ty,
            Form::Plain,
        )
    }

    /// A relation's name, with its schema where the bare name means another one or none.
    pub(super) fn relation_name(&self, schema: &str, name: &str) -> String {
        let found = self
            .settings
            .relation_schemas()
            .find(|schema| self.binder.view.relation_oid(schema, name).is_some());
        match found {
            Some(found) if found == schema => quote_ident(name),
            _ => format!("{}.{}", quote_ident(schema), quote_ident(name)),
        }
    }

    /// A type's name, with its schema where the bare name means another one or none.
    pub(super) fn type_name(&self, ty: SqlType) -> String {
        let settings = self.settings;
        let Some((user, is_array)) = settings.types.by_either_oid(ty.oid()) else {
            return self.extension_name(Extension::of_type(ty.scalar), ty.to_string());
        };
        let is_found = settings
            .types
            .visible(&settings.search_path, &user.name)
            .is_some_and(|found| found.oid == user.oid);
        let brackets = if is_array { "[]" } else { "" };
        match if is_found { None } else { settings.types.name_of(user.oid) } {
            Some((schema, _)) => {
                format!("{}.{}{brackets}", quote_ident(schema), quote_ident(&user.name))
            }
            None => format!("{}{brackets}", quote_ident(&user.name)),
        }
    }

    /// The name of what one of these extensions may define, with its schema if the search path
    /// lacks that.
    pub(super) fn extension_name(
        &self,
        extensions: impl IntoIterator<Item = Extension>,
        name: String,
    ) -> String {
        match extensions.into_iter().find_map(|extension| self.settings.types.schema_of(extension))
        {
            Some(schema) => self.in_schema(schema, name),
            None => name,
        }
    }

    /// A collation's name, with its schema where the bare name means another one or none.
    pub(super) fn collation_name(&self, name: &ObjectName) -> Result<String> {
        let collation = named_collation(name, &self.binder.settings)?;
        let own = &collation.definition().name;
        let bare = ObjectName::new([own]);
        if named_collation(&bare, self.settings).is_ok_and(|found| found == collation) {
            return Ok(quote_ident(own));
        }
        Ok(name.parts().iter().map(|part| quote_ident(part)).collect::<Vec<_>>().join("."))
    }
}

/// A string by the standard, in which a backslash is one.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
