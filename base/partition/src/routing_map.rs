//! What a partition-aware client keeps of a table: how its keys are made, and which node serves
//! each range of them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::key::KeySchema;

/// The result of `partita.routing_map`, which is this in MessagePack with named fields.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RoutingMap {
    pub key: KeySchema,
    /// So many first columns of the key are the partition columns.
    pub columns: usize,
    /// The lower bound of each partition, in key order.
    pub lowers: Vec<Bytes>,
    /// For each partition, where its leader's node serves clients, if it has a leader and that
    /// does.
    pub addresses: Vec<Option<String>>,
}
