//! Rows as DataRow messages, from whichever form they were found in.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use common::columns::{self, cell_field};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::machine::headroom;
use common::row::{Field, RowReader};
use common::tasks::interrupt::{self, Interrupted};
use common::types::SqlType;
use compiler::bound::OutputColumn;
use executor::result::stream::ResultStream;
use executor::result::{Rows, StoredRows};
use executor::session::SessionState;
use executor::transcoder::Transcoder;
use futures::StreamExt;
use types::format_settings::FormatSettings;
use types::system::object_names;
use types::value::{binary, text_output};

use crate::wire::connection::{Connection, FLUSH_BYTES};
use crate::wire::guard::{Failure, Guard};
use crate::wire::portal::Formats;

/// Before a value that is NULL.
const NULL_LENGTH: [u8; 4] = (-1_i32).to_be_bytes();
/// The length of a message has 31 bits.
const OUTPUT_BYTES_MAX: usize = i32::MAX as usize;

enum Source {
    Stored {
        rows: StoredRows,
        next: usize,
    },
    Values(std::vec::IntoIter<Vec<Datum>>),
    /// Without a stream, the batch is the last.
    Batches {
        stream: Option<ResultStream>,
        batch: Option<RecordBatch>,
        next: usize,
    },
}

/// How each value is written.
pub(super) struct ValueWriter {
    types: Vec<SqlType>,
    binary: Vec<bool>,
    /// Whether a column's values are rows, whose text can be far longer than they are.
    has_rows: bool,
    settings: FormatSettings,
    /// Who knows the names of objects; only when a column's values are such.
    names: Option<Arc<dyn object_names::ObjectNames>>,
    transcoder: Option<Transcoder>,
}

/// A result and how far it was sent.
pub(super) struct RowCursor {
    source: Source,
    writer: ValueWriter,
    /// How many rows were sent.
    sent: u64,
}

impl RowCursor {
    pub(super) fn new(
        rows: Rows,
        columns: Arc<[OutputColumn]>,
        formats: &Formats,
        session: &SessionState,
    ) -> Self {
        let source = match rows {
            Rows::Stored(rows) => Source::Stored { rows, next: 0 },
            Rows::Values(rows) => Source::Values(rows.into_iter()),
            Rows::Batches(stream) => Source::Batches { stream: Some(stream), batch: None, next: 0 },
            Rows::Batch(batch) => Source::Batches { stream: None, batch: Some(batch), next: 0 },
        };
        let binary = (0..columns.len()).map(|at| formats.is_binary(at)).collect();
        Self {
            source,
            writer: ValueWriter::new(columns.iter().map(|c| c.ty).collect(), binary, session),
            sent: 0,
        }
    }

    /// The batches that were not sent, and how many rows were; `None` for rows of another form.
    pub(super) fn into_batches(self) -> Option<(ResultStream, u64)> {
        let Source::Batches { stream, batch, next } = self.source else { return None };
        let rest = batch.map(|batch| Ok(batch.slice(next, batch.num_rows() - next)));
        Some((
            Box::pin(futures::stream::iter(rest).chain(futures::stream::iter(stream).flatten())),
            self.sent,
        ))
    }

    /// How many rows of batches were sent.
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    /// Adds rows after the batches.
    pub(super) fn append(&mut self, rows: Option<ResultStream>) {
        if let Source::Batches { stream, .. } = &mut self.source {
            *stream = Some(executor::cursors::paced::followed(stream.take(), rows));
        }
    }

