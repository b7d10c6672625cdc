//! A host or a coordinator at the other end of the simulated network. A node calls its own
//! directly, as a process does.

use std::any::Any;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, WorkerId};
use futures::future::BoxFuture;
use rpc::calls::{CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use rpc::catalog_api::UpdateStream;
use rpc::coordinator_api::{
    CoordinatorApi, Notified, RemoteCoordinator, SessionEnd, SessionInfo, SessionLock,
    StatementInfo,
};
use rpc::error::RpcError;
use rpc::host_api::{
    Addressee, CatalogContext, HostApi, LeaderReply, PeerCall, ReplicaMessage, ReplicaStatus,
    Rumour, Transport,
};
use rpc::statistics::{Statistics, StatisticsCall};
use rpc::worker_api::{Answer, Answering, BatchStream, FragmentRequest};

use crate::cluster::Cluster;
use crate::network::{Address, Link, Network};
use crate::nodes;
use crate::registry::Registry;

const PREFIX: &str = "node:";

/// The address of a node.
pub(crate) fn rpc_address(address: Address) -> String {
    if let Address::Node(number) = address { format!("{PREFIX}{number}") } else { String::new() }
}

/// The hosts as one life sees them, and as [`HostApi`] the one that its link leads to.
pub(crate) struct SimulatedTransport {
    /// The [`Cluster`]. With its own type, the compiler would prove for each method of the trait
    /// that all of a node's types are `Sync`.
    pub(crate) cluster: Arc<dyn Any + Send + Sync>,
    pub(crate) from: Link,
}

impl std::fmt::Debug for SimulatedTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.from.fmt(f)
    }
}

impl Transport for SimulatedTransport {
    fn host(&self, address: &str) -> Answer<Arc<dyn HostApi>> {
        let number = address.strip_prefix(PREFIX).and_then(|number| number.parse().ok());
        let number = number.ok_or_else(|| RpcError::BadAddress {
            address: address.to_owned(),
            cause: "no such node".to_owned(),
        })?;
        Ok(Arc::new(Self {
            cluster: Arc::clone(&self.cluster),
            from: Link { to: Address::Node(number), ..self.from },
        }))
    }

    fn coordinator(&self, name: &str, address: &str) -> Answer<Arc<dyn RemoteCoordinator>> {
        let cluster = self.cluster();
        let (network, registry) = (Arc::clone(&cluster.network), Arc::clone(&cluster.registry));
        Coordinators { network, registry, from: self.from }.coordinator(name, address)
    }

    fn is_local(&self, other: &str) -> bool {
        other == rpc_address(self.from.from)
    }
}

impl SimulatedTransport {
    fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster).downcast().expect("the field holds the cluster")
    }

    fn is_direct(&self) -> bool {
        self.from.to == self.from.from
    }

    fn send<T, W>(
        &self,
        name: &'static str,
        work: impl FnOnce(Arc<dyn HostApi>) -> W + Send + 'static,
    ) -> BoxFuture<'static, Answer<T>>
    where
        T: Send + 'static,
        W: Future<Output = Answer<T>> + Send + 'static,
    {
        let (cluster, link) = (self.cluster(), self.from);
        let (network, is_direct) = (Arc::clone(&cluster.network), self.is_direct());
        let carried_out = move || async move {
            let host = nodes::life(&cluster, link.to).ok_or(RpcError::NotServed("host"))?.host;
            work(host).await
        };
        Box::pin(async move {
            if !is_direct {
                network.call(link, name, carried_out).await
            } else if network.is_dead(link.caller) {
                std::future::pending().await
            } else {
                carried_out().await
            }
        })
    }
}

impl HostApi for SimulatedTransport {
    fn call(&self, to: Addressee, call: WorkerCall) -> Answering<'_, WorkerReply> {
        Box::pin(async move {
            let name = match call {
                WorkerCall::Write { .. } => "write",
                WorkerCall::Commit { .. } | WorkerCall::ChangeRow { .. } => "commit",
                WorkerCall::Prepare { .. } => "prepare",
                WorkerCall::Decide { .. } => "decide",
                WorkerCall::PrepareOutcomeOf { .. } | WorkerCall::OutcomeSince { .. } => "vote_of",
                WorkerCall::Advisory { .. } | WorkerCall::AdvisoryUnlock { .. } => "advisory",
                _ => "call",
            };
            self.send(name, move |host| async move { host.call(to, call).await }).await
        })
    }

    fn fragment(&self, to: Addressee, request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move {
            let (network, link, is_direct) =
                (Arc::clone(&self.cluster().network), self.from, self.is_direct());
            let carry =
                move |batches| if is_direct { batches } else { network.stream(link, batches) };
            self.send(
                "fragment",
                move |host| async move { host.fragment(to, request).await.map(carry) },
            )
            .await
        })
    }

    fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answering<'_, CatalogReply> {
        Box::pin(async move {
            self.send(
                "call_catalog",
                move |host| async move { host.call_catalog(context, call).await },
            )
            .await
        })
    }

    fn watch_catalog(&self, context: CatalogContext) -> Answering<'_, UpdateStream> {
        Box::pin(async move {
            let (network, link, is_direct) =
                (Arc::clone(&self.cluster().network), self.from, self.is_direct());
            let carry =
                move |updates| if is_direct { updates } else { network.stream(link, updates) };
            self.send("watch_catalog", move |host| async move {
                host.watch_catalog(context).await.map(carry)
            })
            .await
        })
    }

    fn await_leader(&self, group: GroupId) -> Answering<'_, LeaderReply> {
        Box::pin(async move {
            let reply = self
                .send("await_leader", move |host| async move { host.await_leader(group).await })
                .await;
            self.check_lease(group);
            reply
        })
    }

    fn replicas(&self, worker: WorkerId) -> Answering<'_, Vec<ReplicaStatus>> {
        Box::pin(async move {
            self.send("replicas", move |host| async move { host.replicas(worker).await }).await
        })
    }

    fn peer(&self, call: PeerCall) -> Answering<'_, Vec<Rumour>> {
        Box::pin(async move {
            self.send("peer", move |host| async move { host.peer(call).await }).await
        })
    }

    fn deliver(&self, message: ReplicaMessage) -> Answering<'_, Bytes> {
        Box::pin(async move {
            self.check_lease(message.group);
            self.send("deliver", move |host| async move { host.deliver(message).await }).await
        })
    }
}

