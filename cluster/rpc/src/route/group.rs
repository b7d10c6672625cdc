//! The route to a group: to its leader, or for reads that allow it, to its nearest replica.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use common::error::Report;
use common::ids::{GroupId, Timestamp};
use common::sqlstate::SqlState;
use futures::{FutureExt, StreamExt};
use tokio::time::Instant;

use super::attempts::{Effect, Failure};
use super::leaders::Locality;
use super::leaders::{Leaders, Member, Target};
use crate::calls::{Caller, Fragments, WorkerCall, WorkerReply};
use crate::error::{NOT_LEADER, RpcError, is_lost_answer};
use crate::host_api::{Addressee, PeerCall, Transport};
use crate::worker_api::{Answer, BatchStream, FragmentRequest};

/// How long a follower may take to answer before the next replica is asked.
const FOLLOWER_PATIENCE: Duration = Duration::from_millis(250);
/// How long one that has taken longer is left out; then one read tries it again.
const FOLLOWER_AVOIDED: Duration = Duration::from_secs(5);
/// Between the attempts of a hedge.
const CLOSE_PAUSES_MS: [u64; 11] = [1, 1, 1, 2, 4, 8, 16, 32, 64, 64, 128];

/// The route to a group.
#[derive(Debug)]
pub struct GroupRoute {
    leaders: Arc<Leaders>,
    /// This node's.
    locality: Locality,
    /// Counts the reads that any replica may answer, so that those which are equally near take
    /// turns.
    turn: AtomicUsize,
}

impl GroupRoute {
    /// A route without members, from a node that is there.
    pub fn new(group: GroupId, transport: Arc<dyn Transport>, locality: Locality) -> Self {
        Self {
            leaders: Arc::new(Leaders::new(group, transport)),
            locality,
            turn: AtomicUsize::new(0),
        }
    }

    /// These are the replicas now.
    pub fn set_members(&self, members: Vec<Member>, is_replicated: bool) {
        self.leaders.set_members(members, &[], is_replicated);
    }

    /// Whether this process led the group last.
    pub fn is_local(&self) -> bool {
        self.leaders.leader().is_some_and(|leader| leader.is_local)
    }

    /// The first answer of a replica: this process is asked first, then the others by distance.
    async fn nearest<T, F: Future<Output = Answer<T>>>(
        &self,
        attempt: impl Fn(Arc<Target>) -> F,
    ) -> Option<T> {
        if !self.leaders.is_replicated() {
            return None;
        }
        for target in self.by_distance() {
            if !may_try(&target) {
                continue;
            }
            let answer =
                tokio::time::timeout(FOLLOWER_PATIENCE, attempt(Arc::clone(&target))).await;
            *target.avoided_until.lock() =
                answer.is_err().then(|| Instant::now() + FOLLOWER_AVOIDED);
            if let Ok(Ok(answer)) = answer {
                return Some(answer);
            }
        }
        None
    }

    fn by_distance(&self) -> Vec<Arc<Target>> {
        let mut targets = self.leaders.targets();
        let first =
            self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(targets.len()).unwrap_or(0);
        targets.rotate_left(first);
        targets.sort_by_key(|target| {
            (!target.is_local, self.locality.distance(&target.member.locality))
        });
        targets
    }

    /// Whether the group has a follower.
    pub(crate) fn has_follower(&self) -> bool {
        self.leaders.targets().len() > 1
    }

    /// The nearest follower.
    pub(crate) fn follower(&self) -> Option<Follower> {
        let leader = self.leaders.leader()?;
        let target = self.by_distance().into_iter().find(|target| !target.is(&leader))?;
        Some(Follower {
            leaders: Arc::clone(&self.leaders),
            addressee: self.addressee(&target),
            leader,
            target,
        })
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
        let effect = effect_of(&call);
        self.leaders.run(effect, attempt).await.map_err(|failure| match failure {
            // Only its caller can find out whether it has committed.
            Failure::Attempt(error) if effect == Effect::Once && is_lost_answer(&error) => error,
            failure => failover(&self.leaders, failure),
        })
    }
}

