//! Applies a frame to the memtables. The rows of a large one are shared among threads, by their
//! shards and [stripes](crate::stripes), so a table's indexes are written beside it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use common::ids::{LogPosition, ShardId, Timestamp, TransactionId};

use super::Shared;
use crate::error::StorageError;
use crate::parallel;
use crate::record::{Change, Frame, Record};
use crate::stripes::stripe_of;

/// Each thread should have so many versions to add, which take ten times as long as its start.
const VERSIONS_PER_THREAD: usize = 1_024;

/// The time, the writer and the changes of a record that has rows.
fn rows_of(record: &Record) -> Option<(Timestamp, Option<TransactionId>, &[Change])> {
    match record {
        Record::Write { at, changes } => Some((*at, None, changes)),
        Record::Provisional { transaction, at, changes } => {
            Some((*at, Some(*transaction), changes))
        }
        _ => None,
    }
}

impl Shared {
    /// Applies the frame that ends at `end`. Only neighbouring records of rows change their order.
    pub(super) fn apply_frame(&self, frame: &Frame, end: LogPosition) -> Result<(), StorageError> {
        for records in frame.chunk_by(|one, next| rows_of(&one.1).and(rows_of(&next.1)).is_some()) {
            let rows = records.iter().filter_map(|(_, record)| rows_of(record));
            let versions: usize = rows.map(|(_, _, changes)| changes.len()).sum();
            let threads = self.apply_threads.min(versions / VERSIONS_PER_THREAD);
            let is_shared = threads > 1;
            for (shard, record) in records {
                self.apply(self.shard(*shard)?, record, end, is_shared);
            }
            if is_shared {
                self.put_rows(records, threads);
            }
        }
        Ok(())
    }

    /// Adds the rows of records whose shards exist. The versions of one key keep their order.
    fn put_rows(&self, records: &[(ShardId, Record)], threads: usize) {
        let layers = |shard: ShardId| self.shards[shard.0 as usize].layers.load();
        let rows = || records.iter().filter_map(|(shard, it)| Some((*shard, rows_of(it)?)));
        let mut parts = BTreeSet::new();
        for (shard, (_, _, changes)) in rows() {
            parts.extend(changes.iter().map(|change| (shard, stripe_of(change.relation))));
        }
        let grown = parallel::map(threads, Vec::from_iter(parts), |(own, stripe)| {
            let put = |(_, (at, tag, changes)): (_, (_, _, &[Change]))| {
                let changes = changes.iter().filter(|it| stripe_of(it.relation) == stripe);
                layers(own).active.put(at, tag, changes)
            };
            rows().filter(|(shard, _)| *shard == own).map(put).sum::<usize>()
        });
        rows().for_each(|(shard, (at, _, changes))| layers(shard).active.end_write(at, changes));
        self.active_bytes.fetch_add(grown.into_iter().sum(), Ordering::AcqRel);
    }
}
