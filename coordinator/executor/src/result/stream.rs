//! A result as a stream of Arrow batches, and its conversion to rows of values.

use std::pin::Pin;
use std::sync::Arc;

use arrow::array::RecordBatchOptions;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use common::columns::{self, array_from};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use compiler::bound::OutputColumn;
use futures::{Stream, StreamExt};

/// Batches of a result. Dropping it cancels the statement's work on every worker.
pub type ResultStream = Pin<Box<dyn Stream<Item = Result<RecordBatch, Report>> + Send>>;

/// All rows of a stream, as values of these types; an error when they take more than `bytes_max`.
pub(crate) async fn collect_rows(
    mut stream: ResultStream,
    types: &[SqlType],
    bytes_max: usize,
) -> Result<Vec<Vec<Datum>>, Report> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    while let Some(batch) = stream.next().await {
        let batch = batch?;
        bytes += batch.get_array_memory_size();
        if bytes > bytes_max {
            return Err(Report::new(common::sqlstate::SqlState::OUT_OF_MEMORY, "out of memory")
                .with_detail(format!(
                    "The rows of the statement take more than {bytes_max} bytes."
                )));
        }
        batch_rows(&batch, types, &mut rows)?;
    }
    Ok(rows)
}

/// Appends a batch's rows as values.
pub(crate) fn batch_rows(
    batch: &RecordBatch,
    types: &[SqlType],
    rows: &mut Vec<Vec<Datum>>,
) -> Result<(), Report> {
    rows.reserve(batch.num_rows());
    for row in 0..batch.num_rows() {
        common::tasks::interrupt::tick();
        let mut values = Vec::with_capacity(types.len());
        for (array, ty) in batch.columns().iter().zip(types) {
            values.push(columns::cell(array, row, *ty).map_err(|e| e.report())?);
        }
        rows.push(values);
    }
    Ok(())
}

/// Rows that were computed as values, as one batch.
pub(crate) fn batch_of(
    columns: &[OutputColumn],
    rows: &[Vec<Datum>],
) -> Result<RecordBatch, Report> {
    let mut fields = Vec::with_capacity(columns.len());
    let mut arrays = Vec::with_capacity(columns.len());
    for (at, column) in columns.iter().enumerate() {
        let array = array_from(column.ty, rows.iter().map(|row| &row[at]))
            .map_err(|error| error.report())?;
        fields.push(Field::new(&column.name, array.data_type().clone(), true));
        arrays.push(array);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    let batch = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options);
    batch.map_err(|error| Report::internal(format!("the rows do not form a batch: {error}")))
}
