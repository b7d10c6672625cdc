//! The rows of a query with volatile user-defined functions, for a reader that may stop early.
//!
//! A function's writes belong to the FETCH, the Execute message or the iteration that asks for its
//! row, and a row that nobody asks for has none. Such rows need the session, which a stream lacks.
//! So the reader [computes](PacedRows::up_to) those that it wants, and appends them to its stream.
//! Other queries that read the session wait in the same way for the request of their first row.

use std::sync::{Arc, Weak};

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use batch::memory::batch_sizes::total_bytes;
use batch::memory::{Spool, batch_bytes};
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::BoundStatement;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::unstarted::{Started, Unstarted};
use crate::execute::attempt::HeldSnapshot;
use crate::prepared::Prepared;
use crate::read::by_rows::paced::PacedRun;
use crate::result::stream::ResultStream;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;

/// So many single rows become one batch.
const GATHERED_ROWS: usize = 1_024;

/// A query that has rows left to compute.
pub struct PacedRows {
    stage: Stage,
    /// What its stable functions read.
    snapshot: Option<Arc<HeldSnapshot>>,
    computed: u64,
}

enum Stage {
    Unstarted(Unstarted),
    Running(Box<PacedRun>),
    Done,
}

/// What a reader that runs its query as a statement exchanges with the executor.
#[derive(Default)]
pub(crate) struct Pace {
    /// How many rows the statement's result is to have at first.
    pub first_rows: Option<u64>,
    rest: Option<Mutex<Box<PacedRows>>>,
}

impl PacedRows {
    /// The rows of a query, none of which is computed yet; `None` if they may be computed ahead of
    /// their reader.
    pub(super) async fn new(
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
    ) -> Result<Option<Box<Self>>, Report> {
        // The calls of locking queries need the statement's state, which ends with it.
        if !session.transaction.is_begun() || session.statement.locking.is_some() {
            return Ok(None);
        }
        let query = Unstarted::new(session, prepared, parameters, calls_volatile(prepared)).await?;
        let snapshot = session.statement.attempt.snapshot.upgrade();
        let rows = |query| Self { stage: Stage::Unstarted(query), snapshot, computed: 0 };
        Ok(query.map(rows).map(Box::new))
    }

    /// How many rows have been computed.
    pub fn computed(&self) -> u64 {
        self.computed
    }

    /// Computes rows until there are so many in all, or no more. Returns the new ones, if any.
    pub fn up_to<'a>(
        &'a mut self,
        session: &'a mut SessionState,
        total: u64,
    ) -> BoxFuture<'a, Result<Option<ResultStream>, Report>> {
        Box::pin(async move {
            if matches!(self.stage, Stage::Done) || self.computed >= total {
                return Ok(None);
            }
            let own = self.snapshot.as_ref().map_or_else(Weak::new, Arc::downgrade);
            let outer = std::mem::replace(&mut session.statement.attempt.snapshot, own);
            let rows = Box::pin(self.advance(session, total)).await;
            session.statement.attempt.snapshot = outer;
            rows.map(Some)
        })
    }

    async fn advance(
        &mut self,
        session: &mut SessionState,
        total: u64,
    ) -> Result<ResultStream, Report> {
        if let Stage::Unstarted(query) = &self.stage {
            match query.start(session).await? {
                Started::Paced(run) => self.stage = Stage::Running(run),
                Started::All(rows) => {
                    self.stage = Stage::Done;
                    return Ok(rows);
                }
            }
        }
        let mut spool = Spool::default();
        while self.computed < total
            && let Stage::Running(run) = &mut self.stage
        {
            let (mut batches, mut bytes): (Vec<RecordBatch>, usize) = (Vec::new(), 0);
            while self.computed < total && batches.len() < GATHERED_ROWS && bytes < batch_bytes() {
                let Some(batch) = run.next(session).await? else {
                    self.stage = Stage::Done;
                    break;
                };
                self.computed += batch.num_rows() as u64;
                bytes += total_bytes(&batch);
                batches.push(batch);
            }
            if let Some(first) = batches.first() {
                let all = concat_batches(&first.schema(), &batches);
                spool.push(all.map_err(|error| batch::errors::report(&error.into()))?)?;
            }
        }
        Ok(spool.into_stream())
    }
}

fn calls_volatile(prepared: &Prepared) -> bool {
    let state = prepared.view.state();
    prepared.bound.calls_routines
        && prepared.bound.accesses.routines.iter().any(|oid| {
            state.routine(*oid).is_some_and(|routine| routine.volatility == Volatility::Volatile)
        })
}

impl SessionState {
    /// Says that the statement which runs next is read in parts, the first of which has so many
    /// rows. [`Self::paced_rest`] must follow that statement.
    pub fn pace(&mut self, prepared: &Prepared, rows: Option<u64>) {
        let is_paced = |_: &u64| {
            calls_volatile(prepared)
                && matches!(&prepared.bound.statement, BoundStatement::Query { query }
                    if query.plan.only_row().is_none())
        };
        self.statement.pace = Pace { first_rows: rows.filter(is_paced), rest: None };
    }

    /// The rows that follow that statement's result, if it may lack any.
    pub fn paced_rest(&mut self) -> Option<Box<PacedRows>> {
        std::mem::take(&mut self.statement.pace).rest.map(Mutex::into_inner)
    }
}

/// Runs a query as far as [`SessionState::pace`] has asked; `None` if it is not paced after all.
pub(crate) async fn first_rows(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    count: u64,
) -> Result<Option<StatementResult>, Report> {
    let Some(mut paced) = PacedRows::new(session, prepared, parameters).await? else {
        return Ok(None);
    };
    let rows = followed(None, paced.up_to(session, count).await?);
    session.statement.pace.rest = Some(Mutex::new(paced));
    let columns = Arc::clone(prepared.columns());
    Ok(Some(StatementResult::Rows { columns, rows: Rows::Batches(rows), tag: RowsTag::Select }))
}

/// The rows of one stream, and then those of another.
pub fn followed(first: Option<ResultStream>, second: Option<ResultStream>) -> ResultStream {
    match (first, second) {
        (Some(first), Some(second)) => first.chain(second).boxed(),
        (Some(only), None) | (None, Some(only)) => only,
        (None, None) => futures::stream::empty().boxed(),
    }
}