impl SimulatedTransport {
    /// No two nodes may ever hold the lease of one group. This is looked at with each message about
    /// the group.
    fn check_lease(&self, group: GroupId) {
        let holders = nodes::lease_holders(&self.cluster(), group);
        if holders.len() > 1 {
            self.cluster()
                .nodes
                .violate(format!("{holders:?} hold the lease of group {group} at once"));
        }
    }
}

/// The coordinators as one life sees them.
#[derive(Clone)]
pub(crate) struct Coordinators {
    pub(crate) network: Arc<Network>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) from: Link,
}

impl std::fmt::Debug for Coordinators {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.from.fmt(f)
    }
}

impl Transport for Coordinators {
    fn host(&self, _: &str) -> Answer<Arc<dyn HostApi>> {
        Err(RpcError::NotServed("member of a cluster").into())
    }

    fn coordinator(&self, name: &str, address: &str) -> Answer<Arc<dyn RemoteCoordinator>> {
        let listener = self.registry.coordinator(address);
        let to = listener.ok_or(RpcError::NotServed("coordinator"))?.address;
        Ok(Arc::new(CoordinatorClient {
            over: Self { from: Link { to, ..self.from }, ..self.clone() },
            name: name.to_owned(),
            address: address.to_owned(),
        }))
    }

    fn is_local(&self, _: &str) -> bool {
        false
    }
}

#[derive(Clone, Debug)]
struct CoordinatorClient {
    over: Coordinators,
    name: String,
    address: String,
}

impl CoordinatorClient {
    /// The coordinator that is meant, while it lives.
    fn living(&self) -> Option<Arc<dyn CoordinatorApi>> {
        let listener = self.over.registry.coordinator(&self.address)?;
        let is_meant = listener.name == self.name && !self.over.network.is_dead(listener.node);
        is_meant.then_some(listener.api)
    }

    fn send<T, W>(
        &self,
        work: impl FnOnce(Arc<dyn CoordinatorApi>) -> W + Send + 'static,
    ) -> BoxFuture<'static, Answer<T>>
    where
        T: Send + 'static,
        W: Future<Output = Answer<T>> + Send + 'static,
    {
        let (this, network, link) = (self.clone(), Arc::clone(&self.over.network), self.over.from);
        let carried_out = move || async move {
            let coordinator = this.living().ok_or(RpcError::NotServed("coordinator"))?;
            work(coordinator).await
        };
        Box::pin(async move {
            if link.to == link.from {
                carried_out().await
            } else {
                network.call(link, "coordinator", carried_out).await
            }
        })
    }
}

impl CoordinatorApi for CoordinatorClient {
    fn sessions(&self) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move { self.send(|it| async move { it.sessions().await }).await })
    }

    fn sessions_at(&self, version: CatalogVersion) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(
            async move { self.send(move |it| async move { it.sessions_at(version).await }).await },
        )
    }

    fn notify(&self, from: String, notified: Vec<Notified>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.send(move |it| async move { it.notify(from, notified).await }).await
        })
    }

    fn end_session(&self, pid: i32, end: SessionEnd) -> Answering<'_, bool> {
        Box::pin(
            async move { self.send(move |it| async move { it.end_session(pid, end).await }).await },
        )
    }

    fn advisory_locks(&self) -> Answering<'_, Vec<SessionLock>> {
        Box::pin(async move { self.send(|it| async move { it.advisory_locks().await }).await })
    }

    fn cancel(&self, pid: i32, secret: i32) -> Answering<'_, ()> {
        Box::pin(
            async move { self.send(move |it| async move { it.cancel(pid, secret).await }).await },
        )
    }

    fn statements(&self) -> Answering<'_, Vec<StatementInfo>> {
        Box::pin(async move { self.send(|it| async move { it.statements().await }).await })
    }

    fn statistics(&self, call: StatisticsCall) -> Answering<'_, Statistics> {
        Box::pin(async move { self.send(move |it| async move { it.statistics(call).await }).await })
    }
}

#[async_trait]
impl RemoteCoordinator for CoordinatorClient {
    fn name(&self) -> &str {
        &self.name
    }

    fn address(&self) -> &str {
        &self.address
    }

    async fn is_gone(&self) -> bool {
        let Coordinators { network, from: link, .. } = &self.over;
        let is_cut = network.is_cut(link.from, link.to) || network.is_cut(link.to, link.from);
        !is_cut && self.living().is_none()
    }
}
