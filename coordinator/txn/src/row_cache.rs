//! The rows that were read by key at the newest stale snapshot ([`crate::stale_reads`]).
//!
//! All sessions that allow staleness share that snapshot until the next one, a few times a second.
//! So the cache needs no invalidation, gives exactly what a replica would, and a hot row costs its
//! group a few reads a second for each coordinator.

use std::collections::HashMap;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use parking_lot::Mutex;
use rpc::worker_api::FoundRow;

/// What the cache holds at most, and what an entry takes beside its key and row.
const BYTES_MAX: usize = 8 << 20;
const ENTRY_BYTES: usize = 128;

#[derive(Debug, Default)]
struct Rows {
    at: Timestamp,
    by_key: HashMap<(RelationId, Bytes), Option<FoundRow>>,
    bytes: usize,
}

/// See the module.
#[derive(Debug, Default)]
pub struct RowCache(Mutex<Rows>);

impl RowCache {
    /// What a key has at a snapshot, if that is known.
    pub fn get(
        &self,
        at: Timestamp,
        relation: RelationId,
        key: &Bytes,
    ) -> Option<Option<FoundRow>> {
        let rows = self.0.lock();
        rows.by_key.get(&(relation, key.clone())).filter(|_| rows.at == at).cloned()
    }

    /// Notes what was read. A newer snapshot empties the cache.
    pub fn put(&self, at: Timestamp, relation: RelationId, key: &Bytes, found: Option<&FoundRow>) {
        let (mut rows, bytes) =
            (self.0.lock(), ENTRY_BYTES + key.len() + found.map_or(0, |found| found.row.len()));
        if at > rows.at {
            *rows = Rows { at, ..Rows::default() };
        }
        if at == rows.at && rows.bytes + bytes <= BYTES_MAX {
            // A copy: the row may be a slice of a large message.
            let found = found.map(|found| FoundRow {
                version: found.version,
                row: Bytes::copy_from_slice(&found.row),
            });
            rows.by_key.insert((relation, key.clone()), found);
            rows.bytes += bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_serves_one_snapshot_within_its_size() {
        let (cache, table) = (RowCache::default(), RelationId(1));
        let (key, row) = (
            |number: u32| Bytes::from(number.to_be_bytes().to_vec()),
            FoundRow { version: Timestamp(1), row: vec![0; 1 << 20].into() },
        );
        cache.put(Timestamp(5), table, &key(0), None);
        (1..20).for_each(|number| cache.put(Timestamp(5), table, &key(number), Some(&row)));
        assert_eq!(cache.get(Timestamp(5), table, &key(0)), Some(None));
        assert_eq!(
            (1..20)
                .filter(|number| cache.get(Timestamp(5), table, &key(*number)).is_some())
                .count(),
            7
        );
        assert_eq!([4, 6].map(|at| cache.get(Timestamp(at), table, &key(0))), [None, None]);
        cache.put(Timestamp(6), table, &key(1), None);
        cache.put(Timestamp(5), table, &key(0), Some(&row));
        assert_eq!(
            [0, 1].map(|number| cache.get(Timestamp(6), table, &key(number))),
            [None, Some(None)]
        );
    }
}
