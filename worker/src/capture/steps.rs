//! The way of a note: from its writer into the log, and from there into the stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::state::changes;
use catalog::state::streams::StreamChange;
use common::ids::{CatalogVersion, LogPosition, RelationId, Timestamp};
use rpc::stream_api::StreamReply;
use rpc::worker_api::PartitionWrites;
use storage::{Change, Frame, Record};

use crate::capture::state::{Progress, SHARD, Saved};
use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::feed_log::LogReader;
use crate::index::feed_source::{READ_BYTES, hold};
use crate::read::read;
use crate::txn::participants::Phase;

/// The pieces of one request are joined up to this size.
const JOINED_BYTES_MAX: usize = 64 << 10;
/// The pieces of one frame.
const FRAME_BYTES: usize = 4 << 20;
/// So much of the log is read on the runtime's thread.
const INLINE_BYTES: u64 = 64 << 10;
/// How long one call waits for older writers.
const WRITERS_WAIT: Duration = Duration::from_secs(1);

impl Core {
    /// The notes of a request as the log has them; none if no slot wants any. The caller is among
    /// the writers or the participants, and this worker knows its version of the catalog.
    pub(crate) async fn admit_notes(
        self: &Arc<Self>,
        mut notes: PartitionWrites,
        transaction: u64,
    ) -> Result<Vec<Change>> {
        if self.cache.peek().live_slots().next().is_none() {
            return Ok(Vec::new());
        }
        self.start_capture().await?;
        notes.writes.sort_by(|one, other| one.key.cmp(&other.key));
        let mut pieces: Vec<(Bytes, Vec<u8>)> = Vec::new();
        for write in notes.writes {
            let notes = write.row.unwrap_or_default();
            match pieces.last_mut() {
                Some((_, last)) if last.len() + notes.len() <= JOINED_BYTES_MAX => {
                    last.extend_from_slice(&notes)
                }
                _ => pieces.push((write.key, notes.into())),
            }
        }
        let change = |(key, notes): (Bytes, Vec<u8>)| Change {
            relation: RelationId::NOTES,
            key: [&transaction.to_be_bytes(), &key[..]].concat().into(),
            value: Some(notes.into()),
            before: None,
        };
        Ok(pieces.into_iter().map(change).collect())
    }

    /// Joins the stream, and holds the log from its end on.
    async fn start_capture(self: &Arc<Self>) -> Result<()> {
        if self.capture.is_running() {
            return Ok(());
        }
        let core = Arc::clone(self);
        detached(async move {
            let mut progress = core.capture.turn.lock().await;
            if !core.capture.is_running() {
                let joined = core.propose_stream(StreamChange::Join(core.id)).await?;
                let position = Some(core.engine.log_end());
                let saved = Saved { position, joined, ..core.capture.saved() };
                (*core.capture.saved.lock(), progress.log) = (saved, None);
                hold(&core);
                core.pipeline.submit(Job::plain(vec![saved.record()])).await?;
                core.capture.set_running(true);
            }
            Ok(())
        })
        .await
    }

    /// See [`rpc::stream_api::StreamRequest::AwaitWriters`].
    pub(crate) async fn await_older_writers(
        self: &Arc<Self>,
        version: CatalogVersion,
    ) -> Result<StreamReply> {
        // One that was prepared under another leader is not known by its version.
        let mut prepared = self.participants.all();
        prepared.retain(|participant| matches!(participant.phase(), Phase::Prepared(_)));
        let decided = futures::future::join_all(prepared.iter().map(|it| it.ended()));
        if tokio::time::timeout(WRITERS_WAIT, decided).await.is_err()
            || self.writers.wait_for_all(version, WRITERS_WAIT).await.is_err()
        {
            return Ok(StreamReply::NotYet);
        }
        self.pipeline.confirm().await?;
        Ok(StreamReply::Done)
    }

    pub(super) async fn propose_stream(&self, change: StreamChange) -> Result<CatalogVersion> {
        let changes = changes::serialize(&[change.into()]);
        let version = self.catalog.propose(CatalogVersion(u64::MAX), changes).await?;
        self.await_version(version).await.map(|()| version)
    }

