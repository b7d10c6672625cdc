//! A client's socket: whole messages in, a buffer of messages out.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use common::error::{Report, Severity};
use common::sqlstate::SqlState;
use pgwire::messages::response::SslResponse;
use pgwire::messages::{DecodeContext, PgWireBackendMessage};
use schema::settings::Keepalive;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use types::text::encodings::Charset;

use crate::wire::messages::{Incoming, decode, fields, take_usual};
use crate::wire::socket::{Hangup, Socket};
use crate::wire::tls::{Handshake, Tls};

/// Output that is flushed although nothing asks for it.
pub(super) const FLUSH_BYTES: usize = 64 << 10;
/// What is read at once, and kept for a connection that is idle.
const READ_BYTES: usize = 8 << 10;
/// Capacity of the output that is kept.
const KEPT_BYTES: usize = 2 * FLUSH_BYTES;
/// What is read ahead while a statement runs, to notice a client that goes. More would open the
/// socket's window, and a client with a long pipeline would send all of it before it learns of an
/// error.
const READ_AHEAD_BYTES_MAX: usize = 64 << 10;
/// The longest message of the kinds that carry statements or data, as in PostgreSQL.
const LONG_MESSAGE_BYTES_MAX: usize = 0x3fff_ffff;
/// The longest message of all other kinds, as in PostgreSQL.
const SHORT_MESSAGE_BYTES_MAX: usize = 10_000;
/// Kind and length before each message's body.
pub(super) const HEADER_BYTES: usize = 5;
/// How long a client that does not read may hold up the end of its connection.
const FAREWELL_WAIT: Duration = Duration::from_secs(5);

/// Why a connection cannot go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The error is sent to the client, and the connection ends.
    #[error("{0}")]
    Fatal(Report),
}

impl ConnectionError {
    pub(super) fn malformed() -> Self {
        Self::violation("invalid message format")
    }

    pub(super) fn violation(message: impl Into<String>) -> Self {
        Self::Fatal(Report::new(SqlState::PROTOCOL_VIOLATION, message))
    }
}

impl From<Report> for ConnectionError {
    fn from(report: Report) -> Self {
        Self::Fatal(report)
    }
}

/// Whether a client with this `client_min_messages` wants a notice.
pub(super) fn is_wanted(severity: Severity, client_min_messages: &str) -> bool {
    let least = match client_min_messages {
        "error" => Severity::Info,
        "warning" => Severity::Warning,
        "log" => Severity::Log,
        level if level.starts_with("debug") => Severity::Debug,
        _ => Severity::Notice,
    };
    severity >= least
}

/// A position in a connection's output.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutputMark {
    flushes: u64,
    length: usize,
}

/// A client's socket.
#[derive(Debug)]
pub(super) struct Connection {
    socket: Socket,
    /// The socket itself, or TLS over it.
    stream: Either<Socket, Box<TlsStream<Socket>>>,
    /// Of the texts in messages.
    encoding: Charset,
    keepalive: Keepalive,
    input: BytesMut,
    output: Vec<u8>,
    /// Where in the output a message begins that is being written.
    unfinished: Option<usize>,
    /// So much of the output has been sent.
    sent: usize,
    /// How often sending has begun.
    flushes: u64,
    scratch: BytesMut,
    decoding: DecodeContext,
    /// The client expects an answer: flush before waiting for its next message.
    flush_due: bool,
    ended: bool,
}

impl Connection {
    pub(super) fn new(socket: Socket) -> Self {
        let mut decoding = DecodeContext::default();
        decoding.awaiting_frontend_ssl = false;
        decoding.awaiting_frontend_startup = false;
        Self {
            stream: Either::Left(socket.clone()),
            socket,
            encoding: Charset::UTF8,
            keepalive: Keepalive::default(),
            input: BytesMut::new(),
            output: Vec::new(),
            unfinished: None,
            sent: 0,
            flushes: 0,
            scratch: BytesMut::new(),
            decoding,
            flush_due: false,
            ended: false,
        }
    }

