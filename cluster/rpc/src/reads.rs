//! [`WorkerApi::read`](crate::worker_api::WorkerApi::read): many lookups in one table or index, in
//! one call to a group.

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::worker_api::{PartitionRef, ReadContext};

/// Lookups in the partitions of one group, all at one timestamp.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadRequest {
    pub context: ReadContext,
    /// The table or global index whose partitions are named.
    pub relation: RelationId,
    pub source: ReadSource,
    /// Each lookup is some spans that do not overlap.
    pub lookups: Vec<Vec<Span>>,
    pub order: ReadOrder,
    /// Each lookup gives no more than its first rows.
    pub limit: Option<u32>,
    /// All lookups together; with more, the answer is [`ReadResponse::TooLarge`].
    pub rows_max: u32,
    pub bytes_max: u32,
    /// The table of the synchronous global index that is scanned. A group that has the rows of all
    /// entries may answer those instead, each with its [`Hit::row_key`]. A worker that does not
    /// know the field answers the entries.
    #[serde(default)]
    pub rows_of: Option<RelationId>,
    /// Since protocol 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nearest: Option<Box<Nearest>>,
}

/// Orders the rows of a request's only lookup by their distance from a vector. A [`Hit::key`] is
/// then the distance, in 8 bytes that sort, and the row's key.
///
/// An answer that reaches its limit may lack nearer rows. A shorter one is exact.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Nearest {
    pub index: RelationId,
    /// As a row stores it.
    pub target: Bytes,
    /// The nearest nodes that the search of the graphs keeps, and those beyond which it scans.
    pub width: u32,
    pub width_max: u32,
    /// Only the rows after this [`Hit::key`] count.
    pub after: Option<Bytes>,
}

/// What is scanned, and what is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReadSource {
    /// The relation itself.
    Relation,
    /// The entries of a local index.
    Entries(RelationId),
    /// The rows that the entries of a local index refer to.
    Rows(RelationId),
}

/// Keys in one partition. Those of a local index are without the partition's prefix.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Span {
    pub partition: PartitionRef,
    pub lo: Bytes,
    pub end: SpanEnd,
}

impl Span {
    /// Whether a key of its relation is in it.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            SpanEnd::Key => *key == self.lo,
            SpanEnd::Before(hi) => *self.lo <= *key && *key < **hi,
            SpanEnd::Open => *self.lo <= *key,
        }
    }
}

/// Where a span ends.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum SpanEnd {
    /// It is one key.
    Key,
    Before(Bytes),
    Open,
}

/// The order of a lookup's rows: that of the scanned keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReadOrder {
    /// So many first bytes do not count: the hash prefix. They are the same within each span.
    pub ignored: u8,
    pub reverse: bool,
}

impl ReadOrder {
    /// The part of a key that counts.
    pub fn of(self, key: &[u8]) -> &[u8] {
        key.get(usize::from(self.ignored)..).unwrap_or_default()
    }

    /// Which of two keys comes first.
    pub fn compare(self, left: &[u8], right: &[u8]) -> std::cmp::Ordering {
        let order = self.of(left).cmp(self.of(right));
        if self.reverse { order.reverse() } else { order }
    }
}

/// A row or an entry that a lookup has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    /// The key that was scanned.
    pub key: Bytes,
    /// The row's own key, if it was found through an index.
    pub row_key: Option<Bytes>,
    /// As [`FoundRow::version`](crate::worker_api::FoundRow::version).
    pub version: Timestamp,
    pub value: Bytes,
}

/// The answer to a [`ReadRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadResponse {
    /// For each lookup.
    Found(Vec<Vec<Hit>>),
    TooLarge,
}
