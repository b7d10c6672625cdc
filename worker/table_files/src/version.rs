//! Versions of rows. They are sorted by key as plain bytes, and then from new to old.

use std::cmp::Reverse;

use common::ids::{Timestamp, TransactionId};

/// When a version was written, and by whom if that matters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stamp {
    /// The commit timestamp, or for a write intent the timestamp of its writing.
    pub written: Timestamp,
    /// The transaction of a write intent.
    pub tag: Option<TransactionId>,
}

/// A row or its deletion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Version<'a> {
    pub key: &'a [u8],
    pub stamp: Stamp,
    /// `None` is a deletion.
    pub value: Option<&'a [u8]>,
}

/// A place in the order of versions.
pub(crate) type Position<'a> = (&'a [u8], Reverse<Timestamp>);

/// The position of a key's newest possible version.
pub(crate) fn start_of(key: &[u8]) -> Position<'_> {
    (key, Reverse(Timestamp::MAX))
}
