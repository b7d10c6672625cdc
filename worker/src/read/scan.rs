//! Scans of stored rows as column batches: what a plan's leaf reads on this worker.
//!
//! A scan of a table takes whole batches where the storage has columns
//! ([`storage::View::scan_columns`]); everything else is collected row by row. Batches are made on
//! threads that may block, one call for each batch, so that a long scan takes no thread of the
//! runtime and ends as soon as nobody polls it. A scan that meets an undecided transaction gives
//! the rows before it, waits for the outcome, and goes on after the last row.
//!
//! A batch ends at [`BATCH_ROWS`] rows or with the row that reaches [`BATCH_BYTES`], and so does
//! reading ahead. A scan whose versions may have been removed while it ran fails with 72000.

mod blocks;
mod columns;
mod passing;
mod visit;

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use batch::scan::{AccessPath, ScanPiece, ScanSource, ScanSpec};
use bytes::Bytes;
use common::error::SqlError;
use common::ids::{GroupId, RelationId, ShardId, Timestamp, TransactionId};
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::EmptyRecordBatchStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt;
use partition::bounds::Bounds;
use partition::range::{KeyRange, successor};
use rpc::worker_api::{BatchStream, FragmentRequest, ReadContext, RowsRead};
use storage::{ColumnBounds, Progress, ScanEnd, ScanRange, View};

use self::blocks::{Blocks, Keys, Stalled};
use self::columns::Columns;
use self::passing::Passing;
use self::visit::Visit;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{partition_prefix, with_prefix};
use crate::maintenance::activity::Touched;
use crate::read::{after, read};

/// Rows of a batch.
const BATCH_ROWS: usize = 8_192;
/// Rows of a batch that comes of merged pieces: who stops early has not read much.
const MERGED_ROWS: usize = 1_024;
/// Rows of the first batch of a piece that is merged with others.
const MERGED_BATCH_ROWS: usize = 64;
/// Bytes of a batch, counted as its stored rows and keys; also of the batches that are taken ahead,
/// together.
const BATCH_BYTES: usize = 4 << 20;
/// Bytes of one batch of each piece that is merged, together.
const MERGED_BYTES: usize = 2 * BATCH_BYTES;
/// Pieces with wider rows than this are not merged from the storage's blocks of columns, which come
/// in one size.
const MERGED_COLUMNS_ROW_BYTES: usize = 256;
/// Batches that are taken ahead where the storage has their columns: most of them are the storage's
/// own memory.
const READY_MAX: usize = 4;
/// A scan that met so many single rows is slowed down by memtables.
const SINGLE_ROWS_MANY: usize = 32_768;
/// A scan that wants no more rows than this is run where it is polled.
const INLINE_ROWS: usize = 128;

/// Reads this worker's storage for plans.
#[derive(Clone, Debug)]
pub(crate) struct StorageScan {
    core: Arc<Core>,
    rows_read: RowsRead,
}

impl StorageScan {
    pub(crate) fn new(core: &Arc<Core>, rows_read: RowsRead) -> Self {
        Self { core: Arc::clone(core), rows_read }
    }

    fn count_read(&self, table: RelationId, piece: &ScanPiece, is_index: bool) {
        let touched = |_| match is_index {
            true => Touched::default(),
            false => Touched::range(&piece.lo, piece.hi.as_ref()),
        };
        self.core.activity.read(self.core.clock.as_ref(), (table, piece.partition.id), 1, touched);
    }

