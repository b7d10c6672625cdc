//! The engine: a directory with a log and bases, opened by one process at a time.
//!
//! The module `directory` lists its files. This folder has the code that works on the engine's
//! shared state: `recovery` builds it at opening, `checkpoint` flushes the memtables, `reclaim`
//! returns disk space, and `background` schedules those two. `merges` schedules each `merge_job`.
//! `pieces` keeps the files that come through the log, and `options` has the settings.
//!
//! One mutex serialises the writing and applying of frames. Durable frames are synced between the
//! two, without that mutex but under one of their own, so that provisional writes go on meanwhile.
//! Checkpoints run on a thread of the engine's own and hold both mutexes only to freeze the
//! memtables, when everything that is written is applied. Memory is bounded: appends wait while a
//! checkpoint is behind by more than twice the configured size, and fail when checkpoints fail.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use common::ids::{GroupId, LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

use crate::base::BaseFiles;
use crate::codec;
use crate::disk::{DirectoryLock, Disk};
use crate::error::StorageError;
use crate::log::{LogFiles, LogWriter};
use crate::memtable::Dropped;
use crate::record::{Frame, Record, TransactionState};
use crate::space::{Demand, Space};
use crate::sync_marker::SyncMarker;
use crate::transactions::{TransactionTable, UndecidedPrepares};
use crate::view::{Layers, View};

mod apply;
mod background;
mod checkpoint;
mod committed;
mod damage;
mod merge_job;
mod merges;
mod options;
mod pieces;
mod reclaim;
mod recovery;
mod shapes;

pub(crate) use background::Control;
use checkpoint::Checkpointer;
pub use damage::ScrubPosition;
use merges::Merges;
pub use options::EngineOptions;
pub use pieces::UnfinishedFile;

/// Memtables of less than this part of their limit are not flushed before their time.
const WORTH_FLUSHING: usize = 8;
/// Frames of more than this are not appended [at once](Engine::append_at_once).
const SHORT_BYTES: usize = 64 << 10;
/// How long an append at once waits for others.
const SHORT_WAIT: Duration = Duration::from_micros(200);

/// A transaction that the log has no decision for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredTransaction {
    pub id: TransactionId,
    /// Open or prepared.
    pub state: TransactionState,
    /// What a prepared one has written, each key once, in order; empty for an open one, which can
    /// only be aborted. Of very many keys, only some are here.
    pub keys: Vec<(ShardId, RelationId, Bytes)>,
    /// Where it may have written other keys.
    pub places: BTreeSet<(RelationId, ShardId)>,
}

/// Sizes and counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EngineStats {
    /// From the log's start to its end.
    pub log_bytes: u64,
    /// Memory of all memtables, frozen ones included.
    pub memtable_bytes: u64,
    /// The length of all files of the bases.
    pub base_bytes: u64,
    /// The relations that wait for a merge or have one under way, counted in each shard.
    pub pending_merges: u64,
    /// Memory of the columns that scans left.
    pub column_bytes: u64,
    /// Memory of the leaves that reads left.
    pub leaf_bytes: u64,
    /// Frames appended since the engine was opened.
    pub appends: u64,
    /// Syncs of the log since the engine was opened.
    pub syncs: u64,
}

/// One shard's state.
#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) layers: ArcSwap<Layers>,
    pub(crate) metadata: RwLock<BTreeMap<Bytes, Bytes>>,
}

