//! Stored expressions, and the texts of earlier formats that no longer bind.

use std::sync::Arc;

use binder::definitions::row_name;
use binder::{Binder, row_item};
use common::definitions::Stored;
use common::error::Report;
use common::ids::{Oid, REFERENCE};
use common::types::{Scalar, SqlType};
use common::user_types::UserTypeKind;
use functions::context::ParameterTypes;
use syntax::ast;
use tree::stored::decode;
use tree::{Item, ItemId};
use types::text::quoting::quote_ident;

use crate::names::quoted;
use crate::writer::{Definition, Printer};

impl Printer<'_> {
    /// A stored expression. Only a text needs the columns of its `rows`, and the type that a
    /// constant without one is read as.
    pub fn stored(self, stored: &Stored, rows: &[Arc<Item>], ty: Option<SqlType>) -> Definition {
        let found = match stored {
            Stored::Tree(tree) => {
                let row = |id| {
                    let name =
                        row_name(id).or(rows.first().map(|row| &*row.name)).unwrap_or_default();
                    row_item(id, name, tree.columns.iter().map(|it| (it, Scalar::Unknown.into())))
                        .into()
                };
                let rows = [ItemId::ROW, ItemId::OLD, ItemId::NEW].map(row).into();
                decode(tree, &self.settings.types).ok().map(|it| (it.tree, rows))
            }
            Stored::Text(_) => {
                self.bound(&ast::Expr::stored(stored), rows, ty).ok().zip(Some(rows.to_vec()))
            }
        };
        match found {
            Some((value, rows)) => self.standalone(&value, &rows),
            None => Definition { text: self.unbound(stored), is_name_or_call: false },
        }
    }

    /// A syntax tree over these rows, as it would be shown once it was stored.
    pub fn unresolved(self, expr: &ast::Expr, rows: &[Arc<Item>]) -> Result<Definition, Report> {
        self.bound(expr, rows, None).map(|value| self.standalone(&value, rows))
    }

    fn bound(
        &self,
        expr: &ast::Expr,
        rows: &[Arc<Item>],
        ty: Option<SqlType>,
    ) -> Result<tree::Expr, Report> {
        let (reader, parameters) = (self.settings.for_definition(), ParameterTypes::default());
        Ok(Binder::new(self.catalog, &reader, &parameters).standalone(expr, rows, ty)?)
    }

    /// A definition that cannot be bound, as it was written, with names in place of oids.
    pub fn unbound(&self, stored: &Stored) -> String {
        let Stored::Text(text) = stored else { return stored.to_string() };
        let mut parts = text.split(REFERENCE);
        let mut out = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match self.reference(part) {
                Some((name, rest)) => {
                    // The opening quote.
                    out.pop();
                    out.extend([&name, rest]);
                }
                None => out.extend([REFERENCE].into_iter().chain(part.chars())),
            }
        }
        out
    }

    /// What replaces the reference that a text begins with, and the rest of the text.
    fn reference<'t>(&self, text: &'t str) -> Option<(String, &'t str)> {
        // Formats 1 to 11 have ONLY as a schema.
        if let Some(rest) = text.strip_prefix("only\".") {
            return Some(("ONLY ".to_owned(), rest));
        }
        let (number, rest) = text.split_at(text.find(['"', '\''])?);
        let (oid, routines) = (Oid(number.parse().ok()?), &self.settings.routines);
        if let Some(rest) = rest.strip_prefix('\'') {
            return Some((quoted(self.label(oid)?), rest));
        }
        let Some(named) = rest.strip_prefix("\".") else {
            let (schema, name) = self.catalog.relation_by_oid(oid)?;
            return Some((self.relation_name(&schema, &name), &rest[1..]));
        };
        let ty = self.settings.types.value_type(oid).map(|ty| self.type_name(ty));
        let Some(name) = ty.or_else(|| routines.by_oid(oid).map(|_| self.routine_name(oid))) else {
            let schema = routines.operator(oid).map(|it| quote_ident(&it.signature.schema) + ".");
            return Some((schema.unwrap_or_default(), named));
        };
        // The name that was written may have been another one.
        let rest = match named.strip_prefix('"') {
            Some(inside) => inside.split_once('"')?.1,
            None => named.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_' || c == '$'),
        };
        Some((name, rest))
    }

    fn label(&self, oid: Oid) -> Option<&str> {
        self.settings.types.created().find_map(|ty| {
            let UserTypeKind::Enum(of) = ty.kind else { return None };
            of.definition().labels.iter().find(|it| it.oid == oid).map(|it| &*it.name)
        })
    }
}
