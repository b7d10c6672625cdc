//! Asynchronous indexes, at the owner of the rows: reads this worker's log and sends the entries'
//! changes to their owners.
//!
//! # How
//!
//! One task for each index reads the log from where it was. Committed changes go to the owners of
//! the entries as they are read, and count as sent when they are durable there. A transaction's
//! changes wait in memory until the log has its decision. Then the *closed timestamp* goes out: a
//! timestamp from the oracle, lowered below every prepare that the log has no decision for, once
//! the log has been read as far as it was when the timestamp's commits were all applied. Every
//! commit at or below it has been sent, so it is the receivers' new watermark.
//!
//! A receiver gets the watermark with its changes, when its readers ask for it, and otherwise only
//! every few seconds. So the messages follow the writes, and not the number of pairs of groups.
//!
//! # A new index
//!
//! First every writer that does not know the index must end (only then do all changes in the log
//! record what a row was before), and every transaction that is open. Then a snapshot is taken,
//! made durable, and scanned; the log is read from before the snapshot on. While that goes on the
//! snapshot is pinned: a worker that dies half-way scans the same snapshot again, so that it never
//! sends an entry that the log's changes would not take back.
//!
//! # An owner that stays away
//!
//! A feed that fails while it holds more than [`BACKLOG_SEGMENTS`] of the log lets go of it. When
//! all owners answer again it *rebuilds*: it takes a new snapshot as for a new index, sends every
//! entry with the snapshot's timestamp, and then has the owners remove its older entries
//! ([`crate::index::feed_target`]). Their watermarks stay where they were until then, so nobody who
//! asks for a fresh index is given this one.
//!
//! # Invariants
//!
//! - The log is held from the position from which a restarted task would read; that position is
//!   durable before anything older is let go. A saved position that the log no longer has means a
//!   rebuild.
//! - Sending twice is harmless: entries carry their rows' commit timestamps.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::state::changes;
use common::error::SqlError;
use common::ids::{CatalogVersion, GroupId, LogPosition, Oid, RelationId, ShardId, Timestamp};
use common::msgpack;
use common::sqlstate::SqlState;
use rpc::beat::beat;
use rpc::worker_api::ReadAt;
use storage::{Frame, Record};
use tokio_util::sync::CancellationToken;

use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::feed_log::{LogReader, Reread};
use crate::index::feed_progress::{BACKLOG_SEGMENTS, Reached, Saved};
use crate::index::feed_send::{Sender, Target};
use crate::locks::writers::OLD_WRITERS_LIMIT;
use crate::read::read;

/// From one look at the log to the next, unless a reader waits. Each costs the owners a sync, so
/// writers gain from large batches.
const PERIOD: Duration = Duration::from_millis(20);
/// All receivers get the watermark at least this often.
const QUIET_PERIOD: Duration = Duration::from_secs(5);
/// After a failure.
const RETRY: Duration = Duration::from_millis(500);
/// The position to restart from is made durable when it is this far behind.
const SAVE_BYTES: u64 = 4 << 20;
/// Bytes of the log that are read at once.
pub(crate) const READ_BYTES: usize = 1 << 20;
const FEEDS_SHARD: ShardId = ShardId(0);

fn saved_key(storage: RelationId) -> Bytes {
    [b"index_feed/".as_slice(), &storage.0.to_be_bytes()].concat().into()
}

/// Reads what the feeds had saved, and holds what they need.
pub(crate) fn load(core: &Core) {
    let state = core.cache.current();
    for index in state.asynchronous_indexes() {
        let stored = core.engine.metadata(FEEDS_SHARD, &saved_key(index.storage));
        if let Some(saved) = stored.and_then(|bytes| msgpack::decode::<Saved>(&bytes).ok()) {
            let saved =
                if saved.position < core.engine.log_start() { Saved::idle(true) } else { saved };
            core.feeds.kept.lock().insert(index.storage, saved);
        }
    }
    hold(core);
}

/// Lets the log go up to what the feeds, the copies of handovers and the change stream need.
pub(crate) fn hold(core: &Core) {
    // Locked until the engine knows it: a feed that begins meanwhile must not be overruled.
    let kept = core.feeds.kept.lock();
    let others = [core.copies.oldest_position(), core.capture.held_log()];
    let from = kept.values().map(|saved| saved.position).chain(others.into_iter().flatten()).min();
    core.engine.hold_log(from.unwrap_or(LogPosition(u64::MAX)));
}