    pub(super) fn socket(&self) -> &Socket {
        &self.socket
    }

    /// The client's address and port, for the log.
    pub(super) fn client_name(&self) -> String {
        let [client, _] = self.socket.ends();
        if client.is_empty() { "[local]".to_owned() } else { client }
    }

    /// For threads that compute a statement's result.
    pub(super) fn hangup(&self) -> Hangup {
        self.socket.hangup()
    }

    /// Accepts an SSLRequest, and shakes hands.
    pub(super) async fn start_tls(&mut self, tls: &Tls) -> Result<Handshake, ConnectionError> {
        // These bytes came in the clear, perhaps from a third party, and would later pass for
        // encrypted ones.
        if !self.input.is_empty() {
            return Err(ConnectionError::violation("received unencrypted data after SSL request"));
        }
        self.put(&PgWireBackendMessage::SslResponse(SslResponse::Accept));
        self.flush().await?;
        self.shake_hands(tls, false).await
    }

    /// `is_direct`: no SSLRequest has come before.
    pub(super) async fn shake_hands(
        &mut self,
        tls: &Tls,
        is_direct: bool,
    ) -> Result<Handshake, ConnectionError> {
        let (stream, handshake) =
            tls.accept(self.socket.clone(), is_direct).await.inspect_err(|error| {
                // A health check leaves without a word.
                if error.kind() == io::ErrorKind::InvalidData {
                    tracing::warn!(client = self.client_name(), %error, "TLS handshake failed");
                }
            })?;
        self.stream = Either::Right(stream);
        Ok(handshake)
    }

    /// Of the messages from here on, in both directions.
    pub(super) fn set_encoding(&mut self, encoding: Charset) {
        self.encoding = encoding;
    }

    pub(super) fn set_keepalive(&mut self, keepalive: Keepalive) {
        if std::mem::replace(&mut self.keepalive, keepalive) != keepalive
            && let Err(error) = self.socket.set_keepalive(keepalive)
        {
            tracing::warn!(
                client = self.client_name(),
                %error,
                "the system refuses a session's TCP keepalive settings"
            );
        }
    }

    /// The next message; `None` when the client has closed the connection. What is due is flushed
    /// before it waits. May be dropped and called again.
    pub(super) async fn receive(&mut self) -> Result<Option<Incoming>, ConnectionError> {
        loop {
            if let Some(message) = self.received()? {
                return Ok(Some(message));
            }
            if self.flush_due {
                self.flush().await?;
            }
            if self.ended || !self.read().await? {
                return if self.input.is_empty() {
                    Ok(None)
                } else {
                    Err(io::Error::from(io::ErrorKind::UnexpectedEof).into())
                };
            }
        }
    }

    /// The next message, if it has arrived.
    #[inline]
    pub(super) fn received(&mut self) -> Result<Option<Incoming>, ConnectionError> {
        if self.input.is_empty() {
            return Ok(None);
        }
        if let Some(usual) = take_usual(&mut self.input) {
            return Ok(Some(usual));
        }
        self.next_frame()?.map(|frame| decode(frame, &self.decoding, self.encoding)).transpose()
    }

    /// The first packet of a connection, which has no kind: its bytes after the length.
    pub(super) async fn receive_startup(&mut self) -> Result<Option<BytesMut>, ConnectionError> {
        loop {
            if let Some(length) =
                self.input.first_chunk().map(|bytes| u32::from_be_bytes(*bytes) as usize)
            {
                if !(8..=SHORT_MESSAGE_BYTES_MAX).contains(&length) {
                    return Err(ConnectionError::violation("invalid length of startup packet"));
                }
                if self.input.len() >= length {
                    return Ok(Some(self.input.split_to(length)));
                }
            }
            if !self.read().await? {
                return Ok(None);
            }
        }
    }

