//! Expressions over a table's rows that the server evaluates by itself: row filters and times of
//! expiry. They may use nothing that a user has defined, so they depend only on columns.

use binder::pinning::{pinned_text, used};
use catalog::objects::{Column, Table};
use common::error::Report;
use common::types::SqlType;
use functions::routines::{has_call, is_immutable};
use syntax::ast::Expr;

use crate::expression::stored_expression::{unqualified, with_oids};
use crate::lookup::context::DdlContext;

/// What such an expression is.
pub(crate) struct OverRow {
    /// As the catalog keeps it.
    pub(crate) text: String,
    pub(crate) columns: Vec<Column>,
    pub(crate) is_immutable: bool,
    pub(crate) calls_routines: bool,
}

/// Binds one that is to be of a type. Errors name the `clause`.
pub(crate) fn over_row(
    context: &DdlContext,
    table: &Table,
    (expr, ty): (&Expr, SqlType),
    clause: &'static str,
) -> Result<OverRow, Report> {
    let tree = with_oids(&unqualified(expr, &table.name), context)?;
    let visible: Vec<&Column> = table.visible_columns().collect();
    let named: Vec<_> = visible.iter().map(|column| column.named()).collect();
    let bound = compiler::bind_expression_in(clause, &tree, &named, ty, &context.settings)?;
    let text = pinned_text(&tree, &compiler::one_row_of(&named), ty, &context.settings)?;
    let read = bound.expr.column_refs().into_iter().filter_map(|it| it.name.parse::<usize>().ok());
    Ok(OverRow {
        columns: read.filter_map(|at| visible.get(at).copied().cloned()).collect(),
        is_immutable: is_immutable(&bound.expr, &context.settings.routines),
        // A function in SQL may have been inlined.
        calls_routines: has_call(&bound.expr) || used(&text).next().is_some(),
        text,
    })
}
