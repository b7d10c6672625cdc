//! The rows of a transaction's snapshot that its own writes hide.
//!
//! A transaction that keeps its snapshot may write a key, of a table or of an index, that another
//! transaction has freed since. PostgreSQL then shows both rows, but here a key has only one. The
//! write is right and may commit, so only the reads that would miss the old row fail.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};

/// A stored key, with its key space.
pub(super) type Key = (RelationId, Bytes);

/// What one transaction hides at this group.
#[derive(Debug, Default)]
pub(crate) struct HiddenRows {
    snapshot: Option<Timestamp>,
    /// Each has the timestamp of the first write that hides it.
    keys: BTreeMap<Key, Timestamp>,
}

impl HiddenRows {
    pub(super) fn add(&mut self, snapshot: Timestamp, written: Timestamp, keys: Vec<Key>) {
        self.snapshot = Some(snapshot);
        for key in keys {
            self.keys.entry(key).or_insert(written);
        }
    }

    /// Forgets the writes above `after`.
    pub(super) fn undo(&mut self, after: Timestamp) {
        self.keys.retain(|_, written| *written <= after);
    }

    /// Whether it hides any row of this snapshot.
    pub(super) fn concerns(&self, snapshot: Timestamp) -> bool {
        self.snapshot == Some(snapshot) && !self.keys.is_empty()
    }

    /// Whether a write at or below `up_to` hides a key of the range.
    pub(super) fn has_any(
        &self,
        relation: RelationId,
        (lo, hi): (Bytes, Option<Bytes>),
        up_to: Timestamp,
    ) -> bool {
        self.keys
            .range((relation, lo)..)
            .take_while(|((of, key), _)| *of == relation && hi.as_ref().is_none_or(|hi| key < hi))
            .any(|(_, written)| *written <= up_to)
    }
}
