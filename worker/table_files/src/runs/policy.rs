//! Chooses merges.
//!
//! Sizes are only compared with each other, so a trickle of small flushes costs as little for each
//! byte as a load. The fresh runs join the top level unless that is far larger, and otherwise
//! become a new level. A level that is too large for the one below passes on a slice at a time.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::filter::{Fate, Retention};
use super::merge::{Input, Merge, cut};
use super::{KeySpan, Run, Runs, Slice, bytes_of, overlapping};

/// A slice is worth cleaning if one in so many of its versions can go.
const GARBAGE_PART: u64 = 4;

/// When merges are due.
#[derive(Clone, Copy, Debug)]
pub struct MergePolicy {
    /// So many fresh runs are merged.
    pub fresh_runs: usize,
    /// How many times as large as a level the next one is. It is at least 2.
    pub ratio: u64,
    /// Smaller files are merged with their neighbours also if they overlap nothing.
    pub small_file_bytes: u64,
}

/// What a cleanup also writes a file again for, although that may remove no version.
#[derive(Clone, Copy, Debug, Default)]
pub struct Chores {
    /// It has any intent of a decided transaction, whose outcome must be remembered until then.
    pub intents: bool,
    /// It was written before the relation's columns were known.
    pub columns: bool,
}

impl Default for MergePolicy {
    fn default() -> Self {
        Self { fresh_runs: 4, ratio: 8, small_file_bytes: 4 << 20 }
    }
}

impl Runs {
    /// The next merge that keeps the number of runs small, if one is due.
    pub fn next_merge(&self, policy: &MergePolicy) -> Option<Merge> {
        // Levels go first, or constant flushes would make ever more of them.
        let intact = self.intact();
        let sizes: Vec<u64> = intact.iter().map(|run| bytes_of(run)).collect();
        let is_too_large = |level: &usize| sizes[*level] * policy.ratio > sizes[level + 1];
        let Some(level) = (self.fresh..sizes.len().saturating_sub(1)).find(is_too_large) else {
            return (self.fresh.min(sizes.len()) >= policy.fresh_runs.max(1))
                .then(|| self.merge_fresh(policy, intact));
        };
        let cost = |slice: &&Slice| {
            u128::from(bytes_of(self.below(level, slice))) * u128::from(u32::MAX)
                / u128::from(slice.file.bytes())
        };
        let cheapest = self.runs[level].iter().min_by_key(cost)?;
        Some(self.pass_down(policy, level, cheapest, false))
    }

    /// The next merge that removes dropped keys, or many versions that no snapshot needs. Repeating
    /// it ends, unless there are new writes.
    pub fn next_cleanup(
        &self,
        policy: &MergePolicy,
        retention: Retention<'_>,
        chores: Chores,
    ) -> Option<Merge> {
        let intact = self.intact();
        for (run, slices) in intact.iter().enumerate() {
            for slice in slices.iter() {
                let summary = slice.file.summary();
                let is_old = retention.has_passed(summary);
                let are_many = |count: u64| is_old && count * GARBAGE_PART >= summary.versions;
                let in_place = slice.is_narrowed()
                    || (chores.columns && summary.columns == 0)
                    || retention.aborted(summary) * GARBAGE_PART >= summary.versions
                    || self.has_needless_intents(run, slice, retention, chores)
                    || are_many(summary.superseded)
                    || (are_many(summary.deletions) && self.hides_nothing(slice));
                if run < self.fresh && (in_place || are_many(summary.deletions)) {
                    return Some(self.merge_fresh(policy, intact));
                }
                if in_place {
                    return Some(self.in_place(run, slice));
                }
                // Deletions go to what they hide, unless that writes far more rows than it removes.
                if are_many(summary.deletions) && run + 1 < intact.len() {
                    let below = self.below(run, slice).iter().map(|it| it.file.summary().versions);
                    if below.sum::<u64>() <= summary.deletions * policy.ratio {
                        return Some(self.pass_down(policy, run, slice, true));
                    }
                }
            }
        }
        None
    }

    /// A merge that writes one narrowed slice again. It needs room for at most that slice's file,
    /// and then frees the file.
    pub fn next_trim(&self) -> Option<Merge> {
        let runs = self.intact().iter().enumerate();
        let slices = runs.flat_map(|(run, slices)| slices.iter().map(move |slice| (run, slice)));
        let narrowed = slices.filter(|(_, slice)| slice.is_narrowed());
        let (run, slice) = narrowed.min_by_key(|(_, slice)| slice.file.bytes())?;
        Some(self.in_place(run, slice))
    }

