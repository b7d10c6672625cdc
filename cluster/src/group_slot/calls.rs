//! Calls for a group: to its worker while this replica leads, and reads at a closed timestamp to a
//! worker that only follows.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use common::error::Report;
use common::ids::{GroupId, Timestamp, TransactionId};
use common::sqlstate::SqlState;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use replication::Replica;
use rpc::calls::{WorkerCall, WorkerReply};
use rpc::error::RpcError;
use rpc::row_change::ChangeResponse;
use rpc::worker_api::{
    Answer, BatchStream, CommitResponse, FragmentRequest, PrepareResponse, ReadContext, WorkerApi,
};
use storage::{Engine, Frame};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use worker::{ReplicatedLog, Worker, WorkerError};

use super::{ANNOUNCE, GroupSlot};
use crate::leader_slot::LeaderService;

/// Between looks at a group that is being drained.
const DRAIN_POLL: Duration = Duration::from_millis(2);
/// How long a call that has met damage waits for an intact copy to take over.
const TAKEOVER_WAIT: Duration = Duration::from_secs(2);

/// A worker, and what would be lost if it stopped now.
#[derive(Debug)]
pub(crate) struct Serving {
    worker: Arc<Worker>,
    /// Calls that take locks, and streams.
    busy: Arc<AtomicUsize>,
    /// Such calls wait, unless their transaction holds something here already.
    is_draining: watch::Sender<bool>,
}

/// Counts as busy until it is dropped.
struct Busy(Arc<AtomicUsize>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Lets new transactions in again when it is dropped.
struct Reopen<'a>(&'a watch::Sender<bool>);

impl Drop for Reopen<'_> {
    fn drop(&mut self) {
        self.0.send_replace(false);
    }
}

impl Serving {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self { worker, busy: Arc::default(), is_draining: watch::Sender::new(false) }
    }

    pub(super) fn damage(&self) -> Option<String> {
        self.worker.damage()
    }

    pub(super) fn pending_merges(&self) -> Option<u64> {
        self.worker.pending_merges()
    }

    /// See [`crate::steering::Drain`].
    pub(super) async fn drain(&self, limit: Duration) -> bool {
        self.is_draining.send_replace(true);
        let reopen = Reopen(&self.is_draining);
        let is_quiet = || self.busy.load(Ordering::SeqCst) == 0;
        let drained = async {
            while !(is_quiet() && self.worker.is_idle() && is_quiet()) {
                tokio::time::sleep(DRAIN_POLL).await;
            }
        };
        tokio::time::timeout(limit, drained).await.map(|()| std::mem::forget(reopen)).is_ok()
    }
}

impl LeaderService<Serving> {
    /// Lets a call in that a change of the leader would make fail; `None` if the leader's service
    /// ends first.
    async fn admit(&self, transaction: Option<TransactionId>) -> Option<Busy> {
        let Serving { worker, busy, is_draining } = &self.service;
        while !self.ended.is_cancelled() {
            busy.fetch_add(1, Ordering::SeqCst);
            let busy = Busy(Arc::clone(busy));
            if !*is_draining.borrow() || transaction.is_some_and(|id| worker.knows(id)) {
                return Some(busy);
            }
            drop(busy);
            self.ended
                .run_until_cancelled(is_draining.subscribe().wait_for(|is_draining| !is_draining))
                .await;
        }
        None
    }
}

/// The worker for follower reads, and the engine that it reads.
#[derive(Debug, Default)]
pub(super) struct Follower(Mutex<Option<(Weak<Engine>, Arc<Worker>)>>);

impl GroupSlot {
    /// See [`rpc::host_api::HostApi::call`].
    pub(crate) async fn call(&self, call: WorkerCall) -> Answer<WorkerReply> {
        if call.read_context().is_some() || call.locker().is_some() {
            self.note_use();
        }
        if let Some(follower) = self.follower(call.read_context())? {
            return call.run(follower.as_ref()).await;
        }
        let (group, leader) = (self.key.group, self.leader_slot.current()?);
        let busy = match call.locker() {
            Some(transaction) => {
                Some(leader.admit(transaction).await.ok_or(RpcError::NotLeader(group))?)
            }
            None => None,
        };
        let reply =
            leader.ended.run_until_cancelled(call.run(leader.service.worker.as_ref())).await;
        if let Some(Err(error)) = &reply {
            gives_way(self.replica.get(), &leader.ended, error).await;
        }
        match reply {
            // What is in the log stands, whoever leads.
            Some(
                reply @ Ok(
                    WorkerReply::Commit(CommitResponse::Committed(_))
                    | WorkerReply::ChangeRow(ChangeResponse::Committed { .. })
                    | WorkerReply::Prepare(PrepareResponse::Prepared(_)),
                ),
            ) => reply,
            Some(reply) if leader.confirm().await => reply,
            _ if busy.is_some() => Err(RpcError::LeaderLost(group).into()),
            // All other calls can be repeated, whatever they have done.
            _ => Err(RpcError::NotLeader(group).into()),
        }
    }

