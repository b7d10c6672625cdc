//! Positions in the [order](crate::version) of one relation's versions.

use std::cmp::Ordering;

use common::ids::Timestamp;

use crate::version::{compare_keys, successor};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Position<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) at: Timestamp,
}

impl<'a> Position<'a> {
    /// Where the versions of a key begin.
    pub(crate) const fn of(key: &'a [u8]) -> Self {
        Self { key, at: Timestamp::MAX }
    }

    pub(crate) fn to_fence(self) -> Fence {
        Fence { key: self.key.into(), at: self.at }
    }
}

impl Ord for Position<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        compare_keys(self.key, other.key).then_with(|| other.at.cmp(&self.at))
    }
}

impl PartialOrd for Position<'_> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A position at which a leaf begins or ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fence {
    pub(crate) key: Box<[u8]>,
    at: Timestamp,
}

impl Fence {
    /// Where a relation begins.
    pub(crate) fn start() -> Self {
        Position::of(&[]).to_fence()
    }

    /// The last fence between two neighbours. It is within a key only if both have that key.
    pub(crate) fn before(left: Position<'_>, right: Position<'_>) -> Self {
        if left.key == right.key { right } else { Position::of(right.key) }.to_fence()
    }

    /// The first such fence.
    pub(crate) fn after(left: Position<'_>, right: Position<'_>) -> Self {
        if left.key == right.key {
            Self { key: left.key.into(), at: Timestamp(left.at.0 - 1) }
        } else {
            Self { key: successor(left.key).into(), at: Timestamp::MAX }
        }
    }

    #[inline]
    pub(crate) fn position(&self) -> Position<'_> {
        Position { key: &self.key, at: self.at }
    }
}

/// Which leaf a reader wants.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Seek<'a> {
    At(Position<'a>),
    /// The one with what comes just before a position, or before the relation's end.
    Before(Option<Position<'a>>),
}
