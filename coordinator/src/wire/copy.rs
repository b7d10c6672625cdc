//! The data of COPY: chunks from the client or a file into a table, rows of a query to the client
//! or a file.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use common::error::Report;
use common::sqlstate::SqlState;
use compiler::bound::OutputColumn;
use executor::copy::copy_in::CopyIn;
use executor::copy::copy_out::CopyOut;
use executor::copy::files;
use executor::session::SessionState;
use futures::StreamExt;
use pgwire::messages::copy::{CopyDone, CopyInResponse, CopyOutResponse};
use pgwire::messages::extendedquery;
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use types::copy::{CopyFormat, CopyOptions, CopyWriter};
use types::text::encodings::Charset;

use crate::wire::client::Client;
use crate::wire::connection::{ConnectionError, FLUSH_BYTES};
use crate::wire::extended::SYNC;
use crate::wire::guard::{Failure, Guard, shut_down};
use crate::wire::messages::Incoming;
use crate::wire::rows::ValueWriter;

/// What is read from a file or written to one at a time.
const FILE_CHUNK_BYTES: usize = 256 << 10;

/// Overall format, number of columns and their formats, as the messages that begin a COPY report
/// them.
fn shape(format: CopyFormat, columns: usize) -> (i8, i16, Vec<i16>) {
    let code = i8::from(format == CopyFormat::Binary);
    let count = i16::try_from(columns).unwrap_or(i16::MAX);
    (code, count, vec![i16::from(code); columns])
}

/// Rows as the data of a COPY.
struct Data {
    values: ValueWriter,
    writer: CopyWriter,
    /// Of whole lines. Binary data has the client's encoding in its values.
    encoding: Charset,
    scratch: Vec<u8>,
    spans: Vec<Option<Range<usize>>>,
    /// Of all lines so far.
    bytes: u64,
}

impl Data {
    fn new(options: CopyOptions, columns: &[OutputColumn], session: &SessionState) -> Self {
        let is_binary = options.format == CopyFormat::Binary;
        let values = ValueWriter::new(
            columns.iter().map(|c| c.ty).collect(),
            vec![is_binary; columns.len()],
            session,
        );
        let encoding = if is_binary { Charset::UTF8 } else { options.encoding };
        Self {
            values,
            writer: CopyWriter::new(options),
            encoding,
            scratch: Vec::new(),
            spans: Vec::new(),
            bytes: 0,
        }
    }

    fn header(&mut self, columns: &[OutputColumn]) -> Result<Vec<u8>, Report> {
        let mut header = Vec::new();
        self.writer.header(columns.iter().map(|c| c.name.as_str()), &mut header);
        self.encode(0, &mut header)?;
        Ok(header)
    }

    /// Converts and counts the line at the end of `out`.
    fn encode(&mut self, start: usize, out: &mut Vec<u8>) -> Result<(), Report> {
        if self.encoding.converts() {
            self.encoding.encode(&out.split_off(start), out)?;
        }
        self.bytes += (out.len() - start) as u64;
        Ok(())
    }

    fn row(&mut self, batch: &RecordBatch, row: usize, out: &mut Vec<u8>) -> Result<(), Report> {
        self.scratch.clear();
        self.spans.clear();
        for (column, array) in batch.columns().iter().enumerate() {
            let start = self.scratch.len();
            if array.is_null(row) {
                self.spans.push(None);
                continue;
            }
            self.values.write_cell(array, row, column, &mut self.scratch)?;
            self.values.encode_binary(column, start, &mut self.scratch)?;
            self.spans.push(Some(start..self.scratch.len()));
        }
        let fields = self.spans.iter().map(|span| span.clone().map(|s| &self.scratch[s]));
        let start = out.len();
        self.writer.row(fields, out);
        self.encode(start, out)
    }
}

impl Client {
    /// COPY … FROM STDIN.
    pub(super) async fn copy_in(&mut self, mut copy: CopyIn) -> Result<(), Failure> {
        let is_extended = std::mem::take(&mut self.executes_copy);
        if let Some(path) = copy.file.take() {
            return Box::pin(self.copy_from_file(copy, &path)).await;
        }
        let (format, count, formats) = shape(copy.format(), copy.columns());
        self.connection.put(&PgWireBackendMessage::CopyInResponse(CopyInResponse::new(
            format, count, formats,
        )));
        self.connection.flush().await?;
        let guard = Guard::new(&self.session, true);
        loop {
            match self.next_of_copy().await? {
                Some(PgWireFrontendMessage::CopyData(data)) => {
                    guard
                        .run(&mut self.connection, copy.push(&mut self.session, &data.data))
                        .await?;
                }
                Some(PgWireFrontendMessage::CopyDone(_)) => break,
                Some(PgWireFrontendMessage::CopyFail(failure)) => {
                    return Err(Report::new(
                        SqlState::QUERY_CANCELED,
                        format!("COPY from stdin failed: {}", failure.message),
                    )
                    .into());
                }
                Some(PgWireFrontendMessage::Flush(_) | PgWireFrontendMessage::Sync(_)) => {}
                _ => {
                    return Err(ConnectionError::violation(
                        "unexpected message type during COPY from stdin",
                    )
                    .into());
                }
            }
        }
        let count = guard.run(&mut self.connection, copy.finish(&mut self.session)).await?;
        // Some drivers take the tag for success, and never read an error that follows it.
        if is_extended && self.connection.next_is(SYNC) {
            self.commit_implicit_block().await?;
        }
        self.complete(Some(format!("COPY {count}")));
        Ok(())
    }

