//! Opening a data directory: whose it is, what the bases have, what the log adds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use parking_lot::{Condvar, Mutex, RwLock};

use crate::base::resident::Budget;
use crate::base::{BaseFiles, BaseView, guarded};
use crate::check::check_not_ahead;
use crate::checkpoint_file::CheckpointState;
use crate::column_cache::ColumnCache;
use crate::directory::Format;
use crate::engine::checkpoint::Checkpointer;
use crate::engine::{EngineOptions, RecoveredTransaction, Shard, Shared};
use crate::error::StorageError;
use crate::log::{LogFiles, LogWriter};
use crate::memtable::Memtable;
use crate::record::{Frame, TransactionState};
use crate::space::Space;
use crate::sync_marker::SyncMarker;
use crate::transactions::{TransactionTable, Undone};
use crate::version::{Content, VersionKey};
use crate::view::Layers;
use crate::{directory, migration};

/// The bases of a directory, open.
struct Opened {
    checkpointer: Checkpointer,
    shards: Vec<Shard>,
    /// How far each shard's base has applied the log.
    applied: Vec<LogPosition>,
    /// The highest oldest snapshot by which versions were removed.
    oldest_snapshot: Timestamp,
}

/// Opens everything but the thread.
pub(crate) fn open(options: EngineOptions) -> Result<Shared, StorageError> {
    let (disk, directory) = (Arc::clone(&options.disk), options.dir.clone());
    disk.create_dir(&directory).map_err(StorageError::io("create", &directory))?;
    // Not even LOCK is created in a directory that is not ours.
    Format::read(&*disk, &directory)?;
    let lock = directory::lock(&*disk, &directory)?;
    let identity = migration::make_current(&disk, &directory)?;
    directory::sync(&*disk, &directory)?;
    let state = CheckpointState::load(&*disk, &directory, Format::Current(identity))?;
    let sync_marker = SyncMarker::open(&*disk, &directory, identity.id)?;
    sync_marker.check_against(&state)?;
    let files = Arc::new(LogFiles::open(
        Arc::clone(&disk),
        &directory.join(directory::LOG),
        identity.seal(),
        Some(sync_marker.mark()),
    )?);
    let columns = ColumnCache::new(
        options.column_cache_bytes,
        options.column_block_rows,
        &common::machine::spare_memory::SPARE,
    );
    let bases = BaseFiles {
        page_bytes: options.page_bytes(),
        leaves: Budget::new(options.leaf_bytes()),
        columns,
        ..BaseFiles::offline(Arc::clone(&disk), &directory, identity.id)
    };
    let opened = open_bases(&options, &bases, &state)?;
    let space = Arc::new(Space::open(Arc::clone(&disk), &directory));
    let shared = Shared {
        directory,
        bases,
        sync_marker,
        memtable_bytes_max: options.memtable_bytes_max.into(),
        disk,
        shards: opened.shards,
        transactions: Arc::new(TransactionTable::restored(state.transactions)),
        hold: AtomicU64::new(files.start().0),
        syncing: Mutex::default(),
        append: Mutex::new(LogWriter::new(
            Arc::clone(&files),
            Arc::clone(&space),
            options.segment_bytes,
        )),
        files,
        space,
        checkpointer: Mutex::new(opened.checkpointer),
        control: Mutex::default(),
        work: Condvar::new(),
        room: Condvar::new(),
        last_timestamp: AtomicU64::new(state.last_timestamp.0),
        oldest_snapshot: AtomicU64::new(opened.oldest_snapshot.0),
        forgotten_below: AtomicU64::new(0),
        decided_up_to: RwLock::default(),
        undecided: RwLock::default(),
        checkpoint_position: AtomicU64::new(state.position.0),
        active_bytes: AtomicUsize::new(0),
        frozen_bytes: AtomicUsize::new(0),
        frozen_end: AtomicU64::new(state.position.0),
        shut: AtomicBool::new(false),
        appends: AtomicU64::new(0),
        syncs: AtomicU64::new(0),
        has_thread: !common::simulation::is_active(),
        _lock: lock,
    };
    shared.raise_forgotten_below(&shared.transactions.entries());
    replay(&shared, state.position, &opened.applied)?;
    mark_recovered(&shared, state.number)?;
    shared.files.remove_leftovers()?;
    Ok(shared)
}

/// Records the recovered end of the log in the sync marker. A full disk does not prevent the start.
fn mark_recovered(shared: &Shared, checkpoint: u64) -> Result<(), StorageError> {
    let end = shared.files.end().0;
    let marked = shared.sync_marker.advance(|mark| {
        (mark.checkpoint, mark.last_segment, mark.synced_end) =
            (mark.checkpoint.max(checkpoint), shared.files.last_segment(), end);
    });
    marked.or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error) })
}

