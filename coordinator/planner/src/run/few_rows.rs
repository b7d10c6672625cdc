//! The result of a plan that ran over single values.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Int64Type, SchemaRef, UInt64Type};
use common::columns::{array_from, cell};
use common::datum::Datum;
use common::types::SqlType;

use super::Stop;
use crate::scalar::reads_as;

/// All rows of a plan.
pub struct FewRows<'p> {
    pub(super) shape: &'p (Vec<SqlType>, SchemaRef),
    pub(super) rows: Vec<Vec<Datum>>,
}

impl FewRows<'_> {
    /// As a reader of these types would get them from a batch.
    pub fn into_values(
        mut self,
        wanted: impl Iterator<Item = SqlType>,
    ) -> Result<Vec<Vec<Datum>>, Stop> {
        for (at, (own, wanted)) in self.shape.0.iter().zip(wanted).enumerate() {
            if !reads_as(*own, wanted) {
                let column = self.column(at)?;
                for (position, row) in self.rows.iter_mut().enumerate() {
                    row[at] = cell(&column, position, wanted)?;
                }
            }
        }
        Ok(self.rows)
    }

    fn column(&self, at: usize) -> Result<ArrayRef, Stop> {
        let column = array_from(self.shape.0[at], self.rows.iter().map(|row| &row[at]))?;
        Ok(match self.shape.1.field(at).data_type() {
            DataType::UInt64 => Arc::new(
                column.as_primitive::<Int64Type>().unary::<_, UInt64Type>(i64::cast_unsigned),
            ),
            _ => column,
        })
    }

    /// As a batch of the plan's schema.
    pub fn into_batch(self) -> Result<RecordBatch, Stop> {
        let columns =
            (0..self.shape.0.len()).map(|at| self.column(at)).collect::<Result<_, _>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.shape.1), columns, &options)?)
    }
}
