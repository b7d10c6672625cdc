//! The entry point for a whole statement: dispatches on its kind.

use std::cell::Cell;
use std::sync::Arc;

use binder::Binder;
use binder::schema::CatalogView;
use common::sqlstate::SqlState;
use common::types::SqlType;
use functions::context::{ParameterTypes, SessionSettings};
use functions::evaluation::live_settings::Readers;
use syntax::ast;
use syntax::clause::options::CommandOption;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::statement::routine::RoutineStatement;
use syntax::variables::Names;

use crate::bound::{Bound, BoundStatement, ExplainFormat};
use crate::context::Compiler;
use crate::context::scope::MissingRows;
use crate::error::{CompileError, Result};

/// Binds and compiles a statement. `declared` are the parameter types that the client gave, `None`
/// where it left them open.
pub fn compile(
    statement: &ParsedStatement,
    view: &dyn CatalogView,
    settings: &SessionSettings,
    declared: Vec<Option<SqlType>>,
) -> Result<Bound> {
    compile_with(statement, view, settings, declared, MissingRows::Unmarked, None)
}

fn compile_with(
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
    let compiler = Compiler {
        names,
        is_own,
        ignores_rules: statement.ignores_rules,
        // A built-in statement may be compiled with more privileges than its functions have.
        inlines_sets: !is_own,
        missing_rows,
        live_readers: Cell::new(live_readers),
        ..Compiler::new(view, settings, &parameters, statement.text().len())
    };
    let reader = statement.literal_format.as_deref();
    let reader = reader.map(|format| SessionSettings { format: *format, ..settings.clone() });
    let resolved = statement.resolved.as_ref().map(|it| compiler.binder().called_statement(it));
    let bound = match resolved.transpose()?.flatten() {
        Some(query) => compiler.in_definition(|| compiler.query_statement(&query))?,
        None if names.is_some_and(Names::is_definition) => {
            compiler.in_definition(|| compiler.statement(&statement.tree, None))?
        }
        None => compiler.statement(&statement.tree, reader.as_ref())?,
    };
    let readers = compiler.live_readers.get();
    if compiler.missing_rows.get() == MissingRows::Wanted {
        return compile_with(statement, view, settings, declared, MissingRows::Marked, readers);
    }
    // What was compiled before a call of `set_config` may run after it.
    if readers > live_readers {
        return compile_with(
            statement,
            view,
            settings,
            declared,
            compiler.missing_rows.get(),
            readers,
        );
    }
    Ok(Bound {
        statement: bound,
        locking: compiler.locking.take(),
        parameters: parameters.decided()?,
        accesses: compiler.accesses.take(),
        // Casts are done in many places.
        calls_routines: compiler.calls_routines.get()
            || settings.routines.casts().calls_functions(),
        stamps_rows: compiler.stamps_rows.get(),
    })
}

impl Compiler<'_> {
    /// `reader` has the settings for the constants of a query, if they are not the session's.
    fn statement(
        &self,
        tree: &Arc<Statement>,
        reader: Option<&SessionSettings>,
    ) -> Result<BoundStatement> {
        Ok(match tree.as_ref() {
            Statement::Empty => BoundStatement::Empty,
            Statement::Query(query) => {
                let binder: Binder<'_> = self.binder();
                let binder = match reader {
                    Some(reader) => binder.reading_with(reader),
                    None => binder,
                };
                self.query_statement(&binder.statement(query)?)?
            }
            Statement::Routine(RoutineStatement::Call(call)) => {
                self.procedure_call(&self.binder().procedure(call)?)?
            }
            Statement::Cursor(cursor) => self.cursor(cursor)?,
            Statement::Explain { options, statement } => {
                let (analyze, verbose, format) = explain_options(options)?;
                let statement = Box::new(self.statement(statement, reader)?);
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

    /// Finds the parameters and variables in the query of CREATE TABLE AS, which is compiled again
    /// when the table is filled.
    fn note_parameters(&self, query: &ast::Query) -> Result<()> {
        if self.names.is_none()
            && !ast::visit::any(query, |it| matches!(it.kind, ast::Kind::Parameter(_)))
        {
            return Ok(());
        }
        match self.binder().statement(query) {
            // A routine may create what the query reads, so its errors wait for the execution.
            Err(error) if self.names.is_none() => Err(error.into()),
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
    let invalid =
        |message: &str| Err(CompileError::new(SqlState::INVALID_PARAMETER_VALUE, message));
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
    let invalid = |code, message: String| Err(CompileError::new(code, message));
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
