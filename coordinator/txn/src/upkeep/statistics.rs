//! The calls of statements and the uses of tables that a coordinator has seen since its start. The cluster's are the sum over its coordinators.
//!
//! A session counts in one of several shards, so that sessions seldom wait for each other.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catalog::state::CatalogState;
use common::ids::Oid;
use futures::future::join_all;
use parking_lot::Mutex;
use rpc::coordinator_api::CoordinatorApi;
use rpc::statistics::{StatementKey, StatementTotals, Statistics, StatisticsCall};
use rpc::upkeep_api::{UpkeepReply, UpkeepRequest};
use telemetry::latency::Latencies;
use telemetry::tally::{Count, Tally, Use};

use crate::coordinator::Coordinator;

const SHARDS: usize = 8;
/// Statements of one shard; beyond them the rarer half goes.
const STATEMENTS_MAX: usize = 1_000;
/// A statement's plan is taken again whenever its calls have grown by this factor.
const PLAN_FACTOR: u64 = 16;
/// A group that takes longer to hand over its counts is left out.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The names of the routes of statements: they touch no partition, one, or several.
pub const ROUTES: [&str; 3] = ["none", "single", "scatter"];

#[derive(Debug, Default)]
struct Shard {
    statements: HashMap<StatementKey, StatementTotals>,
    uses: HashMap<(u32, Use), Count>,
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
    shards: [Mutex<Shard>; SHARDS],
    pub errors: AtomicU64,
}

impl Counters {
    fn shard(&self, session: i32) -> &Mutex<Shard> {
        &self.shards[session.unsigned_abs() as usize % SHARDS]
    }

    /// Whether a call of that statement should come with its plan.
    pub fn lacks_plan(&self, session: i32, key: StatementKey) -> bool {
        self.shard(session).lock().statements.get(&key).is_none_or(|totals| totals.plan.is_none())
    }

    /// Counts a call, and empties its tally. Answers whether the next call should come with its plan.
    pub fn record(&self, session: i32, call: Call<'_>, tally: &mut Tally) -> bool {
        let (partitions, shard) = (tally.take_partitions(), &mut *self.shard(session).lock());
        shard.by_route[partitions.min(ROUTES.len() - 1)].observe(call.took);
        tally.uses.drain(..).for_each(|(used, count)| *shard.uses.entry(used).or_default() += count);
        let Some(rows) = call.rows else { return false };
        if shard.statements.len() >= STATEMENTS_MAX && !shard.statements.contains_key(&call.key) {
            let mut ranked: Vec<_> = shard.statements.drain().collect();
            ranked.sort_unstable_by_key(|(_, totals)| totals.calls);
            shard.statements.extend(ranked.split_off(STATEMENTS_MAX / 2));
        }
        let totals =
            shard.statements.entry(call.key).or_insert_with(|| StatementTotals { text: Arc::clone(call.text), ..Default::default() });
        let (time, partitions) = (call.took.as_secs_f64() * 1e3, partitions as u64);
        totals.time_min = if totals.calls == 0 { time } else { totals.time_min.min(time) };
        (totals.time, totals.time_squared, totals.time_max) =
            (totals.time + time, totals.time_squared + time * time, totals.time_max.max(time));
        (totals.calls, totals.rows, totals.partitions) = (totals.calls + 1, totals.rows + rows, totals.partitions + partitions);
        totals.partitions_max = totals.partitions_max.max(partitions);
        totals.plan = call.plan.or(totals.plan.take());
        totals.plan.is_none() || (totals.calls > 1 && PLAN_FACTOR.pow(totals.calls.ilog(PLAN_FACTOR)) == totals.calls)
    }

    /// The durations of all statements, for each of [`ROUTES`].
    pub fn by_route(&self) -> [Latencies; ROUTES.len()] {
        let mut all = [Latencies::default(); ROUTES.len()];
        self.shards.iter().for_each(|shard| all.iter_mut().zip(&shard.lock().by_route).for_each(|(all, more)| all.add(more)));
        all
    }

    /// Forgets the uses of the tables that are not kept.
    pub(super) fn retain_uses(&self, is_kept: impl Fn(Oid) -> bool) {
        self.shards.iter().for_each(|shard| shard.lock().uses.retain(|(table, _), _| is_kept(Oid(*table))));
    }
}

