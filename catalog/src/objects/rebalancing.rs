//! Plans of moves, splits and merges, the handovers that carry them out, and the partitions that
//! those leave behind. See [`crate::rebalance`].

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, WorkerId};
use partition::range::KeyRange;
use serde::{Deserialize, Serialize};

use crate::objects::Partition;
use crate::objects::layouts::{Forecast, Rearrangement};
use crate::objects::placements::Placement;

/// The number of a plan, from 1.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct PlanId(pub u64);

impl std::fmt::Display for PlanId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// The step of a plan that a handover serves.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct StepId {
    pub plan: PlanId,
    /// The position of a move that has begun ahead of an earlier step. `None` stands for the first
    /// step that is not done.
    pub ahead: Option<usize>,
}

impl std::fmt::Display for StepId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.plan.fmt(f)?;
        self.ahead.map_or(Ok(()), |position| write!(f, ".{position}"))
    }
}

/// A plan without its steps, which are stored apart because they never change.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub id: PlanId,
    pub state: PlanState,
    pub kind: PlanKind,
    pub reason: String,
    /// The workers that could take partitions when it was made.
    pub workers: Vec<WorkerId>,
    /// Before and after; see [`partition::balance::imbalance`].
    pub imbalance: Option<(f64, f64)>,
    /// So many of the first steps are done.
    pub steps_done: usize,
    /// The positions of later moves that are done too. Since protocol 17.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub done_ahead: BTreeSet<usize>,
    /// Why it has failed or is outdated.
    pub error: Option<String>,
    /// Of a proposed layout.
    #[serde(default)]
    pub forecast: Option<Forecast>,
    /// The version in which its last step ended.
    #[serde(default)]
    pub done_in: Option<CatalogVersion>,
}

impl Plan {
    /// Whether the step at a position is done.
    pub fn has_done(&self, position: usize) -> bool {
        position < self.steps_done || self.done_ahead.contains(&position)
    }
}

/// How far a plan is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlanState {
    Proposed,
    Running,
    Done,
    Failed,
    Cancelled,
    /// The cluster has changed before it was approved.
    Outdated,
}

impl PlanState {
    /// Whether it may still do something.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Proposed | Self::Running)
    }

    /// As users see it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Proposed => "proposed",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Outdated => "outdated",
        }
    }
}

/// What a plan is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlanKind {
    /// A user has named its partitions. Only such a plan fails when one of them is gone.
    Manual,
    Balance,
    /// It empties that worker, which gets no new partitions meanwhile.
    Drain(WorkerId),
    Policy,
    /// It changes the keys of tables, or undoes that. Only a user starts it.
    Layout,
}

/// The steps of a plan.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Steps(pub Vec<Step>);

/// One step.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Step {
    pub action: Action,
    /// An estimate of what it copies.
    pub bytes: u64,
}

/// What a step does. Partitions are named by [`Partition::number`], and those that are co-located
/// with them go along.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Action {
    Move {
        relation: RelationId,
        partition: PartitionId,
        from: GroupId,
        to: GroupId,
    },
    /// Makes `at` a bound.
    Split {
        relation: RelationId,
        at: Bytes,
        /// The partition that begins there then moves from the first group to the second. A hint:
        /// an earlier release only splits.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        moves: Option<(GroupId, GroupId)>,
    },
    /// Takes the bound `at` away. The partition above it joins the one below, in that one's group.
    Merge {
        relation: RelationId,
        at: Bytes,
    },
    /// Partitions a table by the hash of its key, which gives it a new key space. A coordinator
    /// does that. Since protocol 9.
    Hash {
        table: Oid,
        relation: RelationId,
        partitions: u32,
    },
    /// Moves away what the worker has got since the plan was made, and removes it from the cluster.
    Retire(WorkerId),
    /// A coordinator does that too. Since protocol 13, as are the next two.
    Rearrange(Box<Rearrangement>),
    /// Brings the partitions that have keys from `lower` to `upper` to a position. Isolated ones
    /// stay, unless they are meant: `from` is the position that the first one has had.
    Place {
        relation: RelationId,
        lower: Bytes,
        upper: Option<Bytes>,
        from: Position,
        to: Position,
    },
    /// Gives a worker a group with that placement, for the tables to come.
    Provide(WorkerId, Arc<Placement>),
}

