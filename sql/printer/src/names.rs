//! Constants, and the names of objects. A number, TRUE and FALSE are written as they are, and all
//! other constants as a string with its type.

use binder::expr::call::extensions_needed;
use binder::expr::collation::bare_collation;
use common::collations::Collation;
use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use common::user_types::extensions::Extension;
use functions::context::{ExprContext, ParameterTypes, SessionSettings};
use functions::resolve;
use functions::resolve::routines::{choose_operator, hides_operator};
use functions::routines::RoutineType;
use tree::Operator;
use types::text::quoting::quote_ident;
use types::value::text_output::to_text;

use crate::writer::{Form, Printer, Written};

impl Printer<'_> {
    pub(crate) fn constant(&self, value: &Datum, ty: SqlType) -> Written {
        let text = self.constant_text(value, ty);
        let (text, needs_type) = match value {
            Datum::Null => ("NULL".to_owned(), true),
            Datum::Bool(value) => (value.to_string(), false),
            Datum::Int4(0..) => (text, false),
            // Without a point it would be an integer.
            Datum::Numeric(_) if text.contains('.') && !text.starts_with('-') => {
                (text, ty.typmod >= 0)
            }
            _ => (quoted(&text), true),
        };
        Form::Plain.of(if needs_type && ty.scalar != Scalar::Unknown {
            format!("{text}::{}", self.type_name(ty))
        } else {
            text
        })
    }

    /// The text form of a value. An object of the catalog has its present name.
    pub(crate) fn constant_text(&self, value: &Datum, ty: SqlType) -> String {
        let named = match (value, ty.scalar) {
            (Datum::Null, _) => Some(String::new()),
            (Datum::Array(all), common::object_name!()) if ty.is_array => {
                let names = all.iter().map(|element| match element {
                    Datum::Null => Datum::Null,
                    _ => Datum::Text(self.constant_text(element, ty.scalar.into())),
                });
                let names = Datum::Array(all.with_elements(names.collect()));
                Some(to_text(&names, SqlType::array_of(Scalar::Text.into()), &self.settings.format))
            }
            (Datum::Oid(oid), Scalar::Regclass) => self
                .catalog
                .relation_by_oid(Oid(*oid))
                .map(|(schema, name)| self.relation_name(&schema, &name)),
            (Datum::Oid(oid), Scalar::Regtype) => self
                .settings
                .types
                .value_type(Oid(*oid))
                .map(|ty| self.type_name(ty.without_typmod())),
            (Datum::Oid(oid), Scalar::Regproc) => {
                self.settings.routines.by_oid(Oid(*oid)).map(|_| self.routine_name(Oid(*oid)))
            }
            (Datum::Oid(oid), Scalar::Regprocedure) => self.routine_signature(Oid(*oid)),
            (Datum::Oid(oid), Scalar::Regoper) => self.operator_symbol(Oid(*oid)),
            (Datum::Oid(oid), Scalar::Regoperator) => self.operator_signature(Oid(*oid)),
            (Datum::Oid(oid), Scalar::Regnamespace) => {
                self.catalog.schema_name(Oid(*oid)).map(|name| quote_ident(&name))
            }
            (Datum::Oid(oid), Scalar::Regcollation) => {
                self.settings.types.collation_by_oid(Oid(*oid)).map(|it| self.collation_name(it))
            }
            _ => self.search_object(value, ty),
        };
        let built_in = || match value {
            Datum::Oid(oid) => self.catalog.built_in_text(ty.scalar, Oid(*oid)),
            _ => None,
        };
        named.or_else(built_in).unwrap_or_else(|| to_text(value, ty, &self.settings.format))
    }

    /// A user-defined routine with the types of its arguments.
    fn routine_signature(&self, oid: Oid) -> Option<String> {
        let routine = self.settings.routines.by_oid(oid)?;
        let inputs = routine.parameters.iter().filter(|it| it.is_input);
        let types: Vec<String> = inputs.map(|it| self.parameter_type(&it.ty)).collect();
        Some(format!("{}({})", self.routine_name(oid), types.join(",")))
    }

    /// A user-defined operator with the types of its operands.
    fn operator_signature(&self, oid: Oid) -> Option<String> {
        let operator = &self.settings.routines.operator(oid)?.signature;
        let mut types: Vec<String> =
            operator.parameters.iter().map(|it| self.parameter_type(&it.ty)).collect();
        if types.len() == 1 {
            types.insert(0, "NONE".to_owned());
        }
        Some(format!("{}({})", self.operator_symbol(oid)?, types.join(",")))
    }

    /// The symbol of a user-defined operator, with its schema if the search path lacks that.
    fn operator_symbol(&self, oid: Oid) -> Option<String> {
        let SessionSettings { routines, search_path, .. } = self.settings;
        let operator = &routines.operator(oid)?.signature;
        Some(match search_path.contains(&operator.schema) {
            true => operator.name.clone(),
            false => format!("{}.{}", quote_ident(&operator.schema), operator.name),
        })
    }

    fn parameter_type(&self, ty: &RoutineType) -> String {
        match ty {
            RoutineType::Value(ty) => self.type_name(ty.without_typmod()),
            RoutineType::Polymorphic(name) => name.clone(),
        }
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

    /// Whether a relation's name has a schema, or is on the reader's search path.
    pub(crate) fn may_find(&self, name: &str) -> bool {
        let mut schemas = self.settings.relation_schemas();
        name.contains('.')
            || schemas.any(|it| self.catalog.relation_oid(it, name.trim_matches('"')).is_some())
    }

    /// A relation's name, with its schema where the bare name means another one or none.
    pub(crate) fn relation_name(&self, schema: &str, name: &str) -> String {
        let found = self
            .settings
            .relation_schemas()
            .find(|schema| self.catalog.relation_oid(schema, name).is_some());
        match found {
            Some(found) if found == schema => quote_ident(name),
            _ => format!("{}.{}", quote_ident(schema), quote_ident(name)),
        }
    }

    /// A type's name, with its schema where the bare name means another one or none.
    pub(crate) fn type_name(&self, ty: SqlType) -> String {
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
    pub(crate) fn extension_name(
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
    pub(crate) fn collation_name(&self, collation: Collation) -> String {
        let name = &collation.definition().name;
        if bare_collation(name, self.settings) == Some(collation) {
            return quote_ident(name);
        }
        let schema = self.catalog.schema_name(collation.definition().schema);
        format!("{}.{}", quote_ident(schema.as_deref().unwrap_or("pg_catalog")), quote_ident(name))
    }

    /// The same for a user-defined function.
    pub(crate) fn routine_name(&self, oid: Oid) -> String {
        let SessionSettings { routines, search_path, .. } = self.settings;
        let Some(routine) = routines.by_oid(oid) else { return oid.to_string() };
        let name = quote_ident(&routine.name);
        // A variadic function may take the calls of those in later schemas.
        let is_found = (routines.named(search_path, None, &routine.name).iter())
            .take_while(|it| !it.is_variadic || it.schema == routine.schema)
            .any(|it| it.oid == oid);
        if is_found { name } else { format!("{}.{name}", quote_ident(&routine.schema)) }
    }

    /// The same for a built-in one with so many arguments.
    pub(crate) fn built_in_name(&self, name: &str, arguments: usize) -> String {
        let namesakes = self.settings.routines.named(&self.settings.search_path, None, name);
        // A user's function hides a newer built-in one, and any if it takes a domain or precedes
        // pg_catalog.
        let is_early =
            namesakes.iter().any(|it| self.settings.before_pg_catalog().contains(&it.schema));
        let mut parameters = namesakes.iter().flat_map(|it| &it.parameters);
        let takes_domain = parameters
            .any(|it| matches!(it.ty, RoutineType::Value(ty) if ty.alias_oid().is_some()));
        let is_hidden = !namesakes.is_empty() && resolve::is_newer(name, arguments)
            || extensions_needed(name).next().is_none() && (is_early || takes_domain);
        match name {
            _ if is_choice(name) => name.to_ascii_uppercase(),
            _ if is_hidden => {
                format!("pg_catalog.{name}")
            }
            _ if name.starts_with("partita.") => name.to_owned(),
            _ if name.starts_with("_pg_") => format!("information_schema.{name}"),
            _ => self.extension_name(extensions_needed(name), quote_ident(name)),
        }
    }

    /// The same for an operator between these types.
    pub(crate) fn operator_name(
        &self,
        Operator { symbol, oid }: &Operator,
        types: &[SqlType],
    ) -> String {
        let settings = self.settings;
        let visible = settings.routines.operators(&settings.search_path, None, symbol);
        let cx = ExprContext { settings, parameters: &ParameterTypes::default() };
        let Some(found) = oid.and_then(|oid| settings.routines.operator(oid)) else {
            let is_hidden = hides_operator(&cx, &visible, types);
            return if is_hidden {
                format!("OPERATOR(pg_catalog.{symbol})")
            } else {
                symbol.clone()
            };
        };
        match choose_operator(&cx, &visible, true, types) {
            Ok(Some(bare)) if bare.signature.oid == found.signature.oid => symbol.clone(),
            _ => format!("OPERATOR({}.{symbol})", quote_ident(&found.signature.schema)),
        }
    }
}

/// COALESCE and its relatives.
pub(crate) fn is_choice(name: &str) -> bool {
    matches!(name, "coalesce" | "greatest" | "least" | "nullif")
}

/// A string by the standard, in which a backslash is one.
pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
