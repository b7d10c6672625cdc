//! One part of the table of locks. A lock takes 33 bytes in it.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};

use rpc::locks::{LockMode, ModeSet, WaitTicket};

use super::entry::{Entry, Owner, Request};

/// Room for so many locks is always kept.
const KEPT_ENTRIES: usize = 28;

/// Stands for a key in the table: its hash. A transaction may lock millions of rows, and keys would
/// take several times the memory. Two keys of one hash (there are 2^64) are one lock: who wants the
/// second waits for the first, and nothing else goes wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LockId(pub(super) u64);

impl Hash for LockId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0);
    }
}

/// A lock's id is a hash already.
#[derive(Default)]
pub(super) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash.rotate_left(8) ^ u64::from(*byte));
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = id;
    }
}

/// A part of the table.
#[derive(Debug, Default)]
pub(super) struct Shard {
    entries: HashMap<LockId, Entry, BuildHasherDefault<IdHasher>>,
    /// The most entries since there were none.
    peak: usize,
}

impl Shard {
    /// How many locks there are.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn has(&self, id: LockId) -> bool {
        self.entries.contains_key(&id)
    }

    /// How the owner holds a lock, if nobody else does or wants to.
    pub(super) fn held_alone_by(&self, id: LockId, owner: Owner) -> Option<ModeSet> {
        self.entries.get(&id)?.held_alone_by(owner)
    }

    /// Removes such a lock if its modes meet a condition. Returns whether it did.
    pub(super) fn remove_held_alone(
        &mut self,
        id: LockId,
        owner: Owner,
        condition: impl FnOnce(ModeSet) -> bool,
    ) -> bool {
        self.held_alone_by(id, owner).is_some_and(condition) && self.entries.remove(&id).is_some()
    }

    /// The lock, if an owner holds it.
    pub(super) fn entry(&mut self, id: LockId) -> Option<&mut Entry> {
        self.entries.get_mut(&id)
    }

    /// A lock that nobody holds, for its first holder.
    pub(super) fn insert(&mut self, id: LockId, entry: Entry) {
        self.entries.insert(id, entry);
        self.peak = self.peak.max(self.entries.len());
    }

    /// A map that one large write has grown would make each later lock miss the processor's cache.
    fn remove(&mut self, id: LockId) {
        self.entries.remove(&id);
        if self.entries.is_empty() {
            let needed = KEPT_ENTRIES.max(std::mem::take(&mut self.peak));
            if self.entries.capacity() > 8 * needed {
                self.entries.shrink_to(2 * needed);
            }
        }
    }

    /// Takes the lock if nobody is in the way.
    pub(super) fn request(&mut self, id: LockId, owner: Owner, mode: LockMode) -> Request {
        match self.entry(id) {
            Some(entry) => entry.request(owner, mode),
            None => {
                self.insert(id, Entry::new(owner, mode));
                Request::Granted
            }
        }
    }

    /// Changes a lock; `what` answers whether nobody holds it any more.
    pub(super) fn change(&mut self, id: LockId, what: impl FnOnce(&mut Entry) -> bool) {
        if self.entry(id).is_some_and(what) {
            self.remove(id);
        }
    }

    pub(super) fn release(&mut self, id: LockId, owner: Owner) {
        self.change(id, |entry| entry.release(owner));
    }

    /// Everybody who holds the lock, and how.
    pub(super) fn holders(&self, id: LockId) -> Vec<(Owner, ModeSet)> {
        self.entries.get(&id).map(|entry| entry.held().collect()).unwrap_or_default()
    }

    /// Who is in the way of a waiter in the lock's queue.
    pub(super) fn blockers(&self, id: LockId, ticket: WaitTicket) -> Vec<Owner> {
        self.entries.get(&id).map(|entry| entry.blockers(ticket)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use common::ids::TransactionId;

    use super::*;

    #[test]
    fn the_memory_of_many_locks_is_returned_once_few_are_taken() {
        let (mut shard, owner) = (Shard::default(), Owner::Transaction(TransactionId(1)));
        let mut take_and_release = |count: u64| {
            let ids = (0..count).map(|number| LockId(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
            for id in ids.clone() {
                assert_eq!(shard.request(id, owner, LockMode::ForUpdate), Request::Granted);
            }
            ids.for_each(|id| shard.release(id, owner));
            shard.entries.capacity()
        };
        assert!(take_and_release(10_000) > 1_000);
        assert!(take_and_release(1) <= 8 * KEPT_ENTRIES);
    }
}
