//! The maintenance API of a group's leader: it reports load, checks indexes,
//! reads rows for backups, and waits for old transactions.

use bytes::Bytes;
use common::ids::GroupId;
use common::ids::{CatalogVersion, Oid, PartitionId, RelationId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::build_api::{CopyRows, Delivery, Receipt};
use crate::reads::Span;
use crate::stream_api::{StreamReply, StreamRequest};
use crate::worker_api::{PartitionRef, ReadContext};

/// One call, since protocol 4. Each can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MaintenanceRequest {
    /// The sample of the last seconds' requests.
    Load,
    /// Returns when no leader of the group will serve an older version any more.
    Learn { version: CatalogVersion },
    /// A reader waits for the asynchronous index with that key space: its feed should not pause.
    Hurry {
        storage: RelationId,
        /// The group that needs the watermark; all of them before protocol 9.
        #[serde(default)]
        owner: Option<GroupId>,
    },
    /// Waits for the transactions that have written the relation, or locked rows of it, without
    /// knowing that version.
    AwaitUsers { version: CatalogVersion, relation: RelationId },
    /// Whether a partition may have changed between a snapshot and the reader's.
    HasChanged {
        context: ReadContext,
        relation: RelationId,
        partition: PartitionRef,
        since: Timestamp,
    },
    /// Compares some rows of a table's partition, or some entries of an index's, with the other
    /// side.
    Verify(VerifyRequest),
    /// Reads versions for a backup. Since protocol 5.
    Export { version: CatalogVersion, partition: PartitionRef, wanted: Versions },
    /// Hands over how many rows scans have read since the last such call. Since protocol 5.
    TakeScanned,
    /// About that share of a table's rows here, from all over it, in no more than so many bytes.
    /// Since protocol 5.
    Sample { relation: RelationId, share: f64, bytes_max: u32 },
    /// Where the retained part of the group's log begins and ends. Since protocol 6.
    LogExtent,
    /// The entries of an asynchronous index that this group's feed may not have delivered, and a
    /// snapshot may see. Since protocol 12.
    Undelivered { version: CatalogVersion, storage: RelationId, at: Timestamp, spans: Vec<Span> },
    /// Since protocol 12.
    Stream(StreamRequest),
    /// The graphs of vector indexes, with those of that version. Since protocol 15.
    Graphs { version: CatalogVersion },
    /// Keys that divide some ranges of a table into up to so many parts of one size, as far as its
    /// files show. Since protocol 17.
    Divide { relation: RelationId, ranges: Vec<(PartitionRef, Bytes, Option<Bytes>)>, parts: u32 },
    /// Since protocol 17.
    CopyRows(CopyRows),
    /// From another group. Since protocol 17.
    Deliver(Delivery),
}

/// The answer to an [`MaintenanceRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MaintenanceReply {
    Done,
    Load(Vec<LoadSample>),
    HasChanged(bool),
    /// `next`: where the partition goes on.
    Verified {
        faults: Vec<IndexFault>,
        bytes: u64,
        next: Option<Bytes>,
    },
    Exported(Exported),
    /// By key space, and by whether whole partitions were read.
    Scanned(Vec<((RelationId, bool), u64)>),
    Sample(Vec<Bytes>),
    /// In bytes since the group was created.
    LogExtent(std::ops::Range<u64>),
    /// Keys and values; `None` if the group cannot tell, and the reader must wait for the index.
    Undelivered(Option<Vec<(Bytes, Bytes)>>),
    Stream(StreamReply),
    Graphs(Vec<GraphStatus>),
    /// In ascending order.
    Divided(Vec<Bytes>),
    CopiedRows(u64),
    Delivered(Receipt),
}

/// The graph of a vector index in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraphStatus {
    pub index: RelationId,
    pub partition: PartitionId,
    pub phase: GraphPhase,
    pub rows: u64,
    /// Committed rows that it does not have yet.
    pub pending: u64,
    pub bytes: u64,
}

/// A partition is scanned unless its graph is ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GraphPhase {
    #[default]
    Building,
    Ready,
    NoMemory,
    Failed,
}

/// The committed versions of some keys that a backup wants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Versions {
    pub relation: RelationId,
    pub lo: Bytes,
    pub hi: Option<Bytes>,
    /// Those after this timestamp and up to `to`.
    pub from: Timestamp,
    pub to: Timestamp,
    /// And the rows that a snapshot at `from` sees.
    pub with_base: bool,
}

/// The first of the [`Versions`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Exported {
    /// The body of a log frame, as in a handover: one record for each version, in the order of keys
    /// and then of time. It has all versions of its keys.
    pub frame: Bytes,
    /// The bytes that were looked at for it.
    pub scanned: u64,
    /// Where the rest begins.
    pub next: Option<Bytes>,
    /// The group is busy. Since protocol 9.
    #[serde(default)]
    pub has_clients: bool,
}

/// One request that was sampled.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoadSample {
    pub relation: RelationId,
    pub partition: PartitionId,
    /// One of its keys, or the beginning that all its keys share.
    pub key: Bytes,
    pub is_write: bool,
    /// Whether it adds a row.
    #[serde(default)]
    pub is_insert: bool,
    /// The rows or ranges a second that it stands for.
    pub rate: f64,
}

/// One piece of the check of an index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VerifyRequest {
    pub version: CatalogVersion,
    pub at: Timestamp,
    pub index: Oid,
    /// Whether it reads entries and looks their rows up, or the other way round.
    pub reads_entries: bool,
    pub partition: PartitionRef,
    /// `None`: from the partition's first key.
    pub from: Option<Bytes>,
}

/// A difference between an index and its table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexFault {
    /// Whether the entry is one too many; otherwise it is missing.
    pub is_surplus: bool,
    /// Without the partition prefix of a local index.
    pub entry: Bytes,
    /// The table key of the row that should have the entry, or that it names.
    pub row: Bytes,
}
