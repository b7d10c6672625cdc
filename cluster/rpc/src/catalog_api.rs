//! The catalog's API. Catalog states and changes cross as bytes: `catalog` owns
//! their form.

use crate::host_api::Members;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, LogPosition, Oid, Timestamp, TransactionId, WorkerId};
use futures::Stream;
use serde::{Deserialize, Serialize};

use crate::identity::{CatalogPosition, ClusterId, NodeId, RunId};
use crate::worker_api::{Answer, Answering};

/// A worker announces itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegisterRequest {
    /// The id that it got the first time, kept on its disk; `None` the first time.
    pub id: Option<WorkerId>,
    /// Its directory.
    pub node: NodeId,
    /// The cluster that the directory belongs to; `None` the first time, and for a directory of
    /// format 1.
    pub cluster: Option<ClusterId>,
    /// The newest catalog state that it has noted on its disk.
    pub seen: Option<CatalogPosition>,
    /// The durable end of its log.
    pub log_end: LogPosition,
    /// Where its rpc server listens; empty for a worker inside the catalog's own process.
    pub address: String,
    /// Where its coordinator serves clients; empty if it has none.
    pub sql_address: String,
    /// Its failure domain; may be empty.
    pub zone: String,
    /// Since protocol 13; may be empty.
    #[serde(default)]
    pub region: String,
    /// Those of the group that it founds; 0 for a node that stores no partitions.
    pub shards: u32,
    pub catalog_role: CatalogRole,
    /// The workers given to `partita recover --lost`.
    pub lost: Vec<WorkerId>,
    /// The groups of other workers of a directory of `partita start`, which this worker has taken
    /// over.
    pub adopted: Vec<GroupId>,
    /// The highest commit timestamp in its log: the oracle starts above it.
    pub last_timestamp: Timestamp,
    /// The sender's [`crate::PROTOCOL`], which version 0.1.0 does not state here.
    #[serde(default)]
    pub protocol: Option<u32>,
}

/// What a node has to do with the catalog's own group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum CatalogRole {
    #[default]
    None,
    /// It may be given a replica.
    Candidate,
    /// It has the only copy.
    Founder,
}

/// The catalog's answer to [`RegisterRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Registration {
    pub id: WorkerId,
    pub cluster: ClusterId,
    /// Names this run of the worker; the next registration ends it.
    pub run: RunId,
    /// The catalog's state that has the worker.
    pub position: CatalogPosition,
}

/// A worker's sign of life.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    pub worker: WorkerId,
    pub run: RunId,
    /// The durable end of its log: a directory with a shorter one is an old copy.
    pub log_end: LogPosition,
    /// The version of the protocol that it speaks.
    #[serde(default)]
    pub protocol: u32,
}

/// What is asked of a sequence.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SequenceCall {
    /// The next values, this many at most: no one else gets them.
    Take(u32),
    /// `setval`: value, and whether it counts as handed out. Takes effect at once, whatever
    /// transaction it is asked in.
    Set { value: i64, is_called: bool },
    /// Where it stands.
    Read,
    /// Of a run that was taken in this generation and ended with `end`, all values after `last`
    /// were not handed out.
    GiveBack { generation: u64, end: i64, last: i64 },
}

/// What became of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SequenceAnswer {
    /// The catalog version with the generation below.
    pub version: CatalogVersion,
    pub generation: u64,
    /// For `Take` the first value, otherwise the last one that left the catalog, or will be the
    /// first to.
    pub value: i64,
    pub is_called: bool,
    /// For `Take`: how many values, and what lies between them. Otherwise the number of
    /// further values that the stored position covers.
    pub count: u32,
    pub increment: i64,
}

/// How long a schema lease lasts for its holder, from when the request was sent.
pub const SCHEMA_LEASE: Duration = Duration::from_secs(2);
/// How long it lasts for all others, whose clocks may run faster.
pub const SCHEMA_LEASE_WAIT: Duration = Duration::from_millis(2_500);

/// The timestamps that a coordinator takes at once, as ids of transactions and rows.
pub const ID_RUN: u32 = 16_384;

/// Lets a coordinator trust its copy of the catalog for [`SCHEMA_LEASE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// The lease holds only once the copy has reached this version.
    pub version: CatalogVersion,
    /// When it was granted.
    pub at: Timestamp,
    /// So many timestamps from `at` on are the coordinator's, to use as ids. Since protocol 8.
    #[serde(default)]
    pub ids: u32,
}

/// The oracle's time, and its promise to let that follow its monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClockReading {
    /// Readings with the same value lie on one line.
    pub timeline: Timestamp,
    pub at: Timestamp,
    /// The end of the promise.
    pub until: Timestamp,
    /// Nodes are to wait for their timestamps even where a call would be a little faster. Since
    /// protocol 9.
    #[serde(default)]
    pub is_crowded: bool,
    /// The operator's promise of how far the nodes' times of day differ at most; 0 for none. Since
    /// protocol 13.
    #[serde(default)]
    pub max_offset_ms: u32,
}

/// The only prepares of a group below a timestamp that have no durable decision there.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Undecided {
    pub below: Timestamp,
    pub transactions: BTreeSet<TransactionId>,
}

