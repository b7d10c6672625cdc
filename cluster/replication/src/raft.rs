//! The configuration of `openraft`: types, and a runtime whose tasks the simulation can see.

use openraft::type_config::alias;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, ReplicaId, WorkerId};
use common::msgpack;
use common::sqlstate::SqlState;
use openraft::{AsyncRuntime, Config, OptionalSend, SnapshotPolicy, StepDownPolicy, TokioRuntime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::clock::{Instant, tick_after, true_time};

/// The timers of `openraft` cannot follow measurements, so [`crate::timing`] replaces them. It also
/// uses its heartbeat interval and its shortest election timeout as limits of calls, and its
/// longest one as a lease. These values are too long to get in the way.
const CALL_LIMIT_MS: u64 = 10_000;
const OWN_LEASE_MS: u64 = 600_000;

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Payload,
        R = (),
        Node = Peer,
        AsyncRuntime = Runtime,
);

pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type LeaderId = alias::LeaderIdOf<Types>;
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
        heartbeat_interval: CALL_LIMIT_MS,
        election_timeout_min: CALL_LIMIT_MS + 1,
        election_timeout_max: OWN_LEASE_MS,
        enable_heartbeat: false,
        enable_elect: false,
        enable_leader_restore: Some(false),
        // A handover must end the lease first, so Raft starts none by itself.
        removed_leader_step_down: StepDownPolicy::Never,
        // `Replica::trim` decides on both.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX / 2,
        backoff: Some("50ms 50ms".to_owned()),
        api_channel_size: Some(1_024),
        notification_channel_size: Some(8_192),
        api_batch_capacity: Some(64),
        ..Config::default()
    }
}

/// Whether most voters satisfy a condition: during a change, of the old ones and of the new ones.
pub(crate) fn is_majority(members: &Membership, holds: impl Fn(u64) -> bool) -> bool {
    let sets = members.membership().get_joint_config();
    !sets.is_empty()
        && sets.iter().all(|set| 2 * set.iter().filter(|id| holds(**id)).count() > set.len())
}

pub(crate) fn pack(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("plain data always serialises").into()
}

pub(crate) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Report> {
    msgpack::decode(bytes).map_err(|error| {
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
