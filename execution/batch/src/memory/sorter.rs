//! An external sort of keys with values, both byte strings.
//!
//! Records are collected in a buffer, which becomes a sorted run when it is full. The blocks of a
//! run stay in memory while the budget has room, and go to a file otherwise. Reading merges the
//! runs, and holds one block of each. A long value lies outside of the blocks, so that no merge
//! holds more than one of them.

use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};

use bytes::Bytes;
use common::error::Report;
use common::tasks::interrupt;

use super::{Extent, Reservation, SpillFile, batch_bytes};

/// A block ends with the record that reaches this size.
const BLOCK_BYTES: usize = 32 << 10;
const INLINE_VALUE_BYTES_MAX: usize = BLOCK_BYTES / 4;
/// The buffer has the size of so many batches, and so have the blocks of a merge together.
const RUN_BATCHES: usize = 4;
/// A record begins with the lengths of its key and its value, and with a flag. If that is set, the
/// value is an index into [`Store::long_values`].
const HEADER_BYTES: usize = 9;

/// Records that are being collected.
pub struct Sorter {
    buffer: Vec<u8>,
    /// Where each record of the buffer begins.
    starts: Vec<usize>,
    buffer_memory: Reservation,
    runs: VecDeque<Run>,
    store: Store,
}

/// The records of a [`Sorter`], in the order of their keys. Equal keys come in any order.
pub struct Sorted {
    merge: Merge,
    store: Store,
    _memory: Reservation,
}

type Run = VecDeque<Stored>;

enum Stored {
    Memory(Bytes),
    File(Extent),
}

struct Store {
    long_values: Vec<Option<Stored>>,
    memory: Reservation,
    file: SpillFile,
}

impl Sorter {
    /// An empty one. `purpose` names its memory.
    pub fn new(purpose: &'static str) -> Self {
        let memory = Reservation::spillable(purpose);
        Self {
            buffer: Vec::new(),
            starts: Vec::new(),
            buffer_memory: Reservation::spillable(purpose),
            runs: VecDeque::new(),
            store: Store { long_values: Vec::new(), memory, file: SpillFile::default() },
        }
    }

    /// Adds a record. Its key and its value are each given in pieces.
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) -> Result<(), Report> {
        let length = |pieces: &[&[u8]]| pieces.iter().map(|piece| piece.len()).sum::<usize>();
        let is_long = length(value) > INLINE_VALUE_BYTES_MAX;
        let index = self.store.long_values.len().to_le_bytes();
        if is_long {
            let stored = self.store.put(value.concat())?;
            self.store.long_values.push(Some(stored));
        }
        let value = if is_long { &[index.as_slice()] } else { value };
        let start = self.buffer.len();
        self.starts.push(start);
        self.buffer.extend((length(key) as u32).to_le_bytes());
        self.buffer.extend((length(value) as u32).to_le_bytes());
        self.buffer.push(is_long.into());
        key.iter().chain(value).for_each(|piece| self.buffer.extend_from_slice(piece));
        // The budget is asked once for each block.
        if start / BLOCK_BYTES < self.buffer.len() / BLOCK_BYTES {
            let bytes = self.buffer.len() + size_of_val(self.starts.as_slice());
            if bytes >= RUN_BATCHES * batch_bytes() || self.buffer_memory.resize(bytes).is_err() {
                self.end_run()?;
            }
        }
        Ok(())
    }

    /// Ends the collecting.
    pub fn sorted(mut self) -> Result<Sorted, Report> {
        self.end_run()?;
        let Self { mut runs, mut store, buffer_memory, .. } = self;
        while runs.len() > 1 && runs.len() * BLOCK_BYTES > RUN_BATCHES * batch_bytes() {
            let merged = runs.drain(..RUN_BATCHES * batch_bytes() / BLOCK_BYTES);
            let (mut merge, mut run) = (Merge::new(merged, &mut store)?, RunWriter::default());
            while let Some(record) = merge.next(&mut store)? {
                run.add(&record, &mut store)?;
            }
            runs.push_back(run.finish(&mut store)?);
        }
        Ok(Sorted { merge: Merge::new(runs, &mut store)?, store, _memory: buffer_memory })
    }

    fn end_run(&mut self) -> Result<(), Report> {
        if self.starts.is_empty() {
            return Ok(());
        }
        let buffer = &self.buffer;
        self.starts.sort_unstable_by(|left, right| {
            interrupt::tick();
            key_of(&buffer[*left..]).cmp(key_of(&buffer[*right..]))
        });
        let mut run = RunWriter::default();
        for start in self.starts.drain(..) {
            run.add(&buffer[start..][..record_bytes(&buffer[start..])], &mut self.store)?;
        }
        self.runs.push_back(run.finish(&mut self.store)?);
        self.buffer.clear();
        Ok(())
    }
}

impl Sorted {
    /// The next key and value. They share their memory with the records around them.
    pub fn next_record(&mut self) -> Result<Option<(Bytes, Bytes)>, Report> {
        let Some(mut record) = self.merge.next(&mut self.store)? else { return Ok(None) };
        let (is_long, key_bytes) = (record[HEADER_BYTES - 1] != 0, key_of(&record).len());
        let mut value = record.split_off(HEADER_BYTES + key_bytes);
        if is_long {
            let index = value[..].try_into().map(usize::from_le_bytes).ok();
            let stored = index.and_then(|index| self.store.long_values.get_mut(index)?.take());
            value = self.store.take(stored.ok_or_else(|| Report::internal("a value is lost"))?)?;
        }
        Ok(Some((record.split_off(HEADER_BYTES), value)))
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
}

#[derive(Default)]
struct RunWriter {
    run: Run,
    block: Vec<u8>,
}

impl RunWriter {
    fn add(&mut self, record: &[u8], store: &mut Store) -> Result<(), Report> {
        self.block.extend_from_slice(record);
        if self.block.len() >= BLOCK_BYTES {
            self.run.push_back(store.put(std::mem::take(&mut self.block))?);
        }
        Ok(())
    }

    fn finish(mut self, store: &mut Store) -> Result<Run, Report> {
        if !self.block.is_empty() {
            self.run.push_back(store.put(self.block)?);
        }
        Ok(self.run)
    }
}

struct Merge(BinaryHeap<Head>);

/// What is left of a run. The greatest has the least key.
struct Head {
    /// It has at least one record.
    block: Bytes,
    later: Run,
}

impl Merge {
    fn new(runs: impl IntoIterator<Item = Run>, store: &mut Store) -> Result<Self, Report> {
        let mut heads = BinaryHeap::new();
        for mut later in runs {
            if let Some(first) = later.pop_front() {
                heads.push(Head { block: store.take(first)?, later });
            }
        }
        Ok(Self(heads))
    }

    fn next(&mut self, store: &mut Store) -> Result<Option<Bytes>, Report> {
        interrupt::tick();
        let Some(mut head) = self.0.peek_mut() else { return Ok(None) };
        let length = record_bytes(&head.block);
        if length < head.block.len() {
            return Ok(Some(head.block.split_to(length)));
        }
        match head.later.pop_front() {
            Some(next) => Ok(Some(std::mem::replace(&mut head.block, store.take(next)?))),
            None => Ok(Some(PeekMut::pop(head).block)),
        }
    }
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        key_of(&other.block).cmp(key_of(&self.block))
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head {}

fn length_at(record: &[u8], at: usize) -> usize {
    u32::from_le_bytes([record[at], record[at + 1], record[at + 2], record[at + 3]]) as usize
}

fn key_of(record: &[u8]) -> &[u8] {
    &record[HEADER_BYTES..][..length_at(record, 0)]
}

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
}