/// Keeps a task for each index whose table has rows here, until `stop`.
pub(crate) async fn supervise(core: Arc<Core>, stop: CancellationToken) {
    // By key space and index: a table that is rewritten hands its key spaces on, with what their
    // feeds have reached.
    let mut running: HashMap<(RelationId, Oid), (CancellationToken, tokio::task::JoinHandle<()>)> =
        HashMap::new();
    let mut versions = core.cache.subscribe();
    // An older state may not know of rows that have come.
    stop.run_until_cancelled(versions.wait_for(|version| *version >= core.fence.floor)).await;
    loop {
        let state = core.cache.current();
        let coming = || {
            state
                .handovers()
                .filter(|handover| handover.to == core.id)
                .flat_map(|handover| &handover.parts)
        };
        let is_here = |rows| {
            !core.owned(&state, rows).is_empty() || coming().any(|part| part.relation == rows)
        };
        let has_rows = |table: Oid| state.table(table).is_some_and(|table| is_here(table.storage));
        let wanted = state.asynchronous_indexes().filter(|index| has_rows(index.table));
        let wanted: HashMap<RelationId, Oid> =
            wanted.map(|index| (index.storage, index.oid)).collect();
        let gone: Vec<_> = running
            .keys()
            .filter(|(storage, index)| wanted.get(storage) != Some(index))
            .copied()
            .collect();
        for (storage, index) in gone {
            if let Some((stop, task)) = running.remove(&(storage, index)) {
                stop.cancel();
                let _ended = task.await;
            }
        }
        let unwanted: Vec<_> = core
            .feeds
            .kept
            .lock()
            .extract_if(.., |storage, _| !wanted.contains_key(storage))
            .collect();
        core.feeds.reached.lock().retain(|storage, _| wanted.contains_key(storage));
        core.feeds.demands.lock().retain(|storage, _| wanted.contains_key(storage));
        core.tails.0.lock().retain(|storage, _| wanted.contains_key(storage));
        if !unwanted.is_empty() && !stop.is_cancelled() {
            hold(&core);
        }
        for (storage, index) in wanted {
            running.entry((storage, index)).or_insert_with(|| {
                let stop = stop.child_token();
                let feed = Feed { core: Arc::clone(&core), index, storage };
                (stop.clone(), common::tasks::spawn("index_feed", follow(feed, stop)))
            });
        }
        if !matches!(stop.run_until_cancelled(versions.changed()).await, Some(Ok(()))) {
            for (_, task) in running.into_values() {
                let _ended = task.await;
            }
            return;
        }
    }
}

/// One index's task: goes on after failures.
async fn follow(feed: Feed, stop: CancellationToken) {
    loop {
        let Some(Err(error)) = stop.run_until_cancelled(feed.run()).await else { return };
        tracing::debug!(
            index = %feed.index,
            %error,
            state = %error.sqlstate(),
            "an index feed starts again"
        );
        // A rewrite that commits during the build makes its key space unreadable at the snapshot.
        if error.sqlstate() == SqlState::SNAPSHOT_TOO_OLD
            || matches!(error, WorkerError::Repartitioned)
            || feed.core.feeds.is_far_behind(feed.storage, feed.core.engine.log_end())
        {
            stop.run_until_cancelled(feed.give_up_log(&error)).await;
        }
        if stop.run_until_cancelled(tokio::time::sleep(RETRY)).await.is_none() {
            return;
        }
    }
}

struct Feed {
    core: Arc<Core>,
    index: Oid,
    storage: RelationId,
}

