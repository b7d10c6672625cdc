//! Whether a statement that has failed has had side effects, so that it must not be run again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts what a session has done that no rollback undoes, and that must not be done twice:
/// commits, changes of the catalog that are made at once, advisory locks of the session itself, and
/// moves of held cursors. Copies share the count.
#[derive(Clone, Debug, Default)]
pub struct Effects(Arc<AtomicU64>);

impl Effects {
    /// One more.
    pub fn note(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// How many there were.
    pub fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Those since that count have been undone after all.
    pub fn take_back_to(&self, count: u64) {
        self.0.store(count, Ordering::Relaxed);
    }
}
