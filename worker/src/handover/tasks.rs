//! The reads that the copy of a handover still has to do, in their order.
//!
//! A scan reads whatever is committed when it runs, so it also serves the transactions that end
//! while it waits. However many of those there are, they add at most one scan of each key.

use std::collections::VecDeque;

use bytes::Bytes;
use common::ids::Timestamp;
use partition::range::{KeyRange, normalise};

/// Keys of a span whose versions from `since` on are to be read.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) span: usize,
    pub(super) range: KeyRange,
    pub(super) since: Timestamp,
}

impl Task {
    /// Whether it is a scan of all versions, and not one for the writes of a transaction.
    pub(super) fn is_first(&self) -> bool {
        self.since == Timestamp::MIN
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// Single keys, which come before the scans.
    keys: Vec<Task>,
    key_bytes: usize,
    scans: VecDeque<Task>,
}

impl Tasks {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.scans.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Task> {
        let Some(task) = self.keys.pop() else { return self.scans.pop_front() };
        self.key_bytes -= size_of_key(&task.range.lo);
        Some(task)
    }

    /// The size of the single keys that are waiting.
    pub(super) fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    /// Makes the rest of a task the next scan.
    pub(super) fn resume(&mut self, task: Task) {
        self.scans.push_front(task);
    }

    /// Has one key read from `since` on, unless a waiting scan does that.
    pub(super) fn add_key(&mut self, span: usize, key: &[u8], since: Timestamp) {
        let reads_it = |it: &Task| it.span == span && it.since <= since && it.range.contains(key);
        if !self.scans.iter().any(reads_it) {
            self.key_bytes += size_of_key(key);
            self.keys.push(Task { span, range: KeyRange::point(key), since });
        }
    }

    /// Adds a scan of all versions.
    pub(super) fn add_scan(&mut self, span: usize, range: KeyRange) {
        self.push(Task { span, range, since: Timestamp::MIN });
    }

    /// Has all keys of a span read from `since` on. The scans that are waiting do that for their
    /// own keys, and the gaps between them become new ones.
    pub(super) fn add_rescan(&mut self, span: usize, all: &KeyRange, since: Timestamp) {
        let mut waiting = Vec::new();
        for scan in self.scans.iter_mut().filter(|scan| scan.span == span) {
            scan.since = scan.since.min(since);
            waiting.push(scan.range.clone());
        }
        let mut lo = all.lo.clone();
        for covered in normalise(waiting) {
            self.push(Task { span, range: KeyRange { lo, hi: Some(covered.lo) }, since });
            let Some(end) = covered.hi else { return };
            lo = end;
        }
        self.push(Task { span, range: KeyRange { lo, hi: all.hi.clone() }, since });
    }

    fn push(&mut self, scan: Task) {
        if !scan.range.is_empty() {
            self.scans.push_back(scan);
        }
    }
}

/// What a key counts for while a copy remembers it.
pub(super) fn size_of_key(key: &[u8]) -> usize {
    size_of::<(usize, Bytes)>() + key.len()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const KEYS: u8 = 12;

    #[derive(Clone, Debug)]
    enum Event {
        /// A large transaction with this id has ended.
        Ended(u64),
        /// The next task reads the keys below this one.
        Read(u8),
    }

    fn key(number: u8) -> Bytes {
        Bytes::copy_from_slice(&[number])
    }

    fn events() -> impl Strategy<Value = Vec<Event>> {
        let event =
            prop_oneof![(1..20_u64).prop_map(Event::Ended), (0..2 * KEYS).prop_map(Event::Read)];
        proptest::collection::vec(event, 0..60)
    }

    #[test]
    fn a_key_waits_unless_a_scan_will_read_its_versions() {
        let mut tasks = Tasks::default();
        tasks.add_rescan(0, &KeyRange { lo: key(5), hi: None }, Timestamp(10));
        for (span, at, since) in [(0, 5, 10), (0, 4, 10), (0, 6, 9), (1, 7, 10)] {
            tasks.add_key(span, &[at], Timestamp(since));
        }
        assert_eq!(tasks.key_bytes(), 3 * size_of_key(&[0]));
        let firsts: Vec<_> = std::iter::from_fn(|| Some(tasks.pop()?.range.lo[0])).collect();
        assert_eq!((firsts, tasks.key_bytes()), (vec![7, 6, 4, 5], 0));
    }

    proptest! {
        /// The model has the oldest timestamp from which each key of each span must be read.
        #[test]
        fn each_key_that_is_due_waits_for_one_scan(events in events()) {
            let spans = [None, Some(key(KEYS))].map(|hi| KeyRange { lo: key(0), hi });
            let places = || (0..spans.len()).flat_map(|span| (0..KEYS).map(move |at| (span, at)));
            let mut due: BTreeMap<_, _> = places().map(|place| (place, Timestamp::MIN)).collect();
            let mut tasks = Tasks::default();
            for (span, range) in spans.iter().enumerate() {
                tasks.add_scan(span, range.clone());
            }
            for event in events {
                match event {
                    Event::Ended(id) => {
                        for (span, range) in spans.iter().enumerate() {
                            tasks.add_rescan(span, range, Timestamp(id));
                        }
                        for place in places() {
                            let since = due.entry(place).or_insert(Timestamp(id));
                            *since = Timestamp(id).min(*since);
                        }
                    }
                    Event::Read(end) => {
                        let Some(task) = tasks.pop() else { continue };
                        due.retain(|(span, at), _| {
                            *span != task.span || *at >= end || !task.range.contains(&[*at])
                        });
                        let range = task.range.intersect(&KeyRange { lo: key(end), hi: None });
                        if !range.is_empty() {
                            tasks.resume(Task { range, ..task });
                        }
                    }
                }
                for (span, at) in places() {
                    let scans = tasks.scans.iter().filter(|it| it.span == span);
                    let scans = scans.filter(|it| it.range.contains(&[at]));
                    let waiting: Vec<_> = scans.map(|it| it.since).collect();
                    prop_assert_eq!(waiting, Vec::from_iter(due.get(&(span, at)).copied()));
                }
            }
        }
    }
}
