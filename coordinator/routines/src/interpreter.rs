//! The PL/pgSQL interpreter: the state of one run, and the statements that wait.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use common::user_types::UserTypes;
use executor::session::SessionState;
use executor::transaction_control;
use futures::future::BoxFuture;
use plpgsql::tree::{IntoClause, Query, StatementKind, VariableId};
use txn::commit_phase;

use crate::evaluate::{Outcome, add_context};
use crate::expressions::CurrentExpressions;
use crate::instance::Instance;
use crate::loops::LoopRows;
use crate::slots::Slot;

/// What comes after a statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Flow {
    Next,
    /// Continue after the loop or block with that label, or after the innermost loop.
    Exit(Option<String>),
    Continue(Option<String>),
    Return,
}

/// One run of a program.
pub(crate) struct Interpreter<'s> {
    pub(super) session: &'s mut SessionState,
    pub(super) instance: Arc<Instance>,
    pub(super) slots: Vec<Slot>,
    pub(super) expressions: CurrentExpressions,
    /// The generation of those in which the variables' row types were last checked.
    pub(super) rows_generation: u64,
    /// The anonymous rows in the variables have these versions of their types.
    pub(super) types: Arc<UserTypes>,
    /// Whether any type has changed during this run.
    pub(super) has_new_types: bool,
    /// The rows of the loops that are running, the innermost last.
    pub(super) loops: Vec<LoopRows>,
    /// How many of those loops go over the rows that a change has returned.
    pub(super) writing_loops: usize,
    /// While a loop's query starts: how many of its rows are wanted at first.
    pub(super) pace: Option<u64>,
    /// Statements and iterations so far.
    pub(super) steps: u64,
    /// What was added to arrays in place since the size of one was checked.
    pub(super) unmeasured_bytes: usize,
    /// The errors that are being handled, the innermost last.
    pub(super) handled: Vec<Report>,
    /// Of the statement that runs.
    pub(super) line: u32,
    /// ROW_COUNT.
    pub(super) row_count: u64,
    /// Whether COMMIT and ROLLBACK are allowed.
    pub(super) is_outermost: bool,
    /// How many labels the transaction had added to enums before those subtransactions began.
    pub(super) earlier_labels: usize,
    /// Whether the program is a function in SQL, whose constants are read again for each call.
    pub(super) is_sql: bool,
    /// The number of enclosing blocks with exception handlers.
    pub(super) subtransactions: usize,
    /// Whether the error being propagated already has its context.
    pub(super) is_located: bool,
    /// What RETURN gives.
    pub(super) result: SqlType,
    pub(super) returned: Option<Datum>,
    /// The rows of a set so far.
    pub(super) rows: Vec<Datum>,
    /// The arguments that are the result.
    pub(super) outputs: Vec<VariableId>,
}

impl<'s> Interpreter<'s> {
    /// Ready to run with values for what the caller gives.
    pub(crate) fn new(
        session: &'s mut SessionState,
        instance: Arc<Instance>,
        given: Vec<Slot>,
        is_outermost: bool,
    ) -> Self {
        let mut slots: Vec<Slot> =
            instance.declared.iter().map(|declared| Slot::empty(declared.shape)).collect();
        slots[0] = Slot::Value(Scalar::Bool.into(), Datum::Bool(false));
        for (position, value) in slots[1..].iter_mut().zip(given) {
            *position = value;
        }
        Self {
            types: Arc::clone(session.view().state().user_types()),
            has_new_types: false,
            session,
            expressions: CurrentExpressions::new(instance.program.fragments),
            rows_generation: 0,
            loops: Vec::new(),
            writing_loops: 0,
            pace: None,
            steps: 0,
            unmeasured_bytes: 0,
            instance,
            slots,
            handled: Vec::new(),
            line: 0,
            row_count: 0,
            is_outermost,
            earlier_labels: 0,
            is_sql: false,
            subtransactions: 0,
            is_located: false,
            result: Scalar::Void.into(),
            returned: None,
            rows: Vec::new(),
            outputs: Vec::new(),
        }
    }

    /// Runs the program to its end.
    pub(crate) async fn run(&mut self) -> Result<(), Report> {
        let instance = Arc::clone(&self.instance);
        self.block(&instance.program.body).await.map(|_| ())
    }

    /// Adds the current location to the context of an error, once.
    pub(super) fn locate(&mut self, error: &mut Report, position: &str) {
        if !std::mem::replace(&mut self.is_located, true) {
            error.position = None;
            add_context(error, &self.context_line(position));
        }
    }

    pub(super) fn context_line(&self, position: &str) -> String {
        format!("PL/pgSQL function {} {position}", self.instance.name)
    }

