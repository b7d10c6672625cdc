//! Assembles each kind of process from its components.
//!
//! All start in the same order: bind the ports, claim the data directory, open what is on disk, say
//! that it is ready; and stop in the opposite one: no new clients, then the storage, then what all
//! hung on.

pub(crate) mod coordinator;
pub(crate) mod host;
pub(crate) mod start;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catalog::store::{Store, Stored};
use common::clock::{Clock, SystemClock};
use common::error::Report;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;
use transport::Credentials;

use crate::data_directory::DataDirectory;
use crate::error::ServerError;

/// Clients' statements have this long to end when a coordinator stops.
const CLIENTS_GRACE: Duration = Duration::from_secs(10);
fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock::new())
}

/// The storage of a process gets 3/8 of the memory budget at most; statements get the rest.
fn storage_memory(memory_bytes: usize) -> usize {
    memory_bytes / 8 * 3
}

/// Gives the statements of this process what the storage leaves of its memory, and a directory to
/// spill to.
fn limit_statements(
    memory_bytes: usize,
    storage_bytes: usize,
    spill_directory: &Path,
) -> Result<(), ServerError> {
    // The storage of very many workers has a minimum that may exceed its share.
    let bytes = memory_bytes.saturating_sub(storage_bytes).max(memory_bytes / 2);
    common::machine::headroom::configure(bytes);
    batch::memory::configure(bytes, spill_directory)
        .map_err(ServerError::part("cannot prepare the directory for spill files"))
}

/// How a node talks to others.
fn credentials(cluster_tls: Option<&Path>) -> Result<Credentials, ServerError> {
    let Some(directory) = cluster_tls else { return Ok(Credentials::default()) };
    Credentials::with_tls(directory)
        .map_err(|error| ServerError::part("cannot use cluster TLS")(error.into()))
}

/// Opens the catalog of a directory; a new one only if the directory has never had one.
fn open_catalog(data: &DataDirectory) -> Result<(Store, Stored), Report> {
    let directory = data.part(cluster::CATALOG_DIRECTORY);
    if data.is_complete() {
        Store::require(&directory)?;
    }
    Ok(Store::open(&directory)?)
}

/// Serves until the node has `failed`; then stops it, and fails with that reason.
async fn unless_failed(
    failed: impl Future<Output = Report>,
    stop: &CancellationToken,
    serving: impl Future<Output = Result<(), ServerError>>,
) -> Result<(), ServerError> {
    let mut serving = std::pin::pin!(serving);
    let reason = tokio::select! {
        served = &mut serving => return served,
        reason = failed => reason,
    };
    stop.cancel();
    serving.await.and(Err(ServerError::part("cannot stay in the cluster")(reason)))
}

/// Waits for the end of a task that serves clients: it comes when the process is asked to stop, and
/// within a limit then. An end before that is an error, and stops the rest.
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
            tracing::error!(
                failure = ended.err().map(tracing::field::display),
                "{what} ended before it was told to"
            );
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
        assert!(matches!(
            served(&stop, "it", async { Ok(()) }).await,
            Err(ServerError::EndedEarly("it"))
        ));
        assert!(stop.is_cancelled());
    }
}
