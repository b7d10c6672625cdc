//! A shard's base: one redb file with everything that checkpoints have flushed.
//!
//! Five tables: `versions` (see [`crate::version`]), `metadata` (what [`crate::Record::Metadata`]
//! wrote last), `tagged` (how many tagged versions of each transaction are in `versions`), `stale`
//! (keys that have versions which no snapshot needs once the oldest snapshot has passed a
//! timestamp) and `state` (the applied log position and some other numbers). They change together,
//! in the transactions of a flush.
//!
//! Readers share one read transaction per published [`BaseView`], and the columns that they made of
//! it ([`crate::column_cache`]). A view keeps its file open, also when the base has been reopened
//! or rewritten since. [`page_file`] has the layout on disk.

use std::ops::Bound;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use parking_lot::Mutex;
use redb::{
    Database, Durability, ReadOnlyTable, ReadableDatabase, ReadableTableMetadata, TableDefinition,
    WriteTransaction,
};

use self::resident::Resident;
use crate::column_cache::{Blocks, ColumnCache, Survivors};
use crate::error::StorageError;
use crate::transactions::{Outcome, TransactionTable};
use crate::version::{KeyBuffer, VersionKey};

mod copy;
mod files;
pub(crate) mod header;
mod leaves;
mod pace;
mod page_file;
mod preload;
pub(crate) mod resident;
mod run;
mod unwind;

pub(crate) use files::BaseFiles;
use page_file::PageFile;
pub(crate) use run::{RUN_BYTES, Run};
pub(crate) use unwind::guarded;

pub(crate) const VERSIONS: TableDefinition<'static, VersionKey, &'static [u8]> =
    TableDefinition::new("versions");
pub(crate) const METADATA: TableDefinition<'static, &'static [u8], &'static [u8]> =
    TableDefinition::new("metadata");
pub(crate) const TAGGED: TableDefinition<'static, u64, u64> = TableDefinition::new("tagged");
pub(crate) const STALE: TableDefinition<'static, &'static [u8], ()> = TableDefinition::new("stale");
pub(crate) const STATE: TableDefinition<'static, &'static str, u64> = TableDefinition::new("state");

/// The log position up to which the file has everything, in [`STATE`].
pub(crate) const APPLIED: &str = "applied";
/// The newest timestamp of any version, in [`STATE`].
pub(crate) const NEWEST: &str = "newest";
/// Versions that only snapshots below this timestamp see may be gone, in [`STATE`].
pub(crate) const OLDEST: &str = "oldest";
/// Bytes of the versions that were removed since the file was written, in [`STATE`].
pub(crate) const REMOVED: &str = "removed";
/// The part of [`REMOVED`] that was in dropped ranges, in [`STATE`].
pub(crate) const DROPPED: &str = "dropped";

/// A base file, open.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) shard: ShardId,
    pub(crate) path: Arc<Path>,
    instance: Arc<Instance>,
    /// Earlier openings of the same file. This one does not know their readers, so it must not
    /// write while there are any.
    superseded: Vec<Weak<Instance>>,
    columns: Arc<ColumnCache>,
    /// Those of the newest state; none while that changes.
    blocks: Mutex<Arc<Blocks>>,
    pub(crate) resident: Arc<Resident>,
}

/// One opening of a file by redb.
#[derive(Debug)]
struct Instance {
    file: Arc<PageFile>,
    database: Database,
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.file.close();
    }
}

/// The base as of one moment, for readers. Its pages are read inside [`guarded`].
pub(crate) struct BaseView {
    pub(crate) path: Arc<Path>,
    pub(crate) versions: ReadOnlyTable<VersionKey, &'static [u8]>,
    /// No version is newer.
    pub(crate) newest: Timestamp,
    /// Versions that only snapshots below this see may have been removed.
    pub(crate) oldest: Timestamp,
    tagged: ReadOnlyTable<u64, u64>,
    /// The last commit of a tagged version, once all have committed.
    last_tagged_commit: OnceLock<Timestamp>,
    /// What scans have made columns of.
    pub(crate) blocks: Arc<Blocks>,
    resident: Arc<Resident>,
    /// See [`resident`].
    generation: u64,
    _instance: Arc<Instance>,
}

impl std::fmt::Debug for BaseView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BaseView")
            .field("path", &self.path)
            .field("newest", &self.newest)
            .finish_non_exhaustive()
    }
}

/// What the table [`STATE`] says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BaseState {
    pub(crate) applied: LogPosition,
    pub(crate) newest: Timestamp,
    pub(crate) oldest: Timestamp,
    pub(crate) removed: u64,
    pub(crate) dropped: u64,
}

/// Keys and values.
pub(crate) type Metadata = Vec<(Vec<u8>, Vec<u8>)>;

