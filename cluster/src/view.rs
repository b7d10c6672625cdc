//! A node's view of the cluster: the newest catalog state, and the routes to the catalog and
//! to all groups.

use std::sync::Arc;

use arc_swap::ArcSwap;
use catalog::client::CatalogCache;
use catalog::objects::Group;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{GroupId, WorkerId};
use rpc::calls::ByValue;
use rpc::catalog_api::CatalogApi;
use rpc::directory::{ClusterDirectory, Placement};
use rpc::host_api::{Rumour, Transport};
use rpc::route::{CatalogRoute, Locality, Member};
use tokio_util::sync::CancellationToken;

/// A node's view of the cluster.
#[derive(Clone, Debug)]
pub struct View {
    pub cache: Arc<CatalogCache>,
    pub directory: Arc<ClusterDirectory>,
    pub(crate) route: Arc<ByValue<CatalogRoute>>,
    /// What gossip says of the nodes that are alive; nothing for a node that takes no part in it.
    pub(crate) rumours: Arc<ArcSwap<Vec<Rumour>>>,
}

impl View {
    /// Waits for the catalog, which is looked for at `seeds`, and follows it until `stop`.
    pub async fn join(
        transport: Arc<dyn Transport>,
        seeds: Vec<String>,
        locality: Locality,
        stop: CancellationToken,
    ) -> Result<Self, Report> {
        let route = Arc::new(ByValue(CatalogRoute::new(Arc::clone(&transport), seeds)?));
        let cache =
            CatalogCache::start(Arc::clone(&route) as Arc<dyn CatalogApi>, stop.clone()).await?;
        let view = Self {
            cache,
            directory: Arc::new(ClusterDirectory::new(transport, locality)),
            route,
            rumours: Arc::default(),
        };
        let (follower, mut versions) = (view.clone(), view.cache.subscribe());
        view.update_routes();
        common::tasks::spawn("routes", async move {
            while let Some(Ok(())) = stop.run_until_cancelled(versions.changed()).await {
                follower.update_routes();
            }
        });
        Ok(view)
    }

    /// The catalog.
    pub fn catalog(&self) -> Arc<dyn CatalogApi> {
        Arc::clone(&self.route) as Arc<dyn CatalogApi>
    }

    pub(crate) fn is_slow(&self, worker: WorkerId) -> bool {
        self.rumours.load().iter().any(|rumour| rumour.worker == worker && rumour.is_slow)
    }

    fn update_routes(&self) {
        let state = self.cache.current();
        let placement = |group: &Arc<Group>| Placement {
            group: group.id,
            members: members(&state, group),
            is_replicated: group.is_replicated,
        };
        self.directory.update(state.groups().map(placement));
        if let Some(addresses) = catalog_addresses(&state) {
            self.route.0.set_replicas(addresses);
        }
    }
}

/// The addresses of the catalog's replicas, once it is replicated.
pub(crate) fn catalog_addresses(state: &CatalogState) -> Option<Vec<String>> {
    let group = state.group(GroupId::CATALOG).filter(|group| group.is_replicated)?;
    Some(
        members(state, group)
            .into_iter()
            .map(|member| member.address)
            .filter(|address| !address.is_empty())
            .collect(),
    )
}

fn members(state: &CatalogState, group: &Group) -> Vec<Member> {
    let workers = group.replicas().filter_map(|replica| state.worker(replica.worker));
    workers
        .map(|worker| Member {
            worker: worker.id,
            address: worker.address.clone(),
            locality: worker.locality(),
        })
        .collect()
}
