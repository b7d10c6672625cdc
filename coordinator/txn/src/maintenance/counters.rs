//! The calls of statements and the uses of tables that a coordinator has seen since its start.
//!
//! A session counts in one of several shards, so that sessions seldom wait for each other.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use common::ids::IdMap;
use common::ids::Oid;
use parking_lot::Mutex;
use rpc::statistics::{LoadCell, StatementKey, StatementTotals, Throughput};
use telemetry::latency::Latencies;
use telemetry::tally::{Count, Tally, Use};

const SHARDS: usize = 8;
/// Statements of one shard; beyond them the rarer half goes.
const STATEMENTS_MAX: usize = 1_000;
/// A statement's plan is taken again whenever its calls have grown by this factor.
const PLAN_FACTOR: u64 = 16;

/// The names of the routes of statements: they touch no partition, one, or several.
pub const ROUTES: [&str; 3] = ["none", "single", "scatter"];

#[derive(Debug, Default)]
pub(super) struct Shard {
    pub(super) statements: IdMap<StatementKey, StatementTotals>,
    pub(super) uses: IdMap<(u32, Use), Count>,
    by_route: [Latencies; ROUTES.len()],
}

/// A call of a statement that has ended.
#[derive(Debug)]
pub struct Call<'a> {
    pub key: StatementKey,
    pub text: &'a Arc<str>,
    pub took: Duration,
    /// `None` if it has failed.
    pub rows: Option<u64>,
    pub plan: Option<Arc<str>>,
}

/// What one coordinator has counted.
#[derive(Debug, Default)]
pub struct Counters {
    pub(super) shards: [Mutex<Shard>; SHARDS],
    pub errors: AtomicU64,
    /// See [`rpc::statistics::Statistics::failing_expiry`].
    pub failing_expiry: Mutex<BTreeSet<Oid>>,
    /// Of the last minutes, the oldest first.
    pub(super) throughput: Mutex<VecDeque<Throughput>>,
    pub(super) load: Mutex<VecDeque<LoadCell>>,
}

impl Counters {
    pub(super) fn shard(&self, session: i32) -> &Mutex<Shard> {
        &self.shards[session.unsigned_abs() as usize % SHARDS]
    }

    /// Whether a call of that statement should come with its plan.
    pub fn lacks_plan(&self, session: i32, key: StatementKey) -> bool {
        self.shard(session).lock().statements.get(&key).is_none_or(|totals| totals.plan.is_none())
    }

    /// Counts a call, and empties its tally. Answers whether the next call should come with its
    /// plan.
    pub fn record(&self, session: i32, call: Call<'_>, tally: &mut Tally) -> bool {
        let rows_read = tally.rows_read();
        tally.scanned.take();
        let (partitions, shard) = (tally.take_partitions(), &mut *self.shard(session).lock());
        shard.by_route[partitions.min(ROUTES.len() - 1)].observe(call.took);
        tally
            .uses
            .drain(..)
            .for_each(|(used, count)| *shard.uses.entry(used).or_default() += count);
        let Some(rows) = call.rows else { return false };
        if shard.statements.len() >= STATEMENTS_MAX && !shard.statements.contains_key(&call.key) {
            let mut ranked: Vec<_> = shard.statements.drain().collect();
            ranked.sort_unstable_by_key(|(_, totals)| totals.calls);
            shard.statements.extend(ranked.split_off(STATEMENTS_MAX / 2));
        }
        let totals = shard.statements.entry(call.key).or_insert_with(|| StatementTotals {
            text: Arc::clone(call.text),
            ..Default::default()
        });
        let (time, partitions) = (call.took.as_secs_f64() * 1e3, partitions as u64);
        totals.time_min = if totals.calls == 0 { time } else { totals.time_min.min(time) };
        (totals.time, totals.time_squared, totals.time_max) =
            (totals.time + time, totals.time_squared + time * time, totals.time_max.max(time));
        (totals.calls, totals.rows, totals.partitions) =
            (totals.calls + 1, totals.rows + rows, totals.partitions + partitions);
        totals.rows_read += rows_read;
        totals.partitions_max = totals.partitions_max.max(partitions);
        totals.plan = call.plan.or(totals.plan.take());
        totals.plan.is_none()
            || (totals.calls > 1 && PLAN_FACTOR.pow(totals.calls.ilog(PLAN_FACTOR)) == totals.calls)
    }

    /// The durations of all statements, for each of [`ROUTES`].
    pub fn by_route(&self) -> [Latencies; ROUTES.len()] {
        let mut all = [Latencies::default(); ROUTES.len()];
        self.shards.iter().for_each(|shard| {
            all.iter_mut().zip(&shard.lock().by_route).for_each(|(all, more)| all.add(more))
        });
        all
    }

    /// Forgets the uses of the tables that are not kept.
    pub(super) fn retain_uses(&self, is_kept: impl Fn(Oid) -> bool) {
        self.shards
            .iter()
            .for_each(|shard| shard.lock().uses.retain(|(table, _), _| is_kept(Oid(*table))));
    }
}
