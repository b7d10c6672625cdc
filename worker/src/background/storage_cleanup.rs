//! Removes the rows of key spaces that the catalog has dropped, once nobody can still read them.
//!
//! The last catalog version whose drops are done is in shard 0's metadata, so a worker that was
//! away catches up. The storage gives the disk space back by itself.
//!
//! The same task writes the shapes of relations, so that none is written after its drop, and
//! discards the pieces of abandoned table files.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{CatalogVersion, RelationId, ShardId};
use rpc::beat::beat;
use storage::{Engine, Frame, Record};
use tokio_util::sync::CancellationToken;

use super::abandoned_files::AbandonedFiles;
use super::shapes::Shapes;
use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;
use crate::read::read;

/// Between looks.
const PAUSE: Duration = Duration::from_secs(1);
/// Shard 0's key for the version up to which drops are done.
const DONE_KEY: &[u8] = b"dropped_until";

/// Follows the catalog until `stop`.
pub(crate) async fn run(core: Arc<Core>, stop: CancellationToken) {
    let mut done = CatalogVersion(stored(&core));
    // The oldest snapshot at the last look, unless that look failed.
    let mut seen = None;
    let (mut shapes, mut abandoned) = (Shapes::default(), AbandonedFiles::default());
    while stop.run_until_cancelled(beat(PAUSE)).await.is_some() {
        if let Some(Err(error)) = stop.run_until_cancelled(shapes.write(&core)).await {
            tracing::debug!(%error, "the shapes of relations could not be written");
        }
        if let Some(Err(error)) = stop.run_until_cancelled(abandoned.discard(&core)).await {
            tracing::debug!(%error, "the pieces of abandoned table files could not be discarded");
        }
        // A snapshot from before a drop still reads what was there; below the oldest one nobody is
        // let in.
        let oldest = core.engine.oldest_snapshot();
        if seen.replace(oldest) == Some(oldest) {
            continue;
        }
        let state = core.cache.current();
        core.sizes.forget_dropped(&state);
        let (unread, still_read): (Vec<_>, Vec<_>) =
            state.dropped_since(done).partition(|(_, dropped)| dropped.at < oldest);
        let first_read = still_read.iter().map(|(_, dropped)| dropped.version).min();
        let due: Vec<_> = unread
            .into_iter()
            .filter(|(_, dropped)| first_read.is_none_or(|first| dropped.version < first))
            .collect();
        let Some(until) = due.iter().map(|(_, dropped)| dropped.version).max() else { continue };
        let relations: Vec<RelationId> = due.into_iter().map(|(relation, _)| relation).collect();
        match stop.run_until_cancelled(drop_all(&core, until, &relations)).await {
            Some(Ok(())) => done = until,
            Some(Err(error)) => {
                tracing::warn!(%error, "dropped relations could not be removed");
                seen = None;
            }
            None => return,
        }
    }
}

fn stored(core: &Core) -> u64 {
    let stored = core.engine.metadata(ShardId(0), DONE_KEY);
    stored.and_then(|bytes| bytes.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes)
}

async fn drop_all(core: &Core, due: CatalogVersion, dropped: &[RelationId]) -> Result<()> {
    let (engine, shards, relations) = (Arc::clone(&core.engine), core.shards, dropped.to_vec());
    let mut frame = read(false, move || Ok(removals(&engine, shards, &relations))).await?;
    let value = Some(Bytes::copy_from_slice(&due.0.to_be_bytes()));
    frame.push((ShardId(0), Record::Metadata { key: Bytes::from_static(DONE_KEY), value }));
    core.pipeline.submit(Job::plain(frame)).await?;
    Ok(())
}

/// The records that remove some relations. A drop costs every read a little until it is carried
/// out, so none is written for nothing.
fn removals(engine: &Engine, shards: u32, relations: &[RelationId]) -> Frame {
    let mut frame = Frame::new();
    for shard in (0..shards).map(ShardId) {
        let view = engine.view(shard);
        for &relation in relations {
            if view.may_have_versions(relation) {
                frame.push((shard, Record::DropRange { relation, lo: Bytes::new(), hi: None }));
            }
            if engine.shape(shard, relation).is_some() {
                frame.push((shard, Record::shape(relation, None)));
            }
        }
    }
    frame
}
