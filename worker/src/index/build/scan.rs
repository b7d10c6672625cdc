//! Reads the rows of a build, several spans of keys at once, and sorts their entries into a run.

use std::ops::ControlFlow;

use batch::memory::{Sorter, batch_bytes};
use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};
use futures::future::try_join_all;
use storage::{ScanEnd, ScanRange};

use super::Build;
use super::sorted_run::{Collector, SortedRun};
use crate::error::Result;
use crate::read::{after, first_key, middle, read};

/// At least so many spans of a build are read at once, each by a thread. A power of two.
pub(super) const SPANS_MIN: usize = 4;
/// One step reads so many rows, whether they have entries or not, or entries of the size of so many
/// batches: an eighth of the statements' budget.
const STEP_ROWS: u64 = 1 << 22;
const STEP_BATCHES: usize = 32;
/// A run ends at this size, so that those of all partitions stay below the limit of spill files.
const RUN_BYTES_MAX: u64 = 8 << 30;

/// The keys `lo..hi` of the table.
#[derive(Clone)]
pub(super) struct Span {
    lo: Bytes,
    hi: Option<Bytes>,
}

/// The first rows of some spans.
#[derive(Default)]
pub(super) struct Scanned {
    pub(super) rows: u64,
    /// The size of their entries.
    pub(super) bytes: u64,
    /// Whether they took more than one step.
    pub(super) is_long: bool,
    /// Where the spans go on, and the transactions whose outcomes are needed there.
    pub(super) rest: Vec<Span>,
    pub(super) undecided: Vec<TransactionId>,
}

/// The first rows of one span.
struct Part {
    rows: u64,
    bytes: usize,
    rest: Option<Span>,
    end: ScanEnd,
}

impl Build {
    /// Divides the keys of the sources: between partitions, or else by their values. Blocks.
    pub(super) fn divide(&self) -> Result<Vec<Span>> {
        let groups = self.sources.chunks(self.sources.len().div_ceil(self.spans));
        let mut spans: Vec<_> = groups
            .map(|some| Span {
                lo: some[0].range.lo.clone(),
                hi: some[some.len() - 1].range.hi.clone(),
            })
            .collect();
        let [only] = &*self.sources else { return Ok(spans) };
        let view = self.core.engine.view(only.shard);
        for _ in 0..self.spans.ilog2() {
            for Span { mut lo, hi } in std::mem::take(&mut spans) {
                let range =
                    ScanRange { relation: self.table, lo: &lo, hi: hi.as_deref(), reverse: false };
                let last = first_key(&view, ScanRange { reverse: true, ..range })?;
                if let Some((first, last)) = first_key(&view, range)?.zip(last)
                    && first < last
                {
                    let middle = middle(&first, &last);
                    spans.push(Span { lo, hi: Some(middle.clone()) });
                    lo = middle;
                }
                spans.push(Span { lo, hi });
            }
        }
        Ok(spans)
    }

    /// Reads a run: one step, and further ones for as long as `may_go_on` says so. A row that is
    /// inserted meanwhile has a writer that knows the index.
    pub(super) async fn scan_run(
        &self,
        spans: Vec<Span>,
        may_go_on: impl Fn() -> bool,
    ) -> Result<(SortedRun, Scanned)> {
        let sorter = Sorter::new("an index build");
        let mut scanned = Scanned { rest: spans, ..Scanned::default() };
        // The index may take as much disk space as the spill file, which the next step enlarges.
        let has_room = |bytes: u64| {
            let step = (STEP_BATCHES * batch_bytes()) as u64;
            bytes < RUN_BYTES_MAX && bytes + 3 * step <= self.core.engine.spare_disk_bytes()
        };
        loop {
            self.scan_step(&sorter, &mut scanned).await?;
            let is_over = scanned.rest.is_empty() || !scanned.undecided.is_empty();
            if is_over || !may_go_on() || !has_room(scanned.bytes) {
                return Ok((read(false, move || SortedRun::new(sorter)).await?, scanned));
            }
            scanned.is_long = true;
        }
    }

    async fn scan_step(&self, sorter: &Sorter, scanned: &mut Scanned) -> Result<()> {
        let count = scanned.rest.len();
        let limits = (STEP_ROWS / count as u64, STEP_BATCHES * batch_bytes() / count);
        let scans = std::mem::take(&mut scanned.rest).into_iter().map(|span| {
            let (build, entries) = (self.clone(), Collector::new(sorter));
            read(false, move || build.scan(span, entries, limits))
        });
        for part in try_join_all(scans).await? {
            scanned.rows += part.rows;
            scanned.bytes += part.bytes as u64;
            scanned.rest.extend(part.rest);
            if let ScanEnd::Undecided(transaction) = part.end {
                scanned.undecided.push(transaction);
            }
        }
        Ok(())
    }

    /// Reads a span, up to so many rows or bytes of entries. Blocks.
    fn scan(
        &self,
        span: Span,
        mut entries: Collector,
        (rows_max, bytes_max): (u64, usize),
    ) -> Result<Part> {
        let (mut rows, mut next, mut end) = (0, Some(span.lo), ScanEnd::Done);
        while let Some(lo) = next.take_if(|_| end == ScanEnd::Done) {
            let (partition, mut last, mut made) = (self.source_of(&lo), None::<Vec<u8>>, Ok(()));
            let hi = partition.range.hi.iter().chain(&span.hi).min().cloned();
            let range =
                ScanRange { relation: self.table, lo: &lo, hi: hi.as_deref(), reverse: false };
            let mut visit = |key: &[u8], version, row: &[u8]| {
                if rows >= rows_max || entries.bytes >= bytes_max {
                    return ControlFlow::Break(());
                }
                made = entries.add_row(&self.maker, partition.id, (key, version, row));
                rows += 1;
                key.clone_into(last.get_or_insert_default());
                if made.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            };
            let view = self.core.engine.view(partition.shard);
            end = view.scan_projected(range, Timestamp::MAX, &self.maker.layout(), &mut visit)?;
            made?;
            next = match end {
                ScanEnd::Done => hi.filter(|hi| span.hi.as_ref() != Some(hi)),
                ScanEnd::Stopped | ScanEnd::Undecided(_) => {
                    Some(last.map_or(lo, |last| after(&last)))
                }
            };
        }
        let bytes = entries.bytes;
        entries.finish()?;
        Ok(Part { rows, bytes, rest: next.map(|lo| Span { lo, hi: span.hi }), end })
    }
}
