//! A shard's redb file. [`super::page_file`] has its layout on disk.
//!
//! | table | contents |
//! | --- | --- |
//! | `state` | the numbers of [`BaseState`], by name |
//! | `metadata` | what [`crate::Record::Metadata`] wrote last |
//! | `runs` | for each relation, its [runs](table_files::Runs::encode) |
//! | `files` | for each table file: 1 if it is in `pieces`, otherwise 0; then its [description](table_files::File::description) |
//! | `pieces` | the contents of small table files, by id and number of the piece |
//!
//! No read transaction outlives a call, so the file can be reopened or replaced at any time.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, ShardId, Timestamp};
use parking_lot::RwLock;
use redb::{
    Database, Durability, Key, ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition,
    TableHandle, Value, WriteTransaction,
};
use table_files::FileId;

use super::BaseState;
use super::page_file::{PAGE, PageFile};
use super::unwind::guarded;
use crate::error::StorageError;

type Definition<K, V> = TableDefinition<'static, K, V>;

pub(super) const STATE: Definition<&'static str, u64> = TableDefinition::new("state");
pub(super) const METADATA: Definition<&'static [u8], &'static [u8]> =
    TableDefinition::new("metadata");
pub(super) const RUNS: Definition<u32, &'static [u8]> = TableDefinition::new("runs");
pub(super) const FILES: Definition<u128, &'static [u8]> = TableDefinition::new("files");
pub(super) const PIECES: Definition<(u128, u32), &'static [u8]> = TableDefinition::new("pieces");

/// A piece nearly fills one of redb's pages.
pub(super) const PIECE_BYTES: usize = 4_000;

/// Keys and values.
pub(crate) type Metadata = Vec<(Vec<u8>, Vec<u8>)>;

/// See the module.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) shard: ShardId,
    pub(crate) path: Arc<Path>,
    pub(super) instance: RwLock<Instance>,
}

/// One opening of a file by redb.
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) file: Arc<PageFile>,
    pub(super) database: Database,
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.file.close();
    }
}

impl BaseState {
    /// The numbers by their names, of which a snapshot has all.
    pub(crate) fn named(&self) -> [(&'static str, u64); 3] {
        [("applied", self.applied.0), ("newest", self.newest.0), ("oldest", self.oldest.0)]
    }

    /// Sets a number. One with another name is of an earlier format, and means nothing now.
    pub(crate) fn set(&mut self, name: &[u8], number: u64) {
        match name {
            b"applied" => self.applied = LogPosition(number),
            b"newest" => self.newest = Timestamp(number),
            b"oldest" => self.oldest = Timestamp(number),
            b"removed" => self.removed = number,
            _ => {}
        }
    }

    pub(super) fn write(&self, transaction: &WriteTransaction) -> Result<(), redb::Error> {
        let mut table = transaction.open_table(STATE)?;
        for (name, number) in self.named().into_iter().chain([("removed", self.removed)]) {
            table.insert(name, number)?;
        }
        Ok(())
    }
}

impl Store {
    pub(super) fn new(shard: ShardId, instance: Instance) -> Self {
        Self { shard, path: Arc::clone(&instance.file.path), instance: RwLock::new(instance) }
    }

    pub(super) fn file(&self) -> Arc<PageFile> {
        Arc::clone(&self.instance.read().file)
    }

    /// Fails if the file must be reopened before it can be written.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        self.file().check()
    }

    /// Fails if a copy of the header is damaged, which the other copies make up for.
    pub(crate) fn check_headers(&self) -> Result<(), StorageError> {
        let what = "checksum mismatch in one of four copies of the header";
        let damage = |block: &u64| StorageError::corrupt(&self.path, block * PAGE, what);
        self.file().invalid_headers.first().map(damage).map_or(Ok(()), Err)
    }

    /// A number that grows with each commit, as far as it is durable.
    pub(crate) fn sequence(&self) -> Result<u64, StorageError> {
        self.check().map(|()| self.file().sequence())
    }

    /// The disk space of the file.
    pub(crate) fn allocated(&self) -> Result<u64, StorageError> {
        self.file().file.allocated().map_err(StorageError::io("read", &self.path))
    }

    /// Makes changes in one durable transaction, after which the file opens fast even after a
    /// crash.
    pub(super) fn write(
        &self,
        change: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
    ) -> Result<(), StorageError> {
        self.check()?;
        let transaction = self.instance.read().database.begin_write();
        let mut transaction = transaction.map_err(StorageError::base(&self.path))?;
        transaction.set_durability(Durability::Immediate).expect("no savepoint forbids it");
        transaction.set_quick_repair(true);
        change(&transaction).map_err(StorageError::base(&self.path))?;
        self.check()?;
        if let Err(error) = transaction.commit() {
            self.file().detach();
            return Err(StorageError::base(&self.path)(error));
        }
        self.check()
    }

