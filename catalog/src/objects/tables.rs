//! Tables.

use bytes::Bytes;
use common::datum::Datum;
use common::definitions::Stored;
use common::ids::{Oid, RelationId};
use common::types::SqlType;
use serde::{Deserialize, Serialize};

use crate::objects::declarative_partitions::{PartitionBound, PartitionKey};
use crate::objects::storage_hints::{ReplicaIdentity, StorageHints};
use crate::objects::streams::Published;
use crate::objects::triggers::{ConstraintTiming, Trigger};
use crate::objects::{
    Check, Column, Enforcement, ForeignKey, Index, IndexColumn, Materialized, Partitioning,
    UniqueConstraint, View,
};

/// The storage parameter of [`Table::is_reference`].
pub const REFERENCE: &str = "reference";
/// The storage parameter of [`Table::salts_itself`].
pub const AUTO_SALT: &str = "auto_salt";
/// The storage parameter of [`Table::expiry`].
pub const EXPIRE_AT: &str = "expire_at";
/// Whether a global index is written synchronously or asynchronously, and see
/// [`Table::is_incremental`].
pub const MAINTENANCE: &str = "maintenance";

/// A table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Table {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    /// The key space of its rows; TRUNCATE and rewrites give it a new one.
    pub storage: RelationId,
    pub columns: Vec<Column>,
    pub partitioning: Partitioning,
    /// The table whose ranges and workers this one shares.
    pub colocated_with: Option<Oid>,
    pub checks: Vec<Check>,
    pub uniques: Vec<UniqueConstraint>,
    /// Its indexes, by oid, in order of creation.
    pub indexes: Vec<Oid>,
    /// Storage parameters as given, such as fillfactor.
    pub options: Vec<(String, String)>,
    /// What its rows reference.
    #[serde(default)]
    pub foreign_keys: Vec<ForeignKey>,
    /// What a temporary table does at the end of a transaction.
    #[serde(default)]
    pub on_commit: Option<OnCommit>,
    /// Of a materialized view.
    #[serde(default)]
    pub materialized: Option<Materialized>,
    /// In the order of their names, in which they fire.
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// The composite type whose columns it has (CREATE TABLE … OF).
    #[serde(default)]
    pub of_type: Option<Oid>,
    /// The tables that it inherits from, in the order in which they were named.
    #[serde(default)]
    pub parents: Vec<Oid>,
    /// The key that assigns its rows to partitions, if PARTITION BY says no more than that.
    #[serde(default)]
    pub partition_key: Option<PartitionKey>,
    /// Of a partition of its only parent.
    #[serde(default)]
    pub partition_bound: Option<PartitionBound>,
    /// While its partitioning is changed online.
    #[serde(default)]
    pub mirroring: Option<Mirroring>,
    #[serde(default)]
    pub hints: Box<StorageHints>,
    /// The publications that name it.
    #[serde(default)]
    pub published: Vec<Published>,
}

/// A table's part in an online change of partitioning. The mirror has the same columns and rows
/// under another key, and checks no constraint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mirroring {
    /// Whoever writes or locks its rows does the same in that mirror.
    To(Oid),
    /// It is the mirror of that table.
    Of(Oid),
}

impl Table {
    /// The column with that attnum.
    pub fn column(&self, attnum: i16) -> Option<&Column> {
        self.columns.get(usize::try_from(attnum).ok()?.checked_sub(1)?)
    }

    /// The column of that name, unless dropped or hidden.
    pub fn column_named(&self, name: &str) -> Option<&Column> {
        self.visible_columns().find(|c| c.name == name)
    }