impl Shard {
    /// Sets or removes a value of the metadata. Returns by how much the memtable grew, at most.
    pub(crate) fn set_metadata(&self, key: &[u8], value: Option<&[u8]>) -> usize {
        // The originals may be slices of a large frame.
        let (key, value) = (Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
        match &value {
            Some(value) => self.metadata.write().insert(key.clone(), value.clone()),
            None => self.metadata.write().remove(&key),
        };
        self.layers.load().active.metadata(key, value)
    }

    /// All metadata whose keys begin with `prefix`, in the order of the keys.
    pub(crate) fn metadata_with_prefix(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        let metadata = self.metadata.read();
        let from = metadata.range(Bytes::copy_from_slice(prefix)..);
        from.take_while(|(key, _)| key.starts_with(prefix))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }
}

/// Everything that the engine and its thread share. Locks are taken in the order checkpointer,
/// syncing, append, control.
#[derive(Debug)]
pub(crate) struct Shared {
    /// For the threads that it starts.
    pub(crate) this: Weak<Self>,
    pub(crate) directory: PathBuf,
    pub(crate) bases: Arc<BaseFiles>,
    pub(crate) merges: Merges,
    /// Whether intents in table files keep many outcomes from being forgotten.
    pub(crate) remembers_too_much: AtomicBool,
    /// See [`Engine::take_flushed`].
    pub(crate) flushed: Mutex<BTreeSet<(ShardId, RelationId)>>,
    pub(crate) space: Arc<Space>,
    pub(crate) sync_marker: SyncMarker,
    pub(crate) memtable_bytes_max: AtomicUsize,
    pub(crate) flush_threads: usize,
    pub(crate) apply_threads: usize,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) shards: Vec<Shard>,
    pub(crate) transactions: Arc<TransactionTable>,
    pub(crate) files: Arc<LogFiles>,
    /// Held from the writing of durable frames until they are applied.
    pub(crate) syncing: Mutex<()>,
    pub(crate) append: Mutex<LogWriter>,
    pub(crate) checkpointer: Mutex<Checkpointer>,
    pub(crate) control: Mutex<Control>,
    /// Signals `control` to the thread.
    pub(crate) work: Condvar,
    /// Signals that memtables were frozen or flushed.
    pub(crate) room: Condvar,
    pub(crate) last_timestamp: AtomicU64,
    pub(crate) oldest_snapshot: AtomicU64,
    /// See [`Engine::forgotten_below`].
    pub(crate) forgotten_below: AtomicU64,
    /// Below which timestamps the prepares of each group have their decisions.
    pub(crate) decided_up_to: RwLock<HashMap<GroupId, Timestamp>>,
    /// See [`Engine::set_undecided`].
    pub(crate) undecided: RwLock<UndecidedPrepares>,
    pub(crate) hold: AtomicU64,
    pub(crate) checkpoint_position: AtomicU64,
    pub(crate) active_bytes: AtomicUsize,
    pub(crate) frozen_bytes: AtomicUsize,
    /// The log position of the last freeze.
    pub(crate) frozen_end: AtomicU64,
    pub(crate) shut: AtomicBool,
    pub(crate) appends: AtomicU64,
    pub(crate) syncs: AtomicU64,
    /// Whether checkpoints run on a thread of their own: not in a simulation, which has only one.
    pub(crate) has_thread: bool,
    /// Last: the directory is free for others only when everything else is closed.
    pub(crate) _lock: DirectoryLock,
}

impl Shared {
    /// The shard of that id.
    fn shard(&self, id: ShardId) -> Result<&Shard, StorageError> {
        self.shards.get(id.0 as usize).ok_or(StorageError::NoSuchShard {
            shard: id,
            shards: u32::try_from(self.shards.len()).unwrap_or(u32::MAX),
        })
    }

    /// Applies a record of the frame that ends at `end` to memory. `has` says that the shard's base
    /// has it already, or that the caller adds its rows.
    pub(crate) fn apply(&self, shard: &Shard, record: &Record, end: LogPosition, has: bool) {
        self.transactions.apply(record, end);
        let newest = match record {
            Record::Write { at, .. } => at.0,
            Record::Provisional { transaction, at, .. }
            | Record::Prepare { transaction, at, .. }
            | Record::Undo { transaction, at, .. } => at.0.max(transaction.0),
            Record::Decide { transaction, outcome } => {
                outcome.map_or(0, |at| at.0).max(transaction.0)
            }
            Record::Attach(attachment) => attachment.newest.0,
            Record::Metadata { .. }
            | Record::DropRange { .. }
            | Record::FilePiece { .. }
            | Record::Opaque(_) => 0,
        };
        self.last_timestamp.fetch_max(newest, Ordering::AcqRel);
        if has {
            return;
        }
        let layers = shard.layers.load();
        let grown = match record {
            Record::Write { at, changes } => layers.active.write(*at, None, changes),
            Record::Provisional { transaction, at, changes } => {
                layers.active.write(*at, Some(*transaction), changes)
            }
            Record::Metadata { key, value } => shard.set_metadata(key, value.as_deref()),
            Record::FilePiece { relation, file, offset, bytes } => {
                shard.add_piece(*relation, *file, *offset, bytes)
            }
            Record::Attach(attachment) => shard.attach(attachment, &self.bases.pages),
            Record::DropRange { relation, lo, hi } => {
                let hi = hi.as_ref().map(|hi| Bytes::copy_from_slice(hi));
                layers.active.drop_range(Dropped {
                    relation: *relation,
                    lo: Bytes::copy_from_slice(lo),
                    hi,
                })
            }
            Record::Prepare { .. }
            | Record::Decide { .. }
            | Record::Undo { .. }
            | Record::Opaque(_) => 0,
        };
        self.active_bytes.fetch_add(grown, Ordering::AcqRel);
    }
}

