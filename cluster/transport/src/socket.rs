//! A connection that carries one stream of calls and nothing else. HTTP/2 and gRPC around the same
//! packets would add a fifth to the CPU time of a read by key.
//!
//! Each end first sends [`MAGIC`]. Packets follow, each after its length as four bytes, big-endian.
//!
//! A caller that waits for answers sends a ping at each [`PING_INTERVAL`]. Either end gives up when
//! it has calls and hears nothing for [`SILENT_PINGS_MAX`] of them. An idle connection is left to
//! TCP's keepalive, which wakes no process.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use futures::{Stream, StreamExt};
use prost::Message;
use rpc::beat::beat;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Sleep;
use tokio_util::codec::{Decoder, FramedRead};

use crate::credentials::Credentials;
use crate::frames::{PACKET_MAX, Packet};
use crate::{CONNECT_TIMEOUT, PING_INTERVAL, PING_TIMEOUT, PROTOCOL};

/// Its first byte is not that of HTTP/2's preface.
pub(crate) const MAGIC: [u8; 8] = *b"\0partita";
const LENGTH_BYTES: usize = 4;
const SILENT_PINGS_MAX: u32 = 1 + (PING_TIMEOUT.as_secs() / PING_INTERVAL.as_secs()) as u32;

pub(crate) type Reader = FramedRead<Box<dyn AsyncRead + Send + Unpin>, Codec>;

/// The sending half. `FramedWrite` would call `writev`, which takes longer than `send`.
pub(crate) struct Writer {
    pub(crate) half: Box<dyn AsyncWrite + Send + Unpin>,
    unsent: BytesMut,
}

/// Both directions of a connection.
pub(crate) struct Socket {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
}

impl Socket {
    /// Connects to `host:port`.
    pub(crate) async fn connect(address: &str, credentials: &Credentials) -> io::Result<Self> {
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        configure(&stream)?;
        let greeted = async {
            match credentials.connector(address)? {
                None => Self::plain(stream).await,
                Some((connector, host)) => {
                    Self::encrypted(connector.connect(host, stream).await?).await
                }
            }
        };
        tokio::time::timeout(PING_TIMEOUT, Box::pin(greeted)).await?
    }

    pub(crate) async fn plain(stream: TcpStream) -> io::Result<Self> {
        let (reader, writer) = stream.into_split();
        Self::greet(Box::new(reader), Box::new(writer)).await
    }

    pub(crate) async fn encrypted(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
    ) -> io::Result<Self> {
        let (reader, writer) = tokio::io::split(stream);
        Self::greet(Box::new(reader), Box::new(writer)).await
    }

    async fn greet(
        mut reader: Box<dyn AsyncRead + Send + Unpin>,
        mut writer: Box<dyn AsyncWrite + Send + Unpin>,
    ) -> io::Result<Self> {
        writer.write_all(&MAGIC).await?;
        writer.flush().await?;
        let mut theirs = [0; MAGIC.len()];
        reader.read_exact(&mut theirs).await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => io::Error::other("connection closed"),
            _ => error,
        })?;
        if theirs != MAGIC {
            return Err(io::Error::other(format!(
                "it is no node, or speaks a protocol version before {}",
                PROTOCOL - 1
            )));
        }
        let writer = Writer { half: writer, unsent: BytesMut::new() };
        Ok(Self { reader: FramedRead::new(reader, Codec), writer })
    }
}

/// Sets the options of a connection between nodes.
pub(crate) fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(PING_TIMEOUT).with_interval(PING_INTERVAL / 5);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

impl Writer {
    /// Writes packets as they come, and takes the next only when the last has left. Ready at their
    /// end.
    pub(crate) fn poll_send(
        &mut self,
        packets: &mut (impl Stream<Item = Packet> + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            while self.is_stuck() {
                match ready!(Pin::new(&mut self.half).poll_write(context, &self.unsent))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => self.unsent.advance(written),
                }
            }
            ready!(Pin::new(&mut self.half).poll_flush(context))?;
            match ready!(packets.poll_next_unpin(context)) {
                Some(packet) => encode(&packet, &mut self.unsent)?,
                None => return Poll::Ready(Ok(())),
            }
        }
    }

    /// Whether the other end has not taken all that was sent.
    pub(crate) fn is_stuck(&self) -> bool {
        !self.unsent.is_empty()
    }
}

/// Finds an end that has fallen silent. It counts intervals, and not time, because this process may
/// have stood still.
pub(crate) struct Watchdog {
    interval: Duration,
    next: Pin<Box<Sleep>>,
    silent: u32,
}

impl Watchdog {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, next: Box::pin(beat(interval)), silent: 0 }
    }

    /// Ready when the other end is given up. `was_silent` is asked once in each interval.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        mut was_silent: impl FnMut() -> bool,
    ) -> Poll<io::Error> {
        while self.silent < SILENT_PINGS_MAX {
            ready!(self.next.as_mut().poll(context));
            self.next.set(beat(self.interval));
            self.silent = if was_silent() { self.silent + 1 } else { 0 };
        }
        Poll::Ready(io::ErrorKind::TimedOut.into())
    }
}

/// Packets after their lengths.
pub(crate) struct Codec;

impl Decoder for Codec {
    type Item = Packet;
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Packet>> {
        let Some(length) = input.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length) as usize;
        if length > PACKET_MAX {
            return Err(io::Error::other(format!("a packet of {length} bytes")));
        }
        if input.len() < LENGTH_BYTES + length {
            input.reserve(LENGTH_BYTES + length - input.len());
            return Ok(None);
        }
        input.advance(LENGTH_BYTES);
        Packet::decode(input.split_to(length).freeze()).map(Some).map_err(io::Error::other)
    }
}

fn encode(packet: &Packet, output: &mut BytesMut) -> io::Result<()> {
    let length = packet.encoded_len();
    output.reserve(LENGTH_BYTES + length);
    output.put_u32(length as u32);
    packet.encode(output).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn packets_arrive_whole_however_the_bytes_are_cut() {
        let packets = [Packet::greeting(6, Bytes::from_static(b"why")), Packet::default()];
        let mut bytes = BytesMut::new();
        packets.iter().for_each(|packet| encode(packet, &mut bytes).unwrap());
        for size in 1..=bytes.len() {
            let (mut input, mut arrived) = (BytesMut::new(), Vec::new());
            for piece in bytes.chunks(size) {
                input.extend_from_slice(piece);
                arrived.extend(std::iter::from_fn(|| Codec.decode(&mut input).unwrap()));
            }
            assert_eq!(arrived, packets);
        }
        assert!(Codec.decode(&mut BytesMut::from(&[0xff; LENGTH_BYTES][..])).is_err());
    }

    #[tokio::test]
    async fn an_end_is_given_up_only_after_silent_intervals_in_a_row() {
        let (mut watchdog, mut looks) = (Watchdog::new(Duration::from_millis(1)), 0);
        let mut was_silent = || {
            looks += 1;
            looks != SILENT_PINGS_MAX
        };
        std::future::poll_fn(|context| watchdog.poll(context, &mut was_silent)).await;
        assert_eq!(looks, 2 * SILENT_PINGS_MAX);
    }
}
