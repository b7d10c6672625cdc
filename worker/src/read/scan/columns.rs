//! Builds the record batches of a scan from stored rows.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use batch::scan::{ScanColumn, ScanSpec};
use common::error::Report;
use common::ids::Timestamp;
use common::row::encode_row;
use storage::{RowColumn, RowColumns, RowLayout};

use crate::error::Result;

/// The output columns while a batch is collected.
pub(super) struct Columns {
    schema: SchemaRef,
    pub(super) layout: Arc<RowLayout>,
    rows: RowColumns,
    /// What a row may take beside its stored bytes: the defaults of columns that were added after
    /// it was written.
    pub(super) padding: usize,
    /// Of the rows that are collected.
    pub(super) bytes: usize,
    /// The mean of the last batch that was collected.
    pub(super) row_bytes: usize,
}

impl Columns {
    pub(super) fn new(spec: &ScanSpec, schema: &SchemaRef) -> Result<Self> {
        if schema.fields().len() != spec.columns.len() {
            return Err(Report::internal("a scan's schema does not have its columns").into());
        }
        let column = |column: &ScanColumn| match *column {
            ScanColumn::RowKey => Ok(RowColumn::Key),
            ScanColumn::RowVersion => Ok(RowColumn::Version),
            ScanColumn::RowXmin => Ok(RowColumn::Xmin),
            ScanColumn::Stored(position) if position < spec.row_types.len() => {
                Ok(RowColumn::Stored(position))
            }
            ScanColumn::Stored(_) => {
                Err(Report::internal("a scan wants a column that rows do not have"))
            }
        };
        let columns = spec.columns.iter().map(column).collect::<std::result::Result<_, _>>()?;
        let layout =
            RowLayout { types: spec.row_types.clone(), missing: spec.missing.clone(), columns };
        let rows = RowColumns::new(&layout);
        let mut defaults = Vec::new();
        for column in &layout.columns {
            if let RowColumn::Stored(position) = *column
                && let Some(default) =
                    layout.missing.get(position).filter(|default| !default.is_null())
            {
                encode_row(
                    &layout.types[position..=position],
                    std::slice::from_ref(default),
                    &mut defaults,
                )?;
            }
        }
        Ok(Self {
            schema: Arc::clone(schema),
            layout: Arc::new(layout),
            rows,
            padding: defaults.len(),
            bytes: 0,
            row_bytes: 0,
        })
    }

    pub(super) fn rows(&self) -> usize {
        self.rows.rows()
    }

    #[inline]
    pub(super) fn append(&mut self, key: &[u8], version: Timestamp, row: &[u8]) -> Result<()> {
        self.bytes += key.len() + row.len() + self.padding;
        Ok(self.rows.append(key, version, row)?)
    }

    pub(super) fn finish(&mut self) -> Result<RecordBatch> {
        let (columns, rows) = self.rows.finish()?;
        self.row_bytes = std::mem::take(&mut self.bytes) / rows.max(1);
        self.batch(columns, rows)
    }

    pub(super) fn batch(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options).map_err(
            |error| Report::internal(format!("a scan's batch is not valid: {error}")).into(),
        )
    }
}
