//! DO.

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::call_frame::CallFrame;
use executor::transaction_control::end_implicit;
use plpgsql::{Returns, Signature};
use schema::names::in_statement;
use schema::privileges;

use crate::instance::Instance;
use crate::interpreter::Interpreter;
use crate::program_start::ProgramStart;

/// The name that errors use for it.
const NAME: &str = "inline_code_block";

/// Runs an anonymous block.
pub async fn execute(
    session: &mut SessionState,
    prepared: &Prepared,
    language: &str,
    body: &str,
) -> Result<StatementResult, Report> {
    let is_passed = std::mem::take(&mut session.calls.passes_transaction);
    match language {
        "plpgsql" => {}
        "sql" | "c" | "internal" => {
            let message = format!("language \"{language}\" does not support inline code execution");
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        other => {
            return Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("language \"{other}\" does not exist"),
            ));
        }
    }
    privileges::check_language(&session.state(), session.role(), language)?;
    let signature = Signature {
        name: NAME,
        arguments: &[],
        others: &[],
        returns: Returns::Void,
        returns_set: false,
    };
    let program = plpgsql::parse(body, &signature)
        .map_err(|error| in_statement(error, body, prepared.statement.source()))?;
    let instance = Arc::new(Instance::new(session, NAME.to_owned(), program, &[])?);
    let (start, is_alone) = (ProgramStart::of(session), session.open_block(true));
    let result = async {
        let mut frame = CallFrame::new(session)?;
        Interpreter::new(&mut frame, instance, Vec::new(), is_alone || is_passed).run().await
    }
    .await;
    // The statement may run again.
    session.calls.passes_transaction = is_passed;
    let ended = if is_alone { end_implicit(session, result.is_ok()).await } else { Ok(()) };
    result.and(ended).map_err(|error| start.failure(session, error))?;
    Ok(StatementResult::Command("DO".into()))
}