    /// Runs a statement whose future is large, or contains other statements.
    pub(super) fn boxed_statement<'a>(
        &'a mut self,
        statement: &'a StatementKind,
    ) -> BoxFuture<'a, Result<Flow, Report>> {
        interrupt::check();
        match statement {
            StatementKind::Block(block) => Box::pin(self.block(block)),
            StatementKind::Loop(of) => Box::pin(self.run_loop(of)),
            other => Box::pin(async move { self.action(other).await.map(|()| Flow::Next) }),
        }
    }

    /// A statement after which the next one follows.
    async fn action(&mut self, statement: &StatementKind) -> Result<(), Report> {
        match statement {
            StatementKind::ReturnQuery(query) => self.return_query(query).await?,
            StatementKind::Perform(expression) => {
                let outcome = self.sql(expression, &format!("SELECT {}", expression.text)).await?;
                self.row_count = count(outcome).await?;
                self.set_found(self.row_count > 0);
            }
            StatementKind::Sql { statement, into } => {
                let rows = into.as_ref().map(|into| if into.is_strict { 2 } else { 1 });
                let outcome = self.first_rows(statement, &statement.text, rows).await?;
                self.finish(outcome, into.as_ref(), true).await?;
            }
            StatementKind::Execute { query: Query::Dynamic { text, using }, into } => {
                let outcome = self.dynamic_sql(text, using).await?;
                self.finish(outcome, into.as_ref(), false).await?;
            }
            StatementKind::Raise(raise) => self.raise(raise).await?,
            StatementKind::Assert { condition, message } => {
                self.assert(condition, message.as_ref()).await?
            }
            StatementKind::Diagnostics { is_stacked, items } => {
                self.diagnostics(*is_stacked, items).await?
            }
            StatementKind::Open { cursor, query, scroll } => {
                self.open(*cursor, query, *scroll).await?
            }
            StatementKind::Fetch { cursor, movement, into } => {
                self.fetch(*cursor, movement, into.as_ref()).await?
            }
            StatementKind::Close(cursor) => self.close(*cursor)?,
            StatementKind::Commit { is_chain } => self.end_transaction(true, *is_chain).await?,
            StatementKind::Rollback { is_chain } => self.end_transaction(false, *is_chain).await?,
            _ => {
                return Err(Report::internal(format!(
                    "{} is no simple statement",
                    statement.name()
                )));
            }
        }
        Ok(())
    }

    /// What becomes of the outcome of a statement that is no query of a loop.
    async fn finish(
        &mut self,
        outcome: Outcome,
        into: Option<&IntoClause>,
        sets_found: bool,
    ) -> Result<(), Report> {
        let Some(into) = into else {
            if outcome.rows.is_some() && !outcome.is_change && sets_found {
                return Err(Report::new(
                    SqlState::SYNTAX_ERROR,
                    "query has no destination for result data",
                )
                .with_hint(
                    "If you want to discard the results of a SELECT, use PERFORM instead.",
                ));
            }
            let is_change = outcome.is_change;
            self.row_count = if is_change { outcome.count } else { count(outcome).await? };
            if sets_found && is_change {
                self.set_found(self.row_count > 0);
            }
            return Ok(());
        };
        let is_change = outcome.is_change;
        let Some(mut rows) = outcome.rows else {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                "INTO used with a command that cannot return data",
            ));
        };
        let first = rows.next().await?;
        if first.is_none() && into.is_strict {
            return Err(Report::new(SqlState::NO_DATA_FOUND, "query returned no rows"));
        }
        // Only a change that is written in the function must not return a second row.
        if (into.is_strict || is_change && sets_found) && rows.next().await?.is_some() {
            return Err(Report::new(SqlState::TOO_MANY_ROWS, "query returned more than one row")
                .with_hint("Make sure the query returns a single row, or use LIMIT 1."));
        }
        self.row_count = u64::from(first.is_some());
        if sets_found {
            self.set_found(first.is_some());
        } else if first.is_some() && !into.is_strict {
            // EXECUTE runs its query to the end, and ROW_COUNT shows that.
            while rows.next().await?.is_some() {
                self.row_count += 1;
            }
        }
        self.assign_row(&into.targets, &outcome.columns, first).await
    }

    pub(super) fn set_found(&mut self, found: bool) {
        self.slots[0] = Slot::Value(Scalar::Bool.into(), Datum::Bool(found));
    }

    async fn end_transaction(&mut self, commit: bool, chain: bool) -> Result<(), Report> {
        if self.subtransactions > 0 {
            let what = if commit { "commit" } else { "roll back" };
            let message = format!("cannot {what} while a subtransaction is active");
            return Err(Report::new(SqlState::INVALID_TRANSACTION_TERMINATION, message));
        }
        if !self.is_outermost {
            return Err(Report::new(
                SqlState::INVALID_TRANSACTION_TERMINATION,
                "invalid transaction termination",
            ));
        }
        if !commit {
            self.refuse_kept_labels()?;
        }
        Box::pin(self.hold_loops()).await?;
        self.expressions.outdate();
        Box::pin(transaction_control::next_implicit(self.session, commit, chain)).await?;
        commit_phase::end();
        Ok(())
    }
}

/// How many rows there are.
async fn count(outcome: Outcome) -> Result<u64, Report> {
    let Some(mut rows) = outcome.rows else { return Ok(outcome.count) };
    let mut count = 0;
    while rows.next().await?.is_some() {
        count += 1;
    }
    Ok(count)
}