    /// The next step of merging all runs into one, for the keys from `from` on, and the key at
    /// which the step ends. It takes at most one slice of each run and ends with one of those. It
    /// only narrows the others, whose files stay until later steps or [`Self::next_trim`].
    pub fn next_compaction(
        &self,
        from: &Bytes,
        retention: Retention<'_>,
    ) -> Option<(Merge, Bytes)> {
        let rest = KeySpan { lo: from, hi: None };
        let firsts = self.runs.iter().filter_map(|run| run[overlapping(run, rest)].first());
        let end = firsts.map(|slice| &slice.hi).min()?.clone();
        let cuts = vec![from.clone(), end.clone()];
        let divided = Self { runs: self.runs.iter().map(|run| cut(run, &cuts)).collect(), ..*self };
        let keys = KeySpan { lo: from, hi: Some(&end) };
        let mut inputs = Vec::new();
        for (run, slices) in divided.runs.iter().enumerate() {
            let taken = slices[overlapping(slices, keys)].iter().cloned();
            inputs.extend(taken.map(|slice| Input { run, slice }));
        }
        let has_garbage = inputs.iter().any(|Input { slice, .. }| {
            let summary = slice.file.summary();
            slice.is_narrowed()
                || summary.deletions + summary.superseded > 0
                || summary.tags.keys().any(|tag| retention.outcome(*tag) != Fate::Undecided)
        });
        let mut merge = Merge::new(&divided, self.runs.len() - 1, inputs, |_| false, has_garbage);
        merge.cuts = cuts;
        Some((merge, end))
    }

    /// About how many versions a compaction may remove, and how many there are. Any version that
    /// lies above older ones may have replaced one.
    pub fn garbage(&self, retention: Retention<'_>) -> (u64, u64) {
        let (mut garbage, mut all) = (0, 0);
        for (run, slices) in self.runs.iter().enumerate() {
            for slice in slices.iter() {
                let summary = slice.file.summary();
                let covers = (run..self.runs.len() - 1).any(|it| !self.below(it, slice).is_empty());
                let old =
                    if covers { summary.versions } else { summary.deletions + summary.superseded };
                garbage +=
                    retention.aborted(summary).max(u64::from(retention.has_passed(summary)) * old);
                all += summary.versions;
            }
        }
        (if self.intact().len() < self.runs.len() { 0 } else { garbage }, all)
    }

    /// The runs above the newest one with a damaged file.
    fn intact(&self) -> &[Run] {
        let is_damaged =
            |run: &Run| run.iter().any(|it| it.file.is_damaged.load(Ordering::Relaxed));
        &self.runs[..self.runs.iter().position(is_damaged).unwrap_or(self.runs.len())]
    }

    fn merge_fresh(&self, policy: &MergePolicy, intact: &[Run]) -> Merge {
        let fresh = self.fresh.min(intact.len());
        let bytes: u64 = intact[..fresh].iter().map(|run| bytes_of(run)).sum();
        let joins = intact.get(fresh).is_some_and(|top| bytes_of(top) <= bytes * policy.ratio);
        let target = if joins { fresh } else { fresh - 1 };
        let inputs = (0..=target).flat_map(|run| {
            self.runs[run].iter().map(move |slice| Input { run, slice: slice.clone() })
        });
        Merge::new(self, target, inputs.collect(), |slice| policy.is_small(slice), false)
    }

    fn in_place(&self, run: usize, slice: &Slice) -> Merge {
        Merge::new(self, run, vec![Input { run, slice: slice.clone() }], |_| false, true)
    }

    fn pass_down(
        &self,
        policy: &MergePolicy,
        level: usize,
        slice: &Slice,
        must_be_written: bool,
    ) -> Merge {
        let lower = &self.runs[level + 1];
        let mut taken = overlapping(lower, slice.span());
        if taken.start > 0 && policy.is_small(&lower[taken.start - 1]) {
            taken.start -= 1;
        }
        if lower.get(taken.end).is_some_and(|next| policy.is_small(next)) {
            taken.end += 1;
        }
        let inputs =
            lower[taken].iter().map(|slice| Input { run: level + 1, slice: slice.clone() });
        let inputs = inputs.chain([Input { run: level, slice: slice.clone() }]).collect();
        Merge::new(self, level + 1, inputs, |slice| policy.is_small(slice), must_be_written)
    }

    /// The slices of the next level that a slice overlaps.
    fn below(&self, level: usize, slice: &Slice) -> &[Slice] {
        let lower = &self.runs[level + 1];
        &lower[overlapping(lower, slice.span())]
    }

    /// Whether a slice should be written again for the intents of a decided transaction, and would
    /// then have none of them. Many are worth it if the first or the last of them may be undone.
    fn has_needless_intents(
        &self,
        run: usize,
        slice: &Slice,
        retention: Retention<'_>,
        chores: Chores,
    ) -> bool {
        let summary = slice.file.summary();
        summary.tags.iter().any(|(tag, intents)| {
            let is_undone = |at| (retention.fate)(*tag, at) == Fate::Aborted;
            let are_many_void = || {
                intents * GARBAGE_PART >= summary.versions
                    && (is_undone(summary.oldest) || is_undone(summary.newest))
            };
            let mut newer =
                self.runs[..run].iter().flat_map(|run| &run[overlapping(run, slice.span())]);
            (chores.intents || are_many_void())
                && retention.outcome(*tag) != Fate::Undecided
                && !newer.any(|slice| slice.file.summary().tags.contains_key(tag))
        })
    }

    /// Whether no other slice may have a version that one of this slice's deletions hides.
    fn hides_nothing(&self, slice: &Slice) -> bool {
        let mut others = self.runs.iter().flat_map(|run| &run[overlapping(run, slice.span())]);
        others.all(|it| it.is(slice) || it.file.summary().oldest > slice.file.summary().newest)
    }
}

impl MergePolicy {
    fn is_small(&self, slice: &Slice) -> bool {
        slice.file.bytes() < self.small_file_bytes
    }
}
