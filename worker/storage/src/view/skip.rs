//! Takes a scan past a long run of deleted rows, using and extending the
//! [dead ranges](crate::dead_ranges).
//!
//! A key is dead if its newest version that is neither aborted nor undone is a committed deletion,
//! or if it has no such version. Only a write can change that.

use common::ids::{Timestamp, TransactionId};

use super::merge::Merge;
use super::{Layers, Reader, ScanRange};
use crate::dead_ranges::DeadRange;
use crate::error::StorageError;
use crate::transactions::{Entry, State};
use crate::tree::Version;

/// Fewer keys than this are cheaper to pass than to skip.
pub(super) const RUN_KEYS_MIN: usize = 16;

/// Where a scan goes on, and what it took to get there.
pub(super) struct Skipped {
    /// The scan's new `lo`, or in reverse its `hi`.
    pub(super) position: Vec<u8>,
    /// Dead keys that were read.
    keys: usize,
    /// Known ranges that were not read.
    jumps: usize,
}

impl Skipped {
    pub(super) fn is_long(&self) -> bool {
        self.jumps > 0 || self.keys >= RUN_KEYS_MIN
    }
}

/// Skips the keys from `start` on, or in reverse below it, that are dead at the reader's snapshot.
pub(super) fn skip(
    layers: &Layers,
    range: &ScanRange<'_>,
    start: &[u8],
    reader: &Reader<'_>,
) -> Result<Skipped, StorageError> {
    let watch = layers.active.dead_ranges.watch(range.relation, start);
    let mut run = Run {
        layers,
        reader,
        skipped: Skipped { position: start.to_vec(), keys: 0, jumps: 0 },
        // Other views may have an earlier base, with rows that only older snapshots see.
        since: layers.base.as_ref().map_or(Timestamp::MIN, |base| base.state.oldest),
        last: None,
    };
    let (mut jumped_to, mut jumped_since) = (start.to_vec(), run.since);
    loop {
        let position = run.skipped.position.clone();
        let rest = range.resumed_at(&position);
        let is_ahead =
            |known: &DeadRange| *rest.lo < *known.hi && rest.hi.is_none_or(|hi| *known.lo < *hi);
        let Some(known) = watch.next(&position, range.reverse, reader.at).filter(is_ahead) else {
            run.pass(&rest)?;
            break;
        };
        let gap = match range.reverse {
            true => ScanRange { lo: &known.hi, ..rest },
            false => ScanRange { hi: Some(&known.lo), ..rest },
        };
        if !run.pass(&gap)? {
            break;
        }
        run.since = run.since.max(known.since);
        run.skipped.position = if range.reverse { known.lo } else { known.hi };
        run.skipped.jumps += 1;
        (jumped_to, jumped_since) = (run.skipped.position.clone(), run.since);
    }
    if run.skipped.keys >= RUN_KEYS_MIN || run.skipped.jumps > 2 {
        let between = |one: &[u8], other: &[u8], since| DeadRange {
            lo: one.min(other).to_vec(),
            hi: one.max(other).to_vec(),
            since,
        };
        // The latest deletions stay apart, so that slightly older snapshots can skip the others.
        watch.note(between(start, &jumped_to, jumped_since));
        watch.note(between(&jumped_to, &run.skipped.position, run.since));
    }
    Ok(run.skipped)
}

/// What a version says of its key.
#[derive(Clone, Copy, PartialEq)]
enum Verdict {
    /// Aborted or undone: an older version decides.
    Void,
    Deleted(Timestamp),
    /// A row, or a version whose transaction is not decided.
    Alive,
}

struct Run<'a> {
    layers: &'a Layers,
    reader: &'a Reader<'a>,
    skipped: Skipped,
    /// From this snapshot on, all keys so far are dead.
    since: Timestamp,
    /// The last transaction that was looked up.
    last: Option<(TransactionId, Option<Entry>)>,
}

impl Run<'_> {
    /// Reads up to the first key that is not dead. Returns whether all are dead.
    fn pass(&mut self, range: &ScanRange<'_>) -> Result<bool, StorageError> {
        let mut merge = Merge::of(self.layers, *range, None)?;
        while merge.next_key()? {
            let deciding = |version: Version<'_>| {
                Some(self.verdict(version)).filter(|verdict| *verdict != Verdict::Void)
            };
            let verdict = merge.find(Timestamp::MAX, deciding)?.unwrap_or(Verdict::Void);
            if !self.pass_key(merge.key(), verdict, range.reverse) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn pass_key(&mut self, key: &[u8], verdict: Verdict, reverse: bool) -> bool {
        match verdict {
            Verdict::Void => {}
            Verdict::Deleted(at) if at <= self.reader.at => self.since = self.since.max(at),
            Verdict::Deleted(_) | Verdict::Alive => return false,
        }
        key.clone_into(&mut self.skipped.position);
        self.skipped.position.extend((!reverse).then_some(0));
        self.skipped.keys += 1;
        true
    }

    fn verdict(&mut self, version: Version<'_>) -> Verdict {
        let (written, tag) = (version.written, version.content.tag);
        let committed = |at| version.content.value.map_or(Verdict::Deleted(at), |_| Verdict::Alive);
        let Some(transaction) = tag else { return committed(written) };
        if self.last.as_ref().is_none_or(|(last, _)| *last != transaction) {
            self.last = Some((transaction, self.reader.transactions.entry(transaction)));
        }
        let Some((_, Some(entry))) = &self.last else { return Verdict::Alive };
        match entry.state {
            _ if entry.undone.span_of(written).is_some() => Verdict::Void,
            State::Aborted { .. } => Verdict::Void,
            State::Committed { at, .. } => committed(at.max(written)),
            State::Open | State::Prepared { .. } => Verdict::Alive,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use common::ids::RelationId;

    use super::*;
    use crate::record::Change;
    use crate::transactions::TransactionTable;
    use crate::view::scan::scan;

    #[test]
    fn a_scan_saves_later_ones_from_reading_deleted_rows() {
        for (reverse, start) in [(false, [0, 0]), (true, [0xff, 0xff])] {
            let (layers, transactions) = (Layers::default(), TransactionTable::new());
            let relation = RelationId(7);
            let deletion = |key: u16| Change {
                relation,
                key: key.to_be_bytes().to_vec().into(),
                value: None,
                before: None,
            };
            layers.active.write(Timestamp(1), None, &Vec::from_iter((0..1_000).map(deletion)));
            let range = ScanRange { relation, lo: &[], hi: None, reverse };
            let reader = || Reader::new(&transactions, Timestamp(1), None);
            scan(&layers, range, reader(), None, &mut |_, _, _| ControlFlow::Break(())).unwrap();
            let skipped = skip(&layers, &range, &start, &reader()).unwrap();
            assert_eq!((skipped.keys, skipped.jumps), (RUN_KEYS_MIN, 1));
        }
    }
}
