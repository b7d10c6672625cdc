//! A client that sends and receives messages as bytes: for tests of the protocol itself.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use postgres_protocol::message::frontend;

use super::STATEMENT_LIMIT;

/// SSLRequest.
pub const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";

/// A message from the server.
#[derive(Clone, PartialEq, Eq)]
pub struct Message {
    pub kind: char,
    pub body: Vec<u8>,
}

impl Message {
    /// A field of an error or a notice, with its bytes escaped.
    pub fn field(&self, code: u8) -> String {
        let found =
            self.body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[code]));
        found.unwrap_or_default().escape_ascii().to_string()
    }
}

/// Of an error or a notice only what all servers agree on: severity, code, message.
impl std::fmt::Debug for Message {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.kind {
            'E' | 'N' => {
                write!(f, "{} {} {}", self.field(b'V'), self.field(b'C'), self.field(b'M'))
            }
            kind => write!(f, "{kind} {}", self.body.escape_ascii()),
        }
    }
}

/// A connection over any stream.
#[derive(Debug)]
pub struct Raw<S = TcpStream>(pub S);

impl Raw {
    /// Connects to a server of the test's own, and sends nothing.
    pub fn connect(port: u16) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(STATEMENT_LIMIT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Self(stream)
    }
}

impl<S: Read + Write> Raw<S> {
    /// Sends bytes as they are.
    pub fn write(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).and_then(|()| self.0.flush()).unwrap();
    }

    /// Sends the startup packet.
    pub fn start(&mut self, parameters: &[(&str, &str)]) {
        let mut packet = BytesMut::new();
        frontend::startup_message(parameters.iter().copied(), &mut packet).unwrap();
        self.write(&packet);
    }

    /// The next message; `None` when the connection has ended. Panics when nothing comes.
    pub fn receive(&mut self) -> Option<Message> {
        let mut header = [0; 5];
        if let Err(error) = self.0.read_exact(&mut header) {
            assert_ne!(
                error.kind(),
                std::io::ErrorKind::WouldBlock,
                "the server neither answers nor closes the connection"
            );
            return None;
        }
        let [kind, length @ ..] = header;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.0.read_exact(&mut body).unwrap();
        Some(Message { kind: char::from(kind), body })
    }

    /// The messages up to ReadyForQuery, or to the end of the connection.
    pub fn until_ready(&mut self) -> Vec<Message> {
        let mut messages: Vec<Message> = Vec::new();
        while messages.last().is_none_or(|last| last.kind != 'Z')
            && let Some(message) = self.receive()
        {
            messages.push(message);
        }
        messages
    }
}

/// A message with its kind and length.
pub fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &u32::try_from(body.len() + 4).unwrap().to_be_bytes(), body].concat()
}

/// A Query message.
pub fn query(text: impl AsRef<[u8]>) -> Vec<u8> {
    message(b'Q', &[text.as_ref(), b"\0"].concat())
}
