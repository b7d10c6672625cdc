//! Checks of column defaults and generation expressions.

use binder::pinning::pinned_text;
use catalog::objects::{Column, Generated};
use common::error::{ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use sqlparser::ast::{CastKind, DataType, Expr};

use crate::expression::stored_expression::{self, stored_text};
use crate::lookup::context::DdlContext;

/// What errors call a default.
pub(crate) const DEFAULT_CLAUSE: &str = "DEFAULT expressions";

/// The text of a default of a column or a domain, once it is known to fit its type.
pub(crate) fn default_text(
    expr: &Expr,
    name: &str,
    ty: SqlType,
    context: &DdlContext,
) -> Result<String, Report> {
    let names_relation = ty == Scalar::Regclass.into() && matches!(expr, Expr::Value(_));
    let typed = || Expr::Cast {
        kind: CastKind::DoubleColon,
        expr: Box::new(expr.clone()),
        data_type: DataType::Regclass,
        format: None,
    };
    let text =
        if names_relation { stored_text(&typed(), context)? } else { stored_text(expr, context)? };
    if stored_expression::names_columns(expr) {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use column reference in DEFAULT expression",
        )
        .with_kind(ErrorKind::InvalidDefault));
    }
    let bound = binder::bind_expression_in(DEFAULT_CLAUSE, &text, &[], ty, &context.settings)
        .map_err(|e| naming_column(e.report(), "default", name, ty))?;
    refuse_subquery(&bound.expr, "DEFAULT expression")
        .map_err(|report| report.with_kind(ErrorKind::InvalidDefault))?;
    let meaning = |text: &str, settings: &SessionSettings| {
        binder::bind_expression(text, &[], ty, settings).ok().map(|bound| bound.expr)
    };
    pinned_text(&text, &context.settings, meaning)
}

/// The default of a column; `None` for NULL, which is the same as none unless a domain or a cast to
/// the column's length has a say.
pub(crate) fn column_default(
    expr: &Expr,
    column: &Column,
    context: &DdlContext,
) -> Result<Option<String>, Report> {
    let text = default_text(expr, &column.name, column.ty, context)?;
    let is_null = matches!(expr, Expr::Value(value) if value.value == sqlparser::ast::Value::Null);
    Ok((!is_null || column.domain.is_some() || column.ty != column.ty.without_typmod())
        .then_some(text))
}

fn refuse_subquery(expr: &datafusion::logical_expr::Expr, position: &str) -> Result<(), Report> {
    match functions::effects::has_subquery(expr) {
        true => Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot use subquery in {position}"),
        )),
        false => Ok(()),
    }
}

/// Checks the generation expressions of a table's new columns, and brings them into the form that
/// the catalog keeps.
pub(crate) fn check_generated(
    columns: &mut [Column],
    is_new: impl Fn(&Column) -> bool,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let visible: Vec<Column> =
        columns.iter().filter(|c| !c.dropped && !c.hidden).cloned().collect();
    let names: Vec<_> = visible.iter().map(|c| c.named()).collect();
    for column in columns
        .iter_mut()
        .filter(|c| !c.dropped && !c.hidden && c.generated == Some(Generated::Stored) && is_new(c))
    {
        let text = column.default.as_deref().unwrap_or("NULL");
        let bound = binder::bind_expression(text, &names, column.ty, settings)
            .map_err(|e| naming_column(e.report(), "generation", &column.name, column.ty))?;
        refuse_subquery(&bound.expr, "column generation expression")?;
        let used = bound.expr.column_refs();
        let generated = |name: &str| {
            name.parse()
                .ok()
                .and_then(|at: usize| visible.get(at))
                .filter(|c| c.generated == Some(Generated::Stored))
        };
        if let Some(other) = used.iter().find_map(|c| generated(&c.name)) {
            let message = format!(
                "cannot use generated column \"{}\" in column generation expression",
                other.name
            );
            return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message)
                .with_kind(ErrorKind::GeneratedColumnUsed { name: other.name.clone() })
                .with_detail("A generated column cannot reference another generated column."));
        }
        if !functions::routines::is_immutable(&bound.expr, &settings.routines) {
            return Err(Report::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                "generation expression is not immutable",
            ));
        }
        let ty = column.ty;
        let meaning = |text: &str, settings: &SessionSettings| {
            binder::bind_expression(text, &names, ty, settings).ok().map(|bound| bound.expr)
        };
        column.default = Some(pinned_text(text, settings, meaning)?);
    }
    Ok(())
}

/// If a column's "default" or "generation" expression is of a wrong type, the error says so.
fn naming_column(report: Report, role: &str, column: &str, ty: SqlType) -> Report {
    let Some(ErrorKind::Unassignable { found }) = report.kind.as_deref() else { return report };
    let message =
        format!("column \"{column}\" is of type {ty} but {role} expression is of type {found}");
    report.with(|report| report.message = message)
}
