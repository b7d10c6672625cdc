//! Ranges of keys in which scans have found only deleted rows, as at the head of a queue.
//!
//! They are a cache that belongs to the active memtable, through which every write passes: also
//! intents, a replica's frames and the old versions that a handover copies. A write removes its key
//! from the ranges. Nothing is stored, and the next memtable begins without any.
//!
//! A scan may have passed a key just before it is written. So it takes a [`Watch`] first, which
//! writes shorten, and can note only what is still within that. `view::skip` is the scan's side.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::{AtomicBool, Ordering, fence};

use common::ids::{RelationId, Timestamp};
use parking_lot::{Mutex, MutexGuard};

use crate::record::Change;
use crate::version::KeyBuffer;

/// With more ranges than this, those of the relation that has the most are forgotten.
const RANGES_MAX: usize = 4_096;

/// No reader with a snapshot at or above `since` finds a row in `lo..hi`, or must wait there.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct DeadRange {
    pub(crate) lo: Vec<u8>,
    pub(crate) hi: Vec<u8>,
    pub(crate) since: Timestamp,
}

/// Those of one shard.
#[derive(Debug, Default)]
pub(crate) struct DeadRanges {
    /// Whether there are ranges or watches. If not, a write takes no lock.
    is_used: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// By their lower bounds. They do not overlap.
    ranges: BTreeMap<RelationId, BTreeMap<Vec<u8>, DeadRange>>,
    count: usize,
    /// One for each thread that is skipping.
    watched: BTreeMap<u64, Unwritten>,
    next_watch: u64,
}

/// The keys around `start` that were not written since a watch began.
#[derive(Debug)]
struct Unwritten {
    relation: RelationId,
    start: Vec<u8>,
    lo: Vec<u8>,
    hi: Option<Vec<u8>>,
}

/// A scan's access to the ranges of a relation.
pub(crate) struct Watch<'a> {
    ranges: &'a DeadRanges,
    relation: RelationId,
    id: u64,
}

impl DeadRanges {
    /// Called after the changes are in the memtable.
    pub(crate) fn written(&self, changes: &[Change]) {
        let Some(mut state) = self.lock_if_used() else { return };
        let mut end = KeyBuffer::new();
        for Change { relation, key, .. } in changes {
            end.clear();
            end.extend_from_slice_copy(key);
            end.push(0);
            state.written(*relation, key, &end);
        }
    }

    /// The same for versions anywhere in `lo..hi`.
    pub(crate) fn range_written(&self, relation: RelationId, lo: &[u8], hi: &[u8]) {
        if let Some(mut state) = self.lock_if_used() {
            state.written(relation, lo, hi);
        }
    }

    fn lock_if_used(&self) -> Option<MutexGuard<'_, State>> {
        // With the fence in `watch`: either this sees the watch, or its scan sees the changes.
        fence(Ordering::SeqCst);
        self.is_used.load(Ordering::Relaxed).then(|| self.state.lock())
    }

    /// For a scan that goes on at `start`, in either direction, with streams that it opens later.
    pub(crate) fn watch(&self, relation: RelationId, start: &[u8]) -> Watch<'_> {
        let mut state = self.state.lock();
        let id = state.next_watch;
        state.next_watch += 1;
        let all = Unwritten { relation, start: start.to_vec(), lo: Vec::new(), hi: None };
        state.watched.insert(id, all);
        self.is_used.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        Watch { ranges: self, relation, id }
    }
}

