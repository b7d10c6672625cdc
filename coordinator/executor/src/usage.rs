//! Counts the calls of a bound statement: by its shape for `partita.advice`, and by its text for
//! `pg_stat_statements`. In a sampled transaction, [`sampling`] notes what it looks up.

pub mod auto_explain;
mod lookups;
mod row_counts;
pub mod sampling;
mod shape;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::ids::Oid;
use compiler::bound::BoundStatement;
use rpc::coordinator_api::Shape;
use rpc::statistics::StatementKey;
use rpc::worker_api::PartitionRef;
use schema::target_table::TargetTable;
use telemetry::tally::{self, Tally, Use};
use txn::maintenance::counters::Call;
use txn::maintenance::frequent::Calls;

use self::row_counts::RowCounts;
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;

/// Bytes of a plan that are kept.
const PLAN_BYTES_MAX: usize = 4 << 10;
/// A statement that writes so many rows of a table has the table's statistics checked.
const BULK_ROWS: u64 = 500;

/// Where the calls of one binding are counted.
#[derive(Default)]
pub(crate) struct Usage {
    /// `None` for a statement that gives no occasion for advice.
    by_shape: OnceLock<Option<Calls>>,
    by_text: OnceLock<Identity>,
    lookups: OnceLock<Vec<lookups::Lookup>>,
}

struct Identity {
    key: StatementKey,
    /// Without constants.
    text: Arc<str>,
    wants_plan: AtomicBool,
}

/// A client's call of a statement, from its beginning.
pub struct Measurement {
    began: Duration,
    wants_plan: bool,
}

impl Measurement {
    /// Begins it.
    pub fn begin(session: &SessionState, prepared: &Prepared) -> Self {
        let wants_plan = &identity(session, prepared).wants_plan;
        let wants_plan =
            wants_plan.load(Ordering::Relaxed) && wants_plan.swap(false, Ordering::Relaxed);
        if wants_plan {
            tally::with(|tally| tally.wants_plan_of = Some(prepared.tally_id()));
        }
        Self { began: session.coordinator.clock.monotonic(), wants_plan }
    }

    /// Counts the call, which has failed unless it has `rows`. Answers how long it took.
    pub fn end(self, session: &SessionState, prepared: &Prepared, rows: Option<u64>) -> Duration {
        let (took, identity) = (
            session.coordinator.clock.monotonic().saturating_sub(self.began),
            identity(session, prepared),
        );
        tally::with(|tally| {
            tally.wants_plan_of = None;
            let plan = self.wants_plan.then(|| {
                let by_key = || {
                    prepared
                        .point
                        .as_ref()
                        .map(|point| crate::explain::point_lines(point, &prepared.bound.statement))
                };
                let plan = tally.plan.take().or_else(by_key).unwrap_or_default().join("\n");
                plan[..plan.floor_char_boundary(PLAN_BYTES_MAX)].into()
            });
            tally.plan = None;
            if rows.is_some() {
                note_bulk_writes(session, tally);
            }
            let call = Call { key: identity.key, text: &identity.text, took, rows, plan };
            if session.coordinator.counters.record(session.connected.pid, call, tally) {
                identity.wants_plan.store(true, Ordering::Relaxed);
            }
        });
        took
    }
}

fn note_bulk_writes(session: &SessionState, tally: &Tally) {
    for ((table, kind), count) in &tally.uses {
        if count.rows >= BULK_ROWS
            && matches!(kind, Use::Insert | Use::Update | Use::Delete)
            && let Some(table) = session.state().table(Oid(*table))
        {
            session.coordinator.planner.statistics.prefetch(&table);
        }
    }
}

fn identity<'a>(session: &SessionState, prepared: &'a Prepared) -> &'a Identity {
    prepared.usage.by_text.get_or_init(|| {
        let text = syntax::constants::without_constants(
            prepared.statement.text(),
            prepared.bound.parameters.len(),
        );
        let id = xxhash_rust::xxh3::xxh3_64(text.as_bytes()).cast_signed();
        let key =
            StatementKey { role: prepared.role, database: session.connected.database_oid(), id };
        Identity {
            key,
            text: text.into(),
            wants_plan: session.coordinator.counters.lacks_plan(session.connected.pid, key).into(),
        }
    })
}

/// The rows that the client's statement has read so far.
pub(crate) fn rows_read() -> u64 {
    tally::with(|tally| tally.rows_read()).unwrap_or(0)
}

/// Counts the lookup of one row by its key.
pub(crate) fn count_lookup(target: &TargetTable, partition: PartitionRef, is_found: bool) {
    tally::touch([partition.id.0]);
    tally::count(target.table.oid.0, Use::Key, 1, usize::from(is_found));
}

/// A call that is counted by its shape.
pub(crate) struct ShapeCall(Calls, RowCounts);

impl ShapeCall {
    /// `None` for a statement that gives no occasion for advice.
    pub(crate) fn begin(session: &SessionState, prepared: &Prepared) -> Option<Self> {
        let calls = prepared.usage.by_shape.get_or_init(|| enter(session, prepared)).clone()?;
        calls.count.fetch_add(1, Ordering::Relaxed);
        Some(Self(calls, RowCounts::begin()))
    }

    /// Adds its rows when the result has ended.
    pub(crate) fn end(self, result: StatementResult) -> StatementResult {
        let Self(calls, counts) = self;
        counts.on_end(result, move |counts| {
            calls.rows_read.fetch_add(counts.read, Ordering::Relaxed);
            calls.rows_returned.fetch_add(counts.returned, Ordering::Relaxed);
        })
    }
}

fn enter(session: &SessionState, prepared: &Prepared) -> Option<Calls> {
    let plan = match &prepared.bound.statement {
        _ if prepared.is_by_key() => return None,
        BoundStatement::Query { query, .. } => &query.plan,
        BoundStatement::Update(update) => &update.source,
        BoundStatement::Delete(delete) => &delete.source,
        _ => return None,
    };
    let shape = Some(shape::of(plan)).filter(|shape| *shape != Shape::default())?;
    Some(session.coordinator.frequent.enter(
        (session.connected.database_oid(), prepared.role),
        prepared.statement.source(),
        shape,
    ))
}
