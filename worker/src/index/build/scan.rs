//! Reads the rows of a build, several spans of keys at once, and sorts their entries into a run.

use std::ops::ControlFlow;

use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};
use futures::future::try_join_all;
use storage::{ScanEnd, ScanRange};

use super::Build;
use super::sorted_run::{Collector, SortedRun};
use crate::error::Result;
use crate::index::entries::PARTITION_PREFIX;
use crate::read::{after, first_key, middle, read};

/// Spans that are read at once, each by a thread. A power of two.
pub(super) const SPANS_MAX: usize = 4;
/// Rows of a run, whether they have entries or not.
const RUN_ROWS: u64 = 1 << 22;

/// The keys `lo..hi` of the table.
pub(super) struct Span {
    lo: Bytes,
    hi: Option<Bytes>,
}

/// The first rows of some spans.
pub(super) struct Scanned {
    pub(super) rows: u64,
    pub(super) run: SortedRun,
    /// Where the spans go on, and the transactions whose outcomes are needed there.
    pub(super) rest: Vec<Span>,
    pub(super) undecided: Vec<TransactionId>,
}

/// The first rows of one span.
struct Part {
    rows: u64,
    entries: Collector,
    rest: Option<Span>,
    end: ScanEnd,
}

impl Build {
    /// Divides the keys of the sources: between partitions, or else by their values. Blocks.
    pub(super) fn spans(&self) -> Result<Vec<Span>> {
        let groups = self.sources.chunks(self.sources.len().div_ceil(SPANS_MAX));
        let mut spans: Vec<_> = groups
            .map(|some| Span {
                lo: some[0].range.lo.clone(),
                hi: some[some.len() - 1].range.hi.clone(),
            })
            .collect();
        let [only] = &*self.sources else { return Ok(spans) };
        let view = self.core.engine.view(only.shard);
        for _ in 0..SPANS_MAX.ilog2() {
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

    /// Reads until a run is full. A row that is inserted meanwhile has a writer that knows the
    /// index.
    pub(super) async fn scan_all(&self, spans: Vec<Span>) -> Result<Scanned> {
        let (count, mut collectors) = (spans.len(), Vec::new());
        let scans = spans.into_iter().map(|span| {
            let build = self.clone();
            read(false, move || build.scan(span, count))
        });
        let (mut rows, mut rest, mut undecided) = (0, Vec::new(), Vec::new());
        for part in try_join_all(scans).await? {
            rows += part.rows;
            collectors.push(part.entries);
            rest.extend(part.rest);
            if let ScanEnd::Undecided(transaction) = part.end {
                undecided.push(transaction);
            }
        }
        Ok(Scanned { rows, run: SortedRun::of(collectors).await?, rest, undecided })
    }

    /// Reads one of `count` spans, until its share of the run is full. Blocks.
    fn scan(&self, span: Span, count: usize) -> Result<Part> {
        let prefix = if self.global.is_some() { 0 } else { PARTITION_PREFIX };
        let (mut entries, rows_max) = (Collector::new(prefix, count), RUN_ROWS / count as u64);
        let (mut rows, mut next, mut end) = (0, Some(span.lo), ScanEnd::Done);
        while let Some(lo) = next.take_if(|_| end == ScanEnd::Done) {
            let (partition, mut last, mut made) = (self.source_of(&lo), None::<Vec<u8>>, Ok(()));
            let hi = partition.range.hi.iter().chain(&span.hi).min().cloned();
            let range =
                ScanRange { relation: self.table, lo: &lo, hi: hi.as_deref(), reverse: false };
            let mut visit = |key: &[u8], version, row: &[u8]| {
                if rows >= rows_max || !entries.has_room() {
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
        Ok(Part { rows, entries, rest: next.map(|lo| Span { lo, hi: span.hi }), end })
    }
}
