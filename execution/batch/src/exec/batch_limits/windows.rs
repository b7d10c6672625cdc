//! Window operators, which reserve no memory by themselves.
//!
//! The rows that have gone in and not yet come out are reserved here. Of DataFusion's two operators
//! one answers each batch as far as it can; the other reads all its input first, and so is run for
//! some window partitions at a time. Both compute their results for all the rows at hand into one
//! column, which matters where a result is large: `array_agg(v) OVER ()` repeats a whole partition
//! for each of its rows.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat;
use arrow::error::ArrowError;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowUDFExpr};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::Operator;
use super::streams::{Segments, flat_map_batches, sliced, stream};
use crate::errors::raise;
use crate::memory::batch_sizes::{
    average_row_bytes, column_bytes, fixed_width, slices, total_bytes, widest_row_bytes,
};
use crate::memory::{self, Reservation};

/// Rows of the first slice for an operator that answers as it reads. Each slice may have twice the
/// rows of the one before.
const FIRST_ROWS: usize = 64;
/// What a column of Arrow can hold.
const COLUMN_BYTES_MAX: usize = i32::MAX as usize;

/// Starts one partition of a window operator.
pub(super) fn window(
    operator: &Arc<Operator>,
    input: SendableRecordBatchStream,
    partition: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let held = Arc::new(Mutex::new(HeldRows {
        batches: VecDeque::new(),
        memory: Reservation::new("a window"),
    }));
    let entering = Arc::clone(&held);
    let input = stream(
        input.schema(),
        input.map(move |batch| batch.and_then(|batch| entering.lock().enter(batch))),
    );
    let output = match operator.plan.downcast_ref::<WindowAggExec>() {
        Some(whole) => by_partitions(operator, whole.window_expr(), input, partition, task),
        None => as_it_reads(operator, input, partition, task)?,
    };
    Ok(stream(output.schema(), output.inspect_ok(move |batch| held.lock().leave(batch.num_rows()))))
}

/// The input is sliced by the width of the newest output.
fn as_it_reads(
    operator: &Operator,
    input: SendableRecordBatchStream,
    partition: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let windows =
        operator.plan.downcast_ref().map(BoundedWindowAggExec::window_expr).unwrap_or_default();
    if windows.iter().all(|window| Growth::of(window).is_none()) {
        return operator.start_over(input, partition, task);
    }
    let fitting_rows = Arc::new(AtomicUsize::new(usize::MAX));
    let (fitting, slice_rows) = (Arc::clone(&fitting_rows), Arc::new(AtomicUsize::new(FIRST_ROWS)));
    let input = flat_map_batches(input, move |batch| {
        let (fitting, slice_rows, mut start) = (Arc::clone(&fitting), Arc::clone(&slice_rows), 0);
        std::iter::from_fn(move || {
            let rows_max =
                slice_rows.load(Ordering::Relaxed).min(fitting.load(Ordering::Relaxed)).max(1);
            let slice = slices(batch.slice(start, batch.num_rows() - start), usize::MAX, rows_max)
                .next()?;
            slice_rows.store(rows_max.max(2 * slice.num_rows()), Ordering::Relaxed);
            start += slice.num_rows();
            (slice.num_rows() > 0).then_some(Ok(slice))
        })
    });
    let output = operator.start_over(input, partition, task)?;
    let measure = move |batch: &RecordBatch| {
        fitting_rows.store(memory::batch_bytes() / average_row_bytes(batch), Ordering::Relaxed)
    };
    Ok(stream(output.schema(), output.inspect_ok(measure)))
}

/// A copy of the operator runs for each segment of the input.
fn by_partitions(
    operator: &Arc<Operator>,
    windows: &[Arc<dyn WindowExpr>],
    input: SendableRecordBatchStream,
    partition: usize,
    task: Arc<TaskContext>,
) -> SendableRecordBatchStream {
    let keys = windows.first().map(|window| window.partition_by().to_vec()).unwrap_or_default();
    let results = windows
        .iter()
        .filter_map(|window| Some(ResultSize::new(window, Growth::of(window)?)))
        .collect();
    let memory = Reservation::new("the results of a window");
    let segment =
        Arc::new(Mutex::new(Segment { keys, last_keys: None, results, bytes: 0, memory }));
    let (schema, operator, segments) =
        (operator.plan.schema(), Arc::clone(operator), Segments::new(input));
    let runs = std::iter::from_fn(move || {
        let (rest, segment) = (segments.rest()?, Arc::clone(&segment));
        segment.lock().begin();
        let input = segments.segment(rest, move |batch| segment.lock().add(batch));
        Some(operator.start_over(input, partition, Arc::clone(&task)).map(sliced))
    });
    stream(schema, futures::stream::iter(runs).try_flatten())
}

/// The window partitions that one run of the operator gets.
struct Segment {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// Those of the newest row.
    last_keys: Option<Vec<ArrayRef>>,
    results: Vec<ResultSize>,
    /// Of the input.
    bytes: usize,
    memory: Reservation,
}

impl Segment {
    fn begin(&mut self) {
        (self.last_keys, self.bytes) = (None, 0);
        self.results
            .iter_mut()
            .for_each(|result| *result = ResultSize::new(&result.window, result.growth));
    }