#[async_trait]
impl Fragments for GroupRoute {
    async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream> {
        let attempt = |target: Arc<Target>| {
            let request = request.clone();
            async move {
                target
                    .host
                    .fragment(self.addressee(&target), request)
                    .await
                    .map(|batches| (target, batches))
            }
        };
        let leaders = Arc::clone(&self.leaders);
        if request.context.follower_snapshot().is_some()
            && let Some((_, batches)) = self.nearest(attempt).await
        {
            return Ok(batches
                .map(move |batch| {
                    batch.map_err(|error| failover(&leaders, Failure::Attempt(error)))
                })
                .boxed());
        }
        let (target, batches) = self
            .leaders
            .run(Effect::None, attempt)
            .await
            .map_err(|failure| failover(&leaders, failure))?;
        if !leaders.is_replicated() {
            return Ok(batches);
        }
        let watched = futures::stream::try_unfold(
            (leaders, target, batches),
            |(leaders, target, mut batches)| async move {
                let next =
                    leaders.watched(&target, async { batches.next().await.transpose() }).await;
                let next = next.map_err(|failure| failover(&leaders, failure))?;
                Ok(next.map(|batch| (batch, (leaders, target, batches))))
            },
        );
        Ok(watched.boxed())
    }
}

/// A follower that serves a snapshot which it may not have yet.
pub(crate) struct Follower {
    leaders: Arc<Leaders>,
    leader: Arc<Target>,
    target: Arc<Target>,
    addressee: Addressee,
}

impl Follower {
    /// Asks the leader to close the snapshot, and tries until the follower has it. Without the
    /// leader's help it comes with the next announcement.
    async fn once_closed<T, F: Future<Output = Answer<T>>>(
        &self,
        at: Option<Timestamp>,
        attempt: impl Fn() -> F,
    ) -> Answer<T> {
        let at = at.ok_or(RpcError::NotServed("leader"))?;
        let closing = self
            .leader
            .host
            .peer(PeerCall::Close { group: self.addressee.group, at })
            .then(|_| std::future::pending());
        let attempts = async {
            let mut pauses = CLOSE_PAUSES_MS.into_iter();
            loop {
                match (attempt().await, pauses.next()) {
                    (Err(error), Some(pause)) if error.sqlstate == NOT_LEADER => {
                        tokio::time::sleep(Duration::from_millis(pause)).await
                    }
                    (answer, _) => return answer,
                }
            }
        };
        tokio::select! { biased; answer = closing => answer, answer = attempts => answer }
    }
}

#[async_trait]
impl Caller<WorkerCall, WorkerReply> for Follower {
    async fn call(&self, call: WorkerCall) -> Answer<WorkerReply> {
        self.once_closed(call.follower_snapshot(), || {
            self.target.host.call(self.addressee, call.clone())
        })
        .await
    }
}

#[async_trait]
impl Fragments for Follower {
    async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream> {
        let (at, leaders) = (request.context.follower_snapshot(), Arc::clone(&self.leaders));
        let batches = self
            .once_closed(at, || self.target.host.fragment(self.addressee, request.clone()))
            .await?;
        Ok(batches
            .map(move |batch| batch.map_err(|error| failover(&leaders, Failure::Attempt(error))))
            .boxed())
    }
}

/// Whether a replica gets a follower read now.
fn may_try(target: &Target) -> bool {
    let mut avoided_until = target.avoided_until.lock();
    let Some(until) = avoided_until.as_mut() else { return true };
    let now = Instant::now();
    let is_due = now >= *until;
    if is_due {
        *until = now + FOLLOWER_AVOIDED;
    }
    is_due
}

fn effect_of(call: &WorkerCall) -> Effect {
    match call {
        WorkerCall::Commit { .. } | WorkerCall::ChangeRow { .. } | WorkerCall::Prepare { .. } => {
            Effect::Once
        }
        // A new leader aborts a transaction whose write it finds in the log, so no write is made
        // twice.
        WorkerCall::Write { .. } | WorkerCall::Undo { .. } => Effect::OncePerLeader,
        WorkerCall::Get { .. }
        | WorkerCall::Range { .. }
        | WorkerCall::Read { .. }
        | WorkerCall::LockWaits { .. }
        | WorkerCall::HeldLocks { .. }
        | WorkerCall::IndexFresh { .. }
        | WorkerCall::IndexLag { .. }
        | WorkerCall::Maintenance { .. }
        | WorkerCall::Sizes { .. } => Effect::None,
        _ => Effect::Idempotent,
    }
}

/// In a replicated group, a lost leader or lost locks are a reason to run the transaction again.
fn failover(leaders: &Leaders, failure: Failure) -> Report {
    let error = match failure {
        Failure::Attempt(error) => error,
        Failure::NoLeader(error) => return error,
    };
    let is_failover = is_lost_answer(&error)
        || error.sqlstate == NOT_LEADER
        || error.sqlstate == SqlState::TRANSACTION_ROLLBACK;
    if is_failover && leaders.is_replicated() {
        RpcError::Failover { group: leaders.group, cause: error.into_fields().message }.into()
    } else {
        error
    }
}
