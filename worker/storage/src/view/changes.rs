//! What has changed in a range since a snapshot: any version will do, seen or not.

use std::sync::Arc;

use common::ids::{Timestamp, TransactionId};
use table_files::{Access, FileSummary, Runs};

use super::merge::Merge;
use super::{Layers, Outcome, ScanRange, TransactionTable, Undone};
use crate::base::BaseView;
use crate::error::StorageError;
use crate::memtable::Dropped;

struct Judge<'a> {
    transactions: &'a TransactionTable,
    since: Timestamp,
    own: Option<TransactionId>,
    last: Option<(TransactionId, Outcome, Undone)>,
}

impl Judge<'_> {
    /// Whether a version is a change after the snapshot. A prepare counts: the snapshot has waited
    /// for those at or below it, so this one is above.
    fn is_change(&mut self, written: Timestamp, tag: Option<TransactionId>) -> bool {
        let Some(transaction) = tag else { return written > self.since };
        if Some(transaction) == self.own {
            return false;
        }
        if self.last.as_ref().is_none_or(|last| last.0 != transaction) {
            let (outcome, undone) = self.transactions.outcome(transaction);
            self.last = Some((transaction, outcome, undone));
        }
        let Some((_, outcome, undone)) = &self.last else { return false };
        match outcome {
            Outcome::Absent => false,
            Outcome::Committed(at) if *at <= self.since => false,
            Outcome::Committed(_) | Outcome::Prepared(_) => undone.span_of(written).is_none(),
        }
    }

    /// Whether a file may have a change. No span of undone writes has the first timestamp.
    fn may_be_in(&mut self, file: &FileSummary) -> bool {
        file.newest > self.since
            || file.tags.keys().any(|tag| self.is_change(Timestamp::MIN, Some(*tag)))
    }

    fn changed_files(&mut self, runs: &Runs, range: ScanRange<'_>) -> Runs {
        runs.only(range.keys(), |slice| self.may_be_in(slice.file.summary()))
    }

    /// It reads only the keys and stamps of the files that may have a change.
    fn is_in_base(
        &mut self,
        base: &BaseView,
        range: ScanRange<'_>,
        drops: &[Arc<Vec<Dropped>>],
    ) -> Result<bool, StorageError> {
        let Some(runs) = base.runs(range.relation).filter(|_| !range.is_empty()) else {
            return Ok(false);
        };
        if !runs.slices(range.keys()).any(|slice| self.may_be_in(slice.file.summary())) {
            return Ok(false);
        }
        let runs = self.changed_files(runs, range);
        let runs =
            drops.iter().flat_map(|it| it.iter()).fold(runs, |runs, it| runs.without(it.keys()));
        let mut cursor = runs.cursor(range.keys(), false, Access::Onward).map_err(base.error())?;
        while cursor.step().map_err(base.error())? {
            if self.is_change(cursor.stamp().written, cursor.stamp().tag) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The files in a range that may have a version which is committed or prepared after `since`.
pub(super) fn files_changed_since(
    runs: &Runs,
    transactions: &TransactionTable,
    range: ScanRange<'_>,
    since: Timestamp,
) -> Runs {
    Judge { transactions, since, own: None, last: None }.changed_files(runs, range)
}

/// See [`super::View::has_changed`].
pub(super) fn has_changed(
    layers: &Layers,
    transactions: &TransactionTable,
    range: ScanRange<'_>,
    since: Timestamp,
    own: TransactionId,
) -> Result<bool, StorageError> {
    let mut judge = Judge { transactions, since, own: Some(own), last: None };
    let range = ScanRange { reverse: false, ..range };
    let mut merge = Merge::of_memory(layers, range)?;
    while merge.next_key()? {
        let change = merge.find(Timestamp::MAX, |version| {
            judge.is_change(version.written, version.content.tag).then_some(())
        })?;
        if change.is_some() {
            return Ok(true);
        }
    }
    let Some(base) = &layers.base else { return Ok(false) };
    // What the memtables have dropped is no change.
    let drops =
        layers.memtables().filter_map(|it| it.read(range.relation, |own| own.hidden.clone())?);
    judge.is_in_base(base, range, &drops.collect::<Vec<_>>())
}
