//! Commits and prepares whose append failed in a way that leaves their frames on the disk, or not
//! (40003).
//!
//! Such a frame is not applied, but recovery may find it, and the storage takes no further frames
//! until then. So until the restart the commit is neither committed nor aborted: it keeps its
//! locks, it is never reported that it has no prepare here, and the relations that it writes are
//! refused to readers who would have to see it. Other relations can be read.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use common::ids::{RelationId, Timestamp};
use parking_lot::Mutex;

use crate::locks::Held;
use crate::locks::writers::Writing;

/// One commit or prepare in doubt.
#[derive(Debug)]
pub(super) struct Doubt {
    pub(super) at: Timestamp,
    pub(super) relations: BTreeSet<RelationId>,
    /// The locks of a statement that commits by itself; those of a transaction stay with its
    /// participant.
    pub(super) _held: Option<Box<(Held, Writing)>>,
}

/// All of them: no more than were on their way when the log failed.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    all: Mutex<Vec<Doubt>>,
    has_any: AtomicBool,
}

impl Doubts {
    pub(super) fn add(&self, doubt: Doubt) {
        let mut all = self.all.lock();
        all.push(doubt);
        self.has_any.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::SeqCst)
    }

    /// Whether a reader of the relation at `at` may have to see one of them.
    pub(super) fn affects(&self, relation: RelationId, at: Timestamp) -> bool {
        self.all.lock().iter().any(|doubt| doubt.at <= at && doubt.relations.contains(&relation))
    }
}
