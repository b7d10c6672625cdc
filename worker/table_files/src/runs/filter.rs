//! Which versions a flush or a merge keeps. It sees only some of a key's versions, since other
//! runs have the rest.
//!
//! - A write intent goes if it was aborted, and becomes a version at its commit timestamp if it was
//!   committed. It stays an intent while a newer run has intents of its transaction: the raised
//!   first write of a row would otherwise hide the second.
//! - The newest version that the oldest snapshot sees hides all older ones, which go.
//! - If that version is a deletion, it goes too, unless another run may have a version to hide.

use std::collections::BTreeSet;

use common::ids::{Timestamp, TransactionId};
use common::simulation::{self, InjectedBug};

use super::{Run, Runs, slice_with};
use crate::file::FileSummary;
use crate::version::Stamp;

/// What has become of a write intent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Committed(Timestamp),
    /// Its transaction was aborted, or has undone it.
    Aborted,
    Undecided,
}

/// What readers still need.
#[derive(Clone, Copy)]
pub struct Retention<'a> {
    /// No reader has an older snapshot, or will get one. A deletion at or below it may go at any
    /// time, so whoever writes an older version later must look for one.
    pub oldest: Timestamp,
    /// The fate of what a transaction has written at a timestamp. It may be known late, and must be
    /// undecided until all the transaction's writes are flushed or are being flushed. Whoever
    /// writes a key next does so above the commit timestamp.
    pub fate: &'a dyn Fn(TransactionId, Timestamp) -> Fate,
}

impl Retention<'_> {
    /// What has become of a transaction, whatever it has undone.
    pub(super) fn outcome(&self, tag: TransactionId) -> Fate {
        (self.fate)(tag, Timestamp::MIN)
    }

    /// How many versions of a file are intents of aborted transactions.
    pub(super) fn aborted(&self, summary: &FileSummary) -> u64 {
        let aborted = summary.tags.iter().filter(|(tag, _)| self.outcome(**tag) == Fate::Aborted);
        aborted.map(|(_, intents)| intents).sum()
    }

    /// Whether each version of a file is void, or committed for every snapshot.
    pub(super) fn has_passed(&self, summary: &FileSummary) -> bool {
        summary.newest <= self.oldest
            && summary.tags.keys().all(|tag| match self.outcome(*tag) {
                Fate::Committed(at) => at <= self.oldest,
                Fate::Aborted => true,
                Fate::Undecided => false,
            })
    }
}

/// See the module. It is shown versions in their order. The default one knows no other run.
#[derive(Debug, Default)]
pub struct VersionFilter {
    /// All slices that are not written again.
    others: Vec<Run>,
    /// The transactions that have intents in newer runs.
    in_newer_runs: BTreeSet<TransactionId>,
    /// The transactions whose intents it has raised to their commit timestamps.
    pub(super) raised: BTreeSet<TransactionId>,
    key: Option<Vec<u8>>,
    /// The last version of the key that was kept.
    kept: Option<Stamp>,
    /// Whether the key has had a version that every snapshot sees.
    is_settled: bool,
}

impl Runs {
    /// The filter for the versions of the next flush.
    pub fn flush_filter(&self) -> VersionFilter {
        VersionFilter::new(self.runs.clone(), BTreeSet::new())
    }
}

impl VersionFilter {
    pub(super) fn new(others: Vec<Run>, in_newer_runs: BTreeSet<TransactionId>) -> Self {
        Self { others, in_newer_runs, ..Self::default() }
    }

    /// The stamp with which a version is to be written; `None` if nobody needs it.
    pub fn keep(
        &mut self,
        retention: Retention<'_>,
        key: &[u8],
        stamp: Stamp,
        is_deletion: bool,
    ) -> Option<Stamp> {
        if self.key.as_deref() != Some(key) {
            key.clone_into(self.key.get_or_insert_default());
            (self.kept, self.is_settled) = (None, false);
        }
        if self.is_settled {
            return None;
        }
        let fate = stamp
            .tag
            .map_or(Fate::Committed(stamp.written), |tag| (retention.fate)(tag, stamp.written));
        let kept = match fate {
            Fate::Aborted => return None,
            Fate::Undecided => stamp,

            Fate::Committed(at) => {
                let committed = Stamp { written: at, tag: None };
                self.is_settled = at <= retention.oldest;
                // Of a transaction's writes of one row, only the last can be seen.
                let is_overwritten = self.kept == Some(committed);
                if is_overwritten || (self.is_settled && is_deletion && !self.may_hide(key, at)) {
                    return None;
                }
                let may_rise = self.kept.is_none_or(|newer| at < newer.written)
                    && stamp.tag.is_none_or(|tag| !self.in_newer_runs.contains(&tag));
                if may_rise {
                    self.raised.extend(stamp.tag);
                    committed
                } else {
                    stamp
                }
            }
        };
        self.kept = Some(kept);
        Some(kept)
    }

    /// Whether another run may have a version of a key at or below a timestamp.
    fn may_hide(&self, key: &[u8], at: Timestamp) -> bool {
        let mut slices = self.others.iter().filter_map(|run| slice_with(run, key));
        slices.any(|slice| slice.file.summary().oldest <= at)
            && !simulation::has_bug(InjectedBug::DeletionRemovedEarly)
    }
}
