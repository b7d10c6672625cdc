//! Subscriptions to the publications of a PostgreSQL server.
//!
//! How far one has come is not in the catalog. It is in a table of its own, so that it commits with
//! the rows, and moves, fails over and is backed up with them.

use common::ids::Oid;
use serde::{Deserialize, Serialize};

/// The only table of [`Subscription::schema`].
pub const PROGRESS: &str = "progress";
/// Its columns. The row of the entry 0 has the position up to which changes were applied (0 before
/// the first start), the applying session, when the last applied transaction committed at the
/// publisher, when the row was stored, and the last error. The row of a
/// [`SubscribedTable::entry`] has the position as of which that table was copied.
pub const PROGRESS_COLUMNS: &str = "(entry int8 PRIMARY KEY, lsn int8 NOT NULL, pid int4, \
                                    committed timestamptz, stored timestamptz, error text)";

/// A subscription. Positions are those of the publisher's log.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Subscription {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    /// It may contain a password.
    pub connection: String,
    pub publications: Vec<String>,
    pub slot: Option<String>,
    pub is_enabled: bool,
    pub disables_on_error: bool,
    /// The transaction whose commit begins here is left out.
    pub skip: Option<u64>,
    /// No transaction is applied whose commit begins here or later.
    pub stop_at: Option<u64>,
    /// These three have no effect.
    pub is_binary: bool,
    pub is_streaming: bool,
    pub synchronous_commit: String,
    pub tables: Vec<SubscribedTable>,
}

/// A table that gets the changes of the published one with its name. It may have been dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SubscribedTable {
    pub table: Oid,
    /// If its rows are copied first: a number that is new each time that the table is added.
    pub entry: Option<u64>,
}

impl Subscription {
    /// The name of its schema, which has the prefix that dumps leave out.
    pub fn schema(&self) -> String {
        format!("pg_subscription_{}", self.oid.0)
    }
}

impl std::fmt::Debug for Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subscription").field("name", &self.name).finish_non_exhaustive()
    }
}
