//! The directory of base files: opening, inspecting, creating and replacing them.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use common::ids::ShardId;
use redb::Builder;
use table_files::{FileId, PageCache};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::header::{self, Owner};
use super::pace::Pace;
use super::page_file::{Backend, PageFile};
use super::resident::Budget;
use super::store::Instance;
use super::{BaseState, Loader, Manifest, Store, TableFiles};
use crate::column_cache::ColumnCache;
use crate::directory;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;

/// The page cache of a file that is read once from end to end.
const INSPECTION_CACHE_BYTES: usize = 1 << 20;
/// The size at which table files end when no engine is open.
const OFFLINE_FILE_BYTES: usize = 16 << 20;
/// A table file takes at most this part of its file system, so that merges find room.
const CAPACITY_PART: u64 = 128;

thread_local! {
    /// The next seed of file ids in this thread's simulation.
    static SIMULATED_SEED: Cell<u64> = const { Cell::new(0) };
}

/// Where an engine's bases are, and what they keep in memory.
#[derive(Debug)]
pub(crate) struct BaseFiles {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    /// The identity of the data directory.
    pub(crate) id: u64,
    /// redb's cache of each store.
    pub(crate) store_cache_bytes: usize,
    /// The pages of all table files.
    pub(crate) pages: Arc<PageCache>,
    pub(crate) leaves: Arc<Budget>,
    pub(crate) pace: Arc<Pace>,
    /// The columns of all bases.
    pub(crate) columns: Arc<ColumnCache>,
    /// See [`crate::Engine::damage`].
    pub(crate) damage: Arc<OnceLock<String>>,
    /// The size at which table files end, and its bound on this file system.
    pub(crate) file_bytes: AtomicUsize,
    pub(crate) file_bytes_max: usize,
    /// A random number, and a count, of which the ids of table files are made.
    pub(crate) file_ids: (u64, AtomicU64),
}

impl BaseFiles {
    /// For the bases of a data directory that no engine has open.
    pub(crate) fn offline(disk: Arc<dyn Disk>, data_directory: &Path, id: u64) -> Self {
        let (directory, columns) = (
            data_directory.join(directory::BASE),
            ColumnCache::new(0, 0, &common::machine::spare_memory::SPARE),
        );
        let capacity = disk.space(data_directory).map_or(u64::MAX, |space| space.capacity);
        // A simulation must repeat itself. Its ids must still differ among nodes and among their
        // starts, because a file keeps its id on the way to another group.
        let seed = match common::simulation::is_active() {
            true => SIMULATED_SEED.replace(SIMULATED_SEED.get() + 1),
            false => RandomState::new().hash_one(id),
        };
        Self {
            disk,
            directory,
            id,
            store_cache_bytes: INSPECTION_CACHE_BYTES,
            pages: PageCache::new(INSPECTION_CACHE_BYTES),
            leaves: Budget::new(0),
            pace: Arc::default(),
            columns,
            damage: Arc::default(),
            file_bytes: OFFLINE_FILE_BYTES.into(),
            file_bytes_max: usize::try_from(capacity / CAPACITY_PART).unwrap_or(usize::MAX),
            file_ids: (seed, AtomicU64::new(0)),
        }
    }

    /// The size at which table files end.
    pub(crate) fn file_bytes(&self) -> usize {
        self.file_bytes.load(Ordering::Relaxed).min(self.file_bytes_max)
    }

    pub(crate) fn next_file_id(&self) -> FileId {
        let (seed, count) = &self.file_ids;
        FileId(xxh3_128_with_seed(&count.fetch_add(1, Ordering::Relaxed).to_le_bytes(), *seed))
    }

    pub(crate) fn tables(self: &Arc<Self>, store: Store) -> TableFiles {
        TableFiles { files: Arc::clone(self), store: Arc::new(store) }
    }

    pub(super) fn table_path(&self, shard: ShardId, id: FileId) -> PathBuf {
        self.directory.join(format!("{shard}-{id}.table"))
    }

    /// The table file that has this name, if any.
    pub(crate) fn table_of(name: &str) -> Option<(ShardId, FileId)> {
        let (shard, id) = name.strip_suffix(".table")?.split_once('-')?;
        Some((ShardId(shard.parse().ok()?), FileId(u128::from_str_radix(id, 16).ok()?)))
    }

    /// The table files that are in the directory.
    pub(crate) fn list_tables(&self) -> Result<Vec<(ShardId, FileId)>, StorageError> {
        let names = directory::list(&*self.disk, &self.directory)?;
        Ok(names.iter().filter_map(|name| Self::table_of(name)).collect())
    }

    pub(crate) fn discard_tables(&self, tables: impl Iterator<Item = (ShardId, FileId)>) {
        tables.for_each(|(shard, id)| directory::discard(&*self.disk, &self.table_path(shard, id)));
    }

    /// The store of a shard.
    pub(crate) fn path(&self, shard: ShardId) -> Arc<Path> {
        self.directory.join(format!("{shard}.redb")).into()
    }

    /// The shards that have a file.
    pub(crate) fn list(&self) -> Result<Vec<ShardId>, StorageError> {
        let names = directory::list(&*self.disk, &self.directory)?;
        let shard = |name: &String| {
            name.strip_suffix(".redb")?
                .parse()
                .ok()
                .map(ShardId)
                .filter(|shard| *name == format!("{shard}.redb"))
        };
        Ok(names.iter().filter_map(shard).collect())
    }

