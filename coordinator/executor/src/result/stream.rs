//! A result as a stream of Arrow batches, and its conversion to rows of values.

use std::pin::Pin;

use arrow::record_batch::RecordBatch;
use common::columns;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use futures::{Stream, StreamExt};

/// Batches of a result. Dropping it cancels the statement's work on every worker.
pub type ResultStream = Pin<Box<dyn Stream<Item = Result<RecordBatch, Report>> + Send>>;

/// All rows of a stream, as values of these types; an error when they take more than `bytes_max`.
pub(crate) async fn collect_rows(mut stream: ResultStream, types: &[SqlType], bytes_max: usize) -> Result<Vec<Vec<Datum>>, Report> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    while let Some(batch) = stream.next().await {
        let batch = batch?;
        bytes += batch.get_array_memory_size();
        if bytes > bytes_max {
            return Err(Report::new(common::sqlstate::SqlState::OUT_OF_MEMORY, "out of memory")
                .with_detail(format!("The rows of the statement take more than {bytes_max} bytes.")));
        }
        batch_rows(&batch, types, &mut rows)?;
    }
    Ok(rows)
}

/// Appends a batch's rows as values.
pub(crate) fn batch_rows(batch: &RecordBatch, types: &[SqlType], rows: &mut Vec<Vec<Datum>>) -> Result<(), Report> {
    rows.reserve(batch.num_rows());
    for row in 0..batch.num_rows() {
        common::interrupt::tick();
        let values = batch.columns().iter().zip(types).map(|(array, ty)| columns::cell(array, row, *ty).map_err(|e| e.report()));
        rows.push(values.collect::<Result<_, _>>()?);
    }
    Ok(())
}
