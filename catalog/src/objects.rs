//! What a schema consists of. Plain values: serialised into the catalog's store and sent to every node.
//!
//! SQL expressions (defaults, checks) are kept as SQL text, as PostgreSQL deparses them; whoever needs one binds it once per catalog
//! version.

use bytes::Bytes;
use common::collations::Collation;
use common::datum::Datum;
use common::ids::{Epoch, GroupId, Oid, PartitionId, RelationId, Timestamp, WorkerId};
use common::types::SqlType;
use partition::key::KeySchema;
use serde::{Deserialize, Serialize};

use crate::partitions::{PartitionBound, PartitionKey};
use crate::temporary::{OnCommit, SchemaOwner};
use crate::triggers::{ConstraintTiming, Trigger};

/// A namespace.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Schema {
    pub oid: Oid,
    pub name: String,
    /// The session whose temporary objects are in it.
    #[serde(default)]
    pub owner: Option<SchemaOwner>,
    #[serde(default = "crate::databases::first")]
    pub database: Oid,
}

/// A column of a table. A column's place in [`Table::columns`] is its place in the stored row, for ever.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Column {
    /// pg_attribute.attnum: its place in [`Table::columns`] plus one.
    pub attnum: i16,
    pub name: String,
    pub ty: SqlType,
    pub not_null: bool,
    /// SQL text of the default.
    pub default: Option<String>,
    /// What the column reads as in rows that were stored before it was added.
    pub missing: Datum,
    pub dropped: bool,
    /// The hidden row id of a table without a primary key: in the row, but in no `*` and under no name.
    pub hidden: bool,
    /// The domain whose conditions its values fulfil.
    #[serde(default)]
    pub domain: Option<Oid>,
    /// Whether the column's value is made for it.
    #[serde(default)]
    pub generated: Option<Generated>,
    /// The collation of its texts, if it is another than the database's.
    #[serde(default)]
    pub collation: Option<Collation>,
    #[serde(default)]
    pub inheritance: Inheritance,
}

impl Column {
    /// What an expression over the row knows of it: its name, type and collation.
    pub fn named(&self) -> (String, SqlType, Option<Collation>) {
        (self.name.clone(), self.ty, self.collation)
    }
}

/// Where a column or a constraint of a table comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Inheritance {
    /// How many of the table's parents have it.
    pub parents: i16,
    /// It was never declared for the table itself: it goes when no parent has it any more.
    pub is_inherited_only: bool,
}

impl Inheritance {
    /// That of something which one parent has.
    pub const FROM_PARENT: Self = Self { parents: 1, is_inherited_only: true };

    /// Whether a parent has it.
    pub fn is_inherited(self) -> bool {
        self.parents > 0
    }
}

/// How a column's value is made when none is given, or always.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Generated {
    /// From the row's other columns, by the expression in [`Column::default`].
    Stored,
    /// By a sequence of its own, which [`Column::default`] asks; a value may be given in its place only by OVERRIDING SYSTEM VALUE.
    IdentityAlways,
    /// By a sequence of its own, unless a value is given.
    IdentityByDefault,
}

impl Generated {
    /// Whether it is an identity column.
    pub fn is_identity(self) -> bool {
        matches!(self, Self::IdentityAlways | Self::IdentityByDefault)
    }
}

/// Where a sequence stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SequencePosition {
    pub last: i64,
    /// Whether `last` was handed out: otherwise it comes next.
    pub is_called: bool,
}

/// When a sequence was begun (again), and where.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SequenceRestart {
    pub generation: u64,
    pub position: SequencePosition,
}

/// The column that a sequence goes with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SequenceOwner {
    pub table: Oid,
    pub attnum: i16,
    /// Whether it is the sequence of an identity column, which has no life of its own.
    pub is_identity: bool,
}

/// A sequence. Where it stands is not here: see [`crate::sequences`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Sequence {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    /// smallint, integer or bigint.
    pub ty: SqlType,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cache: i64,
    pub cycle: bool,
    pub owner: Option<SequenceOwner>,
    /// Rises with each change that values in hand must not outlive.
    pub generation: u64,
    pub restart: SequenceRestart,
}

impl Sequence {
    /// The sequence begun again at a position.
    #[must_use]
    pub fn restarted(mut self, position: SequencePosition) -> Self {
        self.generation += 1;
        self.restart = SequenceRestart { generation: self.generation, position };
        self
    }
}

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
    /// This many for each worker.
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

