//! Joins, whose output repeats the rows of either side.
//!
//! A row of the output is no wider than the widest rows of the build side and of the probe batch
//! together. A join reads its batch size when a partition starts, so each partition of the probe
//! side is given to the copy as several partitions, *lanes*, one after the other: when a probe
//! batch calls for another batch size, its lane ends and the next begins. All lanes share one build
//! side. The one that ends last gives the rows of the build side that found no partner; so a join
//! that has such rows runs its unused lanes too, empty.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::RecordBatch;
use datafusion::common::JoinType;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::{
    CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode,
};
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning, PlanProperties};
use futures::TryStreamExt;
use parking_lot::Mutex;

use super::input::InputExec;
use super::streams::{Segments, compact, first_rows, flat_map_batches, stream};
use super::{Operator, Plan, shared, with_batch_rows};
use crate::memory;
use crate::memory::batch_sizes::{slices, widest_row_bytes};

/// An output batch of nothing but the widest rows may take so many ordinary ones.
const WIDEST_BATCHES: usize = 8;
/// The batch sizes of lanes.
const BATCH_ROWS: [usize; 4] = [8_192, 512, 32, 2];
/// Lanes of one partition: of a join that must run all of them, and of one that need not.
const LANES_ALL_RUN: usize = 6;
const LANES: usize = 64;
/// A lane ends for a larger batch size after so many probe batches that would allow it.
const NARROW_BATCHES_MIN: usize = 16;

/// A copy of a join, with its build side.
#[derive(Debug)]
pub(super) struct Join {
    copy: Plan,
    probe: Arc<InputExec>,
    /// Of the build side, which is read to its end before the first probe batch.
    widest_build_row: Arc<AtomicUsize>,
    lanes: usize,
    runs_all_lanes: bool,
}

/// Starts one partition of a join. `slot` holds the copy for all partitions, where they have the
/// same build side.
pub(super) fn join(
    operator: &Arc<Operator>,
    slot: &Mutex<Option<Arc<Join>>>,
    partition: usize,
    task: &Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let plan = &operator.plan;
    let (build, probe) = (plan.children()[0], plan.children()[1]);
    let new = |build_partition, partitions| {
        Join::new(plan, build.execute(build_partition, Arc::clone(task))?, partitions).map(Arc::new)
    };
    let hash = plan.downcast_ref::<HashJoinExec>();
    let (join, position) =
        match hash.is_some_and(|hash| *hash.partition_mode() == PartitionMode::Partitioned) {
            true => (new(partition, 1)?, 0),
            false => {
                (shared(slot, || new(0, probe.output_partitioning().partition_count()))?, partition)
            }
        };
    let mut probe = probe.execute(partition, Arc::clone(task))?;
    if hash.is_none() {
        // These joins repeat a row of the build side for a whole probe batch.
        let widest = Arc::clone(&join.widest_build_row);
        probe = flat_map_batches(probe, move |batch| {
            slices(batch, usize::MAX, rows_max(widest.load(Ordering::Acquire))).map(Ok)
        });
    }
    // The partitions of a nested loop that spills wait for each other, but ours may run in turn.
    let task = match plan.is::<NestedLoopJoinExec>() {
        true => Arc::new(memory::task(
            task.session_config().clone(),
            memory::runtime_without_spilling(),
        )),
        false => Arc::clone(task),
    };
    let (schema, segments, operator) = (probe.schema(), Segments::new(probe), Arc::clone(operator));
    let lanes = (0..join.lanes).map_while(move |lane| {
        let partition = position * join.lanes + lane;
        let Some(rest) = segments.rest() else {
            return join.runs_all_lanes.then(|| {
                join.probe.put(partition, stream(Arc::clone(&schema), futures::stream::empty()));
                join.copy.execute(partition, Arc::clone(&task))
            });
        };
        let size = rest.first.as_ref().map_or(0, |batch| size_for(&join.widest_build_row, batch));
        join.probe.put(partition, segments.segment(rest, join.until_other_size(size, lane)));
        Some(operator.start(&join.copy, partition, with_batch_rows(&task, BATCH_ROWS[size])))
    });
    Ok(first_rows(stream(plan.schema(), futures::stream::iter(lanes).try_flatten()), plan.fetch()))
}