    fn scan(
        &self,
        spec: &ScanSpec,
        pieces: &[ScanPiece],
        context: ReadContext,
        schema: &SchemaRef,
    ) -> Result<Scan> {
        let state = self.core.cache.current();
        let index = match spec.access {
            AccessPath::Table | AccessPath::Copy { .. } | AccessPath::Sample { .. } => None,
            AccessPath::LocalIndex { storage, .. } => Some(storage),
        };
        let bounds = state.bounds(spec.storage);
        let whole = |piece: &ScanPiece| {
            let range = KeyRange { lo: piece.lo.clone(), hi: piece.hi.clone() };
            piece.is_of_whole
                || bounds.as_ref().is_some_and(|bounds| {
                    bounds.overlapping(&range).all(|at| bounds.range(at) == range)
                })
        };
        let (mut cursors, mut is_whole) = (VecDeque::with_capacity(pieces.len()), index.is_none());
        let wanted = spec.bounds.iter().filter(|bounds| bounds.column < spec.row_types.len());
        let wanted: Arc<[_]> = wanted
            .map(|it| ColumnBounds { column: it.column, numbers: it.least..=it.greatest })
            .collect();
        for piece in pieces {
            self.core.check_scanned(&state, spec.storage, piece.partition, &context)?;
            // A divided scan counts as one read, in the stream that has the partition's first keys.
            let is_first = |it: &Arc<Bounds>| it.range(it.route(&piece.lo)).lo == piece.lo;
            if !piece.is_of_whole || bounds.as_ref().is_none_or(is_first) {
                self.count_read(spec.storage, piece, index.is_some());
            }
            is_whole &= whole(piece);
            let partitions = bounds.as_ref().map_or(1, |bounds| bounds.len());
            let mut cursor = PieceCursor::new(piece, &spec.access, whole(piece), partitions);
            cursor.progress = cursor.progress.within(Arc::clone(&wanted));
            if spec.reverse { cursors.push_front(cursor) } else { cursors.push_back(cursor) }
        }
        let ranges = pieces.iter().map(|piece| stored_bounds(piece, index.is_some()));
        self.core.refuse_hidden(&context, index.unwrap_or(spec.storage), ranges)?;
        let columns = Columns::new(spec, schema)?;
        Ok(Scan {
            core: Arc::clone(&self.core),
            table: spec.storage,
            index,
            is_whole,
            cursors,
            view: None,
            context,
            settled: None,
            reverse: spec.reverse,
            remaining: spec.limit.unwrap_or(usize::MAX),
            by_columns: index.is_none()
                && !spec.reverse
                && spec.limit.is_none()
                && columns.padding * BATCH_ROWS <= BATCH_BYTES,
            batch_rows: BATCH_ROWS,
            batch_bytes: BATCH_BYTES,
            passing: None,
            columns,
            single_rows: 0,
            ready: VecDeque::new(),
            last: Vec::new(),
            rows_read: self.rows_read.clone(),
        })
    }
}

impl ScanSource for StorageScan {
    fn fetch(&self, group: GroupId, request: FragmentRequest) -> BatchStream {
        let directory = Arc::clone(&self.core.directory);
        Box::pin(
            futures::stream::once(async move { directory.leader(group)?.fragment(request).await })
                .try_flatten(),
        )
    }

    fn open(
        &self,
        spec: &ScanSpec,
        stream: usize,
        context: ReadContext,
        schema: SchemaRef,
        task: &TaskContext,
    ) -> datafusion::error::Result<SendableRecordBatchStream> {
        let missing = || DataFusionError::Internal("a scan has fewer streams than its plan".into());
        let pieces = spec.streams.get(stream).ok_or_else(missing)?;
        if let AccessPath::Copy { owner, is_known } = spec.access {
            let context = ReadContext { is_known, ..context };
            let whole = ScanSpec {
                access: AccessPath::Table,
                streams: vec![pieces.clone()],
                ..spec.clone()
            };
            if owner == self.core.id {
                return self.open(&whole, 0, context, schema, task);
            }
            let (fetch, scan) = (
                batch::distributed::reference::fetch(&schema, context, task),
                (whole, Arc::clone(&schema)),
            );
            let batches = futures::stream::once(
                Arc::clone(&self.core).reference_rows(owner, scan, context, fetch),
            )
            .try_flatten();
            return Ok(Box::pin(RecordBatchStreamAdapter::new(
                schema,
                batches.map_err(batch::errors::raise),
            )));
        }
        let order = spec.merge_order(&schema).filter(|_| pieces.len() > 1);
        let Some(order) = order else {
            let scan = self.scan(spec, pieces, context, &schema).map_err(to_datafusion)?;
            let passing = Passing::new(&self.core, spec, stream);
            return Ok(Scan { passing, ..scan }.stream(schema));
        };
        let scans = pieces
            .iter()
            .map(|piece| self.scan(spec, std::slice::from_ref(piece), context, &schema));
        let scans = scans.collect::<Result<Vec<_>>>().map_err(to_datafusion)?;
        let (limit, reservation) =
            (spec.limit, MemoryConsumer::new("merged scan").register(task.memory_pool()));
        let merged_schema = Arc::clone(&schema);
        let merged = async move {
            let (sorted, row_bytes) =
                begin_merged(scans, &merged_schema).await.map_err(to_datafusion)?;
            if sorted.is_empty() {
                return Ok(Box::pin(EmptyRecordBatchStream::new(merged_schema))
                    as SendableRecordBatchStream);
            }
            StreamingMergeBuilder::new()
                .with_streams(sorted)
                .with_schema(merged_schema)
                .with_expressions(&order)
                .with_metrics(BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), stream))
                .with_batch_size((BATCH_BYTES / row_bytes).clamp(1, MERGED_ROWS))
                .with_fetch(limit)
                .with_reservation(reservation)
                .build()
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema,
            futures::stream::once(merged).try_flatten(),
        )))
    }
}

