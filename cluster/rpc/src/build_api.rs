//! The messages with which groups fill a new key space from their rows: a synchronous global index,
//! or the copy of a table. All are since protocol 17.

use bytes::Bytes;
use common::ids::{CatalogVersion, PartitionId, RelationId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::locks::LockWait;
use crate::worker_api::PartitionRef;

/// Has a group copy its rows of a table into one that an open transaction has created, without
/// entries for the indexes of that. The answer is the number of rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyRows {
    pub version: CatalogVersion,
    pub from: RelationId,
    /// The partitions that the sender expects the group to own.
    pub partitions: Vec<PartitionId>,
    pub to: RelationId,
    /// An encoded `batch::row_conversion::RowConversion`. Without one, keys and rows stay as they
    /// are. With one, a key that comes twice is an error, also if a failover repeats the call.
    pub conversion: Option<Bytes>,
    /// The version of the new rows. Every snapshot of the transaction must see it.
    pub at: Timestamp,
}

/// Entries for one partition of a key space that is being filled, in the order of their keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Delivery {
    pub version: CatalogVersion,
    pub relation: RelationId,
    pub partition: PartitionRef,
    /// Their rows were read with all commits up to this time. It is `None` if an open transaction
    /// has created the key space, so that it has no other writer.
    pub read_since: Option<Timestamp>,
    /// How to wait for a writer that has locked the first key. No other key is waited for.
    pub wait: Option<LockWait>,
    pub entries: Vec<DeliveredEntry>,
}

/// An index entry, or a row of a copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeliveredEntry {
    pub key: Bytes,
    pub value: Bytes,
    /// The version of its row, which it keeps in a key space without other writers.
    pub version: Timestamp,
    /// Whether another row may not have the same key.
    pub is_unique: bool,
}

/// The answer to a [`Delivery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    /// The entries are durable, apart from those at these positions. Writers have touched their
    /// keys, so their rows must be read again.
    Taken { contested: Vec<u32> },
    /// Nothing is written, because a unique key is that of another row.
    Duplicate,
}
