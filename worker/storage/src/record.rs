//! Log records, grouped into frames that happen entirely or not at all.

use bytes::Bytes;
use common::ids::{GroupId, RelationId, ShardId, Timestamp, TransactionId};
use table_files::FileId;

/// One row written: a new value, or its deletion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub relation: RelationId,
    /// The key, without the relation. Any bytes; one key may be a prefix of another.
    pub key: Bytes,
    /// `None` deletes.
    pub value: Option<Bytes>,
    /// What the row was before, for those who read the log to feed an index; not stored elsewhere.
    pub before: Option<Bytes>,
}

/// What happens together, in any number of shards.
pub type Frame = Vec<(ShardId, Record)>;

/// A change of a shard's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// Rows that are committed at `at` with this record.
    Write { at: Timestamp, changes: Vec<Change> },
    /// Rows of a transaction that has not committed: tagged versions. Opens the transaction.
    Provisional { transaction: TransactionId, at: Timestamp, changes: Vec<Change> },
    /// The transaction is prepared here, and commits if all participants prepare. A decision that
    /// came before stands.
    Prepare { transaction: TransactionId, at: Timestamp, participants: Vec<GroupId> },
    /// The end of a transaction: its commit timestamp, or `None` for abort. For an id that was
    /// never seen it forbids the prepare. The first decision stands.
    Decide { transaction: TransactionId, outcome: Option<Timestamp> },
    /// What an open transaction has written above `after` and below `at` was never written: its
    /// ROLLBACK TO.
    Undo { transaction: TransactionId, after: Timestamp, at: Timestamp },
    /// A value of the shard that is not versioned; `None` removes it.
    Metadata { key: Bytes, value: Option<Bytes> },
    /// All versions of all keys in `lo..hi` (to the relation's end without `hi`) that the log has
    /// so far vanish, for every snapshot.
    DropRange { relation: RelationId, lo: Bytes, hi: Option<Bytes> },
    /// Bytes for those who read the log; they change no state.
    Opaque(Bytes),
    /// The next bytes of a table file that is being [ingested](crate::ingestion). The first ones
    /// discard any other unfinished file of the relation in the shard.
    FilePiece { relation: RelationId, file: FileId, offset: u64, bytes: Bytes },
    /// The versions of a file whose pieces have come are committed with this record, each at its
    /// own timestamp. It does nothing unless the file [has arrived](crate::Engine::has_arrived).
    Attach(Attachment),
}

/// A table file of committed versions, as [`Record::Attach`] names it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Attachment {
    pub relation: RelationId,
    pub file: FileId,
    /// The file's length.
    pub bytes: u64,
    /// Its keys are in `lo..hi`.
    pub lo: Bytes,
    pub hi: Bytes,
    /// None of its versions is newer.
    pub newest: Timestamp,
}

/// What the log says about a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransactionState {
    /// Nothing, or its decision is [forgotten](crate::Engine::forgotten_below).
    Unknown,
    /// It has written and has not prepared.
    Open,
    /// It has prepared at `at`.
    Prepared { at: Timestamp, participants: Vec<GroupId> },
    /// It is committed at that timestamp.
    Committed(Timestamp),
    /// It is aborted.
    Aborted,
}
