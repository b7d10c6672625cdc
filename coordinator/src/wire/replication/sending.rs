//! START_REPLICATION: a slot's messages go out as CopyData, and the consumer's positions come in.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use changes::EPOCH_MICROS;
use changes::decoding::{Decoding, Step};
use changes::output::Message;
use changes::slots::{Held, is_of_connection};
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::Flag;
use common::tasks::interrupt::Interrupted;
use common::types::Scalar;
use executor::session::SessionState;
use futures::FutureExt;
use pgwire::messages::PgWireFrontendMessage;
use tokio::time::{Instant, sleep, timeout};

use crate::wire::connection::{Connection, ConnectionError, FLUSH_BYTES};
use crate::wire::guard::{Failure, shut_down};
use crate::wire::messages::Incoming;
use crate::wire::replication::command::Start;

/// Between two rounds. It doubles while they find nothing.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(80);
/// The steps that are taken before the consumer is attended to, even if they have no messages.
const STEPS_MAX: usize = 4_096;
/// How often the timers are looked at, and how soon a group that is away is asked again.
const TICK: Duration = Duration::from_millis(250);
/// Between two changes of the slot.
const STORE_PAUSE: Duration = Duration::from_secs(1);
/// A consumer hears something at least this often.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The consumer's end.
struct Link<'a> {
    connection: &'a mut Connection,
    session: &'a SessionState,
    cancelled: Arc<Flag>,
    /// `wal_sender_timeout`.
    patience: Option<Duration>,
    /// It has been given all transactions that end at or below this LSN.
    sent: u64,
    /// The LSN that it has made durable.
    flushed: u64,
    heard: Instant,
    last_keepalive: Instant,
    /// Whether it was asked for a reply since it was heard.
    is_asked: bool,
    is_owed_keepalive: bool,
    is_done: bool,
}

/// Streams until the consumer has had enough.
pub(super) async fn send(
    connection: &mut Connection,
    session: &SessionState,
    start: Start,
) -> Result<(), Failure> {
    if session.transaction.is_begun() {
        let message = "START_REPLICATION cannot run inside a transaction block";
        return Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message).into());
    }
    if connection.encoding().converts() {
        return Err(Report::unsupported(
            "logical replication in another client encoding than UTF8",
        )
        .into());
    }
    let (coordinator, connected) = (&session.coordinator, &session.connected);
    let held =
        Held::acquire(coordinator, (&start.slot, connected.database_oid()), connected.pid).await?;
    let state = session.state();
    let output = Some((&*state, session.expression_settings(), &start.options));
    let mut decoding = Decoding::new(coordinator, held, start.lsn, output)?;
    drop(state);
    // Text format, and no columns.
    connection.put_raw(b'W', |out| out.extend([0; 3]));
    let mut link = Link {
        connection,
        session,
        cancelled: Arc::clone(&connected.statement.lock()),
        patience: session.settings.wal_sender_timeout(),
        sent: decoding.sent(),
        flushed: 0,
        heard: Instant::now(),
        last_keepalive: Instant::now(),
        is_asked: false,
        is_owed_keepalive: true,
        is_done: false,
    };
    let streamed = link.stream(&mut decoding).await;
    *connected.sent_lsn.lock() = None;
    decoding.confirm(link.flushed);
    let finished = timeout(SILENCE_MAX, decoding.finish()).await;
    streamed?;
    finished.unwrap_or(Ok(()))?;
    connection.put_raw(b'c', |_| {});
    connection.put_tag("COPY 0", None);
    Ok(())
}

/// The next messages, after a pause. Answers whether the stream has no more for now.
async fn produce(
    session: &SessionState,
    decoding: &mut Decoding,
    messages: &mut Vec<Message>,
    pause: Duration,
    stores: bool,
) -> Result<bool, Report> {
    if stores {
        decoding.store().await?;
    }
    if !pause.is_zero() {
        sleep(pause).await;
    }
    let names = || session.object_names(&[Scalar::Regclass.into()]);
    let mut bytes = 0;
    for _ in 0..STEPS_MAX {
        let before = messages.len();
        if decoding.step_with(&names, messages).await? == Step::CaughtUp {
            return Ok(true);
        }
        bytes += messages[before..].iter().map(|message| message.data.len()).sum::<usize>();
        if bytes >= FLUSH_BYTES {
            break;
        }
    }
    tokio::task::yield_now().await;
    Ok(false)
}