impl Base {
    fn new(shard: ShardId, instance: Instance, files: &BaseFiles) -> Self {
        let columns = &files.columns;
        let (path, blocks) =
            (Arc::clone(&instance.file.path), Mutex::new(Arc::new(Blocks::new(columns))));
        Self {
            shard,
            path,
            instance: Arc::new(instance),
            superseded: Vec::new(),
            columns: Arc::clone(columns),
            blocks,
            resident: Resident::new(&files.leaves),
        }
    }

    /// Goes on with another opening of the same file. A commit that had failed may be part of it,
    /// so no columns or leaves are kept.
    fn supersede(&mut self, instance: Instance) {
        self.superseded.retain(|instance| instance.strong_count() > 0);
        self.superseded
            .push(Arc::downgrade(&std::mem::replace(&mut self.instance, Arc::new(instance))));
        drop(self.take_blocks());
        self.resident = Resident::new(&self.resident.budget);
    }

    /// Fails if the file must be reopened before it can be written.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        self.instance.file.check()
    }

    /// Whether a reader still uses an earlier opening of the file.
    pub(crate) fn has_earlier_readers(&self) -> bool {
        self.superseded.iter().any(|instance| instance.strong_count() > 0)
    }

    /// A number that grows with each commit, as far as it is durable.
    pub(crate) fn sequence(&self) -> Result<u64, StorageError> {
        self.check().map(|()| self.instance.file.sequence())
    }

    /// The disk space of the file.
    pub(crate) fn allocated(&self) -> Result<u64, StorageError> {
        self.instance.file.file.allocated().map_err(StorageError::io("read", &self.path))
    }

    /// Fills a new file with empty tables.
    pub(crate) fn initialize(&self) -> Result<(), StorageError> {
        let (transaction, path) = (self.begin()?, &*self.path);
        transaction.open_table(VERSIONS).map_err(StorageError::base(path))?;
        transaction.open_table(METADATA).map_err(StorageError::base(path))?;
        transaction.open_table(TAGGED).map_err(StorageError::base(path))?;
        transaction.open_table(STALE).map_err(StorageError::base(path))?;
        transaction.open_table(STATE).map_err(StorageError::base(path))?;
        self.commit(transaction)
    }

    /// Begins a durable transaction, after which the file opens fast even after a crash.
    pub(crate) fn begin(&self) -> Result<WriteTransaction, StorageError> {
        assert!(
            !self.has_earlier_readers(),
            "pages that readers of {} need could be overwritten",
            self.path.display()
        );
        self.check()?;
        let mut transaction =
            self.instance.database.begin_write().map_err(StorageError::base(&self.path))?;
        transaction.set_durability(Durability::Immediate).expect("no savepoint forbids it");
        transaction.set_quick_repair(true);
        Ok(transaction)
    }

    pub(crate) fn commit(&self, transaction: WriteTransaction) -> Result<(), StorageError> {
        self.check()?;
        if let Err(error) = transaction.commit() {
            self.instance.file.detach();
            return Err(StorageError::base(&self.path)(error));
        }
        self.check()
    }

    /// The base as it is now.
    pub(crate) fn view(&self) -> Result<BaseView, StorageError> {
        let (path, state) = (&*self.path, self.state()?);
        guarded(|| {
            let transaction =
                self.instance.database.begin_read().map_err(StorageError::base(path))?;
            let versions = transaction.open_table(VERSIONS).map_err(StorageError::base(path))?;
            let tagged = transaction.open_table(TAGGED).map_err(StorageError::base(path))?;
            let last_tagged_commit = OnceLock::new();
            let blocks = Arc::clone(&self.blocks.lock());
            Ok(BaseView {
                path: Arc::clone(&self.path),
                versions,
                newest: state.newest,
                oldest: state.oldest,
                tagged,
                last_tagged_commit,
                blocks,
                resident: Arc::clone(&self.resident),
                generation: self.resident.generation(),
                _instance: Arc::clone(&self.instance),
            })
        })
    }

    /// Begins a change of the rows: the columns that may outlive it. Until [`Self::keep_blocks`],
    /// new views begin without any.
    pub(crate) fn take_blocks(&self) -> Survivors {
        self.resident.begin_generation();
        std::mem::replace(&mut *self.blocks.lock(), Arc::new(Blocks::new(&self.columns)))
            .survivors()
    }

    /// Ends a change of the rows, once it is committed or given up.
    pub(crate) fn keep_blocks(&self, survivors: Survivors) {
        *self.blocks.lock() = Arc::new(Blocks::of(&self.columns, survivors));
    }

    /// Runs `read` on a table as it is now.
    pub(crate) fn read<K: redb::Key + 'static, V: redb::Value + 'static, T>(
        &self,
        table: TableDefinition<'static, K, V>,
        read: impl FnOnce(ReadOnlyTable<K, V>) -> Result<T, redb::StorageError>,
    ) -> Result<T, StorageError> {
        guarded(|| {
            let transaction =
                self.instance.database.begin_read().map_err(StorageError::base(&self.path))?;
            read(transaction.open_table(table).map_err(StorageError::base(&self.path))?)
                .map_err(StorageError::base(&self.path))
        })
    }

    pub(crate) fn state(&self) -> Result<BaseState, StorageError> {
        self.read(STATE, |table| {
            let number = |key: &'static str| {
                table.get(key).map(|value| value.map_or(0, |value| value.value()))
            };
            let (applied, newest, oldest) = (
                LogPosition(number(APPLIED)?),
                Timestamp(number(NEWEST)?),
                Timestamp(number(OLDEST)?),
            );
            Ok(BaseState {
                applied,
                newest,
                oldest,
                removed: number(REMOVED)?,
                dropped: number(DROPPED)?,
            })
        })
    }

    pub(crate) fn metadata(&self) -> Result<Metadata, StorageError> {
        self.read(METADATA, |table| {
            table
                .range::<&[u8]>(..)?
                .map(|entry| {
                    entry.map(|(key, value)| (key.value().to_vec(), value.value().to_vec()))
                })
                .collect()
        })
    }

    /// The transactions that have tagged versions here.
    pub(crate) fn tagged(&self) -> Result<Vec<TransactionId>, StorageError> {
        self.read(TAGGED, |table| {
            table
                .range::<u64>(..)?
                .map(|entry| entry.map(|(id, _)| TransactionId(id.value())))
                .collect()
        })
    }

    /// Changes a number in [`STATE`].
    pub(crate) fn update(
        &self,
        transaction: &WriteTransaction,
        key: &'static str,
        change: impl FnOnce(u64) -> u64,
    ) -> Result<(), StorageError> {
        let mut state = transaction.open_table(STATE).map_err(StorageError::base(&self.path))?;
        let before = redb::ReadableTable::get(&state, key)
            .map_err(StorageError::base(&self.path))?
            .map_or(0, |value| value.value());
        let after = change(before);
        if after != before {
            state.insert(key, after).map_err(StorageError::base(&self.path))?;
        }
        Ok(())
    }
}

