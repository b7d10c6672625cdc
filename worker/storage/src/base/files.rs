//! The directory of base files: opening, inspecting, creating and replacing them.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use common::ids::ShardId;
use redb::Builder;

use super::header::{self, Owner};
use super::pace::Pace;
use super::page_file::{Backend, PAGE, PageFile};
use super::resident::Budget;
use super::{Base, Instance};
use crate::column_cache::ColumnCache;
use crate::directory;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;

/// The page cache of a file that is read once from end to end.
const INSPECTION_CACHE_BYTES: usize = 1 << 20;

/// Where an engine's bases are, and what they keep in memory.
#[derive(Debug)]
pub(crate) struct BaseFiles {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    /// The identity of the data directory.
    pub(crate) id: u64,
    /// The page cache of each base.
    pub(crate) page_bytes: usize,
    pub(crate) leaves: Arc<Budget>,
    pub(crate) pace: Arc<Pace>,
    /// The columns of all bases.
    pub(crate) columns: Arc<ColumnCache>,
    /// See [`crate::Engine::damage`].
    pub(crate) damage: Arc<OnceLock<String>>,
}

impl BaseFiles {
    /// For the bases of a data directory that no engine has open.
    pub(crate) fn offline(disk: Arc<dyn Disk>, data_directory: &Path, id: u64) -> Self {
        let (directory, columns) = (
            data_directory.join(directory::BASE),
            ColumnCache::new(0, 0, &common::machine::spare_memory::SPARE),
        );
        Self {
            disk,
            directory,
            id,
            page_bytes: INSPECTION_CACHE_BYTES,
            leaves: Budget::new(0),
            pace: Arc::default(),
            columns,
            damage: Arc::default(),
        }
    }

    /// The file of a shard.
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
    pub(crate) fn open(&self, shard: ShardId, sequence_min: u64) -> Result<Base, StorageError> {
        let file = self.page_file(self.file(shard)?, shard, sequence_min)?;
        // An earlier process may have left its last commit only in the system's cache.
        file.sync();
        let verify = file.may_have_lost_header();
        Ok(Base::new(shard, self.instance(file, self.page_bytes, verify)?, self))
    }

    /// Opens the file of a base again, as of its last durable commit. It needs no descriptor.
    pub(crate) fn reopen(&self, base: &mut Base) -> Result<(), StorageError> {
        let old = &base.instance.file;
        old.detach();
        let file = self.page_file(Arc::clone(&old.file), base.shard, old.sequence())?;
        base.supersede(self.instance(file, self.page_bytes, false)?);
        Ok(())
    }

    /// Opens a file without changing it, and verifies every page that is in use, also against the
    /// checksums in redb's trees. `sequence_min` is `None` for a file of format 1.
    pub(crate) fn inspect(
        &self,
        shard: ShardId,
        sequence_min: Option<u64>,
    ) -> Result<Base, StorageError> {
        let file = match sequence_min {
            Some(sequence_min) => self.page_file(self.file(shard)?, shard, sequence_min)?,
            None => PageFile::open_plain(self.file(shard)?, self.path(shard), self.owner(shard))?,
        };
        file.detach();
        Ok(Base::new(shard, self.instance(file, INSPECTION_CACHE_BYTES, true)?, self))
    }

    /// Returns the disk space of the pages that the last commit does not use. The base was just
    /// reopened, and has no reader of an older state.
    pub(crate) fn punch_free_pages(&self, base: &Base) -> Result<(), StorageError> {
        let file = self.page_file(Arc::clone(&base.instance.file.file), base.shard, 0)?.traced();
        file.check_holes()?;
        file.detach();
        self.instance(file, INSPECTION_CACHE_BYTES, true)?.file.punch_unvisited()
    }

    /// Writes a new file for a shard, under another name until `fill` has committed. It takes the
    /// place of `old`, and continues its sequence numbers. The name is durable after
    /// [`Self::sync`].
    pub(crate) fn write(
        &self,
        shard: ShardId,
        old: Option<&Base>,
        fill: impl FnOnce(&Base) -> Result<(), StorageError>,
    ) -> Result<Base, StorageError> {
        let path = self.path(shard);
        let new = path.with_extension("redb.new");
        let file = self.disk.create(&new).map_err(StorageError::io("create", &new))?;
        let sequence = old.map_or(0, |old| old.instance.file.sequence());
        let write = || {
            let file = PageFile::create(file, Arc::clone(&path), self.owner(shard), sequence);
            let base = Base::new(shard, self.instance(file, self.page_bytes, false)?, self);
            fill(&base)?;
            self.disk.rename(&new, &path).map_err(StorageError::io("rename", &new))?;
            Ok(base)
        };
        write().inspect_err(|_| directory::discard(&*self.disk, &new))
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

impl Base {
    /// Fails if a copy of the header is damaged, which the other copies make up for.
    pub(crate) fn check_headers(&self) -> Result<(), StorageError> {
        let damage = |block: &u64| {
            StorageError::corrupt(
                &self.path,
                block * PAGE,
                "checksum mismatch in one of four copies of the header",
            )
        };
        self.instance.file.invalid_headers.first().map(damage).map_or(Ok(()), Err)
    }
}