    /// The body of the answer to an authentication request. Any other kind is refused at its first
    /// byte, so no long message is ever buffered.
    pub(super) async fn receive_password(&mut self) -> Result<BytesMut, ConnectionError> {
        loop {
            match self.input.first() {
                None | Some(b'p') => {}
                Some(b'X') => break,
                Some(other) => {
                    return Err(ConnectionError::violation(format!(
                        "expected password response, got message type {other}"
                    )));
                }
            }
            if let Some(mut frame) = self.next_frame()? {
                return Ok(frame.split_off(HEADER_BYTES));
            }
            if !self.read().await? {
                break;
            }
        }
        // psql leaves like this to ask its user for the password.
        Err(io::Error::from(io::ErrorKind::UnexpectedEof).into())
    }

    async fn read(&mut self) -> io::Result<bool> {
        self.input.reserve(READ_BYTES);
        let count = self.stream.read_buf(&mut self.input).await?;
        self.ended = count == 0;
        Ok(count > 0)
    }

    /// Comes back when the client has closed the connection. Reads ahead, within a limit.
    pub(super) async fn closed(&mut self) {
        while self.input.len() < READ_AHEAD_BYTES_MAX && !self.ended {
            if self.read().await.is_err() {
                self.ended = true;
            }
        }
        if !self.ended {
            std::future::pending::<()>().await;
        }
    }

    fn next_frame(&mut self) -> Result<Option<BytesMut>, ConnectionError> {
        let Some(header) = self.input.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let kind = header[0];
        let length = u32::from_be_bytes([header[1], header[2], header[3], header[4]]) as usize;
        let longest = match kind {
            b'Q' | b'P' | b'B' | b'd' | b'F' => LONG_MESSAGE_BYTES_MAX,
            b'D' | b'E' | b'C' | b'H' | b'S' | b'X' | b'c' | b'f' | b'p' => SHORT_MESSAGE_BYTES_MAX,
            other => {
                return Err(ConnectionError::violation(format!(
                    "invalid frontend message type {other}"
                )));
            }
        };
        if !(4..=longest).contains(&length) {
            return Err(ConnectionError::violation("invalid message length"));
        }
        if self.input.len() <= length {
            return Ok(None);
        }
        Ok(Some(self.input.split_to(1 + length)))
    }

    /// Whether the next message has arrived and is of this kind.
    pub(super) fn next_is(&self, kind: u8) -> bool {
        self.input.first() == Some(&kind)
    }

    /// Adds a message to the output whose texts, if it has any, are ASCII.
    pub(super) fn put(&mut self, message: &PgWireBackendMessage) {
        self.scratch.clear();
        match message.encode(&mut self.scratch) {
            Ok(()) => self.output.extend_from_slice(&self.scratch),
            Err(error) => tracing::error!(%error, "a message could not be encoded"),
        }
    }

    /// Adds a CommandComplete: a tag, and after it a count of rows.
    pub(super) fn put_tag(&mut self, tag: &str, rows: Option<u64>) {
        self.put_raw(b'C', |out| {
            out.extend_from_slice(tag.as_bytes());
            if let Some(rows) = rows {
                out.push(b' ');
                out.extend_from_slice(itoa::Buffer::new().format(rows).as_bytes());
            }
            out.push(0);
        });
    }

    /// Adds an error. As in PostgreSQL, one that the client's encoding cannot express becomes the
    /// error of that.
    pub(super) fn put_error(&mut self, report: &Report) {
        let own = fields(report, "ERROR");
        let lost = own
            .iter()
            .find_map(|(_, text)| self.encoding.encode(text.as_bytes(), &mut Vec::new()).err());
        self.put_fields(b'E', &lost.map_or(own, |lost| fields(&lost.into(), "ERROR")));
    }

    /// Adds a notice.
    pub(super) fn put_notice(&mut self, report: &Report) {
        self.put_fields(b'N', &fields(report, report.notice_severity().word()));
    }

