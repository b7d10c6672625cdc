//! Rows that are written once and read any number of times, also while more are added. They stay in
//! memory while the budget has room, and otherwise go to a file.

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use common::error::Report;
use datafusion::common::utils::memory::get_record_batch_memory_size;
use parking_lot::Mutex;

use super::batch_sizes::{compacted, total_bytes};
use super::{Extent, Reservation, SpillFile, batch_bytes};
use crate::errors::report;

/// Small batches are merged once they have so many rows together.
const MERGED_ROWS: usize = 4_096;

/// See the module. Copies share the rows.
#[derive(Clone)]
pub struct KeptRows(Arc<Mutex<Pieces>>);

struct Pieces {
    /// Each with the number of rows up to its end.
    all: Vec<(usize, Piece)>,
    /// The pieces from this index on are neither merged nor reserved yet.
    open: usize,
    open_bytes: usize,
    memory: Reservation,
    file: SpillFile,
}

enum Piece {
    Memory(RecordBatch),
    File(Extent),
}

impl KeptRows {
    /// How many rows there are so far.
    pub fn count(&self) -> usize {
        let pieces = self.0.lock();
        pieces.rows_before(pieces.all.len())
    }

    /// Adds a batch with the same columns as the others.
    pub fn push(&self, batch: RecordBatch) -> Result<(), Report> {
        let mut pieces = self.0.lock();
        pieces.open_bytes += total_bytes(&batch);
        pieces.add(batch);
        let open_rows = pieces.rows_before(pieces.all.len()) - pieces.rows_before(pieces.open);
        let is_full = open_rows >= MERGED_ROWS || pieces.open_bytes >= batch_bytes();
        if is_full { pieces.close() } else { Ok(()) }
    }

    /// Merges the last small batches, and accounts for their memory.
    pub fn finish(&self) -> Result<(), Report> {
        self.0.lock().close()
    }

    /// Some rows from the one with this index on; `None` if there is no such row yet.
    pub fn starting_at(&self, row: usize) -> Result<Option<RecordBatch>, Report> {
        let pieces = self.0.lock();
        let at = pieces.all.partition_point(|(end, _)| *end <= row);
        let Some((end, piece)) = pieces.all.get(at) else { return Ok(None) };
        let batch = match piece {
            Piece::Memory(batch) => batch.clone(),
            Piece::File(extent) => pieces.file.read_batch(*extent)?,
        };
        Ok(Some(batch.slice(row - pieces.rows_before(at), end - row)))
    }
}

impl Pieces {
    fn rows_before(&self, piece: usize) -> usize {
        piece.checked_sub(1).map_or(0, |last| self.all[last].0)
    }

    fn add(&mut self, batch: RecordBatch) {
        if batch.num_rows() > 0 {
            let end = self.rows_before(self.all.len()) + batch.num_rows();
            self.all.push((end, Piece::Memory(batch)));
        }
    }

    /// Makes one piece of the open ones, in memory or in the file.
    fn close(&mut self) -> Result<(), Report> {
        let in_memory = |(_, piece): &(usize, Piece)| match piece {
            Piece::Memory(batch) => Some(batch.clone()),
            Piece::File(_) => None,
        };
        let batches: Vec<RecordBatch> =
            self.all[self.open..].iter().filter_map(in_memory).collect();
        let Some(first) = batches.first() else { return Ok(()) };
        let merged = concat_batches(first.schema_ref(), &batches).map_err(|e| report(&e.into()))?;
        let merged = compacted(merged).map_err(|e| report(&e))?;
        let piece = match self.memory.grow(get_record_batch_memory_size(&merged)) {
            Ok(()) => Piece::Memory(merged),
            Err(_) => Piece::File(self.file.append_batch(&merged)?),
        };
        let end = self.rows_before(self.all.len());
        self.all.truncate(self.open);
        self.all.push((end, piece));
        (self.open, self.open_bytes) = (self.all.len(), 0);
        Ok(())
    }
}

impl Default for KeptRows {
    fn default() -> Self {
        Self::from(Vec::<RecordBatch>::new())
    }
}

/// Batches that stay in memory, which the caller has reserved.
impl From<Vec<RecordBatch>> for KeptRows {
    fn from(batches: Vec<RecordBatch>) -> Self {
        let mut pieces = Pieces {
            all: Vec::with_capacity(batches.len()),
            open: 0,
            open_bytes: 0,
            memory: Reservation::spillable("intermediate rows"),
            file: SpillFile::default(),
        };
        batches.into_iter().for_each(|batch| pieces.add(batch));
        pieces.open = pieces.all.len();
        Self(Arc::new(Mutex::new(pieces)))
    }
}

impl fmt::Debug for KeptRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeptRows").finish_non_exhaustive()
    }
}
