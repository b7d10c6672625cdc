//! An external sort of keys with values, both byte strings.
//!
//! Records are collected in a buffer, which becomes a sorted run when it is full. The blocks of a
//! run stay in memory while the budget has room, and go to a file otherwise. Reading merges the
//! runs, and holds one block of each. A long value lies outside of the blocks, so that no merge
//! holds more than one of them. Several threads can collect for one sort, each in its own buffer.

use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use common::error::Report;
use common::tasks::interrupt;
use parking_lot::Mutex;

use super::{Extent, Reservation, SpillFile, batch_bytes};

/// A block ends with the record that reaches this size.
const BLOCK_BYTES: usize = 32 << 10;
const INLINE_VALUE_BYTES_MAX: usize = BLOCK_BYTES / 4;
/// The buffer has the size of so many batches, and so have the blocks of a merge together.
const RUN_BATCHES: usize = 4;
/// A merge takes up to so many batches if the budget has them, which saves a pass.
const MERGE_BATCHES_MAX: usize = 32;
/// A record begins with the lengths of its key and its value, and with a flag. If that is set, the
/// value is an index into [`Store::long_values`].
const HEADER_BYTES: usize = 9;

/// Records that are being collected.
pub struct Sorter {
    purpose: &'static str,
    buffer: Vec<u8>,
    /// Where each record of the buffer begins. The sort adds the start of its key above that.
    order: Vec<u128>,
    buffer_memory: Reservation,
    store: Arc<Mutex<Store>>,
}

/// The records of a [`Sorter`], in the order of their keys. Equal keys come in any order.
pub struct Sorted {
    merge: Merge,
    store: Arc<Mutex<Store>>,
    _memory: Reservation,
}

type Run = VecDeque<Stored>;

enum Stored {
    Memory(Bytes),
    File(Extent),
}

struct Store {
    runs: VecDeque<Run>,
    /// The bytes with which all keys of the runs begin.
    prefix: Option<Vec<u8>>,
    long_values: Vec<Option<Stored>>,
    memory: Reservation,
    file: SpillFile,
}

impl Sorter {
    /// An empty one. `purpose` names its memory.
    pub fn new(purpose: &'static str) -> Self {
        let (runs, prefix, long_values, file) = Default::default();
        let store =
            Store { runs, prefix, long_values, memory: Reservation::spillable(purpose), file };
        Self::of(purpose, Arc::new(store.into()))
    }

    fn of(purpose: &'static str, store: Arc<Mutex<Store>>) -> Self {
        let buffer_memory = Reservation::spillable(purpose);
        Self { purpose, buffer: Vec::new(), order: Vec::new(), buffer_memory, store }
    }

    /// One for another thread, whose records count for this one from its [`Self::end_run`] on.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self::of(self.purpose, Arc::clone(&self.store))
    }

    /// Adds a record. Its key and its value are each given in pieces.
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) -> Result<(), Report> {
        let length = |pieces: &[&[u8]]| pieces.iter().map(|piece| piece.len()).sum::<usize>();
        let (is_long, mut index) = (length(value) > INLINE_VALUE_BYTES_MAX, 0_usize.to_le_bytes());
        if is_long {
            let mut store = self.store.lock();
            let stored = store.put(value.concat())?;
            index = store.long_values.len().to_le_bytes();
            store.long_values.push(Some(stored));
        }
        let value = if is_long { &[index.as_slice()] } else { value };
        let start = self.buffer.len();
        self.order.push(start as u128);
        self.buffer.extend_from_slice(&(length(key) as u32).to_le_bytes());
        self.buffer.extend_from_slice(&(length(value) as u32).to_le_bytes());
        self.buffer.push(is_long.into());
        for pieces in [key, value] {
            pieces.iter().for_each(|piece| self.buffer.extend_from_slice(piece));
        }
        // The budget is asked once for each block.
        if start / BLOCK_BYTES < self.buffer.len() / BLOCK_BYTES {
            let bytes = self.buffer.len() + size_of_val(self.order.as_slice());
            if bytes >= RUN_BATCHES * batch_bytes() || self.buffer_memory.resize(bytes).is_err() {
                self.end_run()?;
            }
        }
        Ok(())
    }

    /// Ends the collecting.
    pub fn sorted(mut self) -> Result<Sorted, Report> {
        self.end_run()?;
        let Self { purpose, store, buffer, order, buffer_memory } = self;
        let mut runs = std::mem::take(&mut store.lock().runs);
        drop((buffer, order, buffer_memory));
        let memory = Reservation::spillable(purpose);
        let [wide, narrow] = [MERGE_BATCHES_MAX, RUN_BATCHES].map(|count| count * batch_bytes());
        let all = runs.len().saturating_sub(1) * BLOCK_BYTES;
        let is_granted = |bytes: &usize| memory.grow(all.min(*bytes)).is_ok();
        let bytes = [wide, narrow].into_iter().find(is_granted).unwrap_or(narrow);
        while runs.len() > 1 && runs.len() * BLOCK_BYTES > bytes {
            let merged = runs.drain(..bytes / BLOCK_BYTES);
            let (mut merge, mut run) = (Merge::new(merged, &store)?, RunWriter::default());
            while merge.next(&store, |_, record| run.add(record, &store))?.is_some() {}
            runs.push_back(run.finish(&store)?);
        }
        Ok(Sorted { merge: Merge::new(runs, &store)?, store, _memory: memory })
    }

    /// Makes a run of the buffer. It sorts numbers that have the start of a key above the record's
    /// position, and then the records that tie by their whole keys.
    pub fn end_run(&mut self) -> Result<(), Report> {
        if self.order.is_empty() {
            return Ok(());
        }
        let buffer = &self.buffer;
        let record = |number: &u128| &buffer[*number as u32 as usize..];
        let keys = self.order.iter().map(|number| key_of(record(number)));
        let prefix = keys.fold(key_of(buffer), common_prefix);
        for number in &mut self.order {
            *number |= head(key_of(record(number)), prefix.len()) >> u32::BITS << u32::BITS;
        }
        self.order.sort_unstable();
        let mut run = RunWriter::default();
        for ties in self.order.chunk_by_mut(|one, other| (one ^ other) >> u32::BITS == 0) {
            ties.sort_unstable_by(|one, other| {
                interrupt::tick();
                key_of(record(one)).cmp(key_of(record(other)))
            });
            for record in ties.iter().map(record) {
                run.add(&record[..record_bytes(record)], &self.store)?;
            }
        }
        let run = run.finish(&self.store)?;
        let mut store = self.store.lock();
        let known = store.prefix.get_or_insert_with(|| prefix.to_vec());
        known.truncate(common_prefix(known, prefix).len());
        store.runs.push_back(run);
        self.order.clear();
        self.buffer.clear();
        Ok(())
    }
}

