//! The newest catalog state at a node.
//!
//! A node that cannot follow the catalog does not go on with an old state: the cache
//! [fails](CatalogCache::failed), and the process stops.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use common::error::Report;
use common::ids::CatalogVersion;
use common::msgpack;
use futures::StreamExt;
use rpc::catalog_api::{CatalogApi, CatalogUpdate, UpdateStream};
use rpc::identity::{CatalogPosition, ClusterId};
use tokio::sync::{SetOnce, watch};
use tokio_util::sync::CancellationToken;

use crate::error::{CatalogError, MISMATCH};
use crate::service::CatalogService;
use crate::state::CatalogState;
use crate::state::delta::Delta;

/// Between attempts to reach the catalog: doubled each time, up to the second.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Follows the catalog.
#[derive(Debug)]
pub struct CatalogCache {
    cluster: ClusterId,
    state: ArcSwap<CatalogState>,
    position: parking_lot::Mutex<CatalogPosition>,
    version: watch::Sender<CatalogVersion>,
    failure: SetOnce<Report>,
}

impl CatalogCache {
    /// Reads the first state and follows the later ones until `stop`; a catalog that is not there
    /// yet is waited for.
    pub async fn start(
        api: Arc<dyn CatalogApi>,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, Report> {
        let stopped = || Report::from(rpc::error::RpcError::Stopping);
        let (first, updates) =
            stop.run_until_cancelled(connect(api.as_ref())).await.ok_or_else(stopped)??;
        let cache = Self::new(
            first.cluster,
            Arc::new(CatalogState::from_snapshot(&decode(&first)?)?),
            first.position,
        );
        let follower = Arc::clone(&cache);
        common::tasks::spawn("catalog_cache", async move {
            if let Some(Err(error)) = stop.run_until_cancelled(follower.follow(api, updates)).await
            {
                follower.fail(error);
            }
        });
        Ok(cache)
    }

    /// Follows a catalog in the same process until `stop`, and shares its states.
    pub fn beside(service: &CatalogService, stop: CancellationToken) -> Arc<Self> {
        let (run, mut states) = (service.run(), service.subscribe());
        let position =
            move |state: &CatalogState| CatalogPosition { run, version: state.version() };
        let first = Arc::clone(&states.borrow_and_update());
        let cache = Self::new(service.cluster(), Arc::clone(&first), position(&first));
        let follower = Arc::clone(&cache);
        common::tasks::spawn("catalog_cache", async move {
            while let Some(Ok(())) = stop.run_until_cancelled(states.changed()).await {
                let state = Arc::clone(&states.borrow_and_update());
                follower.publish(position(&state), state);
            }
        });
        cache
    }

    fn new(cluster: ClusterId, state: Arc<CatalogState>, position: CatalogPosition) -> Arc<Self> {
        let version = watch::Sender::new(state.version());
        Arc::new(Self {
            cluster,
            state: ArcSwap::new(state),
            position: position.into(),
            version,
            failure: SetOnce::new(),
        })
    }

    /// Ends only with the reason why the catalog cannot be followed.
    async fn follow(
        &self,
        api: Arc<dyn CatalogApi>,
        mut updates: UpdateStream,
    ) -> Result<(), Report> {
        loop {
            while let Some(Ok(update)) = updates.next().await {
                self.publish(
                    update.position,
                    Arc::new(self.current().with_delta(&decode(&update)?)?),
                );
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            let first;
            (first, updates) = connect(api.as_ref()).await?;
            // What is unchanged stays shared with the states that are in use.
            let current = self.current();
            let state = match first.position.version == current.version() {
                true => current,
                false => Arc::new(current.with_delta(
                    &CatalogState::from_snapshot(&decode(&first)?)?.delta_from(&current),
                )?),
            };
            self.publish(first.position, state);
        }
    }

    fn publish(&self, position: CatalogPosition, state: Arc<CatalogState>) {
        self.state.store(state);
        *self.position.lock() = position;
        self.version.send_if_modified(|version| {
            std::mem::replace(version, position.version) != position.version
        });
    }

    /// The cluster whose catalog it is.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The newest state that has arrived.
    pub fn current(&self) -> Arc<CatalogState> {
        self.state.load_full()
    }

    /// The same for a short look, which touches no shared reference count.
    #[inline]
    pub fn peek(&self) -> impl std::ops::Deref<Target = Arc<CatalogState>> + use<> {
        self.state.load()
    }

    /// Where that state is in the catalog's history.
    pub fn position(&self) -> CatalogPosition {
        *self.position.lock()
    }

    /// Reports each new version.
    pub fn subscribe(&self) -> watch::Receiver<CatalogVersion> {
        self.version.subscribe()
    }

    /// The first state at or above `version` that arrives; 08006 after `limit`.
    pub async fn wait_for(
        &self,
        version: CatalogVersion,
        limit: Duration,
    ) -> Result<Arc<CatalogState>, Report> {
        if self.state.load().version() < version {
            let mut versions = self.version.subscribe();
            let arrived = tokio::time::timeout(limit, versions.wait_for(|v| *v >= version)).await;
            if !matches!(arrived, Ok(Ok(_))) {
                return Err(CatalogError::TooSlow(version).into());
            }
        }
        Ok(self.current())
    }

    /// This node and the catalog do not fit together any more. The first reason is kept.
    pub fn fail(&self, reason: Report) {
        _ = self.failure.set(reason);
    }

    /// Waits for the reason why this node must stop.
    pub async fn failed(&self) -> Report {
        self.failure.wait().await.clone()
    }
}

/// Begins a watch, however long the catalog is away; fails if the catalog will never serve this
/// node.
async fn connect(api: &dyn CatalogApi) -> Result<(CatalogUpdate, UpdateStream), Report> {
    let (mut pause, mut logged) = (RETRY_PAUSE, String::new());
    loop {
        let attempt = async {
            let mut updates = api.watch().await?;
            let first = updates
                .next()
                .await
                .ok_or_else(|| Report::internal("the catalog ended the watch"))??;
            Ok::<_, Report>((first, updates))
        };
        match attempt.await {
            // Once for each reason: the wait may be long.
            Err(error) if error.sqlstate != MISMATCH => {
                if logged != error.message {
                    tracing::warn!(%error, "waiting for the catalog");
                    logged = error.into_fields().message;
                }
            }
            result => return result,
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
    }
}

fn decode(update: &CatalogUpdate) -> Result<Delta, CatalogError> {
    Ok(msgpack::decode(&update.delta)?)
}

#[cfg(test)]
mod tests {
    use common::clock::SystemClock;

    use super::*;
    use crate::state::delta::Entry;

    #[tokio::test]
    async fn a_state_that_cannot_be_read_ends_the_following() {
        let directory = tempfile::tempdir().unwrap();
        let service = CatalogService::open(directory.path(), Arc::new(SystemClock::new())).unwrap();
        let cache =
            CatalogCache::start(Arc::clone(&service) as _, CancellationToken::new()).await.unwrap();
        let version = cache.current().version();
        let entries = vec![Entry { key: "a_later_kind/1".to_owned(), value: Some(vec![0].into()) }];
        let delta = Delta {
            from: version,
            version: CatalogVersion(version.0 + 1),
            entries,
            ..service.state().snapshot()
        };
        let update = CatalogUpdate {
            cluster: cache.cluster(),
            position: cache.position(),
            delta: rmp_serde::to_vec_named(&delta).unwrap().into(),
        };
        let error =
            cache.follow(service, futures::stream::iter([Ok(update)]).boxed()).await.unwrap_err();
        assert!(error.message.contains("a_later_kind/1"), "{error}");
        assert_eq!(cache.current().version(), version);
    }
}
