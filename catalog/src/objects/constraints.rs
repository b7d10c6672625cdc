//! Table constraints: CHECK, PRIMARY KEY, UNIQUE and FOREIGN KEY.

use common::definitions::Stored;
use common::ids::Oid;
use serde::{Deserialize, Serialize};

use crate::objects::Inheritance;

/// A CHECK constraint.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Check {
    pub oid: Oid,
    pub name: String,
    pub expression: Stored,
    /// Rows that were there before it may violate it.
    #[serde(default)]
    pub not_valid: bool,
    /// Tables that inherit from this one do not get it.
    #[serde(default)]
    pub no_inherit: bool,
    #[serde(default)]
    pub inheritance: Inheritance,
    /// NOT ENFORCED: no row is checked. It is then also `not_valid`.
    #[serde(default)]
    pub not_enforced: bool,
    /// It is a NOT NULL constraint that was added as NOT VALID. Validation moves it to the column.
    #[serde(default)]
    pub is_not_null: bool,
}

/// A PRIMARY KEY, UNIQUE or EXCLUDE constraint.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct UniqueConstraint {
    pub oid: Oid,
    pub name: String,
    pub is_primary: bool,
    /// The columns, by attnum.
    pub columns: Vec<i16>,
    pub enforced_by: Enforcement,
    /// Of an exclusion constraint: for each column of its index, the operator by which two rows
    /// conflict.
    #[serde(default)]
    pub operators: Vec<String>,
    /// Of an exclusion constraint that was declared as a key with WITHOUT OVERLAPS.
    #[serde(default)]
    pub temporal: Option<TemporalKey>,
    /// The columns of INCLUDE, while the table's own key enforces it. An index has its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub include: Vec<i16>,
}

/// A key whose last column is a range, which is never empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TemporalKey {
    Primary,
    Unique,
}

impl UniqueConstraint {
    /// Whether it was declared as the PRIMARY KEY.
    pub fn is_declared_primary(&self) -> bool {
        self.is_primary || self.temporal == Some(TemporalKey::Primary)
    }

    /// Whether it is an EXCLUDE constraint.
    pub fn is_exclusion(&self) -> bool {
        !self.operators.is_empty()
    }
}

/// What makes a unique constraint hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Enforcement {
    /// The table's own key is exactly these columns.
    TableKey,
    /// This index: local when it contains the partition columns, otherwise global and synchronous.
    Index(Oid),
}

/// What happens to the rows that reference a row which is deleted, or whose referenced columns
/// change.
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
    /// What makes the referenced columns unique: the constraint when that is the table's own key,
    /// otherwise the index.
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
    /// DISABLE TRIGGER ALL on the referenced table: changes of its rows are neither refused nor
    /// cascaded.
    #[serde(default)]
    pub is_action_disabled: bool,
    /// NOT ENFORCED: it has no checks and no actions, and is not validated.
    #[serde(default)]
    pub not_enforced: bool,
    /// PERIOD: the last column is a range, which the referenced rows must cover together.
    #[serde(default)]
    pub has_period: bool,
}
