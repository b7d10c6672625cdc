//! How to open an engine, and how much memory it may use.

use std::path::PathBuf;
use std::sync::Arc;

use super::background::MEMTABLES_HELD;
use super::merges::merges_max;
use crate::disk::{Disk, RealDisk};

/// The part of a memory budget at which memtables are flushed; they take [`MEMTABLES_HELD`] times
/// that at most.
const MEMTABLE_PART: usize = 9;
/// The part of a memory budget that is for columns.
const COLUMN_PART: usize = 5;
/// The part of a memory budget that is for the table files that are being written.
const FILES_PART: usize = 12;
/// Sixteenths of the bases' cache: for redb's pages, and for those of table files. The rest is for
/// resident leaves.
const STORE_SIXTEENTHS: usize = 1;
const PAGE_SIXTEENTHS: usize = 6;
const CORES_PER_FLUSH: usize = 4;
/// Recovery replays the memtables on one thread, which bounds their size.
const MEMTABLE_FACTOR_MAX: usize = 8;

/// How to open an engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// The data directory; made if it is not there.
    pub dir: PathBuf,
    /// How many shards there are.
    pub shards: u32,
    /// The size of a log segment.
    pub segment_bytes: u64,
    /// All memtables together may be this large before a checkpoint begins.
    pub memtable_bytes_max: usize,
    /// The cache of each shard's base. The bases share all but redb's part of it.
    pub base_cache_bytes: usize,
    /// The size at which a table file ends.
    pub file_bytes: usize,
    /// All columns that scans leave in memory.
    pub column_cache_bytes: usize,
    /// Rows that scans make columns of at a time.
    pub column_block_rows: usize,
    /// How many threads write the files of one checkpoint.
    pub flush_threads: usize,
    /// How many threads add the rows of one large frame to the memtables.
    pub apply_threads: usize,
    /// Where the files are.
    pub disk: Arc<dyn Disk>,
}

impl EngineOptions {
    /// The defaults: 8 shards, segments of 64 MiB, page caches of 96 MiB, columns of 192 MiB, table
    /// files of 64 MiB, and for every four cores a thread that flushes, with memtables of 96 MiB.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        let flush_threads = common::tasks::threads().div_ceil(CORES_PER_FLUSH);
        Self {
            dir: dir.into(),
            shards: 8,
            segment_bytes: 64 << 20,
            memtable_bytes_max: (96 << 20) * flush_threads.min(MEMTABLE_FACTOR_MAX),
            flush_threads,
            // The others prepare the next frames meanwhile.
            apply_threads: common::tasks::threads().div_ceil(2),
            base_cache_bytes: 96 << 20,
            file_bytes: 64 << 20,
            column_cache_bytes: 192 << 20,
            column_block_rows: 8_192,
            disk: Arc::new(RealDisk),
        }
    }

    /// Sizes the caches so that [`Self::memory_bytes_max`] is nearly `bytes`. Memtables, which
    /// recovery replays, and table files are only made smaller. Set `shards` first.
    #[must_use]
    pub fn within(mut self, bytes: usize) -> Self {
        self.memtable_bytes_max = self.memtable_bytes_max.min(bytes / MEMTABLE_PART);
        self.file_bytes = self.file_bytes.min(bytes / FILES_PART / self.files_held());
        self.column_cache_bytes = bytes / COLUMN_PART;
        let for_pages = bytes.saturating_sub(self.writing_memory() + self.column_cache_bytes);
        self.base_cache_bytes = for_pages / self.page_caches();
        self
    }

    /// What memtables (frozen ones too), new table files, caches and columns take when all are
    /// full. One append may exceed it by its own size.
    pub fn memory_bytes_max(&self) -> usize {
        self.writing_memory() + self.column_cache_bytes + self.page_caches() * self.base_cache_bytes
    }

    fn writing_memory(&self) -> usize {
        MEMTABLES_HELD * self.memtable_bytes_max + self.files_held() * self.file_bytes
    }

    /// Each thread of a flush and each merge builds a file in memory, in buffers of up to twice its
    /// size.
    fn files_held(&self) -> usize {
        2 * (self.flush_threads + merges_max())
    }

    /// redb's cache of each store.
    pub(super) fn store_cache_bytes(&self) -> usize {
        self.base_cache_bytes / 16 * STORE_SIXTEENTHS
    }

    /// The pages of all table files.
    pub(super) fn page_bytes(&self) -> usize {
        self.page_caches() * (self.base_cache_bytes / 16 * PAGE_SIXTEENTHS)
    }

    /// The resident leaves of all bases.
    pub(super) fn leaf_bytes(&self) -> usize {
        self.page_caches() * (self.base_cache_bytes - self.store_cache_bytes()) - self.page_bytes()
    }

    /// One for each base, and one for a store that is being copied.
    fn page_caches(&self) -> usize {
        self.shards as usize + 1
    }
}
