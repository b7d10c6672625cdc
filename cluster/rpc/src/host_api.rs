//! A *host*: a process that holds replicas of groups, of the catalog, or of both.
//!
//! A call for a group is carried out only by the host that leads the group and holds its lease. Any
//! other host answers [`NOT_LEADER`](crate::error::NOT_LEADER), and [`crate::route`] then looks for
//! the leader. Leaders are not recorded in the catalog, so a group's election never waits for the
//! catalog's.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{GroupId, ReplicaId, Timestamp, WorkerId};
use common::sqlstate::SqlState;
use serde::{Deserialize, Serialize};

use crate::calls::{CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use crate::catalog_api::UpdateStream;
use crate::coordinator_api::RemoteCoordinator;
use crate::error::RpcError;
use crate::identity::{CatalogPosition, RunId};
use crate::worker_api::{Answer, Answering, BatchStream, FragmentRequest};

/// How long a replica waits to become the leader before it answers [`HostApi::await_leader`].
pub const LEADER_POLL: Duration = Duration::from_millis(200);

/// The code of a [`PeerCall::CallBack`] that has not reached its caller.
pub const NOT_CALLED_BACK: SqlState = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;

/// A copy of a group, and the worker that holds it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Replica {
    pub id: ReplicaId,
    pub worker: WorkerId,
}

/// The committed membership of a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Members {
    /// The term and the index of the Raft entry that made it.
    pub version: (u64, u64),
    pub voters: Vec<Replica>,
    /// They receive the log, and count for no majority.
    pub learners: Vec<Replica>,
}

/// Whom a call for a group is meant for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Addressee {
    pub worker: WorkerId,
    pub group: GroupId,
}

/// What each call for the catalog carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CatalogContext {
    /// The newest state that the caller has seen, so that a catalog that has gone back in time
    /// serves nobody.
    pub seen: Option<CatalogPosition>,
    /// Random, and the same in each attempt: a proposal that is repeated takes effect once. 0 for
    /// other calls.
    pub proposal: u64,
}

/// The answer to [`HostApi::await_leader`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaderReply {
    pub is_leader: bool,
    /// For the catalog: the addresses of its replicas, as far as the host knows them.
    pub catalog_addresses: Vec<String>,
    /// Who answers: a node may have come to the address of another. Since protocol 17.
    #[serde(default)]
    pub worker: Option<WorkerId>,
}

/// A message between two replicas of a group. `replication` owns the form of its body.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplicaMessage {
    pub group: GroupId,
    pub to: ReplicaId,
    pub body: Bytes,
}

/// What a host says of one of its replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub group: GroupId,
    pub replica: ReplicaId,
    /// It leads, and serves calls.
    pub is_leader: bool,
    /// It has the group's data: a new replica has none until its first snapshot is installed.
    pub has_data: bool,
    pub closed: Option<Closed>,
    /// From a leader: all members, itself included.
    pub members: Vec<MemberStatus>,
    /// Why it cannot write to its disk, if so.
    pub problem: Option<String>,
    /// What is damaged in its copy, until that is rebuilt.
    #[serde(default)]
    pub damage: Option<String>,
    /// Since protocol 17.
    #[serde(default)]
    pub obstacle: Option<Obstacle>,
    /// How many of its tables and indexes wait for a merge or have one. Since protocol 17.
    #[serde(default)]
    pub pending_merges: Option<u64>,
}

/// Why a replica cannot commit, or could not as its group's leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Obstacle {
    #[error("a write to its node's journal hangs")]
    Journal,
    #[error("a read or write of its files hangs")]
    Files,
    #[error("its entries are not committed, although a majority answers")]
    Entries,
    #[error("its node gets no timestamps from the catalog")]
    NoCatalog,
    #[error("other nodes cannot call its node: {0}")]
    NotCallable(String),
}

/// The snapshots that a replica can serve without its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Closed {
    /// Older versions may be gone.
    pub oldest: Timestamp,
    /// The replica has every commit at or below it.
    pub newest: Timestamp,
    /// Since the replica learnt of `newest`.
    pub age_ms: u64,
}

/// A member as its leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    pub replica: Replica,
    pub is_voter: bool,
    /// It has answered lately.
    pub is_reachable: bool,
    /// For how long it has lacked a committed entry; `None` while it has no data.
    pub lag_ms: Option<u64>,
}

impl MemberStatus {
    /// A member that lags by less counts as caught up.
    const CAUGHT_UP_MS: u64 = 1_000;

    /// Whether it could vote, or lead, without delaying commits.
    pub fn is_caught_up(&self) -> bool {
        self.is_reachable && self.lag_ms.is_some_and(|lag| lag < Self::CAUGHT_UP_MS)
    }
}

/// What one node asks of another that concerns no data, since protocol 4.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerCall {
    /// A message of the gossip protocol, whose form `cluster` owns.
    Gossip(Bytes),
    /// What the host has heard of all nodes.
    Rumours,
    /// To a group's leader: lets the followers serve this snapshot as soon as they can.
    Close { group: GroupId, at: Timestamp },
    /// Asks the host to make the call [`Self::Identify`] at the address that the caller advertises.
    /// It fails with [`NOT_CALLED_BACK`] unless that succeeds in time. Since protocol 17.
    CallBack { address: String, run: RunId, wait_ms: u64 },
    /// Succeeds only at the process that has chosen that id. Since protocol 17.
    Identify(RunId),
}

/// What gossip says of a node that is alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rumour {
    pub worker: WorkerId,
    /// It answers much later than the others do.
    pub is_slow: bool,
    /// Reads and writes a second of the groups that it leads.
    pub load: u64,
}

/// What a host does. Two implementations: the host itself, and the client over the network.
pub trait HostApi: Send + Sync + Debug {
    /// Carries out a call as a group's leader, or a read that allows it as a follower.
    fn call(&self, to: Addressee, call: WorkerCall) -> Answering<'_, WorkerReply>;

    /// Likewise for a fragment.
    fn fragment(&self, to: Addressee, request: FragmentRequest) -> Answering<'_, BatchStream>;

    /// Carries out a call as the catalog's leader.
    fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answering<'_, CatalogReply>;

    /// Watches the catalog for as long as the host leads it.
    fn watch_catalog(&self, context: CatalogContext) -> Answering<'_, UpdateStream>;

    /// Answers as soon as the host leads the group. A replica that does not answers after
    /// [`LEADER_POLL`], a host without one at once.
    fn await_leader(&self, group: GroupId) -> Answering<'_, LeaderReply>;

    /// The state of the replicas of that worker.
    fn replicas(&self, worker: WorkerId) -> Answering<'_, Vec<ReplicaStatus>>;

    /// Delivers a message to a replica, and returns its answer.
    fn deliver(&self, message: ReplicaMessage) -> Answering<'_, Bytes>;

    /// Carries out a call of another node. Only [`PeerCall::Rumours`] is answered with any.
    fn peer(&self, call: PeerCall) -> Answering<'_, Vec<Rumour>>;
}

/// Reaches hosts. Two implementations: the network, and its simulation.
pub trait Transport: Send + Sync + Debug {
    /// The host that listens at an address; nothing is sent yet.
    fn host(&self, address: &str) -> Answer<Arc<dyn HostApi>>;

    /// The coordinator of that name, which listens at an address.
    fn coordinator(&self, _name: &str, _address: &str) -> Answer<Arc<dyn RemoteCoordinator>> {
        Err(RpcError::NotServed("client of coordinators").into())
    }

    /// Whether the host at that address is this process.
    fn is_local(&self, address: &str) -> bool;
}
