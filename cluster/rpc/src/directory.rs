//! From a group's id to something that can be called.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use common::ids::{GroupId, IdMap};
use parking_lot::Mutex;

use crate::calls::ByValue;
use crate::coordinator_api::RemoteCoordinator;
use crate::error::RpcError;
use crate::hedging::Budget;
use crate::host_api::{HostApi, Transport};
use crate::route::Locality;
use crate::route::{GroupRoute, Member};
use crate::worker_api::{Answer, CommitProgress, WorkerApi};

/// Finds the leaders of groups. An unknown or unreachable one is an error of class 08.
pub trait WorkerDirectory: Send + Sync {
    /// The leader of that group.
    fn leader(&self, group: GroupId) -> Answer<Arc<dyn WorkerApi>>;

    /// Whether the leader runs in this process, so that plans and batches pass without a copy.
    fn is_local(&self, group: GroupId) -> bool;

    /// How far the commits of all groups are, if that is known without a message.
    fn commit_progress(&self) -> Option<CommitProgress> {
        None
    }

    /// What limits the hedges to a group's followers; `None` if it has none.
    fn hedges(&self, _group: GroupId) -> Option<&Budget> {
        None
    }

    /// The nearest follower of that group, for one read at a recent snapshot.
    fn follower(&self, _group: GroupId) -> Option<Arc<dyn WorkerApi>> {
        None
    }

    /// The host at an address.
    fn host(&self, _address: &str) -> Answer<Arc<dyn HostApi>> {
        Err(RpcError::NotServed("member of a cluster").into())
    }

    /// Where this node is.
    fn locality(&self) -> Locality {
        Locality::default()
    }

    /// A directory of the coordinators of the same cluster.
    fn coordinators(&self) -> CoordinatorDirectory {
        CoordinatorDirectory::default()
    }
}

/// The groups of a database in one process. Reads take no lock.
#[derive(Default)]
pub struct LocalDirectory(ArcSwap<IdMap<GroupId, Arc<dyn WorkerApi>>>);

impl LocalDirectory {
    /// From now on the group is served by this object.
    pub fn set(&self, group: GroupId, leader: Arc<dyn WorkerApi>) {
        self.0.rcu(|leaders| {
            let mut leaders = IdMap::clone(leaders);
            leaders.insert(group, Arc::clone(&leader));
            leaders
        });
    }
}

impl WorkerDirectory for LocalDirectory {
    fn leader(&self, group: GroupId) -> Answer<Arc<dyn WorkerApi>> {
        self.0.load().get(&group).cloned().ok_or_else(|| RpcError::UnknownGroup(group).into())
    }

    fn is_local(&self, _: GroupId) -> bool {
        true
    }

    fn commit_progress(&self) -> Option<CommitProgress> {
        self.0.load().values().map(|leader| leader.commit_progress()).reduce(|all, one| {
            Some(CommitProgress {
                visible: all?.visible.max(one?.visible),
                pending: all?.pending.min(one?.pending),
            })
        })?
    }
}

impl fmt::Debug for LocalDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.load().keys()).finish()
    }
}

/// Where the replicas of a group are.
#[derive(Clone, Debug)]
pub struct Placement {
    pub group: GroupId,
    pub members: Vec<Member>,
    pub is_replicated: bool,
}

/// The routes to the groups of a cluster, kept up to date from outside. Reads take no lock.
#[derive(Debug)]
pub struct ClusterDirectory {
    routes: ArcSwap<HashMap<GroupId, Arc<ByValue<GroupRoute>>>>,
    transport: Arc<dyn Transport>,
    locality: Locality,
    hedges: Budget,
}

impl ClusterDirectory {
    /// A directory of nothing, for a node that is there.
    pub fn new(transport: Arc<dyn Transport>, locality: Locality) -> Self {
        Self { routes: ArcSwap::default(), transport, locality, hedges: Budget::default() }
    }

    /// These are the groups now. One caller at a time.
    pub fn update(&self, placements: impl Iterator<Item = Placement>) {
        let known = self.routes.load();
        let routes = placements.map(|Placement { group, members, is_replicated }| {
            let new = || {
                Arc::new(ByValue(GroupRoute::new(
                    group,
                    Arc::clone(&self.transport),
                    self.locality.clone(),
                )))
            };
            let route = known.get(&group).cloned().unwrap_or_else(new);
            route.0.set_members(members, is_replicated);
            (group, route)
        });
        self.routes.store(Arc::new(routes.collect()));
    }
}

impl WorkerDirectory for ClusterDirectory {
    fn leader(&self, group: GroupId) -> Answer<Arc<dyn WorkerApi>> {
        match self.routes.load().get(&group) {
            Some(route) => Ok(Arc::clone(route) as Arc<dyn WorkerApi>),
            None => Err(RpcError::UnknownGroup(group).into()),
        }
    }

    fn is_local(&self, group: GroupId) -> bool {
        self.routes.load().get(&group).is_some_and(|route| route.0.is_local())
    }

    fn hedges(&self, group: GroupId) -> Option<&Budget> {
        self.routes.load().get(&group)?.0.has_follower().then_some(&self.hedges)
    }

    fn follower(&self, group: GroupId) -> Option<Arc<dyn WorkerApi>> {
        Some(Arc::new(ByValue(self.routes.load().get(&group)?.0.follower()?)))
    }

    fn host(&self, address: &str) -> Answer<Arc<dyn HostApi>> {
        self.transport.host(address)
    }

    fn locality(&self) -> Locality {
        self.locality.clone()
    }

    fn coordinators(&self) -> CoordinatorDirectory {
        CoordinatorDirectory::over(Arc::clone(&self.transport))
    }
}

/// Connections to coordinators, by name.
#[derive(Debug, Default)]
pub struct CoordinatorDirectory {
    clients: Mutex<HashMap<String, Arc<dyn RemoteCoordinator>>>,
    /// None in a database of one process.
    transport: Option<Arc<dyn Transport>>,
}

impl CoordinatorDirectory {
    /// One that reaches the coordinators over a transport.
    pub fn over(transport: Arc<dyn Transport>) -> Self {
        Self { clients: Mutex::default(), transport: Some(transport) }
    }

    /// Those of these (names with addresses) that can be called; connections to others are
    /// forgotten. One without an address is inside another process.
    pub fn clients<'a>(
        &self,
        known: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Vec<Arc<dyn RemoteCoordinator>> {
        let Some(transport) = &self.transport else { return Vec::new() };
        let mut clients = self.clients.lock();
        let old = std::mem::take(&mut *clients);
        for (name, address) in known.filter(|(_, address)| !address.is_empty()) {
            let client = match old.get(name).filter(|client| client.address() == address) {
                Some(client) => Ok(Arc::clone(client)),
                None => transport.coordinator(name, address),
            };
            match client {
                Ok(client) => _ = clients.insert(name.to_owned(), client),
                Err(error) => tracing::warn!(%error, "a coordinator cannot be called"),
            }
        }
        clients.values().cloned().collect()
    }
}
