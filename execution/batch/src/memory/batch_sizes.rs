//! The size of a batch's rows in bytes, and batches split to a size.
//!
//! Sizes are those of the rows themselves, not of the buffers that they share with other slices.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions, UInt64Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::utils::memory::get_record_batch_memory_size;
use datafusion::error::Result;

/// An offset into the values of a column.
const OFFSET_BYTES: usize = size_of::<i32>();
/// Rows of fixed-width columns up to this size need no limit but their number.
const NARROW_ROW_BYTES: usize = 256;
/// A batch is not copied to free less than this.
const UNUSED_BYTES_MAX: usize = 128 << 10;

/// Keys in the first request for rows, and in any.
const FIRST_KEYS: usize = 128;
const KEYS_MAX: usize = 10_000;
/// A request has at most so many times the keys of all before it.
const KEYS_GROWTH: usize = 8;
/// The answer to a request may take so many batches.
const ANSWER_BATCHES: usize = 4;

/// How many rows to ask for by their keys at a time, when only the answers show how large rows are.
#[derive(Debug)]
pub struct RequestSize {
    keys: usize,
    answered: usize,
}

impl Default for RequestSize {
    fn default() -> Self {
        Self { keys: FIRST_KEYS, answered: 0 }
    }
}

impl RequestSize {
    /// The keys of the next request.
    pub fn keys(&self) -> usize {
        self.keys
    }

    /// Notes that the rows of so many keys took so many bytes.
    pub fn answered(&mut self, keys: usize, bytes: usize) {
        self.answered += keys;
        let fitting = ANSWER_BATCHES * crate::memory::batch_bytes() / (bytes / keys.max(1)).max(1);
        self.keys = fitting.clamp(1, (KEYS_GROWTH * self.answered).clamp(FIRST_KEYS, KEYS_MAX));
    }
}

/// The size of each value of a type; `None` when it varies.
pub fn fixed_width(ty: &DataType) -> Option<usize> {
    match ty {
        DataType::Null | DataType::Boolean => Some(1),
        DataType::FixedSizeBinary(width) => usize::try_from(*width).ok(),
        other => other.primitive_width(),
    }
}

/// Whether all rows of the schema are small, whatever their values.
pub(crate) fn is_narrow(schema: &Schema) -> bool {
    let width: Option<usize> =
        schema.fields().iter().map(|field| fixed_width(field.data_type())).sum();
    width.is_some_and(|width| width <= NARROW_ROW_BYTES)
}

fn span(offsets: &[i32], rows: Range<usize>) -> Range<usize> {
    let offset = |row: usize| usize::try_from(offsets[row]).unwrap_or(0);
    offset(rows.start)..offset(rows.end)
}

/// The size of some rows of a column.
pub fn column_bytes(column: &dyn Array, rows: Range<usize>) -> usize {
    let count = rows.len();
    match column.data_type() {
        DataType::Utf8 => {
            span(column.as_string::<i32>().value_offsets(), rows).len() + OFFSET_BYTES * count
        }
        DataType::Binary => {
            span(column.as_binary::<i32>().value_offsets(), rows).len() + OFFSET_BYTES * count
        }
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            column_bytes(list.values(), span(list.value_offsets(), rows)) + OFFSET_BYTES * count
        }
        DataType::Struct(_) => {
            column.as_struct().columns().iter().map(|field| column_bytes(field, rows.clone())).sum()
        }
        other => {
            count
                * fixed_width(other)
                    .unwrap_or_else(|| column.get_array_memory_size() / column.len().max(1))
        }
    }
}

/// The size of some rows of a batch.
pub fn rows_bytes(batch: &RecordBatch, rows: Range<usize>) -> usize {
    batch.columns().iter().map(|column| column_bytes(column, rows.clone())).sum()
}

/// The size of all its rows.
pub fn total_bytes(batch: &RecordBatch) -> usize {
    rows_bytes(batch, 0..batch.num_rows())
}

/// The average size of its rows; at least 1.
pub(crate) fn average_row_bytes(batch: &RecordBatch) -> usize {
    (total_bytes(batch) / batch.num_rows().max(1)).max(1)
}

/// A size that no row of these columns exceeds; at least 1.
pub(crate) fn widest_row_bytes<'a>(columns: impl IntoIterator<Item = &'a ArrayRef>) -> usize {
    let longest = |offsets: &[i32]| {
        let length =
            offsets.iter().zip(&offsets[1..]).map(|(start, end)| end.wrapping_sub(*start)).max();
        length.and_then(|length| usize::try_from(length).ok()).unwrap_or(0) + OFFSET_BYTES
    };
    let widest = |column: &ArrayRef| match column.data_type() {
        DataType::Utf8 => longest(column.as_string::<i32>().value_offsets()),
        DataType::Binary => longest(column.as_binary::<i32>().value_offsets()),
        other => fixed_width(other)
            .or_else(|| (0..column.len()).map(|row| column_bytes(column, row..row + 1)).max())
            .unwrap_or(0),
    };
    columns.into_iter().map(widest).sum::<usize>().max(1)
}

/// The batch in slices of at most so many bytes and rows. A slice has one row at least.
pub(crate) fn slices(
    batch: RecordBatch,
    bytes_max: usize,
    rows_max: usize,
) -> impl Iterator<Item = RecordBatch> {
    let mut rest = Some(batch);
    std::iter::from_fn(move || {
        let batch = rest.take()?;
        let count = fitting_rows(&batch, bytes_max, rows_max);
        if count >= batch.num_rows() {
            return Some(batch);
        }
        rest = Some(batch.slice(count, batch.num_rows() - count));
        Some(batch.slice(0, count))
    })
}

fn fitting_rows(batch: &RecordBatch, bytes_max: usize, rows_max: usize) -> usize {
    let mut too_many = batch.num_rows().min(rows_max);
    if rows_bytes(batch, 0..too_many) <= bytes_max {
        return too_many.max(1);
    }
    let mut fitting = 1;
    while fitting + 1 < too_many {
        let middle = fitting.midpoint(too_many);
        if rows_bytes(batch, 0..middle) <= bytes_max {
            fitting = middle;
        } else {
            too_many = middle;
        }
    }
    fitting
}

/// The batch in buffers of its own if it is a small part of those that it has. Whoever keeps a
/// batch keeps, and is charged for, its whole buffers.
pub fn compacted(batch: RecordBatch) -> Result<RecordBatch> {
    if get_record_batch_memory_size(&batch) <= 2 * total_bytes(&batch) + UNUSED_BYTES_MAX {
        return Ok(batch);
    }
    taken(&batch, &UInt64Array::from_iter_values(0..batch.num_rows() as u64))
}

/// A copy of some rows of a batch, which may have no columns.
pub(crate) fn taken(batch: &RecordBatch, rows: &UInt64Array) -> Result<RecordBatch> {
    let columns =
        batch.columns().iter().map(|column| take(column, rows, None)).collect::<Result<_, _>>()?;
    Ok(RecordBatch::try_new_with_options(
        batch.schema(),
        columns,
        &RecordBatchOptions::new().with_row_count(Some(rows.len())),
    )?)
}
