//! A blocking client that gives everything that the server says: types of columns, command tags,
//! all fields of errors, notices. Other clients hide some of it.

pub mod psql;
pub mod raw;

use std::fmt;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::{
    CLOSE_COMPLETE_TAG, DataRowBody, ErrorFields, Header, Message, NotificationResponseBody,
    READY_FOR_QUERY_TAG,
};
use postgres_protocol::message::frontend;

/// How long one statement may take.
pub(crate) const STATEMENT_LIMIT: Duration = Duration::from_secs(30);
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
const USER: &str = "postgres";
/// The command tag of an Execute message that has reached its limit of rows.
const SUSPENDED: &str = "SUSPENDED";

/// Where a server listens, and one of its databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub port: u16,
    pub database: String,
    /// The value of `partita.executor` that clients connect with.
    pub executor: Option<&'static str>,
}

impl Address {
    /// As libpq takes it.
    pub fn dsn(&self) -> String {
        format!("host=127.0.0.1 port={} user={USER} dbname={}", self.port, self.database)
    }
}

/// The executor that `PARTITA_TEST_EXECUTOR` forces on the logic tests.
pub fn forced_executor() -> Option<&'static str> {
    let asked = std::env::var("PARTITA_TEST_EXECUTOR").ok()?;
    Some(
        ["auto", "row", "batch"]
            .into_iter()
            .find(|name| *name == asked)
            .expect("PARTITA_TEST_EXECUTOR is auto, row or batch"),
    )
}

/// What a server says of an error or a notice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub severity: String,
    pub code: String,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    pub position: Option<u32>,
    pub context: Option<String>,
    pub schema: Option<String>,
    pub table: Option<String>,
    pub column: Option<String>,
    pub constraint: Option<String>,
}

impl Report {
    /// Reads the fields of a message.
    pub(crate) fn read(mut fields: ErrorFields<'_>) -> std::io::Result<Self> {
        let mut report = Self::default();
        while let Some(field) = fields.next()? {
            let value = String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                b'V' => report.severity = value,
                b'C' => report.code = value,
                b'M' => report.message = value,
                b'D' => report.detail = Some(value),
                b'H' => report.hint = Some(value),
                b'P' => report.position = value.parse().ok(),
                b'W' => report.context = Some(value),
                b's' => report.schema = Some(value),
                b't' => report.table = Some(value),
                b'c' => report.column = Some(value),
                b'n' => report.constraint = Some(value),
                _ => {}
            }
        }
        Ok(report)
    }
}

/// Code and message, then detail and hint, if there are any, each in its line.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)?;
        if let Some(detail) = &self.detail {
            write!(f, "\nDETAIL: {detail}")?;
        }
        if let Some(hint) = &self.hint {
            write!(f, "\nHINT: {hint}")?;
        }
        Ok(())
    }
}

/// Why a statement has no answer.
#[derive(Debug)]
pub enum ClientError {
    /// The server says so.
    Server(Box<Report>),
    /// The connection is gone, or what came is no message.
    Connection(std::io::Error),
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server(report) => report.fmt(f),
            Self::Connection(error) => write!(f, "connection: {error}"),
        }
    }
}

impl std::error::Error for ClientError {}

impl From<std::io::Error> for ClientError {
    fn from(error: std::io::Error) -> Self {
        Self::Connection(error)
    }
}

/// A column of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub type_oid: u32,
}

/// The answer to one statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// `None`: a statement that gives no rows.
    pub columns: Option<Vec<Column>>,
    pub rows: Vec<Vec<Option<String>>>,
    pub tag: String,
}

impl Answer {
    /// The row count in the command tag.
    pub fn count(&self) -> u64 {
        self.tag.rsplit(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0)
    }
}

/// A message sent by NOTIFY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    pub pid: i32,
    pub channel: String,
    pub payload: String,
}

impl Notification {
    fn read(body: &NotificationResponseBody) -> std::io::Result<Self> {
        Ok(Self {
            pid: body.process_id(),
            channel: body.channel()?.to_owned(),
            payload: body.message()?.to_owned(),
        })
    }
}

/// A connection.
#[derive(Debug)]
pub struct Client {
    stream: TcpStream,
    received: BytesMut,
    notices: Vec<Report>,
    notifications: Vec<Notification>,
    /// `I`, `T` or `E`: outside of a transaction, in one, in a failed one.
    status: u8,
    /// What a cancel request names.
    key: (i32, i32),
    /// Whether the CloseComplete that [`Self::begin_messages`] has asked for is still to come.
    awaits_close: bool,
    last_tag: String,
}

impl Client {
    /// Connects, as user postgres, without a password.
    pub fn connect(address: &Address) -> Result<Self, ClientError> {
        Self::connect_as(address, USER)
    }