/// The bounds of a piece as stored keys. The keys of a local index begin with their partition.
fn stored_bounds(piece: &ScanPiece, is_index: bool) -> (Bytes, Option<Bytes>) {
    if !is_index {
        return (piece.lo.clone(), piece.hi.clone());
    }
    let partition = piece.partition.id;
    let end = || successor(&partition_prefix(partition));
    (
        with_prefix(partition, &piece.lo),
        piece.hi.as_ref().map_or_else(end, |hi| Some(with_prefix(partition, hi))),
    )
}

/// Reads the first rows of pieces that are to be merged. Answers the streams of those that have
/// rows, and the greatest mean width of their rows: a merge limits its batches by rows only.
async fn begin_merged(
    scans: Vec<Scan>,
    schema: &SchemaRef,
) -> Result<(Vec<SendableRecordBatchStream>, usize)> {
    let batch_bytes = (MERGED_BYTES / scans.len()).min(BATCH_BYTES);
    let (mut streams, mut widest) = (Vec::with_capacity(scans.len()), 1);
    for mut scan in scans {
        let by_columns = std::mem::take(&mut scan.by_columns);
        // Not all pieces may be read to their ends.
        (scan.batch_rows, scan.batch_bytes) = (MERGED_BATCH_ROWS, batch_bytes);
        let Some((batch, mut scan)) = Box::new(scan).next().await? else { continue };
        scan.ready.push_front(batch);
        scan.by_columns = by_columns && scan.columns.row_bytes <= MERGED_COLUMNS_ROW_BYTES;
        widest = widest.max(scan.columns.row_bytes);
        streams.push((*scan).stream(Arc::clone(schema)));
    }
    Ok((streams, widest))
}

/// Whether so much is read ahead that no more may be.
fn is_enough(ready: &VecDeque<RecordBatch>, bytes_max: usize) -> bool {
    ready.len() >= READY_MAX
        || ready.iter().map(RecordBatch::get_array_memory_size).sum::<usize>() >= bytes_max
}

fn to_datafusion(error: WorkerError) -> DataFusionError {
    DataFusionError::External(Box::new(error.report()))
}

/// What remains to be read of one piece.
struct PieceCursor {
    shard: ShardId,
    lo: Bytes,
    hi: Option<Bytes>,
    progress: Progress,
    /// Of a sample: the blocks after `lo..hi`.
    blocks: Option<Blocks>,
}

