//! The versions of several runs in one order, forwards or backwards.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use common::ids::Timestamp;

use super::{KeySpan, Run, Runs, overlapping};
use crate::error::{FileError, Result};
use crate::file::{Access, FileCursor, PlainRows, Projection};
use crate::version::{Position, Stamp, Version, start_of};

/// It begins before its first version. After an error it must be dropped.
pub struct RunsCursor<'a> {
    walk: Walk<'a>,
    /// The runs that have versions left, from new to old.
    runs: Vec<RunCursor>,
    /// The run whose version the cursor is at.
    current: Option<usize>,
    /// Whether an older run is at the same position.
    has_duplicates: bool,
    projection: Option<&'a Projection>,
}

#[derive(Clone, Copy)]
struct Walk<'a> {
    keys: KeySpan<'a>,
    reverse: bool,
    access: Access,
    /// Where it begins, if not at an end of its keys.
    start: Option<Position<'a>>,
}

struct RunCursor {
    run: Run,
    /// The slices that have not been opened.
    slices: Range<usize>,
    /// The slice that `file` is in.
    slice: usize,
    file: FileCursor,
}

impl Runs {
    /// A cursor over some keys. In `reverse` it also has each key's versions from old to new.
    pub fn cursor<'a>(
        &self,
        keys: KeySpan<'a>,
        reverse: bool,
        access: Access,
    ) -> Result<RunsCursor<'a>> {
        RunsCursor::open(&self.runs, Walk { keys, reverse, access, start: None })
    }

    /// As [`Self::cursor`], but it begins at the place of a key's version of that time, or in
    /// `reverse` before it.
    pub fn cursor_from<'a>(
        &self,
        keys: KeySpan<'a>,
        reverse: bool,
        access: Access,
        (key, at): (&'a [u8], Timestamp),
    ) -> Result<RunsCursor<'a>> {
        let start = Some((key, Reverse(at)));
        RunsCursor::open(&self.runs, Walk { keys, reverse, access, start })
    }
}

impl RunsCursor<'static> {
    pub(super) fn of_merge(runs: &[Run]) -> Result<Self> {
        let access = Access::Sequential;
        Self::open(runs, Walk { keys: KeySpan::ALL, reverse: false, access, start: None })
    }
}

impl<'a> RunsCursor<'a> {
    fn open(runs: &[Run], walk: Walk<'a>) -> Result<Self> {
        let mut cursors = Vec::new();
        for run in runs {
            let mut slices = overlapping(run, walk.keys);
            if let Some((slice, file)) = walk.enter(run, &mut slices)? {
                cursors.push(RunCursor { run: Arc::clone(run), slices, slice, file });
            }
        }
        Ok(Self { walk, runs: cursors, current: None, has_duplicates: false, projection: None })
    }

    /// Leaves out of its rows what a reader does not need.
    #[must_use]
    pub fn projected(self, projection: &'a Projection) -> Self {
        Self { projection: Some(projection), ..self }
    }

    /// Goes to the first or the next version, and returns whether there is one.
    pub fn step(&mut self) -> Result<bool> {
        if let Some(current) = self.current.take() {
            // An older run's version at the same position is hidden, and is passed with this one.
            for older in (current + 1..self.runs.len()).rev().filter(|_| self.has_duplicates) {
                if self.runs[older].file.position() == self.runs[current].file.position()
                    && !self.runs[older].step(self.walk)?
                {
                    self.runs.remove(older);
                }
            }
            if !self.runs[current].step(self.walk)? {
                self.runs.remove(current);
            }
        }
        let Some(first) = self.runs.first() else { return Ok(false) };
        let (mut current, mut position) = (0, first.file.position());
        self.has_duplicates = false;
        for (index, run) in self.runs.iter().enumerate().skip(1) {
            let order = run.file.position().cmp(&position);
            if order.is_eq() {
                self.has_duplicates = true;
            } else if order.is_gt() == self.walk.reverse {
                (current, position) = (index, run.file.position());
            }
        }
        self.current = Some(current);
        Ok(true)
    }

