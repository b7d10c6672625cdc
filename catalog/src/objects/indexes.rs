//! Local and global indexes, and the format of their entries.

use bytes::Bytes;
use common::collations::{COLLATOR_VERSION, Collation, has_loose_field};
use common::definitions::Stored;
use common::ids::{Oid, RelationId};
use common::types::SqlType;
use partition::key::KeySchema;
use serde::{Deserialize, Serialize};

use crate::objects::Partitioning;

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
    /// Partitioned as its table is: each partition indexes its own rows. An entry's key is
    /// `partition id (u64 BE) ++ indexed columns ++ table key`; a unique one has no table key (it
    /// is in the value).
    Local,
    /// Partitioned by the indexed columns. An entry's key is `indexed columns ++ table key`; a
    /// unique one's is the indexed columns alone unless one of them is NULL.
    Global { partitioning: Partitioning, maintenance: Maintenance },
}

/// Something that is computed of a table's row, by those who cannot bind SQL too.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RowComputation {
    /// Of an expression: what PostgreSQL calls the index's column.
    pub name: String,
    #[serde(rename = "text")]
    pub definition: Stored,
    pub ty: SqlType,
    /// The same over the stored row, compiled: see `batch::stored_expression`.
    pub code: Bytes,
    /// It calls user-defined functions, which only a coordinator can run. `code` then only names
    /// the columns that it reads.
    #[serde(default)]
    pub calls_routines: bool,
}

impl RowComputation {
    /// The first byte of `code` from format 14 on. No protobuf message begins with it.
    pub const CODE_MARK: u8 = 0;

    /// Whether its code is the protobuf of earlier formats.
    pub fn has_old_code(&self) -> bool {
        self.code.first() != Some(&Self::CODE_MARK)
    }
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
    /// The operator class as it was named.
    #[serde(default)]
    pub operator_class: Option<String>,
    /// The collation as it was named.
    #[serde(default)]
    pub collation: Option<Collation>,
    /// The collation whose sort keys the entries have in place of the values: the same bytes for
    /// each class of equal values. Otherwise texts are in the order of code points.
    #[serde(default)]
    pub classes: Option<Collation>,
    /// The [`COLLATOR_VERSION`] of those sort keys.
    #[serde(default = "first_collator_version")]
    pub collator_version: u32,
    /// The parameters of the operator class as given. They have no effect.
    #[serde(default)]
    pub class_parameters: Vec<(String, String)>,
}

fn first_collator_version() -> u32 {
    1
}

impl IndexColumn {
    /// The type of its values.
    pub fn ty(&self, table: &super::Table) -> SqlType {
        let of_table = || table.column(self.attnum).map(|column| column.ty);
        self.expression
            .as_ref()
            .map(|expression| expression.ty)
            .or_else(of_table)
            .unwrap_or(common::types::Scalar::Unknown.into())
    }

    /// The type of what keys have of its values.
    pub fn key_type(&self, table: &super::Table) -> SqlType {
        if self.classes.is_some() { common::types::Scalar::Bytea.into() } else { self.ty(table) }
    }

    /// The collation that it names, or else that of the table's column.
    pub fn collation_in(&self, table: &super::Table) -> Option<Collation> {
        self.collation.or_else(|| table.column(self.attnum)?.collation)
    }

    /// Whether equal values of a plain column are equal in the table's key too.
    pub fn compares_bytes(&self, table: &super::Table) -> bool {
        self.collation_in(table).is_none_or(|collation| collation.definition().compares_bytes())
            && !has_loose_field(self.ty(table))
    }

    /// A column in ascending order.
    pub fn plain(attnum: i16) -> Self {
        Self {
            attnum,
            descending: false,
            nulls_first: false,
            expression: None,
            operator_class: None,
            class_parameters: Vec::new(),
            collation: None,
            classes: None,
            collator_version: COLLATOR_VERSION,
        }
    }
}

/// Whether an index may be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IndexState {
    /// Maintained, not complete yet.
    Building,
    Ready,
}

/// An index. The value of an entry is a row of this shape: the table key (bytea), then the
/// `include` columns, then the indexed values if it is unique and its keys have classes.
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
    /// What the last check has found wrong with these entries.
    #[serde(default)]
    pub damage: Option<Damage>,
    /// It has the entries of a B-tree whatever its method: that of an exclusion constraint with an
    /// equality.
    #[serde(default)]
    pub is_ordered: bool,
}

/// How an index differs from its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Damage {
    /// The key space that was checked: an index that is rebuilt has another one.
    pub storage: RelationId,
    pub missing: u64,
    pub surplus: u64,
}

impl Index {
    /// Whether each row has an entry of its values. The methods that look into values have entries
    /// of tokens or none. Workers cannot run user-defined functions, so a local index that calls
    /// one has no entries.
    pub fn has_entries(&self) -> bool {
        (self.is_ordered || Self::has_entries_by(self.method.as_deref()))
            && (self.scope != IndexScope::Local || !self.calls_routines())
    }

    /// Whether keys have [classes](IndexColumn::classes) of some values.
    pub fn has_classes(&self) -> bool {
        self.columns.iter().any(|column| column.classes.is_some())
    }

    /// Whether its sort keys may differ from those that this build computes.
    pub fn has_other_collator(&self) -> bool {
        self.columns.iter().any(|c| c.classes.is_some() && c.collator_version != COLLATOR_VERSION)
    }

    /// Whether any node can compute the entry of a row, and find the row by it.
    pub fn is_searchable(&self) -> bool {
        self.has_entries() && !self.calls_routines() && !self.has_other_collator()
    }

    /// Whether it computes something with user-defined functions.
    pub fn calls_routines(&self) -> bool {
        self.computations().any(|computation| computation.calls_routines)
    }

    /// Whether an access method has an entry of each row's values.
    pub fn has_entries_by(method: Option<&str>) -> bool {
        !matches!(method, Some("gin" | "gist" | "spgist" | "bloom" | "hnsw" | "ivfflat"))
    }

    /// Whether it finds the nearest vectors. Its key space has the links of graphs, and no entries.
    pub fn is_vector(&self) -> bool {
        matches!(self.method.as_deref(), Some("hnsw" | "ivfflat"))
    }

    /// Whether its entries follow from the log, some time after the commit.
    pub fn is_asynchronous(&self) -> bool {
        matches!(self.scope, IndexScope::Global { maintenance: Maintenance::Async, .. })
    }

    /// What is known to be wrong with its entries.
    pub fn known_damage(&self) -> Option<Damage> {
        self.damage.filter(|damage| damage.storage == self.storage)
    }

    /// What it computes of rows, its condition included.
    pub fn computations(&self) -> impl Iterator<Item = &RowComputation> {
        self.columns.iter().filter_map(|column| column.expression.as_ref()).chain(&self.predicate)
    }

    /// The same, to be changed.
    pub fn computations_mut(&mut self) -> impl Iterator<Item = &mut RowComputation> {
        self.columns.iter_mut().flat_map(|column| &mut column.expression).chain(&mut self.predicate)
    }
}