impl Sorted {
    /// The next key and value. They share their memory with the records around them.
    pub fn next_record(&mut self) -> Result<Option<(Bytes, Bytes)>, Report> {
        self.next(|(block, key), (own, value)| (block.slice_ref(key), own.slice_ref(value)))
    }

    /// Lends the next key and value to `look`.
    pub fn lend_next<T>(
        &mut self,
        look: impl FnOnce(&[u8], &[u8]) -> T,
    ) -> Result<Option<T>, Report> {
        self.next(|(_, key), (_, value)| look(key, value))
    }

    /// Gives `take` the next key and value, each after the bytes that it lies in.
    fn next<T>(
        &mut self,
        take: impl FnOnce((&Bytes, &[u8]), (&Bytes, &[u8])) -> T,
    ) -> Result<Option<T>, Report> {
        self.merge.next(&self.store, |block, record| {
            let (key, value) = record[HEADER_BYTES..].split_at(length_at(record, 0));
            if record[HEADER_BYTES - 1] == 0 {
                return Ok(take((block, key), (block, value)));
            }
            let value = self.store.lock().take_long(value)?;
            Ok(take((block, key), (&value, &value)))
        })
    }
}

impl Store {
    fn put(&mut self, bytes: Vec<u8>) -> Result<Stored, Report> {
        match self.memory.grow(bytes.len()) {
            Ok(()) => Ok(Stored::Memory(bytes.into_boxed_slice().into())),
            Err(_) => self.file.append(&bytes).map(Stored::File),
        }
    }

    fn take(&mut self, stored: Stored) -> Result<Bytes, Report> {
        match stored {
            Stored::Memory(bytes) => {
                self.memory.shrink(bytes.len());
                Ok(bytes)
            }
            Stored::File(extent) => self.file.read(extent).map(Bytes::from),
        }
    }

    fn take_long(&mut self, index: &[u8]) -> Result<Bytes, Report> {
        let index = index.try_into().map(usize::from_le_bytes).ok();
        let stored = index.and_then(|index| self.long_values.get_mut(index)?.take());
        self.take(stored.ok_or_else(|| Report::internal("a value is lost"))?)
    }
}

#[derive(Default)]
struct RunWriter {
    run: Run,
    block: Vec<u8>,
}

impl RunWriter {
    fn add(&mut self, record: &[u8], store: &Mutex<Store>) -> Result<(), Report> {
        self.block.extend_from_slice(record);
        if self.block.len() >= BLOCK_BYTES {
            interrupt::check();
            let next = Vec::with_capacity(BLOCK_BYTES + BLOCK_BYTES / 8);
            self.run.push_back(store.lock().put(std::mem::replace(&mut self.block, next))?);
        }
        Ok(())
    }

    fn finish(mut self, store: &Mutex<Store>) -> Result<Run, Report> {
        if !self.block.is_empty() {
            self.run.push_back(store.lock().put(self.block)?);
        }
        Ok(self.run)
    }
}

