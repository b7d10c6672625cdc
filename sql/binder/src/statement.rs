//! The entry point for a whole statement: dispatches on its kind.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;

use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::context::{ParameterTypes, SessionSettings};
use functions::evaluation::live_settings::Readers;
use sqlparser::ast::{Expr as Tree, Query, Statement, Value, visit_expressions};
use syntax::parse::{ParsedStatement, Syntax};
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
        ..Binder::new(view, settings, &parameters, statement.source())
    };
    let bound = match &statement.syntax {
        Syntax::Empty => BoundStatement::Empty,
        Syntax::Maintenance(tag) => BoundStatement::Maintenance(tag),
        Syntax::Object(object) => BoundStatement::Object(Arc::clone(object)),
        Syntax::Routine(routine) => match routine.as_ref() {
            RoutineStatement::Call(call) => binder.procedure_call(call)?,
            _ => BoundStatement::Routine(Arc::clone(routine)),
        },
        Syntax::Cursor(cursor) => binder.cursor(cursor)?,
        Syntax::Database(statement) => BoundStatement::Database(Arc::clone(statement)),
        Syntax::TwoPhase(statement) => BoundStatement::TwoPhase(statement.clone()),
        Syntax::Statement(tree) if names.is_some_and(Names::is_definition) => {
            binder.in_definition(|| binder.statement(tree))?
        }
        Syntax::Statement(tree) => binder.statement(tree)?,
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
    pub(crate) fn statement(&self, tree: &Statement) -> Result<BoundStatement> {
        Ok(match tree {
            Statement::Query(query) => self.query_statement(query)?,
            Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_) => self.change(tree, None)?,
            Statement::Explain { analyze, verbose, statement, options, .. } => {
                let (analyze, verbose, format) =
                    explain_options(*analyze, *verbose, options.as_deref().unwrap_or_default())?;
                BoundStatement::Explain {
                    analyze,
                    verbose,
                    format,
                    statement: Box::new(self.statement(statement)?),
                }
            }
            Statement::CreateTable(create) if let Some(query) = &create.query => {
                self.note_parameters(query)?;
                BoundStatement::Utility(Box::new(tree.clone()))
            }
            other => BoundStatement::Utility(Box::new(other.clone())),
        })
    }

    /// Finds the parameters and variables in the query of CREATE TABLE AS, which is bound again
    /// when the table is filled.
    fn note_parameters(&self, query: &Query) -> Result<()> {
        let found = visit_expressions(query, |part| match part {
            Tree::Value(value) if matches!(value.value, Value::Placeholder(_)) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        });
        if self.names.is_none() && found.is_continue() {
            return Ok(());
        }
        let binder = Binder {
            names: self.names,
            ..Binder::new(self.view, &self.settings, self.parameters, self.source)
        };
        match binder.query_statement(query) {
            // A routine may create what the query reads, so its errors wait for the execution.
            Err(error) if self.names.is_none() => Err(error),
            _ => Ok(()),
        }
    }
}

fn explain_options(
    mut analyze: bool,
    mut verbose: bool,
    options: &[sqlparser::ast::UtilityOption],
) -> Result<(bool, bool, ExplainFormat)> {
    let mut format = ExplainFormat::Text;
    for option in options {
        let on = !matches!(
            option.arg.as_ref().map(ToString::to_string).as_deref(),
            Some("false" | "off" | "0" | "FALSE" | "OFF")
        );
        match option.name.value.to_ascii_lowercase().as_str() {
            "analyze" => analyze = on,
            "verbose" => verbose = on,
            "format" => format = explain_format(option.arg.as_ref())?,
            "costs" | "settings" | "buffers" | "wal" | "timing" | "summary" => {}
            other => {
                let message = format!("unrecognized EXPLAIN option \"{other}\"");
                return Err(BindError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    Ok((analyze, verbose, format))
}

fn explain_format(given: Option<&sqlparser::ast::Expr>) -> Result<ExplainFormat> {
    let invalid = |code, message: String| Err(BindError::new(code, message));
    let Some(given) = given else {
        return invalid(SqlState::SYNTAX_ERROR, "format requires a parameter".to_owned());
    };
    let word = given.to_string().trim_matches('\'').to_ascii_lowercase();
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
