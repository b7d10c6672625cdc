//! Reads and weighs the stored pieces.
//!
//! Each save leaves a *mark* among them: the total weight of the commits up to its timestamp. So
//! weighing reads the pieces of one save at most.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{Oid, RelationId, ShardId, Timestamp};
use rpc::stream_api::{Piece, PieceKey, StreamReply, StreamRequest, weight_of};
use storage::{Change, Engine, Record, ScanRange};

use crate::capture::state::{SHARD, Saved};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::read::read;

/// The weight of one answer, but for its last piece.
const ANSWER_WEIGHT: u64 = 512 << 10;
/// The transaction in the key of a mark.
const MARK: u64 = u64::MAX;

/// What is stored under a key.
enum Stored<'a> {
    Piece(&'a [u8]),
    Mark(u64),
}

fn mark_key(at: Timestamp) -> PieceKey {
    PieceKey { at, transaction: MARK, ..PieceKey::default() }
}

/// The record of a save's mark.
pub(super) fn mark_of(saved: Saved) -> (ShardId, Record) {
    let (key, value) = (mark_key(saved.closed).encode(), saved.total.to_be_bytes().to_vec());
    let mark =
        Change { relation: RelationId::STREAM, key, value: Some(value.into()), before: None };
    (SHARD, Record::Write { at: saved.closed, changes: vec![mark] })
}

/// Visits what is stored from a key on, of the commits up to a timestamp.
fn scan(
    engine: &Engine,
    (from, up_to): (PieceKey, Timestamp),
    mut visit: impl FnMut(PieceKey, Stored<'_>) -> ControlFlow<()>,
) -> Result<()> {
    if from.at > up_to {
        return Ok(());
    }
    let (lo, hi) = (from.encode(), PieceKey::after(up_to).encode());
    let range = ScanRange { relation: RelationId::STREAM, lo: &lo, hi: Some(&hi), reverse: false };
    engine.view(SHARD).scan(range, Timestamp::MAX, None, &mut |key, _, value| {
        let key = PieceKey::decode(key).unwrap_or_default();
        match value.try_into() {
            Ok(total) if key.transaction == MARK => {
                visit(key, Stored::Mark(u64::from_be_bytes(total)))
            }
            _ => visit(key, Stored::Piece(value)),
        }
    })?;
    Ok(())
}

/// The weight of all commits up to a timestamp that is closed, counted as [`Saved::total`] is.
pub(super) fn total_at(engine: &Engine, saved: Saved, at: Timestamp) -> Result<u64> {
    let (mut weight, mut total) = (0, saved.total);
    let is_saved = at < saved.closed;
    let range = if is_saved { (mark_key(at), saved.closed) } else { (mark_key(saved.closed), at) };
    scan(engine, range, |_, stored| {
        match stored {
            Stored::Piece(notes) => weight += weight_of(notes),
            Stored::Mark(marked) if is_saved => {
                total = marked;
                return ControlFlow::Break(());
            }
            Stored::Mark(_) => {}
        }
        ControlFlow::Continue(())
    })?;
    Ok(if is_saved { total.saturating_sub(weight) } else { total + weight })
}

fn pieces(
    engine: &Engine,
    from: PieceKey,
    closed: Timestamp,
    database: Oid,
) -> Result<StreamReply> {
    let (mut pieces, mut weight, mut has_more) = (Vec::new(), 0, false);
    scan(engine, (from, closed), |key, stored| {
        let Stored::Piece(notes) = stored else { return ControlFlow::Continue(()) };
        has_more = weight >= ANSWER_WEIGHT;
        if has_more {
            return ControlFlow::Break(());
        }
        let wanted = if key.database == database.0 { notes } else { &[] };
        pieces.push(Piece { key, weight: weight_of(notes), notes: Bytes::copy_from_slice(wanted) });
        weight += weight_of(notes);
        ControlFlow::Continue(())
    })?;
    Ok(StreamReply::Pieces { pieces, closed, has_more })
}

fn weight_of_rest(engine: &Engine, from: PieceKey) -> Result<u64> {
    let mut weight = 0;
    scan(engine, (from, from.at), |key, stored| match stored {
        Stored::Piece(notes) if key.transaction == from.transaction => {
            weight += weight_of(notes);
            ControlFlow::Continue(())
        }
        _ => ControlFlow::Break(()),
    })?;
    Ok(weight)
}

impl Core {
    /// The calls of a reader.
    pub(crate) async fn read_stream(
        self: &Arc<Self>,
        request: StreamRequest,
    ) -> Result<StreamReply> {
        let engine = Arc::clone(&self.engine);
        let (first, reply) = match request {
            StreamRequest::Read { from, up_to, database } => {
                let closed = self.close(up_to).await?;
                (from.at, read(true, move || pieces(&engine, from, closed, database)).await?)
            }
            StreamRequest::Weigh { after, up_to } => {
                if self.close(up_to).await? < up_to {
                    return Ok(StreamReply::NotYet);
                }
                let saved = self.capture.saved();
                let total = move |at| total_at(&engine, saved, at);
                let weight = read(false, move || Ok(total(up_to)?.saturating_sub(total(after)?)));
                (PieceKey::after(after).at, StreamReply::Weight(weight.await?))
            }
            StreamRequest::WeighRest { from } => {
                if self.close(from.at).await? < from.at {
                    return Ok(StreamReply::NotYet);
                }
                let weight = read(false, move || weight_of_rest(&engine, from));
                (from.at, StreamReply::Weight(weight.await?))
            }
            StreamRequest::AwaitWriters { version } => {
                return self.await_older_writers(version).await;
            }
        };
        // This is raised before any piece goes.
        if first <= self.capture.saved().trimmed {
            Err(WorkerError::SnapshotTooOld)
        } else {
            Ok(reply)
        }
    }
}