impl Link<'_> {
    async fn stream(&mut self, decoding: &mut Decoding) -> Result<(), Failure> {
        let (mut messages, mut pause, mut stored) = (Vec::new(), Duration::ZERO, Instant::now());
        while !self.is_done {
            *self.session.connected.sent_lsn.lock() = Some(self.sent);
            decoding.confirm(self.flushed);
            let stores = stored.elapsed() >= STORE_PAUSE;
            if stores {
                stored = Instant::now();
            }
            let producing = produce(self.session, decoding, &mut messages, pause, stores);
            let Some(produced) = self.attending(producing).await? else { break };
            let now = self.clock();
            for Message { lsn, data, .. } in messages.drain(..) {
                let head = [lsn, lsn, now].map(u64::to_be_bytes);
                self.connection.put_raw(b'd', |out| {
                    [b"w", head.as_flattened(), &data]
                        .iter()
                        .for_each(|part| out.extend_from_slice(part))
                });
            }
            let has_moved = std::mem::replace(&mut self.sent, decoding.sent()) < self.sent;
            self.is_owed_keepalive |= has_moved;
            pause = match produced {
                Ok(false) => Duration::ZERO,
                Ok(true) if has_moved => PAUSE_MIN,
                Ok(true) => (2 * pause).clamp(PAUSE_MIN, PAUSE_MAX),
                Err(error) if error.retryable || is_of_connection(&error) => TICK,
                Err(error) => return Err(error.into()),
            };
        }
        Ok(())
    }

    /// Talks to the consumer while some work is done. `None` if it has ended the stream.
    async fn attending<T>(&mut self, work: impl Future<Output = T>) -> Result<Option<T>, Failure> {
        let mut work = pin!(work);
        loop {
            self.flush().await?;
            if self.is_done {
                return Ok(None);
            }
            tokio::select! {
                biased;
                done = &mut work => return Ok(Some(done)),
                message = self.connection.receive() => self.take(message?)?,
                () = sleep(TICK) => {}
            }
        }
    }

    /// Sends what is due. A slow consumer is fine as long as it is heard.
    async fn flush(&mut self) -> Result<(), Failure> {
        loop {
            while !self.is_done
                && let Some(message) = self.connection.receive().now_or_never()
            {
                self.take(message?)?;
            }
            self.keep_alive()?;
            if self.connection.pending() == 0 {
                return Ok(());
            }
            if let Ok(flushed) = timeout(TICK, self.connection.flush()).await {
                return Ok(flushed?);
            }
        }
    }

    fn keep_alive(&mut self) -> Result<(), Failure> {
        if self.session.connected.connection.is_raised() {
            return Err(ConnectionError::Fatal(shut_down()).into());
        }
        if self.cancelled.is_raised() {
            return Err(Report::from(Interrupted::Cancelled).into());
        }
        let silence = self.heard.elapsed();
        if self.patience.is_some_and(|patience| silence >= patience) {
            tracing::warn!(
                client = self.connection.client_name(),
                "a consumer is silent, and is cut off"
            );
            return Err(io::Error::from(io::ErrorKind::TimedOut).into());
        }
        let asks = !self.is_asked && self.patience.is_some_and(|patience| silence >= patience / 2);
        let is_due = self.last_keepalive.elapsed() >= SILENCE_MAX && self.connection.pending() == 0;
        if asks || is_due || std::mem::take(&mut self.is_owed_keepalive) {
            let head = [self.sent, self.clock()].map(u64::to_be_bytes);
            self.connection.put_raw(b'd', |out| {
                out.extend([b"k", head.as_flattened(), &[asks.into()]].concat())
            });
            (self.last_keepalive, self.is_asked) = (Instant::now(), self.is_asked || asks);
        }
        Ok(())
    }

    fn clock(&self) -> u64 {
        (self.session.coordinator.clock.unix_micros() - EPOCH_MICROS).cast_unsigned()
    }

    fn take(&mut self, message: Option<Incoming>) -> Result<(), ConnectionError> {
        let gone = || io::Error::from(io::ErrorKind::UnexpectedEof).into();
        let unexpected = || ConnectionError::violation("invalid standby message type");
        let Incoming::Message(message) = message.ok_or_else(gone)? else {
            return Err(unexpected());
        };
        (self.heard, self.is_asked) = (Instant::now(), false);
        match *message {
            PgWireFrontendMessage::CopyDone(_) => self.is_done = true,
            PgWireFrontendMessage::Terminate(_) => return Err(gone()),
            PgWireFrontendMessage::CopyData(copied) => match &copied.data[..] {
                // The LSNs that are written, flushed and applied, a time, and a wish for a reply.
                [b'r', status @ .., wants_reply] if status.len() == 32 => {
                    self.flushed = self.flushed.max((&status[8..]).get_u64());
                    self.is_owed_keepalive |=
                        *wants_reply != 0 && self.connection.pending() < 4 * FLUSH_BYTES;
                }
                // Feedback of a physical standby.
                [b'h', ..] => {}
                _ => return Err(unexpected()),
            },
            _ => return Err(unexpected()),
        }
        Ok(())
    }
}
