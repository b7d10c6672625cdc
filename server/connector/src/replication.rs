//! A connection for logical replication. `tokio-postgres` can neither ask for one nor copy in both
//! directions, so the messages are exchanged here.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::error::Report;
use common::sqlstate::SqlState;
use postgres_protocol::authentication::{md5_hash, sasl};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

/// A message's kind and length.
const HEADER_BYTES: usize = 5;
/// PostgreSQL allocates no more for a message.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// What is read at once, unless a message is longer.
const READ_BYTES: usize = 256 << 10;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// A session that takes SQL and the commands of replication.
pub struct Replication {
    socket: Box<dyn Socket>,
    input: BytesMut,
}

impl Replication {
    /// `certificate` is the hash of the server's, if there is TLS.
    pub(crate) async fn open(
        socket: Box<dyn Socket>,
        certificate: Option<Vec<u8>>,
        login: &Config,
    ) -> Result<Self, Report> {
        let mut connection = Self { socket, input: BytesMut::new() };
        let parameters = [
            ("user", login.get_user()),
            ("database", login.get_dbname()),
            ("options", login.get_options()),
            ("application_name", login.get_application_name()),
            ("client_encoding", Some("UTF8")),
            ("replication", Some("database")),
        ];
        let given = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
        connection.write(|out| frontend::startup_message(given, out)).await?;
        connection.authenticate(certificate, login).await?;
        connection.rows().await.map(|_| connection)
    }

    async fn authenticate(
        &mut self,
        certificate: Option<Vec<u8>>,
        login: &Config,
    ) -> Result<(), Report> {
        let password =
            || login.get_password().ok_or_else(|| refused("the server asks for a password"));
        let (request, body) = self.request().await?;
        let certificate =
            certificate.filter(|_| login.get_channel_binding() != ChannelBinding::Disable);
        let offers_binding = request == 10
            && body
                .split(|byte| *byte == 0)
                .any(|name| name == sasl::SCRAM_SHA_256_PLUS.as_bytes());
        let is_bound = offers_binding && certificate.is_some();
        if login.get_channel_binding() == ChannelBinding::Require && !is_bound {
            return Err(refused("the server does not use channel binding"));
        }
        match request {
            0 => return Ok(()),
            3 => {
                let password = password()?;
                self.write(|out| frontend::password_message(password, out)).await?;
            }
            5 => {
                let salt = body[..].try_into().map_err(|_| unexpected())?;
                let hash =
                    md5_hash(login.get_user().unwrap_or_default().as_bytes(), password()?, salt);
                self.write(|out| frontend::password_message(hash.as_bytes(), out)).await?;
            }
            10 => {
                let (mechanism, binding) = match certificate {
                    Some(hash) if is_bound => {
                        (sasl::SCRAM_SHA_256_PLUS, sasl::ChannelBinding::tls_server_end_point(hash))
                    }
                    Some(_) => (sasl::SCRAM_SHA_256, sasl::ChannelBinding::unrequested()),
                    None => (sasl::SCRAM_SHA_256, sasl::ChannelBinding::unsupported()),
                };
                let mut scram = sasl::ScramSha256::new(password()?, binding);
                self.write(|out| frontend::sasl_initial_response(mechanism, scram.message(), out))
                    .await?;
                scram.update(&self.request().await?.1).map_err(lost)?;
                self.write(|out| frontend::sasl_response(scram.message(), out)).await?;
                scram.finish(&self.request().await?.1).map_err(lost)?;
            }
            _ => return Err(refused("the server asks for an unsupported kind of authentication")),
        }
        if self.request().await?.0 == 0 { Ok(()) } else { Err(unexpected()) }
    }

    /// The next step of authentication: its number, and its data.
    async fn request(&mut self) -> Result<(u32, Bytes), Report> {
        match self.message().await? {
            (b'R', mut body) => Ok((body.try_get_u32().map_err(|_| unexpected())?, body)),
            _ => Err(unexpected()),
        }
    }

    /// The rows of a command as texts. NULL is empty. After an error the connection is of no use.
    pub async fn query(&mut self, command: &str) -> Result<Vec<Vec<String>>, Report> {
        self.write(|out| frontend::query(command, out)).await?;
        self.rows().await
    }

