//! Sorted runs as lists of blocks, which lie in memory while the budget has room, or else in a
//! file.

use std::collections::VecDeque;

use bytes::Bytes;
use common::error::Report;
use common::tasks::interrupt;
use parking_lot::Mutex;

use crate::memory::{Extent, Reservation, SpillFile};

/// A block ends with the record that reaches this size.
pub(super) const BLOCK_BYTES: usize = 32 << 10;

pub(super) type Run = VecDeque<Stored>;

pub(super) enum Stored {
    Memory(Bytes),
    File(Extent),
}

/// What the threads of one sort share.
pub(super) struct Store {
    pub(super) runs: VecDeque<Run>,
    /// The bytes with which all keys of the runs begin.
    pub(super) prefix: Option<Vec<u8>>,
    long_values: Vec<Option<Stored>>,
    memory: Reservation,
    file: SpillFile,
}

impl Store {
    pub(super) fn new(purpose: &'static str) -> Self {
        let (runs, prefix, long_values, file) = Default::default();
        Self { runs, prefix, long_values, memory: Reservation::spillable(purpose), file }
    }

    fn put(&mut self, bytes: Vec<u8>) -> Result<Stored, Report> {
        match self.memory.grow(bytes.len()) {
            Ok(()) => Ok(Stored::Memory(bytes.into_boxed_slice().into())),
            Err(_) => self.file.append(&bytes).map(Stored::File),
        }
    }

    pub(super) fn take(&mut self, stored: Stored) -> Result<Bytes, Report> {
        match stored {
            Stored::Memory(bytes) => {
                self.memory.shrink(bytes.len());
                Ok(bytes)
            }
            Stored::File(extent) => self.file.read(extent).map(Bytes::from),
        }
    }

    /// Returns the index by which the value can be taken.
    pub(super) fn put_long(&mut self, value: Vec<u8>) -> Result<usize, Report> {
        let stored = self.put(value)?;
        self.long_values.push(Some(stored));
        Ok(self.long_values.len() - 1)
    }

    pub(super) fn take_long(&mut self, index: usize) -> Result<Bytes, Report> {
        let stored = self.long_values.get_mut(index).and_then(Option::take);
        self.take(stored.ok_or_else(|| Report::internal("a value is lost"))?)
    }
}

#[derive(Default)]
pub(super) struct RunWriter {
    run: Run,
    block: Vec<u8>,
}

impl RunWriter {
    #[inline]
    pub(super) fn add(&mut self, record: &[u8], store: &Mutex<Store>) -> Result<(), Report> {
        self.block.extend_from_slice(record);
        if self.block.len() >= BLOCK_BYTES { self.end_block(store) } else { Ok(()) }
    }

    fn end_block(&mut self, store: &Mutex<Store>) -> Result<(), Report> {
        interrupt::check();
        let next = Vec::with_capacity(BLOCK_BYTES + BLOCK_BYTES / 8);
        self.run.push_back(store.lock().put(std::mem::replace(&mut self.block, next))?);
        Ok(())
    }

    pub(super) fn finish(mut self, store: &Mutex<Store>) -> Result<Run, Report> {
        if !self.block.is_empty() {
            self.run.push_back(store.lock().put(self.block)?);
        }
        Ok(self.run)
    }
}
