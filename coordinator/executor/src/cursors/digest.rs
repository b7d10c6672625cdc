//! A digest of rows, by which two runs of a query are compared without keeping their results.

use arrow::array::RecordBatch;
use arrow::row::{RowConverter, SortField};
use xxhash_rust::xxh3::xxh3_128;

/// The sum of the rows' hashes, which does not depend on their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct Digest(u128);

impl Digest {
    /// The digest with these rows too; `None` if Arrow cannot encode one of their types.
    pub(super) fn with(self, batch: &RecordBatch) -> Option<Self> {
        if batch.num_columns() == 0 {
            return Some(Self(self.0.wrapping_add(batch.num_rows() as u128)));
        }
        let fields = batch.columns().iter().map(|it| SortField::new(it.data_type().clone()));
        let rows =
            RowConverter::new(fields.collect()).ok()?.convert_columns(batch.columns()).ok()?;
        Some(Self(rows.iter().map(|row| xxh3_128(row.as_ref())).fold(self.0, u128::wrapping_add)))
    }
}
