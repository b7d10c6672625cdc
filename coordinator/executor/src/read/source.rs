//! The rows that a statement writes, from the plan that finds or computes them.
//!
//! A volatile user-defined function in that plan sees the rows that the statement has written
//! before. So such a plan is *paced*: it gives one row, and goes on when that has been written.
//!
//! A row that is locked by itself costs a call to its owner, and most functions only compute. So
//! after many rows without any statement in a function, rows are gathered again. If a function then
//! runs a statement after all, it has missed the gathered rows, and the attempt is void. Sequence
//! values would be lost with it, so a statement that has taken some never gathers.

use arrow::compute::concat_batches;
use batch::memory::batch_bytes;
use batch::memory::batch_sizes::total_bytes;
use common::error::Report;

use crate::execute::attempt;
use crate::read::by_rows::paced::PacedRun;
use crate::read::parts::{Part, Parts};
use crate::session::SessionState;

/// So many rows come one by one before any are gathered, and so many are gathered at most.
const GATHERED_ROWS: usize = 1_024;

/// See the module.
pub(crate) enum Source {
    Plain(Parts),
    Paced(Box<Paced>),
}

/// A paced plan at work.
pub(crate) struct Paced {
    run: PacedRun,
    /// Whether the caller locks the rows, so that gathering them is worth a void attempt.
    may_gather: bool,
    /// The session's count of statements in functions when the plan began.
    statements: u64,
    /// Its count of draws from sequences then.
    draws: u64,
    rows: usize,
}

impl Source {
    pub(super) fn paced(session: &SessionState, run: PacedRun, locks_rows: bool) -> Self {
        let may_gather = locks_rows && !session.statement.attempt.is_strict;
        let (statements, draws) = (session.calls.statements, session.sequences.draws());
        Self::Paced(Box::new(Paced { run, may_gather, statements, draws, rows: 0 }))
    }

    /// Whether the caller must write each part before it asks for the next.
    pub(crate) fn is_paced(&self) -> bool {
        matches!(self, Self::Paced(_))
    }

    pub(crate) async fn next(
        &mut self,
        session: &mut SessionState,
    ) -> Result<Option<Part>, Report> {
        match self {
            Self::Plain(parts) => parts.next().await,
            Self::Paced(paced) => Box::pin(paced.next(session)).await,
        }
    }
}

impl Paced {
    async fn next(&mut self, session: &mut SessionState) -> Result<Option<Part>, Report> {
        let Some(first) = self.run.next(session).await? else { return Ok(None) };
        self.rows += first.num_rows();
        let is_quiet = |session: &SessionState| session.calls.statements == self.statements;
        if !self.may_gather
            || self.rows < GATHERED_ROWS
            || !is_quiet(session)
            || session.sequences.draws() != self.draws
        {
            return Ok(Some(Part::Batch(first)));
        }
        let (schema, mut bytes) = (first.schema(), total_bytes(&first));
        let mut batches = vec![first];
        while batches.len() < GATHERED_ROWS && bytes < batch_bytes() {
            let next = self.run.next(session).await?;
            if !is_quiet(session) {
                session.statement.attempt.is_strict = true;
                return Err(attempt::void(session));
            }
            let Some(batch) = next else { break };
            bytes += total_bytes(&batch);
            batches.push(batch);
        }
        let all = concat_batches(&schema, &batches).map_err(|it| batch::errors::report(&it.into()));
        Ok(Some(Part::Batch(all?)))
    }
}
