//! The graph of each vector index in each partition.

use std::collections::HashMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::maintenance_api::GraphPhase;

use crate::rows::{NULL, Reading, Row, big, oid, text};
use crate::sizes;

pub(super) fn vector_indexes(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (state, mut rows) = (reading.catalog, Vec::new());
        let graphs = sizes::graphs(coordinator, state).await.into_iter();
        let graphs: HashMap<_, _> = graphs.map(|(_, it)| ((it.index, it.partition), it)).collect();
        for index in state.vector_indexes() {
            let map = state.table(index.table).and_then(|table| state.partition_map(table.storage));
            for partition in map.iter().flat_map(|map| &map.partitions) {
                let graph = graphs.get(&(index.storage, partition.id));
                let phase = graph.map_or(NULL, |graph| match graph.phase {
                    GraphPhase::Building => text("building"),
                    GraphPhase::Ready => text("ready"),
                    GraphPhase::NoMemory => text("no_memory"),
                    GraphPhase::Failed => text("failed"),
                });
                let counts = graph.map_or([NULL; 3], |it| [it.rows, it.pending, it.bytes].map(big));
                rows.push([[oid(index.oid), big(partition.number().0), phase], counts].concat());
            }
        }
        rows
    }
    .boxed()
}
