//! Ids, each a type of its own, so that a partition can never be passed where a group is meant.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What [`Oid::reference`] begins with.
pub const REFERENCE: char = '\u{1}';
/// What a [`column_reference`] begins with.
const COLUMN_REFERENCE: &str = "\u{3}#";

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        #[derive(Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id! {
    /// A PostgreSQL object identifier: stable, durable, cluster-wide. Ids below 16384 belong to the
    /// system.
    Oid(u32)
}
impl Oid {
    /// How built-in statements and definitions that are texts name an object: an identifier that no
    /// user can write. Relations are named by it alone; before a function, a type or an operator it
    /// replaces a schema, and the name after it is the one that was written.
    pub fn reference(self) -> String {
        format!("{REFERENCE}{self}")
    }

    /// The object that such an identifier names.
    pub fn of_reference(name: &str) -> Option<Self> {
        name.strip_prefix(REFERENCE)?.parse().ok().map(Self)
    }
}

/// How built-in statements name a column of a relation: by its attnum, which no change of the
/// schema gives to another column. No user can write this identifier.
pub fn column_reference(attnum: i16) -> String {
    format!("{COLUMN_REFERENCE}{attnum}")
}

/// The attnum in a [`column_reference`].
pub fn attnum_of_reference(name: &str) -> Option<i16> {
    name.strip_prefix(COLUMN_REFERENCE)?.parse().ok()
}

id! {
    /// A key space on disk: one table's rows or one index's entries. TRUNCATE gives a table a new
    /// one; its [`Oid`] stays.
    RelationId(u32)
}
id! {
    /// A partition: a half-open key range of one relation.
    PartitionId(u64)
}
id! {
    /// A worker, as the catalog registered it; it survives the worker's restart.
    WorkerId(u32)
}
id! {
    /// A self-contained set of partitions with one log, one lock table and one transaction table:
    /// the unit of replication and of two-phase commit. A group that a worker has founded has
    /// that worker's number; those that the catalog creates have higher ones.
    GroupId(u32)
}
id! {
    /// One copy of a group. A copy that is built again gets a new id, so Raft never meets a member
    /// that has lost its log.
    ReplicaId(u64)
}
id! {
    /// The part of a group that is stored in one base file.
    ShardId(u32)
}

impl RelationId {
    /// Changes of this key space are in the log, and nowhere else: notes for the change stream.
    pub const NOTES: Self = Self(1);
    /// The committed notes of a group, in the order of their commits.
    pub const STREAM: Self = Self(2);
}

impl GroupId {
    /// The group that replicates the catalog.
    pub const CATALOG: Self = Self(0);

    /// The group that a worker founds when it joins.
    pub const fn founded_by(worker: WorkerId) -> Self {
        Self(worker.0)
    }
}

impl ReplicaId {
    /// The copy that a group begins with.
    pub const FIRST: Self = Self(1);
}

id! {
    /// A partition's ownership number; it rises with every move, split, merge or failover.
    Epoch(u64)
}
id! {
    /// A timestamp of the cluster's oracle. Commits have one each per batch; a snapshot is one.
    Timestamp(u64)
}
id! {
    /// The number of a catalog state; each change makes the next.
    CatalogVersion(u64)
}
id! {
    /// A transaction, unique in the cluster: the timestamp of its beginning.
    TransactionId(u64)
}
id! {
    /// The position of a frame in a group's log: a byte offset that only grows, and is the same in
    /// all replicas.
    LogPosition(u64)
}

/// A reader's own uncommitted writes: which of them it sees, beside what its snapshot shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OwnWrites {
    pub transaction: TransactionId,
    /// Those written at or below it: a statement does not see what it writes itself.
    pub up_to: Timestamp,
}

impl OwnWrites {
    /// All that the transaction has written so far.
    pub const fn all(transaction: TransactionId) -> Self {
        Self { transaction, up_to: Timestamp(u64::MAX) }
    }
}

impl Timestamp {
    /// Before every commit.
    pub const MIN: Self = Self(0);
    /// After every commit: the newest committed state.
    pub const MAX: Self = Self(u64::MAX);
}

/// The first object identifier that a user's object can have, as in PostgreSQL.
pub const FIRST_USER_OID: Oid = Oid(16384);

/// A map whose keys no client chooses, so that a cheap hash will do.
pub type IdMap<K, V> = rustc_hash::FxHashMap<K, V>;
/// A set of such keys.
pub type IdSet<K> = rustc_hash::FxHashSet<K>;