    /// The columns that a `*` shows.
    pub fn visible_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|c| !c.dropped && !c.hidden)
    }

    /// The types of the stored row.
    pub fn row_types(&self) -> Vec<SqlType> {
        self.columns.iter().map(|c| c.ty).collect()
    }

    /// What the columns read as in rows that are too short to have them.
    pub fn missing_values(&self) -> Vec<Datum> {
        self.columns.iter().map(|c| c.missing.clone()).collect()
    }

    /// A materialized view as a view with the same query.
    pub fn as_view(&self) -> Option<View> {
        let query = self.materialized.as_ref()?.query.clone();
        let columns =
            self.visible_columns().map(|column| (column.name.clone(), column.ty)).collect();
        Some(View {
            oid: self.oid,
            schema: self.schema,
            name: self.name.clone(),
            columns,
            query,
            options: Vec::new(),
            updatable: Vec::new(),
            triggers: Vec::new(),
            defaults: Vec::new(),
            collations: Vec::new(),
        })
    }

    /// The table that gets copies of its writes.
    pub fn mirror(&self) -> Option<Oid> {
        if let Some(Mirroring::To(mirror)) = self.mirroring { Some(mirror) } else { None }
    }

    /// Whether it gets copies of another table's writes.
    pub fn is_mirror(&self) -> bool {
        matches!(self.mirroring, Some(Mirroring::Of(_)))
    }

    /// Whether a boolean storage parameter is set. Such values are stored as `true` or `false`.
    fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|(given, value)| given == name && value == "true")
    }

    /// Whether every worker keeps a copy for its joins.
    pub fn is_reference(&self) -> bool {
        self.has_option(REFERENCE)
    }

    /// Whether its hot keys are salted without being asked for.
    pub fn salts_itself(&self) -> bool {
        self.has_option(AUTO_SALT)
    }

    /// SQL text of the time after which a row is deleted.
    pub fn expiry(&self) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == EXPIRE_AT).map(|(_, text)| text.as_str())
    }

    /// The same as a definition.
    pub fn expiry_definition(&self) -> Option<Stored> {
        self.hints.expiry.clone().or_else(|| Some(Stored::Text(self.expiry()?.to_owned())))
    }

    /// Whether it is a materialized view that follows the changes of its tables.
    pub fn is_incremental(&self) -> bool {
        self.materialized.is_some()
            && self.options.iter().any(|(name, value)| name == MAINTENANCE && value == "async")
    }

    /// The columns by which a subscriber finds a row; `None` without a replica identity.
    pub fn replica_identity(&self, index: impl Fn(Oid) -> Option<Vec<i16>>) -> Option<Vec<i16>> {
        match self.hints.replica_identity {
            ReplicaIdentity::Nothing => None,
            ReplicaIdentity::Full => Some(self.visible_columns().map(|it| it.attnum).collect()),
            ReplicaIdentity::Default => self
                .uniques
                .iter()
                .find(|key| key.is_declared_primary())
                .filter(|key| self.timing_of(key).is_none())
                .map(|key| key.columns.clone()),
            ReplicaIdentity::Index(oid) => {
                let key = self.uniques.iter().find(|key| key.oid == oid);
                key.map(|key| key.columns.clone()).or_else(|| index(oid))
            }
        }
    }

    /// Whether its rows are in its partitions.
    pub fn is_declaratively_partitioned(&self) -> bool {
        self.partition_key.as_ref().is_some_and(|key| key.is_declaratively_partitioned)
    }

    /// The primary key.
    pub fn primary_key(&self) -> Option<&UniqueConstraint> {
        self.uniques.iter().find(|u| u.is_primary)
    }

    /// Whether rows that are equal in these columns are in one partition, under these bounds.
    /// Only then can a local index keep the columns unique.
    pub fn keeps_together<'b>(
        &self,
        columns: &[IndexColumn],
        bounds: impl Iterator<Item = &'b Bytes>,
    ) -> bool {
        self.partitioning.routing_columns(bounds).iter().all(|attnum| {
            columns.iter().any(|column| column.attnum == *attnum && column.compares_bytes(self))
        })
    }

    /// Whether an index is unique, or is that of a deferrable key.
    pub fn has_key_in(&self, index: &Index) -> bool {
        index.unique || self.keys().any(|key| key.enforced_by == Enforcement::Index(index.oid))
    }

    /// When a deferrable key is looked at; `None` for one that always holds.
    pub fn timing_of(&self, unique: &UniqueConstraint) -> Option<ConstraintTiming> {
        self.triggers
            .iter()
            .find(|trigger| trigger.is_of_key() && trigger.oid == unique.oid)?
            .constraint
            .filter(|timing| timing.is_deferrable)
    }

    /// Its PRIMARY KEY and UNIQUE constraints.
    pub fn keys(&self) -> impl Iterator<Item = &UniqueConstraint> {
        self.uniques.iter().filter(|unique| !unique.is_exclusion())
    }

    /// Takes away what looks at deferrable keys that are there no more.
    pub fn forget_key_checks(&mut self) {
        let Self { triggers, uniques, .. } = self;
        triggers.retain(|trigger| {
            !trigger.is_of_key() || uniques.iter().any(|unique| unique.oid == trigger.oid)
        });
    }
}

/// What the end of a transaction does to a temporary table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OnCommit {
    DeleteRows,
    Drop,
}
