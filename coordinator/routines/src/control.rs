//! The order in which statements run.
//!
//! IF, CASE and the loops without rows are frames of one explicit stack, and not recursive calls.
//! So a program that only computes allocates no future for its statements.

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::Scalar;
use plpgsql::tree::{Fragment, Loop, Over, Statement, StatementKind};

use crate::interpreter::{Flow, Interpreter};
use crate::loops::{After, Counter, after};
use crate::slots::Slot;

/// After so many statements or iterations, a program can be cancelled and lets other tasks run.
const STEPS_PER_CHECK: u64 = 16;
/// After so many, it sees what other sessions have changed in the catalog.
const STEPS_PER_REFRESH: u64 = 4_096;

/// Where a list of statements has got to.
struct Position<'p> {
    /// What is left of the innermost list.
    rest: &'p [Statement],
    frames: Vec<Frame<'p>>,
    /// The statement that an error is reported at.
    statement: Option<&'p Statement>,
}

/// A statement whose inner list runs.
struct Frame<'p> {
    statement: Option<&'p Statement>,
    following: &'p [Statement],
    repeats: Option<&'p Loop>,
    counter: Option<Counter>,
}

impl<'p> Position<'p> {
    fn enter(
        &mut self,
        list: &'p [Statement],
        repeats: Option<&'p Loop>,
        counter: Option<Counter>,
    ) {
        let following = std::mem::replace(&mut self.rest, list);
        self.frames.push(Frame { statement: self.statement, following, repeats, counter });
    }
}

impl Interpreter<'_> {
    pub(super) async fn statements(&mut self, statements: &[Statement]) -> Result<Flow, Report> {
        // The query of a loop may call `set_config` for each row.
        if !self.session.set_by_functions.lock().is_empty() {
            self.expressions.outdate();
        }
        let mut at = Position { rest: statements, frames: Vec::new(), statement: None };
        let mut result = self.run_from(&mut at).await;
        if let (Err(error), Some(Statement { line, kind })) = (&mut result, at.statement) {
            self.locate(error, &format!("line {line} at {}", kind.name()));
        }
        result
    }

    async fn run_from(&mut self, at: &mut Position<'_>) -> Result<Flow, Report> {
        loop {
            self.step().await;
            self.renew_rows()?;
            let Some((statement, rest)) = at.rest.split_first() else {
                let Some(frame) = at.frames.last_mut() else { return Ok(Flow::Next) };
                at.statement = frame.statement;
                let goes_on = match (frame.repeats.map(|of| &of.over), &mut frame.counter) {
                    (_, Some(counter)) => self.count(counter),
                    (Some(Over::While(condition)), _) => self.holds(condition).await?,
                    _ => true,
                };
                match frame.repeats.filter(|_| goes_on) {
                    Some(of) => at.rest = &of.statements,
                    None => self.leave(at),
                }
                continue;
            };
            (at.rest, at.statement, self.line) = (rest, Some(statement), statement.line);
            if let StatementKind::Assign { target, value, text } = &statement.kind {
                self.assign_expression(target, value, text).await?;
                continue;
            }
            let flow = self.statement(&statement.kind, at).await?;
            if let Some(flow) = self.unwind(at, flow) {
                return Ok(flow);
            }
        }
    }

    /// Counts a statement or an iteration.
    #[inline]
    pub(super) async fn step(&mut self) {
        if self.steps.is_multiple_of(STEPS_PER_CHECK) {
            self.take_turns().await;
        }
        self.steps += 1;
    }

    async fn take_turns(&mut self) {
        interrupt::check();
        tokio::task::consume_budget().await;
        if self.steps.is_multiple_of(STEPS_PER_REFRESH) {
            self.expressions.outdate();
        }
    }

    /// Runs a statement other than an assignment, or enters it.
    async fn statement<'p>(
        &mut self,
        statement: &'p StatementKind,
        at: &mut Position<'p>,
    ) -> Result<Flow, Report> {
        match statement {
            StatementKind::If { branches, otherwise } => {
                let chosen = self.branch(branches).await?.unwrap_or(otherwise);
                if !chosen.is_empty() {
                    at.enter(chosen, None, None);
                }
            }
            StatementKind::Case { operand, branches, otherwise } => {
                if let Some((variable, value)) = operand {
                    let (value, ty) = self.evaluate(value, None).await?;
                    self.slots[variable.0] = Slot::Value(ty, value);
                }
                let chosen = self.branch(branches).await?.or(otherwise.as_deref());
                at.enter(chosen.ok_or_else(case_not_found)?, None, None);
            }
            // A loop begins at its end, where it decides whether to go on.
            StatementKind::Loop(
                of @ Loop { over: Over::Forever | Over::While(_) | Over::Integers { .. }, .. },
            ) => {
                let counter = self.counter(&of.over).await?;
                at.enter(&[], Some(of), counter);
            }
            StatementKind::Exit { label, when, is_continue } => {
                let leaves = match when {
                    Some(condition) => self.holds(condition).await?,
                    None => true,
                };
                return Ok(match (leaves, is_continue) {
                    (false, _) => Flow::Next,
                    (true, false) => Flow::Exit(label.clone()),
                    (true, true) => Flow::Continue(label.clone()),
                });
            }
            StatementKind::Return(value) => {
                if let Some(value) = value {
                    self.returned = Some(self.result_of(value).await?);
                }
                return Ok(Flow::Return);
            }
            StatementKind::ReturnNext(value) => {
                let row = match value {
                    Some(value) => self.result_of(value).await?,
                    None => self.output_value()?,
                };
                self.add_row(row)?;
            }
            StatementKind::Null => {}
            other => return self.boxed_statement(other).await,
        }
        Ok(Flow::Next)
    }

    /// The statements of the first branch whose condition holds.
    async fn branch<'p>(
        &mut self,
        branches: &'p [(Fragment, Vec<Statement>)],
    ) -> Result<Option<&'p [Statement]>, Report> {
        for (condition, statements) in branches {
            if self.holds(condition).await? {
                return Ok(Some(statements));
            }
        }
        Ok(None)
    }

    /// Gives the variable of a loop its next value, if there is one.
    fn count(&mut self, counter: &mut Counter) -> bool {
        let Some(value) = counter.advance() else { return false };
        self.slots[counter.variable.0] = Slot::Value(Scalar::Int4.into(), Datum::Int4(value));
        true
    }

    /// Leaves the frames that a flow ends; returns it if it goes beyond all of them.
    fn unwind(&mut self, at: &mut Position<'_>, mut flow: Flow) -> Option<Flow> {
        while !matches!(flow, Flow::Next) {
            let Some(frame) = at.frames.last() else { return Some(flow) };
            if let Some(of) = frame.repeats {
                let After::Leave(outer) = after(flow, of.label.as_ref()) else {
                    at.rest = &[];
                    return None;
                };
                flow = outer;
            }
            self.leave(at);
        }
        None
    }

    fn leave(&mut self, at: &mut Position<'_>) {
        let Some(frame) = at.frames.pop() else { return };
        at.rest = frame.following;
        if let Some(counter) = frame.counter {
            self.set_found(counter.has_counted);
        }
    }
}

fn case_not_found() -> Report {
    Report::new(SqlState::CASE_NOT_FOUND, "case not found")
        .with_hint("CASE statement is missing ELSE part.")
}
