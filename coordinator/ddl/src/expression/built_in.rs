//! Expressions over a table's rows that the server evaluates by itself: row filters and times of
//! expiry. They may use nothing that a user has defined, so they depend only on columns.

use binder::definitions::{columns_of, to_store};
use catalog::objects::{Column, Table};
use common::definitions::Stored;
use common::error::Report;
use common::types::SqlType;
use functions::routines::{has_call, is_immutable};
use syntax::ast::Expr;

use crate::expression::stored_expression::{unqualified, with_oids};
use crate::lookup::context::DdlContext;

/// What such an expression is.
pub(crate) struct OverRow {
    pub(crate) stored: Stored,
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
    let stored = to_store(&tree, &compiler::one_row_of(&named), Some(ty), &context.settings)?;
    let read = bound.expr.column_refs().into_iter().filter_map(|it| it.name.parse::<usize>().ok());
    // The type of a column stays as long as the column does.
    let names = columns_of(&stored);
    let is_foreign = |oid| {
        visible.iter().all(|it| it.ty.without_alias().oid() != oid || !names.contains(&it.name))
    };
    Ok(OverRow {
        columns: read.filter_map(|at| visible.get(at).copied().cloned()).collect(),
        is_immutable: is_immutable(&bound.expr, &context.settings.routines),
        // A function in SQL may have been inlined.
        calls_routines: has_call(&bound.expr) || stored.named().into_iter().any(is_foreign),
        stored,
    })
}