impl Feed {
    async fn run(&self) -> Result<!> {
        let mut sender = Sender::new(Arc::clone(&self.core), self.index, self.storage);
        let saved = match self.core.feeds.get(self.storage) {
            Some(saved) => saved,
            None => {
                // Nothing is held for owners that do not answer.
                sender.open().await?;
                self.begin().await?
            }
        };
        let saved = if saved.built { saved } else { self.build(saved, &mut sender).await? };
        let mut log =
            LogReader::new(saved.position, saved.snapshot.max(self.core.delivered(self.storage)));
        let (mut saved, demand) =
            (saved, Arc::clone(self.core.feeds.demands.lock().entry(self.storage).or_default()));
        let (mut versions, mut tells_all) = (self.core.cache.subscribe(), true);
        let mut quiet = std::pin::pin!(beat(QUIET_PERIOD));
        loop {
            let next = tokio::time::Instant::now() + PERIOD;
            let owners = if tells_all { vec![None] } else { demand.owners() };
            self.step(&mut log, &mut sender, &owners).await?;
            if common::fail_point::is_due("index.feed_paused") {
                std::future::pending::<()>().await;
            }
            let position = log.restart_position();
            if position.0.saturating_sub(saved.position.0)
                >= SAVE_BYTES.min(self.core.feeds.backlog_bytes_max / BACKLOG_SEGMENTS)
            {
                saved.position = position;
                self.save(saved).await?;
                hold(&self.core);
            }
            let is_needed = log.has_prepares() || !demand.owners().is_empty();
            let paused = async {
                tokio::time::sleep_until(next).await;
                tokio::select! {
                    biased;
                    () = &mut quiet => quiet.set(beat(QUIET_PERIOD)),
                    // Entries may have moved.
                    Ok(()) = versions.changed() => {}
                    () = std::future::ready(()), if is_needed => return false,
                    () = self.core.pipeline.grown_beyond(log.position()) => return false,
                }
                true
            };
            tells_all = tokio::select! {
                biased;
                tells_all = paused => tells_all,
                () = demand.waker.notified() => false,
            };
        }
    }

    /// Lets go of the log and of the snapshot, for a rebuild.
    async fn give_up_log(&self, cause: &WorkerError) {
        tracing::warn!(
            index = %self.index,
            %cause,
            "an asynchronous index is too far behind; its entries from this worker will be rebuilt"
        );
        // The disk may be full because of this very log. After a restart the missing log says the
        // same.
        if let Err(error) = self.save(Saved::idle(true)).await {
            tracing::debug!(
                index = %self.index,
                %error,
                "the need for a rebuild could not be saved"
            );
            self.core.feeds.kept.lock().insert(self.storage, Saved::idle(true));
        }
        hold(&self.core);
    }

    /// Chooses the snapshot that the index is built from.
    async fn begin(&self) -> Result<Saved> {
        let core = &self.core;
        let state = core.cache.current();
        let index = state.index(self.index).filter(|index| index.storage == self.storage);
        let table = index
            .and_then(|index| state.table(index.table))
            .ok_or(WorkerError::UnknownIndex(self.index))?;
        // ROLLBACK TO can bring back an index whose feed has ended, with the entries that it sent.
        let has_fed = core.engine.metadata(FEEDS_SHARD, &saved_key(self.storage)).is_some()
            && !core.owned(&state, table.storage).is_empty();
        let (position, is_rebuild) = {
            let mut kept = core.feeds.kept.lock();
            let saved = kept.entry(self.storage).or_insert(Saved::idle(has_fed));
            saved.position = core.engine.log_end();
            (saved.position, saved.is_rebuild)
        };
        hold(core);
        let begun = async {
            core.writers
                .wait_for_version(table.storage, state.version(), OLD_WRITERS_LIMIT)
                .await?;
            core.writers.wait_for_present(table.storage, OLD_WRITERS_LIMIT).await?;
            let snapshot = core.timestamp().await?;
            let saved = Saved { snapshot, built: false, position, is_rebuild };
            self.save(saved).await?;
            Ok(saved)
        };
        begun.await.inspect_err(|_: &WorkerError| {
            core.feeds.kept.lock().insert(self.storage, Saved::idle(is_rebuild));
            hold(core);
        })
    }

    async fn save(&self, saved: Saved) -> Result<()> {
        let value = rmp_serde::to_vec_named(&saved)
            .map_err(|error| WorkerError::Background(error.to_string()))?;
        let record = Record::Metadata { key: saved_key(self.storage), value: Some(value.into()) };
        self.core.pipeline.submit(Job::plain(vec![(FEEDS_SHARD, record)])).await?;
        self.core.feeds.kept.lock().insert(self.storage, saved);
        Ok(())
    }