    /// The same as another role.
    pub fn connect_as(address: &Address, user: &str) -> Result<Self, ClientError> {
        let stream =
            TcpStream::connect_timeout(&([127, 0, 0, 1], address.port).into(), CONNECT_LIMIT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(STATEMENT_LIMIT))?;
        stream.set_write_timeout(Some(STATEMENT_LIMIT))?;
        let received = BytesMut::with_capacity(8 << 10);
        let mut client = Self {
            stream,
            received,
            notices: Vec::new(),
            notifications: Vec::new(),
            status: b'I',
            key: (0, 0),
            awaits_close: false,
            last_tag: String::new(),
        };
        let mut message = BytesMut::new();
        let parameters = [
            ("user", user),
            ("database", &address.database),
            ("application_name", "tests"),
            ("client_encoding", "UTF8"),
        ];
        // The tables of tests are small. With the batch executor their joins are ordered and
        // exchanged all the same.
        let joins = address
            .executor
            .filter(|name| *name == "batch")
            .map(|_| ("partita.large_join_rows", "0"));
        let options =
            std::env::var("PARTITA_TEST_OPTIONS").ok().filter(|_| address.executor.is_some());
        let forced = options.as_deref().map(|options| ("options", options));
        frontend::startup_message(
            parameters
                .into_iter()
                .chain(address.executor.map(|name| ("partita.executor", name)))
                .chain(joins)
                .chain(forced),
            &mut message,
        )?;
        client.stream.write_all(&message)?;
        client.answers()?;
        Ok(client)
    }

    /// What a cancel request for this connection names: its number, and its secret.
    pub fn backend_key(&self) -> (i32, i32) {
        self.key
    }

    /// Sends a cancel request.
    pub fn cancel(address: &Address, key: (i32, i32)) -> Result<(), ClientError> {
        let mut stream =
            TcpStream::connect_timeout(&([127, 0, 0, 1], address.port).into(), CONNECT_LIMIT)?;
        let mut message = BytesMut::new();
        frontend::cancel_request(key.0, key.1, &mut message);
        stream.write_all(&message)?;
        // The server closes the connection once it has done what is to do.
        _ = stream.read(&mut [0])?;
        Ok(())
    }

    /// Sends a text and gives the answer to its last statement.
    pub fn execute(&mut self, sql: &str) -> Result<Answer, ClientError> {
        Ok(self.execute_all(sql)?.pop().unwrap_or_default())
    }

    /// Sends a text of several statements and gives the answer to each.
    pub fn execute_all(&mut self, sql: &str) -> Result<Vec<Answer>, ClientError> {
        self.begin(sql, None)?;
        self.answers()
    }

    /// Runs a COPY FROM STDIN with these rows.
    pub fn copy_in(&mut self, sql: &str, rows: &str) -> Result<Answer, ClientError> {
        self.begin(sql, Some(rows))?;
        Ok(self.answers()?.pop().unwrap_or_default())
    }

    /// Sends a text, with the rows of its COPY FROM STDIN, and does not wait for the answer.
    pub(crate) fn begin(&mut self, sql: &str, rows: Option<&str>) -> std::io::Result<()> {
        let mut messages = BytesMut::new();
        frontend::query(sql, &mut messages)?;
        if let Some(rows) = rows {
            // A server that has refused the statement ignores the rows.
            frontend::CopyData::new(rows.as_bytes())?.write(&mut messages);
            frontend::copy_done(&mut messages);
        }
        self.stream.write_all(&messages)
    }

    /// Sends messages of the extended protocol and a Sync, and does not wait for the answer. A
    /// server ignores a Sync during COPY, so a Close shows which ReadyForQuery is the last one.
    pub(crate) fn begin_messages(&mut self, mut messages: BytesMut) -> std::io::Result<()> {
        frontend::sync(&mut messages);
        frontend::close(b'S', "end of the messages", &mut messages)?;
        frontend::sync(&mut messages);
        self.awaits_close = true;
        self.stream.write_all(&messages)
    }

    /// The answers to what has begun, unless the server stays silent for `patience` before that has
    /// ended.
    pub(crate) fn answers_within(
        &mut self,
        patience: Duration,
    ) -> Option<Result<Vec<Answer>, ClientError>> {
        self.set_limit(patience.max(Duration::from_micros(1)));
        while !has_ready_for_query(&self.received, self.awaits_close) {
            match self.receive() {
                Ok(()) => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return None,
                // What has arrived may say why the connection has ended.
                Err(_) => break,
            }
        }
        Some(self.answers())
    }

    /// The one value of an answer of one row and one column.
    pub fn value(&mut self, sql: &str) -> Result<Option<String>, ClientError> {
        let mut answer = self.execute(sql)?;
        assert!(
            answer.rows.len() == 1 && answer.rows[0].len() == 1,
            "{sql} gives not one value, but {:?}",
            answer.rows
        );
        Ok(answer.rows.remove(0).remove(0))
    }