    /// Stores the commits up to a timestamp that the oracle has passed. Answers how far that was
    /// possible: an undecided transaction may be in the way.
    pub(super) async fn close(self: &Arc<Self>, up_to: Timestamp) -> Result<Timestamp> {
        self.pipeline.settle(up_to).await;
        self.pipeline.confirm().await?;
        if self.pipeline.has_doubts() {
            return Err(WorkerError::InDoubt);
        }
        if let Ok(progress) = self.capture.turn.try_lock()
            && let Some(log) = &progress.log
            && log.position() >= self.engine.log_end()
            && log.below_prepares() >= up_to
        {
            return Ok(up_to);
        }
        let (core, turn) = (Arc::clone(self), Arc::clone(&self.capture.turn));
        let mut progress = turn.lock_owned().await;
        detached(async move { core.store_committed(&mut progress, up_to).await }).await
    }

    /// As [`Self::close`], for who has settled the timestamp and has the turn.
    pub(super) async fn store_committed(
        &self,
        progress: &mut Progress,
        up_to: Timestamp,
    ) -> Result<Timestamp> {
        if self.capture.is_broken(&self.engine) {
            return Err(WorkerError::SnapshotTooOld);
        }
        let saved = self.capture.saved();
        let Some(position) = saved.position else { return Ok(up_to) };
        let mut log = progress.log.take().unwrap_or_else(|| LogReader::new(position, saved.closed));
        self.store_notes(&mut log, progress).await?;
        if log.below_prepares() < up_to {
            // Its decision may wait for the next sync.
            self.pipeline.sync().await?;
            self.store_notes(&mut log, progress).await?;
        }
        Ok(up_to.min(progress.log.insert(log).below_prepares()))
    }

    async fn store_notes(&self, log: &mut LogReader, progress: &mut Progress) -> Result<()> {
        let end = self.engine.log_end();
        let frames_at = |from: LogPosition| {
            let (engine, is_short) = (Arc::clone(&self.engine), end.0 - from.0 <= INLINE_BYTES);
            read(is_short, move || Ok(engine.read_log(from, READ_BYTES)?))
        };
        while log.position() < end {
            let (frames, mut pieces) = (frames_at(log.position()).await?, Vec::new());
            if frames.is_empty() {
                return Err(WorkerError::Background("the log ends before its end".to_owned()));
            }
            let rereads = log.take(RelationId::NOTES, frames, &mut keep_in(&mut pieces))?;
            self.store_pieces(pieces, progress).await?;
            for reread in rereads {
                let mut position = reread.from;
                while position < reread.to.min(end) {
                    let mut pieces = Vec::new();
                    for (next, frame) in frames_at(position).await? {
                        reread.take(RelationId::NOTES, frame, &mut keep_in(&mut pieces))?;
                        position = next;
                    }
                    self.store_pieces(pieces, progress).await?;
                }
            }
        }
        Ok(())
    }

    /// Without a sync: the saved position follows them in the log.
    async fn store_pieces(
        &self,
        pieces: Vec<(Timestamp, Change)>,
        progress: &mut Progress,
    ) -> Result<()> {
        let mut pieces = pieces.into_iter().peekable();
        while let Some(&(at, _)) = pieces.peek() {
            let (mut changes, mut bytes) = (Vec::new(), 0);
            while let Some((committed, piece)) = pieces.next_if(|_| bytes < FRAME_BYTES) {
                progress.newest = progress.newest.max(committed);
                bytes += piece.value.as_ref().map_or(0, Bytes::len);
                changes.push(piece);
            }
            let frame: Frame = vec![(SHARD, Record::Write { at, changes })];
            self.pipeline.submit(Job::plain(frame).buffered()).await?;
        }
        Ok(())
    }
}

fn keep_in(pieces: &mut Vec<(Timestamp, Change)>) -> impl FnMut(Timestamp, &Change) -> Result<()> {
    |at, note| {
        let key = [&at.0.to_be_bytes(), &note.key[..]].concat().into();
        pieces.push((at, Change { relation: RelationId::STREAM, key, ..note.clone() }));
        Ok(())
    }
}

/// Runs to its end, even if the caller stops waiting.
async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let task = common::tasks::spawn("capture_step", work);
    task.await.map_err(|error| WorkerError::Background(error.to_string()))?
}
