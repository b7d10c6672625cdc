//! The index entries of many rows, in the order of their keys.
//!
//! Entries are collected in blocks that fit a processor's cache. Another thread sorts each full
//! block while the next is filled, and the blocks are merged as the entries are taken.
//!
//! Runs that overlap make the storage merge the whole index again. So a run that has filled its
//! memory can spill its blocks, and take more. It then has one piece of each block in memory.

use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};

use batch::memory::{Extent, Reservation, SpillFile, batch_bytes};
use bytes::{Buf, BufMut, Bytes};
use common::ids::{PartitionId, Timestamp};
use tokio::task::JoinHandle;

use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker};

/// A run takes the memory of so many batches at most: an eighth of the statements' budget.
const BATCHES_MAX: usize = 32;
const BLOCK_BYTES: usize = if cfg!(test) { 128 } else { 1 << 20 };
const PIECE_BYTES: usize = BLOCK_BYTES / 64;
/// The pieces of spilled blocks take the memory of so many further batches at most.
const PIECE_BATCHES_MAX: usize = 16;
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
    fn new(prefix: usize, sharers: usize) -> Self {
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

/// What is left of a sorted block. In a heap, the one with the least key comes first.
struct Cursor {
    /// The [`head`] of its next entry.
    head: u128,
    /// The entries that are in memory: at least one.
    rest: Bytes,
    /// Its position among the spilled blocks, if it is one.
    spilled: Option<usize>,
}

impl Ord for Cursor {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let by_keys = || Record::of(&other.rest).key.cmp(Record::of(&self.rest).key);
        other.head.cmp(&self.head).then_with(by_keys)
    }
}

impl PartialOrd for Cursor {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Cursor {}

/// Takes whole entries from the start of a block, until they fill a piece.
fn next_piece<'a>(block: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut end = 0;
    while end < PIECE_BYTES.min(block.len()) {
        end += Record::of(&block[end..]).size();
    }
    block.split_off(..end).filter(|piece| !piece.is_empty())
}

/// See the module.
pub(super) struct SortedRun {
    blocks: BinaryHeap<Cursor>,
    prefix: usize,
    /// For the blocks that are not spilled.
    memory: Vec<Reservation>,
    /// The pieces of each spilled block that are still in the file.
    spilled: Vec<VecDeque<Extent>>,
    file: SpillFile,
    piece_memory: Reservation,
}

impl SortedRun {
    /// One without entries, whose keys will all have the same first `prefix` bytes.
    pub(super) fn new(prefix: usize) -> Self {
        let (blocks, memory, spilled, file) = Default::default();
        let piece_memory = Reservation::spillable("an index build");
        Self { blocks, prefix, memory, spilled, file, piece_memory }
    }

    /// One of so many that collect entries for it at once.
    pub(super) fn collector(&self, sharers: usize) -> Collector {
        Collector::new(self.prefix, sharers)
    }

    /// Adds the entries of its collectors.
    pub(super) async fn add(&mut self, mut collectors: Vec<Collector>) -> Result<()> {
        collectors.iter_mut().for_each(Collector::sort_block);
        for collector in collectors {
            for block in collector.sorting {
                let block =
                    block.await.map_err(|error| WorkerError::Background(error.to_string()))?;
                let head = head(Record::of(&block).key, self.prefix);
                self.blocks.push(Cursor { head, rest: block.into(), spilled: None });
            }
            self.memory.push(collector.memory);
        }
        Ok(())
    }

    /// Whether it has more entries than its memory holds.
    pub(super) fn is_spilled(&self) -> bool {
        !self.spilled.is_empty()
    }

    /// Frees its memory for further entries. Returns false if it has too many blocks for that, or
    /// if the disk with `free_bytes` lacks the room; it then still has all its entries. Blocks.
    pub(super) fn spill(&mut self, free_bytes: u64) -> bool {
        let in_memory: u64 = self.blocks.iter().map(|block| block.rest.len() as u64).sum();
        // The index may take as much as the file, and the next entries as much as these.
        if free_bytes < self.file.size() + 3 * in_memory {
            return false;
        }
        let more = (self.blocks.len() - self.spilled.len()) * PIECE_BYTES;
        if self.blocks.len() * PIECE_BYTES > PIECE_BATCHES_MAX * batch_bytes()
            || self.piece_memory.grow(more).is_err()
        {
            return false;
        }
        let mut blocks = std::mem::take(&mut self.blocks).into_vec();
        let is_spilled = blocks.iter_mut().filter(|it| it.spilled.is_none()).all(|block| {
            let mut rest = &*block.rest;
            let first = Bytes::copy_from_slice(next_piece(&mut rest).unwrap_or_default());
            let others = std::iter::from_fn(|| next_piece(&mut rest));
            let Ok(extents) = others.map(|piece| self.file.append(piece)).collect() else {
                return false;
            };
            (block.rest, block.spilled) = (first, Some(self.spilled.len()));
            self.spilled.push(extents);
            true
        });
        self.blocks = blocks.into();
        if is_spilled {
            self.memory.clear();
        }
        is_spilled
    }