    /// Takes the rows of a batch. A full segment ends before the next window partition, whose first
    /// row is returned.
    fn add(&mut self, batch: &RecordBatch) -> Result<Option<usize>> {
        let (bytes_max, row_bytes) = (memory::batch_bytes(), average_row_bytes(batch));
        let arguments = self
            .results
            .iter()
            .map(|result| result.window.evaluate_args(batch))
            .collect::<Result<Vec<_>>>()?;
        for (is_new, rows) in self.partitions(batch)? {
            if is_new
                && self.bytes + self.results.iter().map(ResultSize::bytes).sum::<usize>()
                    >= bytes_max
            {
                return Ok(Some(rows.start));
            }
            self.bytes += rows.len() * row_bytes;
            for (result, arguments) in self.results.iter_mut().zip(&arguments) {
                result.add(arguments, rows.clone(), is_new);
            }
            self.check()?;
        }
        Ok(None)
    }

    /// The rows of each window partition in a batch, and whether it begins there.
    fn partitions(&mut self, batch: &RecordBatch) -> Result<Vec<(bool, Range<usize>)>> {
        let count = batch.num_rows();
        if self.keys.is_empty() || count == 0 {
            return Ok(vec![(false, 0..count)]);
        }
        let keys = self
            .keys
            .iter()
            .map(|key| key.evaluate(batch)?.into_array(count))
            .collect::<Result<Vec<_>>>()?;
        let first_is_new = match self
            .last_keys
            .replace(keys.iter().map(|key| key.slice(count - 1, 1)).collect())
        {
            Some(last) => {
                let pairs = last
                    .iter()
                    .zip(&keys)
                    .map(|(last, key)| concat(&[last.as_ref(), key.slice(0, 1).as_ref()]));
                arrow::compute::partition(&pairs.collect::<Result<Vec<_>, _>>()?)?.len() > 1
            }
            None => false,
        };
        Ok(arrow::compute::partition(&keys)?
            .ranges()
            .into_iter()
            .map(|rows| (rows.start > 0 || first_is_new, rows))
            .collect())
    }

    fn check(&self) -> Result<()> {
        if let Some(bytes) =
            self.results.iter().map(ResultSize::bytes).find(|bytes| *bytes > COLUMN_BYTES_MAX)
        {
            return Err(ArrowError::OffsetOverflowError(bytes).into());
        }
        // The others are seldom as large as they could be.
        let collected: usize = self
            .results
            .iter()
            .filter(|result| result.growth == Growth::Collects)
            .map(ResultSize::bytes)
            .sum();
        self.memory.resize(collected.next_multiple_of(1 << 16)).map_err(raise)
    }
}

/// How a window function's results can be larger than its arguments.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Growth {
    /// It gives one row's value to many.
    Repeats,
    /// Each result has the values of all rows of its frame.
    Collects,
}

impl Growth {
    fn of(window: &Arc<dyn WindowExpr>) -> Option<Self> {
        if fixed_width(window.field().ok()?.data_type()).is_some() {
            return None;
        }
        let any = window.as_any();
        if let Some(standard) = any.downcast_ref::<StandardWindowExpr>() {
            let function =
                standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
            return matches!(function.fun().name(), "first_value" | "last_value" | "nth_value")
                .then_some(Self::Repeats);
        }
        let plain = any.downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
        let aggregate = plain
            .or_else(|| any.downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr))?;
        // The name of an aggregate of ours begins with its signature.
        let name = aggregate.fun().name().split('(').next().unwrap_or_default();
        let collects = [
            "array_agg",
            "string_agg",
            "json_agg",
            "jsonb_agg",
            "json_object_agg",
            "jsonb_object_agg",
        ]
        .contains(&name);
        let frame = window.get_window_frame();
        let is_wide_frame = frame.start_bound.is_unbounded() || frame.end_bound.is_unbounded();
        Some(if collects && is_wide_frame { Self::Collects } else { Self::Repeats })
    }
}

/// The most that the results of one window function take for a segment.
struct ResultSize {
    window: Arc<dyn WindowExpr>,
    growth: Growth,
    /// Of the window partitions that have ended.
    ended_bytes: usize,
    /// The rows of the newest one, and the size of a result for each.
    rows: usize,
    row_bytes: usize,
}

impl ResultSize {
    fn new(window: &Arc<dyn WindowExpr>, growth: Growth) -> Self {
        Self { window: Arc::clone(window), growth, ended_bytes: 0, rows: 0, row_bytes: 0 }
    }

    fn add(&mut self, arguments: &[ArrayRef], rows: Range<usize>, is_new: bool) {
        if is_new {
            (self.ended_bytes, self.rows, self.row_bytes) = (self.bytes(), 0, 0);
        }
        self.rows += rows.len();
        let Some(values) = arguments.first() else { return };
        self.row_bytes = match self.growth {
            Growth::Repeats => {
                self.row_bytes.max(widest_row_bytes([&values.slice(rows.start, rows.len())]))
            }
            Growth::Collects => {
                self.row_bytes
                    + arguments
                        .iter()
                        .map(|values| column_bytes(values, rows.clone()))
                        .sum::<usize>()
            }
        };
    }

    fn bytes(&self) -> usize {
        self.ended_bytes.saturating_add(self.rows.saturating_mul(self.row_bytes))
    }
}

/// The input that a window operator has not answered yet. Rows come out in the order in which they
/// go in.
struct HeldRows {
    /// The rows and the bytes of each batch.
    batches: VecDeque<(usize, usize)>,
    memory: Reservation,
}

impl HeldRows {
    fn enter(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        // The operator copies its batches into one.
        let bytes = 2 * total_bytes(&batch);
        self.memory.grow(bytes).map_err(raise)?;
        self.batches.push_back((batch.num_rows(), bytes));
        Ok(batch)
    }

    fn leave(&mut self, mut count: usize) {
        while let Some((rows, bytes)) = self.batches.front_mut() {
            if *rows > count {
                *rows -= count;
                return;
            }
            count -= *rows;
            self.memory.shrink(*bytes);
            self.batches.pop_front();
        }
    }
}
