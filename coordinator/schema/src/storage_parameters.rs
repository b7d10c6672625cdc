//! Partitioning as storage parameters.
//!
//! pg_dump knows nothing of Partita's clauses, but it copies `pg_class.reloptions` into `WITH (…)`.
//! So everything that decides where rows and index entries are stored can also be written as a
//! parameter. [`shown`] derives the parameters from the catalog's objects, so that they are right
//! after any rename or schema change; [`colocation`] names the groups of co-located tables.
//! docs/reference/sql.md lists the parameters.

pub mod colocation;
pub mod shown;

use catalog::objects::Column;
pub use catalog::objects::{AUTO_SALT, REFERENCE};
use catalog::objects::{IndexColumn, PartitionMap, Table};
pub use catalog::rebalance::policies::SPLIT_SIZE;
use common::collations::has_loose_field;

/// A storage parameter: name and value.
pub type Parameter = (String, String);

/// The method and columns of partitioning.
pub const PARTITION_BY: &str = "partition_by";

/// The split points of range partitions.
pub const SPLIT_AT: &str = "split_at";

/// The leading key columns, if a split point has values beyond the partition columns.
pub const KEY_COLUMNS: &str = "key_columns";

/// The number of hash partitions.
pub const PARTITIONS: &str = "partitions";

/// The number of hash buckets.
pub const BUCKETS: &str = "buckets";

/// Who decides the number of partitions.
pub const POLICY: &str = "policy";
/// How many partitions each worker has under the policy `per_node`.
pub const PARTITIONS_PER_NODE: &str = "partitions_per_node";

/// An existing table whose co-location group this one joins.
pub const COLOCATE_WITH: &str = "colocate_with";

/// The name of a group of co-located tables.
pub const COLOCATION_GROUP: &str = "colocation_group";

/// Whether an index is local or global.
pub const SCOPE: &str = "scope";

pub use catalog::objects::{EXPIRE_AT, MAINTENANCE};

/// The parameters of tables that PostgreSQL does not have.
pub const OF_TABLES: [&str; 10] = [
    PARTITION_BY,
    SPLIT_AT,
    KEY_COLUMNS,
    PARTITIONS,
    BUCKETS,
    POLICY,
    SPLIT_SIZE,
    PARTITIONS_PER_NODE,
    COLOCATE_WITH,
    COLOCATION_GROUP,
];

/// The parameters of indexes that PostgreSQL does not have.
pub const OF_INDEXES: [&str; 8] = [
    SCOPE,
    MAINTENANCE,
    PARTITION_BY,
    SPLIT_AT,
    PARTITIONS,
    POLICY,
    SPLIT_SIZE,
    PARTITIONS_PER_NODE,
];
/// The parameters of a policy, which can be changed without moving a row.
pub const OF_POLICIES: [&str; 3] = [POLICY, SPLIT_SIZE, PARTITIONS_PER_NODE];
/// The parameters of an index whose change makes its entries again.
pub const OF_ENTRIES: [&str; 3] = [SCOPE, MAINTENANCE, PARTITIONS];
/// The boolean parameters of tables, which take effect at once.
pub const SWITCHES: [&str; 2] = [REFERENCE, AUTO_SALT];
/// The parameters of tables that start background work.
pub const OF_JOBS: [&str; 2] = [EXPIRE_AT, MAINTENANCE];

/// The value of a parameter; the last one if it is given more than once.
pub fn value<'a>(parameters: &'a [Parameter], name: &str) -> Option<&'a str> {
    parameters.iter().rev().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
}

/// What the placement of an index depends on, apart from its parameters.
#[derive(Clone, Copy)]
pub struct IndexShape<'a> {
    pub columns: &'a [IndexColumn],
    /// A unique index, or the index of a deferrable key.
    pub unique: bool,
    pub has_entries: bool,
}

impl IndexShape<'_> {
    /// A local unique index is sound only if equal keys are in the same partition of `map`.
    pub fn can_be_local(self, table: &Table, map: Option<&PartitionMap>) -> bool {
        !self.unique
            || table.keeps_together(self.columns, map.into_iter().flat_map(PartitionMap::lowers))
    }
}

/// Whether a table's own key can keep these columns unique. It has the bytes of texts, so a
/// nondeterministic collation needs an index.
pub fn compare_bytes(columns: &[Column], attnums: &[i16]) -> bool {
    columns.iter().filter(|column| attnums.contains(&column.attnum)).all(|column| {
        column.collation.is_none_or(|of| of.definition().compares_bytes())
            && !has_loose_field(column.ty)
    })
}
