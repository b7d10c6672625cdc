//! The columns of a table.

use common::collations::Collation;
use common::datum::Datum;
use common::definitions::Stored;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use serde::{Deserialize, Serialize};

/// A column of a table. A column's position in [`super::Table::columns`] is its position in the
/// stored row, for ever.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Column {
    /// pg_attribute.attnum: its position in [`super::Table::columns`] plus one.
    pub attnum: i16,
    pub name: String,
    pub ty: SqlType,
    pub not_null: bool,
    pub default: Option<Stored>,
    /// What the column reads as in rows that were stored before it was added.
    pub missing: Datum,
    pub dropped: bool,
    /// The hidden row id of a table without a primary key: in the row, but in no `*` and under no
    /// name.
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
    /// A generated column that was declared VIRTUAL. Its values are stored all the same.
    #[serde(default)]
    pub is_virtual: bool,
    /// The name that was given to its NOT NULL constraint.
    #[serde(default)]
    pub not_null_name: Option<String>,
}

impl Column {
    /// A nullable column without a default.
    pub fn new(attnum: i16, name: impl Into<String>, ty: SqlType) -> Self {
        Self {
            attnum,
            name: name.into(),
            ty,
            not_null: false,
            default: None,
            missing: Datum::Null,
            dropped: false,
            hidden: false,
            domain: None,
            generated: None,
            collation: None,
            inheritance: Inheritance::default(),
            is_virtual: false,
            not_null_name: None,
        }
    }

    /// Whether its values may identify something, so that a layout may take it as a key.
    pub fn may_identify(&self) -> bool {
        use Scalar::{Bpchar, Citext, Date, Int2, Int4, Int8, Text, Uuid, Varchar};
        matches!(
            self.ty.scalar,
            Int2 | Int4 | Int8 | Uuid | Text | Varchar | Bpchar | Citext | Date
        ) && !(self.ty.is_array || self.dropped || self.hidden)
            && self.collation.is_none_or(|collation| collation.definition().compares_bytes())
    }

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
    /// By a sequence of its own, which [`Column::default`] asks; a value may be given instead
    /// only by OVERRIDING SYSTEM VALUE.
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
