//! How a table and its indexes are partitioned, apart from the table: what a step of a layout plan
//! makes, and what undoing it brings back.

use bytes::Bytes;
use common::ids::{GroupId, Oid, RelationId};
use serde::{Deserialize, Serialize};

use crate::objects::{Maintenance, PartitionMap, PartitionMethod, PartitionPolicy, Partitioning};

/// The partitions of a table's rows, or of a global index's entries.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct KeyLayout {
    pub method: PartitionMethod,
    pub policy: PartitionPolicy,
    /// The partition columns, by attnum.
    pub columns: Vec<i16>,
    pub buckets: u32,
    /// The lower bound and the group of each, and whether the policy has chosen that bound.
    pub partitions: Vec<(Bytes, GroupId, bool)>,
}

impl KeyLayout {
    /// That of an existing relation.
    pub fn of(partitioning: &Partitioning, map: &PartitionMap) -> Self {
        let partitions = map.partitions.iter();
        Self {
            method: partitioning.method.clone(),
            policy: partitioning.policy,
            columns: partitioning.columns.clone(),
            buckets: partitioning.key.hash_buckets,
            partitions: partitions
                .map(|it| (it.lower.clone(), it.group, it.is_split_by_policy))
                .collect(),
        }
    }

    /// Whether both give each row the same key.
    pub fn has_key_of(&self, other: &Self) -> bool {
        (&self.method, &self.columns, self.buckets)
            == (&other.method, &other.columns, other.buckets)
    }

    /// Whether they have as many partitions too.
    pub fn is_like(&self, other: &Self) -> bool {
        self.has_key_of(other) && self.partitions.len() == other.partitions.len()
    }
}

/// Where the entries of an index are.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct IndexLayout {
    pub oid: Oid,
    /// `None` for a local one.
    pub global: Option<(KeyLayout, Maintenance)>,
    pub options: Vec<(String, String)>,
}

/// That of a table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TableLayout {
    pub rows: KeyLayout,
    /// If this table has such a key, its partitions of the moment count in place of those above.
    pub colocated_with: Option<Oid>,
    /// Storage parameters. Only those about partitions are used.
    pub options: Vec<(String, String)>,
    /// Other indexes stay as they are, unless the new key needs them global.
    pub indexes: Vec<IndexLayout>,
}

/// A step that gives a table another layout.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rearrangement {
    pub table: Oid,
    /// Its key space when the plan was made.
    pub relation: RelationId,
    pub from: TableLayout,
    pub to: TableLayout,
    /// For users: what it does, and why.
    pub what: String,
    pub why: String,
}

/// How the transactions of a database use the cluster, as shares of them all.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Reach {
    /// Those that touch one group.
    pub single_group: f64,
    /// Those that touch the worker which most of them do.
    pub busiest_worker: f64,
}

/// What a layout plan rests on, and what it expects.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Forecast {
    pub database: Oid,
    /// Sampled ones.
    pub transactions: u64,
    /// Estimated throughput afterwards, divided by that before.
    pub gain: f64,
    /// As measured.
    pub before: Reach,
    pub after: Reach,
}