    /// Sends at most `limit` rows; answers how many, and whether there may be more.
    pub(super) async fn send(
        &mut self,
        connection: &mut Connection,
        guard: &Guard,
        limit: u64,
    ) -> Result<(u64, bool), Failure> {
        let mut sent = 0;
        while sent < limit {
            match &mut self.source {
                Source::Stored { rows, next } => {
                    let Some(row) = rows.rows.get(*next) else { return Ok((sent, false)) };
                    self.writer.limited(guard, || self.writer.put_stored(connection, rows, row))?;
                    *next += 1;
                    sent += 1;
                }
                Source::Values(values) => {
                    let Some(row) = values.next() else { return Ok((sent, false)) };
                    self.writer.limited(guard, || self.writer.put_values(connection, &row))?;
                    sent += 1;
                }
                Source::Batches { stream, batch, next } => {
                    let Some(current) = batch else {
                        let Some(stream) = stream else { return Ok((sent, false)) };
                        let arrived = guard
                            .run(connection, async { stream.next().await.transpose() })
                            .await?;
                        if arrived.is_none() {
                            return Ok((sent, false));
                        }
                        (*batch, *next) = (arrived, 0);
                        continue;
                    };
                    let rows = (current.num_rows() - *next)
                        .min(usize::try_from(limit - sent).unwrap_or(usize::MAX));
                    let put = || self.writer.put_batch(connection, current, *next, rows);
                    let done = self.writer.limited(guard, put)?;
                    *next += done;
                    sent += done as u64;
                    self.sent += done as u64;
                    if *next >= current.num_rows() {
                        *batch = None;
                    }
                }
            }
            if connection.pending() >= FLUSH_BYTES {
                guard.flush_if_much(connection).await?;
            }
        }
        let more = match &self.source {
            Source::Stored { rows, next } => *next < rows.rows.len(),
            Source::Values(values) => values.len() > 0,
            Source::Batches { .. } => true,
        };
        // PostgreSQL suspends a portal that has reached its limit, whether or not there is more.
        Ok((sent, more || limit != u64::MAX))
    }
}

impl ValueWriter {
    pub(super) fn new(types: Vec<SqlType>, binary: Vec<bool>, session: &SessionState) -> Self {
        let names = session.object_names(&types);
        Self {
            has_rows: types.iter().any(|ty| ty.scalar.is_row()),
            types,
            binary,
            settings: *session.settings.format(),
            names,
            transcoder: Transcoder::of(session),
        }
    }

    /// Writes rows, under the statement's limits if that may take long.
    fn limited<T>(
        &self,
        guard: &Guard,
        put: impl FnOnce() -> Result<T, Report>,
    ) -> Result<T, Failure> {
        if self.has_rows { guard.compute(put) } else { Ok(put()?) }
    }

    fn put_row(
        &self,
        connection: &mut Connection,
        body: impl FnOnce(&mut Vec<u8>) -> Result<(), Report>,
    ) -> Result<(), Report> {
        connection.try_put_raw(b'D', |out| {
            out.extend_from_slice(
                &u16::try_from(self.types.len()).unwrap_or(u16::MAX).to_be_bytes(),
            );
            let start = out.len();
            body(out)?;
            let Some(transcoder) = &self.transcoder else { return Ok(()) };
            let forms =
                self.types.iter().zip(&self.binary).map(|(ty, is_binary)| is_binary.then_some(*ty));
            Ok(transcoder.encode_row(&out.split_off(start), forms, out)?)
        })
    }

