//! The graphs of one group, as writers, searches and their own tasks share them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use common::ids::{CatalogVersion, PartitionId, RelationId, ShardId};
use parking_lot::{Mutex, RwLock};
use partition::range::KeyRange;
use rpc::maintenance_api::{GraphPhase, GraphStatus};
use rpc::worker_api::PartitionWrites;
use storage::{Engine, Observer, Record, TransactionState};
use tokio::sync::{Notify, Semaphore, watch};

use super::contents::Contents;
use super::definition::Definition;
use super::pending::Pending;

/// With more committed keys than this, writers wait for the graph.
const BACKLOG_MAX: usize = 4_096;
/// But no longer than this for each row, which is more than linking takes, and for a request.
const ROW_WAIT: Duration = Duration::from_millis(1);
const ROWS_WAITED_MAX: usize = 1_000;

/// The graph of one index in one partition.
pub(super) struct PartitionGraph {
    pub(super) definition: Arc<Definition>,
    pub(super) partition: PartitionId,
    pub(super) shard: ShardId,
    pub(super) range: KeyRange,
    pub(super) state: Mutex<State>,
    pub(super) written: Notify,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) phase: GraphPhase,
    /// Present while it is ready. Only its task takes the write lock.
    pub(super) contents: Option<Arc<RwLock<Contents>>>,
    pub(super) pending: Pending,
    /// While it is built: the vectors that are linked.
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl State {
    /// Makes the keys of transactions that have committed due.
    pub(super) fn settle(&mut self, engine: &Engine) {
        self.pending.settle(|id| match engine.transaction_state(id) {
            TransactionState::Open | TransactionState::Prepared { .. } => None,
            TransactionState::Aborted => Some(false),
            TransactionState::Committed(_) | TransactionState::Unknown => Some(true),
        });
    }
}

/// By the key spaces of table and index, and in the order of their ranges.
pub(super) type ByIndex = BTreeMap<(RelationId, RelationId), Vec<Arc<PartitionGraph>>>;

pub(crate) struct Graphs {
    pub(super) all: ArcSwap<ByIndex>,
    /// The version of the catalog that they are for.
    pub(super) version: watch::Sender<CatalogVersion>,
    /// A permit for each core, shared by the groups of the process.
    pub(super) threads: Arc<Semaphore>,
}

/// The graph whose partition has a key.
pub(super) fn having<'a>(
    graphs: &'a [Arc<PartitionGraph>],
    key: &[u8],
) -> Option<&'a Arc<PartitionGraph>> {
    let before = &graphs[..graphs.partition_point(|graph| *graph.range.lo <= *key)];
    before.last().filter(|graph| graph.range.contains(key))
}

/// The graphs of all indexes that a row belongs to.
fn of_row<'a>(
    all: &'a ByIndex,
    table: RelationId,
    key: &'a [u8],
) -> impl Iterator<Item = &'a Arc<PartitionGraph>> {
    let indexes = all.range((table, RelationId(0))..).take_while(move |(of, _)| of.0 == table);
    indexes.filter_map(|(_, graphs)| having(graphs, key))
}

/// The threads that build graphs.
pub(crate) fn cores() -> usize {
    match common::simulation::is_active() {
        true => 2,
        false => common::tasks::threads(),
    }
}

impl Graphs {
    pub(crate) fn new(threads: Arc<Semaphore>) -> Self {
        Self { all: ArcSwap::default(), version: watch::Sender::new(CatalogVersion(0)), threads }
    }

    /// Whether one of the graphs that these writes go to is far behind.
    pub(crate) fn lags(&self, parts: &[PartitionWrites]) -> bool {
        let all = self.all.load();
        let firsts = parts.iter().filter_map(|part| Some((part.relation, part.writes.first()?)));
        firsts.flat_map(|(table, write)| of_row(&all, table, &write.key)).any(|graph| {
            let state = graph.state.lock();
            state.contents.is_some() && state.pending.backlog() > BACKLOG_MAX
        })
    }

    /// Delays writes while a graph [lags](Self::lags).
    pub(crate) async fn throttle(&self, parts: &[PartitionWrites], rows: usize) {
        for _ in (0..rows.min(ROWS_WAITED_MAX)).take_while(|_| self.lags(parts)) {
            tokio::time::sleep(ROW_WAIT).await;
        }
    }

    pub(super) fn statuses(&self, engine: &Engine) -> Vec<GraphStatus> {
        let status = |graph: &Arc<PartitionGraph>| {
            let mut state = graph.state.lock();
            state.settle(engine);
            GraphStatus {
                index: graph.definition.storage,
                partition: graph.partition,
                phase: state.phase,
                rows: state.rows as u64,
                pending: state.pending.backlog() as u64,
                bytes: state.bytes as u64,
            }
        };
        self.all.load().values().flatten().map(status).collect()
    }
}

impl Observer for Graphs {
    fn applied(&self, record: &Record) {
        let (writer, at, changes) = match record {
            Record::Write { at, changes } => (None, at, changes),
            Record::Provisional { transaction, at, changes } => (Some(*transaction), at, changes),
            _ => return,
        };
        let all = self.all.load();
        for change in changes {
            for graph in of_row(&all, change.relation, &change.key) {
                let mut state = graph.state.lock();
                if matches!(state.phase, GraphPhase::Building | GraphPhase::Ready) {
                    state.pending.note(writer, change.key[..].into(), *at);
                    graph.written.notify_one();
                }
            }
        }
    }
}
