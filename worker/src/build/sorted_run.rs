//! The entries that many rows give, in the order of their keys.
//!
//! An entry is a record of a [`Sorter`], without the bytes that follow from others. So a sort of a
//! local index takes little more than half of the memory and the disk that its entries would:
//!
//! | part | contents |
//! | --- | --- |
//! | key | as its [`KeyOrder`] says |
//! | value | the version of its row; a byte; the entry's value, unless that follows from the byte |
//!
//! The byte's lowest bit says whether the entry is unique. If the value has only the table's key,
//! and that is the end of the entry's key, the other bits are the length of that end.

use batch::sorter::{Sorted, Sorter};
use bytes::{Buf, BufMut, Bytes};
use common::ids::{PartitionId, Timestamp};
use common::row::{bytea_of_row, encode_bytea_row};
use storage::RowLayout;

use crate::error::Result;
use crate::index::entries::{Entry, EntryMaker, PARTITION_PREFIX, partition_prefix};

const HEADER_BYTES: usize = size_of::<Timestamp>() + 1;
/// A longer key of a table is repeated in the record.
const SHARED_END_MAX: usize = u8::MAX as usize >> 1;

/// In which order a run has its keys, and how it keeps them.
#[derive(Clone)]
pub(super) enum KeyOrder {
    /// From this key on, and then the lower ones. A key follows a byte that is 1 for those.
    From(Bytes),
    /// All keys begin with this partition, which is left out.
    Within(PartitionId),
}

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
    order: KeyOrder,
    /// The size of its keys and values.
    pub(super) bytes: usize,
    /// The entry that is being made.
    entry: Vec<u8>,
}

