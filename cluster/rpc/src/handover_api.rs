//! The handover API of a group's leader, used when partitions move, split or merge.
//! `catalog::rebalance` explains the protocol.
//!
//! A handover is named by the catalog version that began it, and so is each attempt at its switch.
//! Everything else about it stands in the catalog.

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, PartitionId, RelationId, Timestamp};
use serde::{Deserialize, Serialize};

/// One call. Each can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HandoverRequest {
    /// To the source: begins to follow its log for the handover.
    Begin { handover: CatalogVersion },
    /// To the source: sends the target about so many bytes more.
    Copy { handover: CatalogVersion, bytes_max: u32 },
    /// To the source: holds new transactions back, waits at most `patience_ms` for those that use
    /// the partitions, and sends the rest. With `evicts` it aborts them instead.
    Seal { handover: CatalogVersion, attempt: CatalogVersion, patience_ms: u32, evicts: bool },
    /// From the source to the target: the body of a log frame with committed versions.
    Import { handover: CatalogVersion, frame: Bytes },
    /// From the source to the target, after the last import: gets ready to take over in that
    /// attempt.
    Accept { handover: CatalogVersion, attempt: CatalogVersion, marks: Vec<FeedMark> },
    /// Removes the rows of the retired partitions that have expired in that version.
    Clean { version: CatalogVersion },
    /// Finds keys of a partition, in order and from the first, with about the same number of bytes
    /// between each two.
    Sample { version: CatalogVersion, relation: RelationId, partition: PartitionId },
    /// Reports which partitions were in use lately.
    Activity,
}

/// The answer to a [`HandoverRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum HandoverReply {
    Done,
    /// `is_caught_up`: little is left but what open transactions have written.
    Copied {
        bytes: u64,
        is_caught_up: bool,
        /// The source has served clients in the last moment.
        #[serde(default)]
        has_clients: bool,
    },
    /// A transaction goes on using the partitions. Nobody was held back, and the attempt is still
    /// good.
    InUse,
    /// The attempt has failed.
    Late,
    /// The source has changed its leader or let go of its log: the handover must restart.
    Lost,
    Sample(Vec<Bytes>),
    Activity(Vec<PartitionActivity>),
}

/// How far one group has fed an asynchronous index at the source of a handover.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeedMark {
    pub index: RelationId,
    pub feeder: GroupId,
    pub watermark: Timestamp,
    /// The snapshots strictly between these two cannot be read through the index.
    pub gap: (Timestamp, Timestamp),
}

/// The use of a partition, estimated from a sample of its requests.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartitionActivity {
    pub relation: RelationId,
    pub partition: PartitionId,
    /// Requests a second, over the last half minute.
    pub load: u64,
    /// The key in the middle of those requests.
    pub median: Option<Bytes>,
    /// Bytes written since the leader began to count. It forgets a partition that is idle for two
    /// minutes.
    pub written: u64,
    /// Its use in the last seconds. A hint, which earlier releases neither send nor read.
    #[serde(default)]
    pub pressure: Pressure,
}

/// What a partition has cost its node in the last seconds.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Pressure {
    /// In rows read a second; a write counts for several.
    pub cost: f64,
    /// The share of the node's processors that was in use, divided among the partitions by cost.
    pub cpu_share: f64,
    /// Keys in order, with about the same cost from each to the next. There are none if it costs
    /// little, or if the requests move through its keys, as the inserts of serial keys do.
    pub quantiles: Vec<Bytes>,
    /// Most requests are writes that move through its keys. Since protocol 9.
    #[serde(default)]
    pub is_tail: bool,
    /// The part of the cost that is for new rows.
    #[serde(default)]
    pub insert_cost: f64,
}
