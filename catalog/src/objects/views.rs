//! Views and materialized views.

pub mod rules;

use common::collations::Collation;
use common::definitions::Stored;
use common::ids::Oid;
use common::types::SqlType;
use serde::{Deserialize, Serialize};

use crate::objects::triggers::Trigger;

/// A relation that a view reads, as it was when the view was made: names inside of the view stay
/// what they were.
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
    #[serde(rename = "text")]
    pub definition: Stored,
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
    /// Whether each column is one of a table's that can be changed through it; empty for a view
    /// that cannot be changed through.
    #[serde(default)]
    pub updatable: Vec<bool>,
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// What ALTER VIEW gives its columns for new rows; shorter than the columns where
    /// there is none.
    #[serde(default)]
    pub defaults: Vec<Option<Stored>>,
    /// The collation of each column. It is empty if all have the database's, and for a view that
    /// was defined before format 15.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<Option<Collation>>,
}

impl View {
    /// The collation of a column by its position, if it is another than the database's.
    pub fn collation_of(&self, at: usize) -> Option<Collation> {
        self.collations.get(at).copied().flatten()
    }

    /// The default of a column, by its position.
    pub fn default_of(&self, at: usize) -> Option<&Stored> {
        self.defaults.get(at).and_then(Option::as_ref)
    }
}

/// The query of a materialized view.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Materialized {
    pub query: ViewQuery,
    /// Whether the view has the rows that the query once had.
    pub is_populated: bool,
}
