//! Opening a data directory: whose it is, what the bases have, what the log adds.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use bytes::Bytes;
use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use parking_lot::{Condvar, Mutex, RwLock};
use table_files::{Access, FileId, KeySpan, PageCache};

use crate::base::resident::Budget;
use crate::base::{Base, BaseFiles, BaseView, Manifest};
use crate::check::check_not_ahead;
use crate::checkpoint_file::CheckpointState;
use crate::column_cache::ColumnCache;
use crate::directory::Format;
use crate::engine::checkpoint::Checkpointer;
use crate::engine::merges::Merges;
use crate::engine::{EngineOptions, RecoveredTransaction, Shard, Shared};
use crate::error::StorageError;
use crate::log::{LogFiles, LogWriter};
use crate::memtable::Memtable;
use crate::record::{Frame, TransactionState};
use crate::space::Space;
use crate::sync_marker::SyncMarker;
use crate::transactions::{TransactionTable, Undone};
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
    /// The table files that no manifest names.
    leftovers: Vec<(ShardId, FileId)>,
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
    let mut state = CheckpointState::load(&*disk, &directory, Format::Current(identity))?;
    let sync_marker = SyncMarker::open(&*disk, &directory, identity.id)?;
    sync_marker.check_against(&state)?;
    let files = Arc::new(LogFiles::open(
        Arc::clone(&disk),
        &directory.join(directory::LOG),
        identity.seal(),
        Some(sync_marker.mark()),
    )?);
    let bases = base_files(&options, identity.id);
    let transactions =
        Arc::new(TransactionTable::restored(std::mem::take(&mut state.transactions)));
    let opened = open_bases(&options, &bases, &state, &transactions)?;
    let space = Arc::new(Space::open(Arc::clone(&disk), &directory));
    let shared = Shared {
        this: Weak::new(),
        directory,
        bases,
        merges: Merges::default(),
        remembers_too_much: AtomicBool::new(false),
        flushed: Mutex::default(),
        sync_marker,
        memtable_bytes_max: options.memtable_bytes_max.into(),
        apply_threads: options.apply_threads,
        flush_threads: options.flush_threads.max(1),
        disk,
        shards: opened.shards,
        transactions,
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
    shared.bases.discard_tables(opened.leftovers.into_iter());
    note_shapeless(&shared);
    Ok(shared)
}

fn base_files(options: &EngineOptions, id: u64) -> Arc<BaseFiles> {
    let spare = &common::machine::spare_memory::SPARE;
    Arc::new(BaseFiles {
        store_cache_bytes: options.store_cache_bytes(),
        pages: PageCache::new(options.page_bytes()),
        leaves: Budget::new(options.leaf_bytes()),
        columns: ColumnCache::new(options.column_cache_bytes, options.column_block_rows, spare),
        file_bytes: options.file_bytes.into(),
        ..BaseFiles::offline(Arc::clone(&options.disk), &options.dir, id)
    })
}

