//! Estimates and samples of a range of keys, and the keys that a scan with bounds must read. None
//! of them reads more than a few blocks of a file.

use std::ops::Range;

use common::ids::Timestamp;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{KeySpan, Runs, Slice, overlapping};
use crate::error::Result;
use crate::file::{Access, ColumnBounds, FileCursor};
use crate::rows::Width;
use crate::version::start_of;

/// A sample is made smaller if its rows would take more.
const SAMPLE_BYTES_MAX: f64 = (16 << 20) as f64;

/// A key that stands for some others.
#[derive(Clone, Debug)]
pub struct Sample {
    pub key: Vec<u8>,
    /// For how many.
    pub keys: f64,
    /// If it is of a settled slice: its row, and the mean size of a key with its row there.
    pub row: Option<(Vec<u8>, f64)>,
}

impl Slice {
    /// The shares of its file at which some keys begin and end.
    fn shares(&self, keys: KeySpan<'_>) -> Result<Range<f64>> {
        let Range { start, end } = self.clamp(keys);
        Ok(self.file.share_before(start)?..self.file.share_before(end)?)
    }

    fn clamp<'a>(&'a self, keys: KeySpan<'a>) -> Range<&'a [u8]> {
        keys.lo.max(&self.lo)..keys.hi.map_or(&*self.hi, |hi| hi.min(&self.hi))
    }

    /// Samples so many of some keys, which lie at these shares of its file.
    fn sample(
        &self,
        keys: KeySpan<'_>,
        shares: &Range<f64>,
        count: usize,
    ) -> Result<Vec<FileCursor>> {
        let (keys, step) = (self.clamp(keys), (shares.end - shares.start) / count as f64);
        let mut cursors: Vec<FileCursor> = Vec::new();
        for number in 0..count {
            let random = xxh3_64_with_seed(keys.start, number as u64);
            let share = shares.start + step * (number as f64 + (random >> 48) as f64 / 65_536.0);
            let cursor = self.file.cursor_at_share(share)?;
            let is_new = cursors.last().is_none_or(|last| last.position() != cursor.position());
            cursors.extend((is_new && keys.contains(&cursor.key())).then_some(cursor));
        }
        if cursors.is_empty() {
            let first = FileCursor::at(&self.file, start_of(keys.start), Access::Once)?;
            cursors.extend(first.filter(|first| keys.contains(&first.key())));
        }
        Ok(cursors)
    }
}

impl Runs {
    /// About how many bytes of files some keys take.
    pub fn stored_bytes(&self, keys: KeySpan<'_>) -> Result<u64> {
        let of_slice = |slice: &Slice| {
            let Range { start, end } = slice.shares(keys)?;
            Ok(((end - start) * slice.file.bytes() as f64).round() as u64)
        };
        self.slices(keys).map(of_slice).sum()
    }

    /// About how many versions some keys have, and the size of those before compression.
    pub fn versions(&self, keys: KeySpan<'_>) -> Result<(f64, f64)> {
        let (mut versions, mut bytes) = (0.0, 0.0);
        for slice in self.slices(keys) {
            let (summary, Range { start, end }) = (slice.file.summary(), slice.shares(keys)?);
            versions += (end - start) * summary.versions as f64;
            bytes += (end - start) * summary.row_bytes as f64;
        }
        Ok((versions, bytes))
    }

    /// Divides what each slice has of some keys into stretches of about `grain` bytes, or of a
    /// group of blocks if that is more. Returns the first key and the size of each, in no order.
    pub fn stretches(&self, keys: KeySpan<'_>, grain: u64) -> Result<Vec<(Vec<u8>, u64)>> {
        let mut stretches = Vec::new();
        for slice in self.slices(keys) {
            let (keys, Range { start, end }) = (slice.clamp(keys), slice.shares(keys)?);
            let bytes = (end - start) * slice.file.bytes() as f64;
            let count = (bytes / grain.max(1) as f64) as usize;
            let mut starts = vec![keys.start.to_vec()];
            if count > 1 {
                starts.extend(slice.file.group_bounds(keys, count)?);
            }
            let each = (bytes / starts.len() as f64) as u64;
            stretches.extend(starts.into_iter().map(|start| (start, each)));
        }
        Ok(stretches)
    }

    /// About `count` of some keys, in their order, and at least one of each slice. A key counts
    /// once, however many runs have it, and also if it is deleted.
    ///
    /// A slice is *settled* if each of its versions is the present row of its key, as far as the
    /// runs show, and `is_settled` agrees. With `sums_settled`, one key stands for such a slice.
    pub fn sample(
        &self,
        keys: KeySpan<'_>,
        (count, sums_settled): (usize, bool),
        is_settled: impl Fn(&Slice) -> bool,
    ) -> Result<Vec<Sample>> {
        let (versions, bytes) = self.versions(keys)?;
        let spacing = (versions / count.max(1) as f64).max(bytes / SAMPLE_BYTES_MAX).max(1.0);
        let mut samples = Vec::new();
        for (number, run) in self.runs.iter().enumerate() {
            let newer = Self { runs: self.runs[..number].to_vec(), ..*self };
            for slice in &run[overlapping(run, keys)] {
                let (summary, shares) = (slice.file.summary(), slice.shares(keys)?);
                let is_settled = summary.deletions + summary.superseded == 0
                    && newer.slices(slice.span()).next().is_none()
                    && is_settled(slice);
                let own = (shares.end - shares.start) * summary.versions as f64;
                let count = if is_settled && sums_settled { 1.0 } else { (own / spacing).ceil() };
                let cursors = slice.sample(keys, &shares, count as usize)?;
                let weight = own / cursors.len() as f64;
                let mean = summary.row_bytes as f64 / summary.versions.max(1) as f64;
                for mut cursor in cursors {
                    let key = cursor.key().to_vec();
                    if is_settled {
                        let row = cursor.version(None)?.value.map(|row| (row.to_vec(), mean));
                        samples.push(Sample { key, keys: weight, row });
                    } else if newer.find(&key, Timestamp::MAX, |_| true, |_| ())?.is_none()
                        // Only a key's newest version stands for it.
                        && !(summary.superseded > 0 && cursor.step_back()? && cursor.key() == key)
                    {
                        samples.push(Sample { key, keys: weight, row: None });
                    }
                }
            }
        }
        samples.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        Ok(samples)
    }

    /// The next keys from `from` on of which a version may be a row within all bounds; `None` if
    /// there are no more. No key before them has such a version, so none of those needs reading,
    /// whichever version counts. The range is empty if the search has only come that far.
    pub fn next_within(
        &self,
        from: &[u8],
        widths: &[Width],
        bounds: &[ColumnBounds],
    ) -> Result<Option<Range<Vec<u8>>>> {
        let mut best: Option<Range<Vec<u8>>> = None;
        for run in self.runs.iter().rev() {
            let rest = KeySpan { lo: from, hi: best.as_ref().map(|best| &*best.start) };
            let Some(slice) = run[overlapping(run, rest)].first() else { continue };
            let lo = from.max(&slice.lo);
            let found = slice.file.keys_within(lo, widths, bounds)?;
            let inside = |key: &[u8]| key.clamp(lo, &slice.hi).to_vec();
            let found = found.map_or(inside(&slice.hi)..inside(&slice.hi), |found| {
                inside(&found.start)..inside(&found.end)
            });
            best = best.filter(|best| best.start <= found.start).or(Some(found));
        }
        Ok(best)
    }
}
