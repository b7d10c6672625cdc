//! The batches of a cursor that it may show again: the newest in memory, older ones in a spill
//! file.

use std::collections::VecDeque;

use arrow::array::RecordBatch;
use batch::memory::batch_sizes::{compacted, total_bytes};
use batch::memory::{Extent, Reservation, SpillFile};
use common::error::Report;
use common::sqlstate::SqlState;

use super::scroll::Scroll;

/// What one cursor keeps in memory, beside the batch that it stands in.
const MEMORY_BYTES: usize = 16 << 20;
/// What one cursor keeps in its file.
const FILE_BYTES_MAX: u64 = 8 << 30;

enum Location {
    Memory(RecordBatch),
    File(Extent),
}

struct KeptBatch {
    first: u64,
    rows: u64,
    bytes: usize,
    location: Location,
}

/// The batches, without gaps, up to the newest that has arrived.
pub(super) struct KeptBatches {
    batches: VecDeque<KeptBatch>,
    arrived: u64,
    /// Of all batches, and of those in memory.
    bytes: usize,
    memory_bytes: usize,
    memory: Reservation,
    /// So many batches at the front are in the file.
    spilled: usize,
    file: SpillFile,
    /// A batch that was read from the file, with the number of its first row.
    loaded: Option<(u64, RecordBatch)>,
    keeps_all: bool,
}

impl KeptBatches {
    /// None yet; so many rows came before.
    pub(super) fn new(passed: u64) -> Self {
        Self {
            batches: VecDeque::new(),
            arrived: passed,
            bytes: 0,
            memory_bytes: 0,
            memory: Reservation::spillable("a cursor"),
            spilled: 0,
            file: SpillFile::default(),
            loaded: None,
            keeps_all: false,
        }
    }

    /// How many rows have arrived.
    pub(super) fn arrived(&self) -> u64 {
        self.arrived
    }

    /// The number of the first row that is kept.
    pub(super) fn begins_at(&self) -> u64 {
        self.batches.front().map_or(self.arrived + 1, |kept| kept.first)
    }

    /// From here on nothing is let go.
    pub(super) fn keep_all(&mut self) {
        self.keeps_all = true;
    }

    /// Adds a batch; the cursor stands on row `at`.
    pub(super) fn push(
        &mut self,
        batch: RecordBatch,
        scroll: Scroll,
        at: u64,
    ) -> Result<(), Report> {
        let batch = compacted(batch).map_err(|e| batch::errors::report(&e))?;
        let (rows, bytes) = (batch.num_rows() as u64, total_bytes(&batch));
        self.batches.push_back(KeptBatch {
            first: self.arrived + 1,
            rows,
            bytes,
            location: Location::Memory(batch),
        });
        self.arrived += rows;
        self.bytes += bytes;
        self.memory_bytes += bytes;
        if self.keeps_all || scroll == Scroll::Always {
            return self.spill();
        }
        // Rows that the cursor has passed are dropped; those ahead of it stay.
        while self.batches.len() > 1
            && self.batches.front().is_some_and(|kept| kept.first + kept.rows <= at.max(1))
        {
            if scroll == Scroll::WhileKept && self.bytes <= MEMORY_BYTES {
                break;
            }
            if let Some(kept) = self.batches.pop_front() {
                self.bytes -= kept.bytes;
                match kept.location {
                    Location::Memory(_) => self.memory_bytes -= kept.bytes,
                    Location::File(_) => self.spilled -= 1,
                }
            }
        }
        // What was spilled is dropped with the file only.
        if self.spilled == 0 && self.file.size() > 0 {
            self.file = SpillFile::default();
        }
        self.spill()
    }

    /// A row's batch, and the row's index in it. The row is kept.
    pub(super) fn find(&mut self, row: u64) -> Result<(RecordBatch, usize), Report> {
        let at = self.batches.partition_point(|kept| kept.first + kept.rows <= row);
        let Some(kept) = self.batches.get(at) else {
            return Err(Report::internal("a row of a cursor is not kept"));
        };
        let (first, offset) = (kept.first, usize::try_from(row - kept.first).unwrap_or(usize::MAX));
        let batch = match &kept.location {
            Location::Memory(batch) => batch.clone(),
            Location::File(extent) => match &self.loaded {
                Some((loaded, batch)) if *loaded == first => batch.clone(),
                _ => {
                    let batch = self.file.read_batch(*extent)?;
                    self.loaded = Some((first, batch.clone()));
                    batch
                }
            },
        };
        Ok((batch, offset))
    }

    /// Puts the oldest batches into the file until the rest is within the cursor's limit and the
    /// budget; the newest stays.
    fn spill(&mut self) -> Result<(), Report> {
        let mut older = self.batches.len().saturating_sub(self.spilled + 1);
        while (self.memory_bytes > MEMORY_BYTES || self.memory.resize(self.memory_bytes).is_err())
            && older > 0
        {
            let kept = &mut self.batches[self.spilled];
            if self.file.size() + kept.bytes as u64 > FILE_BYTES_MAX {
                return Err(Report::new(
                    SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                    "the rows of a cursor take too much space",
                )
                .with_detail(format!("The limit is {FILE_BYTES_MAX} bytes."))
                .with_hint("Declare it with NO SCROLL and without HOLD."));
            }
            if let Location::Memory(batch) = &kept.location {
                kept.location = Location::File(self.file.append_batch(batch)?);
                self.memory_bytes -= kept.bytes;
            }
            self.spilled += 1;
            older -= 1;
        }
        Ok(())
    }
}
