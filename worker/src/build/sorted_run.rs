//! The entries that many rows give, in the order of their keys.
//!
//! An entry is a record of a [`Sorter`]. Its key follows a byte that is 1 if it lies before the
//! run's first key. Its value follows the version of its row, and a byte that says whether it is
//! unique.

use batch::memory::{Sorted, Sorter};
use bytes::{Buf, BufMut, Bytes};
use common::ids::{PartitionId, Timestamp};
use storage::RowLayout;

use crate::error::Result;
use crate::index::entries::{Entry, EntryMaker};

const HEADER_BYTES: usize = size_of::<Timestamp>() + 1;

/// The key, the version and the bytes of a row.
pub(super) type Row<'a> = (&'a [u8], Timestamp, &'a [u8]);

/// Makes the entries of a new key space from the rows of a table.
pub(super) trait Maker: Send + Sync {
    /// The columns that it reads, unless it needs whole rows.
    fn columns(&self) -> Option<RowLayout>;

    fn add_row(&self, entries: &mut Collector, partition: PartitionId, row: Row<'_>) -> Result<()>;
}

impl Maker for EntryMaker {
    fn columns(&self) -> Option<RowLayout> {
        Some(self.layout())
    }

    fn add_row(&self, entries: &mut Collector, partition: PartitionId, row: Row<'_>) -> Result<()> {
        let (key, version, row) = row;
        if self.is_plain() {
            return entries.add(version, |out| self.write_plain(partition, key, row, out));
        }
        self.entries(partition, key, row)?.iter().try_for_each(|entry| {
            entries.add(version, |out| {
                out.extend_from_slice(&entry.key);
                out.extend_from_slice(&entry.value);
                Ok((entry.key.len(), entry.unique))
            })
        })
    }
}

/// Adds entries to a sort, on one thread.
pub(super) struct Collector {
    sorter: Sorter,
    first_key: Bytes,
    /// The size of its keys and values.
    pub(super) bytes: usize,
    /// The entry that is being made.
    entry: Vec<u8>,
}

impl Collector {
    pub(super) fn new(sorter: &Sorter, first_key: &Bytes) -> Self {
        Self { sorter: sorter.fork(), first_key: first_key.clone(), bytes: 0, entry: Vec::new() }
    }

    /// Adds an entry of a row of this version. `write` appends its key and its value, and returns
    /// the length of the key and whether that is unique.
    #[inline]
    pub(super) fn add(
        &mut self,
        version: Timestamp,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(usize, bool)>,
    ) -> Result<()> {
        self.entry.clear();
        let (key_len, is_unique) = write(&mut self.entry)?;
        let (key, value) = self.entry.split_at(key_len);
        let mut header = [u8::from(is_unique); HEADER_BYTES];
        header.as_mut_slice().put_u64_le(version.0);
        self.bytes += self.entry.len();
        Ok(self.sorter.push(&[&[u8::from(*key < *self.first_key)], key], &[&header, value])?)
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
            let key = &self.bytes[std::mem::replace(&mut start, *end) + 1..*middle];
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

    fn run_of(keys: &[u8], first_key: u8) -> impl FnMut(usize) -> Vec<u8> {
        let sorter = Sorter::new("entries");
        let mut entries = Collector::new(&sorter, &vec![first_key].into());
        for key in keys {
            let write = |out: &mut Vec<u8>| {
                out.push(*key);
                Ok((1, true))
            };
            entries.add(Timestamp::MIN, write).unwrap();
        }
        entries.finish().unwrap();
        let mut run = SortedRun::new(sorter).unwrap();
        move |count| run.take(count, usize::MAX).unwrap().iter().map(|it| it.key[0]).collect()
    }

    #[test]
    fn a_duplicate_shows_within_one_batch() {
        let mut take = run_of(&[1, 2, 2, 2, 3, 4], 0);
        assert_eq!([2; 4].map(&mut take), [vec![1, 2, 2], vec![2, 3], vec![4], vec![]]);
    }

    #[test]
    fn a_run_begins_at_its_first_key_and_ends_with_the_lower_ones() {
        assert_eq!(run_of(&[4, 1, 3, 2, 5], 3)(9), [3, 4, 5, 1, 2]);
    }
}
