//! Finds the position of an error in a DDL statement.
//!
//! A definition is processed in many steps, from text that is no longer the statement's, so its
//! errors have no position. Their messages name what is wrong, though: the position is where the
//! statement has that name, or the keyword that the message is about.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::Statement;
use syntax::outline::Outline;
use syntax::parse::{ParsedStatement, Syntax};
use syntax::rewrite::domain::domain_name;
use syntax::statement::object::ObjectStatement;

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
    Report { position: at.and_then(|at| outline.position(at)), ..report }
}

/// The token that an error is about.
fn position(outline: &Outline<'_>, report: &Report) -> Option<usize> {
    let message = report.message.as_str();
    let named = message.split('"').nth(1).unwrap_or_default();
    let says = |words: &str| message.contains(words);
    match report.sqlstate {
        SqlState::INVALID_TABLE_DEFINITION if says("multiple primary keys") => {
            outline.nth("primary", 1)
        }
        SqlState::INVALID_TABLE_DEFINITION if says("bound specification") => {
            outline.after("values")
        }
        SqlState::INVALID_OBJECT_DEFINITION if says("empty range bound") => {
            outline.after("from").map(|at| at + 1)
        }
        SqlState::UNDEFINED_COLUMN if says("named in key") => {
            outline.first_use(named).map(|at| outline.element(at))
        }
        SqlState::UNDEFINED_COLUMN if says("of relation") || says("referenced in") => None,
        SqlState::UNDEFINED_TABLE => {
            outline.first_use(named).filter(|at| *at > 0 && outline.is(at - 1, "like"))
        }
        SqlState::SYNTAX_ERROR if says("conflicting NULL") => {
            outline.second_of(named, &["not", "null"])
        }
        SqlState::SYNTAX_ERROR if says("multiple default values") => {
            outline.second_of(named, &["default"])
        }
        SqlState::SYNTAX_ERROR if says("specified for column") => {
            outline.second_of(named, &["default", "generated"])
        }
        SqlState::FEATURE_NOT_SUPPORTED if says("in DEFAULT expression") => {
            outline.after("default")
        }
        SqlState::DATATYPE_MISMATCH if says("collations are not supported") => {
            outline.nth("collate", 0)
        }
        SqlState::INVALID_PARAMETER_VALUE if says("for type") => {
            let ty = message
                .split(' ')
                .find(|word| outline.nth(word, 0).is_some() && *word != "type" && *word != "for");
            ty.and_then(|ty| outline.nth(ty, 0))
        }
        SqlState::UNDEFINED_FUNCTION if says("operator does not exist") => {
            message.split(' ').find_map(|symbol| outline.symbol(symbol))
        }
        SqlState::UNDEFINED_FUNCTION => {
            outline.first_use(message.split(['(', ' ']).nth(1).unwrap_or_default())
        }
        SqlState::INVALID_TEXT_REPRESENTATION
        | SqlState::INVALID_DATETIME_FORMAT
        | SqlState::DATETIME_FIELD_OVERFLOW => outline.string(named),
        SqlState::GROUPING_ERROR => outline.call(functions::resolve::is_aggregate),
        SqlState::UNDEFINED_OBJECT if message.starts_with("collation") => outline.nth("collate", 0),
        SqlState::UNDEFINED_OBJECT
        | SqlState::UNDEFINED_COLUMN
        | SqlState::INVALID_OBJECT_DEFINITION => outline.first_use(named),
        _ => None,
    }
}

/// Whether it is an error that ALTER TABLE finds at once: a missing type, or a missing column in
/// USING.
fn is_type_or_conversion(outline: &Outline<'_>, report: &Report) -> bool {
    let converts = outline.nth("type", 0).is_some() && outline.nth("using", 0).is_some();
    report.message.starts_with("type ") || converts && report.sqlstate == SqlState::UNDEFINED_COLUMN
}
