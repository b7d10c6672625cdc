//! Operators that hold rows before they give any: sorts, merges and aggregates.

use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::common::spawn_buffered;
use datafusion::physical_plan::sorts::sort::SortExec;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};

use super::streams::{Segments, compact, deferred, first_rows, prepended, sliced, stream};
use super::{Operator, Plan, with_batch_rows};
use crate::errors::raise;
use crate::memory::batch_sizes::{average_row_bytes, total_bytes};
use crate::memory::{self, Spool};

/// The width of a stream's rows is judged by so many of the first, or by fewer that fill so many
/// batches.
pub(super) const MEASURED_ROWS: usize = 64;
const MEASURED_BATCHES: usize = 4;
/// A sort for more first rows than this sorts all of them, because only then it can spill.
const TOP_ROWS_MAX: usize = 100_000;
/// So many batches of wide rows make a sort start again, however many narrow rows it has.
const WIDE_BATCHES_MAX: usize = 16;

/// The size of a batch for one partition of an operator that merges spilled runs: all partitions
/// may do so at once.
fn run_batch_bytes(plan: &Plan) -> usize {
    memory::batch_bytes() / plan.output_partitioning().partition_count().div_ceil(2).max(1)
}

/// Sorts. When the input proves too wide for the batch size, the rows so far are sorted, and become
/// the beginning of the input of a sort with a smaller one.
pub(super) fn sort(
    operator: &Arc<Operator>,
    input: SendableRecordBatchStream,
    partition: usize,
    task: Arc<TaskContext>,
) -> SendableRecordBatchStream {
    let operator = Arc::clone(operator);
    deferred(input.schema(), async move {
        let (schema, bytes_max) = (input.schema(), run_batch_bytes(&operator.plan));
        let segments = Segments::new(input);
        let mut rest = segments.rest();
        let mut before = None;
        loop {
            let Some(now) = rest else { return Ok(stream(schema, futures::stream::empty())) };
            let rows = now.first.as_ref().map_or(task.session_config().batch_size(), |wide| {
                (bytes_max / average_row_bytes(wide)).max(1)
            });
            let mut input = segments.segment(now, until_too_wide(rows, bytes_max));
            if let Some(before) = before.take().map(Spool::into_stream) {
                input = stream(
                    input.schema(),
                    compact(stream(input.schema(), before.map_err(raise))).chain(input),
                );
            }
            let mut sorted = start_sort(&operator, input, partition, with_batch_rows(&task, rows))?;
            let first = sorted.try_next().await?;
            let sorted = prepended(first, sorted);
            rest = segments.rest();
            if rest.is_none() {
                return Ok(sorted);
            }
            let sorted = sliced(sorted).map_err(|error| crate::errors::report(&error));
            before = Some(Spool::collect(sorted.boxed()).await.map_err(raise)?);
        }
    })
}

fn start_sort(
    operator: &Operator,
    input: SendableRecordBatchStream,
    partition: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    // A sort for the first rows remembers the last of them, and would skip it the next time.
    let mut copy = operator.over([(partition, input)])?.reset_state()?;
    let limit = copy.fetch().filter(|fetch| *fetch > TOP_ROWS_MAX);
    if let Some(sort) = copy.downcast_ref::<SortExec>().filter(|_| limit.is_some()) {
        copy = Arc::new(sort.with_fetch(None));
    }
    Ok(first_rows(operator.start(&copy, partition, task)?, limit))
}

/// Ends a segment when it has enough rows that are too wide for batches of `rows`. A few do no
/// harm: no batch can hold more than all of them.
fn until_too_wide(
    rows: usize,
    bytes_max: usize,
) -> impl FnMut(&RecordBatch) -> Result<Option<usize>> + Send + 'static {
    let (mut all_bytes, mut wide_bytes) = (0, 0);
    move |batch| {
        let bytes = total_bytes(batch);
        all_bytes += bytes;
        if rows == 1 || average_row_bytes(batch) * rows <= 2 * bytes_max {
            return Ok(None);
        }
        wide_bytes += bytes;
        let is_enough = wide_bytes > 2 * bytes_max
            && (4 * wide_bytes > all_bytes || wide_bytes > WIDE_BATCHES_MAX * bytes_max);
        Ok(is_enough.then_some(0))
    }
}

/// Merges sorted streams into batches of the size that their first rows suggest.
pub(super) fn merge(
    operator: &Arc<Operator>,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let count = operator.plan.children()[0].output_partitioning().partition_count();
    let inputs = (0..count)
        .map(|partition| operator.input(partition, &task).map(compact))
        .collect::<Result<Vec<_>>>()?;
    let operator = Arc::clone(operator);
    Ok(deferred(operator.plan.schema(), async move {
        // Each in a task of its own: the first batch of a sort is nearly all of its work.
        let inputs =
            try_join_all(inputs.into_iter().map(|input| measured(spawn_buffered(input, 1))))
                .await?;
        let row_bytes = inputs.iter().map(|(row_bytes, _)| *row_bytes).max().unwrap_or(1);
        let copy = operator.over(inputs.into_iter().map(|(_, input)| input).enumerate())?;
        operator.start(&copy, 0, with_batch_rows(&task, memory::batch_bytes() / row_bytes))
    }))
}

/// Aggregates. The batch size matters where groups may be spilled, and merged again.
pub(super) fn aggregate(
    operator: &Arc<Operator>,
    input: SendableRecordBatchStream,
    partition: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let may_spill = |aggregate: &AggregateExec| {
        *aggregate.mode() != AggregateMode::Partial && !aggregate.group_expr().is_empty()
    };
    if !operator.plan.downcast_ref().is_some_and(may_spill) {
        return operator.start_over(input, partition, task);
    }
    let operator = Arc::clone(operator);
    Ok(deferred(operator.plan.schema(), async move {
        let (row_bytes, input) = measured(input).await?;
        operator.start_over(
            input,
            partition,
            with_batch_rows(&task, run_batch_bytes(&operator.plan) / row_bytes),
        )
    }))
}

/// The average width of a stream's first rows, and the whole stream.
async fn measured(
    mut input: SendableRecordBatchStream,
) -> Result<(usize, SendableRecordBatchStream)> {
    let (mut first, mut rows, mut bytes, mut has_ended) = (Vec::new(), 0, 0, false);
    while rows < MEASURED_ROWS && bytes < MEASURED_BATCHES * memory::batch_bytes() && !has_ended {
        match input.try_next().await? {
            Some(batch) => {
                (rows, bytes) = (rows + batch.num_rows(), bytes + total_bytes(&batch));
                first.push(Ok(batch));
            }
            None => has_ended = true,
        }
    }
    let (schema, first) = (input.schema(), futures::stream::iter(first));
    Ok((
        (bytes / rows.max(1)).max(1),
        if has_ended { stream(schema, first) } else { stream(schema, first.chain(input)) },
    ))
}
