//! The keys of a partition that were written, and whose versions its graph may lack.

use std::collections::BTreeMap;

use common::ids::{Timestamp, TransactionId};
use xxhash_rust::xxh3::xxh3_64;

use super::Key;

/// Beyond this, a writer's keys are forgotten, and all rows are read again after its commit.
const BYTES_MAX: usize = 16 << 20;
const KEY_OVERHEAD: usize = 64;

/// Keys with the timestamps of their first writes.
#[derive(Default)]
struct Writes {
    /// By their hashes: vectors that are linked in a sorted order make a poor graph.
    keys: BTreeMap<(u64, Key), Timestamp>,
    bytes: usize,
    is_lost: bool,
}

#[derive(Default)]
pub(super) struct Pending {
    /// By their transaction; `None` once that has ended.
    writes: BTreeMap<Option<TransactionId>, Writes>,
    /// Those that are being added.
    taken: Vec<Key>,
    bytes: usize,
}

impl Pending {
    pub(super) fn note(&mut self, writer: Option<TransactionId>, key: Key, at: Timestamp) {
        let (writes, bytes) = (self.writes.entry(writer).or_default(), key.len() + KEY_OVERHEAD);
        let key = (xxh3_64(&key), key);
        if let Some(first) = writes.keys.get_mut(&key) {
            *first = at.min(*first);
        } else if writes.is_lost || self.bytes + bytes > BYTES_MAX {
            self.make_room(writer, key.1, at);
        } else {
            writes.keys.insert(key, at);
            writes.bytes += bytes;
            self.bytes += bytes;
        }
    }

    /// Gives up the writer with the most keys.
    fn make_room(&mut self, writer: Option<TransactionId>, key: Key, at: Timestamp) {
        if !self.writes[&writer].is_lost {
            let largest = self.writes.iter().max_by_key(|(id, it)| (it.bytes, **id == writer));
            self.lose(largest.map_or(writer, |(id, _)| *id));
            self.note(writer, key, at);
        }
    }

    fn lose(&mut self, writer: Option<TransactionId>) {
        let lost = self.writes.insert(writer, Writes { is_lost: true, ..Writes::default() });
        self.bytes -= lost.map_or(0, |lost| lost.bytes);
    }

    /// Takes up the transactions that have ended. `outcome`: whether one may have committed.
    pub(super) fn settle(&mut self, outcome: impl Fn(TransactionId) -> Option<bool>) {
        let open = self.writes.keys().flatten();
        let ended: Vec<_> = open.filter_map(|id| Some((*id, outcome(*id)?))).collect();
        for (id, is_committed) in ended {
            let mut writes = self.writes.remove(&Some(id)).unwrap_or_default();
            // The log waits meanwhile, so the fewer keys are moved.
            let due = self.writes.entry(None).or_default();
            if is_committed && writes.bytes > due.bytes {
                std::mem::swap(due, &mut writes);
            }
            self.bytes -= writes.bytes;
            match (is_committed, writes.is_lost) {
                (false, _) => {}
                (true, true) => self.lose(None),
                (true, false) => {
                    writes.keys.into_iter().for_each(|it| self.note(None, it.0.1, it.1))
                }
            }
        }
    }

    /// The next committed keys, which stay pending until the next call. `None` if they are lost.
    pub(super) fn take(&mut self, count: usize) -> Option<Vec<(Key, Timestamp)>> {
        let writes = Some(self.writes.entry(None).or_default()).filter(|it| !it.is_lost)?;
        let next = std::iter::from_fn(|| writes.keys.pop_first()).take(count);
        let next: Vec<_> = next.map(|((_, key), at)| (key, at)).collect();
        let bytes: usize = next.iter().map(|(key, _)| key.len() + KEY_OVERHEAD).sum();
        writes.bytes -= bytes;
        self.bytes -= bytes;
        self.taken = next.iter().map(|(key, _)| Key::clone(key)).collect();
        Some(next)
    }

    /// The keys that a reader must compare, if they are known and no more than `most`.
    pub(super) fn keys(
        &self,
        may_see: impl Fn(TransactionId) -> bool,
        most: usize,
    ) -> Option<Vec<Key>> {
        let mut keys = self.taken.clone();
        for (_, writes) in self.writes.iter().filter(|(writer, _)| writer.is_none_or(&may_see)) {
            if writes.is_lost || keys.len() + writes.keys.len() > most {
                return None;
            }
            keys.extend(writes.keys.keys().map(|(_, key)| Key::clone(key)));
        }
        Some(keys)
    }

    /// The number of committed keys.
    pub(super) fn backlog(&self) -> usize {
        let count = |it: &Writes| if it.is_lost { BYTES_MAX / KEY_OVERHEAD } else { it.keys.len() };
        self.taken.len() + self.writes.get(&None).map_or(0, count)
    }

    pub(super) fn has_transactions(&self) -> bool {
        self.writes.keys().next_back().is_some_and(Option::is_some)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_pending_until_the_step_after_its_own() {
        let (mut pending, key) = (Pending::default(), Key::from([1]));
        pending.note(Some(TransactionId(1)), Key::clone(&key), Timestamp(5));
        pending.note(Some(TransactionId(2)), Key::from([2]), Timestamp(6));
        assert_eq!(pending.keys(|_| false, 9), Some(Vec::new()));
        pending.settle(|id| Some(id.0 == 1));
        assert_eq!(pending.take(9), Some(vec![(Key::clone(&key), Timestamp(5))]));
        assert_eq!(pending.keys(|_| false, 9), Some(vec![key]));
        assert_eq!(pending.take(9), Some(Vec::new()));
        assert_eq!((pending.backlog(), pending.bytes()), (0, 0));
    }

    #[test]
    fn a_large_transaction_concerns_others_only_after_its_commit() {
        let mut pending = Pending::default();
        for (writer, byte) in (0..40).map(|byte| ((byte != 15).then_some(TransactionId(1)), byte)) {
            pending.note(writer, vec![byte; 1 << 20].into(), Timestamp(1));
            assert!(pending.bytes() <= BYTES_MAX);
        }
        assert_eq!(pending.keys(|_| false, 99).map(|keys| keys.len()), Some(1));
        assert!(pending.keys(|_| true, 99).is_none());
        pending.settle(|_| Some(true));
        assert!(pending.take(9).is_none() && pending.keys(|_| false, 99).is_none());
    }
}
