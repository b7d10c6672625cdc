//! A graph's [links](vectors::graph::Saved) in the key space of its index, where replication and
//! moves treat them as any local index's entries.
//!
//! A chunk's key is `partition ++ hash of all chunks (u64) ++ number (u32)`. Its value is an entry
//! with an empty table key, followed by its bytes. A merged partition has the chunks of both
//! sources.

use std::ops::ControlFlow;

use bytes::Bytes;
use common::ids::Timestamp;
use common::row::encode_bytea_row;
use partition::range::KeyRange;
use storage::{Change, Engine, Record, ScanRange};
use xxhash_rust::xxh3::xxh3_64;

use super::graphs::PartitionGraph;
use crate::commit::{Job, STAMP};
use crate::core::Core;
use crate::error::Result;
use crate::index::entries::{PARTITION_PREFIX, partition_prefix, with_prefix};

const CHUNK_BYTES: usize = 60 << 10;
const FRAME_CHUNKS: usize = 16;

/// What a partition has stored.
#[derive(Default)]
pub(super) struct Stored {
    /// The complete graphs.
    pub(super) graphs: Vec<Vec<u8>>,
    pub(super) keys: Vec<Bytes>,
}

fn value_of(chunk: &[u8]) -> Bytes {
    let mut value = Vec::new();
    encode_bytea_row(&[], &mut value);
    value.extend_from_slice(chunk);
    value.into()
}

/// Blocks.
pub(super) fn read(engine: &Engine, graph: &PartitionGraph) -> Result<Stored> {
    let own = KeyRange::prefix(&partition_prefix(graph.partition));
    let (relation, header) = (graph.definition.storage, value_of(&[]).len());
    let range = ScanRange { relation, lo: &own.lo, hi: own.hi.as_deref(), reverse: false };
    let (mut by_hash, mut keys) = (std::collections::BTreeMap::<_, Vec<u8>>::new(), Vec::new());
    engine.view(graph.shard).scan(range, Timestamp::MAX, None, &mut |key, _, value| {
        let hash = key[PARTITION_PREFIX..].first_chunk().copied().map(u64::from_be_bytes);
        by_hash.entry(hash).or_default().extend(value.get(header..).unwrap_or_default());
        keys.push(Bytes::copy_from_slice(key));
        ControlFlow::Continue(())
    })?;
    by_hash.retain(|hash, links| *hash == Some(xxh3_64(links)));
    Ok(Stored { graphs: by_hash.into_values().collect(), keys })
}

/// Stores links, and then deletes the `old` keys. It stops if the partition leaves.
pub(super) async fn write(
    core: &Core,
    graph: &PartitionGraph,
    links: &[u8],
    mut old: Vec<Bytes>,
) -> Result<()> {
    let prefix = with_prefix(graph.partition, &xxh3_64(links).to_be_bytes());
    old.retain(|key| !key.starts_with(&prefix));
    let relation = graph.definition.storage;
    let change = |key, value| Change { relation, key, value, before: None };
    let mut changes = Vec::new();
    for (number, chunk) in (0_u32..).zip(links.chunks(CHUNK_BYTES)) {
        let key = [&prefix[..], &number.to_be_bytes()].concat();
        changes.push(change(key.into(), Some(value_of(chunk))));
    }
    changes.extend(old.into_iter().map(|key| change(key, None)));
    for changes in changes.chunks(FRAME_CHUNKS).map(<[Change]>::to_vec) {
        let state = core.cache.current();
        if state.is_leaving(graph.partition) || state.table_of_storage(relation).is_none() {
            break;
        }
        let frame = vec![(graph.shard, Record::Write { at: STAMP, changes })];
        core.pipeline.submit(Job::stamped(frame)).await?;
    }
    Ok(())
}
