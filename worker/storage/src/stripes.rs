//! Gives the trees of a shard separate locks, so that the writer of one table or index holds up
//! neither the readers nor the writers of the others.

use common::ids::RelationId;
use parking_lot::RwLock;

/// The ids of a table and its indexes are close, and this number is prime, so they rarely share
/// one.
const STRIPES: usize = 17;

/// No two locks share a cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Stripe<T>(RwLock<T>);

/// A `T` for each of some sets of relations.
#[derive(Debug, Default)]
pub(crate) struct Stripes<T>([Stripe<T>; STRIPES]);

/// The position of a relation's set.
#[inline]
pub(crate) fn stripe_of(relation: RelationId) -> usize {
    relation.0 as usize % STRIPES
}

impl<T> Stripes<T> {
    #[inline]
    pub(crate) fn of(&self, relation: RelationId) -> &RwLock<T> {
        &self.0[stripe_of(relation)].0
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &RwLock<T>> + Clone {
        self.0.iter().map(|stripe| &stripe.0)
    }
}