fn note_shapeless(shared: &Shared) {
    for shard in &shared.shards {
        if let Some(base) = &shard.layers.load().base {
            let relations = base.relations.keys().copied();
            shared.note_flushed(base, relations.filter(|it| shard.shape(*it).is_none()));
        }
    }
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
    bases: &Arc<BaseFiles>,
    state: &CheckpointState,
    transactions: &Arc<TransactionTable>,
) -> Result<Opened, StorageError> {
    let empty = |_| Shard { layers: ArcSwap::default(), metadata: RwLock::default() };
    let mut opened = Opened {
        checkpointer: Checkpointer::default(),
        shards: (0..options.shards).map(empty).collect(),
        applied: vec![LogPosition::default(); options.shards as usize],
        oldest_snapshot: state.oldest_snapshot,
        leftovers: Vec::new(),
    };
    bases.remove_leftovers()?;
    for (id, sequence_min) in state.expected_bases(bases.list()?) {
        let store = bases.open(id, sequence_min)?;
        let Some(shard) = opened.shards.get_mut(id.0 as usize) else {
            return Err(StorageError::TooFewShards {
                path: options.dir.clone(),
                found: id,
                shards: options.shards,
            });
        };
        let manifest = match store.has_manifest()? {
            true => Manifest::load(bases.tables(store))?,
            false => bases.convert(&store)?,
        };
        let state = manifest.state;
        opened.applied[id.0 as usize] = state.applied;
        opened.oldest_snapshot = opened.oldest_snapshot.max(state.oldest);
        *shard.metadata.get_mut() = manifest
            .tables
            .store
            .metadata()?
            .into_iter()
            .map(|(key, value)| (Bytes::from(key), Bytes::from(value)))
            .collect();
        let base = Base::new(manifest, transactions);
        let layers = Layers { active: Arc::default(), frozen: None, base: Some(base.view()) };
        shard.layers = ArcSwap::from_pointee(layers);
        opened.checkpointer.bases.insert(id, base);
    }
    let of_base = |base: &Base| Vec::from_iter(base.manifest.files().map(|file| file.id()));
    let named: HashSet<FileId> = opened.checkpointer.bases.values().flat_map(of_base).collect();
    opened.leftovers =
        bases.list_tables()?.into_iter().filter(|(_, id)| !named.contains(id)).collect();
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

/// So many keys of a prepared transaction are collected.
const KEYS_MAX: usize = 16_384;

/// What a prepared transaction has written.
#[derive(Default)]
struct Written {
    undone: Undone,
    keys: BTreeSet<(ShardId, RelationId, Bytes)>,
    places: BTreeSet<(RelationId, ShardId)>,
}

impl Written {
    /// Notes a write, unless it was undone. Returns false if only its place could be noted.
    fn add(&mut self, (shard, relation): (ShardId, RelationId), key: &[u8], at: Timestamp) -> bool {
        if self.keys.len() >= KEYS_MAX {
            self.places.insert((relation, shard));
            return false;
        }
        if self.undone.span_of(at).is_none() {
            self.keys.insert((shard, relation, Bytes::copy_from_slice(key)));
        }
        true
    }
}

/// The undecided transactions, with what the prepared ones have written.
pub(super) fn recovered(shared: &Shared) -> Result<Vec<RecoveredTransaction>, StorageError> {
    let mut found: BTreeMap<TransactionId, RecoveredTransaction> = BTreeMap::new();
    let mut prepared: BTreeMap<TransactionId, Written> = BTreeMap::new();
    for (id, entry) in shared.transactions.entries() {
        if entry.decided().is_none() {
            let state = shared.transactions.state(id);
            if matches!(state, TransactionState::Prepared { .. }) {
                prepared.insert(id, Written { undone: entry.undone, ..Written::default() });
            }
            let (keys, places) = Default::default();
            found.insert(id, RecoveredTransaction { id, state, keys, places });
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
            if let Some(written) = row.content.tag.and_then(|tag| prepared.get_mut(&tag)) {
                written.add((id, relation), row.key, row.written);
            }
        }
        if let Some(base) = &layers.base {
            add_stored_keys(base, id, &mut prepared)?;
        }
    }
    for (id, Written { keys, places, .. }) in prepared {
        if let Some(transaction) = found.get_mut(&id) {
            (transaction.keys, transaction.places) = (keys.into_iter().collect(), places);
        }
    }
    Ok(found.into_values().collect())
}

/// Adds the keys that prepared transactions have written in a base. It reads only the keys of the
/// files that have their intents, and only while one of them has room for more.
fn add_stored_keys(
    base: &BaseView,
    id: ShardId,
    prepared: &mut BTreeMap<TransactionId, Written>,
) -> Result<(), StorageError> {
    for (relation, runs) in base.relations.iter() {
        let mut wanted = BTreeSet::new();
        let runs = runs.only(KeySpan::ALL, |slice| {
            let tags = slice.file.summary().tags.keys().filter(|tag| prepared.contains_key(tag));
            wanted.extend(tags.clone().copied());
            tags.count() > 0
        });
        let mut cursor =
            runs.cursor(KeySpan::ALL, false, Access::Sequential).map_err(base.error())?;
        while !wanted.is_empty() && cursor.step().map_err(base.error())? {
            if let Some(tag) = cursor.stamp().tag
                && let Some(written) = prepared.get_mut(&tag)
                && !written.add((id, *relation), cursor.key(), cursor.stamp().written)
            {
                wanted.remove(&tag);
            }
        }
    }
    Ok(())
}
