//! The size of a range and samples of its rows, from the memtables and a few blocks of the files.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use common::ids::{RelationId, Timestamp};
use table_files::{FileSummary, KeySpan, Sample, Slice};

use super::merge::Merge;
use super::{Outcome, ReadOutcome, Reader, ScanRange, View, scan};
use crate::columns::RowLayout;
use crate::error::StorageError;
use crate::memtable::Changes;
use crate::tree::{Position, Version};

/// A row that stands for some rows.
#[derive(Clone, Copy, Debug)]
pub struct SampledRow<'a> {
    pub key: &'a [u8],
    pub row: &'a [u8],
    /// How many those are, and the size of their keys and rows.
    pub rows: f64,
    pub bytes: f64,
}

/// How finely the table files are sampled.
#[derive(Clone, Copy, Debug)]
pub enum Sampling {
    /// About so many rows, evenly spread.
    Rows(usize),
    /// Only the sums matter. About so many rows are read where the files' summaries do not tell.
    Sums(usize),
}

impl<'a> SampledRow<'a> {
    /// A row that stands for so many of its size.
    pub fn new(key: &'a [u8], row: &'a [u8], rows: f64) -> Self {
        Self { key, row, rows, bytes: rows * (key.len() + row.len()) as f64 }
    }
}

impl View {
    /// How many versions the table files of a relation have, and their size before compression.
    pub fn flushed(&self, relation: RelationId) -> (u64, u64) {
        let runs = self.layers.base.as_ref().and_then(|base| base.runs(relation));
        let summaries = runs.into_iter().flat_map(|runs| runs.slices(KeySpan::ALL));
        summaries.map(|slice| slice.file.summary()).fold((0, 0), |(versions, bytes), file| {
            (versions + file.versions, bytes + file.row_bytes)
        })
    }

    /// About how much space all versions of a range take in table files and memtables.
    pub fn stored_bytes(&self, range: ScanRange<'_>) -> Result<u64, StorageError> {
        let range = ScanRange { reverse: false, ..range };
        let in_memory = |changes: &Changes| {
            let leaves = changes.tree.leaves_from(range.start());
            let own = leaves.take_while(|leaf| range.ends_after(&leaf.lo.key)).map(|leaf| {
                let rank = |key| leaf.versions.rank(Position::of(key));
                let end = range.hi.map_or(leaf.versions.len(), rank);
                leaf.versions.bytes_of(rank(range.lo).min(end)..end) as u64
            });
            let attached = changes.files.iter().flat_map(|it| it.stored_bytes(range.keys()));
            own.chain(attached).sum::<u64>()
        };
        let bytes =
            self.layers.memtables().filter_map(|it| it.read(range.relation, in_memory)).sum();
        let Some(base) = &self.layers.base else { return Ok(bytes) };
        let Some(runs) = base.runs(range.relation) else { return Ok(bytes) };
        Ok(bytes + runs.stored_bytes(range.keys()).map_err(base.error())?)
    }

    /// About which share of the column cache some columns of a range would take.
    pub fn cache_share(
        &self,
        range: ScanRange<'_>,
        layout: &RowLayout,
    ) -> Result<f64, StorageError> {
        let Some(base) = &self.layers.base else { return Ok(0.0) };
        let Some(runs) = base.runs(range.relation) else { return Ok(0.0) };
        let (versions, bytes) = runs.versions(range.keys()).map_err(base.error())?;
        let row_bytes = layout.column_bytes(bytes / versions.max(1.0));
        Ok(versions * row_bytes / base.blocks.capacity().max(1) as f64)
    }

    /// See [`table_files::Runs::stretches`].
    pub fn stretches(
        &self,
        range: ScanRange<'_>,
        grain: u64,
    ) -> Result<Vec<(Vec<u8>, u64)>, StorageError> {
        let Some(base) = &self.layers.base else { return Ok(Vec::new()) };
        let Some(runs) = base.runs(range.relation) else { return Ok(Vec::new()) };
        runs.stretches(range.keys(), grain).map_err(base.error())
    }

    /// Visits a sample of the committed rows of a range, in the order of their keys. It has each
    /// row of the memtables.
    pub fn sample(
        &self,
        range: ScanRange<'_>,
        sampling: Sampling,
        visit: &mut dyn FnMut(SampledRow<'_>),
    ) -> Result<(), StorageError> {
        let range = ScanRange { reverse: false, ..range };
        let mut samples = self.sample_files(range, sampling)?.into_iter().peekable();
        let mut merge = Merge::of_memory(&self.layers, range)?;
        let mut reader = Reader::new(&self.transactions, Timestamp::MAX, None);
        while !merge.is_empty() && merge.next_key()? {
            // A settled sample counts even if its key was written since: it may be a whole sum.
            let is_due = |Sample { key, row, .. }: &Sample| match (**key).cmp(merge.key()) {
                Ordering::Equal => row.is_some(),
                order => order.is_lt(),
            };
            while let Some(sample) = samples.next_if(is_due) {
                self.visit_sample(range.relation, &sample, visit)?;
            }
            scan::decide(&mut merge, &mut reader, |Version { key, content, .. }, _| {
                while samples.next_if(|sample| sample.key == key).is_some() {}
                content.value.inspect(|row| visit(SampledRow::new(key, row, 1.0)));
                ControlFlow::Continue(())
            })?;
        }
        samples.try_for_each(|sample| self.visit_sample(range.relation, &sample, visit))
    }

    fn sample_files(
        &self,
        range: ScanRange<'_>,
        sampling: Sampling,
    ) -> Result<Vec<Sample>, StorageError> {
        let Some(base) = &self.layers.base else { return Ok(Vec::new()) };
        let Some(runs) = base.runs(range.relation) else { return Ok(Vec::new()) };
        let has_drops = |changes: &Changes| changes.hidden.is_some();
        let has_drops =
            self.layers.memtables().any(|it| it.read(range.relation, has_drops) == Some(true));
        let is_settled = |slice: &Slice| {
            let keys = ScanRange { lo: &slice.lo, hi: Some(&slice.hi), ..range };
            !has_drops
                && self.is_committed(slice.file.summary())
                && Merge::of_memory(&self.layers, keys).is_ok_and(|merge| merge.is_empty())
        };
        let how = match sampling {
            Sampling::Rows(count) => (count, false),
            Sampling::Sums(count) => (count, true),
        };
        runs.sample(range.keys(), how, is_settled).map_err(base.error())
    }

    fn is_committed(&self, file: &FileSummary) -> bool {
        file.tags.keys().map(|tag| self.transactions.outcome(*tag)).all(|(outcome, undone)| {
            matches!(outcome, Outcome::Committed(_)) && undone.spans().is_empty()
        })
    }

    fn visit_sample(
        &self,
        relation: RelationId,
        Sample { key, keys, row }: &Sample,
        visit: &mut dyn FnMut(SampledRow<'_>),
    ) -> Result<(), StorageError> {
        if let Some((row, mean)) = row {
            visit(SampledRow { key, row, rows: *keys, bytes: keys * mean });
        } else if let ReadOutcome::Row { value, .. } =
            self.get(relation, key, Timestamp::MAX, None)?
        {
            visit(SampledRow::new(key, &value, *keys));
        }
        Ok(())
    }
}
