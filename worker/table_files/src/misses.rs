//! Tells a cache whether it has missed something a short time before. A full cache that admits only
//! those items is not flushed by scattered reads.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

const SLOTS_MAX: usize = 1 << 20;

/// Parts of the hashes of the last misses. Each miss replaces the one in its slot.
#[derive(Debug)]
pub struct RecentMisses(Box<[AtomicU32]>);

impl RecentMisses {
    /// It remembers about so many.
    pub fn new(count: usize) -> Self {
        Self((0..=count.min(SLOTS_MAX)).map(|_| 0.into()).collect())
    }

    /// Notes a miss by its hash, and returns whether that was known.
    #[inline]
    pub fn is_repeated(&self, hash: u64) -> bool {
        let (slot, mark) = ((hash >> u32::BITS) as usize % self.0.len(), hash as u32);
        self.0[slot].swap(mark, Relaxed) == mark
    }
}

impl Default for RecentMisses {
    fn default() -> Self {
        Self::new(0)
    }
}
