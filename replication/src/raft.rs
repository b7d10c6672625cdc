//! The configuration of `openraft`: types, a runtime whose tasks the simulation can see, and the
//! timing.

use openraft::type_config::alias;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, ReplicaId, WorkerId};
use common::sqlstate::SqlState;
use openraft::{AsyncRuntime, Config, OptionalSend, SnapshotPolicy, StepDownPolicy, TokioRuntime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::clock::{Instant, tick_after, true_time};

/// Between a leader's heartbeats, at least: they go with every second [tick](crate::clock::TICK).
const HEARTBEAT_MS: u64 = 75;
/// A follower refuses votes for the larger of these after its leader's last message, and campaigns
/// a random time between them after that.
const ELECTION_MIN_MS: u64 = 100;
const ELECTION_MAX_MS: u64 = 320;
/// How long a follower refuses votes.
pub(crate) const VOTE_SILENCE: Duration = Duration::from_millis(ELECTION_MAX_MS);
/// How long a leader serves after it has sent a message that a majority has answered.
pub(crate) const LEASE: Duration = Duration::from_millis(ELECTION_MAX_MS * 4 / 5);

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Payload,
        R = (),
        Node = Peer,
        AsyncRuntime = Runtime,
);

pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type Membership = alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;
pub(crate) type Metrics = openraft::RaftMetrics<Types>;

/// The body of a frame.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Payload(pub(crate) Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Names a replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ReplicaKey {
    pub group: GroupId,
    pub id: ReplicaId,
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.group, self.id)
    }
}

/// Where a member is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Peer {
    pub worker: WorkerId,
    pub address: String,
}

pub(crate) fn config() -> Config {
    Config {
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_MIN_MS,
        election_timeout_max: ELECTION_MAX_MS,
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        // Until the replica has been running for `VOTE_SILENCE`.
        enable_elect: false,
        // A leader that is heard but hears nobody must fall silent, or its followers never elect
        // another.
        quorum_loss_probe_interval: Some(3 * ELECTION_MAX_MS),
        // A handover must end the lease first, so Raft starts none by itself.
        removed_leader_step_down: StepDownPolicy::Never,
        // `Replica::trim` decides on both.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX / 2,
        backoff: "50ms 50ms".to_owned(),
        api_channel_size: Some(1_024),
        notification_channel_size: Some(8_192),
        api_batch_capacity: 64,
        ..Config::default()
    }
}

pub(crate) fn pack(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("plain data always serialises").into()
}

pub(crate) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Report> {
    rmp_serde::from_slice(bytes).map_err(|error| {
        Report::new(SqlState::DATA_CORRUPTED, format!("replication data cannot be read: {error}"))
    })
}

/// Does work that blocks, away from the runtime's threads.
pub(crate) async fn blocking<T: Send + 'static, E: common::error::SqlError + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, Report> {
    common::tasks::blocking(work)
        .await
        .map_err(|error| Report::internal(error.to_string()))?
        .map_err(|error| error.report())
}

/// Tokio, with tasks started by [`common::tasks`].
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = Instant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        common::tasks::spawn("raft", future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(true_time(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        tick_after(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout(true_time(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout_at(deadline.0, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
