//! The result of a statement, as the wire protocol receives it.
//!
//! [`stream`] has results that arrive in batches; `buffer` has those that are computed in full
//! before the first row is sent.

pub(crate) mod buffer;
pub mod stream;

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::RecordBatch;
use batch::memory::Spool;
use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::row::decode_row;
use common::types::SqlType;
use compiler::bound::OutputColumn;
use futures::StreamExt;
use planner::StoredColumns;

use crate::copy::{copy_in, copy_out};
use crate::result::stream::{ResultStream, batch_of, batch_rows};

/// The rows of a result, in the form in which they were found.
pub enum Rows {
    /// Stored rows whose columns are given out unchanged: the point path.
    Stored(StoredRows),
    /// Values: small results that are computed a row at a time.
    Values(Vec<Vec<Datum>>),
    /// All rows in one batch.
    Batch(RecordBatch),
    /// Batches as they come.
    Batches(ResultStream),
}

impl Rows {
    /// The same with a single batch as a stream.
    #[must_use]
    pub fn streamed(self) -> Self {
        match self {
            Self::Batch(batch) => Self::Batches(
                futures::stream::iter((batch.num_rows() > 0).then_some(Ok(batch))).boxed(),
            ),
            other => other,
        }
    }

    /// The rows, which have these columns, as a stream.
    pub fn into_stream(self, columns: &[OutputColumn]) -> Result<ResultStream, Report> {
        let rows: Vec<Vec<Datum>> = match self.streamed() {
            Self::Batches(stream) => return Ok(stream),
            few => RowReader::new(few, columns)?.read.into(),
        };
        let batch = (!rows.is_empty()).then(|| batch_of(columns, &rows));
        Ok(futures::stream::iter(batch).boxed())
    }
}

/// Stored rows and which of their columns the result shows.
pub struct StoredRows {
    pub columns: Arc<StoredColumns>,
    pub rows: Vec<Bytes>,
}

impl StoredRows {
    fn values(&self) -> Result<VecDeque<Vec<Datum>>, Report> {
        let StoredColumns { types, missing, outputs } = &*self.columns;
        let values = |row: &Bytes| {
            let stored = decode_row(types, missing, row).map_err(|error| error.report())?;
            Ok(outputs.iter().map(|at| stored[*at].clone()).collect())
        };
        self.rows.iter().map(values).collect()
    }
}

/// The rows of a result as values, one after the other.
pub struct RowReader {
    types: Vec<SqlType>,
    read: VecDeque<Vec<Datum>>,
    rest: Option<ResultStream>,
    is_held: bool,
}

impl RowReader {
    /// Of rows with these columns.
    pub fn new(rows: Rows, columns: &[OutputColumn]) -> Result<Self, Report> {
        let types: Vec<SqlType> = columns.iter().map(|column| column.ty).collect();
        let (read, rest) = match rows {
            Rows::Values(rows) => (rows.into(), None),
            Rows::Batch(batch) => {
                let mut rows = Vec::new();
                batch_rows(&batch, &types, &mut rows)?;
                (rows.into(), None)
            }
            Rows::Batches(rest) => (VecDeque::new(), Some(rest)),
            Rows::Stored(stored) => (stored.values()?, None),
        };
        Ok(Self { types, read, rest, is_held: false })
    }

    /// Computes the remaining rows now, so that they can be read after their transaction has ended.
    pub async fn hold(&mut self) -> Result<(), Report> {
        if !std::mem::replace(&mut self.is_held, true)
            && let Some(rest) = self.rest.take()
        {
            self.rest = Some(Spool::collect(rest).await?.into_stream());
        }
        Ok(())
    }

    /// Adds rows at the end.
    pub fn append(&mut self, rows: Option<ResultStream>) {
        self.rest = Some(crate::cursors::paced::followed(self.rest.take(), rows));
    }

    /// The next row.
    pub async fn next(&mut self) -> Result<Option<Vec<Datum>>, Report> {
        loop {
            if let Some(row) = self.read.pop_front() {
                return Ok(Some(row));
            }
            let Some(rest) = &mut self.rest else { return Ok(None) };
            let Some(batch) = rest.next().await else { return Ok(None) };
            let mut rows = Vec::new();
            batch_rows(&batch?, &self.types, &mut rows)?;
            self.read = rows.into();
        }
    }
}

/// How CommandComplete words a result with rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowsTag {
    /// `SELECT n`, n being the rows sent.
    Select,
    /// Another verb before the rows sent, such as `FETCH`.
    Verb(&'static str),
    /// Fixed, such as `INSERT 0 3` or `SHOW`.
    Fixed(String),
}

/// What became of a statement.
pub enum StatementResult {
    Rows {
        columns: Arc<[OutputColumn]>,
        rows: Rows,
        tag: RowsTag,
    },
    /// Done, with the command tag.
    Command(String),
    /// COPY … FROM STDIN: the wire feeds the data.
    CopyIn(Box<copy_in::CopyIn>),
    /// COPY … TO STDOUT: chunks of the data.
    CopyOut(Box<copy_out::CopyOut>),
    /// The empty statement.
    Empty,
}

impl StatementResult {
    /// Whether the statement still runs while its result is given out.
    pub fn goes_on(&self) -> bool {
        match self {
            Self::Rows { rows: Rows::Batches(_), .. } | Self::CopyIn(_) | Self::CopyOut(_) => true,
            Self::Rows { rows: Rows::Stored(_) | Rows::Values(_) | Rows::Batch(_), .. }
            | Self::Command(_)
            | Self::Empty => false,
        }
    }
}