/// A CHECK constraint.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Check {
    pub oid: Oid,
    pub name: String,
    /// SQL text of the condition.
    pub expression: String,
    /// Rows that were there before it may violate it.
    #[serde(default)]
    pub not_valid: bool,
    /// Tables that inherit from this one do not get it.
    #[serde(default)]
    pub no_inherit: bool,
    #[serde(default)]
    pub inheritance: Inheritance,
}

/// A relation that a view reads, as it was when the view was made: names inside of the view stay what they were.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ViewUse {
    pub relation: Oid,
    pub name: String,
    /// Number and name of each column.
    pub columns: Vec<(i16, String)>,
    /// The columns that the view needs.
    pub needed: Vec<i16>,
}

/// What a view shows.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ViewQuery {
    /// SQL text in which each relation is named by [`Oid::reference`].
    pub text: String,
    pub uses: Vec<ViewUse>,
}

/// A view.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct View {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    /// Name and type of each column.
    pub columns: Vec<(String, SqlType)>,
    pub query: ViewQuery,
    /// Storage parameters as given, such as security_barrier.
    pub options: Vec<(String, String)>,
    /// Whether each column is one of a table's that can be changed through it; empty for a view that cannot be changed through.
    #[serde(default)]
    pub updatable: Vec<bool>,
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// SQL texts of what ALTER VIEW gives its columns for new rows; shorter than the columns where there is none.
    #[serde(default)]
    pub defaults: Vec<Option<String>>,
}

impl View {
    /// The default of a column, by its place.
    pub fn default_of(&self, at: usize) -> Option<&String> {
        self.defaults.get(at).and_then(Option::as_ref)
    }
}

/// COMMENT ON an object, or a column of it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Comment {
    pub object: Oid,
    /// The column; 0 for the object itself.
    pub attnum: i16,
    pub text: String,
}

/// A PRIMARY KEY or UNIQUE constraint.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct UniqueConstraint {
    pub oid: Oid,
    pub name: String,
    pub is_primary: bool,
    /// The columns, by attnum.
    pub columns: Vec<i16>,
    pub enforced_by: Enforcement,
}

/// What makes a unique constraint hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Enforcement {
    /// The table's own key is exactly these columns.
    TableKey,
    /// This index: local when it contains the partition columns, otherwise global and synchronous.
    Index(Oid),
}

/// What happens to the rows that reference a row which is deleted, or whose referenced columns change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReferentialAction {
    /// It is refused at the end of the statement, or of the transaction.
    NoAction,
    /// It is refused at once.
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// A FOREIGN KEY constraint, kept with the referencing table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ForeignKey {
    pub oid: Oid,
    pub name: String,
    /// The referencing columns, by attnum.
    pub columns: Vec<i16>,
    /// The referenced table, which may be the same.
    pub referenced: Oid,
    /// The column of it that each of `columns` references, by attnum.
    pub referenced_columns: Vec<i16>,
    /// What makes the referenced columns unique: the constraint when that is the table's own key, otherwise the index.
    pub unique: Oid,
    /// MATCH FULL; otherwise MATCH SIMPLE.
    pub is_full: bool,
    pub on_delete: ReferentialAction,
    pub on_update: ReferentialAction,
    /// The columns that ON DELETE SET NULL or SET DEFAULT sets, by attnum; all when there is none.
    pub set_columns: Vec<i16>,
    pub is_deferrable: bool,
    pub initially_deferred: bool,
    /// Whether rows that were there before it are known to fulfil it.
    pub is_validated: bool,
    /// DISABLE TRIGGER ALL on the referencing table: its new rows are not checked.
    #[serde(default)]
    pub is_check_disabled: bool,
    /// DISABLE TRIGGER ALL on the referenced table: changes of its rows are neither refused nor cascaded.
    #[serde(default)]
    pub is_action_disabled: bool,
}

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
    /// By what its rows are dealt out to partitions, if PARTITION BY says no more than that.
    #[serde(default)]
    pub partition_key: Option<PartitionKey>,
    /// Of a partition of its only parent.
    #[serde(default)]
    pub partition_bound: Option<PartitionBound>,
}

/// The query of a materialized view.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Materialized {
    pub query: ViewQuery,
    /// Whether the view has the rows that the query once had.
    pub is_populated: bool,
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
        let columns = self.visible_columns().map(|column| (column.name.clone(), column.ty)).collect();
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
        })
    }

    /// Whether its rows are in its partitions.
    pub fn is_divided(&self) -> bool {
        self.partition_key.as_ref().is_some_and(|key| key.is_divided)
    }

    /// The primary key.
    pub fn primary_key(&self) -> Option<&UniqueConstraint> {
        self.uniques.iter().find(|u| u.is_primary)
    }

    /// When a deferrable key is looked at; `None` for one that always holds.
    pub fn timing_of(&self, unique: &UniqueConstraint) -> Option<ConstraintTiming> {
        self.triggers.iter().find(|trigger| trigger.is_of_key() && trigger.oid == unique.oid)?.constraint
    }

    /// Takes away what looks at deferrable keys that are there no more.
    pub fn forget_key_checks(&mut self) {
        let Self { triggers, uniques, .. } = self;
        triggers.retain(|trigger| !trigger.is_of_key() || uniques.iter().any(|unique| unique.oid == trigger.oid));
    }
}

