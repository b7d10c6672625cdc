//! The statistics of the cluster: the sum of what its coordinators have [counted](super::counters).

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catalog::state::CatalogState;
use common::ids::Oid;
use futures::future::BoxFuture;
use futures::future::join_all;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::statistics::{Demand, StatementKey, StatementTotals, Statistics, StatisticsCall};
use telemetry::tally::{Count, Use};

use super::following::LOOK;
use crate::coordinator::Coordinator;

/// A group that takes longer to hand over its counts is left out.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

impl Coordinator {
    /// Counts an error that a client gets.
    pub fn count_error(&self, sqlstate: common::sqlstate::SqlState) {
        use common::sqlstate::SqlState;
        let metrics = &*telemetry::metrics::METRICS;
        self.counters.errors.fetch_add(1, Ordering::Relaxed);
        metrics
            .errors
            .get_or_create(&[(
                "class",
                sqlstate.as_str().chars().take(2).filter(char::is_ascii_alphanumeric).collect(),
            )])
            .inc();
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
        let (mut all, shards, state) =
            (Statistics::default(), &self.counters.shards, self.cache.current());
        match call {
            StatisticsCall::Statements => shards
                .iter()
                .for_each(|shard| all.statements.extend(shard.lock().statements.clone())),
            StatisticsCall::Uses => {
                shards.iter().for_each(|shard| all.uses.extend(shard.lock().uses.clone()));
                all.analyses = self.planner.statistics.analyses();
            }
            StatisticsCall::Throughput => {
                all.throughput.extend(self.counters.throughput.lock().iter().cloned())
            }
            StatisticsCall::Load => all.load.extend(self.counters.load.lock().iter().cloned()),
            StatisticsCall::Samples { database, after, accesses_max } => {
                all.samples = self.samples.of(database, after, accesses_max, self.clock.monotonic())
            }
            StatisticsCall::Demand => {
                let uses = self.samples.uses(self.clock.monotonic().saturating_sub(LOOK));
                all.demand.extend(uses.into_iter().map(|(group, count)| Demand {
                    group,
                    region: self.directory.locality().region,
                    transactions_per_s: count / LOOK.as_secs_f64(),
                }));
            }
            StatisticsCall::Expiry => {
                all.failing_expiry.extend(self.counters.failing_expiry.lock().iter())
            }
            StatisticsCall::ResetStatements(StatementKey { role, database, id }) => {
                let is_meant = |key: &StatementKey| {
                    [Oid(0), key.role].contains(&role)
                        && [Oid(0), key.database].contains(&database)
                        && [0, key.id].contains(&id)
                };
                shards
                    .iter()
                    .for_each(|shard| shard.lock().statements.retain(|key, _| !is_meant(key)));
            }
            StatisticsCall::ResetUses(database) => {
                self.planner
                    .statistics
                    .reset_analyses(|table| database_of(&state, table) == Some(database));
                self.counters.retain_uses(|table| {
                    database_of(&state, table).is_some_and(|other| other != database)
                });
            }
        }
        all
    }

    /// Those of all coordinators that answer, added up.
    pub fn cluster_statistics(&self, call: StatisticsCall) -> BoxFuture<'_, Statistics> {
        Box::pin(async move {
            if matches!(call, StatisticsCall::Uses | StatisticsCall::ResetUses(_)) {
                self.take_scanned().await;
            }
            let (mut all, mut statements, mut uses) =
                (Statistics::default(), HashMap::new(), HashMap::<_, Count>::new());
            for part in self
                .ask_others(|other| async move { other.statistics(call).await })
                .await
                .into_iter()
                .chain([self.own_statistics(call)])
            {
                for (key, totals) in part.statements {
                    statements
                        .entry(key)
                        .and_modify(|known: &mut StatementTotals| known.add(&totals))
                        .or_insert(totals);
                }
                part.uses
                    .into_iter()
                    .for_each(|(used, count)| *uses.entry(used).or_default() += count);
                all.throughput.extend(part.throughput);
                all.load.extend(part.load);
                all.analyses.extend(part.analyses);
                all.samples.extend(part.samples);
                all.demand.extend(part.demand);
                all.failing_expiry.extend(part.failing_expiry);
            }
            Statistics {
                statements: statements.into_iter().collect(),
                uses: uses.into_iter().collect(),
                ..all
            }
        })
    }

    /// Adds the rows that scans have read at the groups, where they would not outlast a leader.
    pub(super) async fn take_scanned(&self) {
        let state = self.cache.current();
        let calls = state.live_groups().map(|group| async move {
            tokio::time::timeout(
                ANSWER_WAIT,
                self.leader(group.id).ok()?.maintenance(MaintenanceRequest::TakeScanned),
            )
            .await
            .ok()?
            .ok()
        });
        for reply in join_all(calls).await {
            let Some(MaintenanceReply::Scanned(scanned)) = reply else { continue };
            for ((storage, is_whole), rows) in scanned {
                let Some(table) = state.table_of_storage(storage) else { continue };
                let index = state.indexes_of(&table).find(|index| index.storage == storage);
                let kind = index.map_or(if is_whole { Use::Scan } else { Use::Key }, |index| {
                    Use::Index(index.oid.0)
                });
                *self.counters.shard(0).lock().uses.entry((table.oid.0, kind)).or_default() +=
                    Count { times: 0, rows };
            }
        }
    }
}

fn database_of(state: &CatalogState, table: Oid) -> Option<Oid> {
    Some(state.schema(state.table(table)?.schema)?.database)
}
