//! The workers and coordinators of the cluster.

use common::ids::WorkerId;
use serde::{Deserialize, Serialize};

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