    pub fn key(&self) -> &[u8] {
        self.runs[self.at()].file.key()
    }

    pub fn stamp(&self) -> Stamp {
        self.runs[self.at()].file.stamp()
    }

    pub fn is_deletion(&self) -> bool {
        self.runs[self.at()].file.is_deletion()
    }

    /// The version with its row, which is put together now.
    pub fn version(&mut self) -> Result<Version<'_>> {
        let current = self.at();
        self.runs[current].file.version(self.projection)
    }

    /// Instead of [`Self::version`], for a projected cursor that goes forward: the row that it is
    /// at and some that follow, as columns. Each of the others is the newest version of its key.
    /// `take` gets the stamp of the next ones and their number, and says how many of them are
    /// wanted. The cursor is at the last one afterwards.
    ///
    /// It is `None` if the block also has deletions, older versions or rows of other columns.
    #[inline]
    pub fn plain_rows(
        &mut self,
        take: impl FnMut(Stamp, usize) -> usize,
    ) -> Result<Option<PlainRows<'_>>> {
        let Some(projection) = self.projection.filter(|_| !self.walk.reverse) else {
            return Ok(None);
        };
        let current = self.at();
        let (newer, rest) = self.runs.split_at_mut(current);
        let Some((own, older)) = rest.split_first_mut() else { return Ok(None) };
        let others = newer.iter().chain(&*older).map(|run| run.file.key());
        let end = others.chain(self.walk.keys.hi).fold(&*own.run[own.slice].hi, Ord::min);
        own.file.plain_rows(projection, end, take)
    }

    fn at(&self) -> usize {
        self.current.expect("the last step has found a version")
    }
}

impl RunCursor {
    /// Returns false if the run has no further version.
    #[inline]
    fn step(&mut self, walk: Walk<'_>) -> Result<bool> {
        let has_moved = if walk.reverse { self.file.step_back()? } else { self.file.step()? };
        if has_moved && walk.goes_on(self.run[self.slice].span(), self.file.key()) {
            return Ok(true);
        }
        let Some(next) = walk.enter(&self.run, &mut self.slices)? else { return Ok(false) };
        (self.slice, self.file) = next;
        Ok(true)
    }
}

impl Walk<'_> {
    /// Opens slices until one has a version. A narrowed slice may have none.
    fn enter(&self, run: &Run, slices: &mut Range<usize>) -> Result<Option<(usize, FileCursor)>> {
        while let Some(index) = if self.reverse { slices.next_back() } else { slices.next() } {
            let slice = &run[index];
            if !slice.may_have(self.keys)? {
                continue;
            }
            let cursor = if self.reverse {
                let end = self.keys.hi.map_or(&*slice.hi, |hi| hi.min(&slice.hi));
                let end = self.start.into_iter().fold(start_of(end), Position::min);
                FileCursor::before(&slice.file, end, self.access)?
            } else {
                let start = start_of(self.keys.lo.max(&slice.lo));
                let start = self.start.into_iter().fold(start, Position::max);
                FileCursor::at(&slice.file, start, self.access)?
            };
            if let Some(cursor) = cursor.filter(|it| self.goes_on(slice.span(), it.key())) {
                if !(&*slice.lo..&*slice.hi).contains(&cursor.key()) {
                    return Err(FileError::Malformed("a file's index leads to other keys"));
                }
                return Ok(Some((index, cursor)));
            }
        }
        Ok(None)
    }

    /// Whether a key is before the far ends of the walk and of a slice.
    #[inline]
    fn goes_on(&self, slice: KeySpan<'_>, key: &[u8]) -> bool {
        [slice, self.keys].iter().all(|keys| match self.reverse {
            true => keys.lo <= key,
            false => keys.hi.is_none_or(|hi| key < hi),
        })
    }
}
