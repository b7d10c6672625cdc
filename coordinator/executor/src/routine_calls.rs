//! Calls of user-defined functions, from plans and from the definitions of tables. They run in the
//! session's open transaction.

pub mod expression;
pub(crate) mod function_call;

use std::sync::Arc;

use batch::context::StatementContext;
use common::datum::Datum;
use common::error::Report;
use common::ids::FIRST_USER_OID;
use common::types::SqlType;
use functions::answers::Answers;
use functions::routines::{Invocation, Parts};
use schema::target_table::TargetTable;
use types::format_settings::FormatSettings;

use self::function_call::FunctionCall;
use crate::hosts::Running;
use crate::locks::called_locking;
use crate::session::SessionState;

/// Runs the functions of a row plan.
pub(crate) struct SessionRoutines<'a> {
    pub(crate) session: &'a mut SessionState,
    pub(crate) context: &'a StatementContext,
}

impl planner::Routines for SessionRoutines<'_> {
    fn call<'a>(
        &'a mut self,
        invocation: &'a Invocation,
        rows: Vec<Vec<Datum>>,
    ) -> Running<'a, Vec<Datum>> {
        Box::pin(async move {
            let answers = run_for_rows(self.session, invocation, rows).await?;
            self.session.hosts.catalog.show_settings(self.context, self.session.shown_settings());
            Ok(answers)
        })
    }
}

/// Runs a user-defined function, or a locking query of the statement.
fn call<'a>(
    session: &'a mut SessionState,
    invocation: &'a Invocation,
    arguments: Vec<Datum>,
) -> Running<'a, Datum> {
    Box::pin(async move {
        if invocation.oid < FIRST_USER_OID {
            return called_locking::call(session, invocation, arguments).await;
        }
        if let (Some(parts), Some(ty)) = (&invocation.parts, invocation.types.first()) {
            return call_for_parts(session, parts, *ty, arguments).await;
        }
        let call = FunctionCall::begin(session, invocation.oid);
        let answer = Arc::clone(&session.hosts.routines).call(session, invocation, arguments).await;
        call.end(session, answer)
    })
}

/// Runs a cast's function for parts of the first argument, which is of type `ty`.
async fn call_for_parts(
    session: &mut SessionState,
    parts: &Parts,
    ty: SqlType,
    arguments: Vec<Datum>,
) -> Result<Datum, Report> {
    let Some((whole, further)) = arguments.split_first() else {
        return Err(Report::internal("a cast without a value"));
    };
    let mut rows: Vec<Vec<Datum>> = Vec::new();
    parts.replaced(whole, ty, &mut |part| {
        rows.push(std::iter::once(part).chain(further).cloned().collect());
        Datum::Null
    })?;
    let mut answers = run_for_rows(session, &parts.call, rows).await?.into_iter();
    Ok(parts.replaced(whole, ty, &mut |_| answers.next().unwrap_or(Datum::Null))?)
}

/// Runs a function for the arguments of several rows.
pub(crate) async fn run_for_rows(
    session: &mut SessionState,
    invocation: &Invocation,
    rows: Vec<Vec<Datum>>,
) -> Result<Vec<Datum>, Report> {
    let mut answers = Vec::with_capacity(rows.len());
    for row in rows {
        answers.push(call(session, invocation, row).await?);
    }
    Ok(answers)
}

/// Runs a step of writing a row, and the user-defined functions that the table's definition calls
/// in it.
pub async fn answering<T>(
    session: &mut SessionState,
    target: &TargetTable,
    mut step: impl FnMut(&FormatSettings) -> Result<T, Report>,
) -> Result<T, Report> {
    if !target.calls_routines {
        return step(session.settings.format());
    }
    with_calls(session, step).await
}

/// Runs a step that evaluates expressions, and the user-defined functions that these call.
pub(crate) async fn with_calls<T>(
    session: &mut SessionState,
    mut step: impl FnMut(&FormatSettings) -> Result<T, Report>,
) -> Result<T, Report> {
    let mut answers = Answers::default();
    loop {
        let done = answers.during(|| step(session.settings.format()));
        let Some(missing) = answers.take_missing()? else { return done };
        let result = call(session, &missing.0, missing.1.clone()).await?;
        answers.add(missing, result);
    }
}
