//! The workers, groups and coordinators of the cluster, and its settings.

use std::sync::Arc;

use common::ids::{GroupId, ReplicaId, WorkerId};
use common::version::PostgresVersion;
use rpc::host_api::{Members, Replica};
use rpc::route::Locality;
use serde::{Deserialize, Serialize};

use crate::objects::placements::Placement;

/// A worker as the catalog knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Worker {
    pub id: WorkerId,
    /// Where its rpc server listens; changes when it comes back elsewhere.
    pub address: String,
    pub state: WorkerState,
    /// Those of the group that it has founded; 0 for a node that stores no partitions, and only
    /// runs the catalog.
    #[serde(rename = "groups")]
    pub shards: u32,
    /// Its failure domain; may be empty.
    #[serde(default)]
    pub zone: String,
    /// The region of that zone; may be empty.
    #[serde(default)]
    pub region: String,
    /// It leads isolated tenants and nothing else, so it gets other partitions only on request.
    #[serde(default)]
    pub is_reserved: bool,
    /// Where its coordinator serves clients; empty if it has none.
    #[serde(default)]
    pub sql_address: String,
    /// It may hold a replica of the catalog.
    #[serde(default)]
    pub runs_catalog: bool,
    /// It is gone for good, or leaves as soon as its replicas are rebuilt elsewhere.
    #[serde(default)]
    pub is_removed: bool,
    /// The version of the rpc protocol that it has reported last; 0 before version 4.
    #[serde(default)]
    pub protocol: u32,
    /// The number of the last group that the catalog has created for it.
    #[serde(default)]
    pub groups_created: u32,
}

impl Worker {
    /// One that is up, stores partitions, and has no other role.
    pub fn new(id: WorkerId, address: String, shards: u32) -> Self {
        let (zone, region, sql_address) = Default::default();
        Self {
            id,
            address,
            state: WorkerState::Up,
            shards,
            zone,
            region,
            is_reserved: false,
            sql_address,
            runs_catalog: false,
            is_removed: false,
            protocol: 0,
            groups_created: 0,
        }
    }

    /// Where it is.
    pub fn locality(&self) -> Locality {
        Locality { region: self.region.clone(), zone: self.zone.clone() }
    }

    /// The groups that it has founded or that were created for it, also those that are gone.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        let founded = (self.shards > 0).then(|| GroupId::founded_by(self.id));
        founded
            .into_iter()
            .chain((1..=self.groups_created).filter_map(|n| Group::created_id(self.id, n)))
    }

    /// The ids of the next groups that can be created for it.
    pub fn future_groups(&self) -> impl Iterator<Item = GroupId> {
        (self.groups_created + 1..).map_while(|number| Group::created_id(self.id, number))
    }

    /// Whether it may hold replicas of that group.
    pub fn may_hold(&self, group: GroupId) -> bool {
        let has_role = if group == GroupId::CATALOG { self.runs_catalog } else { self.shards > 0 };
        has_role && !self.is_removed && !self.address.is_empty()
    }
}

/// Where the copies of a group are, and where they should be. The catalog decides `wanted`; the
/// group's leader follows, and reports `members`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    pub id: GroupId,
    pub shards: u32,
    /// It runs Raft, or its founder is about to begin. Until then its only copy is written
    /// directly. It never goes back.
    pub is_replicated: bool,
    /// The voters that it should have, the preferred leader first.
    pub wanted: Vec<Replica>,
    /// Rises with each change of `wanted`.
    pub epoch: u64,
    /// Replicas that were wanted, until a leader that knows this epoch reports that they are no
    /// members.
    pub retiring: Vec<Replica>,
    pub members: Members,
    /// The highest id that a replica was given.
    pub last_replica: ReplicaId,
    /// The read replicas that it should have: they follow the log and never vote.
    #[serde(default)]
    pub readers: Vec<Replica>,
    /// It is empty for good, and will be dropped.
    #[serde(default)]
    pub is_closed: bool,
    /// Where its copies must be. It is set when the group is created, and never changes.
    #[serde(default)]
    pub placement: Option<Arc<Placement>>,
    /// The region that most of its clients have been in.
    #[serde(default)]
    pub clients_in: Option<String>,
}

