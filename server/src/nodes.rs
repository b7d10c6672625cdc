//! What each kind of process consists of.
//!
//! All start in the same order: bind the ports, claim the data directory, open what is on disk, say that it is ready; and stop in the
//! opposite one: no new clients, then the storage, then what all hung on.

pub(crate) mod catalog;
pub(crate) mod coordinator;
pub(crate) mod start;
pub(crate) mod worker;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ::catalog::client::CatalogCache;
use ::catalog::service::CatalogService;
use ::catalog::store::Store;
use common::clock::{Clock, SystemClock};
use rpc::catalog_api::CatalogApi;
use rpc::directory::DynamicDirectory;
use rpc::grpc::{CatalogClient, Membership};
use storage::EngineOptions;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use crate::data_directory::DataDirectory;
use crate::error::ServerError;

/// Clients' statements have this long to end when a coordinator stops.
const CLIENTS_GRACE: Duration = Duration::from_secs(10);
fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock::new())
}

/// The storage of one of a process's workers. Together they get 3/8 of the memory budget at most; statements get the rest.
fn storage_options(directory: PathBuf, groups: u32, memory_bytes: usize, workers: u32) -> EngineOptions {
    EngineOptions { groups, ..EngineOptions::new(directory) }.within(memory_bytes / 8 * 3 / workers as usize)
}

/// Gives the statements of this process what the storage leaves of its memory, and a place to spill to.
fn limit_statements(memory_bytes: usize, storage_bytes: usize, spill_directory: &Path) -> Result<(), ServerError> {
    // The storage of very many workers has a minimum that may exceed its share.
    let bytes = memory_bytes.saturating_sub(storage_bytes).max(memory_bytes / 2);
    query::memory::configure(bytes, spill_directory).map_err(ServerError::part("cannot prepare the directory for spill files"))
}

/// How a node talks to others.
fn membership(cluster_tls: Option<&Path>) -> Result<Membership, ServerError> {
    let Some(directory) = cluster_tls else { return Ok(Membership::default()) };
    Membership::with_tls(directory).map_err(|error| ServerError::part("cannot use cluster TLS")(error.into()))
}

/// Opens the catalog of a directory; a new one only if the directory has never had one.
fn open_catalog(data: &DataDirectory, clock: Arc<dyn Clock>) -> Result<Arc<CatalogService>, ServerError> {
    let directory = data.part("catalog");
    let required = if data.is_complete() { Store::require(&directory).map_err(Into::into) } else { Ok(()) };
    required.and_then(|()| CatalogService::open(&directory, clock)).map_err(ServerError::part("cannot open the catalog"))
}

/// What a node has once it has reached the catalog.
struct Joined {
    catalog: Arc<dyn CatalogApi>,
    cache: Arc<CatalogCache>,
    directory: Arc<DynamicDirectory>,
}

/// Waits for the catalog at an address, and follows it until `beside`; `None` if `stop` comes first.
async fn join(
    address: &str,
    membership: &Membership,
    stop: &CancellationToken,
    beside: &CancellationToken,
) -> Result<Option<Joined>, ServerError> {
    let failed = || ServerError::part("cannot join the cluster");
    let catalog: Arc<dyn CatalogApi> = Arc::new(CatalogClient::new(address, membership).map_err(|error| failed()(error.into()))?);
    let Some(cache) = stop.run_until_cancelled(CatalogCache::start(Arc::clone(&catalog), beside.clone())).await else { return Ok(None) };
    let cache = cache.map_err(failed())?;
    let directory = Arc::new(DynamicDirectory::new(membership.clone()));
    follow_workers(&cache, &directory, beside.clone());
    Ok(Some(Joined { catalog, cache, directory }))
}

/// Serves as long as the node can follow the catalog; otherwise stops it, and fails with the reason.
async fn while_following(
    cache: &CatalogCache,
    stop: &CancellationToken,
    serving: impl Future<Output = Result<(), ServerError>>,
) -> Result<(), ServerError> {
    let mut serving = std::pin::pin!(serving);
    let reason = tokio::select! {
        served = &mut serving => return served,
        reason = cache.failed() => reason,
    };
    stop.cancel();
    serving.await.and(Err(ServerError::part("cannot stay in the cluster")(reason)))
}

/// Keeps the directory as the catalog tells: what is known now at once, the rest until `stop`.
fn follow_workers(cache: &Arc<CatalogCache>, directory: &Arc<DynamicDirectory>, stop: CancellationToken) {
    let (cache, directory) = (Arc::clone(cache), Arc::clone(directory));
    let mut versions = cache.subscribe();
    let update = move || {
        let workers: Vec<_> = cache.current().workers().map(|worker| (worker.id, worker.address.clone())).collect();
        directory.update(&workers);
    };
    update();
    common::tasks::spawn("workers", async move {
        while let Some(Ok(())) = stop.run_until_cancelled(versions.changed()).await {
            update();
        }
    });
}

/// Waits for the end of a task that serves clients: it comes when the process is told to stop, and within a limit then. An end before that
/// is an error, and stops the rest.
async fn served<T>(
    stop: &CancellationToken,
    what: &'static str,
    serving: impl Future<Output = Result<T, JoinError>>,
) -> Result<(), ServerError> {
    let mut serving = std::pin::pin!(serving);
    let ended = match stop.run_until_cancelled(&mut serving).await {
        None => tokio::time::timeout(CLIENTS_GRACE, serving).await.ok(),
        // The task watches `stop` too, and may have ended by it before this one has seen it.
        Some(ended) if stop.is_cancelled() => Some(ended),
        Some(ended) => {
            stop.cancel();
            tracing::error!(failure = ended.err().map(tracing::field::display), "{what} ended before it was told to");
            return Err(ServerError::EndedEarly(what));
        }
    };
    match ended {
        None => tracing::warn!("{what} did not end in time"),
        Some(Err(error)) => tracing::error!(%error, "{what} failed"),
        Some(Ok(_)) => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_sees_the_signal_first_has_not_ended_early() {
        let stop = CancellationToken::new();
        let serving = async {
            stop.cancel();
            Ok(())
        };
        served(&stop, "it", serving).await.unwrap();
    }

    #[tokio::test]
    async fn a_task_that_ends_by_itself_stops_the_rest() {
        let stop = CancellationToken::new();
        assert!(matches!(served(&stop, "it", async { Ok(()) }).await, Err(ServerError::EndedEarly("it"))));
        assert!(stop.is_cancelled());
    }
}
