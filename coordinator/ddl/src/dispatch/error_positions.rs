//! Finds the position of an error in a DDL statement.
//!
//! A definition is processed in many steps, from text that is no longer the statement's, so its
//! errors have no position. Their kinds name what is wrong, though: the position is where the
//! statement has that name, or the keyword that the kind is about.

use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use sqlparser::ast::Statement;
use syntax::outline::Outline;
use syntax::parse::{ParsedStatement, Syntax};
use syntax::rewrite::domain::domain_name;
use syntax::statement::object::ObjectStatement;

use crate::expression::defaults::DEFAULT_CLAUSE;

/// The error with its position in the statement. PostgreSQL reports a position only for errors that
/// it finds while it still has the statement's text.
pub(super) fn located(report: Report, statement: &ParsedStatement) -> Report {
    if let Syntax::Object(object) = &statement.syntax
        && !matches!(object.as_ref(), ObjectStatement::AlterTable(_))
    {
        return report;
    }
    let outline = Outline::new(statement.source());
    let is_known = match &statement.syntax {
        Syntax::Statement(tree) => match tree.as_ref() {
            Statement::CreateTable(create) => domain_name(&create.name).is_none(),
            Statement::CreateIndex(_) => {
                matches!(report.sqlstate, SqlState::GROUPING_ERROR | SqlState::UNDEFINED_FUNCTION)
            }
            _ => false,
        },
        _ => is_type_or_conversion(&outline, &report),
    };
    let at = if is_known { position(&outline, &report) } else { None };
    report.with(|report| report.position = at.and_then(|at| outline.position(at)))
}

/// The token that an error is about.
fn position(outline: &Outline<'_>, report: &Report) -> Option<usize> {
    if report.sqlstate == SqlState::GROUPING_ERROR {
        return outline.call(functions::resolve::is_aggregate);
    }
    match report.kind.as_deref()? {
        ErrorKind::SecondPrimaryKey => outline.nth("primary", 1),
        ErrorKind::WrongBoundStrategy => outline.after("values"),
        ErrorKind::EmptyRangeBound => outline.after("from").map(|at| at + 1),
        ErrorKind::UndefinedKeyColumn { name } => {
            outline.first_use(name).map(|at| outline.element(at))
        }
        ErrorKind::UndefinedRelation { name } => {
            outline.first_use(name).filter(|at| *at > 0 && outline.is(at - 1, "like"))
        }
        ErrorKind::ConflictingNullability { column } => outline.second_of(column, &["not", "null"]),
        ErrorKind::ConflictingValueSources { column, are_defaults: true } => {
            outline.second_of(column, &["default"])
        }
        ErrorKind::ConflictingValueSources { column, are_defaults: false } => {
            outline.second_of(column, &["default", "generated"])
        }
        ErrorKind::InvalidDefault => outline.after("default"),
        ErrorKind::InClause { clause, .. }
            if clause == DEFAULT_CLAUSE && report.sqlstate == SqlState::FEATURE_NOT_SUPPORTED =>
        {
            outline.after("default")
        }
        ErrorKind::NotCollatable | ErrorKind::UndefinedCollation => outline.nth("collate", 0),
        ErrorKind::InvalidTypeModifier { type_name } => outline.nth(type_name, 0),
        ErrorKind::UndefinedOperator { symbol } => outline.symbol(symbol),
        ErrorKind::InvalidLiteral { text } => outline.string(text),
        ErrorKind::UndefinedFunction { name }
        | ErrorKind::UndefinedType { name }
        | ErrorKind::UndefinedColumn { name }
        | ErrorKind::GeneratedColumnUsed { name } => outline.first_use(name),
        _ => None,
    }
}

/// Whether it is an error that ALTER TABLE finds at once: a missing type, or a missing column in
/// USING.
fn is_type_or_conversion(outline: &Outline<'_>, report: &Report) -> bool {
    let converts = outline.nth("type", 0).is_some() && outline.nth("using", 0).is_some();
    matches!(report.kind.as_deref(), Some(ErrorKind::UndefinedType { .. }))
        || converts && report.sqlstate == SqlState::UNDEFINED_COLUMN
}
