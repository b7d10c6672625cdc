//! The files of one relation, as runs from new to old.
//!
//! A *slice* is a range of keys in a file, and a *run* a sorted list of disjoint slices. Each flush
//! adds a *fresh* run. Merges turn those into *levels*, each of which is several times as large as
//! the one above it ([`policy`]). Dropping keys removes or narrows slices, and reads nothing.
//!
//! # Which version counts
//!
//! Timestamps decide, and not the order of the runs: a move or an index build writes versions with
//! their old timestamps into a new run. Only of two versions with the same key and timestamp does
//! the newer run's count. Merges therefore combine only neighbouring runs.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::Timestamp;

use crate::error::Result;
use crate::file::{Access, File, FileCursor};
use crate::version::{Stamp, Version};

mod cursor;
mod filter;
mod manifest;
mod merge;
mod policy;
mod survey;

pub use cursor::RunsCursor;
pub use filter::{Fate, Retention, VersionFilter};
pub use merge::{Merge, Rewrite};
pub use policy::{Chores, MergePolicy};
pub use survey::Sample;

/// The keys from `lo` on and before `hi`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeySpan<'a> {
    pub lo: &'a [u8],
    /// `None` is after all keys.
    pub hi: Option<&'a [u8]>,
}

impl KeySpan<'_> {
    pub const ALL: Self = Self { lo: &[], hi: None };
}

/// The versions of a file that have a key in `lo..hi`.
#[derive(Clone, Debug)]
pub struct Slice {
    pub file: Arc<File>,
    pub lo: Bytes,
    pub hi: Bytes,
}

impl Slice {
    fn whole(file: Arc<File>) -> Self {
        let lo = Bytes::copy_from_slice(&file.summary().first_key);
        let hi = Bytes::from([&*file.summary().last_key, &[0]].concat());
        Self { file, lo, hi }
    }

    fn span(&self) -> KeySpan<'_> {
        KeySpan { lo: &self.lo, hi: Some(&self.hi) }
    }

    /// False if its file's filter shows that it has none of these keys.
    fn may_have(&self, keys: KeySpan<'_>) -> Result<bool> {
        keys.hi.map_or(Ok(true), |hi| self.file.may_have_keys(keys.lo, hi))
    }

    fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file) && self.span() == other.span()
    }

    /// Whether its file has keys outside of it.
    pub fn is_narrowed(&self) -> bool {
        let summary = self.file.summary();
        *summary.first_key < *self.lo || *self.hi <= *summary.last_key
    }

    /// What is left of it before and after some keys.
    fn without(&self, keys: KeySpan<'_>) -> impl Iterator<Item = Self> {
        let key = |key: &[u8]| Bytes::copy_from_slice(key.clamp(&self.lo, &self.hi));
        let before = Self { hi: key(keys.lo), ..self.clone() };
        let after = keys.hi.map(|hi| Self { lo: key(hi), ..self.clone() });
        [before].into_iter().chain(after).filter(|slice| slice.lo < slice.hi)
    }
}

type Run = Arc<[Slice]>;

/// The positions of the slices of a run that may have some of these keys.
fn overlapping(run: &[Slice], keys: KeySpan<'_>) -> Range<usize> {
    let start = run.partition_point(|slice| *slice.hi <= *keys.lo);
    let end = run.partition_point(|slice| keys.hi.is_none_or(|hi| *slice.lo < *hi));
    start..end.max(start)
}

fn slice_with<'a>(run: &'a [Slice], key: &[u8]) -> Option<&'a Slice> {
    // The new keys of a serial column lie behind all slices.
    run.last().filter(|last| *key < *last.hi)?;
    run.get(run.partition_point(|slice| *slice.hi <= *key)).filter(|slice| *slice.lo <= *key)
}

fn bytes_of(slices: &[Slice]) -> u64 {
    slices.iter().map(|slice| slice.file.bytes()).sum()
}

/// See the module. A change gives a new value, and readers keep the one that they have.
#[derive(Clone, Debug, Default)]
pub struct Runs {
    /// From new to old. A run may be empty until the next merge.
    runs: Vec<Run>,
    /// How many of the first runs are fresh.
    fresh: usize,
    /// How many merges it has had.
    merges: u64,
}

impl Runs {
    /// One level of these files, whose keys must ascend from each to the next.
    pub fn of_level(files: Vec<Arc<File>>) -> Self {
        Self { fresh: 0, ..Self::default().with_flush(files) }
    }

    /// With a fresh run of these files, whose keys must ascend from each to the next.
    pub fn with_flush(&self, files: Vec<Arc<File>>) -> Self {
        let run: Run = files.into_iter().map(Slice::whole).collect();
        assert_disjoint(&run);
        self.with_newer(&Self { runs: vec![run], ..Self::default() })
    }