impl PieceCursor {
    /// `is_whole` says that the piece is all of one of the table's `partitions`.
    fn new(piece: &ScanPiece, access: &AccessPath, is_whole: bool, partitions: usize) -> Self {
        let (lo, mut hi) = stored_bounds(piece, matches!(access, AccessPath::LocalIndex { .. }));
        let mut blocks = None;
        if let AccessPath::Sample { share, seed } = *access {
            blocks = Some(Blocks::new((lo.clone(), hi), partitions, share, seed));
            hi = Some(lo.clone());
        }
        let progress = Progress::new(is_whole && blocks.is_none());
        Self { shard: piece.partition.shard, lo, hi, progress, blocks }
    }
}

/// Why a batch ended.
enum Filled {
    Full,
    Undecided(TransactionId),
    Ended,
}

/// One stream of a scan.
struct Scan {
    core: Arc<Core>,
    table: RelationId,
    /// The key space of the local index through which rows are found.
    index: Option<RelationId>,
    /// Whether it reads partitions from end to end.
    is_whole: bool,
    cursors: VecDeque<PieceCursor>,
    /// Of the first cursor's shard: one state for the whole piece, whatever it reads at.
    view: Option<View>,
    context: ReadContext,
    /// Where it reads, once all that it must see is there.
    settled: Option<Timestamp>,
    reverse: bool,
    remaining: usize,
    /// Rows of the next batch; it grows to [`BATCH_ROWS`].
    batch_rows: usize,
    /// Bytes of a batch.
    batch_bytes: usize,
    /// Whether columns are asked for.
    by_columns: bool,
    passing: Option<Passing>,
    columns: Columns,
    /// Rows that did not come as columns.
    single_rows: usize,
    /// Batches that wait for being asked for.
    ready: VecDeque<RecordBatch>,
    /// The last key that was visited.
    last: Vec<u8>,
    rows_read: RowsRead,
}

