//! A replica of a group in this process, and the worker that serves the group while the replica
//! leads.

mod calls;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use common::error::Report;
use common::ids::GroupId;
use futures::FutureExt;
use futures::future::BoxFuture;
use replication::replica::Options;
use replication::store::Stored;
use replication::{Leadership, Replica, ReplicaKey};
use rpc::beat::{BEAT, REPORT, beat, before_beat};
use rpc::host_api::ReplicaStatus;
use storage::{Engine, Frame};
use tokio_util::sync::CancellationToken;
use worker::{ReplicatedLog, Worker, WorkerError};

use self::calls::{Follower, Serving};
use crate::context::Context;
use crate::leader_slot::LeaderSlot;
use crate::replica_slot::{ReplicaSlot, Service};
use crate::steering::{self, DRAIN_FIRST, MOVE_PAUSE, MOVE_PAUSE_MAX};

/// Between closed timestamps.
const ANNOUNCE: Duration = Duration::from_millis(400);
/// After so many of those without a client's call, they come with the node's reports to the
/// catalog.
const IDLE_ANNOUNCEMENTS: u32 = 25;
/// How long a leader that hands over may take to write its deferred decisions.
const FLUSH_WAIT: Duration = Duration::from_millis(300);

/// One replica of a group.
#[derive(Debug)]
pub(crate) struct GroupSlot {
    pub(crate) key: ReplicaKey,
    context: Arc<Context>,
    pub(crate) leader_slot: LeaderSlot<Serving>,
    /// Empty until the group is replicated.
    pub(crate) replica: ReplicaSlot,
    follower: Follower,
    /// Whether a client has called since the last closed timestamp.
    is_used: AtomicBool,
}

impl GroupSlot {
    pub(crate) fn new(key: ReplicaKey, context: Arc<Context>) -> Arc<Self> {
        Arc::new(Self {
            key,
            context,
            leader_slot: LeaderSlot::new(key.group),
            replica: ReplicaSlot::default(),
            follower: Follower::default(),
            is_used: AtomicBool::new(false),
        })
    }

    /// Serves the founded group without Raft until the catalog wants it replicated, and then as
    /// [`Self::run`].
    pub(crate) async fn run_alone(
        &self,
        engine: Arc<Engine>,
        worker: Arc<Worker>,
        stop: &CancellationToken,
    ) -> Result<(), Report> {
        let leader = self.leader_slot.open(Serving::new(Arc::clone(&worker)), None);
        let is_wanted = stop.run_until_cancelled(async {
            self.context.await_replication(self.key.group).await;
            let mut pause = MOVE_PAUSE;
            while !leader.service.drain(DRAIN_FIRST).await {
                tokio::time::sleep(pause).await;
                pause = (MOVE_PAUSE_MAX / 4).min(2 * pause);
            }
        });
        let scrubbed = self.context.store.scrubber.run(|| Some(Arc::clone(&engine)));
        let is_wanted = tokio::select! {
            biased;
            is_wanted = is_wanted => is_wanted.is_some(),
            never = scrubbed => never,
        };
        self.leader_slot.close();
        if !is_wanted {
            worker.shut_down().await;
            return Ok(());
        }
        worker.stop().await;
        self.context.registered.move_to_journal().await?;
        let stored = Stored { key: self.key, shards: engine.shards(), generation: Some(0) };
        self.context.store.put(stored).await?;
        self.run(stored, Some(engine), stop).await
    }

    /// Runs the replica until `stop`, and serves the group whenever it leads.
    pub(crate) async fn run(
        &self,
        stored: Stored,
        engine: Option<Arc<Engine>>,
        stop: &CancellationToken,
    ) -> Result<(), Report> {
        let Context { store, transport, peer, .. } = &*self.context;
        let memory_bytes = self.context.memory_share();
        let options = Options { stored, engine, peer: peer.clone(), memory_bytes };
        self.replica.run(store, transport, options, self, stop).await
    }

    /// Adds to the status of a group without Raft what only its worker knows.
    pub(crate) fn complete(&self, status: ReplicaStatus) -> ReplicaStatus {
        let Ok(leader) = self.leader_slot.current() else { return status };
        ReplicaStatus {
            damage: status.damage.or_else(|| leader.service.damage()),
            pending_merges: status.pending_merges.or_else(|| leader.service.pending_merges()),
            ..status
        }
    }

