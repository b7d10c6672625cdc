//! An external sort of keys with values, both byte strings.
//!
//! Records are collected in a buffer, which becomes a sorted run when it is full. The blocks of a
//! run stay in memory while the budget has room, and go to a file otherwise. Reading merges the
//! runs, and holds one block of each. A long value lies outside of the blocks, so that no merge
//! holds more than one of them. Several threads can collect for one sort, each in its own buffer.

mod merge;
mod record;
mod runs;

use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::tasks::interrupt;
use parking_lot::Mutex;

use self::merge::Merge;
use self::record::{INLINE_VALUE_BYTES_MAX, Record, head};
use self::runs::{BLOCK_BYTES, RunWriter, Store};
use crate::memory::{Reservation, batch_bytes};

/// The buffer has the size of so many batches, and so have the blocks of a merge together.
const RUN_BATCHES: usize = 4;
/// A merge takes up to so many batches if the budget has them, which saves a pass.
const MERGE_BATCHES_MAX: usize = 32;
/// So many records are looked up before they are copied, so that their cache misses overlap.
const GATHERED_RECORDS: usize = 64;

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

impl Sorter {
    /// An empty one. `purpose` names its memory.
    pub fn new(purpose: &'static str) -> Self {
        Self::of(purpose, Arc::new(Store::new(purpose).into()))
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

    /// Adds a record. Its key and its value are each given in pieces. A key of 256 KiB or more is
    /// an internal error; stored keys are far shorter.
    #[inline]
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) -> Result<(), Report> {
        let start = self.buffer.len();
        if record::length(value) > INLINE_VALUE_BYTES_MAX {
            let index = self.store.lock().put_long(value.concat())?;
            record::write_long(key, index, &mut self.buffer)?;
        } else {
            record::write(key, value, &mut self.buffer)?;
        }
        self.order.push(start as u128);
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
            while merge.next(&store, |_, record| run.add(record.bytes(), &store))?.is_some() {}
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
        let record = |number: &u128| Record::first_of(&buffer[*number as u32 as usize..]);
        let keys = self.order.iter().map(|number| record(number).key());
        let prefix = keys.fold(Record::first_of(buffer).key(), common_prefix);
        for number in &mut self.order {
            *number |= head(record(number).key(), prefix.len()) >> u32::BITS << u32::BITS;
        }
        self.order.sort_unstable();
        let ties = self.order.chunk_by_mut(|one, other| (one ^ other) >> u32::BITS == 0);
        for ties in ties.filter(|ties| ties.len() > 1) {
            ties.sort_unstable_by(|one, other| {
                interrupt::tick();
                record(one).key().cmp(record(other).key())
            });
        }
        let (mut run, mut gathered) = (RunWriter::default(), Vec::new());
        for numbers in self.order.chunks(GATHERED_RECORDS) {
            gathered.extend(numbers.iter().map(|number| record(number).bytes()));
            for record in gathered.drain(..) {
                run.add(record, &self.store)?;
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
            let Some(index) = record.long_value() else {
                return Ok(take((block, record.key()), (block, record.value())));
            };
            let value = self.store.lock().take_long(index)?;
            Ok(take((block, record.key()), (&value, &value)))
        })
    }
}

#[inline]
fn common_prefix<'a>(one: &'a [u8], other: &[u8]) -> &'a [u8] {
    &one[..one.iter().zip(other).take_while(|(left, right)| left == right).count()]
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
    fn the_greatest_keys_come_out_after_other_runs_have_ended() {
        let keys = [vec![0], vec![255; 16], vec![255; 17], vec![255; 18]];
        let mut sorter = Sorter::new("records");
        for key in [&keys[2], &keys[0], &keys[3], &keys[1]] {
            sorter.push(&[key], &[]).unwrap();
            sorter.end_run().unwrap();
        }
        let mut sorted = sorter.sorted().unwrap();
        let found = std::iter::from_fn(|| sorted.lend_next(|key, _| key.to_vec()).unwrap());
        assert_eq!(found.collect::<Vec<_>>(), keys);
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
