//! The changes of a slot. A task reads ahead by a bounded amount, and keeps the connection alive
//! while the caller is busy.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use common::error::Report;
use common::sqlstate::SqlState;
use connector::Replication;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use types::text::quoting::quote_ident;

use crate::lsn::Lsn;
use crate::pgoutput::{Message, malformed};
use crate::server::Publisher;

/// Reads of the socket that wait for the caller.
const READS_MAX: usize = 16;
/// Between reports to the publisher. Each asks for an answer.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// After this much silence the publisher frees the slot for another node, and this end gives up.
const SENDER_TIMEOUT_SECONDS: u32 = 20;
const RECEIVER_TIMEOUT: Duration = Duration::from_secs(60);

/// What the publisher sends.
#[derive(Debug)]
pub enum Event {
    Message(Message),
    /// It has sent every transaction that has committed before this position.
    Reached(Lsn),
}

/// A slot that is being read.
pub struct Stream {
    reads: mpsc::Receiver<Result<Vec<Event>, Report>>,
    read: std::vec::IntoIter<Event>,
    confirmed: watch::Sender<Lsn>,
    _reader: AbortOnDropHandle<()>,
}

impl Publisher {
    /// The transactions whose commits begin at a position or later.
    pub fn stream<'a>(
        &'a self,
        slot: &'a str,
        publications: &'a [String],
        from: Lsn,
    ) -> BoxFuture<'a, Result<Stream, Report>> {
        Box::pin(async move {
            let mut connection = self.replication().await?;
            connection
                .query(&format!("SET wal_sender_timeout = '{SENDER_TIMEOUT_SECONDS}s'"))
                .await?;
            let system = connection.query("IDENTIFY_SYSTEM").await?.concat();
            let end: Lsn = system.get(2).ok_or_else(malformed)?.parse()?;
            if end < from {
                let message = format!(
                    "the publisher's log ends at {end}, but changes up to {from} were applied"
                );
                return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint(
                        "It is another server, or has lost commits. Create the subscription again.",
                    ));
            }
            let names: Vec<String> = publications.iter().map(|name| quote_ident(name)).collect();
            // Replication commands know no escape strings.
            let names = names.join(",").replace('\'', "''");
            let options = format!("proto_version '1', publication_names '{names}'");
            connection
                .start(&format!("START_REPLICATION SLOT \"{slot}\" LOGICAL {from} ({options})"))
                .await?;
            let ((sender, reads), (confirmed, reported)) =
                (mpsc::channel(READS_MAX), watch::channel(from));
            let reader = common::tasks::spawn("replication_stream", async move {
                if let Err(error) = read_ahead(connection, &sender, reported).await {
                    drop(sender.send(Err(error)).await);
                }
            });
            let (read, _reader) = (Vec::new().into_iter(), AbortOnDropHandle::new(reader));
            Ok(Stream { reads, read, confirmed, _reader })
        })
    }
}

impl Stream {
    /// Nothing is lost if the caller stops waiting.
    pub async fn next(&mut self) -> Result<Event, Report> {
        loop {
            if let Some(event) = self.read.next() {
                return Ok(event);
            }
            let ended = || Report::internal("the reader of a replication stream has ended");
            self.read = self.reads.recv().await.ok_or_else(ended)??.into_iter();
        }
    }

    /// Whether an event has arrived already.
    pub fn has_next(&self) -> bool {
        self.read.len() > 0 || !self.reads.is_empty()
    }

    /// Lets the publisher forget all before a position.
    pub fn confirm(&self, stored: Lsn) {
        self.confirmed.send_replace(stored);
    }
}

async fn read_ahead(
    mut connection: Replication,
    sender: &mpsc::Sender<Result<Vec<Event>, Report>>,
    confirmed: watch::Receiver<Lsn>,
) -> Result<(), Report> {
    let (mut waiting, mut heard, mut due) = (None, Instant::now(), Instant::now());
    loop {
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(due) => {
                if waiting.is_none() && heard.elapsed() > RECEIVER_TIMEOUT {
                    let message = "terminating logical replication worker due to timeout";
                    return Err(Report::new(SqlState::CONNECTION_FAILURE, message));
                }
                let report = status(*confirmed.borrow(), waiting.is_none());
                connection.send(&report).await?;
                due = Instant::now() + REPORT_PAUSE;
            }
            room = sender.reserve(), if waiting.is_some() => {
                let (Ok(room), Some(events)) = (room, waiting.take()) else { return Ok(()) };
                room.send(Ok(events));
                heard = Instant::now();
            }
            data = connection.receive(), if waiting.is_none() => {
                waiting = Some(data?.into_iter().map(event).collect::<Result<_, _>>()?);
            }
        }
    }
}

fn event(mut data: Bytes) -> Result<Event, Report> {
    /// Two positions and a time.
    const HEADER_BYTES: usize = 24;
    match data.try_get_u8() {
        Ok(b'w') if data.len() > HEADER_BYTES => {
            Message::decode(data.slice(HEADER_BYTES..)).map(Event::Message)
        }
        Ok(b'k') => data.try_get_u64().map(|end| Event::Reached(Lsn(end))).map_err(|_| malformed()),
        _ => Err(malformed()),
    }
}

/// A standby status update: written, flushed and applied are the same here, and no time is given.
fn status(stored: Lsn, wants_answer: bool) -> Vec<u8> {
    let mut report = vec![b'r'];
    [stored.0, stored.0, stored.0, 0].into_iter().for_each(|number| report.put_u64(number));
    report.push(wants_answer.into());
    report
}