impl Group {
    /// Workers that store partitions have lower numbers.
    const WORKERS: u32 = 1_000_000;

    /// The id of the group with that number, from 1, that is created for a worker.
    pub(crate) fn created_id(worker: WorkerId, number: u32) -> Option<GroupId> {
        number.checked_mul(Self::WORKERS)?.checked_add(worker.0).map(GroupId)
    }

    /// That worker and that number. The number is 0 for a group that its worker has founded.
    pub(crate) fn origin(id: GroupId) -> (WorkerId, u32) {
        (WorkerId(id.0 % Self::WORKERS), id.0 / Self::WORKERS)
    }

    /// Whether the catalog has created it. Its first replica begins empty.
    pub fn is_created(id: GroupId) -> bool {
        Self::origin(id).1 > 0
    }

    /// A group with one copy.
    pub fn founded(id: GroupId, worker: WorkerId, shards: u32) -> Self {
        let wanted = vec![Replica { id: ReplicaId::FIRST, worker }];
        let members = Members { voters: wanted.clone(), ..Members::default() };
        let (retiring, readers) = Default::default();
        Self {
            id,
            shards,
            is_replicated: false,
            wanted,
            epoch: 0,
            retiring,
            members,
            last_replica: ReplicaId::FIRST,
            readers,
            is_closed: false,
            placement: None,
            clients_in: None,
        }
    }

    /// The same with these voters, the preferred leader first, and these read replicas. A worker
    /// that still has a replica keeps it.
    #[must_use]
    pub fn placed(&self, voters: &[WorkerId], readers: &[WorkerId]) -> Self {
        let mut last_replica = self.last_replica;
        let mut replica = |worker: &WorkerId| {
            self.replica_on(*worker).unwrap_or_else(|| {
                last_replica.0 += 1;
                Replica { id: last_replica, worker: *worker }
            })
        };
        let wanted: Vec<Replica> = voters.iter().map(&mut replica).collect();
        let readers: Vec<Replica> =
            readers.iter().filter(|worker| !voters.contains(worker)).map(replica).collect();
        let retiring = self
            .replicas()
            .filter(|replica| !wanted.contains(replica) && !readers.contains(replica))
            .copied()
            .collect();
        Self {
            is_replicated: true,
            wanted,
            epoch: self.epoch + 1,
            retiring,
            last_replica,
            readers,
            ..self.clone()
        }
    }

    /// The worker that leads it while all is well.
    pub fn home(&self) -> Option<WorkerId> {
        self.wanted.first().map(|replica| replica.worker)
    }

    /// The region in which its leader should be.
    pub fn leading_region(&self) -> Option<&str> {
        self.placement.as_ref().map(|it| it.region.as_str()).or(self.clients_in.as_deref())
    }

    /// Whether a worker may hold a copy of it.
    pub fn admits(&self, worker: &Worker) -> bool {
        worker.may_hold(self.id) && self.placement.as_ref().is_none_or(|it| it.admits(worker))
    }

    /// All replicas that their workers must keep.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.wanted.iter().chain(&self.readers).chain(&self.retiring)
    }

    /// The replica that a worker must keep, if any.
    pub fn replica_on(&self, worker: WorkerId) -> Option<Replica> {
        self.replicas().find(|replica| replica.worker == worker).copied()
    }
}

