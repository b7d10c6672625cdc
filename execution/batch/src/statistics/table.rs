//! The statistics of a table at one time.

use std::sync::Arc;

use arrow::array::ArrayRef;
use bytes::Bytes;
use catalog::objects::{Column, Table};
use common::columns::array_from;
use common::datum::Datum;
use common::row::{RowError, RowReader, encode_row, width_of};
use xxhash_rust::xxh3::xxh3_64;

use super::ColumnStatistics;

/// So many of the sampled rows are kept for planners to evaluate conditions over.
const KEPT_ROWS: usize = 2_048;
/// Plans are made again when the rows change by this factor, and by some more than [`FEW_ROWS`].
const MATERIAL_FACTOR: f64 = 1.2;
const FEW_ROWS: f64 = 8.0;
/// The values in a table with fewer rows do not matter to a plan.
const SMALL_ROWS: f64 = 100.0;
/// A column has no statistics if each old row would take a longer copy of its default.
const DEFAULT_BYTES_MAX: usize = 1_024;

/// Columns are named by their position in the stored row. The sample or the columns may be absent
/// although there are rows: while a large table is being sampled, if no row is committed yet, or if
/// memory is short.
#[derive(Clone, Debug, Default)]
pub struct TableStatistics {
    pub rows: f64,
    sample_rows: usize,
    sample: Vec<Option<ArrayRef>>,
    columns: Vec<Option<Arc<ColumnStatistics>>>,
}

impl TableStatistics {
    /// The length of each [`Self::sample`].
    pub fn sample_rows(&self) -> usize {
        self.sample_rows
    }

    /// A column's values in a uniform sample, which has the same rows for all columns.
    pub fn sample(&self, position: usize) -> Option<ArrayRef> {
        self.sample.get(position)?.clone()
    }

    /// The distribution of a column's values.
    pub fn column(&self, position: usize) -> Option<&ColumnStatistics> {
        self.columns.get(position)?.as_deref()
    }

    pub(super) fn counted(rows: f64) -> Self {
        Self { rows, ..Self::default() }
    }

    /// From a sample of stored rows.
    pub(super) fn sampled(table: &Table, rows: f64, stored: &[Bytes]) -> Self {
        // Shuffled, so that the first rows are a uniform sample too.
        let mut order: Vec<usize> = (0..stored.len()).collect();
        order.sort_by_cached_key(|at| xxh3_64(&at.to_le_bytes()));
        let open = |at: usize| RowReader::new(&stored[at]).ok();
        let mut readers: Vec<_> =
            order.into_iter().filter_map(|at| open(at).zip(open(at))).collect();
        let mut all = Self { sample_rows: readers.len().min(KEPT_ROWS), ..Self::counted(rows) };
        if readers.is_empty() {
            return all;
        }
        for column in &table.columns {
            let is_described = !column.dropped && !has_long_default(column);
            let missing = if is_described { &column.missing } else { &Datum::Null };
            let values: Result<Vec<_>, RowError> =
                readers.iter_mut().map(|readers| next_value(readers, column, missing)).collect();
            // A column that was added by a transaction which has rolled back may not fit the rows.
            let Ok(values) = values else { break };
            let values = is_described.then_some(values);
            all.sample.push(values.as_ref().and_then(|values| {
                array_from(column.ty, values.iter().take(KEPT_ROWS).map(|(value, _)| value)).ok()
            }));
            all.columns.push(values.map(|values| Arc::new(ColumnStatistics::of(values, rows))));
        }
        all
    }

    pub(super) fn with_rows(&self, rows: f64) -> Self {
        Self { rows, ..self.clone() }
    }

    pub(super) fn without_sample(&self) -> Self {
        Self { columns: self.columns.clone(), ..Self::counted(self.rows) }
    }

    /// What still holds when the same stored rows have another definition.
    pub(super) fn altered(&self, old: &Table, new: &Table) -> Self {
        let mut kept = Self { sample_rows: self.sample_rows, ..Self::counted(self.rows) };
        for (position, (old, new)) in old.columns.iter().zip(&new.columns).enumerate() {
            let holds = reads_alike(old, new);
            kept.sample.push(self.sample(position).filter(|_| holds));
            kept.columns.push(self.columns.get(position).cloned().flatten().filter(|_| holds));
        }
        kept
    }

    /// Whether a plan that was made with the other might be a different one.
    pub(super) fn differs_from(&self, other: &Self) -> bool {
        let (fewer, more) = (self.rows.min(other.rows), self.rows.max(other.rows));
        let differs = |position| match (self.column(position), other.column(position)) {
            (Some(own), Some(theirs)) => more >= SMALL_ROWS && own.differs_from(theirs),
            (own, theirs) => own.is_some() != theirs.is_some(),
        };
        more >= fewer * MATERIAL_FACTOR + FEW_ROWS
            || (0..self.columns.len().max(other.columns.len())).any(differs)
    }

    /// Its memory, roughly.
    pub(super) fn bytes(&self) -> usize {
        let sample = self.sample.iter().flatten().map(|values| values.get_array_memory_size());
        sample.chain(self.columns.iter().flatten().map(|column| column.bytes())).sum()
    }
}

/// Whether a stored row has the same value under both definitions of a column.
pub(super) fn reads_alike(left: &Column, right: &Column) -> bool {
    (left.ty, left.dropped) == (right.ty, right.dropped)
        && left.missing.sql_cmp(&right.missing).is_eq()
}

fn has_long_default(column: &Column) -> bool {
    let elements = match &column.missing {
        Datum::Null => return false,
        Datum::Array(elements) => size_of_val::<[Datum]>(elements),
        _ => 0,
    };
    let mut row = Vec::new();
    encode_row(&[column.ty], std::slice::from_ref(&column.missing), &mut row).is_ok()
        && row.len() + elements > DEFAULT_BYTES_MAX
}

/// With its stored bytes. Both readers are at the same column of one row.
fn next_value(
    (values, sizes): &mut (RowReader<'_>, RowReader<'_>),
    column: &Column,
    missing: &Datum,
) -> Result<(Datum, usize), RowError> {
    let width = width_of(column.ty);
    let bytes =
        sizes.next_bytes(width)?.flatten().map_or(width.map_or(0, usize::from), <[u8]>::len);
    let value = match values.next_field(column.ty)? {
        Some(field) if !column.dropped => field.to_datum(column.ty)?,
        _ => missing.clone(),
    };
    Ok((value, bytes))
}