impl Watch<'_> {
    /// The nearest range for that snapshot with keys from `position` on, or in reverse below it.
    pub(crate) fn next(&self, position: &[u8], reverse: bool, at: Timestamp) -> Option<DeadRange> {
        let state = self.ranges.state.lock();
        let ranges = state.ranges.get(&self.relation)?;
        let mut below = ranges.range::<[u8], _>((Unbounded, Excluded(position))).rev();
        let found = if reverse {
            below.find(|(_, range)| range.since <= at)
        } else {
            let around = below.next().filter(|(_, range)| *position < *range.hi);
            let above = ranges.range::<[u8], _>((Included(position), Unbounded));
            around.into_iter().chain(above).find(|(_, range)| range.since <= at)
        };
        found.map(|(_, range)| range.clone())
    }

    /// Remembers a range, as far as no write has come between it and the watch's start.
    pub(crate) fn note(&self, mut range: DeadRange) {
        let mut state = self.ranges.state.lock();
        let Some(unwritten) = state.watched.get(&self.id) else { return };
        range.lo = range.lo.max(unwritten.lo.clone());
        if let Some(hi) = &unwritten.hi {
            range.hi = range.hi.min(hi.clone());
        }
        if range.lo < range.hi {
            state.remove(self.relation, &range.lo, &range.hi);
            state.insert(self.relation, range);
        }
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut state = self.ranges.state.lock();
        state.watched.remove(&self.id);
        self.ranges.is_used.store(state.count + state.watched.len() > 0, Ordering::Relaxed);
    }
}

impl State {
    fn written(&mut self, relation: RelationId, lo: &[u8], hi: &[u8]) {
        for unwritten in self.watched.values_mut().filter(|other| other.relation == relation) {
            if *hi <= *unwritten.lo || unwritten.hi.as_deref().is_some_and(|end| end <= lo) {
                continue;
            }
            if *lo < *unwritten.start {
                unwritten.lo = hi.to_vec();
            } else {
                unwritten.hi = Some(lo.to_vec());
            }
        }
        self.remove(relation, lo, hi);
    }

    /// Takes `lo..hi` out of all ranges.
    fn remove(&mut self, relation: RelationId, lo: &[u8], hi: &[u8]) {
        while let Some(ranges) = self.ranges.get_mut(&relation)
            && let Some((_, last)) = ranges.range::<[u8], _>((Unbounded, Excluded(hi))).next_back()
            && *lo < *last.hi
        {
            let last = last.clone();
            ranges.remove(&last.lo);
            self.count -= 1;
            self.insert(relation, DeadRange { lo: last.lo, hi: lo.to_vec(), since: last.since });
            self.insert(relation, DeadRange { lo: hi.to_vec(), hi: last.hi, since: last.since });
        }
    }

    fn insert(&mut self, relation: RelationId, range: DeadRange) {
        if range.hi <= range.lo {
            return;
        }
        if self.count >= RANGES_MAX
            && let Some(most) = self.ranges.values_mut().max_by_key(|ranges| ranges.len())
        {
            self.count -= std::mem::take(most).len();
            self.ranges.retain(|_, ranges| !ranges.is_empty());
        }
        self.ranges.entry(relation).or_default().insert(range.lo.clone(), range);
        self.count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: RelationId = RelationId(7);

    fn write(ranges: &DeadRanges, key: &[u8]) {
        let key = key.to_vec().into();
        ranges.written(&[Change { relation: TABLE, key, value: None, before: None }]);
    }

    fn range(lo: &[u8], hi: &[u8]) -> DeadRange {
        DeadRange { lo: lo.to_vec(), hi: hi.to_vec(), since: Timestamp(5) }
    }

    #[test]
    fn writes_during_a_scan_shorten_what_it_notes() {
        let ranges = DeadRanges::default();
        let watch = ranges.watch(TABLE, b"m");
        for key in [b"c", b"b", b"x", b"y"] {
            write(&ranges, key);
        }
        watch.note(range(b"a", b"z"));
        assert_eq!(watch.next(b"", false, Timestamp(5)), Some(range(b"c\0", b"x")));
        assert_eq!(watch.next(b"", false, Timestamp(4)), None);
    }

    #[test]
    fn writes_split_a_range_into_a_limited_number() {
        let ranges = DeadRanges::default();
        ranges.watch(TABLE, b"").note(range(b"", b"z"));
        for key in 0..2 * RANGES_MAX {
            write(&ranges, &key.to_be_bytes());
        }
        assert!((1..=RANGES_MAX).contains(&ranges.state.lock().ranges[&TABLE].len()));
    }
}
