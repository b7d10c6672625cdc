//! How a table or global index is partitioned by key, and which group has each partition.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, Epoch, GroupId, PartitionId, RelationId, ShardId, Timestamp};
use partition::key::KeySchema;
use serde::{Deserialize, Serialize};

use crate::objects::placements::Placement;

/// The epoch of a new relation's partitions.
pub const FIRST_EPOCH: Epoch = Epoch(1);

/// How a relation is partitioned.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum PartitionMethod {
    /// By the hash of the first columns of the key.
    Hash,
    /// By the key itself.
    Range,
}

/// Who decides how many partitions there are: three policies over one structure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionPolicy {
    /// As many as at creation; never split or merged by itself.
    Fixed,
    /// Split and merged by size and load.
    Dynamic,
    /// This many for each group.
    PerNode(u32),
}

/// How a table or a global index is keyed and partitioned.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Partitioning {
    pub method: PartitionMethod,
    pub policy: PartitionPolicy,
    /// The partition columns, by attnum: the first columns of the key.
    pub columns: Vec<i16>,
    /// All columns of the key, by attnum: the partition columns, then the other primary-key
    /// columns.
    pub key_columns: Vec<i16>,
    /// How the key is encoded; one column for each of `key_columns`.
    pub key: KeySchema,
}

impl Partitioning {
    /// The columns that decide which partition a row is in, under these bounds. They are more than
    /// the partition columns if a value is salted, or a bound continues into the rest of the key.
    pub fn routing_columns<'b>(&self, bounds: impl Iterator<Item = &'b Bytes>) -> &[i16] {
        let all = self.key_columns.len();
        let mut count = if self.key.salts.is_empty() { self.columns.len() } else { all };
        for bound in bounds {
            while count < all && self.key.divides(bound, count) {
                count += 1;
            }
        }
        &self.key_columns[..count]
    }

    /// Whether a table was made without any wish about its partitions.
    pub fn is_unasked(&self) -> bool {
        self.policy == PartitionPolicy::Dynamic && self.key.hash_buckets == 1
    }
}

/// One partition: the half-open range from its own lower bound to the next one's.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Partition {
    pub id: PartitionId,
    /// Encoded key; empty for the first partition.
    pub lower: Bytes,
    /// Rises with each change of the relation that plans depend on, in all its partitions together.
    pub epoch: Epoch,
    #[serde(rename = "worker")]
    pub group: GroupId,
    /// The group's shard that holds it.
    #[serde(rename = "group")]
    pub shard: ShardId,
    /// Of one that a move, split or merge has made.
    #[serde(default)]
    pub arrival: Option<Arrival>,
    /// Whether the relation's policy has chosen its lower bound, and so may merge it away.
    #[serde(default)]
    #[serde(rename = "is_cut_by_policy")]
    pub is_split_by_policy: bool,
    /// What it asks of its group. It moves only between groups that give just that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Arc<Placement>>,
    /// It has the rows of one tenant. It never merges, and moves only on request or in a drain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
}

impl Partition {
    /// One that nobody has owned before.
    pub fn new(id: PartitionId, lower: Bytes, group: GroupId, shard: ShardId) -> Self {
        Self {
            id,
            lower,
            epoch: FIRST_EPOCH,
            group,
            shard,
            arrival: None,
            is_split_by_policy: false,
            placement: None,
            is_isolated: false,
        }
    }

    /// The id by which users know it. It survives a move, and stays with the left part in a split
    /// or merge.
    pub fn number(&self) -> PartitionId {
        self.arrival.map_or(self.id, |arrival| arrival.number)
    }

    /// Whether a user has said where it belongs, so that balancing leaves it alone.
    pub fn is_pinned(&self) -> bool {
        self.is_isolated || self.placement.is_some()
    }

    /// Whether it may become one with a neighbour.
    pub fn may_merge_with(&self, other: &Self) -> bool {
        !self.is_isolated && !other.is_isolated && self.placement == other.placement
    }