/// Learns of each record when it has been applied, before its append returns. It holds up the log
/// meanwhile.
pub trait Observer: Send + Sync {
    fn applied(&self, record: &Record);
}

/// A group's disk. See the crate's description.
#[derive(Debug)]
pub struct Engine {
    pub(crate) shared: Arc<Shared>,
    pub(crate) thread: Mutex<Option<JoinHandle<()>>>,
    segment_bytes: u64,
    observer: ArcSwapOption<Weak<dyn Observer>>,
}

impl Engine {
    /// Opens or makes a data directory, and recovers what the log has.
    pub fn open(options: EngineOptions) -> Result<Arc<Self>, StorageError> {
        let segment_bytes = options.segment_bytes;
        let opened = recovery::open(options)?;
        let shared = Arc::new_cyclic(|this| Shared { this: Weak::clone(this), ..opened });
        let start = |shared: Arc<Shared>| {
            let preloader = Arc::new(background::Preloader(Arc::downgrade(&shared)));
            shared.bases.leaves.preloader.get_or_init(|| preloader.into());
            let path = shared.directory.clone();
            let thread = std::thread::Builder::new()
                .name("checkpoint".to_owned())
                .spawn(move || shared.run());
            thread.map_err(StorageError::io("start the checkpoint thread of", &path))
        };
        let thread = if shared.has_thread { Some(start(Arc::clone(&shared))?) } else { None };
        let observer = ArcSwapOption::empty();
        let engine = Arc::new(Self { shared, thread: Mutex::new(thread), segment_bytes, observer });
        engine.shared.request_work(&[]);
        engine.shared.wake(|control| (control.reclaim, control.tidy) = (true, true));
        Ok(engine)
    }

    /// Appends frames: durable and visible on return. Returns the position after the last. After an
    /// error none of them is visible, and none ever will be, unless it is
    /// [`StorageError::InDoubt`].
    pub fn append(&self, frames: &[Frame]) -> Result<LogPosition, StorageError> {
        let demand = self.admit(frames)?;
        let appended = self.append_and_sync(frames, demand);
        self.shared.request_work(frames);
        appended
    }

    fn append_and_sync(
        &self,
        frames: &[Frame],
        demand: Demand,
    ) -> Result<LogPosition, StorageError> {
        let shared = &*self.shared;
        let _syncing = shared.syncing.lock();
        let mut writer = self.usable(shared.append.lock())?;
        let ends = writer.write(frames, demand, false)?;
        let sync = writer.begin_sync();
        drop(writer);
        let synced = sync.run();
        if sync.is_needed() && synced.is_ok() {
            shared.sync_marker.note(sync.last_segment, sync.end);
        }
        let mut writer = shared.append.lock();
        writer.end_sync(&sync, synced)?;
        if !shared.wants_checkpoint() {
            shared.bases.pace.note_commit();
        }
        shared.syncs.fetch_add(1, Ordering::Relaxed);
        self.apply(writer, frames, &ends)
    }

    /// As [`Self::append`], but durable only with the next append: for provisional writes, which a
    /// crash may take.
    pub fn append_buffered(&self, frames: &[Frame]) -> Result<LogPosition, StorageError> {
        let demand = self.admit(frames)?;
        self.append_by(self.shared.append.lock(), frames, demand, false)
    }