impl Scan {
    fn stream(self, schema: SchemaRef) -> SendableRecordBatchStream {
        let batches = futures::stream::try_unfold(Box::new(self), |scan| async {
            Self::next(scan).await.map_err(to_datafusion)
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }

    async fn next(mut self: Box<Self>) -> Result<Option<(RecordBatch, Box<Self>)>> {
        if self.settled.is_none() {
            self.core.enter_to_read(self.table, &self.context).await?;
            self.settled = Some(self.core.settle(self.table, self.context.at).await?);
        }
        loop {
            // A sieve may have left no row of a block.
            self.ready.retain(|batch| batch.num_rows() > 0);
            if let Some(batch) = self.ready.pop_front() {
                return Ok(Some((batch, self)));
            }
            if self.cursors.is_empty() || self.remaining == 0 {
                return Ok(None);
            }
            let is_short = self.remaining.min(self.batch_rows) <= INLINE_ROWS;
            let filled;
            (self, filled) = read(is_short, move || {
                let filled = self.fill()?;
                Ok((self, filled))
            })
            .await?;
            self.core.require_known(&self.context)?;
            self.core.refuse_removed(self.table, self.at())?;
            if let Some(index) = self.index {
                self.core.refuse_removed_index(index, self.at())?;
            }
            if self.columns.rows() > 0 {
                let batch = self.columns.finish()?;
                self.ready.push_back(batch);
            }
            let rows = self.ready.iter().map(RecordBatch::num_rows).sum::<usize>() as u64;
            *self
                .core
                .activity
                .scanned
                .lock()
                .entry((self.index.unwrap_or(self.table), self.is_whole))
                .or_default() += rows;
            self.rows_read.add(rows);
            self.batch_rows = BATCH_ROWS.min(4 * self.batch_rows);
            if !self.ready.is_empty() {
                // An undecided transaction is met again by the next call.
                continue;
            }
            match filled {
                Filled::Full => {}
                Filled::Ended => return Ok(None),
                Filled::Undecided(transaction) => {
                    self.core.resolve(transaction).await?;
                    self.view = None;
                }
            }
        }
    }

    fn at(&self) -> Timestamp {
        self.settled.unwrap_or(Timestamp::MAX)
    }

    /// Collects rows until the batch is full.
    fn fill(&mut self) -> Result<Filled> {
        while !self.cursors.is_empty() {
            if self.columns.rows() >= self.batch_rows
                || self.columns.bytes > self.batch_bytes
                || is_enough(&self.ready, self.batch_bytes)
            {
                return Ok(Filled::Full);
            }
            match self.fill_from_first()? {
                ScanEnd::Undecided(transaction) => return Ok(Filled::Undecided(transaction)),
                ScanEnd::Stopped => return Ok(Filled::Full),
                ScanEnd::Done => {
                    match self.next_block() {
                        Ok(true) => continue,
                        Ok(false) => {}
                        Err(Stalled::Undecided(id)) => return Ok(Filled::Undecided(id)),
                        Err(Stalled::Failed(error)) => return Err(error.into()),
                    }
                    let single_rows =
                        self.cursors.pop_front().map_or(0, |cursor| cursor.progress.single_rows());
                    if self.single_rows < SINGLE_ROWS_MANY
                        && self.single_rows + single_rows >= SINGLE_ROWS_MANY
                    {
                        self.core.engine.flush_soon();
                    }
                    self.single_rows += single_rows;
                    self.view = None;
                }
            }
        }
        Ok(Filled::Ended)
    }

    /// Moves the first cursor to the next block of its sample, if there is one.
    fn next_block(&mut self) -> std::result::Result<bool, Stalled> {
        let at = self.at();
        let (Some(cursor), Some(view)) = (self.cursors.front_mut(), &self.view) else {
            return Ok(false);
        };
        let Some(blocks) = &mut cursor.blocks else { return Ok(false) };
        // After a stall, nothing of the last block is read again.
        cursor.hi = Some(cursor.lo.clone());
        let keys = Keys { view, relation: self.table, at, own: self.context.own };
        let Some(block) = blocks.next(&keys)? else { return Ok(false) };
        (cursor.lo, cursor.hi) = block;
        cursor.progress = Progress::new(false);
        Ok(true)
    }

    /// Collects rows of the first cursor.
    fn fill_from_first(&mut self) -> Result<ScanEnd> {
        let at = self.at();
        let Some(cursor) = self.cursors.front_mut() else { return Ok(ScanEnd::Done) };
        let is_new = self.view.is_none();
        let view = self.view.get_or_insert_with(|| self.core.engine.view(cursor.shard));
        if is_new {
            self.core.refuse_old(at)?;
        }
        let mut visit = Visit {
            view,
            table: self.table,
            at,
            own: self.context.own,
            limit: self.remaining.min(self.batch_rows - self.columns.rows()),
            columns: &mut self.columns,
            ready: &mut self.ready,
            last: &mut self.last,
            next: None,
            bytes_max: self.batch_bytes,
            visited: 0,
            taken: 0,
            undecided: None,
            failure: None,
        };
        let range = ScanRange {
            relation: self.index.unwrap_or(self.table),
            lo: &cursor.lo,
            hi: cursor.hi.as_deref(),
            reverse: self.reverse,
        };
        let end = if self.by_columns {
            let layout = Arc::clone(&visit.columns.layout);
            if let Some(passing) = &mut self.passing {
                passing.direct(&self.core, (self.table, &layout), &mut cursor.progress)?;
            }
            view.scan_columns(
                range,
                (at, self.context.own),
                &layout,
                &mut cursor.progress,
                &mut |piece| visit.piece(piece),
            )?
        } else if self.index.is_some() {
            view.scan(range, at, self.context.own, &mut |key, version, value| {
                visit.entry(key, version, value)
            })?
        } else {
            view.scan(range, at, self.context.own, &mut |key, version, value| {
                visit.row(key, version, value)
            })?
        };
        let Visit { next, visited, taken, undecided, failure, .. } = visit;
        if let Some(failure) = failure {
            return Err(failure);
        }
        self.remaining = self.remaining.saturating_sub(taken);
        if let Some(next) = next {
            cursor.lo = next;
        } else if visited > 0 && self.reverse {
            cursor.hi = Some(Bytes::copy_from_slice(&self.last));
        } else if visited > 0 {
            cursor.lo = after(&self.last);
        }
        Ok(undecided.map_or(end, ScanEnd::Undecided))
    }
}
