//! Sends a snapshot of the engine to a replica that the log cannot bring up to date, and receives
//! one.
//!
//! The snapshot is taken when it is sent, so it may be newer than Raft has asked for; the entries
//! that the receiver then gets twice are ignored. A process sends one snapshot at a time for
//! every four cores. One chunk is read, one sent and one written at a time, and both sides make a
//! [pause](pace) after each. An attempt that follows an interrupted one leaves out the table files
//! that have arrived.
//!
//! Raft goes on from the snapshot that it has asked for, whichever is sent. The entries after that
//! one may be purged during the wait for the turn. So an attempt that finds it outdated fails, and
//! keeps its turn for the next, which asks for the newest.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::sqlstate::SqlState;
use openraft::raft::SnapshotResponse;
use parking_lot::Mutex;
use rpc::identity::RunId;
use storage::{Export, Import};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::machine::position;
use crate::network::{Link, Message};
use crate::raft::{LogId, Types, Vote, blocking};
use crate::store::{Store, Stored};

/// A chunk is followed by a pause of this part of its duration, within a limit.
const PAUSE_PART: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the receiver may take to answer whether it is there, to write a chunk, and to open the
/// engine.
pub(crate) const PROBE_WAIT: Duration = Duration::from_secs(2);
pub(crate) const WRITE_WAIT: Duration = Duration::from_secs(60);
/// After a failure on either disk, which the next attempt is likely to meet again.
const FAILURE_PAUSE: Duration = Duration::from_secs(2);
/// How long a [`Turn`] is kept for Raft's next attempt.
const TURN_KEPT: Duration = Duration::from_secs(5);

/// The process's turn to send a snapshot, between two attempts of one link.
pub(crate) type Turn = Arc<Mutex<Option<OwnedSemaphorePermit>>>;

/// Has the entries after a snapshot [kept](crate::retention), and notes the end of the transfer
/// when it is dropped.
struct Sending<'a> {
    link: &'a Link,
    is_installed: bool,
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        self.link.network.links.retention.lock().end(self.link.to, self.is_installed);
    }
}

/// Sends a snapshot in place of the one that ends at `asked`.
pub(crate) async fn send(
    link: &Link,
    vote: Vote,
    asked: Option<LogId>,
) -> Result<SnapshotResponse<Types>, Report> {
    let machine = &link.network.machine;
    let kept = link.turn.lock().take();
    // No checkpoint is run for a replica that is not there.
    link.send::<bool>(Message::MayLead, PROBE_WAIT).await?;
    let turn = match kept {
        Some(turn) => turn,
        None => {
            let turn = Arc::clone(&machine.store.sending).acquire_owned().await;
            let turn = turn.map_err(|error| Report::internal(error.to_string()))?;
            if asked < machine.durable() {
                keep_turn(link, turn);
                return Err(Report::internal("a newer snapshot is to be sent"));
            }
            turn
        }
    };
    link.network.links.retention.lock().begin(link.to, asked.map_or(0, |id| id.index));
    let mut sending = Sending { link, is_installed: false };
    let sent = transfer(link, vote).await;
    sending.is_installed = sent.is_ok();
    drop((sending, turn));
    if let Err(error) = &sent {
        tracing::warn!(
            replica = %machine.key(),
            to = %link.peer.worker,
            %error,
            "a snapshot could not be sent"
        );
        tokio::time::sleep(FAILURE_PAUSE).await;
    }
    sent
}

fn keep_turn(link: &Link, turn: OwnedSemaphorePermit) {
    *link.turn.lock() = Some(turn);
    let kept = Arc::downgrade(&link.turn);
    common::tasks::spawn("snapshot_turn", async move {
        tokio::time::sleep(TURN_KEPT).await;
        drop(kept.upgrade().and_then(|turn| turn.lock().take()));
    });
}