    /// Converts the binary value at the end of `out`, from `start` on, to the client's encoding.
    pub(super) fn encode_binary(
        &self,
        column: usize,
        start: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Report> {
        let Some(transcoder) = self.transcoder.as_ref().filter(|_| self.binary[column]) else {
            return Ok(());
        };
        Ok(transcoder.encode(&out.split_off(start), self.types[column], out)?)
    }

    fn put_stored(
        &self,
        connection: &mut Connection,
        rows: &StoredRows,
        row: &[u8],
    ) -> Result<(), Report> {
        // A row's columns are read in their order in the row; the result may show them in another.
        let rows = &*rows.columns;
        let last = rows.outputs.iter().max().map_or(0, |c| c + 1);
        let mut reader = RowReader::new(row).map_err(|e| e.report())?;
        let mut fields: smallvec::SmallVec<Option<Field<'_>>, 16> = smallvec::SmallVec::new();
        for ty in &rows.types[..last] {
            fields.push(reader.next_field(*ty).map_err(|e| e.report())?);
        }
        self.put_row(connection, |out| {
            for (column, &stored) in rows.outputs.iter().enumerate() {
                match &fields[stored] {
                    Some(field) => self.field(field, column, out),
                    None => {
                        self.datum(rows.missing.get(stored).unwrap_or(&Datum::Null), column, out)
                    }
                }
            }
            Ok(())
        })
    }

    fn put_values(&self, connection: &mut Connection, row: &[Datum]) -> Result<(), Report> {
        self.put_row(connection, |out| {
            for (column, value) in row.iter().enumerate() {
                self.datum(value, column, out);
            }
            Ok(())
        })
    }

    /// Writes rows of a batch until there is much to send; answers how many.
    fn put_batch(
        &self,
        connection: &mut Connection,
        batch: &RecordBatch,
        from: usize,
        rows: usize,
    ) -> Result<usize, Report> {
        let nulls: smallvec::SmallVec<_, 16> =
            batch.columns().iter().map(|array| array.nulls()).collect();
        for row in from..from + rows {
            self.put_row(connection, |out| {
                for (column, (array, nulls)) in batch.columns().iter().zip(&nulls).enumerate() {
                    if nulls.is_some_and(|nulls| nulls.is_null(row)) {
                        out.extend_from_slice(&NULL_LENGTH);
                    } else {
                        Self::with_length(out, |out| self.write_cell(array, row, column, out))?;
                    }
                }
                Ok(())
            })?;
            if connection.pending() >= FLUSH_BYTES {
                return Ok(row + 1 - from);
            }
        }
        Ok(rows)
    }

    #[inline]
    fn with_length<T>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        let written = write(out);
        // A row can show one large value any number of times.
        if out.len() > OUTPUT_BYTES_MAX {
            interrupt::end(Interrupted::TooLarge);
        } else if !headroom::note(out.len() - start) {
            interrupt::end(Interrupted::OutOfMemory);
        }
        let length = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX);
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
        written
    }

    fn field(&self, field: &Field<'_>, column: usize, out: &mut Vec<u8>) {
        if matches!(field, Field::Null) {
            return out.extend_from_slice(&NULL_LENGTH);
        }
        Self::with_length(out, |out| self.write_field(field, self.types[column], column, out));
    }

    fn write_field(&self, field: &Field<'_>, ty: SqlType, column: usize, out: &mut Vec<u8>) {
        if self.binary[column] {
            binary::write_field(field, ty, out);
        } else {
            self.with_names(|| text_output::write_field(field, ty, &self.settings, out));
        }
    }

    fn with_names(&self, write: impl FnOnce()) {
        if self.names.is_some() { object_names::with(self.names.clone(), write) } else { write() }
    }

    fn datum(&self, value: &Datum, column: usize, out: &mut Vec<u8>) {
        if value.is_null() {
            return out.extend_from_slice(&NULL_LENGTH);
        }
        Self::with_length(out, |out| self.write_datum(value, column, out));
    }

    fn write_datum(&self, value: &Datum, column: usize, out: &mut Vec<u8>) {
        let ty = self.types[column];
        // An integer is printed much faster than a decimal of any size.
        if let Datum::Numeric(number) = value
            && let Some((_, scale)) = ty.numeric_precision_scale().filter(|_| ty.is_decimal128())
            && let Some(unscaled) =
                i8::try_from(scale).ok().and_then(|scale| number.to_unscaled(scale))
        {
            return self.write_field(&Field::Unscaled(unscaled), ty, column, out);
        }
        if self.binary[column] {
            binary::write(value, self.types[column], out);
        } else {
            self.with_names(|| text_output::write(value, self.types[column], &self.settings, out));
        }
    }

    /// Appends the form of a value that is not NULL, without its length.
    pub(super) fn write_cell(
        &self,
        array: &ArrayRef,
        row: usize,
        column: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Report> {
        match cell_field(array.as_ref(), row, self.types[column]) {
            Some((field, ty)) => self.write_field(&field, ty, column, out),
            None => {
                let value = columns::cell(array.as_ref(), row, self.types[column])
                    .map_err(|e| e.report())?;
                self.write_datum(&value, column, out);
            }
        }
        Ok(())
    }
}
