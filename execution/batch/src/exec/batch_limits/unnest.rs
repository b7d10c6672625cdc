//! The input of an unnest, which repeats a row's other columns for each element of its lists.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::unnest::UnnestExec;

use super::Plan;
use super::streams::flat_map_batches;
use crate::memory;
use crate::memory::batch_sizes::widest_row_bytes;

/// The repeated columns of one slice may take so many batches.
const REPEATED_BATCHES: usize = 4;
/// The elements of one slice, however narrow its rows are.
const ELEMENTS_MAX: usize = 1 << 16;

/// The input in slices whose output is of a limited size. A row with longer lists becomes several
/// rows with parts of them.
pub(super) fn sliced_input(
    plan: &Plan,
    input: SendableRecordBatchStream,
) -> SendableRecordBatchStream {
    let lists =
        plan.downcast_ref::<UnnestExec>().map(UnnestExec::list_column_indices).unwrap_or_default();
    let lists: Arc<[usize]> = lists.iter().map(|list| list.index_in_input_schema).collect();
    flat_map_batches(input, move |batch| {
        let repeated = batch
            .columns()
            .iter()
            .enumerate()
            .filter(|(at, _)| !lists.contains(at))
            .map(|(_, column)| column);
        let elements_max = (REPEATED_BATCHES * memory::batch_bytes() / widest_row_bytes(repeated))
            .clamp(1, ELEMENTS_MAX);
        Slices { batch, lists: Arc::clone(&lists), elements_max, row: 0, element: 0 }
    })
}

struct Slices {
    batch: RecordBatch,
    /// The columns that are unnested.
    lists: Arc<[usize]>,
    elements_max: usize,
    /// Where the next slice begins.
    row: usize,
    element: usize,
}

fn length(column: &ArrayRef, row: usize) -> usize {
    let list = column.as_list_opt::<i32>().filter(|list| list.is_valid(row));
    list.and_then(|list| usize::try_from(list.value_length(row)).ok()).unwrap_or(0)
}

impl Slices {
    fn longest_list(&self, row: usize) -> usize {
        self.lists.iter().map(|at| length(self.batch.column(*at), row)).max().unwrap_or(0)
    }

    /// The current row with the next elements of its lists.
    fn part_of_row(&self) -> Result<RecordBatch> {
        let mut columns = self.batch.slice(self.row, 1).columns().to_vec();
        for &at in self.lists.iter() {
            let column = self.batch.column(at);
            let (DataType::List(field), Some(list)) =
                (column.data_type(), column.as_list_opt::<i32>())
            else {
                continue;
            };
            let start = self.element.min(length(column, self.row));
            let count = (length(column, self.row) - start).min(self.elements_max);
            let elements = list.value(self.row).slice(start, count);
            columns[at] = Arc::new(ListArray::try_new(
                Arc::clone(field),
                OffsetBuffer::from_lengths([count]),
                elements,
                None,
            )?);
        }
        Ok(RecordBatch::try_new(self.batch.schema(), columns)?)
    }
}

impl Iterator for Slices {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let (start, mut elements) = (self.row, 0);
        while self.row < self.batch.num_rows() {
            elements += self.longest_list(self.row);
            if elements > self.elements_max {
                break;
            }
            self.row += 1;
        }
        if self.row > start {
            return Some(Ok(self.batch.slice(start, self.row - start)));
        }
        if self.row == self.batch.num_rows() {
            return None;
        }
        let part = self.part_of_row();
        self.element += self.elements_max;
        if self.element >= elements {
            (self.row, self.element) = (self.row + 1, 0);
        }
        Some(part)
    }
}