    /// As [`Self::append_buffered`] for frames that are short, if that does not have to wait:
    /// otherwise nothing happens, and the answer is `None`.
    pub fn append_at_once(&self, frames: &[Frame]) -> Result<Option<LogPosition>, StorageError> {
        let shared = &*self.shared;
        let (demand, bytes) = self.weigh(frames)?;
        if bytes > SHORT_BYTES
            || shared.wants_checkpoint()
            || shared.space.is_tight()
            || shared.must_wait(demand, bytes)
        {
            return Ok(None);
        }
        let Some(writer) = shared.append.try_lock_for(SHORT_WAIT) else { return Ok(None) };
        self.append_by(writer, frames, demand, are_intents(frames)).map(Some)
    }

    fn append_by(
        &self,
        writer: MutexGuard<'_, LogWriter>,
        frames: &[Frame],
        demand: Demand,
        may_hold: bool,
    ) -> Result<LogPosition, StorageError> {
        let appended = self.usable(writer).and_then(|mut writer| {
            let ends = writer.write(frames, demand, may_hold)?;
            self.apply(writer, frames, &ends)
        });
        self.shared.request_work(frames);
        appended
    }

    /// Waits until there is room for frames.
    fn admit(&self, frames: &[Frame]) -> Result<Demand, StorageError> {
        let (demand, bytes) = self.weigh(frames)?;
        self.shared.wait_for_room(demand, bytes).map(|()| demand)
    }

    /// What frames ask of the disk, and a bound of their size. Their shards must exist.
    fn weigh(&self, frames: &[Frame]) -> Result<(Demand, usize), StorageError> {
        for (shard, _) in frames.iter().flatten() {
            self.shared.shard(*shard)?;
        }
        Ok((Demand::of(frames), frames.iter().map(codec::body_bound).sum()))
    }

