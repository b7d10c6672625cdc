//! The route to a group: to its leader, or for reads that allow it, to its nearest replica.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use common::error::Report;
use common::ids::GroupId;
use common::sqlstate::SqlState;
use futures::StreamExt;

use super::leaders::{Leaders, Member, Target};
use crate::calls::{Caller, Fragments, WorkerCall, WorkerReply};
use crate::error::{NOT_LEADER, RpcError, is_lost_answer};
use crate::host_api::{Addressee, Transport};
use crate::worker_api::{Answer, BatchStream, FragmentRequest};

/// How long a follower may take to answer before the next replica is asked.
const FOLLOWER_PATIENCE: Duration = Duration::from_millis(250);

/// The route to a group.
#[derive(Debug)]
pub struct GroupRoute {
    leaders: Arc<Leaders>,
    /// This node's zone.
    zone: String,
}

impl GroupRoute {
    /// A route without members, from a node in that zone.
    pub fn new(group: GroupId, transport: Arc<dyn Transport>, zone: String) -> Self {
        Self { leaders: Arc::new(Leaders::new(group, transport)), zone }
    }

    /// These are the replicas now.
    pub fn set_members(&self, members: Vec<Member>, is_replicated: bool) {
        self.leaders.set_members(members, is_replicated);
    }

    /// Whether this process led the group last.
    pub fn is_local(&self) -> bool {
        self.leaders.leader().is_some_and(|leader| leader.is_local)
    }

    /// The first answer of a replica: this process is asked first, then this zone, then the rest.
    async fn nearest<T, F: Future<Output = Answer<T>>>(&self, attempt: impl Fn(Arc<Target>) -> F) -> Option<T> {
        let mut targets = self.leaders.targets();
        targets.sort_by_key(|target| (!target.is_local, target.member.zone != self.zone));
        for target in targets {
            if let Ok(Ok(answer)) = tokio::time::timeout(FOLLOWER_PATIENCE, attempt(target)).await {
                return Some(answer);
            }
        }
        None
    }

    fn addressee(&self, target: &Target) -> Addressee {
        Addressee { worker: target.member.worker, group: self.leaders.group }
    }
}

#[async_trait]
impl Caller<WorkerCall, WorkerReply> for GroupRoute {
    async fn call(&self, call: WorkerCall) -> Answer<WorkerReply> {
        let attempt = |target: Arc<Target>| {
            let call = call.clone();
            async move { target.host.call(self.addressee(&target), call).await }
        };
        if call.follower_snapshot().is_some()
            && let Some(reply) = Box::pin(self.nearest(attempt)).await
        {
            return Ok(reply);
        }
        let is_final = matches!(call, WorkerCall::Commit { .. } | WorkerCall::Prepare { .. });
        // A new leader aborts a transaction whose write it finds in the log, so no write is made twice.
        let is_write = matches!(call, WorkerCall::Write { .. } | WorkerCall::Undo { .. });
        let answer = self.leaders.run(|is_new_leader| !is_final && (is_new_leader || !is_write), attempt).await;
        answer.map_err(|error| if is_final && is_lost_answer(&error) { error } else { failover(&self.leaders, error) })
    }
}

#[async_trait]
impl Fragments for GroupRoute {
    async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream> {
        let attempt = |target: Arc<Target>| {
            let request = request.clone();
            async move { target.host.fragment(self.addressee(&target), request).await.map(|batches| (target, batches)) }
        };
        let leaders = Arc::clone(&self.leaders);
        if request.context.follower_snapshot().is_some()
            && let Some((_, batches)) = self.nearest(attempt).await
        {
            return Ok(batches.map(move |batch| batch.map_err(|error| failover(&leaders, error))).boxed());
        }
        let (target, batches) = self.leaders.run(|_| true, attempt).await.map_err(|error| failover(&leaders, error))?;
        if !leaders.is_replicated() {
            return Ok(batches);
        }
        let watched = futures::stream::try_unfold((leaders, target, batches), |(leaders, target, mut batches)| async move {
            let next = leaders.watched(&target, async { batches.next().await.transpose() }).await;
            let next = next.map_err(|error| failover(&leaders, error))?;
            Ok(next.map(|batch| (batch, (leaders, target, batches))))
        });
        Ok(watched.boxed())
    }
}

/// In a replicated group, a lost leader or lost locks are a reason to run the transaction again.
fn failover(leaders: &Leaders, error: Report) -> Report {
    let is_failover = is_lost_answer(&error) || error.sqlstate == NOT_LEADER || error.sqlstate == SqlState::TRANSACTION_ROLLBACK;
    if is_failover && leaders.is_replicated() { RpcError::Failover { group: leaders.group, cause: error.message }.into() } else { error }
}