/// What ALTER SYSTEM sets for the whole cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// Copies of each group and of the catalog, at most.
    pub replicas: u32,
    /// Leaders go to this zone where they can; empty for no preference.
    pub preferred_zone: String,
    /// A worker that is silent for this long is removed; 0 for never.
    pub dead_after_ms: u64,
    #[serde(default)]
    pub rebalance: RebalanceMode,
    /// Kilobytes a second that handovers may copy; 0 for no limit.
    #[serde(default = "default_rebalance_rate")]
    pub rebalance_rate_kb: u64,
    /// Whether that is the default, which holds for each node that sends. Any other rate holds for
    /// all together, and so does one that a release before protocol 17 has stored.
    #[serde(default)]
    pub is_rate_per_node: bool,
    /// Kilobytes that a group should have at least before a worker gets more; 0 for one group.
    #[serde(default = "default_group_size")]
    pub group_size_kb: u64,
    #[serde(default)]
    pub timestamps: TimestampSource,
    /// Between two checks of all indexes; 0 for none.
    #[serde(default = "default_verify_interval")]
    pub verify_interval_ms: u64,
    /// Statements that take this long are logged, unless their session says otherwise.
    #[serde(default)]
    pub log_min_duration_ms: Option<u64>,
    /// Kilobytes of the change stream that a group keeps for its oldest slot.
    #[serde(default = "default_stream_size")]
    pub stream_size_kb: u64,
    /// Expired rows that are deleted in a second, at most; 0 for none.
    #[serde(default = "default_expiry_rate")]
    pub expiry_rate: u64,
    /// How far the nodes' times of day differ at most; 0 if nothing is to rely on that.
    #[serde(default)]
    pub max_clock_offset_ms: u32,
    /// What sessions see, unless their database, role or connection says otherwise.
    #[serde(default)]
    pub postgres_version: PostgresVersion,
    /// Counts the changes. A proposal has the revision that it started from, so that it cannot undo
    /// a change that it has not seen.
    #[serde(default)]
    pub revision: u64,
}

impl ClusterSettings {
    /// The copies of a new cluster.
    pub const REPLICAS: u32 = 3;
    /// The most copies that can be asked for.
    pub const REPLICAS_MAX: u32 = 9;
    /// The default of [`Self::rebalance_rate_kb`].
    pub const RATE_PER_NODE_KB: u64 = 32 << 10;
}

/// Those of a cluster from before replication.
impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            replicas: 1,
            preferred_zone: String::new(),
            dead_after_ms: 300_000,
            rebalance: RebalanceMode::default(),
            rebalance_rate_kb: default_rebalance_rate(),
            is_rate_per_node: true,
            group_size_kb: default_group_size(),
            timestamps: TimestampSource::default(),
            verify_interval_ms: default_verify_interval(),
            log_min_duration_ms: None,
            stream_size_kb: default_stream_size(),
            expiry_rate: default_expiry_rate(),
            max_clock_offset_ms: 0,
            postgres_version: PostgresVersion::default(),
            revision: 0,
        }
    }
}

fn default_stream_size() -> u64 {
    10 << 20
}

fn default_expiry_rate() -> u64 {
    10_000
}

fn default_group_size() -> u64 {
    32 << 10
}

fn default_verify_interval() -> u64 {
    24 * 3_600_000
}

fn default_rebalance_rate() -> u64 {
    ClusterSettings::RATE_PER_NODE_KB
}

/// What the cluster does when it is uneven.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum RebalanceMode {
    /// It proposes a plan.
    #[default]
    Approve,
    /// It runs one.
    Auto,
    /// Nothing.
    Manual,
}

/// Where nodes get their timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum TimestampSource {
    /// A small cluster takes the faster way, and a large one spares the oracle.
    #[default]
    Auto,
    /// From their clocks, whenever those allow it.
    Local,
    /// From the oracle alone.
    Oracle,
}

/// A coordinator that is alive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Coordinator {
    /// Another one each time that it starts.
    pub name: String,
    /// Where its rpc server listens; empty for one inside the catalog's own process.
    pub address: String,
}

/// What the catalog last heard of a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum WorkerState {
    Up,
    Down,
}
