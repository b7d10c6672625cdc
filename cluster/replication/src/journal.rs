//! The log that all replicas of a process share. It is an engine, for its checksums, its sync
//! marker and its handling of a full disk: Raft's entries are opaque records in that engine's log,
//! and everything else is its metadata.
//!
//! One task writes all that is queued with one sync. Writers wait while the queue is full.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::{Report, SqlError};
use common::ids::{LogPosition, ShardId};
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::{Engine, EngineOptions, Frame, Record};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SetOnce, mpsc, oneshot};
use tokio::time::Instant;

use crate::raft::{blocking, pack, unpack};
use crate::timing::{BLOCKED, STALL};

const SHARD: ShardId = ShardId(0);
/// Writes that share one sync, and their bytes, at most.
const WRITES_MAX: usize = 1_024;
const WRITE_BYTES_MAX: usize = 32 << 20;
/// The bytes that are queued or being written, at most. A larger frame goes alone.
pub(crate) const QUEUE_BYTES_MAX: usize = 2 * WRITE_BYTES_MAX;
/// What a write takes in the queue beside its frame, about.
const WRITE_OVERHEAD: usize = 256;
/// Between attempts to write to a full disk.
const FULL_PAUSE: Duration = Duration::from_millis(200);
/// A checkpoint, which lets old segments go, is run once this many of them are not needed.
const UNNEEDED_SEGMENTS: u64 = 2;

/// Called when a write is durable, or never will be.
pub(crate) type Done = Box<dyn FnOnce(Result<(), Report>) + Send>;

/// A frame that has room in the queue.
pub(crate) struct Admitted {
    frame: Frame,
    room: OwnedSemaphorePermit,
}

/// The shared log.
#[derive(Debug)]
pub struct Journal {
    engine: Arc<Engine>,
    queue: mpsc::UnboundedSender<(Admitted, Done)>,
    /// The free bytes of the queue.
    room: Arc<Semaphore>,
    health: Arc<Health>,
    /// From where each reader needs the log.
    holds: Mutex<BTreeMap<String, LogPosition>>,
}

#[derive(Debug, Default)]
struct Health {
    /// Why the write at the head of the queue waits.
    problem: Mutex<Option<String>>,
    failure: SetOnce<Report>,
    /// When the write in progress began.
    writing_since: Mutex<Option<Instant>>,
    /// How long the last one took.
    last_write: Mutex<Duration>,
}

impl Journal {
    /// Opens or creates it.
    pub async fn open(options: EngineOptions) -> Result<Arc<Self>, Report> {
        let engine = blocking(move || Engine::open(options)).await?;
        let (queue, writes) = mpsc::unbounded_channel();
        let health = Arc::<Health>::default();
        common::tasks::spawn(
            "journal",
            write_all(Arc::clone(&engine), writes, Arc::clone(&health)),
        );
        let room = Arc::new(Semaphore::new(QUEUE_BYTES_MAX));
        Ok(Arc::new(Self { engine, queue, room, health, holds: Mutex::default() }))
    }