async fn transfer(link: &Link, vote: Vote) -> Result<SnapshotResponse<Types>, Report> {
    let engine = link.network.machine.require_engine()?;
    let mut export = blocking(move || Export::begin(&engine)).await?;
    let meta = position(|key| export.metadata(key))?;
    if meta.last_log_id.is_none_or(|last| last.leader_id > vote.leader_id) {
        return Err(Report::internal("the leader has changed"));
    }
    // Only a node of this release gets files, and only that understands the question.
    if export.has_files() {
        export.omit(&link.send::<Bytes>(Message::HeldFiles, WRITE_WAIT).await?);
    }
    let read = |mut export: Export| blocking(move || export.next_chunk().map(|it| (export, it)));
    let (transfer, (mut export, mut chunk)) = (RunId::random().0 as u64, read(export).await?);
    for number in 0.. {
        let Some(bytes) = chunk else { break };
        if link.network.links.retention.lock().is_outrun(link.to) {
            return Err(Report::internal("the group is written faster than its copy is sent"));
        }
        link.network.links.retention.lock().note_sent(link.to, bytes.len());
        let began = Instant::now();
        let send = link.send::<()>(Message::Chunk { transfer, number, bytes }, WRITE_WAIT);
        ((), (export, chunk)) = futures::future::try_join(send, read(export)).await?;
        pace(began).await;
    }
    link.send(Message::Install { transfer, vote, meta }, WRITE_WAIT).await
}

/// Pauses after a chunk that `began` then. So a transfer leaves up to a quarter of the time to
/// commits. Only the receiver's disk may still be writing that chunk meanwhile.
pub(crate) async fn pace(began: Instant) {
    tokio::time::sleep((began.elapsed() / PAUSE_PART).min(PAUSE_MAX)).await;
}

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct Incoming {
    transfer: u64,
    next: u64,
    /// The replica as it will be.
    stored: Stored,
    import: Import,
}

impl Incoming {
    /// The table files that earlier transfers to a replica have left.
    pub(crate) async fn held(store: &Store, current: Stored) -> Result<Bytes, Report> {
        let (disk, path) = (Arc::clone(store.disk()), current.next().path(store.root()));
        blocking(move || Import::held(&disk, &path.unwrap_or_default())).await
    }

    /// Takes a chunk. The first one of a transfer ends any other transfer.
    pub(crate) async fn add(
        known: Option<Self>,
        store: &Store,
        current: Stored,
        transfer: u64,
        number: u64,
        bytes: Bytes,
    ) -> Result<Self, Report> {
        let added = Self::write(known, store, current, (transfer, number), bytes).await;
        // The other copies on this disk need the room more than the next attempt.
        if added.as_ref().is_err_and(|error| error.sqlstate == SqlState::DISK_FULL) {
            store.discard(current.next().path(store.root()).unwrap_or_default()).await;
        }
        added
    }

    async fn write(
        known: Option<Self>,
        store: &Store,
        current: Stored,
        (transfer, number): (u64, u64),
        bytes: Bytes,
    ) -> Result<Self, Report> {
        if number == 0 {
            drop(known);
            let stored = current.next();
            let (disk, path) =
                (Arc::clone(store.disk()), stored.path(store.root()).unwrap_or_default());
            let import = blocking(move || Import::begin(disk, &path, &bytes)).await?;
            return Ok(Self { transfer, next: 1, stored, import });
        }
        let mut incoming = known
            .filter(|known| known.transfer == transfer && known.next == number)
            .ok_or_else(interrupted)?;
        incoming.next += 1;
        blocking(move || incoming.import.add(&bytes).map(|()| incoming)).await
    }

    /// Ends the transfer. Returns the replica as it is once the snapshot is installed.
    pub(crate) async fn finish(known: Option<Self>, transfer: u64) -> Result<Stored, Report> {
        let incoming = known
            .filter(|known| known.transfer == transfer && known.import.is_complete())
            .ok_or_else(interrupted)?;
        let stored = incoming.stored;
        _ = common::tasks::blocking(move || drop(incoming)).await;
        Ok(stored)
    }
}

fn interrupted() -> Report {
    Report::internal("the transfer of the snapshot was interrupted")
}