    /// Takes the next entries, with the versions of their rows, until they are so many or have so
    /// many bytes, and one more if it has the key of the last. They keep none of the run's memory.
    pub(super) fn take(
        &mut self,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Timestamp, Entry)>> {
        let (mut bytes, mut count) = (Vec::new(), 0);
        // Where the last entry begins, unless it was the one more.
        let mut last = None;
        while let Some(mut least) = self.blocks.peek_mut() {
            let record = Record::of(&least.rest);
            let is_full = count >= count_max || bytes.len() >= bytes_max;
            if is_full && last.is_none_or(|last| Record::of(&bytes[last..]).key != record.key) {
                break;
            }
            let size = record.size();
            if count == 0 {
                bytes
                    .reserve(size.saturating_mul(count_max).min(bytes_max).min(BLOCK_BYTES) + size);
            }
            (last, count) = ((!is_full).then_some(bytes.len()), count + 1);
            bytes.extend_from_slice(&least.rest[..size]);
            if size < least.rest.len() {
                least.rest.advance(size);
            } else if let Some(piece) = least.spilled.and_then(|at| self.spilled[at].pop_front()) {
                least.rest = self.file.read(piece)?.into();
            } else {
                PeekMut::pop(least);
                continue;
            }
            least.head = head(Record::of(&least.rest).key, self.prefix);
        }
        let mut bytes = Bytes::from(bytes);
        let entry = |_| {
            let Record { key, value_len, version, is_unique } = Record::of(&bytes);
            let key_len = key.len();
            bytes.advance(HEADER_BYTES);
            let key = bytes.split_to(key_len);
            (version, Entry { key, value: bytes.split_to(value_len), unique: is_unique })
        };
        Ok((0..count).map(entry).collect())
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
        let mut run = SortedRun::new(PARTITION_PREFIX);
        run.add(collectors.into()).await.unwrap();
        let chunks = [(3, usize::MAX), (usize::MAX, 1), (usize::MAX, usize::MAX)]
            .map(|(count, bytes)| run.take(count, bytes).unwrap());
        assert_eq!(run.take(1, 1).unwrap(), []);
        assert_eq!(chunks.each_ref().map(Vec::len), [3, 1, 4]);
        keys.sort();
        let expected = keys.map(|key| {
            (Timestamp(key.len() as u64), Entry { value: key.slice(1..), key, unique: false })
        });
        assert_eq!(chunks.concat(), expected);
    }

    #[tokio::test]
    async fn spilled_entries_are_merged_with_later_ones() {
        const ENTRIES: u32 = 30_000;
        let mut run = SortedRun::new(0);
        for round in 0..3 {
            assert!(round == 0 || !run.spill(256 << 10));
            assert!(run.spill(u64::MAX));
            let mut collector = run.collector(1);
            for number in (round..ENTRIES).step_by(3).map(|it| it * 7_919 % ENTRIES) {
                let key = Bytes::copy_from_slice(&number.to_be_bytes());
                let entry = Entry { value: key.clone(), key, unique: false };
                collector.add(Timestamp(number.into()), &entry).unwrap();
            }
            run.add(vec![collector]).await.unwrap();
        }
        assert!(run.file.size() > 256 << 10);
        let chunks = std::iter::repeat_with(|| run.take(1_000, usize::MAX).unwrap());
        let versions =
            chunks.take_while(|it| !it.is_empty()).flatten().map(|(version, _)| version.0);
        assert!(versions.eq(0..ENTRIES.into()));
    }

    #[tokio::test]
    async fn a_duplicate_shows_within_one_chunk() {
        let mut collector = Collector::new(0, 1);
        for key in [1, 2, 2, 2, 3] {
            let key = Bytes::from(vec![key]);
            collector.add(Timestamp(1), &Entry { value: key.clone(), key, unique: true }).unwrap();
        }
        let mut run = SortedRun::new(0);
        run.add(vec![collector]).await.unwrap();
        let mut keys =
            || run.take(2, usize::MAX).unwrap().iter().map(|it| it.1.key[0]).collect::<Vec<_>>();
        assert_eq!([keys(), keys()], [vec![1, 2, 2], vec![2, 3]]);
    }
}
