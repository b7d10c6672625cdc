//! The memory that holds the copies of [reference tables](super::reference).

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use batch::scan::ScanSpec;
use common::ids::Timestamp;
use parking_lot::Mutex;

/// Bytes of all copies together, and their number. A larger table is fetched for each join.
pub(super) const BYTES_MAX: usize = 64 << 20;
const COPIES_MAX: usize = 256;

#[derive(Debug)]
struct TableCopy {
    /// The scan of the whole table, and the schema of its batches.
    scan: (ScanSpec, SchemaRef),
    /// The newest snapshot that is known to see these rows.
    at: Timestamp,
    batches: Vec<RecordBatch>,
    bytes: usize,
}

/// The copies, the one that was used last at the end.
#[derive(Debug, Default)]
pub(crate) struct ReferenceCopies(Mutex<Vec<TableCopy>>);

impl ReferenceCopies {
    pub(super) fn find(
        &self,
        scan: &(ScanSpec, SchemaRef),
    ) -> Option<(Timestamp, Vec<RecordBatch>)> {
        self.0
            .lock()
            .iter()
            .rev()
            .find(|copy| copy.scan == *scan)
            .map(|copy| (copy.at, copy.batches.clone()))
    }

    pub(super) fn keep(
        &self,
        scan: (ScanSpec, SchemaRef),
        at: Timestamp,
        batches: Vec<RecordBatch>,
    ) {
        let mut copies = self.0.lock();
        if copies.iter().any(|copy| copy.scan == scan && copy.at > at) {
            return;
        }
        copies.retain(|copy| copy.scan != scan);
        copies.push(TableCopy {
            scan,
            at,
            bytes: batches.iter().map(RecordBatch::get_array_memory_size).sum(),
            batches,
        });
        while copies.len() > COPIES_MAX
            || copies.iter().map(|copy| copy.bytes).sum::<usize>() > BYTES_MAX
        {
            copies.remove(0);
        }
    }
}
