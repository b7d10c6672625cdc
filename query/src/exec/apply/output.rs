//! The rows of an apply: each input row beside its answer, in batches of a limited size, however
//! often an answer is repeated.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, UInt64Array, new_null_array,
};
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryReservation;

use super::Answer;
use crate::memory;
use crate::memory::batch_sizes::{average_row_bytes, rows_bytes};
use crate::optimizer::apply::ApplyKind;

/// Rows of one batch.
const BATCH_ROWS: usize = 8_192;

/// The output for one batch of the input.
pub(super) struct Output {
    kind: ApplyKind,
    schema: SchemaRef,
    input: RecordBatch,
    /// One for each row of the input.
    answers: Vec<Arc<Answer>>,
    /// Where the next batch begins: a row of the input, and a row of its answer.
    row: usize,
    answer_row: usize,
    _memory: MemoryReservation,
}

impl Output {
    pub(super) fn new(
        kind: ApplyKind,
        schema: SchemaRef,
        input: RecordBatch,
        answers: Vec<Arc<Answer>>,
        memory: MemoryReservation,
    ) -> Self {
        Self { kind, schema, input, answers, row: 0, answer_row: 0, _memory: memory }
    }

    /// The next rows with one more column, for an answer that is one value.
    fn with_values(&mut self) -> Result<RecordBatch> {
        let (start, bytes_max, mut bytes) = (self.row, memory::batch_bytes(), 0);
        while self.row < self.answers.len() && bytes < bytes_max {
            bytes += self.answers[self.row].bytes();
            self.row += 1;
        }
        let answers = self.answers[start..self.row].iter().map(Arc::as_ref);
        let mut columns = self.input.slice(start, self.row - start).columns().to_vec();
        columns.push(if self.kind == ApplyKind::Exists {
            Arc::new(
                answers
                    .map(|answer| Some(matches!(answer, Answer::Exists(true))))
                    .collect::<BooleanArray>(),
            )
        } else {
            ScalarValue::iter_to_array(answers.filter_map(|answer| {
                if let Answer::Value(value) = answer { Some(value.clone()) } else { None }
            }))?
        });
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }

    /// The next rows, each beside the rows of its answer.
    fn joined(&mut self) -> Result<RecordBatch> {
        let answer_fields = &self.schema.fields()[self.input.num_columns()..];
        let (mut repeated, mut parts) = (Vec::new(), Vec::<Vec<ArrayRef>>::new());
        let (bytes_max, mut bytes) = (memory::batch_bytes(), 0);
        while self.row < self.answers.len() && repeated.len() < BATCH_ROWS && bytes < bytes_max {
            let input_bytes = rows_bytes(&self.input, self.row..self.row + 1);
            match self.answers[self.row].as_ref() {
                Answer::Rows(rows) if rows.num_rows() > 0 => {
                    let row_bytes = input_bytes + average_row_bytes(rows);
                    let count = (rows.num_rows() - self.answer_row)
                        .min((bytes_max / row_bytes).clamp(1, BATCH_ROWS));
                    repeated.extend(std::iter::repeat_n(self.row as u64, count));
                    parts.push(rows.slice(self.answer_row, count).columns().to_vec());
                    bytes += count * row_bytes;
                    self.answer_row += count;
                    if self.answer_row < rows.num_rows() {
                        continue;
                    }
                }
                Answer::Rows(_) if self.kind == ApplyKind::Left => {
                    repeated.push(self.row as u64);
                    parts.push(
                        answer_fields
                            .iter()
                            .map(|field| new_null_array(field.data_type(), 1))
                            .collect(),
                    );
                    bytes += input_bytes;
                }
                _ => {}
            }
            (self.row, self.answer_row) = (self.row + 1, 0);
        }
        if repeated.is_empty() {
            return Ok(RecordBatch::new_empty(Arc::clone(&self.schema)));
        }
        let repeated = UInt64Array::from(repeated);
        let inputs = self.input.columns().iter().map(|column| take(column, &repeated, None));
        let answers = (0..answer_fields.len()).map(|at| {
            concat(&parts.iter().map(|part| part[at].as_ref()).collect::<Vec<&dyn Array>>())
        });
        let options = RecordBatchOptions::new().with_row_count(Some(repeated.len()));
        Ok(RecordBatch::try_new_with_options(
            Arc::clone(&self.schema),
            inputs.chain(answers).collect::<Result<_, _>>()?,
            &options,
        )?)
    }
}

impl Iterator for Output {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.row == self.answers.len() {
            return None;
        }
        let batch = match self.kind {
            ApplyKind::Value | ApplyKind::Exists => self.with_values(),
            ApplyKind::Inner | ApplyKind::Left => self.joined(),
        };
        Some(batch).filter(|batch| !batch.as_ref().is_ok_and(|batch| batch.num_rows() == 0))
    }
}
