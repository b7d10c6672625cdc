//! The rows of a plan for a statement that locks or changes them. A plan that ran over single
//! values gives those: building columns only to take them apart would cost more than the plan.

use arrow::array::{AsArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::UInt64Type;
use bytes::Bytes;
use common::columns;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{Oid, Timestamp};
use common::types::{Scalar, SqlType};
use compiler::bound::ROW_IDENTITY;
use futures::StreamExt;

use crate::read::by_rows;
use crate::result::Rows;
use crate::result::stream::{ResultStream, batch_rows};

/// The table, key and version of a row.
pub(crate) type Identity = (Oid, Bytes, Timestamp);

/// The types that the columns of an [`Identity`] are read as.
pub(crate) fn identity_types() -> [SqlType; ROW_IDENTITY] {
    [Scalar::Bytea, Scalar::Int8, Scalar::Oid].map(SqlType::from)
}

/// Some rows of a plan.
pub(crate) enum Part {
    Batch(RecordBatch),
    /// All its rows.
    Values(Vec<Vec<Datum>>),
}

/// The rows of a plan, part by part.
pub(crate) enum Parts {
    Batches(ResultStream),
    Values(Option<Vec<Vec<Datum>>>),
}

impl Parts {
    pub(super) fn of(rows: Rows) -> Result<Self, Report> {
        match rows {
            Rows::Values(rows) => Ok(Self::Values(Some(rows))),
            other => by_rows::batches(other).map(Self::Batches),
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Part>, Report> {
        match self {
            Self::Batches(batches) => Ok(batches.next().await.transpose()?.map(Part::Batch)),
            Self::Values(rows) => Ok(rows.take().map(Part::Values)),
        }
    }
}

impl Part {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Batch(batch) => batch.num_rows(),
            Self::Values(rows) => rows.len(),
        }
    }

    /// `ty` is the type that the column was asked for as.
    pub(crate) fn cell(&self, row: usize, column: usize, ty: SqlType) -> Result<Datum, Report> {
        match self {
            Self::Batch(batch) => {
                columns::cell(batch.column(column), row, ty).map_err(|e| e.report())
            }
            Self::Values(rows) => Ok(rows[row][column].clone()),
        }
    }

    /// The identity in the columns from `first` on. `None`: it is no row of the table, as an outer
    /// join may give.
    pub(crate) fn identity(&self, row: usize, first: usize) -> Result<Option<Identity>, Report> {
        let cell = |at: usize| self.cell(row, first + at, identity_types()[at]);
        // A MERGE has cast the version to a SQL type.
        let version = match self {
            Self::Batch(batch)
                if let Some(versions) =
                    batch.column(first + 1).as_primitive_opt::<UInt64Type>() =>
            {
                Datum::Int8(versions.value(row).cast_signed())
            }
            _ => cell(1)?,
        };
        match (cell(0)?, version, cell(2)?) {
            (Datum::Null, ..) => Ok(None),
            (Datum::Bytea(key), Datum::Int8(version), Datum::Oid(table)) => {
                Ok(Some((Oid(table), key, Timestamp(version.cast_unsigned()))))
            }
            _ => Err(Report::internal("the plan of a statement does not identify its rows")),
        }
    }

    /// The rows from `start` on that `keep` names.
    pub(crate) fn kept(&self, start: usize, keep: Vec<bool>) -> Result<Self, Report> {
        match self {
            Self::Batch(batch) if !keep.contains(&false) => {
                Ok(Self::Batch(batch.slice(start, keep.len())))
            }
            Self::Batch(batch) => {
                filter_record_batch(&batch.slice(start, keep.len()), &keep.into())
                    .map(Self::Batch)
                    .map_err(|error| batch::errors::report(&error.into()))
            }
            Self::Values(rows) => {
                let kept = rows[start..].iter().zip(keep).filter(|(_, is_kept)| *is_kept);
                Ok(Self::Values(kept.map(|(row, _)| row.clone()).collect()))
            }
        }
    }

    /// All its rows, as values of these types.
    pub(crate) fn into_rows(self, types: &[SqlType]) -> Result<Vec<Vec<Datum>>, Report> {
        match self {
            Self::Batch(batch) => {
                let mut rows = Vec::new();
                batch_rows(&batch, types, &mut rows).map(|()| rows)
            }
            Self::Values(rows) => Ok(rows),
        }
    }

    /// For a caller that has not asked for values.
    pub(crate) fn into_batch(self) -> Result<RecordBatch, Report> {
        match self {
            Self::Batch(batch) => Ok(batch),
            Self::Values(_) => Err(Report::internal("a plan gives values instead of a batch")),
        }
    }
}
