//! How far a view's maintenance is.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::streams::Slot;
use common::ids::{Oid, Timestamp};
use txn::coordinator::Coordinator;

use crate::programs::{Program, database_of};

/// The catalog stays readable without the workers.
const READ_WAIT: Duration = Duration::from_secs(1);
/// A view's slot waits for all older writers, and a statement does not wait longer for it.
const SLOT_WAIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(10);

/// See the module.
pub enum Status {
    Unpopulated,
    /// Or its progress cannot be read now.
    Building,
    /// With the timestamp of its stored rows.
    Following(Timestamp),
    Failing(String),
}

/// That of an incremental view.
pub async fn status(coordinator: &Coordinator, view: Oid) -> Status {
    let Some(program) =
        database_of(coordinator, view).and_then(|(_, state)| Program::new(&state, view))
    else {
        return Status::Unpopulated;
    };
    let Some(store) = &program.store else { return Status::Building };
    let (access, fingerprint) = (program.access(coordinator), program.sources.fingerprint);
    let Ok(Ok(Some((progress, _)))) = tokio::time::timeout(READ_WAIT, access.progress(store)).await
    else {
        return Status::Building;
    };
    if progress.is_valid(&coordinator.cache.current(), view, fingerprint) {
        return Status::Following(progress.watermark);
    }
    progress
        .error
        .filter(|_| progress.fingerprint == fingerprint)
        .map_or(Status::Building, Status::Failing)
}

/// Waits while a view is being built. Until then its readers run its query.
pub async fn await_built(coordinator: &Arc<Coordinator>, view: Oid) {
    let (began, slot) = (tokio::time::Instant::now(), Slot::name_for(view));
    let has_slot = || coordinator.cache.current().slot(&slot).is_some_and(|slot| slot.is_ready);
    while matches!(status(coordinator, view).await, Status::Building)
        && (has_slot() || began.elapsed() < SLOT_WAIT)
    {
        tokio::time::sleep(PAUSE.max(began.elapsed() / 20)).await;
    }
}