    fn put_fields(&mut self, kind: u8, fields: &[(u8, String)]) {
        let encoding = self.encoding;
        self.put_raw(kind, |out| {
            for (code, text) in fields {
                out.push(*code);
                put_text(encoding, text, out);
            }
            out.push(0);
        });
    }

    /// Adds a message that is some bytes and then texts: ParameterStatus, NotificationResponse.
    pub(super) fn put_texts(&mut self, kind: u8, head: &[u8], texts: [&str; 2]) {
        let encoding = self.encoding;
        self.put_raw(kind, |out| {
            out.extend_from_slice(head);
            texts.iter().for_each(|text| put_text(encoding, text, out));
        });
    }

    pub(super) fn encoding(&self) -> Charset {
        self.encoding
    }

    /// Adds a message that is encoded here: `body` appends its body.
    pub(super) fn put_raw(&mut self, kind: u8, body: impl FnOnce(&mut Vec<u8>)) {
        let start = self.output.len();
        self.unfinished = Some(start);
        self.output.extend_from_slice(&[kind, 0, 0, 0, 0]);
        body(&mut self.output);
        let length = u32::try_from(self.output.len() - start - 1).unwrap_or(u32::MAX);
        self.output[start + 1..start + HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
        self.unfinished = None;
    }

    /// As [`Self::put_raw`], but a message whose body fails is left out.
    pub(super) fn try_put_raw(
        &mut self,
        kind: u8,
        body: impl FnOnce(&mut Vec<u8>) -> Result<(), Report>,
    ) -> Result<(), Report> {
        let start = self.output.len();
        let mut result = Ok(());
        self.put_raw(kind, |out| result = body(out));
        result.inspect_err(|_| self.output.truncate(start))
    }

    /// Discards a message whose body a panic left incomplete.
    pub(super) fn discard_unfinished(&mut self) {
        if let Some(start) = self.unfinished.take() {
            self.output.truncate(start);
        }
    }

    /// The end of the output.
    pub(super) fn mark(&self) -> OutputMark {
        OutputMark { flushes: self.flushes, length: self.output.len() }
    }

    /// Whether the client can have seen nothing that was added since.
    pub(super) fn is_unsent_since(&self, mark: OutputMark) -> bool {
        self.flushes == mark.flushes
    }

    /// Takes back what was added since, which must be unsent.
    pub(super) fn take_back(&mut self, mark: OutputMark) {
        debug_assert!(self.is_unsent_since(mark));
        self.output.truncate(mark.length);
    }

    /// Bytes that wait to be sent.
    pub(super) fn pending(&self) -> usize {
        self.output.len()
    }

    /// The output goes out before the next wait for the client.
    pub(super) fn flush_soon(&mut self) {
        self.flush_due = true;
    }

    /// Sends the output. May be dropped and called again.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.flushes += 1;
        while self.sent < self.output.len() {
            match self.stream.write(&self.output[self.sent..]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.sent += count,
            }
        }
        self.stream.flush().await?;
        self.output.clear();
        self.output.shrink_to(KEPT_BYTES);
        (self.sent, self.flush_due) = (0, false);
        Ok(())
    }

    /// Sends the output when it is much.
    pub(super) async fn flush_if_much(&mut self) -> io::Result<()> {
        if self.output.len() >= FLUSH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// The last words of a connection.
    pub(super) async fn farewell(&mut self, report: &Report) -> io::Result<()> {
        self.put_fields(b'E', &fields(report, "FATAL"));
        let sending = async {
            self.flush().await?;
            self.stream.shutdown().await
        };
        tokio::time::timeout(FAREWELL_WAIT, sending).await?
    }
}

/// Appends a text and its end. A character that the client's encoding lacks becomes a question
/// mark.
fn put_text(encoding: Charset, text: &str, out: &mut Vec<u8>) {
    encoding.encode_lossy(text, out);
    out.push(0);
}
