//! Retries after a worker has refused a request that was routed by an outdated partition map.

use std::time::Duration;

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use rpc::worker_api::{ReadAt, Reading};
use txn::coordinator::Coordinator;
pub(crate) use txn::transaction::is_stale;

use crate::prepared::Prepared;
use crate::session::SessionState;

/// How often work is routed again while the schema stays the same, and how often in all.
const IDLE_RETRIES_MAX: u32 = 20;
const RETRIES_MAX: u32 = 500;
/// The longest wait before the next attempt.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Work that is routed by partition maps, and can be attempted again.
pub(crate) trait Routed: Send {
    type Output: Send;

    /// The catalog version whose maps the next attempt uses.
    fn version(&self, session: &SessionState) -> CatalogVersion;

    fn attempt(
        &mut self,
        session: &mut SessionState,
    ) -> impl Future<Output = Result<Self::Output, Report>> + Send;

    /// Prepares the next attempt after the `refusal`. An error ends the work.
    fn reroute(
        &mut self,
        session: &mut SessionState,
        refusal: Report,
    ) -> impl Future<Output = Result<(), Report>> + Send;
}

/// Attempts the work until no worker finds its maps stale, or the retries are used up.
pub(crate) async fn retrying<W: Routed>(
    session: &mut SessionState,
    work: &mut W,
) -> Result<W::Output, Report> {
    let (mut retries, mut idle) = (0..RETRIES_MAX, 0);
    loop {
        let version = work.version(session);
        let refusal = match work.attempt(session).await {
            // The work itself limits how often it asks for this refusal.
            Err(error) if error.sqlstate == rpc::error::TABLE_WAITED => error,
            Err(error)
                if is_stale(&error) && idle < IDLE_RETRIES_MAX && retries.next().is_some() =>
            {
                error
            }
            outcome => return outcome,
        };
        if refusal.sqlstate != rpc::error::TABLE_WAITED {
            Box::pin(pause(&session.coordinator, version)).await;
        }
        let has_changed = session.coordinator.cache.current().schema_version() > version;
        idle = if has_changed { 0 } else { idle + 1 };
        Box::pin(work.reroute(session, refusal)).await?;
    }
}

/// The error that has a statement bound again, because the schema has changed under it.
pub(crate) fn stale() -> Report {
    let stale = Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "partition map is stale");
    stale.with(|stale| stale.retryable = true)
}

/// Turns a stale map into 40001, for work that cannot be attempted again. A COMMIT that ran again
/// would find no transaction, and report success.
pub(crate) fn as_conflict(error: Report) -> Report {
    if !is_stale(&error) {
        return error;
    }
    let message = "could not serialize access due to concurrent schema change";
    Report::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_hint("The transaction might succeed if retried.")
}

/// Waits until this node knows of a switch of partitions after that version, or for the whole
/// pause.
async fn pause(coordinator: &Coordinator, routed: CatalogVersion) {
    let mut versions = coordinator.cache.subscribe();
    _ = tokio::time::timeout(PAUSE_MAX, async {
        while coordinator.cache.current().last_switch().0 <= routed
            && versions.changed().await.is_ok()
        {}
    })
    .await;
}

/// Refuses a plan if one of its tables has lost an index between the binding and the snapshot. The
/// index's owners would refuse too, but only once they know, and perhaps after the client has got
/// rows.
pub(crate) async fn require_indexes(
    coordinator: &Coordinator,
    prepared: &Prepared,
    read: &Reading,
) -> Result<(), Report> {
    let (ReadAt::Snapshot(at), false) = (read.at, read.may_follow) else { return Ok(()) };
    let planned = prepared.view.state();
    let is_unchanged = |newest: &CatalogState| {
        newest.schema_version() <= planned.version() && !newest.has_index_changes()
    };
    if is_unchanged(&coordinator.cache.peek()) {
        return Ok(());
    }
    let mut newest = coordinator.cache.current();
    let mut tables = Vec::new();
    for access in &prepared.bound.accesses.relations {
        tables.extend(planned.table(access.relation));
        tables.extend(planned.descendants(access.relation));
    }
    if tables.iter().any(|table| newest.may_lose_index(table.oid)) {
        Box::pin(coordinator.catch_up()).await?;
        newest = coordinator.cache.current();
    }
    let mut indexes = tables.iter().flat_map(|table| planned.indexes_of(table));
    if indexes.any(|index| newest.is_dropped_at(index.storage, at)) {
        return Err(stale());
    }
    Ok(())
}
