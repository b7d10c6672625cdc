//! The rows of a query with volatile user-defined functions, for a reader that may stop early.
//!
//! A function's writes belong to the FETCH, the Execute message or the iteration that asks for its
//! row, and a row that nobody asks for has none. Such rows need the session, which a stream lacks.
//! So the reader [computes](PacedRows::up_to) those that it wants, and appends them to its stream.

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

use crate::execute::attempt::HeldSnapshot;
use crate::prepared::Prepared;
use crate::read::by_rows::paced::PacedRun;
use crate::read::by_rows::{ByRows, Wanted};
use crate::read::select::{statement_context, with_transition_tables};
use crate::result::stream::ResultStream;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;

/// So many single rows become one batch.
const GATHERED_ROWS: usize = 1_024;

/// A query that has rows left to compute.
pub struct PacedRows {
    run: PacedRun,
    /// What its stable functions read.
    snapshot: Option<Arc<HeldSnapshot>>,
    computed: u64,
    is_done: bool,
}

/// A stream of rows, and the rows that follow it.
pub(super) type QueryRows = (ResultStream, Option<Box<PacedRows>>);

/// What a reader that runs its query as a statement exchanges with the executor.
#[derive(Default)]
pub(crate) struct Pace {
    /// How many rows the statement's result is to have at first.
    pub first_rows: Option<u64>,
    rest: Option<Mutex<Box<PacedRows>>>,
}

impl PacedRows {
    /// Plans a query; `None` if its rows may be computed ahead of their reader.
    pub(super) async fn start(
        session: &mut SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<Box<Self>>, Report> {
        let BoundStatement::Query { query } = &prepared.bound.statement else { return Ok(None) };
        // The calls of locking queries need the statement's state, which ends with it.
        if !calls_volatile(prepared)
            || !session.transaction.is_begun()
            || session.statement.locking.is_some()
        {
            return Ok(None);
        }
        let context = statement_context(session, &prepared.view).await?;
        if !context.read.may_follow {
            session.coordinator.require_routes(prepared.view.state().version()).await?;
        }
        let plan = with_transition_tables(session, &query.plan);
        let arguments = (prepared.bound.parameters.as_slice(), parameters);
        let mut by_rows = ByRows::of(session, prepared, &plan, arguments, Wanted::Written);
        let run = by_rows.paced(session, &context).await?;
        Ok(run.map(|run| Self::new(session, run)))
    }

    pub(super) fn new(session: &SessionState, run: PacedRun) -> Box<Self> {
        let snapshot = session.statement.attempt.snapshot.upgrade();
        Box::new(Self { run, snapshot, computed: 0, is_done: false })
    }

    /// How many rows have been computed.
    pub fn computed(&self) -> u64 {
        self.computed
    }

    /// Whether the query has no more rows.
    pub(super) fn is_done(&self) -> bool {
        self.is_done
    }

    /// Computes rows until there are so many in all, or no more. Returns the new ones, if any.
    pub fn up_to<'a>(
        &'a mut self,
        session: &'a mut SessionState,
        total: u64,
    ) -> BoxFuture<'a, Result<Option<ResultStream>, Report>> {
        Box::pin(async move {
            if self.is_done || self.computed >= total {
                return Ok(None);
            }
            let own = self.snapshot.as_ref().map_or_else(Weak::new, Arc::downgrade);
            let outer = std::mem::replace(&mut session.statement.attempt.snapshot, own);
            let rows = Box::pin(self.spooled(session, total)).await;
            session.statement.attempt.snapshot = outer;
            Ok(Some(rows?.into_stream()))
        })
    }

    async fn spooled(&mut self, session: &mut SessionState, total: u64) -> Result<Spool, Report> {
        let mut spool = Spool::default();
        while !self.is_done && self.computed < total {
            let (mut batches, mut bytes): (Vec<RecordBatch>, usize) = (Vec::new(), 0);
            while self.computed < total && batches.len() < GATHERED_ROWS && bytes < batch_bytes() {
                let Some(batch) = self.run.next(session).await? else {
                    self.is_done = true;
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
        Ok(spool)
    }
}

pub(super) fn calls_volatile(prepared: &Prepared) -> bool {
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
    prepared: &Prepared,
    parameters: &[Datum],
    count: u64,
) -> Result<Option<StatementResult>, Report> {
    let Some(mut paced) = PacedRows::start(session, prepared, parameters).await? else {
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