    async fn rows(&mut self) -> Result<Vec<Vec<String>>, Report> {
        let mut rows = Vec::new();
        loop {
            match self.message().await? {
                (b'D', body) => rows.push(row(body).ok_or_else(unexpected)?),
                (b'Z', _) => return Ok(rows),
                _ => {}
            }
        }
    }

    /// Sends a command after which both ends send data.
    pub async fn start(&mut self, command: &str) -> Result<(), Report> {
        self.write(|out| frontend::query(command, out)).await?;
        if self.message().await?.0 == b'W' { Ok(()) } else { Err(unexpected()) }
    }

    /// Some of the server's data messages. Nothing is lost if the caller stops waiting.
    pub async fn receive(&mut self) -> Result<Vec<Bytes>, Report> {
        let (mut next, mut data) = (Some(self.message().await?), Vec::new());
        while let Some((kind, body)) = next {
            if kind != b'd' {
                return Err(lost(io::Error::other("the server has ended the stream")));
            }
            data.push(body);
            next = if self.input.first() == Some(&b'd') { self.buffered()? } else { None };
        }
        Ok(data)
    }

    /// Sends a data message.
    pub async fn send(&mut self, data: &[u8]) -> Result<(), Report> {
        self.write(|out| frontend::CopyData::new(data).map(|message| message.write(out))).await
    }

    async fn write(
        &mut self,
        encode: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> Result<(), Report> {
        let mut output = BytesMut::new();
        encode(&mut output).map_err(lost)?;
        self.socket.write_all(&output).await.map_err(lost)?;
        self.socket.flush().await.map_err(lost)
    }

    /// The next one that is no notice and no report of a setting.
    async fn message(&mut self) -> Result<(u8, Bytes), Report> {
        loop {
            match self.buffered()? {
                Some((b'E', body)) => return Err(error(&body)),
                Some((b'N' | b'S', _)) => {}
                Some(message) => return Ok(message),
                None => {
                    if self.input.capacity() - self.input.len() < READ_BYTES / 8 {
                        self.input.reserve(READ_BYTES);
                    }
                    let mut room = (&mut self.input).limit(READ_BYTES);
                    if self.socket.read_buf(&mut room).await.map_err(lost)? == 0 {
                        return Err(lost(io::Error::other("the server has closed the connection")));
                    }
                }
            }
        }
    }

    fn buffered(&mut self) -> Result<Option<(u8, Bytes)>, Report> {
        let Some(&[kind, a, b, c, d]) = self.input.first_chunk() else { return Ok(None) };
        let end = 1 + u32::from_be_bytes([a, b, c, d]) as usize;
        if !(HEADER_BYTES..=MESSAGE_BYTES_MAX).contains(&end) {
            return Err(unexpected());
        }
        let is_whole = end <= self.input.len();
        Ok(is_whole.then(|| (kind, self.input.split_to(end).freeze().split_off(HEADER_BYTES))))
    }
}

fn row(mut body: Bytes) -> Option<Vec<String>> {
    let values = (0..body.try_get_u16().ok()?).map(|_| {
        let length = usize::try_from(body.try_get_i32().ok()?).unwrap_or(0);
        (length <= body.len()).then(|| String::from_utf8_lossy(&body.split_to(length)).into_owned())
    });
    values.collect()
}

fn error(body: &[u8]) -> Report {
    let field = |kind: u8| {
        let found = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[kind]));
        found.map(|text| String::from_utf8_lossy(text).into_owned())
    };
    let sqlstate = field(b'C').map_or(SqlState::PROTOCOL_VIOLATION, |code| SqlState::parse(&code));
    Report::new(sqlstate, field(b'M').unwrap_or_default()).with(|report| {
        (report.detail, report.hint) = (field(b'D'), field(b'H'));
    })
}

fn lost(error: io::Error) -> Report {
    Report::new(
        SqlState::CONNECTION_FAILURE,
        format!("the replication connection has failed: {error}"),
    )
}

fn refused(why: &str) -> Report {
    Report::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, why)
}

fn unexpected() -> Report {
    Report::new(SqlState::PROTOCOL_VIOLATION, "the server has sent an unexpected message")
}
