//! Retries after a worker has refused a request that was routed by an outdated partition map.

use std::time::Duration;

use common::error::Report;
use common::ids::CatalogVersion;
use txn::coordinator::Coordinator;
pub(crate) use txn::transaction::is_stale;

use crate::session::SessionState;

/// How often work is routed again.
const RETRIES_MAX: u32 = 20;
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
    let mut retries = 0..RETRIES_MAX;
    loop {
        let version = work.version(session);
        let refusal = match work.attempt(session).await {
            Err(error) if is_stale(&error) && retries.next().is_some() => error,
            outcome => return outcome,
        };
        Box::pin(pause(&session.coordinator, version)).await;
        Box::pin(work.reroute(session, refusal)).await?;
    }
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