    /// With the runs of another as fresh ones.
    pub fn with_newer(&self, newer: &Self) -> Self {
        let added = newer.runs.iter().filter(|run| !run.is_empty());
        let runs: Vec<Run> = added.chain(&self.runs).cloned().collect();
        Self { fresh: self.fresh + runs.len() - self.runs.len(), runs, merges: self.merges }
    }

    /// With one more file, which joins the newest run if it overlaps none of its slices. This is
    /// for runs that no merge has.
    pub fn with_file(&self, file: Arc<File>) -> Self {
        let slice = Slice::whole(Arc::clone(&file));
        let place = self.runs.first().map(|newest| overlapping(newest, slice.span()));
        let Some(place) = place.filter(Range::is_empty) else { return self.with_flush(vec![file]) };
        let (mut joined, mut newest) = (self.clone(), self.runs[0].to_vec());
        newest.insert(place.start, slice);
        joined.runs[0] = newest.into();
        joined
    }

    /// Without any version of these keys.
    pub fn without(&self, keys: KeySpan<'_>) -> Self {
        let narrow = |run: &Run| {
            let hit = overlapping(run, keys);
            if hit.is_empty() || keys.hi.is_some_and(|hi| hi <= keys.lo) {
                return Arc::clone(run);
            }
            let left = run[hit.clone()].iter().flat_map(|slice| slice.without(keys));
            let after = run[hit.end..].iter().cloned();
            run[..hit.start].iter().cloned().chain(left).chain(after).collect()
        };
        Self { runs: self.runs.iter().map(narrow).collect(), ..*self }
    }

    /// The slices of each run, from new to old.
    pub fn runs(&self) -> impl Iterator<Item = &[Slice]> {
        self.runs.iter().map(|run| &**run).filter(|run| !run.is_empty())
    }

    /// How many of the runs no merge has taken yet.
    pub fn fresh(&self) -> usize {
        self.fresh
    }

    /// The slices that overlap some keys. Two of them may be of one file.
    pub fn slices<'a>(&'a self, keys: KeySpan<'a>) -> impl Iterator<Item = &'a Slice> {
        self.runs.iter().flat_map(move |run| &run[overlapping(run, keys)])
    }

    /// Only the slices that overlap some keys and are wanted, for a reader.
    pub fn only(&self, keys: KeySpan<'_>, mut is_wanted: impl FnMut(&Slice) -> bool) -> Self {
        let wanted = |run: &Run| {
            run[overlapping(run, keys)].iter().filter(|it| is_wanted(it)).cloned().collect()
        };
        Self { runs: self.runs.iter().map(wanted).collect(), ..*self }
    }

    /// False if bounds and filters show that no version has one of these keys.
    pub fn may_have(&self, keys: KeySpan<'_>) -> Result<bool> {
        any(self.slices(keys).map(|slice| slice.may_have(keys)))
    }

    /// As [`Self::may_have`] for one key.
    pub fn may_have_key(&self, key: &[u8]) -> Result<bool> {
        let slices = self.runs.iter().filter_map(|run| slice_with(run, key));
        any(slices.map(|slice| slice.file.may_have_key(key)))
    }

    /// Gives `take` the newest version of a key that was written at or below `from` and that
    /// `counts`. No other row is put together. `counts` may be asked in any order, and its last
    /// yes is for that version.
    pub fn find<T>(
        &self,
        key: &[u8],
        from: Timestamp,
        mut counts: impl FnMut(Stamp) -> bool,
        take: impl FnOnce(Version<'_>) -> T,
    ) -> Result<Option<T>> {
        let mut found: Option<FileCursor> = None;
        for slice in self.runs.iter().filter_map(|run| slice_with(run, key)) {
            let to_beat = found.as_ref().map(|found| found.stamp().written);
            let summary = slice.file.summary();
            if summary.oldest > from
                || Some(summary.newest) <= to_beat
                || !slice.file.may_have_key(key)?
            {
                continue;
            }
            let mut next = FileCursor::at(&slice.file, (key, Reverse(from)), Access::Random)?;
            while let Some(mut cursor) =
                next.take().filter(|it| it.key() == key && Some(it.stamp().written) > to_beat)
            {
                if counts(cursor.stamp()) {
                    found = Some(cursor);
                } else if cursor.step()? {
                    next = Some(cursor);
                }
            }
        }
        found.map(|mut cursor| cursor.version(None).map(take)).transpose()
    }
}

fn any(mut answers: impl Iterator<Item = Result<bool>>) -> Result<bool> {
    answers.find(|answer| !matches!(answer, Ok(false))).unwrap_or(Ok(false))
}

fn is_disjoint(run: &[Slice]) -> bool {
    run.windows(2).all(|pair| pair[0].hi <= pair[1].lo)
}

fn assert_disjoint(run: &[Slice]) {
    assert!(is_disjoint(run), "a run's slices are disjoint");
}