    async fn copy_from_file(&mut self, mut copy: CopyIn, path: &Path) -> Result<(), Failure> {
        let mut file = files::open(path).await?;
        let bytes = file.metadata().await.map_or(0, |metadata| metadata.len());
        copy.progress.update(|shown| shown.bytes_total = bytes);
        let guard = Guard::new(&self.session, true);
        let mut chunk = vec![0; FILE_CHUNK_BYTES];
        loop {
            let failed = |error: std::io::Error| {
                files::failed(&error, &format!("could not read file \"{}\"", path.display()))
            };
            match file.read(&mut chunk).await.map_err(failed)? {
                0 => break,
                length => {
                    guard
                        .run(&mut self.connection, copy.push(&mut self.session, &chunk[..length]))
                        .await?
                }
            }
        }
        let count = guard.run(&mut self.connection, copy.finish(&mut self.session)).await?;
        self.complete(Some(format!("COPY {count}")));
        Ok(())
    }

    /// `None` for a message that runs a statement.
    async fn next_of_copy(&mut self) -> Result<Option<PgWireFrontendMessage>, Failure> {
        let cancelled = Arc::clone(&self.session.connected.statement.lock());
        let message = tokio::select! {
            biased;
            message = self.connection.receive() => message?,
            () = self.session.connected.connection.raised() => {
                    return Err(ConnectionError::Fatal(shut_down()).into());
                }
            () = cancelled.raised() => {
                let text = "canceling statement due to user request";
                    return Err(Report::new(SqlState::QUERY_CANCELED, text).into());
            }
        };
        match message.ok_or_else(|| std::io::Error::from(std::io::ErrorKind::UnexpectedEof))? {
            Incoming::Message(message) => Ok(Some(*message)),
            Incoming::Sync => Ok(Some(PgWireFrontendMessage::Sync(extendedquery::Sync::new()))),
            Incoming::Bind(_) | Incoming::Describe(_) | Incoming::Execute(_) => Ok(None),
            Incoming::Refused { report, .. } => Err(Failure::Statement(report)),
        }
    }

    /// COPY … TO STDOUT.
    pub(super) async fn copy_out(&mut self, mut copy: CopyOut) -> Result<(), Failure> {
        if let Some(path) = copy.file.take() {
            return self.copy_to_file(copy, &path).await;
        }
        let CopyOut { options, columns, mut rows, progress, .. } = copy;
        let (format, count, formats) = shape(options.format, columns.len());
        self.connection.put(&PgWireBackendMessage::CopyOutResponse(CopyOutResponse::new(
            format, count, formats,
        )));
        let guard = Guard::new(&self.session, false);
        let is_binary = options.format == CopyFormat::Binary;
        let mut data = Data::new(options, &columns, &self.session);
        let mut header = data.header(&columns)?;
        if !is_binary && !header.is_empty() {
            self.connection.put_raw(b'd', |out| out.append(&mut header));
        }
        let mut count = 0_u64;
        while let Some(batch) =
            guard.run(&mut self.connection, async { rows.next().await.transpose() }).await?
        {
            for row in 0..batch.num_rows() {
                // The binary header goes out with the first row, as PostgreSQL's does: drivers read
                // each message as one row.
                self.connection.try_put_raw(b'd', |out| {
                    out.append(&mut header);
                    data.row(&batch, row, out)
                })?;
                count += 1;
                if self.connection.pending() >= FLUSH_BYTES {
                    progress.update(|shown| (shown.rows, shown.bytes) = (count, data.bytes));
                    guard.flush_if_much(&mut self.connection).await?;
                }
            }
            progress.update(|shown| (shown.rows, shown.bytes) = (count, data.bytes));
        }
        if is_binary {
            self.connection.put_raw(b'd', |out| {
                out.append(&mut header);
                data.writer.trailer(out);
            });
        }
        self.connection.put(&PgWireBackendMessage::CopyDone(CopyDone::new()));
        self.complete(Some(format!("COPY {count}")));
        Ok(())
    }

    async fn copy_to_file(&mut self, copy: CopyOut, path: &Path) -> Result<(), Failure> {
        let CopyOut { options, columns, mut rows, progress, .. } = copy;
        let failed = |error: std::io::Error| {
            files::failed(&error, &format!("could not write to file \"{}\"", path.display()))
        };
        let mut file = files::create(path).await?;
        let guard = Guard::new(&self.session, false);
        let mut data = Data::new(options, &columns, &self.session);
        let (mut count, mut out) = (0_u64, data.header(&columns)?);
        while let Some(batch) =
            guard.run(&mut self.connection, async { rows.next().await.transpose() }).await?
        {
            for row in 0..batch.num_rows() {
                data.row(&batch, row, &mut out)?;
                if out.len() >= FILE_CHUNK_BYTES {
                    file.write_all(&out).await.map_err(failed)?;
                    out.clear();
                }
            }
            count += batch.num_rows() as u64;
            progress.update(|shown| (shown.rows, shown.bytes) = (count, data.bytes));
        }
        data.writer.trailer(&mut out);
        file.write_all(&out).await.map_err(failed)?;
        file.flush().await.map_err(failed)?;
        self.complete(Some(format!("COPY {count}")));
        Ok(())
    }
}
