//! What a coordinator asks of the keeper of advisory locks.
//!
//! A coordinator knows which locks its sessions hold, and the keeper follows it. Requests can be
//! lost, late or repeated, so a coordinator numbers them, and the keeper lets none undo what a
//! later one has locked. Each second the coordinator [reports](AdvisoryCall::Report) all its locks.
//! That renews their lease, releases those that a lost or late request has left, and tells a holder
//! that its lock is gone.

use serde::{Deserialize, Serialize};

use crate::coordinator_api::SessionLock;
use crate::locks::{AdvisoryKey, LockMode, LockWait};

/// A call, and who makes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AdvisoryRequest {
    /// The coordinator's name.
    pub coordinator: String,
    /// Where the next keeper can collect its locks; empty if it shares the keeper's process.
    pub address: String,
    /// Above those of the coordinator's earlier requests.
    pub serial: u64,
    pub call: AdvisoryCall,
}

/// What is asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum AdvisoryCall {
    /// Locks a key for the session that `wait` names. A wait that reaches its limit is an error.
    Lock { key: AdvisoryKey, mode: LockMode, wait: LockWait },
    /// Leaves a session nothing but `keep` of a lock.
    Unlock { session: i32, key: AdvisoryKey, keep: Option<LockMode> },
    /// These sessions live. They have no locks but those that are `held`, and those that they
    /// have `requested` without an answer yet.
    Report { sessions: Vec<i32>, held: Vec<SessionLock>, requested: Vec<(i32, AdvisoryKey)> },
}

/// The keeper's answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdvisoryReply {
    Done,
    /// A lock that is not waited for has another holder.
    Taken,
    /// The reported locks that the keeper does not have.
    Missing(Vec<SessionLock>),
}
