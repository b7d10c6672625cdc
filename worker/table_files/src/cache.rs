//! The pages that all files of a process keep in memory: blocks, indexes and filters.
//!
//! A page is checked, expanded and parsed once, when it enters. The pages of a file that has been
//! closed are no longer used, and so give way to others.
//!
//! A full cache admits the block of a read by key only at its second miss. The first then reads
//! into a buffer that the processor has cached, and evicts nothing.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use rustc_hash::FxBuildHasher;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::error::Result;
use crate::misses::RecentMisses;

/// The cache has one ghost entry for so many bytes of its size, and keeps an evicted page longer
/// if it returns. With too few, the blocks of random reads keep filters and index pages out.
const BYTES_PER_EVICTED_PAGE: usize = 4 << 10;
/// The cache remembers one missed page for so many bytes of its size.
const BYTES_PER_MISSED_PAGE: usize = 16 << 10;
/// What an entry takes beside its page.
const ENTRY_BYTES: usize = 128;

/// The number of an open file, and the offset of a page in it.
type PageKey = (u64, u64);

/// When a page enters a cache that is full.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    AtOnce,
    AtSecondMiss,
}

#[derive(Clone)]
struct Page {
    contents: Arc<dyn Any + Send + Sync>,
    bytes: usize,
}

#[derive(Clone)]
struct PageBytes;

impl Weighter<PageKey, Page> for PageBytes {
    fn weight(&self, _: &PageKey, page: &Page) -> u64 {
        (page.bytes + ENTRY_BYTES) as u64
    }
}

/// See the module.
pub struct PageCache {
    pages: Cache<PageKey, Page, PageBytes, FxBuildHasher>,
    files: AtomicU64,
    /// What may enter before a page has to leave.
    free_bytes: AtomicU64,
    missed: RecentMisses,
}

impl std::fmt::Debug for PageCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PageCache").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

impl PageCache {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        let pages = Cache::with(
            // `quick_cache` keeps one ghost entry for two of its estimated items.
            (2 * bytes_max / BYTES_PER_EVICTED_PAGE).max(1),
            bytes_max as u64,
            PageBytes,
            FxBuildHasher,
            DefaultLifecycle::default(),
        );
        let missed = RecentMisses::new(bytes_max / BYTES_PER_MISSED_PAGE);
        Arc::new(Self { pages, files: 0.into(), free_bytes: (bytes_max as u64).into(), missed })
    }

    pub fn set_limit(&self, bytes_max: usize) {
        self.pages.set_capacity(bytes_max as u64);
        self.free_bytes.store((bytes_max as u64).saturating_sub(self.bytes()), Ordering::Relaxed);
    }

    /// The memory that its pages take.
    pub fn bytes(&self) -> u64 {
        self.pages.weight()
    }

    /// A number for a file that is opened. Its id would not do: a damaged copy has the same.
    pub(crate) fn next_file(&self) -> u64 {
        self.files.fetch_add(1, Ordering::Relaxed)
    }

    /// A page, which `load` reads unless it is here. That also returns the memory that it takes.
    pub(crate) fn get<T: Any + Send + Sync>(
        &self,
        key: PageKey,
        admission: Admission,
        load: impl FnOnce() -> Result<(T, usize)>,
    ) -> Result<Arc<T>> {
        if let Some(Ok(contents)) = self.pages.get(&key).map(|page| page.contents.downcast()) {
            return Ok(contents);
        }
        let (contents, bytes) = load()?;
        let contents = Arc::new(contents);
        let take = |free: u64| free.checked_sub((bytes + size_of::<T>() + ENTRY_BYTES) as u64);
        if self.free_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
            || admission == Admission::AtOnce
            || self.missed.is_repeated(xxh3_64_with_seed(&key.1.to_le_bytes(), key.0))
        {
            let (contents, bytes) = (Arc::<T>::clone(&contents), bytes + size_of::<T>());
            self.pages.insert(key, Page { contents, bytes });
        }
        Ok(contents)
    }
}
