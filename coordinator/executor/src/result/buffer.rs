//! Rows of a result that are all computed before the first is sent: values while they are few,
//! batches that may spill when they are many.

use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use batch::memory::{Spool, batch_bytes};
use common::columns::array_from;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use compiler::given_rows::schema_of;
use functions::sizes::row_bytes;

use super::Rows;

/// Collects rows.
pub(crate) struct RowBuffer {
    types: Vec<SqlType>,
    /// The newest rows, and their memory.
    rows: Vec<Vec<Datum>>,
    bytes: usize,
    earlier: Option<Spool>,
}

impl RowBuffer {
    /// For rows of these types.
    pub(crate) fn new(types: Vec<SqlType>) -> Self {
        Self { types, rows: Vec::new(), bytes: 0, earlier: None }
    }

    /// Adds rows.
    pub(crate) fn extend(&mut self, rows: Vec<Vec<Datum>>) -> Result<(), Report> {
        for row in rows {
            self.bytes += row_bytes(&row);
            self.rows.push(row);
            if self.bytes >= batch_bytes() {
                let batch = batch_of(&self.types, &std::mem::take(&mut self.rows))?;
                self.earlier.get_or_insert_default().push(batch)?;
                self.bytes = 0;
            }
        }
        Ok(())
    }

    /// All of them.
    pub(crate) fn finish(self) -> Result<Rows, Report> {
        let Some(mut earlier) = self.earlier else { return Ok(Rows::Values(self.rows)) };
        earlier.push(batch_of(&self.types, &self.rows)?)?;
        Ok(Rows::Batches(earlier.into_stream()))
    }
}

/// Rows as one batch, whose columns are named by their positions.
pub(crate) fn batch_of(types: &[SqlType], rows: &[Vec<Datum>]) -> Result<RecordBatch, Report> {
    let column = |(at, ty): (usize, &SqlType)| {
        array_from(*ty, rows.iter().map(|row| &row[at])).map_err(|e| e.report())
    };
    let columns = types.iter().enumerate().map(column).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    RecordBatch::try_new_with_options(schema_of(types), columns, &options)
        .map_err(|e| Report::internal(format!("rows do not fit their types: {e}")))
}
