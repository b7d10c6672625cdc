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

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use common::error::{Report, SqlError};
use common::ids::{GroupId, OwnWrites, RelationId, ShardId, Timestamp, TransactionId};
use common::row::encode_row;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::EmptyRecordBatchStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt;
use partition::range::{KeyRange, successor};
use query::scan::{AccessPath, ScanColumn, ScanPiece, ScanSource, ScanSpec};
use rpc::worker_api::{BatchStream, FragmentRequest, ReadContext};
use storage::{
    Piece, Progress, ReadOutcome, RowColumn, RowColumns, RowLayout, ScanEnd, ScanRange, View,
};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{partition_prefix, stored_key, with_prefix};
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
}

impl StorageScan {
    pub(crate) fn new(core: &Arc<Core>) -> Self {
        Self { core: Arc::clone(core) }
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
            AccessPath::Table | AccessPath::Copy { .. } => None,
            AccessPath::LocalIndex { storage, .. } => Some(storage),
        };
        let bounds = state.bounds(spec.storage);
        let whole = |lo: &Bytes, hi: &Option<Bytes>| {
            let range = KeyRange { lo: lo.clone(), hi: hi.clone() };
            bounds.as_ref().is_some_and(|bounds| {
                bounds.overlapping(&range).all(|at| bounds.range(at) == range)
            })
        };
        let (mut positions, mut is_whole) =
            (VecDeque::with_capacity(pieces.len()), index.is_none());
        for piece in pieces {
            self.core.check_scanned(&state, spec.storage, piece.partition, &context)?;
            let partition = piece.partition.id;
            let touched = |_| {
                if index.is_none() {
                    Touched::range(&piece.lo, piece.hi.as_ref())
                } else {
                    Touched::default()
                }
            };
            self.core.activity.read(
                self.core.clock.as_ref(),
                (spec.storage, partition),
                1,
                touched,
            );
            let (lo, hi) = match index {
                None => (piece.lo.clone(), piece.hi.clone()),
                Some(_) => {
                    let end = || successor(&partition_prefix(partition));
                    (
                        with_prefix(partition, &piece.lo),
                        piece.hi.as_ref().map_or_else(end, |hi| Some(with_prefix(partition, hi))),
                    )
                }
            };
            let progress = Progress::new(whole(&lo, &hi));
            is_whole &= whole(&lo, &hi);
            let position = Place { shard: piece.partition.shard, lo, hi, progress };
            if spec.reverse {
                positions.push_front(position)
            } else {
                positions.push_back(position)
            }
        }
        let columns = Columns::new(spec, schema)?;
        Ok(Scan {
            core: Arc::clone(&self.core),
            table: spec.storage,
            index,
            is_whole,
            positions,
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
            columns,
            single_rows: 0,
            ready: VecDeque::new(),
            last: Vec::new(),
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
                query::distributed::reference::fetch(&schema, context, task),
                (whole, Arc::clone(&schema)),
            );
            let batches = futures::stream::once(
                Arc::clone(&self.core).reference_rows(owner, scan, context, fetch),
            )
            .try_flatten();
            return Ok(Box::pin(RecordBatchStreamAdapter::new(
                schema,
                batches.map_err(query::errors::raise),
            )));
        }
        let order = spec.merge_order(&schema).filter(|_| pieces.len() > 1);
        let Some(order) = order else {
            return Ok(self
                .scan(spec, pieces, context, &schema)
                .map_err(to_datafusion)?
                .stream(schema));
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
struct Place {
    shard: ShardId,
    lo: Bytes,
    hi: Option<Bytes>,
    progress: Progress,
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
    positions: VecDeque<Place>,
    /// Of the first place's shard: one state for the whole piece, whatever it reads at.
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
    columns: Columns,
    /// Rows that did not come as columns.
    single_rows: usize,
    /// Batches that wait for being asked for.
    ready: VecDeque<RecordBatch>,
    /// The last key that was visited.
    last: Vec<u8>,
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
            if let Some(batch) = self.ready.pop_front() {
                return Ok(Some((batch, self)));
            }
            if self.positions.is_empty() || self.remaining == 0 {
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
            for relation in std::iter::once(self.table).chain(self.index) {
                self.core.refuse_removed(relation, self.at())?;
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
        while !self.positions.is_empty() {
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
                    let single_rows = self
                        .positions
                        .pop_front()
                        .map_or(0, |position| position.progress.single_rows());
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

    /// Collects rows of the first place.
    fn fill_from_first(&mut self) -> Result<ScanEnd> {
        let at = self.at();
        let Some(position) = self.positions.front_mut() else { return Ok(ScanEnd::Done) };
        let is_new = self.view.is_none();
        let view = self.view.get_or_insert_with(|| self.core.engine.view(position.shard));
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
            lo: &position.lo,
            hi: position.hi.as_deref(),
            reverse: self.reverse,
        };
        let end = if self.by_columns {
            let layout = Arc::clone(&visit.columns.layout);
            view.scan_columns(
                range,
                (at, self.context.own),
                &layout,
                &mut position.progress,
                &mut |piece| visit.piece(piece),
            )?
        } else if self.index.is_some() {
            view.scan(range, at, self.context.own, &mut |key, _, value| visit.entry(key, value))?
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
            position.lo = next;
        } else if visited > 0 && self.reverse {
            position.hi = Some(Bytes::copy_from_slice(&self.last));
        } else if visited > 0 {
            position.lo = after(&self.last);
        }
        Ok(undecided.map_or(end, ScanEnd::Undecided))
    }
}

/// Takes the rows of one call of [`View::scan`].
struct Visit<'a> {
    view: &'a View,
    table: RelationId,
    at: Timestamp,
    own: Option<OwnWrites>,
    limit: usize,
    columns: &'a mut Columns,
    ready: &'a mut VecDeque<RecordBatch>,
    last: &'a mut Vec<u8>,
    /// Where the scan goes on, when the last that came were columns.
    next: Option<Bytes>,
    bytes_max: usize,
    visited: usize,
    taken: usize,
    undecided: Option<TransactionId>,
    failure: Option<WorkerError>,
}

impl Visit<'_> {
    #[inline]
    fn piece(&mut self, piece: Piece<'_>) -> ControlFlow<()> {
        match piece {
            Piece::Row { key, version, value } => {
                self.next = None;
                self.row(key, version, value)
            }
            Piece::Columns { columns, rows, next } => match self.batches(columns, rows) {
                Ok(()) => {
                    self.taken += rows;
                    self.next = Some(Bytes::copy_from_slice(next));
                    // The rows before are a batch of their own now.
                    self.limit = self.taken + BATCH_ROWS;
                    if is_enough(self.ready, self.bytes_max) {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                }
                Err(error) => {
                    self.failure = Some(error);
                    ControlFlow::Break(())
                }
            },
        }
    }

    /// Takes columns behind the rows that were collected.
    fn batches(&mut self, columns: Vec<ArrayRef>, rows: usize) -> Result<()> {
        if self.columns.rows() > 0 {
            let batch = self.columns.finish()?;
            self.ready.push_back(batch);
        }
        let batch = self.columns.batch(columns, rows)?;
        self.ready.push_back(batch);
        Ok(())
    }

    #[inline]
    fn row(&mut self, key: &[u8], version: Timestamp, row: &[u8]) -> ControlFlow<()> {
        if let Err(error) = self.columns.append(key, version, row) {
            self.failure = Some(error);
            return ControlFlow::Break(());
        }
        self.taken += 1;
        self.pass(key)
    }

    fn pass(&mut self, key: &[u8]) -> ControlFlow<()> {
        self.visited += 1;
        self.last.clear();
        self.last.extend_from_slice(key);
        if self.taken < self.limit && self.columns.bytes <= self.bytes_max {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    /// An index entry: the row is read beside it.
    fn entry(&mut self, entry_key: &[u8], entry: &[u8]) -> ControlFlow<()> {
        let found = stored_key(entry)
            .and_then(|key| Ok((key, self.view.get(self.table, key, self.at, self.own)?)));
        match found {
            Err(error) => {
                self.failure = Some(error);
                ControlFlow::Break(())
            }
            Ok((_, ReadOutcome::Undecided(transaction))) => {
                self.undecided = Some(transaction);
                ControlFlow::Break(())
            }
            Ok((_, ReadOutcome::Missing)) => self.pass(entry_key),
            Ok((key, ReadOutcome::Row { version, value })) => {
                if let Err(error) = self.columns.append(key, version, &value) {
                    self.failure = Some(error);
                    return ControlFlow::Break(());
                }
                self.taken += 1;
                self.pass(entry_key)
            }
        }
    }
}

/// The output columns while a batch is collected.
struct Columns {
    schema: SchemaRef,
    layout: Arc<RowLayout>,
    rows: RowColumns,
    /// What a row may take beside its stored bytes: the defaults of columns that were added after
    /// it was written.
    padding: usize,
    /// Of the rows that are collected.
    bytes: usize,
    /// The mean of the last batch that was collected.
    row_bytes: usize,
}

impl Columns {
    fn new(spec: &ScanSpec, schema: &SchemaRef) -> Result<Self> {
        if schema.fields().len() != spec.columns.len() {
            return Err(Report::internal("a scan's schema does not have its columns").into());
        }
        let column = |column: &ScanColumn| match *column {
            ScanColumn::RowKey => Ok(RowColumn::Key),
            ScanColumn::RowVersion => Ok(RowColumn::Version),
            ScanColumn::RowXmin => Ok(RowColumn::Xmin),
            ScanColumn::Stored(position) if position < spec.row_types.len() => {
                Ok(RowColumn::Stored(position))
            }
            ScanColumn::Stored(_) => {
                Err(Report::internal("a scan wants a column that rows do not have"))
            }
        };
        let columns = spec.columns.iter().map(column).collect::<std::result::Result<_, _>>()?;
        let layout =
            RowLayout { types: spec.row_types.clone(), missing: spec.missing.clone(), columns };
        let rows = RowColumns::new(&layout);
        let mut defaults = Vec::new();
        for column in &layout.columns {
            if let RowColumn::Stored(position) = *column
                && let Some(default) =
                    layout.missing.get(position).filter(|default| !default.is_null())
            {
                encode_row(
                    &layout.types[position..=position],
                    std::slice::from_ref(default),
                    &mut defaults,
                )?;
            }
        }
        Ok(Self {
            schema: Arc::clone(schema),
            layout: Arc::new(layout),
            rows,
            padding: defaults.len(),
            bytes: 0,
            row_bytes: 0,
        })
    }

    fn rows(&self) -> usize {
        self.rows.rows()
    }

    #[inline]
    fn append(&mut self, key: &[u8], version: Timestamp, row: &[u8]) -> Result<()> {
        self.bytes += key.len() + row.len() + self.padding;
        Ok(self.rows.append(key, version, row)?)
    }

    fn finish(&mut self) -> Result<RecordBatch> {
        let (columns, rows) = self.rows.finish()?;
        self.row_bytes = std::mem::take(&mut self.bytes) / rows.max(1);
        self.batch(columns, rows)
    }

    fn batch(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options).map_err(
            |error| Report::internal(format!("a scan's batch is not valid: {error}")).into(),
        )
    }
}
