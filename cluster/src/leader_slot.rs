//! The leader slot: admits calls to the service that currently leads a group in this process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::ids::GroupId;
use replication::Leadership;
use rpc::error::RpcError;
use rpc::host_api::LEADER_POLL;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A service, for as long as it may answer.
#[derive(Debug)]
pub(crate) struct LeaderService<T> {
    pub(crate) service: T,
    /// `None` for a group that is not replicated.
    pub(crate) leadership: Option<Arc<Leadership>>,
    /// Cancelled at the end of the leadership, or before.
    pub(crate) ended: CancellationToken,
    /// The node is leaving, and has found nobody to take over.
    pub(crate) stays: AtomicBool,
}

impl<T> LeaderService<T> {
    /// Whether no other service has answered for the group up to this call.
    pub(crate) async fn confirm(&self) -> bool {
        let has_led = match &self.leadership {
            Some(leadership) => leadership.confirm().await.is_ok(),
            None => true,
        };
        has_led && !self.ended.is_cancelled()
    }
}

/// Holds the current leader service of one group, if there is one.
#[derive(Debug)]
pub(crate) struct LeaderSlot<T> {
    group: GroupId,
    leader: watch::Sender<Option<Arc<LeaderService<T>>>>,
}

impl<T> LeaderSlot<T> {
    pub(crate) fn new(group: GroupId) -> Self {
        Self { group, leader: watch::Sender::new(None) }
    }

    /// Lets calls in.
    pub(crate) fn open(
        &self,
        service: T,
        leadership: Option<Arc<Leadership>>,
    ) -> Arc<LeaderService<T>> {
        let ended = leadership
            .as_ref()
            .map_or_else(CancellationToken::new, |leadership| leadership.token());
        let leader =
            Arc::new(LeaderService { service, leadership, ended, stays: AtomicBool::new(false) });
        self.leader.send_replace(Some(Arc::clone(&leader)));
        leader
    }

    /// Ends the leader service, and the calls that it has let in.
    pub(crate) fn close(&self) {
        if let Some(leader) = self.leader.send_replace(None) {
            leader.ended.cancel();
        }
    }

    pub(crate) fn current(&self) -> Result<Arc<LeaderService<T>>, RpcError> {
        self.leader
            .borrow()
            .clone()
            .filter(|leader| !leader.ended.is_cancelled())
            .ok_or(RpcError::NotLeader(self.group))
    }

    /// Whether it has a leader service with a lease.
    pub(crate) fn is_serving(&self) -> bool {
        self.current().is_ok_and(|leader| {
            leader.leadership.as_ref().is_none_or(|leadership| leadership.has_lease())
        })
    }

    /// See [`LeaderService::stays`].
    pub(crate) fn stays(&self) -> bool {
        self.current().is_ok_and(|leader| leader.stays.load(Ordering::SeqCst))
    }

    /// See [`rpc::host_api::HostApi::await_leader`].
    pub(crate) async fn await_serving(&self) -> bool {
        let serving = async {
            let mut changes = self.leader.subscribe();
            loop {
                if let Ok(leader) = self.current()
                    && leader.confirm().await
                {
                    return;
                }
                // The sender is `self`: it cannot be gone.
                _ = changes.changed().await;
            }
        };
        tokio::time::timeout(LEADER_POLL, serving).await.is_ok()
    }
}
