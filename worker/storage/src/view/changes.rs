//! What has changed in a range since a snapshot: any version will do, seen or not.

use common::ids::{Timestamp, TransactionId};

use super::merge::Merge;
use super::{Layers, Outcome, ScanRange, TransactionTable, Undone};
use crate::error::StorageError;

struct Judge<'a> {
    transactions: &'a TransactionTable,
    since: Timestamp,
    own: TransactionId,
    last: Option<(TransactionId, Outcome, Undone)>,
}

impl Judge<'_> {
    /// Whether a version is a change after the snapshot. A prepare counts: the snapshot has waited
    /// for those at or below it, so this one is above.
    fn is_change(&mut self, written: Timestamp, tag: Option<TransactionId>) -> bool {
        let Some(transaction) = tag else { return written > self.since };
        if transaction == self.own {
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
}

/// See [`super::View::has_changed`].
pub(super) fn has_changed(
    layers: &Layers,
    transactions: &TransactionTable,
    range: ScanRange<'_>,
    since: Timestamp,
    own: TransactionId,
) -> Result<bool, StorageError> {
    let mut judge = Judge { transactions, since, own, last: None };
    let range = ScanRange { reverse: false, ..range };
    let mut merge = match &layers.base {
        Some(base) if base.last_commit(transactions)? > since => Merge::of(layers, range)?,
        _ => Merge::of_memory(layers, range)?,
    };
    while merge.next_key()? {
        let change = merge.find(Timestamp::MAX, |version| {
            judge.is_change(version.written, version.content.tag).then_some(())
        })?;
        if change.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