/// Where a partition is led, and what keeps it there.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Position {
    pub worker: WorkerId,
    pub placement: Option<Arc<Placement>>,
    pub is_isolated: bool,
}

impl Action {
    /// The relation whose partitions it names.
    pub fn relation(&self) -> Option<RelationId> {
        match self {
            Self::Move { relation, .. }
            | Self::Split { relation, .. }
            | Self::Merge { relation, .. }
            | Self::Hash { relation, .. }
            | Self::Place { relation, .. } => Some(*relation),
            Self::Rearrange(change) => Some(change.relation),
            Self::Retire(_) | Self::Provide(..) => None,
        }
    }

    /// The group that it names as a destination. That may have to be created first.
    pub fn target(&self) -> Option<GroupId> {
        match self {
            Self::Move { to, .. } | Self::Split { moves: Some((_, to)), .. } => Some(*to),
            _ => None,
        }
    }

    /// The placement of the group that it needs.
    pub fn placement(&self) -> Option<&Arc<Placement>> {
        match self {
            Self::Place { to, .. } => to.placement.as_ref(),
            Self::Provide(_, placement) => Some(placement),
            _ => None,
        }
    }
}

/// A partition with its upper bound.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Placed {
    pub partition: Partition,
    pub upper: Option<Bytes>,
}

impl Placed {
    /// Its keys.
    pub fn range(&self) -> KeyRange {
        KeyRange { lo: self.partition.lower.clone(), hi: self.upper.clone() }
    }

    /// Whether a key is among those.
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.partition.lower <= *key && self.upper.as_deref().is_none_or(|upper| key < upper)
    }

    /// Whether both have their rows in the same shard of the same group.
    pub fn is_beside(&self, other: &Partition) -> bool {
        (self.partition.group, self.partition.shard) == (other.group, other.shard)
    }
}

/// Partitions of one group on their way to being replaced by partitions of the same or another
/// group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Handover {
    pub plan: PlanId,
    /// The version that began it, which is its name, and when that was made.
    pub id: CatalogVersion,
    pub began: Timestamp,
    /// The version that began the present attempt at the switch. A group that is sealed for an
    /// earlier one serves again.
    pub attempt: CatalogVersion,
    pub from: GroupId,
    pub to: GroupId,
    /// Whether the plan's step is done with it.
    pub ends_step: bool,
    /// One for each co-located relation.
    pub parts: Vec<Part>,
    /// See [`StepId::ahead`]. Since protocol 17.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ahead: Option<usize>,
}

impl Handover {
    pub fn step(&self) -> StepId {
        StepId { plan: self.plan, ahead: self.ahead }
    }

    /// Whether a group is its source or its target.
    pub fn concerns(&self, group: GroupId) -> bool {
        self.from == group || self.to == group
    }

    /// Whether some partitions of a relation take part.
    pub fn has_relation(&self, relation: RelationId) -> bool {
        self.parts.iter().any(|part| part.relation == relation)
    }
}

/// What a handover does to one relation. Sources and targets are neighbours in key order, and cover
/// the same keys.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Part {
    pub relation: RelationId,
    /// The key spaces of its local indexes.
    pub indexes: Vec<RelationId>,
    pub sources: Vec<Placed>,
    pub targets: Vec<Placed>,
}

/// A partition that is in no map any more, or never got into one, and whose rows are still stored.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RetiredPartition {
    pub relation: RelationId,
    pub placed: Placed,
    /// Snapshots below still read it. The horizon of garbage collection stays below until it has
    /// expired.
    pub until: Timestamp,
    /// Nobody reads it, and its group is to remove the rows.
    pub is_expired: bool,
}