    /// Removes what an interrupted [`Self::write`] has left.
    pub(crate) fn remove_leftovers(&self) -> Result<(), StorageError> {
        for name in directory::list(&*self.disk, &self.directory)?
            .iter()
            .filter(|name| name.ends_with(".redb.new"))
        {
            directory::discard(&*self.disk, &self.directory.join(name));
        }
        Ok(())
    }

    /// Makes the names of the files durable.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        directory::sync(&*self.disk, &self.directory)
    }

    pub(crate) fn is_format_1(&self, shard: ShardId) -> Result<bool, StorageError> {
        header::is_format_1(&*self.file(shard)?, &self.path(shard))
    }

    /// Opens the file of a shard, whose sequence number must be `sequence_min` at least.
    pub(crate) fn open(&self, shard: ShardId, sequence_min: u64) -> Result<Store, StorageError> {
        let file = self.page_file(self.file(shard)?, shard, sequence_min)?;
        // An earlier process may have left its last commit only in the system's cache.
        file.sync();
        let verify = file.may_have_lost_header();
        Ok(Store::new(shard, self.instance(file, self.store_cache_bytes, verify)?))
    }

    /// Opens a store again if a write or a read of its writer has failed.
    pub(crate) fn reopen_if_failed(&self, store: &Store) -> Result<(), StorageError> {
        store.check().or_else(|_| self.reopen(store))
    }

    /// Opens a store again, as of its last durable commit. It needs no descriptor.
    fn reopen(&self, store: &Store) -> Result<(), StorageError> {
        let old = store.file();
        old.detach();
        let file = self.page_file(Arc::clone(&old.file), store.shard, old.sequence())?;
        let instance = self.instance(file, self.store_cache_bytes, false)?;
        *store.instance.write() = instance;
        Ok(())
    }

    /// Opens a file without changing it, and verifies every page that is in use, also against the
    /// checksums in redb's trees. `sequence_min` is `None` for a file of format 1.
    pub(crate) fn inspect(
        &self,
        shard: ShardId,
        sequence_min: Option<u64>,
    ) -> Result<Store, StorageError> {
        let file = match sequence_min {
            Some(sequence_min) => self.page_file(self.file(shard)?, shard, sequence_min)?,
            None => PageFile::open_plain(self.file(shard)?, self.path(shard), self.owner(shard))?,
        };
        file.detach();
        Ok(Store::new(shard, self.instance(file, INSPECTION_CACHE_BYTES, true)?))
    }

    /// Returns the disk space of the pages that the last commit does not use.
    pub(crate) fn punch_free_pages(&self, store: &Store) -> Result<(), StorageError> {
        self.reopen(store)?;
        store.check()?;
        let file = self.page_file(Arc::clone(&store.file().file), store.shard, 0)?.traced();
        file.check_holes()?;
        file.detach();
        self.instance(file, INSPECTION_CACHE_BYTES, true)?.file.punch_unvisited()
    }

    /// Writes a new store for a shard, under another name until `fill` has committed. Its sequence
    /// numbers follow `sequence`. The name is durable after [`Self::sync`].
    pub(crate) fn write<T>(
        self: &Arc<Self>,
        shard: ShardId,
        sequence: u64,
        fill: impl FnOnce(TableFiles) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let path = self.path(shard);
        let new = path.with_extension("redb.new");
        let file = self.disk.create(&new).map_err(StorageError::io("create", &new))?;
        let write = || {
            let file = PageFile::create(file, Arc::clone(&path), self.owner(shard), sequence);
            let store = Store::new(shard, self.instance(file, self.store_cache_bytes, false)?);
            store.check()?;
            let filled = fill(self.tables(store))?;
            self.disk.rename(&new, &path).map_err(StorageError::io("rename", &new))?;
            Ok(filled)
        };
        write().inspect_err(|_| directory::discard(&*self.disk, &new))
    }

    /// Writes a store without any versions.
    pub(crate) fn create(self: &Arc<Self>, shard: ShardId) -> Result<Manifest, StorageError> {
        self.write(shard, 0, |tables| Loader::new(tables, BaseState::default()).finish())
    }

    fn owner(&self, shard: ShardId) -> Owner {
        Owner { directory: self.id, shard }
    }

    fn file(&self, shard: ShardId) -> Result<Arc<dyn DiskFile>, StorageError> {
        let path = self.path(shard);
        self.disk.open(&path).map_err(StorageError::required("open", &path))
    }

    fn page_file(
        &self,
        file: Arc<dyn DiskFile>,
        shard: ShardId,
        sequence_min: u64,
    ) -> Result<PageFile, StorageError> {
        let file = PageFile::open(file, self.path(shard), self.owner(shard))?;
        if file.sequence() < sequence_min {
            let what = format!(
                "its sequence number is {}, but a checkpoint has seen {sequence_min}",
                file.sequence()
            );
            return Err(StorageError::outdated(&file.path, what));
        }
        Ok(file)
    }

    /// With `verify`, redb reads every page that is in use.
    fn instance(
        &self,
        file: PageFile,
        cache_bytes: usize,
        verify: bool,
    ) -> Result<Instance, StorageError> {
        let file = Arc::new(file.paced(Arc::clone(&self.pace)));
        let mut builder = Builder::new();
        builder.set_cache_size(cache_bytes).set_check_integrity_on_open(verify);
        let database = builder
            .create_with_backend(Backend(Arc::clone(&file), Arc::clone(&self.damage)))
            .map_err(StorageError::base(&file.path))?;
        Ok(Instance { file, database })
    }
}
