//! What the catalog keeps for backups and restores. See [`crate::backup`].

use bytes::Bytes;
use common::ids::{CatalogVersion, RelationId, Timestamp};
use serde::{Deserialize, Serialize};

/// Keeps all versions of rows, and the catalog's history, from a backup's moment on: for that
/// backup, and then for the next incremental one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hold {
    pub name: String,
    /// Where the backup is, for operators.
    pub location: String,
    /// The version that made it, and when that was made.
    pub version: CatalogVersion,
    pub at: Timestamp,
    /// In microseconds since 1970 UTC.
    pub expires: i64,
}

/// A restore that has brought its objects, and not yet all their rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Restore {
    /// Of the backup and the moment.
    pub name: String,
    /// Rows come in the order of key spaces and keys; all before this position have come.
    pub reached: (RelationId, Bytes),
}
