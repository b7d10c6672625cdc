//! Cleanup of the schema changes and temporary objects that coordinators and sessions abandoned.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::state::pending::Step;
use common::ids::{CatalogVersion, GroupId, Timestamp, TransactionId};
use common::simulation::shrunk_time;
use futures::future::BoxFuture;
use rpc::beat::beat;
use rpc::worker_api::{Outcome, PrepareOutcome};

use super::conclude;
use crate::coordinator::{CATALOG_WAIT, Coordinator};

/// How long a transaction may stay prepared before others find out what became of it.
const PREPARED_LIMIT: Duration = Duration::from_secs(5);
/// The interval between checks for abandoned changes.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// Ends, until `stop`, what coordinators have abandoned: changes of transactions of this
/// coordinator's previous run, and prepared ones whose outcome nobody has reported. Temporary
/// schemas of sessions that have ended go too.
pub fn tend_schema_changes(
    coordinator: Arc<Coordinator>,
    stop: tokio_util::sync::CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut prepared_since: HashMap<TransactionId, Duration> = HashMap::new();
        while stop.run_until_cancelled(beat(LOOK_PAUSE)).await.is_some() {
            drop_abandoned(&coordinator).await;
            let ids: Vec<TransactionId> =
                coordinator.cache.current().pending_changes().map(|(id, _)| id).collect();
            let now = coordinator.clock.monotonic();
            prepared_since.retain(|id, _| ids.contains(id));
            for id in ids {
                if coordinator.schema_changes.lock().contains(&id) {
                    continue;
                }
                // Looked at again: a transaction that has ended since has made its changes, and
                // what it had not prepared before must not be discarded now.
                let raw = coordinator.cache.current();
                let Some((_, pending)) = raw.pending_changes().find(|(known, _)| *known == id)
                else {
                    continue;
                };
                let decided = match &pending.prepared {
                    None if pending.node == coordinator.options.name => Some(Step::Discard),
                    None => None,
                    Some(_)
                        if now.saturating_sub(*prepared_since.entry(id).or_insert(now))
                            < shrunk_time("prepared schema change", 1, PREPARED_LIMIT) =>
                    {
                        None
                    }
                    Some(prepared) => outcome(&coordinator, id, &prepared.participants).await,
                };
                if let Some(step) = decided
                    && let Err(error) = conclude(&coordinator, id, step).await
                {
                    tracing::warn!(%id, %error, "left schema changes could not be ended yet");
                }
            }
        }
    })
}

/// What became of a prepared transaction, when its participants say so.
async fn outcome(
    coordinator: &Coordinator,
    id: TransactionId,
    participants: &[GroupId],
) -> Option<Step> {
    if participants.is_empty() {
        // A transaction without rows has not committed for as long as it is prepared.
        return Some(Step::Discard);
    }
    // The groups remember such a commit for as long as its changes are prepared.
    let asked = participants.iter().map(|group| coordinator.outcome_at(*group, id, Timestamp::MAX));
    // One participant that knows is enough, so those that do not answer are left out.
    let outcomes: Vec<PrepareOutcome> =
        futures::future::join_all(asked).await.into_iter().flatten().collect();
    let is_lost = |outcome: &PrepareOutcome| {
        matches!(outcome, PrepareOutcome::Forbidden | PrepareOutcome::Decided(Outcome::Aborted))
    };
    let is_committed = |outcome: &PrepareOutcome| {
        matches!(outcome, PrepareOutcome::Decided(Outcome::Committed(_)))
    };
    // Prepares alone decide nothing: a group that is not named here, where a serializable
    // transaction has only read, may have refused its own.
    match (outcomes.iter().any(is_lost), outcomes.iter().any(is_committed)) {
        (_, true) => Some(Step::Finish),
        (true, false) => Some(Step::Discard),
        (false, false) => None,
    }
}

/// How often a cleanup is proposed again when the catalog changes under it.
const CLEANUP_ATTEMPTS_MAX: usize = 50;

/// Drops the temporary schemas of this coordinator's sessions and tasks that have ended. One that
/// has objects of a session stays until those have been dropped with their dependents.
pub async fn drop_abandoned(coordinator: &Coordinator) {
    for _ in 0..CLEANUP_ATTEMPTS_MAX {
        let state = coordinator.state();
        let name = &coordinator.options.name;
        let changes = state.abandoned(|owner| {
            owner.node != *name
                || coordinator.is_connected(owner.session)
                || state.used_temporary_schemas().any(|(_, user)| user == owner)
        });
        if changes.is_empty() {
            return;
        }
        match coordinator.propose(state.version(), &changes).await {
            Ok(_) => return,
            Err(error) if error.retryable => {}
            Err(error) => {
                tracing::warn!(
                    %error,
                    "temporary objects of sessions that have ended could not be dropped yet"
                );
                return;
            }
        }
        let next = CatalogVersion(state.version().0 + 1);
        if coordinator.cache.wait_for(next, CATALOG_WAIT).await.is_err() {
            return;
        }
    }
}