/// When an index learns of a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Maintenance {
    /// In the transaction that changes the row.
    Sync,
    /// From the log, after the commit.
    Async,
}

/// Where an index lives.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum IndexScope {
    /// Cut as its table is: each partition indexes its own rows. An entry's key is
    /// `partition id (u64 BE) ++ indexed columns ++ table key`; a unique one has no table key (it is in the value).
    Local,
    /// Partitioned by the indexed columns. An entry's key is `indexed columns ++ table key`; a unique one's is the indexed columns alone
    /// unless one of them is NULL.
    Global { partitioning: Partitioning, maintenance: Maintenance },
}

/// Something that is computed of a table's row, by those who cannot bind SQL too.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RowComputation {
    /// Of an expression: what PostgreSQL calls the index's column.
    pub name: String,
    /// SQL text.
    pub text: String,
    pub ty: SqlType,
    /// The same over the stored row, bound: see `query::stored_expression`.
    pub code: Bytes,
}

/// One indexed column, or expression.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct IndexColumn {
    /// 0 for an expression.
    pub attnum: i16,
    pub descending: bool,
    pub nulls_first: bool,
    #[serde(default)]
    pub expression: Option<RowComputation>,
    /// The operator class as it was named, which changes nothing.
    #[serde(default)]
    pub operator_class: Option<String>,
    /// The collation as it was named. The entries are in the order of code points in any case.
    #[serde(default)]
    pub collation: Option<Collation>,
}

impl IndexColumn {
    /// A column in ascending order.
    pub fn plain(attnum: i16) -> Self {
        Self { attnum, descending: false, nulls_first: false, expression: None, operator_class: None, collation: None }
    }
}

/// Whether an index may be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IndexState {
    /// Maintained, not complete yet.
    Building,
    Ready,
}

/// An index. The value of an entry is a row of this shape: the table key (bytea), then the `include` columns.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Index {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub table: Oid,
    pub storage: RelationId,
    pub columns: Vec<IndexColumn>,
    pub include: Vec<i16>,
    /// How the indexed columns are encoded (without table key); never hashed for a local index.
    pub key: KeySchema,
    pub unique: bool,
    pub scope: IndexScope,
    pub state: IndexState,
    /// Storage parameters as given.
    pub options: Vec<(String, String)>,
    /// The condition on the rows that it has.
    #[serde(default)]
    pub predicate: Option<RowComputation>,
    /// Whether NULLs are equal in a unique index.
    #[serde(default)]
    pub nulls_not_distinct: bool,
    /// The access method as it was named, unless it is btree.
    #[serde(default)]
    pub method: Option<String>,
}

impl Index {
    /// Whether rows have entries in it. The indexes of gin, gist and spgist, which look into values, are kept as definitions alone: nothing is found
    /// through them.
    pub fn has_entries(&self) -> bool {
        Self::has_entries_by(self.method.as_deref())
    }

    /// The same for an access method.
    pub fn has_entries_by(method: Option<&str>) -> bool {
        !matches!(method, Some("gin" | "gist" | "spgist"))
    }

    /// Whether its entries follow from the log, some time after the commit.
    pub fn is_asynchronous(&self) -> bool {
        matches!(self.scope, IndexScope::Global { maintenance: Maintenance::Async, .. })
    }

    /// What it computes of rows, its condition included.
    pub fn computations(&self) -> impl Iterator<Item = &RowComputation> {
        self.columns.iter().filter_map(|column| column.expression.as_ref()).chain(&self.predicate)
    }
}

/// One partition: the half-open range from its own lower bound to the next one's.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Partition {
    pub id: PartitionId,
    /// Encoded key; empty for the first partition.
    pub lower: Bytes,
    pub epoch: Epoch,
    pub worker: WorkerId,
    /// The worker's group that holds it.
    pub group: GroupId,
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

/// A worker as the catalog knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Worker {
    pub id: WorkerId,
    /// Where its rpc server listens; changes when it comes back elsewhere.
    pub address: String,
    pub state: WorkerState,
    pub groups: u32,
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