    /// How many handovers have led to it.
    pub fn handovers(&self) -> u64 {
        self.arrival.map_or(0, |arrival| arrival.handovers)
    }
}

/// How a partition came to be. Each handover makes partitions with new ids, so an id stands for one
/// range in one shard for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Arrival {
    /// See [`Partition::number`].
    pub number: PartitionId,
    pub handovers: u64,
    /// The version that put it into its map, and when that was made.
    pub version: CatalogVersion,
    pub at: Timestamp,
}

/// The partition map of one relation (a table, or a global index), in key order. A local index has
/// none: it lives in its table's.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartitionMap {
    pub relation: RelationId,
    pub partitions: Vec<Partition>,
    /// When the epochs rose last: snapshots below may go on with plans of the epoch before.
    #[serde(default)]
    pub raised_at: Timestamp,
    /// Since this epoch, all have risen for the sake of writers alone: a read at a snapshot may
    /// name any of them.
    #[serde(default)]
    pub readable_from: Option<Epoch>,
    /// Of a table that has had another key space, whose rows have the same columns.
    #[serde(default)]
    pub origin: Option<Arc<Origin>>,
    /// Of a key space that has replaced another: the first snapshot that finds all rows here.
    #[serde(default)]
    pub complete_from: Timestamp,
}

/// Where the rows of a table were before, for the snapshots that are too old for its key space.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// From this snapshot on, the new key space has all rows.
    pub complete_from: Timestamp,
    pub partitioning: Partitioning,
    pub map: PartitionMap,
}

impl PartitionMap {
    /// The map of a new key space.
    pub fn new(relation: RelationId, partitions: Vec<Partition>) -> Self {
        Self {
            relation,
            partitions,
            raised_at: Timestamp::MIN,
            readable_from: None,
            origin: None,
            complete_from: Timestamp::MIN,
        }
    }

    /// The lower bounds of its partitions.
    pub fn lowers(&self) -> impl Iterator<Item = &Bytes> {
        self.partitions.iter().map(|partition| &partition.lower)
    }

    /// Whether any partition [is pinned](Partition::is_pinned).
    pub fn is_pinned(&self) -> bool {
        self.partitions.iter().any(Partition::is_pinned)
    }

    /// That of the relation as a whole: isolated tenants may have others.
    pub fn placement(&self) -> Option<&Arc<Placement>> {
        self.partitions.iter().find(|partition| !partition.is_isolated)?.placement.as_ref()
    }

    /// Raises all epochs: what was planned before is refused.
    pub fn raise_epochs(&mut self) {
        self.partitions.iter_mut().for_each(|partition| partition.epoch.0 += 1);
        self.readable_from = None;
    }

    /// The same for a change that concerns only writers.
    pub fn raise_epochs_for_writers(&mut self) {
        let readable_from = self.readable_from.or(self.partitions.first().map(|first| first.epoch));
        self.raise_epochs();
        self.readable_from = readable_from;
    }

    /// Whether the key space lacks rows that a snapshot sees, because it was filled later.
    pub fn is_newer_than(&self, snapshot: Timestamp) -> bool {
        snapshot < self.origin.as_ref().map_or(self.complete_from, |origin| origin.complete_from)
    }

    /// Where the rows are that a snapshot sees, if not here.
    pub fn origin_at(&self, snapshot: Timestamp) -> Option<&Origin> {
        let origin = self.origin.as_deref().filter(|origin| snapshot < origin.complete_from)?;
        origin.map.origin_at(snapshot).or(Some(origin))
    }

    /// Whether a partition has moved, split or merged after that version.
    pub fn has_moved_since(&self, version: CatalogVersion) -> bool {
        self.partitions
            .iter()
            .filter_map(|partition| partition.arrival)
            .any(|arrival| arrival.version > version)
    }

    /// The position of the partition that users know by this number.
    pub fn position(&self, number: PartitionId) -> Option<usize> {
        self.partitions.iter().position(|partition| partition.number() == number)
    }
}
