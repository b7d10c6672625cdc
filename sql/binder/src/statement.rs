//! The entry point for a whole statement: dispatches on its kind.

use std::cell::Cell;
use std::sync::Arc;

use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::context::{ParameterTypes, SessionSettings};
use functions::evaluation::live_settings::Readers;
use syntax::ast::{Kind, Query, visit};
use syntax::clause::options::CommandOption;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::statement::routine::RoutineStatement;
use syntax::variables::Names;

use crate::bound::{Bound, BoundStatement, ExplainFormat};
use crate::context::Binder;
use crate::context::scope::MissingRows;
use crate::error::{BindError, Result};
use crate::schema::CatalogView;

/// Binds a statement; `declared` are the parameter types that the client gave, `None` where it left
/// them open.
pub fn bind(
    statement: &ParsedStatement,
    view: &dyn CatalogView,
    settings: &SessionSettings,
    declared: Vec<Option<SqlType>>,
) -> Result<Bound> {
    bind_with(statement, view, settings, declared, MissingRows::Unmarked, None)
}

fn bind_with(
    statement: &ParsedStatement,
    view: &dyn CatalogView,
    settings: &SessionSettings,
    declared: Vec<Option<SqlType>>,
    missing_rows: MissingRows,
    live_readers: Option<Readers>,
) -> Result<Bound> {
    let parameters = ParameterTypes::new(declared.clone());
    let (names, is_own, missing_rows) =
        (statement.names.as_deref(), statement.is_own, Cell::new(missing_rows));
    let binder = Binder {
        names,
        is_own,
        // A built-in statement may be bound with more privileges than its functions have.
        inlines_sets: !is_own,
        missing_rows,
        live_readers: Cell::new(live_readers),
        ..Binder::new(view, settings, &parameters, statement.text().len())
    };
    let bound = match names.is_some_and(Names::is_definition) {
        true => binder.in_definition(|| binder.statement(&statement.tree))?,
        false => binder.statement(&statement.tree)?,
    };
    let readers = binder.live_readers.get();
    if binder.missing_rows.get() == MissingRows::Wanted {
        return bind_with(statement, view, settings, declared, MissingRows::Marked, readers);
    }
    // What was bound before a call of `set_config` may run after it.
    if readers > live_readers {
        return bind_with(statement, view, settings, declared, binder.missing_rows.get(), readers);
    }
    Ok(Bound {
        statement: bound,
        locking: binder.locking.take(),
        parameters: parameters.decided()?,
        accesses: binder.accesses.take(),
        // Casts are done in many places.
        calls_routines: binder.calls_routines.get() || settings.routines.casts().calls_functions(),
        stamps_rows: binder.stamps_rows.get(),
    })
}

impl Binder<'_> {
    fn statement(&self, tree: &Arc<Statement>) -> Result<BoundStatement> {
        Ok(match tree.as_ref() {
            Statement::Empty => BoundStatement::Empty,
            Statement::Query(query) => self.query_statement(query)?,
            Statement::Routine(RoutineStatement::Call(call)) => self.procedure_call(call)?,
            Statement::Cursor(cursor) => self.cursor(cursor)?,
            Statement::Explain { options, statement } => {
                let (analyze, verbose, format) = explain_options(options)?;
                let statement = Box::new(self.statement(statement)?);
                BoundStatement::Explain {
                    analyze,
                    verbose,
                    format,
                    is_generic: is_generic(options)?,
                    statement,
                }
            }
            other => {
                if let Statement::CreateTable(create) = other {
                    create.query().into_iter().try_for_each(|it| self.note_parameters(it))?;
                }
                BoundStatement::Utility(Arc::clone(tree))
            }
        })
    }

    /// Finds the parameters and variables in the query of CREATE TABLE AS, which is bound again
    /// when the table is filled.
    fn note_parameters(&self, query: &Query) -> Result<()> {
        if self.names.is_none() && !visit::any(query, |it| matches!(it.kind, Kind::Parameter(_))) {
            return Ok(());
        }
        let binder = Binder {
            names: self.names,
            ..Binder::new(self.view, &self.settings, self.parameters, self.length)
        };
        match binder.query_statement(query) {
            // A routine may create what the query reads, so its errors wait for the execution.
            Err(error) if self.names.is_none() => Err(error),
            _ => Ok(()),
        }
    }
}

fn explain_options(options: &[CommandOption]) -> Result<(bool, bool, ExplainFormat)> {
    let (mut analyze, mut verbose, mut format) = (false, false, ExplainFormat::Text);
    for option in options {
        match option.name.as_str() {
            "analyze" => analyze = option.flag()?,
            "verbose" => verbose = option.flag()?,
            "format" => format = explain_format(option.value.as_deref())?,
            "costs" | "settings" | "buffers" | "wal" | "timing" | "summary" | "memory" => {
                _ = option.flag()?
            }
            "generic_plan" | "serialize" => {}
            _ => return Err(option.unrecognized("EXPLAIN").into()),
        }
    }
    let invalid = |message: &str| Err(BindError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    if is_generic(options)? && analyze {
        return invalid("EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together");
    }
    let serialize = options.iter().rfind(|it| it.name == "serialize").map(|it| it.value.as_deref());
    match serialize.map(|it| it.unwrap_or("text")) {
        Some("text" | "binary") if !analyze => invalid("EXPLAIN option SERIALIZE requires ANALYZE"),
        None | Some("text" | "binary" | "none" | "off") => Ok((analyze, verbose, format)),
        Some(other) => {
            invalid(&format!("unrecognized value for EXPLAIN option \"serialize\": \"{other}\""))
        }
    }
}

fn is_generic(options: &[CommandOption]) -> Result<bool> {
    let option = options.iter().rfind(|it| it.name == "generic_plan");
    Ok(option.map(CommandOption::flag).transpose()? == Some(true))
}

fn explain_format(given: Option<&str>) -> Result<ExplainFormat> {
    let invalid = |code, message: String| Err(BindError::new(code, message));
    let Some(given) = given else {
        return invalid(SqlState::SYNTAX_ERROR, "format requires a parameter".to_owned());
    };
    let word = given.to_ascii_lowercase();
    match word.as_str() {
        "text" => Ok(ExplainFormat::Text),
        "json" => Ok(ExplainFormat::Json),
        "yaml" => Ok(ExplainFormat::Yaml),
        "xml" => Ok(ExplainFormat::Xml),
        _ => invalid(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("unrecognized value for EXPLAIN option \"format\": \"{word}\""),
        ),
    }
}