fn open_bases(
    options: &EngineOptions,
    bases: &BaseFiles,
    state: &CheckpointState,
) -> Result<Opened, StorageError> {
    let empty = |_| Shard { layers: ArcSwap::default(), metadata: RwLock::default() };
    let mut opened = Opened {
        checkpointer: Checkpointer::default(),
        shards: (0..options.shards).map(empty).collect(),
        applied: vec![LogPosition::default(); options.shards as usize],
        oldest_snapshot: state.oldest_snapshot,
    };
    bases.remove_leftovers()?;
    for (id, sequence_min) in state.expected_bases(bases.list()?) {
        let base = bases.open(id, sequence_min)?;
        let Some(shard) = opened.shards.get_mut(id.0 as usize) else {
            return Err(StorageError::TooFewShards {
                path: options.dir.clone(),
                found: id,
                shards: options.shards,
            });
        };
        let state = base.state()?;
        opened.applied[id.0 as usize] = state.applied;
        opened.oldest_snapshot = opened.oldest_snapshot.max(state.oldest);
        *shard.metadata.get_mut() = base
            .metadata()?
            .into_iter()
            .map(|(key, value)| (Bytes::from(key), Bytes::from(value)))
            .collect();
        let layers =
            Layers { active: Arc::default(), frozen: None, base: Some(Arc::new(base.view()?)) };
        shard.layers = ArcSwap::from_pointee(layers);
        opened.checkpointer.bases.insert(id, base);
    }
    Ok(opened)
}

/// Applies the log after the last checkpoint. Full memtables are flushed on the way; if that fails,
/// they hold what they held before the restart.
fn replay(shared: &Shared, from: LogPosition, applied: &[LogPosition]) -> Result<(), StorageError> {
    shared.files.verify_before(from)?;
    shared.files.sync_last()?;
    let tail = shared.files.replay(
        from,
        shared.sync_marker.mark().synced_end,
        &mut |end, frame: Frame| {
            for (id, record) in &frame {
                let number = id.0 as usize;
                let Some(shard) = shared.shards.get(number) else {
                    let shards = u32::try_from(shared.shards.len()).unwrap_or(u32::MAX);
                    return Err(StorageError::TooFewShards {
                        path: shared.directory.clone(),
                        found: *id,
                        shards,
                    });
                };
                shared.apply(shard, record, end, end <= applied[number]);
            }
            if shared.active_bytes.load(Ordering::Acquire) > 2 * shared.memtable_limit() {
                let mut checkpointer = shared.checkpointer.lock();
                let state = shared.freeze(&mut checkpointer, end);
                if let Err(error) = shared.finish_checkpoint(&mut checkpointer, state) {
                    tracing::warn!(%error, "a checkpoint during recovery failed");
                }
            }
            Ok(())
        },
    )?;
    for (number, applied) in (0..).zip(applied) {
        check_not_ahead(&shared.bases.path(ShardId(number)), *applied, tail.end)?;
    }
    shared.append.lock().resume(tail)
}

type Keys = BTreeSet<(ShardId, RelationId, Bytes)>;

/// The undecided transactions, with what the prepared ones have written.
pub(super) fn recovered(shared: &Shared) -> Result<Vec<RecoveredTransaction>, StorageError> {
    let mut found: BTreeMap<TransactionId, RecoveredTransaction> = BTreeMap::new();
    let mut prepared: BTreeMap<TransactionId, (Undone, Keys)> = BTreeMap::new();
    for (id, entry) in shared.transactions.entries() {
        if entry.decided().is_none() {
            let state = shared.transactions.state(id);
            if matches!(state, TransactionState::Prepared { .. }) {
                prepared.insert(id, (entry.undone, Keys::new()));
            }
            found.insert(id, RecoveredTransaction { id, state, keys: Vec::new() });
        }
    }
    if prepared.is_empty() {
        return Ok(found.into_values().collect());
    }
    for (number, shard) in shared.shards.iter().enumerate() {
        let id = ShardId(u32::try_from(number).expect("there are u32 shards"));
        let layers = shard.layers.load_full();
        let contents: Vec<_> = layers.memtables().map(Memtable::contents).collect();
        for (relation, row) in contents.iter().flat_map(|contents| contents.versions()) {
            if let Some((undone, keys)) = row.content.tag.and_then(|tag| prepared.get_mut(&tag))
                && undone.span_of(row.written).is_none()
            {
                keys.insert((id, relation, Bytes::copy_from_slice(row.key)));
            }
        }
        if let Some(view) = &layers.base
            && view.has_any_tag(prepared.keys().copied())?
        {
            guarded(|| add_stored_keys(view, id, &mut prepared))?;
        }
    }
    for (id, (_, keys)) in prepared {
        if let Some(transaction) = found.get_mut(&id) {
            transaction.keys = keys.into_iter().collect();
        }
    }
    Ok(found.into_values().collect())
}

/// Adds the keys that prepared transactions have written in a base.
fn add_stored_keys(
    base: &BaseView,
    id: ShardId,
    prepared: &mut BTreeMap<TransactionId, (Undone, Keys)>,
) -> Result<(), StorageError> {
    for version in base.versions.range::<&[u8]>(..).map_err(StorageError::base(&base.path))? {
        let (key, content) = version.map_err(StorageError::base(&base.path))?;
        let tag = Content::decode(content.value()).and_then(|content| content.tag);
        if let Some((undone, keys)) = tag.and_then(|tag| prepared.get_mut(&tag))
            && undone.span_of(VersionKey::timestamp(key.value())).is_none()
        {
            keys.insert((
                id,
                VersionKey::relation(key.value()),
                Bytes::copy_from_slice(VersionKey::key(key.value())),
            ));
        }
    }
    Ok(())
}