impl Coordinator {
    /// Counts an error that a client gets.
    pub fn count_error(&self, sqlstate: common::sqlstate::SqlState) {
        use common::sqlstate::SqlState;
        let metrics = &*telemetry::metrics::METRICS;
        self.counters.errors.fetch_add(1, Ordering::Relaxed);
        metrics.errors.get_or_create(&[("class", sqlstate.as_str().chars().take(2).filter(char::is_ascii_alphanumeric).collect())]).inc();
        let kind = match sqlstate {
            SqlState::SERIALIZATION_FAILURE => "serialization",
            SqlState::DEADLOCK_DETECTED => "deadlock",
            SqlState::LOCK_NOT_AVAILABLE => "lock",
            _ => return,
        };
        metrics.conflicts.get_or_create(&[("kind", kind.to_owned())]).inc();
    }

    /// See [`CoordinatorApi::statistics`].
    pub(crate) fn own_statistics(&self, call: StatisticsCall) -> Statistics {
        let (mut all, shards, state) = (Statistics::default(), &self.counters.shards, self.cache.current());
        match call {
            StatisticsCall::Statements => shards.iter().for_each(|shard| all.statements.extend(shard.lock().statements.clone())),
            StatisticsCall::Uses => shards.iter().for_each(|shard| all.uses.extend(shard.lock().uses.clone())),
            StatisticsCall::Throughput => all.throughput = self.timeline.throughput(),
            StatisticsCall::Load => all.load = self.timeline.load(),
            StatisticsCall::ResetStatements(StatementKey { role, database, id }) => {
                let is_meant = |key: &StatementKey| {
                    [Oid(0), key.role].contains(&role) && [Oid(0), key.database].contains(&database) && [0, key.id].contains(&id)
                };
                shards.iter().for_each(|shard| shard.lock().statements.retain(|key, _| !is_meant(key)));
            }
            StatisticsCall::ResetUses(database) => {
                self.counters.retain_uses(|table| database_of(&state, table).is_some_and(|other| other != database));
            }
        }
        all
    }

    /// Those of all coordinators that answer, added up.
    pub async fn cluster_statistics(&self, call: StatisticsCall) -> Statistics {
        if matches!(call, StatisticsCall::Uses | StatisticsCall::ResetUses(_)) {
            self.take_scanned().await;
        }
        let (mut all, mut statements, mut uses) = (Statistics::default(), HashMap::new(), HashMap::<_, Count>::new());
        for part in
            self.ask_others(|other| async move { other.statistics(call).await }).await.into_iter().chain([self.own_statistics(call)])
        {
            for (key, totals) in part.statements {
                statements.entry(key).and_modify(|known: &mut StatementTotals| known.add(&totals)).or_insert(totals);
            }
            part.uses.into_iter().for_each(|(used, count)| *uses.entry(used).or_default() += count);
            all.throughput.extend(part.throughput);
            all.load.extend(part.load);
        }
        Statistics { statements: statements.into_iter().collect(), uses: uses.into_iter().collect(), ..all }
    }

    /// Adds the rows that scans have read at the groups, where they would not outlast a leader.
    pub(super) async fn take_scanned(&self) {
        let state = self.cache.current();
        let calls = state.live_groups().map(|group| async move {
            tokio::time::timeout(ANSWER_WAIT, self.leader(group.id).ok()?.upkeep(UpkeepRequest::TakeScanned)).await.ok()?.ok()
        });
        for reply in join_all(calls).await {
            let Some(UpkeepReply::Scanned(scanned)) = reply else { continue };
            for ((storage, is_whole), rows) in scanned {
                let Some(table) = state.table_of_storage(storage) else { continue };
                let index = state.indexes_of(&table).find(|index| index.storage == storage);
                let kind = index.map_or(if is_whole { Use::Scan } else { Use::Key }, |index| Use::Index(index.oid.0));
                *self.counters.shard(0).lock().uses.entry((table.oid.0, kind)).or_default() += Count { times: 0, rows };
            }
        }
    }
}

fn database_of(state: &CatalogState, table: Oid) -> Option<Oid> {
    Some(state.schema(state.table(table)?.schema)?.database)
}
