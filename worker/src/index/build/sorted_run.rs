//! The index entries of many rows, in the order of their keys.
//!
//! An entry is a record of a [`Sorter`]. Its value follows the version of its row, and a byte that
//! says whether it is unique.

use batch::memory::{Sorted, Sorter};
use bytes::{Buf, BufMut, Bytes};
use common::ids::{PartitionId, Timestamp};

use crate::error::Result;
use crate::index::entries::{Entry, EntryMaker};

const HEADER_BYTES: usize = size_of::<Timestamp>() + 1;

/// Adds entries to a sort, on one thread.
pub(super) struct Collector {
    sorter: Sorter,
    /// The size of its keys and values.
    pub(super) bytes: usize,
    /// The entry that is being made.
    entry: Vec<u8>,
}

impl Collector {
    pub(super) fn new(sorter: &Sorter) -> Self {
        Self { sorter: sorter.fork(), bytes: 0, entry: Vec::new() }
    }

    /// Adds all entries of a row of this version.
    pub(super) fn add_row(
        &mut self,
        maker: &EntryMaker,
        partition: PartitionId,
        (key, version, row): (&[u8], Timestamp, &[u8]),
    ) -> Result<()> {
        let mut add = |key: &[u8], value: &[u8], is_unique: bool| {
            let mut header = [u8::from(is_unique); HEADER_BYTES];
            header.as_mut_slice().put_u64_le(version.0);
            self.bytes += key.len() + value.len();
            Ok(self.sorter.push(&[key], &[&header, value])?)
        };
        if !maker.is_plain() {
            let entries = maker.entries(partition, key, row)?;
            return entries.iter().try_for_each(|it| add(&it.key, &it.value, it.unique));
        }
        self.entry.clear();
        let (key_len, is_unique) = maker.write_plain(partition, key, row, &mut self.entry)?;
        add(&self.entry[..key_len], &self.entry[key_len..], is_unique)
    }

    /// Hands its entries to the sort. Blocks.
    pub(super) fn finish(mut self) -> Result<()> {
        Ok(self.sorter.end_run()?)
    }
}

/// An entry of a [`Batch`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct SortedEntry<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    /// That of its row.
    pub(super) version: Timestamp,
    pub(super) is_unique: bool,
}

/// Consecutive entries of a run.
#[derive(Default)]
pub(super) struct Batch {
    bytes: Bytes,
    /// Where the key and the value of each end.
    ends: Vec<(usize, usize)>,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = SortedEntry<'_>> {
        let mut start = 0;
        self.ends.iter().map(move |(middle, end)| {
            let key = &self.bytes[std::mem::replace(&mut start, *end)..*middle];
            let (mut header, value) = self.bytes[*middle..*end].split_at(HEADER_BYTES);
            let (version, is_unique) = (Timestamp(header.get_u64_le()), header.get_u8() != 0);
            SortedEntry { key, value, version, is_unique }
        })
    }

    /// The entries with the versions of their rows.
    pub(super) fn entries(&self) -> Vec<(Timestamp, Entry)> {
        let entry = |SortedEntry { key, value, version, is_unique: unique }| {
            let [key, value] = [key, value].map(|part| self.bytes.slice_ref(part));
            (version, Entry { key, value, unique })
        };
        self.iter().map(entry).collect()
    }
}

/// See the module.
pub(super) struct SortedRun {
    sorted: Sorted,
    /// The key and the value of an entry that has been read and not taken.
    next: Option<(Vec<u8>, Vec<u8>)>,
}

impl SortedRun {
    /// Of a sort whose collectors have finished. Blocks.
    pub(super) fn new(sorter: Sorter) -> Result<Self> {
        Ok(Self { sorted: sorter.sorted()?, next: None })
    }

    /// Takes the next entries, until they are so many or have so many bytes, and one more if it has
    /// the key of the last. They keep none of the run's memory. Blocks.
    pub(super) fn take(&mut self, count_max: usize, bytes_max: usize) -> Result<Batch> {
        let (mut bytes, mut ends, mut last_key) = (Vec::new(), Vec::new(), 0..0);
        let (first, next) = (self.next.take(), &mut self.next);
        // The closure returns whether the batch takes further entries.
        let mut offer = |key: &[u8], value: &[u8]| {
            let is_full = ends.len() >= count_max || bytes.len() >= bytes_max;
            if is_full && bytes[last_key.clone()] != *key {
                *next = Some((key.to_vec(), value.to_vec()));
                return false;
            }
            last_key = bytes.len()..bytes.len() + key.len();
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value);
            ends.push((last_key.end, bytes.len()));
            !is_full
        };
        if let Some((key, value)) = first {
            offer(&key, &value);
        }
        while self.sorted.lend_next(&mut offer)? == Some(true) {}
        Ok(Batch { bytes: bytes.into(), ends })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_shows_within_one_batch() {
        let mut sorter = Sorter::new("entries");
        for key in [1, 2, 2, 2, 3, 4] {
            sorter.push(&[&[key]], &[&[0; HEADER_BYTES]]).unwrap();
        }
        let mut run = SortedRun::new(sorter).unwrap();
        let mut keys =
            || run.take(2, usize::MAX).unwrap().iter().map(|it| it.key[0]).collect::<Vec<_>>();
        assert_eq!([keys(), keys(), keys(), keys()], [vec![1, 2, 2], vec![2, 3], vec![4], vec![]]);
    }
}