/// What the groups have reported of their prepares.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Decisions {
    /// The answer of [`CatalogApi::prepares_decided`].
    pub up_to: Vec<(GroupId, Timestamp)>,
    /// Only of the groups that have named a transaction.
    pub undecided: Vec<(GroupId, Undecided)>,
}

/// The step to a later catalog state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogUpdate {
    pub cluster: ClusterId,
    pub position: CatalogPosition,
    /// The objects that have changed since the update before; in the first one of a watch, all of
    /// them.
    pub delta: Bytes,
}

/// Updates as they come; one may stand for several versions.
pub type UpdateStream = Pin<Box<dyn Stream<Item = Answer<CatalogUpdate>> + Send>>;

/// What the catalog does. Two implementations: the catalog service itself, and the route to it
/// ([`crate::route`]).
pub trait CatalogApi: Send + Sync {
    /// Makes one change (a serialised list that takes effect as a whole), if it can; `base` is the
    /// version that the proposer had seen.
    fn propose(&self, base: CatalogVersion, changes: Bytes) -> Answering<'_, CatalogVersion>;
    /// Watches the state.
    fn watch(&self) -> Answering<'_, UpdateStream>;
    /// Takes `count` timestamps, above all that were given before: the first of a run of
    /// consecutive ones.
    fn timestamps(&self, count: u32) -> Answering<'_, Timestamp>;
    /// Reads the oracle's clock. Only a leader with a lease has a reading, and only for other
    /// processes. Since protocol 8.
    fn read_clock(&self) -> Answering<'_, Option<ClockReading>> {
        Box::pin(async move { Ok(None) })
    }
    /// Whether its calls are function calls, so that nothing is gained by batching them.
    fn is_in_process(&self) -> bool {
        false
    }
    /// Reserves `count` ids (oids, relation ids and partition ids come from one counter): the first
    /// of a run.
    fn allocate_ids(&self, count: u32) -> Answering<'_, u64>;
    /// Reserves `count` numbers for sessions, from a counter of their own: the first of a run.
    fn allocate_session_numbers(&self, count: u32) -> Answering<'_, u64>;
    /// Asks something of a sequence; what is handed out is durable as such before it is answered.
    fn sequence(&self, sequence: Oid, call: SequenceCall) -> Answering<'_, SequenceAnswer>;
    /// Registers a worker, unless its directory is not the one that the cluster expects (55000).
    fn register(&self, request: Box<RegisterRequest>) -> Answering<'_, Registration>;
    /// A worker is alive; one that is not heard of is marked down. 55000 notifies a worker that it
    /// must stop.
    fn heartbeat(&self, heartbeat: Heartbeat) -> Answering<'_, ()>;
    /// A leader reports the members of its group, after it has seen that epoch of the wanted
    /// replicas.
    fn report_members(&self, group: GroupId, epoch: u64, members: Members) -> Answering<'_, ()>;

    /// Declares a worker gone for good, unless a group would be lost with it. Its replicas are
    /// rebuilt elsewhere.
    fn remove_worker(&self, worker: WorkerId) -> Answering<'_, CatalogVersion>;

    /// A coordinator is alive, and listens for others at this address (empty: it shares the
    /// catalog's process). One that is not heard of is forgotten, with what its open transactions
    /// have in the catalog.
    fn coordinator_alive(&self, name: String, address: String) -> Answering<'_, ()>;
    /// The same, and the coordinator has `seen` a version and asks for a lease. Since protocol 6.
    fn renew_schema_lease(
        &self,
        name: String,
        address: String,
        seen: CatalogVersion,
    ) -> Answering<'_, LeaseGrant>;
    /// Waits until every coordinator has seen a version or lost its lease, for
    /// [`SCHEMA_LEASE_WAIT`] at most. Since protocol 6.
    fn await_schema_leases(&self, version: CatalogVersion) -> Answering<'_, ()>;
    /// Reports that every prepare of a group below `up_to` has its decision there; learns the same
    /// of all groups that have reported since the catalog began. A group that has committed below
    /// them all needs to remember that no more. A closed group reports [`Timestamp::MAX`] once it
    /// will never prepare again. Since protocol 17 the answer includes [`GroupId::CATALOG`], with a
    /// timestamp below which no commit still has prepared schema changes.
    fn prepares_decided(
        &self,
        group: GroupId,
        up_to: Timestamp,
    ) -> Answering<'_, Vec<(GroupId, Timestamp)>>;
    /// The same with the prepares that hold `up_to` back, so that one of them does not make the
    /// groups remember all later commits. Since protocol 17.
    fn exchange_decisions(
        &self,
        group: GroupId,
        up_to: Timestamp,
        undecided: Undecided,
    ) -> Answering<'_, Decisions>;

    /// Reports the oldest snapshot that a node still reads, and learns the oldest in the cluster:
    /// what is older may go.
    fn oldest_snapshot(&self, node: String, oldest: Timestamp) -> Answering<'_, Timestamp>;

    /// Carries out a step of a backup or a restore; `catalog::backup` owns the form of call and
    /// answer. Since protocol 5.
    fn backup(&self, call: Bytes) -> Answering<'_, Bytes>;
}
