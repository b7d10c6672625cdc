//! One part of the table of locks.
//!
//! A lock takes 33 bytes. A transaction that changes ten million rows holds as many locks, nearly
//! all of them alone and in one mode: these are kept as a set of ids, a lock group, of 9 bytes
//! each. A lock leaves its lock group as soon as another owner asks for it.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hash, Hasher};

use rpc::locks::{LockMode, ModeSet, WaitTicket};

use super::entry::{Entry, Owner, Request};

/// Owners whose locks are lock groups, at most: each lock that is asked for is looked for in all of
/// them.
const LOCK_GROUPS_MAX: usize = 8;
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

/// Locks that one owner holds alone, all in the same modes.
#[derive(Debug)]
struct LockGroup {
    owner: Owner,
    modes: ModeSet,
    ids: HashSet<LockId, BuildHasherDefault<IdHasher>>,
}

/// A part of the table: a lock is among the entries or in one lock group.
#[derive(Debug, Default)]
pub(super) struct Shard {
    entries: HashMap<LockId, Entry, BuildHasherDefault<IdHasher>>,
    /// The most entries since there were none.
    peak: usize,
    lock_groups: Vec<LockGroup>,
}

impl Shard {
    /// How many locks there are.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
            + self.lock_groups.iter().map(|lock_group| lock_group.ids.len()).sum::<usize>()
    }

    fn lock_group_of(&self, id: LockId) -> Option<usize> {
        self.lock_groups.iter().position(|lock_group| lock_group.ids.contains(&id))
    }

    fn leave_lock_group(&mut self, at: usize, id: LockId) {
        self.lock_groups[at].ids.remove(&id);
        if self.lock_groups[at].ids.is_empty() {
            self.lock_groups.swap_remove(at);
        }
    }

    pub(super) fn has(&self, id: LockId) -> bool {
        self.entries.contains_key(&id) || self.lock_group_of(id).is_some()
    }

    /// Removes a lock that the owner holds FOR UPDATE, and that nobody waits for. Returns whether
    /// it did.
    pub(super) fn remove_exclusive(&mut self, id: LockId, owner: Owner) -> bool {
        let modes = self.entry(id).and_then(|entry| entry.held_alone_by(owner));
        modes.is_some_and(|modes| modes.contains(LockMode::ForUpdate))
            && self.entries.remove(&id).is_some()
    }

    /// The lock, if an owner holds it.
    pub(super) fn entry(&mut self, id: LockId) -> Option<&mut Entry> {
        if let Some(at) = self.lock_group_of(id) {
            let entry = Entry::held_by(self.lock_groups[at].owner, self.lock_groups[at].modes);
            self.leave_lock_group(at, id);
            self.entries.insert(id, entry);
        }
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
        let is_covered = |lock_group: &LockGroup| {
            lock_group.owner == owner
                && lock_group.modes.covers(mode)
                && lock_group.ids.contains(&id)
        };
        if self.lock_groups.iter().any(is_covered) {
            return Request::Already;
        }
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
        match self
            .lock_groups
            .iter()
            .position(|lock_group| lock_group.owner == owner && lock_group.ids.contains(&id))
        {
            Some(at) => self.leave_lock_group(at, id),
            None => self.change(id, |entry| entry.release(owner)),
        }
    }

    /// Everybody who holds the lock, and how.
    pub(super) fn holders(&self, id: LockId) -> Vec<(Owner, ModeSet)> {
        match (self.entries.get(&id), self.lock_group_of(id)) {
            (Some(entry), _) => entry.held().collect(),
            (None, Some(at)) => vec![(self.lock_groups[at].owner, self.lock_groups[at].modes)],
            (None, None) => Vec::new(),
        }
    }

    /// Who is in the way of a waiter in the lock's queue.
    pub(super) fn blockers(&self, id: LockId, ticket: WaitTicket) -> Vec<Owner> {
        self.entries.get(&id).map(|entry| entry.blockers(ticket)).unwrap_or_default()
    }

    /// Puts a lock in its owner's lock group, if nobody else has to do with it.
    pub(super) fn lock_group(&mut self, id: LockId, owner: Owner) {
        let Some(modes) = self.entries.get(&id).and_then(|entry| entry.held_alone_by(owner)) else {
            return;
        };
        let at = match self
            .lock_groups
            .iter()
            .position(|lock_group| lock_group.owner == owner && lock_group.modes == modes)
        {
            Some(at) => at,
            None if self.lock_groups.len() < LOCK_GROUPS_MAX => {
                self.lock_groups.push(LockGroup { owner, modes, ids: HashSet::default() });
                self.lock_groups.len() - 1
            }
            None => return,
        };
        self.entries.remove(&id);
        self.lock_groups[at].ids.insert(id);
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