struct Merge {
    cursors: BinaryHeap<Cursor>,
    /// So many first bytes are the same in all keys.
    prefix: usize,
}

/// What is left of a run. The greatest has the least key.
struct Cursor {
    /// The [`head`] of its next key.
    head: u128,
    rest: Box<Rest>,
}

struct Rest {
    /// It has at least one record.
    block: Bytes,
    later: Run,
}

impl Merge {
    fn new(runs: impl IntoIterator<Item = Run>, store: &Mutex<Store>) -> Result<Self, Report> {
        let (mut cursors, mut store) = (BinaryHeap::new(), store.lock());
        let prefix = store.prefix.as_ref().map_or(0, Vec::len);
        for mut later in runs {
            if let Some(block) = later.pop_front().map(|first| store.take(first)).transpose()? {
                let head = head(key_of(&block), prefix);
                cursors.push(Cursor { head, rest: Box::new(Rest { block, later }) });
            }
        }
        Ok(Self { cursors, prefix })
    }

    /// Gives `take` the next record, after the block that it lies in.
    fn next<T>(
        &mut self,
        store: &Mutex<Store>,
        take: impl FnOnce(&Bytes, &[u8]) -> Result<T, Report>,
    ) -> Result<Option<T>, Report> {
        interrupt::tick();
        let Some(mut least) = self.cursors.peek_mut() else { return Ok(None) };
        let Rest { block, later } = &mut *least.rest;
        let length = record_bytes(block);
        let taken = take(block, &block[..length])?;
        if length < block.len() {
            block.advance(length);
        } else if let Some(next) = later.pop_front() {
            *block = store.lock().take(next)?;
        } else {
            PeekMut::pop(least);
            return Ok(Some(taken));
        }
        least.head = head(key_of(block), self.prefix);
        Ok(Some(taken))
    }
}

impl Ord for Cursor {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let by_keys = || key_of(&other.rest.block).cmp(key_of(&self.rest.block));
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

fn common_prefix<'a>(one: &'a [u8], other: &[u8]) -> &'a [u8] {
    &one[..one.iter().zip(other).take_while(|(left, right)| left == right).count()]
}

/// The 16 bytes after the keys' common prefix, which decide most comparisons.
#[inline]
fn head(key: &[u8], prefix: usize) -> u128 {
    let rest = &key[prefix..];
    u128::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(|| {
        let mut head = [0; 16];
        head[..rest.len()].copy_from_slice(rest);
        head
    }))
}

#[inline]
fn length_at(record: &[u8], at: usize) -> usize {
    u32::from_le_bytes([record[at], record[at + 1], record[at + 2], record[at + 3]]) as usize
}

#[inline]
fn key_of(record: &[u8]) -> &[u8] {
    &record[HEADER_BYTES..][..length_at(record, 0)]
}

#[inline]
fn record_bytes(record: &[u8]) -> usize {
    HEADER_BYTES + length_at(record, 0) + length_at(record, 4)
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn records_come_back_in_the_order_of_their_keys() {
        for (count, records_per_run) in [(0, 1), (1, 1), (5_000, 5_000), (20_000, 7)] {
            let (mut sorter, mut expected) = (Sorter::new("records"), Vec::new());
            for number in 0_u32..count {
                let hash = xxh3_64(&number.to_le_bytes());
                let key =
                    [&hash.to_le_bytes()[..hash as usize % 3], &number.to_be_bytes()].concat();
                let length = if number % 500 == 0 { 3 * BLOCK_BYTES } else { hash as usize % 90 };
                let value = vec![hash as u8; length];
                sorter.push(&[&key[..1], &key[1..]], &[&value]).unwrap();
                expected.push((Bytes::from(key), Bytes::from(value)));
                if number % records_per_run == 0 {
                    sorter.end_run().unwrap();
                }
            }
            let mut sorted = sorter.sorted().unwrap();
            let found: Vec<_> = std::iter::from_fn(|| sorted.next_record().unwrap()).collect();
            expected.sort();
            assert!(found == expected, "{count} records");
        }
    }

    #[test]
    fn forks_give_one_order_whatever_their_keys_share() {
        let long = [7; 16];
        let ends = [&[][..], &[0], &[0, 0], &[1], &long, &[&long[..], &[0]].concat(), &[255]];
        let (sorter, mut expected) = (Sorter::new("records"), Vec::new());
        for start in [&[9, 9, 9][..], &[9, 9], &[9, 8, 9], &[9, 9, 9]] {
            let mut fork = sorter.fork();
            for end in ends.iter().rev() {
                fork.push(&[start, end], &[]).unwrap();
                expected.push([start, end].concat());
            }
            fork.end_run().unwrap();
        }
        let mut sorted = sorter.sorted().unwrap();
        let found = std::iter::from_fn(|| sorted.lend_next(|key, _| key.to_vec()).unwrap());
        expected.sort();
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
