//! The context that the replica slots of a host share.

use std::sync::Arc;

use common::ids::{GroupId, WorkerId};
use replication::{Peer, Store};
use rpc::host_api::Transport;
use tokio_util::sync::CancellationToken;
use worker::Environment;
use worker::identity::Registered;

use crate::view::View;

/// The journal's key for where the catalog was last.
pub(crate) const CATALOG_ADDRESSES: &str = "catalog_addresses";

/// What the parts of a host share once it has joined.
pub(crate) struct Context {
    pub(crate) store: Arc<Store>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) view: View,
    pub(crate) environment: Environment,
    pub(crate) registered: Arc<Registered>,
    pub(crate) peer: Peer,
    pub(crate) leaving: CancellationToken,
    pub(crate) memory_bytes: usize,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl Context {
    /// Waits until the catalog wants a group replicated.
    pub(crate) async fn await_replication(&self, group: GroupId) {
        let mut versions = self.view.cache.subscribe();
        while !self.view.cache.current().group(group).is_some_and(|group| group.is_replicated) {
            // The sender lives as long as the cache.
            _ = versions.changed().await;
        }
    }

    /// The memory of each replica.
    pub(crate) fn memory_share(&self) -> usize {
        memory_share(&self.view, Some(self.peer.worker), self.memory_bytes)
    }
}

/// A node holds about as many replicas as each group has copies, unless it is known to hold more.
pub(crate) fn memory_share(view: &View, worker: Option<WorkerId>, bytes: usize) -> usize {
    let state = view.cache.current();
    let held = state
        .groups()
        .filter(|group| worker.and_then(|worker| group.replica_on(worker)).is_some())
        .count();
    bytes / held.max(state.cluster_settings().replicas as usize).max(1)
}
