//! A host at the other end of the simulated network. A node calls its own host directly, as a
//! process does.

use std::any::Any;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use common::ids::{GroupId, WorkerId};
use futures::future::BoxFuture;
use rpc::calls::{CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use rpc::catalog_api::UpdateStream;
use rpc::error::RpcError;
use rpc::host_api::{
    Addressee, CatalogContext, HostApi, LeaderReply, PeerCall, ReplicaMessage, ReplicaStatus,
    Rumour, Transport,
};
use rpc::worker_api::{Answer, BatchStream, FragmentRequest};

use crate::cluster::Cluster;
use crate::network::{Address, Link};
use crate::nodes;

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

#[async_trait]
impl HostApi for SimulatedTransport {
    async fn call(&self, to: Addressee, call: WorkerCall) -> Answer<WorkerReply> {
        let name = match call {
            WorkerCall::Write { .. } => "write",
            WorkerCall::Commit { .. } | WorkerCall::ChangeRow { .. } => "commit",
            WorkerCall::Prepare { .. } => "prepare",
            WorkerCall::Decide { .. } => "decide",
            WorkerCall::PrepareOutcomeOf { .. } => "vote_of",
            _ => "call",
        };
        self.send(name, move |host| async move { host.call(to, call).await }).await
    }

    async fn fragment(&self, to: Addressee, request: FragmentRequest) -> Answer<BatchStream> {
        let (network, link, is_direct) =
            (Arc::clone(&self.cluster().network), self.from, self.is_direct());
        let carry = move |batches| if is_direct { batches } else { network.stream(link, batches) };
        self.send(
            "fragment",
            move |host| async move { host.fragment(to, request).await.map(carry) },
        )
        .await
    }

    async fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answer<CatalogReply> {
        self.send("call_catalog", move |host| async move { host.call_catalog(context, call).await })
            .await
    }

    async fn watch_catalog(&self, context: CatalogContext) -> Answer<UpdateStream> {
        let (network, link, is_direct) =
            (Arc::clone(&self.cluster().network), self.from, self.is_direct());
        let carry = move |updates| if is_direct { updates } else { network.stream(link, updates) };
        self.send("watch_catalog", move |host| async move {
            host.watch_catalog(context).await.map(carry)
        })
        .await
    }

    async fn await_leader(&self, group: GroupId) -> Answer<LeaderReply> {
        let reply = self
            .send("await_leader", move |host| async move { host.await_leader(group).await })
            .await;
        self.check_lease(group);
        reply
    }

    async fn replicas(&self, worker: WorkerId) -> Answer<Vec<ReplicaStatus>> {
        self.send("replicas", move |host| async move { host.replicas(worker).await }).await
    }

    async fn peer(&self, call: PeerCall) -> Answer<Vec<Rumour>> {
        self.send("peer", move |host| async move { host.peer(call).await }).await
    }

    async fn deliver(&self, message: ReplicaMessage) -> Answer<Bytes> {
        self.check_lease(message.group);
        self.send("deliver", move |host| async move { host.deliver(message).await }).await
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
