//! A merge: slices of neighbouring runs become slices of the oldest of those runs.
//!
//! Its owner chooses it ([`super::policy`]), writes its files one by one ([`Rewrite`]), and then
//! applies it to the runs as they are by then ([`Runs::with_merge`]). Flushes and drops may happen
//! meanwhile. Slices that overlap nothing change their run without being written.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use common::ids::Timestamp;

use super::filter::{Retention, VersionFilter};
use super::{KeySpan, Run, Runs, RunsCursor, Slice, assert_disjoint, overlapping};
use crate::error::{FileError, Result};
use crate::file::{File, FileWriter};
use crate::version::Version;

/// A file ends once so many versions were left out of it, which keeps each step of a merge short.
const DROPPED_MAX: usize = 1 << 22;

/// A slice that takes part in a merge.
#[derive(Clone, Debug)]
pub(super) struct Input {
    /// The position of its run.
    pub(super) run: usize,
    pub(super) slice: Slice,
}

/// See the module.
#[derive(Debug)]
pub struct Merge {
    /// The runs when it was chosen.
    before: Runs,
    /// The position of the run that gets the result.
    target: usize,
    moved: Vec<Input>,
    /// The slices that are written again. No file may have keys of two parts, because other slices
    /// lie between them.
    parts: Vec<Vec<Input>>,
    /// The keys at which slices were divided for it.
    pub(super) cuts: Vec<Bytes>,
}

impl Merge {
    /// A merge of these slices, which must include all of the target's between them. One that
    /// overlaps no other is written again only if it `wants_company` and has such a neighbour, or
    /// if all `must_be_written`.
    pub(super) fn new(
        before: &Runs,
        target: usize,
        mut inputs: Vec<Input>,
        wants_company: impl Fn(&Slice) -> bool,
        must_be_written: bool,
    ) -> Self {
        inputs.sort_by(|one, other| one.slice.lo.cmp(&other.slice.lo));
        let mut merge = Self {
            before: before.clone(),
            target,
            moved: Vec::new(),
            parts: Vec::new(),
            cuts: Vec::new(),
        };
        let mut part: Vec<Input> = Vec::new();
        let mut end: &[u8] = &[];
        for (index, input) in inputs.iter().enumerate() {
            let slice = &input.slice;
            let overlaps = *slice.lo < *end
                || inputs.get(index + 1).is_some_and(|next| next.slice.lo < slice.hi);
            end = end.max(&slice.hi);
            if must_be_written || overlaps || wants_company(slice) {
                part.push(input.clone());
            } else {
                merge.add_part(std::mem::take(&mut part), must_be_written);
                merge.moved.push(input.clone());
            }
        }
        merge.add_part(part, must_be_written);
        merge
    }

    fn add_part(&mut self, part: Vec<Input>, must_be_written: bool) {
        if part.len() > 1 || must_be_written {
            self.parts.push(part);
        } else {
            self.moved.extend(part);
        }
    }

    /// The size of the files that it reads.
    pub fn input_bytes(&self) -> u64 {
        self.parts.iter().flatten().map(|input| input.slice.file.bytes()).sum()
    }

    /// Begins to write its files.
    pub fn rewrite(self) -> Rewrite {
        let written = || self.parts.iter().flatten().map(|input| &input.slice);
        let (others, _) = remove(&self.before.runs, 0, self.parts.iter().flatten());
        // The neighbours of a slice that comes down may overlap the slices that it joins.
        let keys = KeySpan {
            lo: written().map(|slice| &*slice.lo).min().unwrap_or_default(),
            hi: written().map(|slice| &*slice.hi).max(),
        };
        let newer = others[..self.target].iter().flat_map(|run| &run[overlapping(run, keys)]);
        let tags = newer.flat_map(|slice| slice.file.summary().tags.keys().copied()).collect();
        let filter = VersionFilter::new(others, tags);
        Rewrite { merge: self, next_part: 0, filter, cursor: None, last: None }
    }
}

/// Divides each slice of a run that has keys on both sides of one of these keys.
pub(super) fn cut(run: &Run, keys: &[Bytes]) -> Run {
    keys.iter().fold(Arc::clone(run), |run, key| {
        run.iter().flat_map(|slice| slice.without(KeySpan { lo: key, hi: Some(key) })).collect()
    })
}

/// The runs without some slices, and how many of those they had. `shift` runs have been added since
/// the slices were chosen.
fn remove<'a>(
    runs: &[Run],
    shift: usize,
    inputs: impl Iterator<Item = &'a Input>,
) -> (Vec<Run>, usize) {
    let mut gone = vec![HashSet::new(); runs.len()];
    for Input { run, slice } in inputs {
        let position = runs[run + shift].binary_search_by(|other| other.lo.cmp(&slice.lo)).ok();
        gone[run + shift].extend(position.filter(|at| runs[run + shift][*at].is(slice)));
    }
    let left = |(run, gone): (&Run, &HashSet<usize>)| match gone.is_empty() {
        true => Arc::clone(run),
        false => (0..run.len()).filter(|at| !gone.contains(at)).map(|at| run[at].clone()).collect(),
    };
    (runs.iter().zip(&gone).map(left).collect(), gone.iter().map(HashSet::len).sum())
}

