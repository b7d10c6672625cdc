//! The index entries of many rows, in memory and in the order of their keys.
//!
//! Entries are collected in blocks that fit a processor's cache. Another thread sorts each full
//! block while the next is filled, and the blocks are merged as the entries are taken.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use batch::memory::{Reservation, batch_bytes};
use bytes::{Buf, BufMut, Bytes};
use common::ids::{PartitionId, Timestamp};
use tokio::task::JoinHandle;

use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker};

/// A run takes the memory of so many batches at most: an eighth of the statements' budget.
const BATCHES_MAX: usize = 32;
const BLOCK_BYTES: usize = if cfg!(test) { 128 } else { 1 << 20 };
/// Before the key and the value of each entry: their lengths, the version of its row, and whether
/// it is unique.
const HEADER_BYTES: usize = 17;

/// The first entry of some bytes.
struct Record<'a> {
    key: &'a [u8],
    value_len: usize,
    version: Timestamp,
    is_unique: bool,
}

impl<'a> Record<'a> {
    #[inline]
    fn of(bytes: &'a [u8]) -> Self {
        let (mut header, rest) = bytes.split_at(HEADER_BYTES);
        Self {
            key: &rest[..header.get_u32_le() as usize],
            value_len: header.get_u32_le() as usize,
            version: Timestamp(header.get_u64_le()),
            is_unique: header.get_u8() != 0,
        }
    }

    fn size(&self) -> usize {
        HEADER_BYTES + self.key.len() + self.value_len
    }
}

/// The 16 bytes after the keys' common prefix, which decide most comparisons.
#[inline]
fn head(key: &[u8], prefix: usize) -> u128 {
    let rest = key.get(prefix..).unwrap_or_default();
    u128::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(|| {
        let mut head = [0; 16];
        head[..rest.len()].copy_from_slice(rest);
        head
    }))
}

/// Sorts numbers that have the start of a key above, and the entry's position in their last 4
/// bytes. Entries that tie are then sorted by their whole keys.
fn sorted_block(block: &[u8], count: usize, prefix: usize) -> Vec<u8> {
    let (mut order, mut start) = (Vec::with_capacity(count), 0);
    while start < block.len() {
        let record = Record::of(&block[start..]);
        order.push(head(record.key, prefix) >> 32 << 32 | start as u128);
        start += record.size();
    }
    order.sort_unstable();
    let bytes_of = |number: &u128| &block[*number as u32 as usize..];
    let mut sorted = Vec::with_capacity(block.len());
    for ties in order.chunk_by_mut(|one, other| one >> 32 == other >> 32) {
        ties.sort_unstable_by_key(|number| Record::of(bytes_of(number)).key);
        for bytes in ties.iter().map(bytes_of) {
            sorted.extend_from_slice(&bytes[..Record::of(bytes).size()]);
        }
    }
    sorted
}

/// Entries that are being collected.
pub(super) struct Collector {
    block: Vec<u8>,
    /// The entries of `block`.
    count: usize,
    sorting: Vec<JoinHandle<Vec<u8>>>,
    bytes: usize,
    memory: Reservation,
    /// Its share of the first batch is always granted.
    granted: usize,
    /// How many collect for the same run.
    sharers: usize,
    /// So many first bytes are the same in all keys.
    prefix: usize,
}

impl Collector {
    pub(super) fn new(prefix: usize, sharers: usize) -> Self {
        Self {
            prefix,
            sharers,
            block: Vec::new(),
            count: 0,
            sorting: Vec::new(),
            bytes: 0,
            memory: Reservation::spillable("an index build"),
            granted: batch_bytes() / sharers,
        }
    }

    /// Whether the entries of another row may be added.
    pub(super) fn has_room(&mut self) -> bool {
        while self.bytes >= self.granted {
            let more = batch_bytes() / self.sharers;
            if self.granted >= BATCHES_MAX * more || self.memory.grow(more).is_err() {
                return false;
            }
            self.granted += more;
        }
        true
    }

    /// Adds an entry of a row of this version.
    fn add(&mut self, version: Timestamp, entry: &Entry) -> Result<()> {
        self.write(version, |block| {
            block.extend_from_slice(&entry.key);
            block.extend_from_slice(&entry.value);
            Ok((entry.key.len(), entry.unique))
        })
    }

    /// Adds all entries of a row of this version.
    pub(super) fn add_row(
        &mut self,
        maker: &EntryMaker,
        partition: PartitionId,
        (key, version, row): (&[u8], Timestamp, &[u8]),
    ) -> Result<()> {
        if maker.is_plain() {
            return self.write(version, |block| maker.write_plain(partition, key, row, block));
        }
        maker.entries(partition, key, row)?.iter().try_for_each(|entry| self.add(version, entry))
    }

    /// `append` adds a key and a value, and returns the key's length and whether it is unique.
    fn write(
        &mut self,
        version: Timestamp,
        append: impl FnOnce(&mut Vec<u8>) -> Result<(usize, bool)>,
    ) -> Result<()> {
        let start = self.block.len();
        self.block.extend_from_slice(&[0; HEADER_BYTES]);
        let (key_len, is_unique) = append(&mut self.block)?;
        let size = self.block.len() - start;
        let mut header = &mut self.block[start..][..HEADER_BYTES];
        for length in [key_len, size - HEADER_BYTES - key_len] {
            header.put_u32_le(u32::try_from(length).expect("a row is shorter than 4 GiB"));
        }
        header.put_u64_le(version.0);
        header.put_u8(is_unique.into());
        (self.bytes, self.count) = (self.bytes + size, self.count + 1);
        if self.block.len() + 2 * size > BLOCK_BYTES {
            self.sort_block();
            self.block.reserve(BLOCK_BYTES);
        }
        Ok(())
    }