    fn usable<'a>(
        &self,
        writer: MutexGuard<'a, LogWriter>,
    ) -> Result<MutexGuard<'a, LogWriter>, StorageError> {
        if self.shared.shut.load(Ordering::Acquire) {
            Err(StorageError::ShutDown)
        } else {
            Ok(writer)
        }
    }

    /// Makes frames that are written visible. Returns the position after the last.
    fn apply(
        &self,
        writer: MutexGuard<'_, LogWriter>,
        frames: &[Frame],
        ends: &[LogPosition],
    ) -> Result<LogPosition, StorageError> {
        let shared = &*self.shared;
        for (frame, end) in frames.iter().zip(ends) {
            shared.apply_frame(frame, *end)?;
        }
        if let Some(observer) = self.observer.load().as_deref().and_then(Weak::upgrade) {
            frames.iter().flatten().for_each(|(_, record)| observer.applied(record));
        }
        shared.appends.fetch_add(frames.len() as u64, Ordering::Relaxed);
        Ok(ends.last().copied().unwrap_or_else(|| writer.end()))
    }

    /// Panics unless an invariant holds, in release builds too. A panic ends only one thread or
    /// task, and may be caught, so the engine is poisoned first: appends and checkpoints fail with
    /// [`StorageError::Poisoned`] until it is opened again. Readers go on.
    #[track_caller]
    pub fn assert_invariant(&self, holds: bool, invariant: &'static str) {
        self.shared.files.assert_invariant(holds, invariant);
    }

    /// Replaces the observer. A later view has all that this one does not learn of.
    pub fn observe(&self, observer: Weak<dyn Observer>) {
        self.observer.store(Some(Arc::new(observer)));
    }

    /// A shard's state for readers. A shard that does not exist is empty.
    pub fn view(&self, shard: ShardId) -> View {
        let layers = match self.shared.shards.get(shard.0 as usize) {
            Some(shard) => shard.layers.load_full(),
            None => Arc::default(),
        };
        View { layers, transactions: Arc::clone(&self.shared.transactions) }
    }

    /// Durable frames after `from`, each with the position of the next: at least one if there is
    /// any, up to `max_bytes`.
    pub fn read_log(
        &self,
        from: LogPosition,
        max_bytes: usize,
    ) -> Result<Vec<(LogPosition, Frame)>, StorageError> {
        self.shared.files.read(from, max_bytes).inspect_err(|error| self.note_damage(error))
    }

    /// The end of what [`Self::read_log`] returns.
    pub fn log_end(&self) -> LogPosition {
        self.shared.files.readable_end()
    }

    /// Keeps the frames at and after `from` for readers of the log. Everything that was there at
    /// opening is kept until this is called.
    pub fn hold_log(&self, from: LogPosition) {
        self.shared.hold.store(from.0, Ordering::Release);
        self.shared.wake(|control| control.trim = true);
    }

    /// What [`Self::hold_log`] said last.
    pub fn log_held(&self) -> LogPosition {
        LogPosition(self.shared.hold.load(Ordering::Acquire))
    }

    /// Whether the disk is nearly full, so that all that can be freed should be.
    pub fn is_space_tight(&self) -> bool {
        self.shared.space.is_tight()
    }

    /// The free space of the disk; none if that is [tight](Self::is_space_tight).
    pub fn spare_disk_bytes(&self) -> u64 {
        let available = self.shared.space.measure();
        if self.is_space_tight() { 0 } else { available }
    }

    /// The oldest frame still there.
    pub fn log_start(&self) -> LogPosition {
        self.shared.files.start()
    }

    /// What [`Record::Metadata`] wrote last.
    pub fn metadata(&self, shard: ShardId, key: &[u8]) -> Option<Bytes> {
        self.shared.shards.get(shard.0 as usize)?.metadata.read().get(key).cloned()
    }

    /// All metadata of a shard whose keys begin with `prefix`, in the order of the keys.
    pub fn metadata_with_prefix(&self, shard: ShardId, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        self.shared.shard(shard).map(|it| it.metadata_with_prefix(prefix)).unwrap_or_default()
    }

    /// What the log says about a transaction.
    pub fn transaction_state(&self, id: TransactionId) -> TransactionState {
        self.shared.transactions.state(id)
    }

    /// Every commit that this copy has forgotten is below this timestamp. Ask it after the
    /// transaction's state.
    pub fn forgotten_below(&self) -> Timestamp {
        Timestamp(self.shared.forgotten_below.load(Ordering::SeqCst))
    }

    /// Whether a transaction is known to be aborted. Its state does not prove that: a late question
    /// logs an abort in the place of a forgotten commit.
    pub fn is_surely_aborted(&self, id: TransactionId) -> bool {
        self.transaction_state(id) == TransactionState::Aborted
            && Timestamp(id.0) >= self.forgotten_below()
    }

    /// Shows readers the outcome of a prepared transaction (its commit timestamp, or `None`) whose
    /// [`Record::Decide`] cannot be appended now. Nothing durable follows from it: the record is
    /// still to be appended.
    pub fn assume_decided(&self, id: TransactionId, outcome: Option<Timestamp>) {
        self.shared.last_timestamp.fetch_max(outcome.map_or(0, |at| at.0), Ordering::AcqRel);
        self.shared.transactions.assume_decided(id, outcome);
    }

    /// The undecided transactions, by id. Nothing may be appended meanwhile.
    pub fn recovered(&self) -> Result<Vec<RecoveredTransaction>, StorageError> {
        recovery::recovered(&self.shared)
    }

    /// How many shards there are.
    pub fn shards(&self) -> u32 {
        u32::try_from(self.shared.shards.len()).unwrap_or(u32::MAX)
    }

    /// The size of a log segment.
    pub fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// The highest timestamp in any record ever, and of any commit that is
    /// [assumed](Self::assume_decided).
    pub fn last_timestamp(&self) -> Timestamp {
        Timestamp(self.shared.last_timestamp.load(Ordering::Acquire))
    }

    /// Says that no reader has, or will have, a snapshot below `at`: versions that only such ones
    /// see may go. It never moves back.
    pub fn set_oldest_snapshot(&self, at: Timestamp) {
        self.shared.oldest_snapshot.fetch_max(at.0, Ordering::AcqRel);
    }

    /// Below which timestamps all prepares of each group have their decisions there: what is
    /// committed below them need not be remembered for them.
    pub fn set_decided_up_to(&self, decided: HashMap<GroupId, Timestamp>) {
        *self.shared.decided_up_to.write() = decided;
    }

    /// Names the prepares that hold [`Self::set_decided_up_to`] back. Other commits below the
    /// timestamp of a group need not be remembered for it.
    pub fn set_undecided(&self, undecided: UndecidedPrepares) {
        *self.shared.undecided.write() = undecided;
    }

    /// What [`Self::set_undecided`] said last.
    pub fn undecided(&self) -> UndecidedPrepares {
        self.shared.undecided.read().clone()
    }

    /// Takes the limits of memtables, caches and table files from other options. redb's caches keep
    /// their size.
    pub fn set_memory(&self, options: &EngineOptions) {
        self.shared.memtable_bytes_max.store(options.memtable_bytes_max, Ordering::Relaxed);
        self.shared.bases.leaves.set_limit(options.leaf_bytes());
        self.shared.bases.pages.set_limit(options.page_bytes());
        self.shared.bases.file_bytes.store(options.file_bytes, Ordering::Relaxed);
        self.shared.bases.columns.set_limit(options.column_cache_bytes);
        self.shared.request_work(&[]);
    }

    /// What [`Self::set_decided_up_to`] said last.
    pub fn decided_up_to(&self) -> HashMap<GroupId, Timestamp> {
        self.shared.decided_up_to.read().clone()
    }

    /// What [`Self::set_oldest_snapshot`] said last.
    pub fn oldest_snapshot(&self) -> Timestamp {
        Timestamp(self.shared.oldest_snapshot.load(Ordering::Acquire))
    }

    /// Flushes everything into the bases now, and returns the space of what was dropped. Blocks
    /// until that is done; reads and writes go on. The merges that are then due follow later.
    pub fn checkpoint(&self) -> Result<(), StorageError> {
        let flushed = self.shared.run_checkpoint();
        let tidied = self.shared.tidy();
        flushed.and(tidied).map(drop)
    }

    /// As [`Self::checkpoint`], and then removes every version that no snapshot at or above
    /// [`Self::oldest_snapshot`] sees, and shrinks the files.
    pub fn compact(&self) -> Result<(), StorageError> {
        self.shared.compact()
    }

    /// Has the memtables flushed soon, unless they are small: a scan of the base costs less than
    /// one of memory.
    pub fn flush_soon(&self) {
        if self.shared.active_bytes.load(Ordering::Acquire)
            > self.shared.memtable_limit() / WORTH_FLUSHING
        {
            self.shared.wake(|control| control.wanted = true);
        }
    }

    /// Ends: nothing can be appended any more, and the next opening has nothing to recover.
    pub fn shut_down(&self) -> Result<(), StorageError> {
        self.stop();
        self.shared.run_checkpoint()
    }

    /// Ends without a checkpoint: nothing can be appended any more. Readers go on.
    pub fn stop(&self) {
        {
            let _writer = self.shared.append.lock();
            self.shared.shut.store(true, Ordering::Release);
        }
        self.shared.wake(|control| control.stop = true);
        self.shared.room.notify_all();
        if let Some(thread) = self.thread.lock().take()
            && thread.join().is_err()
        {
            tracing::error!("the checkpoint thread panicked");
        }
        self.shared.merges.join();
    }

    /// Sizes and counts.
    pub fn stats(&self) -> EngineStats {
        let shared = &*self.shared;
        let memtable_bytes = shared.active_bytes.load(Ordering::Acquire)
            + shared.frozen_bytes.load(Ordering::Acquire);
        EngineStats {
            log_bytes: shared.files.bytes(),
            memtable_bytes: memtable_bytes as u64,
            base_bytes: shared.store_bytes() + shared.table_bytes(),
            pending_merges: shared.merges.pending() as u64,
            column_bytes: shared.bases.columns.bytes() as u64,
            leaf_bytes: shared.bases.leaves.bytes() as u64,
            appends: shared.appends.load(Ordering::Relaxed),
            syncs: shared.syncs.load(Ordering::Relaxed),
        }
    }
}

impl Shared {
    /// The length of the table files that are not in a store.
    fn table_bytes(&self) -> u64 {
        self.shards
            .iter()
            .filter_map(|shard| Some(shard.layers.load().base.as_ref()?.table_bytes))
            .sum()
    }

    fn store_bytes(&self) -> u64 {
        (0..self.shards.len())
            .filter_map(|number| u32::try_from(number).ok())
            .map(|number| self.bases.path(ShardId(number)))
            .filter_map(|path| self.disk.open(&path).and_then(|file| file.len()).ok())
            .sum()
    }
}

/// Whether frames have only writes of open transactions, which nobody needs before their end.
fn are_intents(frames: &[Frame]) -> bool {
    frames.iter().flatten().all(|(_, record)| matches!(record, Record::Provisional { .. }))
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.stop();
    }
}
