//! The copies that this leader is making. They end with its term.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{CatalogVersion, LogPosition};
use parking_lot::Mutex;

use super::copier::Copier;

/// A call takes the copier out and puts it back when the target has all that it has read, so a call
/// that fails or is dropped loses the copy.
pub(crate) type Slot = Arc<tokio::sync::Mutex<Option<Copier>>>;

/// By handover, each with the position from which it needs the log.
#[derive(Debug, Default)]
pub(crate) struct Copies(pub(super) Mutex<BTreeMap<CatalogVersion, (LogPosition, Slot)>>);

impl Copies {
    /// From where the log is needed.
    pub(crate) fn oldest_position(&self) -> Option<LogPosition> {
        self.0.lock().values().map(|(position, _)| *position).min()
    }

    /// Records that a copy no longer needs the log before its position.
    pub(super) fn note_position(&self, copier: &Copier) {
        if let Some((position, _)) = self.0.lock().get_mut(&copier.handover.id) {
            *position = copier.position;
        }
    }

    pub(super) fn slot(&self, handover: CatalogVersion) -> Slot {
        self.0.lock().get(&handover).map(|(_, slot)| Arc::clone(slot)).unwrap_or_default()
    }
}