    /// Sends the entries of all rows of the snapshot.
    async fn build(&self, saved: Saved, sender: &mut Sender) -> Result<Saved> {
        // The rows that have come before the snapshot belong to it. An empty proposal answers the
        // newest version.
        let newest =
            self.core.catalog.propose(CatalogVersion(u64::MAX), changes::serialize(&[])).await?;
        let state = self.core.state(newest).await?;
        sender.open().await?;
        let table = state
            .index(self.index)
            .and_then(|index| state.table(index.table))
            .ok_or(WorkerError::UnknownIndex(self.index))?;
        self.core.settle(table.storage, ReadAt::Snapshot(saved.snapshot)).await?;
        let target = sender.target(&self.core.cache.current())?;
        for partition in self.core.owned(&state, table.storage) {
            let mut from = Some(partition.range.lo.clone());
            while let Some(lo) = from {
                let rows = self.core.rows(table.storage, &partition, lo, saved.snapshot).await?;
                for (key, version, row) in &rows.rows {
                    sender.add(
                        &target,
                        if saved.is_rebuild { saved.snapshot } else { *version },
                        key,
                        None,
                        Some(row),
                    )?;
                }
                sender.send(None).await?;
                from = rows.next;
            }
        }
        if saved.is_rebuild {
            sender.end_rebuild(saved.snapshot).await?;
        } else {
            sender.send(Some(saved.snapshot)).await?;
        }
        let built = Saved { built: true, is_rebuild: false, ..saved };
        self.save(built).await?;
        tracing::info!(
            index = %self.index,
            "an asynchronous index is built from this worker's rows"
        );
        Ok(built)
    }

    /// Reads the log to its end and sends what it says. `owners` want the watermark.
    async fn step(
        &self,
        log: &mut LogReader,
        sender: &mut Sender,
        owners: &[Option<GroupId>],
    ) -> Result<()> {
        let core = &self.core;
        if !sender.is_open() {
            sender.open().await?;
            self.note_reached(log, sender, Timestamp::MIN);
        }
        let closing = core.timestamp().await?;
        core.pipeline.settle(closing).await;
        core.pipeline.confirm().await?;
        // A commit in doubt may yet appear in the log, below the closed timestamp.
        core.refuse_in_doubt(self.storage, closing)?;
        if log.has_prepares() {
            // A decision may be in the log without having been synced; only what is durable can be
            // read.
            core.pipeline.sync().await?;
        }
        let end = core.engine.log_end();
        while log.position() < end {
            let frames = self.read_log(log.position()).await?;
            if frames.is_empty() {
                break;
            }
            // Loaded after the frames were written: it knows every relation in them that still
            // exists.
            let state = core.cache.current();
            let target = sender.target(&state)?;
            let rereads = log.take(target.table, frames, &mut |at, change| {
                sender.add_change(&target, at, change)
            })?;
            for reread in rereads {
                self.read_again(&reread, &target, sender).await?;
            }
            if log.position() < end {
                sender.send(None).await?;
            }
        }
        let closed = closing.min(log.below_prepares());
        let wants = |owner| owners.contains(&None) || owners.contains(&Some(owner));
        sender.send_to(Some(closed), wants).await?;
        self.note_reached(log, sender, closed);
        Ok(())
    }

    fn note_reached(&self, log: &LogReader, sender: &Sender, closed: Timestamp) {
        let (watermark, position) = (sender.watermark(), log.restart_position());
        let reached = Reached { sent: watermark.max(closed), watermark, position };
        self.core.feeds.reached.lock().insert(self.storage, reached);
        self.core.feeds.progress.send_replace(());
    }

    async fn read_log(&self, from: LogPosition) -> Result<Vec<(LogPosition, Frame)>> {
        let engine = Arc::clone(&self.core.engine);
        read(false, move || Ok(engine.read_log(from, READ_BYTES)?)).await
    }

    /// Sends the changes of a transaction that was too large to be kept until its decision.
    async fn read_again(
        &self,
        reread: &Reread,
        target: &Target,
        sender: &mut Sender,
    ) -> Result<()> {
        let mut position = reread.from;
        while position < reread.to {
            let frames = self.read_log(position).await?;
            let Some((next, _)) = frames.last() else { break };
            position = *next;
            for (_, frame) in frames {
                reread.take(target.table, frame, &mut |at, change| {
                    sender.add_change(target, at, change)
                })?;
            }
            sender.send(None).await?;
        }
        Ok(())
    }
}
