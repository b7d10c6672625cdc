//! Every version of a range of keys, for a copy that must answer all snapshots as the original
//! does.

use std::ops::ControlFlow;

use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};

use super::changes::files_changed_since;
use super::merge::Merge;
use super::{Outcome, ScanRange, View};
use crate::base::Needs;
use crate::error::StorageError;
use crate::record::TransactionState;

/// The versions of one key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    pub key: Bytes,
    /// With their commit timestamps, newest first; `None` is a deletion.
    pub committed: Vec<(Timestamp, Option<Bytes>)>,
    /// The transactions that have written the key and may yet commit, each once.
    pub undecided: Vec<TransactionId>,
}

impl View {
    /// Calls `visit` with the versions written at or after `since` of each key of the range, in the
    /// order of keys. Versions that no snapshot needs may be missing. Answers whether it has seen
    /// all.
    ///
    /// The files of the base that have only older versions are not read. Any other key without a
    /// recent version comes with an empty history, so that `visit` can stop a long search.
    pub fn histories(
        &self,
        range: ScanRange<'_>,
        since: Timestamp,
        visit: &mut dyn FnMut(History) -> ControlFlow<()>,
    ) -> Result<bool, StorageError> {
        if since == Timestamp::MIN {
            return self.visit_histories(range, since, None, visit);
        }
        let runs = self.layers.base.as_ref().and_then(|base| base.runs(range.relation));
        let runs = runs.map(|it| it.only(range.keys(), |it| it.file.summary().newest >= since));
        let needs = Needs { runs: runs.as_ref(), columns: None };
        self.visit_histories(range, since, Some(&needs), visit)
    }

    /// As [`Self::histories`] of all times, for a reader that needs only what is committed or
    /// prepared after `since`. The table files that have nothing of that are not read.
    pub fn changed_histories(
        &self,
        range: ScanRange<'_>,
        since: Timestamp,
        visit: &mut dyn FnMut(History) -> ControlFlow<()>,
    ) -> Result<bool, StorageError> {
        let runs = self.layers.base.as_ref().and_then(|base| base.runs(range.relation));
        let runs = runs.map(|runs| files_changed_since(runs, &self.transactions, range, since));
        let needs = Needs { runs: runs.as_ref(), columns: None };
        self.visit_histories(range, Timestamp::MIN, Some(&needs), visit)
    }

    fn visit_histories(
        &self,
        range: ScanRange<'_>,
        since: Timestamp,
        needs: Option<&Needs<'_>>,
        visit: &mut dyn FnMut(History) -> ControlFlow<()>,
    ) -> Result<bool, StorageError> {
        let mut merge = Merge::of(&self.layers, ScanRange { reverse: false, ..range }, needs)?;
        let oldest = self.layers.base.as_ref().map_or(Timestamp::MIN, |base| base.state.oldest);
        let mut open: Option<History> = None;
        while merge.next_key()? {
            if open.take().is_some_and(|history| visit(history).is_break()) {
                return Ok(false);
            }
            merge.find(Timestamp::MAX, |version| {
                let history = open.get_or_insert_with(|| History {
                    key: Bytes::copy_from_slice(version.key),
                    ..History::default()
                });
                if version.written < since {
                    return Some(());
                }
                self.add_version(
                    history,
                    version.written,
                    version.content.tag,
                    version.content.value,
                );
                // The base may have lost some of the older versions, and not yet the others.
                history.committed.last().filter(|(at, _)| *at <= oldest).map(drop)
            })?;
        }
        _ = open.map(visit);
        Ok(true)
    }

    fn add_version(
        &self,
        history: &mut History,
        written: Timestamp,
        tag: Option<TransactionId>,
        value: Option<&[u8]>,
    ) {
        let mut at = written;
        if let Some(transaction) = tag {
            // Its last write of this key has been met, and was undecided then.
            if history.undecided.contains(&transaction) {
                return;
            }
            // Asked first: a transaction that commits between the two questions is then taken as
            // committed.
            let may_commit = matches!(
                self.transactions.state(transaction),
                TransactionState::Open | TransactionState::Prepared { .. }
            );
            match self.transactions.outcome(transaction) {
                (_, undone) if undone.span_of(written).is_some() => return,
                (Outcome::Committed(committed), _) => at = committed,
                (Outcome::Prepared(_) | Outcome::Absent, _) => {
                    return history.undecided.extend(may_commit.then_some(transaction));
                }
            }
        }
        // Of a transaction's writes the last one counts, and two layers may have the same version.
        if history.committed.last().is_none_or(|(later, _)| *later != at) {
            history.committed.push((at, value.map(Bytes::copy_from_slice)));
        }
    }
}
