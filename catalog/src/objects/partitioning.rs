//! How a table or global index is partitioned by key, and which group has each partition.

use bytes::Bytes;
use common::ids::{Epoch, GroupId, PartitionId, RelationId, ShardId, Timestamp};
use partition::key::KeySchema;
use serde::{Deserialize, Serialize};

/// How a relation is cut.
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

/// How a table or a global index is keyed and cut.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Partitioning {
    pub method: PartitionMethod,
    pub policy: PartitionPolicy,
    /// The partition columns, by attnum: the first columns of the key.
    pub columns: Vec<i16>,
    /// All columns of the key, by attnum: the partition columns, then the other primary-key columns.
    pub key_columns: Vec<i16>,
    /// How the key is encoded; one column for each of `key_columns`.
    pub key: KeySchema,
}

/// One partition: the half-open range from its own lower bound to the next one's.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Partition {
    pub id: PartitionId,
    /// Encoded key; empty for the first partition.
    pub lower: Bytes,
    pub epoch: Epoch,
    #[serde(rename = "worker")]
    pub group: GroupId,
    /// The group's shard that holds it.
    #[serde(rename = "group")]
    pub shard: ShardId,
}

/// The partition map of one relation (a table, or a global index), in key order. A local index has none: it lives in its table's.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartitionMap {
    pub relation: RelationId,
    pub partitions: Vec<Partition>,
    /// When the epochs rose last: snapshots below may go on with plans of the epoch before.
    #[serde(default)]
    pub raised_at: Timestamp,
}
