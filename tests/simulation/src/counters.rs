//! Counters that are always incremented together, and an observer that reads them in the middle of
//! commits.
//!
//! The rows of one family have the same value in every committed state. So whichever of them is
//! read at the newest state, no read may find less than an earlier one did. A node's threads are
//! tasks here, and no client's read could ever run while a commit is being applied; the observer is
//! called there ([`common::simulation::preemption_point`]) and asks the workers directly. It gives
//! up any read that would have to wait.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::state::CatalogState;
use common::datum::Datum;
use common::row::decode_row;
use common::types::Scalar;
use futures::FutureExt;
use parking_lot::Mutex;
use rpc::worker_api::{GetRequest, LockWait, PartitionRef, ReadAt, ReadContext};

use crate::cluster::Cluster;
use crate::network::Address;
use crate::session::Connection;

/// Its rows are one family for each worker, in several shards.
const LOCAL: &str = "local_counters";
/// Its rows are one family, on all workers.
const SHARED: &str = "shared_counters";
const IDS: [i32; 9] = [1, 2, 11, 12, 21, 22, 31, 41, 51];
const INCREMENTS: u32 = 3;

/// The tables, and what is in them at first.
pub(crate) fn tables() -> Vec<String> {
    let rows = IDS.map(|id| format!("({id}, 0)")).join(", ");
    let statements = [LOCAL, SHARED].into_iter().flat_map(|table| {
        let partitioning = "partition by range (id) split at values ((10), (20), (30), (40), (50))";
        [
            format!("create table {table} (id int primary key, v int) {partitioning}"),
            format!("insert into {table} values {rows}"),
        ]
    });
    statements.collect()
}

struct Counter {
    id: i32,
    address: Address,
    request: GetRequest,
}

struct Family {
    table: &'static str,
    counters: Vec<Counter>,
    /// The highest value that was read, and in which row.
    highest: (i32, i32),
}

#[derive(Default)]
struct State {
    /// The [`Cluster`], which contains this. A cycle of types takes the compiler minutes.
    cluster: Option<Arc<dyn Any + Send + Sync>>,
    families: Vec<Family>,
    failure: Option<String>,
}

/// Reads the counters, in the seeds that increment them.
#[derive(Default)]
pub(crate) struct Observer(Mutex<State>);

impl Observer {
    /// Reads every counter that can be read at once.
    pub(crate) fn observe(&self) {
        let State { cluster: Some(cluster), families, failure } = &mut *self.0.lock() else {
            return;
        };
        let Some(cluster) = cluster.downcast_ref() else { return };
        for Family { table, counters, highest } in families {
            for counter in counters {
                let Some(value) = read(cluster, counter) else { continue };
                if value < highest.0 {
                    let (id, (seen, other)) = (counter.id, *highest);
                    failure.get_or_insert(format!(
                        "a commit is visible in part: row {id} of {table} has {value} after row \
                         {other} had {seen}"
                    ));
                } else {
                    *highest = (value, counter.id);
                }
            }
        }
    }

    /// An error says what it should not have seen.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.observe();
        self.0.lock().failure.take().map_or(Ok(()), Err)
    }
}

fn read(cluster: &Cluster, counter: &Counter) -> Option<i32> {
    let worker = cluster
        .registry
        .worker(counter.address)
        .filter(|_| cluster.network.is_serving(counter.address))?;
    let found = worker.get(counter.request.clone()).now_or_never()?.ok()?.pop()?;
    // A row that is missing is less than any.
    let Some(found) = found else { return Some(-1) };
    match decode_row(&[Scalar::Int4.into(), Scalar::Int4.into()], &[], &found.row).ok()?.pop()? {
        Datum::Int4(value) => Some(value),
        _ => None,
    }
}

fn counter(cluster: &Cluster, state: &CatalogState, table: &str, id: i32) -> Option<Counter> {
    let table = state.tables().find(|found| found.name == table)?;
    let key = table.partitioning.key.key(&[Datum::Int4(id)]).ok()?;
    let map = state.partition_map(table.storage)?;
    let owner = &map.partitions[state.bounds(table.storage)?.route(&key)];
    let request = GetRequest {
        context: ReadContext {
            catalog_version: state.version(),
            at: ReadAt::Newest,
            own: None,
            is_known: false,
            wait: LockWait::FOREVER,
            may_follow: false,
        },
        relation: table.storage,
        partition: PartitionRef { id: owner.id, epoch: owner.epoch, shard: owner.shard },
        keys: vec![key.into()],
    };
    Some(Counter { id, address: cluster.registry.address(owner.group)?, request })
}

/// Starts the observer. Answers the statements that increment one family each.
pub(crate) fn watch(cluster: &Arc<Cluster>) -> Result<Vec<String>, String> {
    let state = cluster.registry.catalog().ok_or("the catalog is away")?.state();
    let mut by_family: BTreeMap<(&'static str, Option<Address>), Vec<Counter>> = BTreeMap::new();
    for (table, id) in [LOCAL, SHARED].into_iter().flat_map(|table| IDS.map(|id| (table, id))) {
        let counter = counter(cluster, &state, table, id).ok_or("a counter has no owner")?;
        by_family
            .entry((table, (table == LOCAL).then_some(counter.address)))
            .or_default()
            .push(counter);
    }
    let families: Vec<_> = by_family
        .into_iter()
        .map(|((table, _), counters)| Family { table, counters, highest: (0, 0) })
        .collect();
    let increment = |family: &Family| {
        let ids: Vec<String> =
            family.counters.iter().map(|counter| counter.id.to_string()).collect();
        format!("update {} set v = v + 1 where id in ({})", family.table, ids.join(", "))
    };
    let statements = families.iter().map(increment).collect();
    *cluster.network.observer.0.lock() =
        State { cluster: Some(Arc::clone(cluster) as _), families, failure: None };
    Ok(statements)
}

/// Runs some of those statements, by themselves or in blocks. Their outcomes do not matter.
pub(crate) async fn increment(cluster: Arc<Cluster>, statements: Vec<String>) {
    let (random, observer) = (&cluster.network.random, &cluster.network.observer);
    for _ in 0..INCREMENTS {
        tokio::time::sleep(random.millis(200)).await;
        let Ok(connection) = Connection::open(&cluster, Address::Coordinator(1), &[]) else {
            continue;
        };
        let statement = random.pick(&statements).as_str();
        for text in
            if random.permille(300) { vec!["begin", statement, "commit"] } else { vec![statement] }
        {
            connection.run(text).await;
        }
        // Decisions are still in flight.
        for _ in 0..3 {
            observer.observe();
            tokio::time::sleep(random.delay().max(Duration::from_millis(1)) / 2).await;
        }
    }
}
