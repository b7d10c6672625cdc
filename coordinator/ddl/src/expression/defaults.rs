//! Checks of column defaults and generation expressions.

use binder::definitions::to_store;
use binder::expr::type_name::name_of;
use catalog::objects::{Column, Generated};
use common::definitions::Stored;
use common::error::{ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use syntax::ast::{Expr, Kind, visit};
use syntax::position::Span;

use crate::expression::stored_expression::{self, with_oids};
use crate::lookup::context::DdlContext;

/// What errors call a default.
const DEFAULT_CLAUSE: &str = "DEFAULT expressions";

/// A default of a column or a domain, once it is known to fit its type.
pub(crate) fn stored_default(
    expr: &Expr,
    name: &str,
    ty: SqlType,
    context: &DdlContext,
) -> Result<Stored, Report> {
    let names_object = match ty.scalar {
        Scalar::Regproc
        | Scalar::Regprocedure
        | Scalar::Regoperator
        | Scalar::Regnamespace
        | Scalar::Regcollation => !ty.is_array || ty.alias.is_none(),
        Scalar::Regclass | Scalar::Regtype | Scalar::Regoper => ty.alias.is_none(),
        _ => false,
    };
    let tree = match ty == Scalar::Regclass.into() && matches!(expr.kind, Kind::Literal(_)) {
        true => with_oids(&expr.clone().cast(stored_expression::regclass()), context)?,
        false if names_object && expr.as_string().is_some() => {
            with_oids(&expr.clone().cast(name_of(ty)?), context)?
        }
        false => with_oids(expr, context)?,
    };
    let refused = |what: &str| {
        Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot use {what} in DEFAULT expression"),
        )
    };
    let misplaced = |part: &Expr| match part.kind {
        Kind::Column(_) | Kind::Star(_) => Some(part.span.locate(refused("column reference"))),
        Kind::Subquery(_) | Kind::Exists(_) | Kind::ArrayQuery(_) | Kind::InQuery { .. } => {
            Some(part.focus.locate(refused("subquery")))
        }
        _ => None,
    };
    visit::find(&tree, misplaced).map_or(Ok(()), Err)?;
    compiler::bind_expression_in(DEFAULT_CLAUSE, &tree, &[], ty, &context.settings)
        .map_err(|e| naming_column(e.report(), "default", name, ty))?;
    to_store(&tree, &[], Some(ty), &context.settings)
}

/// The default of a column; `None` for NULL, which is the same as none unless a domain or a cast to
/// the column's length has a say.
pub(crate) fn column_default(
    expr: &Expr,
    column: &Column,
    context: &DdlContext,
) -> Result<Option<Stored>, Report> {
    let stored = stored_default(expr, &column.name, column.ty, context)?;

    Ok((!expr.is_null() || column.domain.is_some() || column.ty != column.ty.without_typmod())
        .then_some(stored))
}

/// Checks the generation expressions of a table's new columns, and brings them into the form that
/// the catalog keeps.
pub(crate) fn check_generated(
    columns: &mut [Column],

    written: &[(String, Expr)],
    settings: &SessionSettings,
) -> Result<(), Report> {
    let visible: Vec<Column> =
        columns.iter().filter(|c| !c.dropped && !c.hidden).cloned().collect();
    let names: Vec<_> = visible.iter().map(|c| c.named()).collect();
    for column in columns
        .iter_mut()
        .filter(|c| !c.dropped && !c.hidden && c.generated == Some(Generated::Stored))
    {
        // One that is not written is a copy, which has been checked.
        let Some((_, tree)) = written.iter().find(|(name, _)| *name == column.name) else {
            continue;
        };
        let bound = compiler::bind_generation(tree, &names, column.ty, settings)
            .map_err(|e| naming_column(e.report(), "generation", &column.name, column.ty))?;
        if visit::has_query(tree) {
            let message = "cannot use subquery in column generation expression";
            return Err(tree.focus.locate(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)));
        }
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
            let at = visit::find(tree, |it| {
                it.as_name().filter(|it| it.name == other.name).map(|it| it.span)
            });
            return Err(at
                .unwrap_or(Span::NONE)
                .locate(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message))
                .with_detail("A generated column cannot reference another generated column."));
        }
        if !functions::routines::is_immutable(&bound.expr, &settings.routines) {
            return Err(Report::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                "generation expression is not immutable",
            ));
        }
        column.default =
            Some(to_store(tree, &compiler::one_row_of(&names), Some(column.ty), settings)?);
    }
    Ok(())
}

/// If a column's "default" or "generation" expression is of a wrong type, the error says so.
fn naming_column(report: Report, role: &str, column: &str, ty: SqlType) -> Report {
    let Some(ErrorKind::Unassignable { found }) = report.kind.as_deref() else { return report };
    let message =
        format!("column \"{column}\" is of type {ty} but {role} expression is of type {found}");
    report.with(|report| {
        report.message = message;
        report.position = None;
    })
}