/// The bounds of a range of keys as base keys: all versions of `lo` up to and without all versions
/// of `hi`.
pub(crate) fn bounds(
    relation: RelationId,
    lo: &[u8],
    hi: Option<&[u8]>,
) -> (KeyBuffer, Bound<KeyBuffer>) {
    let lower = VersionKey::encode(relation, lo, Timestamp::MAX);
    let upper = match (hi, relation.0.checked_add(1)) {
        (Some(hi), _) => Bound::Excluded(VersionKey::encode(relation, hi, Timestamp::MAX)),
        (None, Some(next)) => {
            Bound::Excluded(VersionKey::encode(RelationId(next), &[], Timestamp::MAX))
        }
        (None, None) => Bound::Unbounded,
    };
    (lower, upper)
}

impl BaseView {
    /// How many versions there are.
    pub(crate) fn len(&self) -> Result<u64, StorageError> {
        self.versions.len().map_err(StorageError::base(&self.path))
    }

    /// Whether one of these transactions has tagged versions here.
    pub(crate) fn has_any_tag(
        &self,
        transactions: impl Iterator<Item = TransactionId>,
    ) -> Result<bool, StorageError> {
        for id in transactions {
            if guarded(|| {
                self.tagged
                    .get(id.0)
                    .map(|count| count.is_some())
                    .map_err(StorageError::base(&self.path))
            })? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// No version has committed later; [`Timestamp::MAX`] unless all tagged ones have.
    pub(crate) fn last_commit(
        &self,
        transactions: &TransactionTable,
    ) -> Result<Timestamp, StorageError> {
        if let Some(last) = self.last_tagged_commit.get() {
            return Ok(self.newest.max(*last));
        }
        let mut last = Timestamp::MIN;
        for tagged in self.tagged.range::<u64>(..).map_err(StorageError::base(&self.path))?.rev() {
            let id = TransactionId(tagged.map_err(StorageError::base(&self.path))?.0.value());
            let (Outcome::Committed(at), _) = transactions.outcome(id) else {
                return Ok(Timestamp::MAX);
            };
            last = last.max(at);
        }
        Ok(self.newest.max(*self.last_tagged_commit.get_or_init(|| last)))
    }

    /// The size of the versions in a range of keys; counting stops at `limit`.
    pub(crate) fn bytes_in(
        &self,
        relation: RelationId,
        lo: &[u8],
        hi: Option<&[u8]>,
        limit: usize,
    ) -> Result<usize, StorageError> {
        let (lower, upper) = bounds(relation, lo, hi);
        guarded(|| {
            let bounds = (Bound::Included(&*lower), upper.as_ref().map(|upper| &**upper));
            let mut bytes = 0;
            for version in
                self.versions.range::<&[u8]>(bounds).map_err(StorageError::base(&self.path))?
            {
                let (key, content) = version.map_err(StorageError::base(&self.path))?;
                bytes += key.value().len() + content.value().len();
                if bytes >= limit {
                    break;
                }
            }
            Ok(bytes)
        })
    }
}