impl Collector {
    pub(super) fn new(sorter: &Sorter, order: &KeyOrder) -> Self {
        Self { sorter: sorter.fork(), order: order.clone(), bytes: 0, entry: Vec::new() }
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
        self.bytes += self.entry.len();
        let sorted_key: &[&[u8]] = match &self.order {
            KeyOrder::From(first) => &[&[u8::from(!first.is_empty() && *key < **first)], key],
            KeyOrder::Within(_) => &[&key[PARTITION_PREFIX..]],
        };
        let kept = sorted_key[sorted_key.len() - 1];
        let is_shared = |end: &&[u8]| end.len() <= SHARED_END_MAX && kept.ends_with(end);
        let shared = bytea_of_row(value).filter(is_shared).map_or(0, <[u8]>::len);
        let mut header = [(shared as u8) << 1 | u8::from(is_unique); HEADER_BYTES];
        header.as_mut_slice().put_u64_le(version.0);
        let sorted_value: &[&[u8]] = if shared > 0 { &[&header] } else { &[&header, value] };
        Ok(self.sorter.push(sorted_key, sorted_value)?)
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
    places: Vec<Place>,
}

/// An entry, by where its key and its value end in the bytes of its batch.
struct Place {
    key_end: usize,
    end: usize,
    version: Timestamp,
    is_unique: bool,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = SortedEntry<'_>> {
        let mut start = 0;
        self.places.iter().map(move |&Place { key_end, end, version, is_unique }| {
            let key = &self.bytes[std::mem::replace(&mut start, end)..key_end];
            SortedEntry { key, value: &self.bytes[key_end..end], version, is_unique }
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
    order: KeyOrder,
    /// The key and the value of a record that has been read and not taken.
    next: Option<(Vec<u8>, Vec<u8>)>,
    /// The bytes and the entries of the last batch. The next one is likely to have as many.
    last_size: (usize, usize),
}

impl SortedRun {
    /// Of a sort whose collectors have finished. Blocks.
    pub(super) fn new(sorter: Sorter, order: KeyOrder) -> Result<Self> {
        Ok(Self { sorted: sorter.sorted()?, order, next: None, last_size: (0, 0) })
    }

    /// Takes the next entries, until they are so many or have so many bytes, and one more if it has
    /// the key of the last. They keep none of the run's memory. Blocks.
    pub(super) fn take(&mut self, count_max: usize, bytes_max: usize) -> Result<Batch> {
        let room = |last: usize| last + last / 8;
        let mut bytes = Vec::with_capacity(room(self.last_size.0));
        let mut places = Vec::with_capacity(room(self.last_size.1));
        let (first, next, mut last_key) = (self.next.take(), &mut self.next, 0..0);
        // The closure returns whether the batch takes further entries.
        let mut offer = |sorted_key: &[u8], sorted_value: &[u8]| {
            let (start, is_full) =
                (bytes.len(), places.len() >= count_max || bytes.len() >= bytes_max);
            let key = match self.order {
                KeyOrder::From(_) => &sorted_key[1..],
                KeyOrder::Within(partition) => {
                    bytes.extend_from_slice(&partition_prefix(partition));
                    sorted_key
                }
            };
            bytes.extend_from_slice(key);
            if is_full && bytes[last_key.clone()] != bytes[start..] {
                bytes.truncate(start);
                *next = Some((sorted_key.to_vec(), sorted_value.to_vec()));
                return false;
            }
            last_key = start..bytes.len();
            let mut value = sorted_value;
            let (version, flags) = (Timestamp(value.get_u64_le()), value.get_u8());
            match usize::from(flags >> 1) {
                0 => bytes.extend_from_slice(value),
                shared => encode_bytea_row(&key[key.len() - shared..], &mut bytes),
            }
            let (key_end, end) = (last_key.end, bytes.len());
            places.push(Place { key_end, end, version, is_unique: flags & 1 == 1 });
            !is_full
        };
        if let Some((key, value)) = first {
            offer(&key, &value);
        }
        while self.sorted.lend_next(&mut offer)? == Some(true) {}
        self.last_size = (bytes.len(), places.len());
        Ok(Batch { bytes: bytes.into(), places })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_of(keys: &[u8], first_key: u8) -> impl FnMut(usize) -> Vec<u8> {
        let sorter = Sorter::new("entries");
        let order = KeyOrder::From(vec![first_key].into());
        let mut entries = Collector::new(&sorter, &order);
        for key in keys {
            let write = |out: &mut Vec<u8>| {
                out.push(*key);
                Ok((1, true))
            };
            entries.add(Timestamp::MIN, write).unwrap();
        }
        entries.finish().unwrap();
        let mut run = SortedRun::new(sorter, order).unwrap();
        move |count| run.take(count, usize::MAX).unwrap().iter().map(|it| it.key[0]).collect()
    }

    #[test]
    fn entries_come_back_whatever_their_values_share_with_their_keys() {
        let partition = PartitionId(7);
        let prefix = partition_prefix(partition);
        let row_of = |table_key: &[u8], more: &[u8]| {
            let mut row = Vec::new();
            encode_bytea_row(table_key, &mut row);
            [&row, more].concat()
        };
        let expected = [
            (vec![1], row_of(&[7, 1], &[]), true),
            (vec![2, 5, 6], row_of(&[5, 6], &[]), false),
            (vec![3, 5, 6], row_of(&[5, 6], &[9]), false),
            (vec![4, 5, 6], row_of(&[5], &[]), true),
            (vec![5; 127], row_of(&[5; 127], &[]), true),
            (vec![6; 300], row_of(&[6; 128], &[]), false),
            (vec![7], row_of(&[], &[]), false),
            (vec![8], Vec::new(), true),
        ]
        .map(|(key, value, unique)| {
            let key = [&prefix[..], &key].concat().into();
            (Timestamp(value.len() as u64), Entry { key, value: value.into(), unique })
        });
        for order in [KeyOrder::Within(partition), KeyOrder::From(Bytes::new())] {
            let sorter = Sorter::new("entries");
            let mut entries = Collector::new(&sorter, &order);
            for (version, Entry { key, value, unique }) in expected.iter().rev() {
                let write = |out: &mut Vec<u8>| {
                    out.extend(key.iter().chain(value));
                    Ok((key.len(), *unique))
                };
                entries.add(*version, write).unwrap();
            }
            entries.finish().unwrap();
            let mut run = SortedRun::new(sorter, order).unwrap();
            let found = [3; 3].map(|count| run.take(count, usize::MAX).unwrap().entries());
            assert_eq!(found.concat(), expected);
        }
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
