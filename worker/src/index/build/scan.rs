//! Reads the rows of a build, several spans of keys at once, and sorts their entries into a run.

use std::ops::ControlFlow;
use std::sync::Arc;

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
/// Rows that are read in one step, whether they have entries or not.
const SCANNED_ROWS: u64 = 1 << 22;

/// The keys `lo..hi` of the table.
#[derive(Clone)]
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
    /// index. The run spills for as long as `may_spill` says so.
    pub(super) async fn scan_all(
        &self,
        spans: Vec<Span>,
        may_spill: impl Fn() -> bool,
    ) -> Result<Scanned> {
        let run = SortedRun::new(if self.global.is_some() { 0 } else { PARTITION_PREFIX });
        let mut scanned = Scanned { rows: 0, run, rest: spans, undecided: Vec::new() };
        loop {
            self.scan_further(&mut scanned).await?;
            if scanned.rest.is_empty() || !scanned.undecided.is_empty() || !may_spill() {
                return Ok(scanned);
            }
            let has_room;
            let engine = Arc::clone(&self.core.engine);
            let spill = move || Ok((scanned.run.spill(engine.spare_disk_bytes()), scanned));
            (has_room, scanned) = read(false, spill).await?;
            if !has_room {
                return Ok(scanned);
            }
        }
    }

    /// Reads until the run's memory is full.
    async fn scan_further(&self, scanned: &mut Scanned) -> Result<()> {
        let (count, mut collectors) = (scanned.rest.len(), Vec::new());
        let scans = std::mem::take(&mut scanned.rest).into_iter().map(|span| {
            let (build, entries) = (self.clone(), scanned.run.collector(count));
            read(false, move || build.scan(span, entries, SCANNED_ROWS / count as u64))
        });
        for part in try_join_all(scans).await? {
            scanned.rows += part.rows;
            collectors.push(part.entries);
            scanned.rest.extend(part.rest);
            if let ScanEnd::Undecided(transaction) = part.end {
                scanned.undecided.push(transaction);
            }
        }
        scanned.run.add(collectors).await
    }

    /// Reads at most so many rows of a span, until the collector is full. Blocks.
    fn scan(&self, span: Span, mut entries: Collector, rows_max: u64) -> Result<Part> {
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