/// The files of a merge while they are written.
pub struct Rewrite {
    merge: Merge,
    next_part: usize,
    filter: VersionFilter,
    /// At the next version of a part that is begun.
    cursor: Option<RunsCursor<'static>>,
    /// The key and the timestamp of the last version that was read.
    last: Option<(Vec<u8>, Timestamp)>,
}

impl Rewrite {
    /// Gives an empty writer the versions of the next file, which may be none. It returns false
    /// once all files are written. After an error the merge must begin again.
    pub fn fill(&mut self, writer: &mut FileWriter, retention: Retention<'_>) -> Result<bool> {
        let mut cursor = match self.cursor.take() {
            Some(cursor) => cursor,
            None => {
                let Some(part) = self.merge.parts.get(self.next_part) else { return Ok(false) };
                self.next_part += 1;
                // The files of an aborted load go without being read.
                let is_void =
                    |file: &File| retention.aborted(file.summary()) == file.summary().versions;
                let part: Vec<_> = part.iter().filter(|it| !is_void(&it.slice.file)).collect();
                let positions: BTreeSet<usize> = part.iter().map(|input| input.run).collect();
                let of_run = |run: usize| -> Run {
                    part.iter().filter(|it| it.run == run).map(|it| it.slice.clone()).collect()
                };
                let runs: Vec<Run> = positions.into_iter().map(of_run).collect();
                let mut cursor = RunsCursor::of_merge(&runs)?;
                if !cursor.step()? {
                    return Ok(true);
                }
                cursor
            }
        };
        let mut dropped = 0;
        while !writer.is_full_before(cursor.key()) {
            let is_new_key = self.last.as_ref().is_none_or(|(key, _)| key != cursor.key());
            if is_new_key && dropped >= DROPPED_MAX {
                break;
            }
            self.follow(&cursor)?;
            let kept =
                self.filter.keep(retention, cursor.key(), cursor.stamp(), cursor.is_deletion());
            if let Some(stamp) = kept {
                writer.push(&Version { stamp, ..cursor.version()? });
            } else {
                dropped += 1;
            }
            if !cursor.step()? {
                return Ok(true);
            }
        }
        self.cursor = Some(cursor);
        Ok(true)
    }

    /// After damage has ended the merge: finds the damaged files, which later merges then avoid.
    pub fn note_damage(&self) {
        for Input { slice, .. } in self.merge.parts.iter().flatten() {
            slice.file.is_damaged.fetch_or(slice.file.verify().is_err(), Ordering::Relaxed);
        }
    }

    /// Notes the cursor's position, which only a damaged file puts before the last one.
    fn follow(&mut self, cursor: &RunsCursor<'_>) -> Result<()> {
        let written = cursor.stamp().written;
        if self.last.as_ref().is_some_and(|(key, at)| (&**key, written) >= (cursor.key(), *at)) {
            return Err(FileError::Malformed("versions are out of order"));
        }
        let last = self.last.get_or_insert_default();
        cursor.key().clone_into(&mut last.0);
        last.1 = written;
        Ok(())
    }
}

impl Runs {
    /// The runs after a merge that has written these files. It is `None`, and the files are of no
    /// use, if meanwhile another merge was applied, some of its keys were dropped, or a transaction
    /// whose intents it has raised flushed further ones.
    pub fn with_merge(&self, rewrite: Rewrite, files: Vec<Arc<File>>) -> Option<Self> {
        let merge = &rewrite.merge;
        let flushed = self.fresh.checked_sub(merge.before.fresh)?;
        if self.merges != merge.before.merges
            || self.runs.len() != merge.before.runs.len() + flushed
        {
            return None;
        }
        let (newer, older) = self.runs.split_at(flushed);
        let divided = older.iter().map(|run| cut(run, &merge.cuts));
        let runs: Vec<Run> = newer.iter().cloned().chain(divided).collect();
        let inputs = || merge.parts.iter().flatten().chain(&merge.moved);
        let (mut runs, found) = remove(&runs, flushed, inputs());
        let newer = newer.iter().flat_map(|run| run.iter());
        let mut tags = newer.flat_map(|slice| slice.file.summary().tags.keys());
        if found < inputs().count() || tags.any(|tag| rewrite.filter.raised.contains(tag)) {
            return None;
        }
        let target = &mut runs[merge.target + flushed];
        let mut slices = target.to_vec();
        slices.extend(merge.moved.iter().map(|input| input.slice.clone()));
        slices.extend(files.into_iter().map(Slice::whole));
        slices.sort_by(|one, other| one.lo.cmp(&other.lo));
        assert_disjoint(&slices);
        *target = slices.into();

        // A fresh run that has received the others is a level now.
        let fresh = self.fresh.min(merge.target + flushed);
        let fresh = runs[..fresh].iter().filter(|run| !run.is_empty()).count();
        runs.retain(|run| !run.is_empty());
        Some(Self { runs, fresh, merges: self.merges + 1 })
    }
}
