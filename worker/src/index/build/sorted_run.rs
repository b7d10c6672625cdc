//! The index entries of many rows, in memory and in the order of their keys.

use bytes::Bytes;
use common::ids::PartitionId;
use common::ids::Timestamp;
use query::memory::{Reservation, batch_bytes};

use crate::error::Result;
use crate::index::entries::Entry;
use crate::index::entries::EntryMaker;

/// A run takes the memory of so many batches at most: an eighth of the statements' budget.
const BATCHES_MAX: usize = 32;

/// Where an entry is among the bytes of its run.
struct EntrySpan {
    /// The beginning of the key within its partition, which decides most comparisons.
    head: [u64; 2],
    start: usize,
    key_len: usize,
    value_len: u32,
    is_unique: bool,
    version: Timestamp,
}

/// Entries that are being collected.
pub(super) struct Collector {
    bytes: Vec<u8>,
    positions: Vec<EntrySpan>,
    memory: Reservation,
    /// The first batch is always granted.
    granted: usize,
    /// So many first bytes are the same in all keys.
    prefix: usize,
}

impl Collector {
    pub(super) fn new(prefix: usize) -> Self {
        Self {
            prefix,
            bytes: Vec::new(),
            positions: Vec::new(),
            memory: Reservation::spillable("an index build"),
            granted: batch_bytes(),
        }
    }

    /// Whether the entries of another row may be added.
    pub(super) fn has_room(&mut self) -> bool {
        while self.bytes.len() + self.positions.len() * size_of::<EntrySpan>() >= self.granted {
            let more = batch_bytes();
            if self.granted >= BATCHES_MAX * more || self.memory.grow(more).is_err() {
                return false;
            }
            self.granted += more;
        }
        true
    }

    /// Adds an entry of a row of this version.
    pub(super) fn add(&mut self, version: Timestamp, entry: &Entry) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&entry.key);
        self.bytes.extend_from_slice(&entry.value);
        self.note(start, version, (entry.key.len(), entry.unique));
    }

    /// Adds all entries of a row of this version.
    pub(super) fn add_row(
        &mut self,
        maker: &EntryMaker,
        partition: PartitionId,
        (key, version, row): (&[u8], Timestamp, &[u8]),
    ) -> Result<()> {
        if maker.is_plain() {
            let start = self.bytes.len();
            let written = maker.write_plain(partition, key, row, &mut self.bytes)?;
            self.note(start, version, written);
        } else {
            maker.entries(partition, key, row)?.iter().for_each(|entry| self.add(version, entry));
        }
        Ok(())
    }

    /// Notes the entry at the end of its bytes.
    fn note(&mut self, start: usize, version: Timestamp, (key_len, is_unique): (usize, bool)) {
        let (own, mut head) =
            (self.bytes[start..][..key_len].get(self.prefix..).unwrap_or_default(), [[0; 8]; 2]);
        let length = own.len().min(size_of_val(&head));
        head.as_flattened_mut()[..length].copy_from_slice(&own[..length]);
        let value_len =
            u32::try_from(self.bytes.len() - start - key_len).expect("a row is shorter than 4 GiB");
        self.positions.push(EntrySpan {
            head: head.map(u64::from_be_bytes),
            start,
            key_len,
            value_len,
            is_unique,
            version,
        });
    }

    pub(super) fn sorted(mut self) -> SortedRun {
        let key =
            |position: &EntrySpan| &self.bytes[position.start..position.start + position.key_len];
        let head = |position: &EntrySpan| {
            u128::from(position.head[0]) << 64 | u128::from(position.head[1])
        };
        self.positions.sort_unstable_by(|left, right| {
            head(left).cmp(&head(right)).then_with(|| key(left).cmp(key(right)))
        });
        SortedRun { bytes: self.bytes, positions: self.positions.into_iter(), _memory: self.memory }
    }
}

/// See the module.
pub(super) struct SortedRun {
    bytes: Vec<u8>,
    positions: std::vec::IntoIter<EntrySpan>,
    _memory: Reservation,
}

impl SortedRun {
    pub(super) fn is_empty(&self) -> bool {
        self.positions.len() == 0
    }

    /// Takes the next entries, with the versions of their rows, until they are so many or have so
    /// many bytes. They keep none of the run's memory.
    pub(super) fn take(&mut self, count_max: usize, bytes_max: usize) -> Vec<(Timestamp, Entry)> {
        let (mut bytes, mut positions) =
            (Vec::new(), Vec::with_capacity(count_max.min(self.positions.len())));
        while positions.len() < count_max
            && bytes.len() < bytes_max
            && let Some(position) = self.positions.next()
        {
            bytes.extend_from_slice(
                &self.bytes[position.start..][..position.key_len + position.value_len as usize],
            );
            positions.push(position);
        }
        let mut bytes = Bytes::from(bytes);
        let entry = |position: EntrySpan| {
            let key = bytes.split_to(position.key_len);
            (
                position.version,
                Entry {
                    key,
                    value: bytes.split_to(position.value_len as usize),
                    unique: position.is_unique,
                },
            )
        };
        positions.into_iter().map(entry).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::entries::PARTITION_PREFIX;

    #[test]
    fn entries_come_in_the_order_of_their_keys() {
        let long = [7; 16];
        let mut keys = [
            &[][..],
            &[0],
            &[0, 0],
            &[1],
            &long,
            &[&long[..], &[0]].concat(),
            &[&long[..], &[1]].concat(),
            &[255],
        ]
        .map(|key| Bytes::from([&[9; PARTITION_PREFIX], key].concat()));
        let mut collector = Collector::new(PARTITION_PREFIX);
        for key in keys.iter().rev() {
            collector.add(
                Timestamp(key.len() as u64),
                &Entry { key: key.clone(), value: key.slice(1..), unique: false },
            );
        }
        let mut run = collector.sorted();
        let chunks =
            [run.take(3, usize::MAX), run.take(usize::MAX, 1), run.take(usize::MAX, usize::MAX)];
        assert!(run.is_empty());
        assert_eq!(chunks.each_ref().map(Vec::len), [3, 1, 4]);
        keys.sort();
        let expected = keys.map(|key| {
            (Timestamp(key.len() as u64), Entry { value: key.slice(1..), key, unique: false })
        });
        assert_eq!(chunks.concat(), expected);
    }
}