fn rows_max(row_bytes: usize) -> usize {
    WIDEST_BATCHES * memory::batch_bytes() / row_bytes.max(1)
}

/// The index in [`BATCH_ROWS`] of the size that a probe batch calls for.
fn size_for(widest_build_row: &AtomicUsize, probe: &RecordBatch) -> usize {
    let rows_max =
        rows_max(widest_build_row.load(Ordering::Acquire) + widest_row_bytes(probe.columns()));
    BATCH_ROWS.iter().position(|rows| *rows <= rows_max).unwrap_or(BATCH_ROWS.len() - 1)
}

impl Join {
    /// A copy over this build side, for so many partitions of the probe side.
    fn new(plan: &Plan, build_rows: SendableRecordBatchStream, partitions: usize) -> Result<Self> {
        let hash = plan.downcast_ref::<HashJoinExec>();
        let join_type = hash
            .map(HashJoinExec::join_type)
            .or_else(|| plan.downcast_ref().map(NestedLoopJoinExec::join_type));
        let runs_all_lanes = matches!(
            join_type,
            Some(
                JoinType::Left
                    | JoinType::LeftSemi
                    | JoinType::LeftAnti
                    | JoinType::LeftMark
                    | JoinType::Full
            )
        );
        let lanes = match (plan.is::<CrossJoinExec>(), runs_all_lanes) {
            // It gives a batch for each probe batch, whatever its batch size.
            (true, _) => 1,
            (false, true) => LANES_ALL_RUN,
            (false, false) => LANES,
        };
        let input = |side: usize, partitions| {
            let properties = PlanProperties::clone(plan.children()[side].properties());
            Arc::new(InputExec::new(Arc::new(
                properties.with_partitioning(Partitioning::UnknownPartitioning(partitions)),
            )))
        };
        let (build, probe) = (input(0, 1), input(1, partitions * lanes));
        let widest_build_row = Arc::new(AtomicUsize::new(0));
        let widest = Arc::clone(&widest_build_row);
        let measure = move |batch: &RecordBatch| {
            _ = widest.fetch_max(widest_row_bytes(batch.columns()), Ordering::AcqRel)
        };
        build.put(0, stream(build_rows.schema(), compact(build_rows).inspect_ok(measure)));
        let inputs = vec![build as Plan, Arc::clone(&probe) as Plan];
        let copy = match hash {
            Some(hash) => hash
                .builder()
                .reset_state()
                .with_partition_mode(PartitionMode::CollectLeft)
                .with_new_children(inputs)?
                .build_exec()?,
            None => replace_children_if_necessary(Arc::clone(plan), inputs)?,
        };
        Ok(Self { copy, probe, widest_build_row, lanes, runs_all_lanes })
    }

    /// Ends a lane for a smaller batch size at once, and for a larger one if the lanes after the
    /// next suffice for each smaller size again.
    fn until_other_size(
        &self,
        size: usize,
        lane: usize,
    ) -> impl FnMut(&RecordBatch) -> Result<Option<usize>> + Send + use<> {
        let (widest_build_row, lanes_left) =
            (Arc::clone(&self.widest_build_row), self.lanes - lane - 1);
        let mut narrow_batches = 0;
        move |batch| {
            if lanes_left == 0 {
                return Ok(None);
            }
            let wanted = size_for(&widest_build_row, batch);
            narrow_batches = if wanted < size { narrow_batches + 1 } else { 0 };
            Ok((wanted > size
                || (narrow_batches >= NARROW_BATCHES_MIN && lanes_left >= BATCH_ROWS.len()))
            .then_some(0))
        }
    }
}
