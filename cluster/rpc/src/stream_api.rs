//! The change stream at a group's leader.
//!
//! A writer describes its changes of captured tables in *notes*. They travel in *pieces*, as the
//! last part of a request, under [`RelationId::NOTES`]. So they commit, abort and roll back with
//! the rows. The group stores committed pieces by [`PieceKey`], and does not look into them.
//!
//! A position in the stream is a timestamp and an LSN. The LSN grows by the [weight](weight_of) of
//! each piece, so every reader computes the same ones without a sequencer.

use bytes::{Buf, Bytes};
use common::ids::{CatalogVersion, Epoch, Oid, PartitionId, RelationId, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::worker_api::{PartitionRef, PartitionWrites, Precondition, RowWrite};

/// What a piece weighs beside its bytes: room for the LSNs of a transaction's begin and commit.
pub const PIECE_OVERHEAD: u64 = 64;

/// Where a piece is in the stream.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct PieceKey {
    /// Of its commit.
    pub at: Timestamp,
    /// The transaction's id. A statement without one has that of its group.
    pub transaction: u64,
    /// Of its first note. A transaction's notes are numbered in the order of its changes.
    pub number: u64,
    pub database: u32,
}

/// A piece as a reader gets it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Piece {
    pub key: PieceKey,
    pub weight: u64,
    /// Empty for another database than the reader's.
    pub notes: Bytes,
}

/// One call. Each can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StreamRequest {
    /// Whether all have ended who began to write before that version. It waits a little.
    AwaitWriters { version: CatalogVersion },
    /// The first pieces from a key on, of the commits up to a timestamp that the oracle has passed.
    Read { from: PieceKey, up_to: Timestamp, database: Oid },
    /// The weight of the commits in `(after, up_to]`.
    Weigh { after: Timestamp, up_to: Timestamp },
    /// The weight of one transaction's pieces from a key on. Its timestamp is closed.
    WeighRest { from: PieceKey },
}

/// The answer to a [`StreamRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StreamReply {
    /// An older writer, or an undecided transaction, is in the way.
    NotYet,
    Done,
    /// The group has every commit at or below `closed`, and no piece is later than that. If it
    /// `has_more`, the pieces are not all of them.
    Pieces {
        pieces: Vec<Piece>,
        closed: Timestamp,
        has_more: bool,
    },
    Weight(u64),
}

impl PieceKey {
    /// Below all pieces of later commits, and above all others.
    pub fn after(at: Timestamp) -> Self {
        Self { at: Timestamp(at.0.saturating_add(1)), ..Self::default() }
    }

    /// Below all later pieces, and above this one.
    #[must_use]
    pub fn successor(self) -> Self {
        Self { number: self.number + 1, database: 0, ..self }
    }

    /// Byte order is the order of keys.
    pub fn encode(self) -> Bytes {
        let head = [self.at.0, self.transaction].map(u64::to_be_bytes);
        [head.as_flattened(), &written_key(self.number, Oid(self.database))].concat().into()
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(mut key: &[u8]) -> Option<Self> {
        Some(Self {
            at: Timestamp(key.try_get_u64().ok()?),
            transaction: key.try_get_u64().ok()?,
            number: key.try_get_u64().ok()?,
            database: key.try_get_u32().ok()?,
        })
    }
}

/// The end of a [`PieceKey`], which the writer knows.
fn written_key(number: u64, database: Oid) -> Bytes {
    [&number.to_be_bytes()[..], &database.0.to_be_bytes()].concat().into()
}

/// By how much a piece advances the LSN.
pub fn weight_of(notes: &[u8]) -> u64 {
    notes.len() as u64 + PIECE_OVERHEAD
}

/// The last part of a request: pieces, each with the number of its first note. Two pieces in a row
/// are one too.
pub fn notes_part(database: Oid, pieces: impl Iterator<Item = (u64, Bytes)>) -> PartitionWrites {
    let write = |(number, notes)| RowWrite {
        key: written_key(number, database),
        row: Some(notes),
        precondition: Precondition::None,
    };
    PartitionWrites {
        relation: RelationId::NOTES,
        partition: PartitionRef { id: PartitionId(0), epoch: Epoch(0), shard: ShardId(0) },
        writes: pieces.map(write).collect(),
        constraint: None,
    }
}
