//! Reads the rows of a build, several spans of keys at once, and sorts their entries into a run.

use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use batch::memory::batch_bytes;
use batch::sorter::Sorter;
use bytes::Bytes;
use common::ids::{Oid, RelationId, Timestamp, TransactionId};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use rpc::worker_api::WriteOutcome;
use storage::{ScanEnd, ScanRange};

use super::sorted_run::{Collector, KeyOrder, Maker, SortedRun};
use crate::core::{Core, OwnedPartition};
use crate::error::Result;
use crate::read::{after, first_key, middle, read};

/// At least so many spans of a build are read at once, each by a thread. A power of two.
const SPANS_MIN: usize = 4;
/// So many partitions are built at once, or more if their spans leave cores idle: one is read while
/// the entries of another are written. Each may have a table file in memory.
const PARTITIONS_AT_ONCE: RangeInclusive<usize> = 2..=8;
/// One step reads so many rows, whether they have entries or not, or entries of the size of so many
/// batches: an eighth of the statements' budget.
const STEP_ROWS: u64 = 1 << 22;
const STEP_BATCHES: usize = 32;
/// A run ends at this size, so that those of all partitions stay below the limit of spill files.
const RUN_BYTES_MAX: u64 = 8 << 30;
/// Between attempts at a row that is locked, and how many there are: ten minutes.
pub(super) const LOCKED_PAUSE: Duration = Duration::from_millis(20);
pub(super) const LOCKED_ATTEMPTS: u32 = 30_000;

/// The rows that were seen, or the duplicate that has ended the work.
pub(crate) type Built = std::result::Result<u64, WriteOutcome>;

/// The outcome of a build that has found two rows with one unique key. `existing` is the key of
/// one of them, if that is known.
pub(super) fn duplicate_in(index: Option<Oid>, existing: Bytes) -> WriteOutcome {
    WriteOutcome::Duplicate { at: (0, 0), constraint: index, existing, is_contested: false }
}

/// Reads some partitions of a table, whose entries are sorted together.
#[derive(Clone)]
pub(super) struct Scanner {
    pub(super) core: Arc<Core>,
    pub(super) table: RelationId,
    /// In the order of their keys.
    pub(super) sources: Arc<[OwnedPartition]>,
    pub(super) order: KeyOrder,
    maker: Arc<dyn Maker>,
    /// Into how many spans the keys of the sources are divided. A power of two.
    spans: usize,
}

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

impl Scanner {
    pub(super) fn new(
        core: &Arc<Core>,
        table: RelationId,
        sources: Vec<OwnedPartition>,
        maker: Arc<dyn Maker>,
    ) -> Self {
        let (core, sources) = (Arc::clone(core), sources.into());
        Self {
            core,
            table,
            sources,
            order: KeyOrder::From(Bytes::new()),
            maker,
            spans: spans_for(1),
        }
    }

    /// Has `build` work on each partition by itself, on several at once, until one has a duplicate.
    pub(super) async fn each_partition<F: Future<Output = Result<Built>>>(
        self,
        build: impl Fn(Self) -> F,
    ) -> Result<Built> {
        let at_once = (common::tasks::threads() / SPANS_MIN)
            .clamp(*PARTITIONS_AT_ONCE.start(), *PARTITIONS_AT_ONCE.end())
            .min(self.sources.len())
            .max(1);
        let of_one = |source: &OwnedPartition| Self {
            sources: [source.clone()].into(),
            spans: spans_for(at_once),
            ..self.clone()
        };
        let scanners: Vec<Self> = self.sources.iter().map(of_one).collect();
        let (mut builds, mut rows) =
            (stream::iter(scanners).map(build).buffer_unordered(at_once), 0);
        while let Some(built) = builds.next().await {
            match built? {
                Ok(more) => rows += more,
                duplicate => return Ok(duplicate),
            }
        }
        Ok(Ok(rows))
    }

    /// The partition of a row.
    pub(super) fn source_of(&self, key: &[u8]) -> &OwnedPartition {
        &self.sources[self.sources[1..].partition_point(|partition| *partition.range.lo <= *key)]
    }

    /// All keys of the sources, as the spans that are read at once.
    pub(super) async fn all_spans(&self) -> Result<Vec<Span>> {
        let scanner = self.clone();
        read(false, move || scanner.divide()).await
    }

    /// Divides the keys of the sources: between partitions, or else by their values. Blocks.
    fn divide(&self) -> Result<Vec<Span>> {
        let groups = self.sources.chunks(self.sources.len().div_ceil(self.spans).max(1));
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
                let order = self.order.clone();
                return Ok((read(false, move || SortedRun::new(sorter, order)).await?, scanned));
            }
            scanned.is_long = true;
        }
    }

    async fn scan_step(&self, sorter: &Sorter, scanned: &mut Scanned) -> Result<()> {
        let count = scanned.rest.len();
        let limits = (STEP_ROWS / count as u64, STEP_BATCHES * batch_bytes() / count);
        let scans = std::mem::take(&mut scanned.rest).into_iter().map(|span| {
            let (scanner, entries) = (self.clone(), Collector::new(sorter, &self.order));
            read(false, move || scanner.scan(span, entries, limits))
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
                made = self.maker.add_row(&mut entries, partition.id, (key, version, row));
                rows += 1;
                key.clone_into(last.get_or_insert_default());
                if made.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            };
            let view = self.core.engine.view(partition.shard);
            end = match self.maker.columns() {
                Some(layout) => view.scan_projected(range, Timestamp::MAX, &layout, &mut visit)?,
                None => view.scan(range, Timestamp::MAX, None, &mut visit)?,
            };
            made?;
            next = match end {
                // The keys up to the next source are of other groups.
                ScanEnd::Done => hi.and_then(|hi| {
                    let next = self.sources.partition_point(|it| it.range.lo < hi);
                    let next = self.sources.get(next).map(|it| it.range.lo.clone());
                    next.filter(|next| span.hi.as_ref().is_none_or(|end| next < end))
                }),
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

/// The spans of each of so many scanners that work at once.
fn spans_for(scanners: usize) -> usize {
    (common::tasks::threads() / scanners).next_power_of_two().max(SPANS_MIN)
}