    /// See [`rpc::host_api::HostApi::fragment`].
    pub(crate) async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream> {
        self.note_use();
        if let Some(follower) = self.follower(Some(&request.context))? {
            return follower.fragment(request).await;
        }
        let (group, leader) = (self.key.group, self.leader_slot.current()?);
        let busy = leader
            .admit(request.context.own.map(|own| own.transaction))
            .await
            .ok_or(RpcError::NotLeader(group))?;
        let opened =
            leader.ended.run_until_cancelled(leader.service.worker.fragment(request)).await;
        let replica = self.replica.get();
        let batches = match opened.ok_or(RpcError::NotLeader(group))? {
            Ok(batches) => batches,
            Err(error) => {
                let has_ended = gives_way(replica, &leader.ended, &error).await;
                return Err(if has_ended { RpcError::NotLeader(group).into() } else { error });
            }
        };
        let until_ended = futures::stream::try_unfold(
            (batches, leader.ended.clone(), replica, busy),
            move |(mut batches, ended, replica, busy)| async move {
                let next = ended
                    .run_until_cancelled(batches.next())
                    .await
                    .ok_or(RpcError::LeaderLost(group))?;
                if let Some(Err(error)) = &next
                    && gives_way(replica.clone(), &ended, error).await
                {
                    return Err(Report::from(RpcError::LeaderLost(group)));
                }
                Ok(next.transpose()?.map(|batch| (batch, (batches, ended, replica, busy))))
            },
        );
        Ok(until_ended.boxed())
    }

    fn note_use(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Announces a closed timestamp out of turn, unless the last one has passed `at`.
    pub(crate) async fn close(&self, at: Timestamp) -> Answer<()> {
        let leader = self.leader_slot.current()?;
        if let Some(replica) = self
            .replica
            .get()
            .filter(|replica| replica.closed().is_none_or(|closed| closed.newest < at))
        {
            _ = tokio::time::timeout(
                ANNOUNCE,
                replica.announce(leader.service.worker.closed_timestamp().await?),
            )
            .await;
        }
        Ok(())
    }

    /// The reads and writes a second that it serves as the leader.
    pub(crate) fn load(&self) -> f64 {
        self.leader_slot.current().map_or(0.0, |leader| leader.service.worker.load())
    }

    /// The worker for a read that any replica may answer, if this one has that snapshot.
    fn follower(&self, context: Option<&ReadContext>) -> Answer<Option<Arc<Worker>>> {
        let snapshot = context
            .and_then(|context| Some((context.follower_snapshot()?, context.catalog_version)));
        let Some(((at, version), replica)) =
            snapshot.and_then(|snapshot| Some((snapshot, self.replica.get()?)))
        else {
            return Ok(None);
        };
        let has_snapshot =
            replica.closed().is_some_and(|closed| (closed.oldest..=closed.newest).contains(&at));
        let Some(engine) =
            replica.engine().filter(|engine| has_snapshot && engine.damage().is_none())
        else {
            return Ok(None);
        };
        let mut follower = self.follower.0.lock();
        if follower.as_ref().is_none_or(|(known, _)| known.as_ptr() != Arc::as_ptr(&engine)) {
            let (group, known) = (self.key.group, Arc::downgrade(&engine));
            *follower = Some((
                known,
                Worker::follow(
                    group,
                    engine,
                    Arc::new(ReadOnly(group)),
                    self.context.environment.clone(),
                )?,
            ));
        }
        Ok(follower
            .as_ref()
            .map(|(_, worker)| Arc::clone(worker))
            .filter(|worker| worker.can_follow(at, version)))
    }
}

/// Whether a call has failed on a damaged copy whose term then ends, so that the caller gets the
/// error of a failover instead.
async fn gives_way(
    replica: Option<Arc<Replica>>,
    ended: &CancellationToken,
    error: &Report,
) -> bool {
    error.sqlstate == SqlState::DATA_CORRUPTED
        && replica.is_some_and(|replica| replica.damage().is_some() && replica.peers().len() > 1)
        && tokio::time::timeout(TAKEOVER_WAIT, ended.cancelled()).await.is_ok()
}

/// The log as a worker sees it that only follows: the closed timestamp stands in for the lease.
struct ReadOnly(GroupId);

#[async_trait]
impl ReplicatedLog for ReadOnly {
    async fn propose<'a>(&'a self, _: Vec<Frame>) -> BoxFuture<'a, Result<(), WorkerError>> {
        Box::pin(std::future::ready(Err(WorkerError::Deposed(self.0))))
    }

    async fn confirm(&self) -> Result<(), WorkerError> {
        Ok(())
    }

    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    fn frame_bytes_max(&self) -> usize {
        0
    }
}