    /// The notices since this was asked last.
    pub fn take_notices(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.notices)
    }

    /// The next notification; waits for it as long as for an answer.
    pub fn notification(&mut self) -> Result<Notification, ClientError> {
        while self.notifications.is_empty() {
            match self.message()? {
                Message::NotificationResponse(body) => {
                    self.notifications.push(Notification::read(&body)?)
                }
                Message::ErrorResponse(body) => {
                    return Err(ClientError::Server(Box::new(Report::read(body.fields())?)));
                }
                _ => {}
            }
        }
        Ok(self.notifications.remove(0))
    }

    /// `I`, `T` or `E`: outside of a transaction, in one, in a failed one.
    pub fn transaction_status(&self) -> char {
        char::from(self.status)
    }

    /// The last command tag among the answers that were read last, also if an error has followed.
    pub(crate) fn last_tag(&self) -> &str {
        &self.last_tag
    }

    /// How long the next statements may take.
    pub fn set_limit(&mut self, limit: Duration) {
        self.stream.set_read_timeout(Some(limit)).unwrap();
    }

    fn answers(&mut self) -> Result<Vec<Answer>, ClientError> {
        let (mut answers, mut answer, mut failure) = (Vec::new(), Answer::default(), None);
        loop {
            match self.message()? {
                Message::RowDescription(body) => {
                    let columns = body
                        .fields()
                        .map(|f| Ok(Column { name: f.name().to_owned(), type_oid: f.type_oid() }));
                    answer.columns = Some(columns.collect()?);
                }
                Message::DataRow(body) => answer.rows.push(row(&body)?),
                Message::CopyData(body) => {
                    answer.rows.push(vec![Some(String::from_utf8_lossy(body.data()).into_owned())]);
                }
                Message::CommandComplete(body) => {
                    body.tag()?.clone_into(&mut answer.tag);
                    answers.push(std::mem::take(&mut answer));
                }
                Message::PortalSuspended => {
                    SUSPENDED.clone_into(&mut answer.tag);
                    answers.push(std::mem::take(&mut answer));
                }
                Message::CloseComplete => self.awaits_close = false,
                Message::EmptyQueryResponse => answers.push(Answer::default()),
                Message::NoticeResponse(body) => self.notices.push(Report::read(body.fields())?),
                Message::ErrorResponse(body) => {
                    let report = Report::read(body.fields())?;
                    let ends = report.severity == "FATAL";
                    failure = Some(report);
                    if ends {
                        break;
                    }
                }
                Message::ReadyForQuery(body) => {
                    self.status = body.status();
                    if !self.awaits_close {
                        break;
                    }
                }
                Message::BackendKeyData(body) => self.key = (body.process_id(), body.secret_key()),
                Message::NotificationResponse(body) => {
                    self.notifications.push(Notification::read(&body)?)
                }
                Message::AuthenticationOk
                | Message::ParameterStatus(_)
                | Message::ParseComplete
                | Message::BindComplete
                | Message::NoData
                | Message::CopyInResponse(_)
                | Message::CopyOutResponse(_)
                | Message::CopyDone => {}
                _ => return Err(std::io::Error::other("a message that was not expected").into()),
            }
        }
        self.last_tag = answers.last().map(|it| it.tag.clone()).unwrap_or_default();
        failure.map_or(Ok(answers), |report| Err(ClientError::Server(Box::new(report))))
    }

    /// Sends messages as they are.
    pub(crate) fn send(&mut self, messages: &[u8]) -> std::io::Result<()> {
        self.stream.write_all(messages)
    }

    /// The next message.
    pub(crate) fn message(&mut self) -> std::io::Result<Message> {
        loop {
            if let Some(message) = Message::parse(&mut self.received)? {
                return Ok(message);
            }
            self.receive()?;
        }
    }

    fn receive(&mut self) -> std::io::Result<()> {
        const CHUNK: usize = 8 << 10;
        let mut chunk = [0; CHUNK];
        match self.stream.read(&mut chunk) {
            Ok(0) => return Err(std::io::ErrorKind::UnexpectedEof.into()),
            Ok(length) => self.received.extend_from_slice(&chunk[..length]),
            // The kernel does not restart the read of a socket that has a timeout.
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Whether a whole ReadyForQuery is among these messages, after a CloseComplete if one is awaited.
fn has_ready_for_query(mut messages: &[u8], mut awaits_close: bool) -> bool {
    while let Ok(Some(header)) = Header::parse(messages) {
        let length = usize::try_from(header.len()).unwrap();
        let Some(rest) = messages.get(1 + length..) else { break };
        awaits_close &= header.tag() != CLOSE_COMPLETE_TAG;
        if header.tag() == READY_FOR_QUERY_TAG && !awaits_close {
            return true;
        }
        messages = rest;
    }
    false
}

impl Drop for Client {
    fn drop(&mut self) {
        let mut message = BytesMut::new();
        frontend::terminate(&mut message);
        _ = self.stream.write_all(&message);
    }
}

fn row(body: &DataRowBody) -> std::io::Result<Vec<Option<String>>> {
    let text = |range: std::ops::Range<usize>| {
        let bytes = &body.buffer()[range];
        str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
    };
    body.ranges().map(|range| Ok(range.map(text))).collect()
}
