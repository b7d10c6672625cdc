//! Follows the catalog, and keeps a graph and its task for each partition of each vector index.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::{Index, PartitionMap, Table};
use catalog::state::CatalogState;
use common::ids::CatalogVersion;
use rpc::maintenance_api::GraphStatus;
use tokio_util::sync::CancellationToken;

use super::definition::Definition;
use super::graphs::{ByIndex, PartitionGraph, having};
use super::tending;
use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};

/// How long a request waits for the graphs of its version of the catalog to be listed.
const LISTING_WAIT: Duration = Duration::from_secs(5);

/// Runs until `stop`.
pub(crate) async fn run(core: Arc<Core>, stop: CancellationToken) {
    let (mut versions, mut tasks) = (core.cache.subscribe(), BTreeMap::new());
    let following = async {
        // An older state may not know of rows that have come.
        _ = versions.wait_for(|version| *version >= core.fence.floor).await;
        let mut listed = Vec::new();
        loop {
            let state = core.cache.current();
            let sources = sources(&state);
            // An open transaction's columns are not among the sources.
            let is_pending = |it: &Source| state.pending_tables(it.1.oid).next().is_some();
            if sources != listed || sources.iter().any(is_pending) {
                let all = Arc::new(wanted(&core, &state));
                // Before a task reads any row, so that it misses no write.
                core.graphs.all.store(Arc::clone(&all));
                if !all.is_empty() && tasks.is_empty() {
                    core.engine.observe(Arc::downgrade(&core.graphs) as _);
                }
                let mut before = std::mem::take(&mut tasks);
                for graph in all.values().flatten() {
                    let id = (graph.definition.table, graph.definition.storage, graph.partition);
                    let start = || {
                        let (own, work) = (
                            stop.child_token(),
                            tending::run(Arc::clone(&core), Arc::clone(graph)),
                        );
                        common::tasks::spawn("graph", own.clone().run_until_cancelled_owned(work));
                        own.drop_guard()
                    };
                    tasks.insert(id, before.remove(&id).unwrap_or_else(start));
                }
                listed = sources;
            }
            core.graphs.version.send_replace(state.version());
            drop(state);
            if versions.changed().await.is_err() {
                return;
            }
        }
    };
    stop.run_until_cancelled(following).await;
    core.graphs.all.store(Arc::default());
}

/// What an index's graphs follow from. States share the objects that a change leaves alone, so
/// comparing addresses tells whether it concerns the index.
struct Source(Arc<Index>, Arc<Table>, Arc<PartitionMap>);

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            && Arc::ptr_eq(&self.1, &other.1)
            && Arc::ptr_eq(&self.2, &other.2)
    }
}

fn sources(state: &CatalogState) -> Vec<Source> {
    let source = |index: &Arc<Index>| {
        let table = state.table(index.table)?;
        let map = state.partition_map(table.storage)?;
        Some(Source(Arc::clone(index), table, map))
    };
    state.vector_indexes().filter_map(source).collect()
}

/// The graphs that a state asks for; those that exist are kept.
fn wanted(core: &Core, state: &CatalogState) -> ByIndex {
    let (known, mut all) = (core.graphs.all.load(), ByIndex::new());
    for index in state.vector_indexes() {
        let Some(definition) = Definition::of(state, index).map(Arc::new) else { continue };
        let id = (definition.table, definition.storage);
        let graph = |OwnedPartition { id: partition, shard, range }| {
            let found = known.get(&id).and_then(|graphs| having(graphs, &range.lo));
            found.filter(|graph| graph.partition == partition).cloned().unwrap_or_else(|| {
                let (definition, (state, written)) = (Arc::clone(&definition), Default::default());
                Arc::new(PartitionGraph { definition, partition, shard, range, state, written })
            })
        };
        all.insert(id, core.owned(state, definition.table).into_iter().map(graph).collect());
    }
    all.retain(|_, graphs| !graphs.is_empty());
    all
}

impl Core {
    /// See [`rpc::maintenance_api::MaintenanceRequest::Graphs`].
    pub(crate) async fn graph_statuses(&self, version: CatalogVersion) -> Result<Vec<GraphStatus>> {
        let mut listed = self.graphs.version.subscribe();
        let waiting = listed.wait_for(|listed| *listed >= version);
        _ = tokio::time::timeout(LISTING_WAIT, waiting).await.map_err(|_| WorkerError::StaleMap)?;
        Ok(self.graphs.statuses(&self.engine))
    }
}