    /// Whether a node that is leaving has nothing to hand over here.
    pub(crate) fn has_left(&self) -> bool {
        self.replica.get().is_none_or(|replica| !replica.is_leader() || self.leader_slot.stays())
    }
}

impl Service for GroupSlot {
    fn serve<'a>(
        &'a self,
        replica: &'a Replica,
        leadership: &'a Arc<Leadership>,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), Report>> {
        Box::pin(async move {
            let (group, Context { view, leaving, environment, .. }) =
                (self.key.group, &*self.context);
            let engine =
                replica.engine().ok_or_else(|| Report::internal("a leader without data"))?;
            let log = Arc::new(TermLog { group, leadership: Arc::clone(leadership) });
            let worker = Worker::serve(group, engine, Some(log), environment.clone()).await?;
            let leader = self
                .leader_slot
                .open(Serving::new(Arc::clone(&worker)), Some(Arc::clone(leadership)));
            tracing::info!(%group, "this node leads the group");
            let drain = |limit| leader.service.drain(limit).boxed();
            let successor = tokio::select! {
                biased;
                () = leadership.ended() => None,
                () = stop.cancelled() => None,
                successor = Box::pin(
                    steering::steer(replica, view, leaving, &leader.stays, &drain)
                ) => Some(successor),
                never = announce(replica, &worker, &self.is_used) => never,
            };
            self.leader_slot.close();
            let mut stopped = std::pin::pin!(worker.stop());
            if tokio::time::timeout(FLUSH_WAIT, &mut stopped).await.is_err() {
                leadership.end();
                stopped.await;
            }
            leadership.end();
            if let Some(successor) = successor {
                replica.hand_over(successor).await;
            }
            tracing::info!(
                %group,
                handed_over = successor.is_some(),
                "this node does not lead the group any more"
            );
            Ok(())
        })
    }

    fn addresses(&self) -> Vec<String> {
        let state = self.context.view.cache.current();
        let replicas = state.group(self.key.group).into_iter().flat_map(|group| group.replicas());
        replicas.filter_map(|replica| Some(state.worker(replica.worker)?.address.clone())).collect()
    }

    fn keeps_copy(&self) -> bool {
        self.context.leaving.is_cancelled()
    }
}

async fn announce(replica: &Replica, worker: &Worker, is_used: &AtomicBool) -> ! {
    let mut idle = 0_u32;
    loop {
        match worker.recent_closed_timestamp(BEAT).await {
            Ok(closed) => replica.announce_with_heartbeats(closed),
            Err(error) => tracing::debug!(%error, "no timestamp could be closed"),
        }
        idle = if is_used.swap(false, Ordering::Relaxed) { 0 } else { idle.saturating_add(1) };
        before_beat(if idle < IDLE_ANNOUNCEMENTS { ANNOUNCE } else { REPORT }).await;
    }
}

/// The log of one term, as its worker sees it.
struct TermLog {
    group: GroupId,
    leadership: Arc<Leadership>,
}

#[async_trait]
impl ReplicatedLog for TermLog {
    async fn propose<'a>(&'a self, frames: Vec<Frame>) -> BoxFuture<'a, Result<(), WorkerError>> {
        let mut frames = frames.into_iter();
        while !frames.as_slice().is_empty() {
            if self.leadership.room().await.is_err() {
                return std::future::ready(Err(WorkerError::Deposed(self.group))).boxed();
            }
            let portion =
                std::iter::from_fn(|| self.leadership.has_room().then(|| frames.next())?);
            self.leadership.propose(portion.filter(|frame| !frame.is_empty()));
        }
        let applied = self.leadership.applied(self.leadership.propose([]));
        applied.map(|applied| applied.map_err(|_| WorkerError::Deposed(self.group))).boxed()
    }

    async fn confirm(&self) -> Result<(), WorkerError> {
        self.leadership.confirm().await.map_err(|_| WorkerError::Deposed(self.group))
    }

    async fn heartbeat(&self) {
        beat(BEAT).await;
    }

    fn round_trip(&self) -> Duration {
        self.leadership.round_trip()
    }

    fn distance(&self) -> Option<Duration> {
        self.leadership.distance()
    }

    fn frame_bytes_max(&self) -> usize {
        replication::leadership::FRAME_BYTES_MAX
    }
}
