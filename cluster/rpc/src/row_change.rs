//! The messages of an UPDATE or DELETE by key that the row's owner runs and commits in one call.

use bytes::Bytes;
use common::ids::Timestamp;
use serde::{Deserialize, Serialize};

use crate::worker_api::{LockRequest, LockedRow};

/// All that a transaction does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeRequest {
    /// Of one key.
    pub lock: LockRequest,
    /// The same for each execution of a statement; `batch::row_program` owns its form.
    pub program: Bytes,
    /// The program's arguments, as a row.
    pub arguments: Bytes,
    /// Whether the answer has the new row, or the deleted one.
    pub returns_row: bool,
}

/// The answer to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeResponse {
    Committed {
        at: Timestamp,
        row: Option<Bytes>,
    },
    /// The call has only locked the row: it is missing or does not match, or the change fails or
    /// takes long. The coordinator goes on from here, and words any error.
    Locked(LockedRow),
}
