//! The holds of backups, and a restore in progress.

use std::sync::Arc;

use crate::objects::backups::{Hold, Restore};
use crate::state::CatalogState;
use crate::state::contents::Contents;

impl CatalogState {
    /// By name.
    pub fn holds(&self) -> impl Iterator<Item = &Arc<Hold>> {
        self.contents().holds.values()
    }

    /// A hold by its name.
    pub fn hold(&self, name: &str) -> Option<&Arc<Hold>> {
        self.holds().find(|hold| hold.name == name)
    }

    /// The restore that has begun and not ended.
    pub fn restore(&self) -> Option<&Arc<Restore>> {
        self.contents().restores.values().next()
    }
}

/// A new hold begins with the version that it is put into.
pub(super) fn put_hold(next: &mut Contents, hold: &Hold) {
    let (version, at) = next
        .holds
        .get(&hold.name)
        .map_or((next.version, next.made_at), |known| (known.version, known.at));
    next.holds.insert(hold.name.clone(), Hold { version, at, ..hold.clone() });
}