    /// Runs `read` on a table as it is now.
    pub(super) fn read<K: Key + 'static, V: Value + 'static, T>(
        &self,
        table: Definition<K, V>,
        read: impl FnOnce(ReadOnlyTable<K, V>) -> Result<T, redb::StorageError>,
    ) -> Result<T, StorageError> {
        let instance = self.instance.read();
        guarded(|| {
            let opened = || Ok(read(instance.database.begin_read()?.open_table(table)?)?);
            opened().map_err(StorageError::base::<redb::Error>(&self.path))
        })
    }

    /// Whether it has a manifest. An earlier format has the versions themselves.
    pub(crate) fn has_manifest(&self) -> Result<bool, StorageError> {
        let instance = self.instance.read();
        guarded(|| {
            let listed = || {
                Ok(instance
                    .database
                    .begin_read()?
                    .list_tables()?
                    .any(|it| it.name() == RUNS.name()))
            };
            listed().map_err(StorageError::base::<redb::Error>(&self.path))
        })
    }

    pub(crate) fn state(&self) -> Result<BaseState, StorageError> {
        self.read(STATE, |table| {
            let mut state = BaseState::default();
            for entry in table.iter()? {
                let (name, number) = entry?;
                state.set(name.value().as_bytes(), number.value());
            }
            Ok(state)
        })
    }

    pub(crate) fn metadata(&self) -> Result<Metadata, StorageError> {
        self.read(METADATA, |table| {
            let entries = table.iter()?;
            entries
                .map(|it| it.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())))
                .collect()
        })
    }

    /// All of a table whose keys are numbers.
    pub(super) fn entries<K>(
        &self,
        table: Definition<K, &'static [u8]>,
    ) -> Result<Vec<(K, Bytes)>, StorageError>
    where
        K: for<'a> Key<SelfType<'a> = K> + 'static,
    {
        self.read(table, |table| {
            table
                .iter()?
                .map(|it| {
                    it.map(|(key, value)| (key.value(), Bytes::copy_from_slice(value.value())))
                })
                .collect()
        })
    }

    /// Reads a range of a small table file.
    pub(super) fn read_small(&self, id: FileId, range: Range<u64>) -> Result<Bytes, StorageError> {
        let (start, end) = (range.start as usize, range.end as usize);
        let mut bytes = Vec::with_capacity(end - start);
        // A range of keys would also read pages of other files, which may be damaged.
        self.read(PIECES, |table| {
            for number in start / PIECE_BYTES..end.div_ceil(PIECE_BYTES) {
                let Some(piece) = table.get((id.0, number as u32))? else { break };
                let offset = number * PIECE_BYTES;
                let wanted = start.saturating_sub(offset)..(end - offset).min(PIECE_BYTES);
                bytes.extend_from_slice(piece.value().get(wanted).unwrap_or_default());
            }
            Ok(())
        })?;
        match bytes.len() == end - start {
            true => Ok(bytes.into()),
            false => {
                Err(StorageError::malformed(&self.path, format!("table file {id} is too short")))
            }
        }
    }

    /// Goes on with the file of another store, which gets this one's.
    pub(super) fn take_file(&self, other: &Self) {
        std::mem::swap(&mut *self.instance.write(), &mut *other.instance.write());
    }

    /// Fills a new file with what `source` has. `size` says how much it has of the contents of a
    /// table file, unless that is to be left out.
    pub(super) fn copy_from(
        &self,
        source: &Self,
        size: impl Fn(FileId) -> Option<u64>,
    ) -> Result<(), StorageError> {
        let state = BaseState { removed: 0, ..source.state()? };
        let (metadata, runs, files) =
            (source.metadata()?, source.entries(RUNS)?, source.entries(FILES)?);
        let ours = |error: StorageError| redb::Error::Io(std::io::Error::other(error));
        self.write(|transaction| {
            let mut table = transaction.open_table(METADATA)?;
            metadata
                .iter()
                .try_for_each(|(key, value)| table.insert(&**key, &**value).map(drop))?;
            let mut table = transaction.open_table(RUNS)?;
            runs.iter()
                .try_for_each(|(relation, runs)| table.insert(relation, &**runs).map(drop))?;
            let (mut table, mut pieces) =
                (transaction.open_table(FILES)?, transaction.open_table(PIECES)?);
            for (id, description) in &files {
                let Some(size) = size(FileId(*id)) else { continue };
                // After a failed write, all that the transaction writes would stay in memory.
                self.check().map_err(ours)?;
                table.insert(id, &**description)?;
                let contents = source.read_small(FileId(*id), 0..size).map_err(ours)?;
                for (number, piece) in (0..).zip(contents.chunks(PIECE_BYTES)) {
                    pieces.insert((*id, number), piece)?;
                }
            }
            state.write(transaction)
        })
    }
}
