//! Asynchronous indexes, at the owner of the rows: whether the changes that a feed has yet to send
//! concern a reader.
//!
//! Waiting for a feed costs a sync at the owner of the entries. Most readers ask for a few terms,
//! which the last milliseconds of the log have not touched. The probe is a step of the feed that
//! sends nothing: if it finds no change of those entries, they are as fresh as after a real step.

use common::ids::{CatalogVersion, GroupId, LogPosition, PartitionId, RelationId};
use rpc::maintenance_api::{FeedProbe, MaintenanceReply};
use storage::Change;

use crate::core::Core;
use crate::error::Result;
use crate::index::entries::EntryMaker;
use crate::index::feed_log::LogReader;

/// A feed that is further behind is waited for.
const PROBED_BYTES_MAX: usize = 256 << 10;

impl Core {
    /// See [`rpc::maintenance_api::MaintenanceRequest::Hurry`].
    pub(crate) async fn hurry_feed(
        &self,
        storage: RelationId,
        unless: Option<FeedProbe>,
        owner: Option<GroupId>,
    ) -> MaintenanceReply {
        // The feed meets the same errors, and deals with them.
        if let Some(probe) = unless
            && let Ok(Some(version)) = self.probe(storage, &probe).await
        {
            return MaintenanceReply::Untouched(version);
        }
        self.feeds.hurry(storage, owner);
        MaintenanceReply::Done
    }

    async fn probe(
        &self,
        storage: RelationId,
        probe: &FeedProbe,
    ) -> Result<Option<CatalogVersion>> {
        let reached = self
            .feeds
            .reached(storage)
            .filter(|reached| self.feeds.is_built(storage) && reached.watermark <= probe.after);
        let Some(reached) = reached else { return Ok(None) };
        self.pipeline.settle(probe.at).await;
        self.pipeline.confirm().await?;
        self.refuse_in_doubt(storage, probe.at)?;
        let end = self.engine.log_end();
        if end.0.saturating_sub(reached.position.0) > PROBED_BYTES_MAX as u64
            || self.is_touched(storage, probe, reached.position, end)?
        {
            return Ok(None);
        }
        self.pass_gates(|gate| gate.is_complete).await?;
        Ok(Some(self.cache.current().version()))
    }

    /// Whether a part of the log may commit a change of the probed entries.
    fn is_touched(
        &self,
        storage: RelationId,
        probe: &FeedProbe,
        from: LogPosition,
        end: LogPosition,
    ) -> Result<bool> {
        let state = self.cache.current();
        let index = state.index(probe.index).filter(|index| index.storage == storage);
        let Some((table, index)) = index.and_then(|index| Some((state.table(index.table)?, index)))
        else {
            return Ok(true);
        };
        let (maker, mut is_touched) = (EntryMaker::new(&table, &index)?, false);
        let mut look = |at, change: &Change| {
            // The partition is part of a local index's entries only.
            let entry = |row: &Option<bytes::Bytes>| {
                row.as_ref().map(|row| maker.entry(PartitionId(0), &change.key, row)).transpose()
            };
            let entries = [entry(&change.before)?.flatten(), entry(&change.value)?.flatten()];
            let is_read = entries
                .iter()
                .flatten()
                .any(|entry| probe.keys.iter().any(|span| span.contains(&entry.key)));
            is_touched |= at <= probe.at && is_read && entries[0] != entries[1];
            Ok(())
        };
        let mut log = LogReader::new(from, probe.after);
        while log.position() < end {
            let frames = self.engine.read_log(log.position(), PROBED_BYTES_MAX)?;
            if frames.is_empty() || !log.take(table.storage, frames, &mut look)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(is_touched || log.below_prepares() < probe.at)
    }
}