    fn sort_block(&mut self) {
        let (block, prefix) = (std::mem::take(&mut self.block), self.prefix);
        let count = std::mem::take(&mut self.count);
        if count > 0 {
            let sort = move || sorted_block(&block, count, prefix);
            self.sorting.push(common::tasks::spawn_blocking(sort));
        }
    }
}

/// See the module.
pub(super) struct SortedRun {
    /// Each with the position of its next entry.
    blocks: Vec<(Vec<u8>, usize)>,
    prefix: usize,
    _memory: Vec<Reservation>,
}

impl SortedRun {
    /// Of the entries of all collectors, which have the same prefix.
    pub(super) async fn of(mut collectors: Vec<Collector>) -> Result<Self> {
        collectors.iter_mut().for_each(Collector::sort_block);
        let (mut blocks, mut memory, mut prefix) = (Vec::new(), Vec::new(), 0);
        for collector in collectors {
            for block in collector.sorting {
                let block =
                    block.await.map_err(|error| WorkerError::Background(error.to_string()))?;
                blocks.push((block, 0));
            }
            memory.push(collector.memory);
            prefix = collector.prefix;
        }
        Ok(Self { blocks, prefix, _memory: memory })
    }

    /// Takes the next entries, with the versions of their rows, until they are so many or have so
    /// many bytes, and one more if it has the key of the last. They keep none of the run's memory.
    pub(super) fn take(&mut self, count_max: usize, bytes_max: usize) -> Vec<(Timestamp, Entry)> {
        let mut starts: Vec<usize> = self.blocks.iter().map(|(_, start)| *start).collect();
        let first = |number: usize, start: usize| {
            let rest = &self.blocks[number].0[start..];
            let key = (!rest.is_empty()).then(|| Record::of(rest).key)?;
            Some(Reverse((head(key, self.prefix), key, number)))
        };
        let mut heap: BinaryHeap<_> =
            starts.iter().enumerate().filter_map(|(at, start)| first(at, *start)).collect();
        let left = self.blocks.iter().map(|(block, start)| block.len() - start).sum::<usize>();
        let (mut bytes, mut count) =
            (Vec::with_capacity(left.min(bytes_max.saturating_add(bytes_max / 64))), 0);
        let mut last = None;
        while let Some(mut least) = heap.peek_mut() {
            let Reverse((_, key, number)) = *least;
            let is_full = count >= count_max || bytes.len() >= bytes_max;
            if is_full && last != Some(key) {
                break;
            }
            last = (!is_full).then_some(key);
            let rest = &self.blocks[number].0[starts[number]..];
            let size = Record::of(rest).size();
            bytes.extend_from_slice(&rest[..size]);
            (starts[number], count) = (starts[number] + size, count + 1);
            match first(number, starts[number]) {
                Some(next) => *least = next,
                None => _ = PeekMut::pop(least),
            }
        }
        self.blocks.iter_mut().zip(starts).for_each(|(block, start)| block.1 = start);
        let mut bytes = Bytes::from(bytes);
        let entry = |_| {
            let Record { key, value_len, version, is_unique } = Record::of(&bytes);
            let key_len = key.len();
            bytes.advance(HEADER_BYTES);
            let key = bytes.split_to(key_len);
            (version, Entry { key, value: bytes.split_to(value_len), unique: is_unique })
        };
        (0..count).map(entry).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::entries::PARTITION_PREFIX;

    #[tokio::test]
    async fn entries_come_in_the_order_of_their_keys() {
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
        let mut collectors = [(); 2].map(|()| Collector::new(PARTITION_PREFIX, 2));
        for (at, key) in keys.iter().rev().enumerate() {
            collectors[at % 2]
                .add(
                    Timestamp(key.len() as u64),
                    &Entry { key: key.clone(), value: key.slice(1..), unique: false },
                )
                .unwrap();
        }
        let mut run = SortedRun::of(collectors.into()).await.unwrap();
        let chunks =
            [run.take(3, usize::MAX), run.take(usize::MAX, 1), run.take(usize::MAX, usize::MAX)];
        assert_eq!(run.take(1, 1), []);
        assert_eq!(chunks.each_ref().map(Vec::len), [3, 1, 4]);
        keys.sort();
        let expected = keys.map(|key| {
            (Timestamp(key.len() as u64), Entry { value: key.slice(1..), key, unique: false })
        });
        assert_eq!(chunks.concat(), expected);
    }

    #[tokio::test]
    async fn a_duplicate_shows_within_one_chunk() {
        let mut collector = Collector::new(0, 1);
        for key in [1, 2, 2, 2, 3] {
            let key = Bytes::from(vec![key]);
            collector.add(Timestamp(1), &Entry { value: key.clone(), key, unique: true }).unwrap();
        }
        let mut run = SortedRun::of(vec![collector]).await.unwrap();
        let mut keys = || run.take(2, usize::MAX).iter().map(|it| it.1.key[0]).collect::<Vec<_>>();
        assert_eq!([keys(), keys()], [vec![1, 2, 2], vec![2, 3]]);
    }
}
