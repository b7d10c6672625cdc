//! Chooses merges.
//!
//! Sizes are only compared with each other, so a trickle of small flushes costs as little for each
//! byte as a load. The fresh runs join the top level unless that is far larger, and otherwise
//! become a new level. A level that is too large for the one below passes on a slice at a time.

use super::filter::{Fate, Retention};
use super::merge::{Input, Merge};
use super::{Runs, Slice, bytes_of, overlapping};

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

impl Default for MergePolicy {
    fn default() -> Self {
        Self { fresh_runs: 4, ratio: 8, small_file_bytes: 4 << 20 }
    }
}

impl Runs {
    /// The next merge that keeps the number of runs small, if one is due.
    pub fn next_merge(&self, policy: &MergePolicy) -> Option<Merge> {
        // Levels go first, or constant flushes would make ever more of them.
        let sizes: Vec<u64> = self.runs.iter().map(|run| bytes_of(run)).collect();
        let is_too_large = |level: &usize| sizes[*level] * policy.ratio > sizes[level + 1];
        let Some(level) = (self.fresh..sizes.len().saturating_sub(1)).find(is_too_large) else {
            return (self.fresh >= policy.fresh_runs.max(1)).then(|| self.merge_fresh(policy));
        };
        let cost = |slice: &&Slice| {
            u128::from(bytes_of(self.below(level, slice))) * u128::from(u32::MAX)
                / u128::from(slice.file.bytes())
        };
        let cheapest = self.runs[level].iter().min_by_key(cost)?;
        Some(self.pass_down(policy, level, cheapest, false))
    }

    /// The next merge that removes dropped keys, decided write intents, or many versions that no
    /// snapshot needs. Repeating it ends, unless there are new writes. It may write a whole file
    /// for one intent, so it is for times when nothing else is due.
    pub fn next_cleanup(&self, policy: &MergePolicy, retention: Retention<'_>) -> Option<Merge> {
        for (run, slices) in self.runs.iter().enumerate() {
            for slice in slices.iter() {
                let summary = slice.file.summary();
                let is_old = summary.tags.is_empty() && summary.newest <= retention.oldest;
                let are_many = |count: u64| is_old && count * GARBAGE_PART >= summary.versions;
                let in_place = slice.is_narrowed()
                    || self.has_decided_intents(run, slice, retention)
                    || are_many(summary.superseded)
                    || (are_many(summary.deletions) && self.hides_nothing(slice));
                if run < self.fresh && (in_place || are_many(summary.deletions)) {
                    return Some(self.merge_fresh(policy));
                }
                if in_place {
                    let input = Input { run, slice: slice.clone() };
                    return Some(Merge::new(self, run, vec![input], |_| false, true));
                }
                // Deletions go to what they hide, unless that writes far more rows than it removes.
                if are_many(summary.deletions) && run + 1 < self.runs.len() {
                    let below = self.below(run, slice).iter().map(|it| it.file.summary().versions);
                    if below.sum::<u64>() <= summary.deletions * policy.ratio {
                        return Some(self.pass_down(policy, run, slice, true));
                    }
                }
            }
        }
        None
    }

    fn merge_fresh(&self, policy: &MergePolicy) -> Merge {
        let fresh: u64 = self.runs[..self.fresh].iter().map(|run| bytes_of(run)).sum();
        let joins =
            self.runs.get(self.fresh).is_some_and(|top| bytes_of(top) <= fresh * policy.ratio);
        let target = if joins { self.fresh } else { self.fresh - 1 };
        let inputs = (0..=target).flat_map(|run| {
            self.runs[run].iter().map(move |slice| Input { run, slice: slice.clone() })
        });
        Merge::new(self, target, inputs.collect(), |slice| policy.is_small(slice), false)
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

    /// Whether writing a slice again would leave it without the intents of some transaction.
    fn has_decided_intents(&self, run: usize, slice: &Slice, retention: Retention<'_>) -> bool {
        let summary = slice.file.summary();
        summary.tags.iter().any(|tag| {
            let mut newer = self.runs[..run].iter().flat_map(|run| run.iter());
            (retention.fate)(*tag, Default::default()) != Fate::Undecided
                && !newer.any(|slice| slice.file.summary().tags.contains(tag))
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