    /// Its engine, whose metadata has room for the keys of others.
    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// The value of a key.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Report> {
        self.engine.metadata(SHARD, key.as_bytes()).map(|value| unpack(&value)).transpose()
    }

    /// Sets a key durably.
    pub async fn set(&self, key: &str, value: &impl Serialize) -> Result<(), Report> {
        self.write(vec![put(key, Some(pack(value)))]).await
    }

    /// The values of all keys that begin with `prefix`.
    pub(crate) fn values<T: DeserializeOwned>(&self, prefix: &str) -> Result<Vec<T>, Report> {
        self.engine
            .metadata_with_prefix(SHARD, prefix.as_bytes())
            .iter()
            .map(|(_, value)| unpack(value))
            .collect()
    }

    /// Writes a frame after all that are queued, and waits until it is durable.
    pub(crate) async fn write(&self, frame: Frame) -> Result<(), Report> {
        let (done, written) = oneshot::channel();
        self.enqueue(self.admit(frame).await, Box::new(move |result| _ = done.send(result)));
        written.await.unwrap_or_else(|_| Err(storage::StorageError::ShutDown.report()))
    }

    /// Waits until the queue has room for a frame.
    pub(crate) async fn admit(&self, frame: Frame) -> Admitted {
        let bytes = (storage::body_bound(&frame) + WRITE_OVERHEAD).min(QUEUE_BYTES_MAX);
        let room = Arc::clone(&self.room).acquire_many_owned(bytes as u32).await;
        Admitted { frame, room: room.expect("the semaphore is never closed") }
    }

    /// Queues a frame, which will lie at or after the present end of the log.
    pub(crate) fn enqueue(&self, frame: Admitted, done: Done) {
        if let Err(unsent) = self.queue.send((frame, done)) {
            (unsent.0.1)(Err(storage::StorageError::ShutDown.report()));
        }
    }

    /// Says from where a reader needs the log. Nothing is let go before [`Self::release`].
    pub(crate) fn hold(&self, reader: &str, from: Option<LogPosition>) {
        let mut holds = self.holds.lock();
        match from {
            Some(from) => _ = holds.insert(reader.to_owned(), from),
            None => _ = holds.remove(reader),
        }
    }

    /// Holds the log for a reader from its present end, unless the reader holds more. Returns that
    /// end.
    pub(crate) fn hold_end(&self, reader: &str) -> LogPosition {
        let mut holds = self.holds.lock();
        let end = self.engine.log_end();
        holds.entry(reader.to_owned()).or_insert(end);
        end
    }

    /// Lets go of the segments that no reader needs.
    pub(crate) async fn release(&self) -> Result<(), Report> {
        let end = self.engine.log_end();
        let from = self.holds.lock().values().copied().fold(end, LogPosition::min);
        if from.0.saturating_sub(self.engine.log_start().0)
            < UNNEEDED_SEGMENTS * self.engine.segment_bytes()
        {
            return Ok(());
        }
        self.engine.hold_log(from);
        let engine = Arc::clone(&self.engine);
        blocking(move || engine.checkpoint()).await
    }

    /// How long a write with its sync takes: the last one, or the present one if that is slower.
    pub(crate) fn sync_time(&self) -> Duration {
        self.writing_for().max(*self.health.last_write.lock())
    }

    /// Whether the disk hangs, or stays full.
    pub(crate) fn is_stalled(&self) -> bool {
        self.writing_for() > STALL
    }

    /// Whether the present write takes longer than any supported sync.
    pub(crate) fn is_blocked(&self) -> bool {
        self.writing_for() > BLOCKED
    }

    fn writing_for(&self) -> Duration {
        self.health.writing_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Why it cannot write now, if so.
    pub fn problem(&self) -> Option<String> {
        self.health.problem.lock().clone()
    }

    /// Says that this process cannot go on with its replicas. The first reason is kept.
    pub fn fail(&self, reason: Report) {
        _ = self.health.failure.set(reason);
    }

    /// As [`Engine::assert_invariant`]: nothing more is written to the journal, and the process
    /// stops, whichever task the panic ends.
    #[track_caller]
    pub(crate) fn assert_invariant(&self, holds: bool, invariant: &'static str) {
        if !holds {
            self.fail(Report::internal(format!("invariant violated: {invariant}")));
        }
        self.engine.assert_invariant(holds, invariant);
    }

    /// Waits for the reason why this process must stop.
    pub async fn failed(&self) -> Report {
        self.health.failure.wait().await.clone()
    }
}

/// The record that sets or removes a key.
pub(crate) fn put(key: &str, value: Option<Bytes>) -> (ShardId, Record) {
    (SHARD, Record::Metadata { key: Bytes::copy_from_slice(key.as_bytes()), value })
}

async fn write_all(
    engine: Arc<Engine>,
    mut queue: mpsc::UnboundedReceiver<(Admitted, Done)>,
    health: Arc<Health>,
) {
    while let Some(first) = queue.recv().await {
        let (mut frames, mut waiting, mut bytes, mut next) =
            (Vec::new(), Vec::new(), 0, Some(first));
        while let Some((Admitted { frame, room }, done)) = next {
            bytes += room.num_permits();
            frames.extend((!frame.is_empty()).then_some(frame));
            waiting.push((done, room));
            next = if waiting.len() < WRITES_MAX && bytes < WRITE_BYTES_MAX {
                queue.try_recv().ok()
            } else {
                None
            };
        }
        let written =
            if frames.is_empty() { Ok(()) } else { append(&engine, frames.into(), &health).await };
        if let Err(error) = &written {
            _ = health.failure.set(error.clone());
        }
        waiting.into_iter().for_each(|(done, _room)| done(written.clone()));
    }
}

/// Appends frames, however long the disk is full: Raft cannot skip an entry.
async fn append(engine: &Arc<Engine>, frames: Arc<[Frame]>, health: &Health) -> Result<(), Report> {
    let began = Instant::now();
    *health.writing_since.lock() = Some(began);
    loop {
        let (engine, frames) = (Arc::clone(engine), Arc::clone(&frames));
        match blocking(move || engine.append(&frames)).await {
            Err(error) if is_transient(&error) => {
                if health.problem.lock().replace(error.message.clone()).is_none() {
                    tracing::error!(%error, "the Raft log cannot be written, and waits");
                }
                tokio::time::sleep(FULL_PAUSE).await;
            }
            appended => {
                *health.problem.lock() = None;
                *health.last_write.lock() = began.elapsed();
                *health.writing_since.lock() = None;
                return appended.map(drop);
            }
        }
    }
}

/// Whether a write has failed for lack of something that may come back.
pub(crate) fn is_transient(error: &Report) -> bool {
    matches!(error.sqlstate, SqlState::DISK_FULL | SqlState::INSUFFICIENT_RESOURCES)
}
