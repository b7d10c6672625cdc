//! How PostgreSQL would store a table. This has no effect, and is kept so that the catalog and
//! dumps show what the table was given.

use common::definitions::Stored;
use common::ids::Oid;
use serde::{Deserialize, Serialize};

/// Those of a table. Indexes are named by their oids in `pg_class`, and may have been dropped.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct StorageHints {
    pub is_unlogged: bool,
    pub replica_identity: ReplicaIdentity,
    pub clustered_on: Option<Oid>,
    pub columns: Vec<ColumnHints>,
    /// How often its rows have changed in a way that incremental views do not find in the stream:
    /// it was detached from a partitioned table, or rewritten with new values.
    #[serde(default, rename = "detachments")]
    pub unnoted_changes: u32,
    /// What the parameter `expire_at` means. Formats 10 to 13 have only its text.
    #[serde(default)]
    pub expiry: Option<Stored>,
}

/// REPLICA IDENTITY.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplicaIdentity {
    #[default]
    Default,
    Nothing,
    Full,
    Index(Oid),
}

/// Those of a column, as `pg_attribute` has them; `None` for the default.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct ColumnHints {
    pub attnum: i16,
    pub statistics: Option<i32>,
    pub storage: Option<char>,
    pub compression: Option<char>,
    pub options: Vec<(String, String)>,
}

impl StorageHints {
    /// Makes the incremental views over the table rebuild themselves.
    pub fn count_unnoted_change(&mut self) {
        self.unnoted_changes = self.unnoted_changes.wrapping_add(1);
    }

    /// Those of a column, which are added if it has none.
    pub fn column_mut(&mut self, attnum: i16) -> &mut ColumnHints {
        let at =
            self.columns.iter().position(|hints| hints.attnum == attnum).unwrap_or_else(|| {
                self.columns.push(ColumnHints { attnum, ..ColumnHints::default() });
                self.columns.len() - 1
            });
        &mut self.columns[at]
    }
}
