//! Interruption points in a physical plan: between operators, and in the conditions of joins, which
//! may loop for hours without returning a batch.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use arrow::array::RecordBatch;
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use common::tasks::interrupt;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{
    HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder,
};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use functions::rewrite::Rewrite;
use futures::{Stream, StreamExt};

/// After so many rows, what their consumer does at their end (building a hash table, sorting) takes
/// milliseconds.
const MANY_ROWS: usize = 1 << 18;

/// The plan with interruption points. `inside` adds them to a plan that an operator holds besides
/// its children, and returns other operators unchanged.
pub(crate) fn with_checkpoints(
    plan: Arc<dyn ExecutionPlan>,
    inside: impl Fn(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let checked = plan.rewrite_up(|node| {
        // These do a bounded amount of work for each batch of their input.
        if node.is::<ProjectionExec>()
            || node.is::<FilterExec>()
            || node.is::<GlobalLimitExec>()
            || node.is::<LocalLimitExec>()
            || node.is::<CooperativeExec>()
        {
            return Ok(Transformed::no(node));
        }
        let properties = Arc::clone(node.properties());
        let input = with_join_filter(inside(node)?, checked_filter)?;
        Ok(Transformed::yes(
            Arc::new(CheckpointExec { input, properties }) as Arc<dyn ExecutionPlan>
        ))
    })?;
    Ok(checked.data)
}

/// A fragment as it was before [`with_checkpoints`], for the codec.
pub(crate) fn without_checkpoints(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let plain = plan.rewrite_up(|node| match node.downcast_ref::<CheckpointExec>() {
        Some(checkpoint) => {
            with_join_filter(Arc::clone(&checkpoint.input), written_filter).map(Transformed::yes)
        }
        None => Ok(Transformed::no(node)),
    })?;
    Ok(plain.data)
}

/// A join's condition without its interruption point.
pub(crate) fn written_condition(filter: Option<&JoinFilter>) -> Option<&Arc<dyn PhysicalExpr>> {
    let condition = filter?.expression();
    match condition.downcast_ref::<CheckedCondition>() {
        Some(checked) => (!checked.is_added).then_some(&checked.condition),
        None => Some(condition),
    }
}

fn with_join_filter(
    node: Arc<dyn ExecutionPlan>,
    change: fn(Option<&JoinFilter>, JoinType) -> Option<JoinFilter>,
) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join.builder().with_filter(change(join.filter(), *join.join_type())).build_exec();
    }
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        return Ok(Arc::new(
            NestedLoopJoinExecBuilder::from(join)
                .with_filter(change(join.filter(), *join.join_type()))
                .build()?,
        ));
    }
    Ok(node)
}

fn checked_filter(filter: Option<&JoinFilter>, kind: JoinType) -> Option<JoinFilter> {
    match filter {
        Some(filter) => Some(with_condition(
            filter,
            Arc::new(CheckedCondition {
                condition: Arc::clone(filter.expression()),
                is_added: false,
            }),
        )),
        // Without a condition these return a row for each pair that they find. Semi, anti and mark
        // joins do not.
        None if matches!(
            kind,
            JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full
        ) =>
        {
            None
        }
        None => {
            let always = CheckedCondition { condition: lit(true), is_added: true };
            Some(JoinFilter::new(Arc::new(always), Vec::new(), Arc::new(Schema::empty())))
        }
    }
}

fn written_filter(filter: Option<&JoinFilter>, _: JoinType) -> Option<JoinFilter> {
    Some(with_condition(filter?, Arc::clone(written_condition(filter)?)))
}

fn with_condition(filter: &JoinFilter, condition: Arc<dyn PhysicalExpr>) -> JoinFilter {
    JoinFilter::new(condition, filter.column_indices().to_vec(), Arc::clone(filter.schema()))
}

/// A join's condition with an interruption point before each batch of pairs.
#[derive(Debug, Eq)]
struct CheckedCondition {
    condition: Arc<dyn PhysicalExpr>,
    /// The join has no condition of its own.
    is_added: bool,
}

impl PartialEq for CheckedCondition {
    fn eq(&self, other: &Self) -> bool {
        self.condition.as_ref() == other.condition.as_ref()
    }
}

impl Hash for CheckedCondition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.condition.hash(state);
    }
}

impl fmt::Display for CheckedCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.condition, f)
    }
}

impl PhysicalExpr for CheckedCondition {
    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        interrupt::check();
        self.condition.evaluate(batch)
    }

    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.condition.return_field(input)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.condition]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        let condition = children.pop().ok_or_else(|| {
            DataFusionError::Internal("a checked condition has one operand".into())
        })?;
        Ok(Arc::new(Self { condition, is_added: self.is_added }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }
}

/// Passes its input's batches on, with an interruption point before each.
#[derive(Debug)]
pub(crate) struct CheckpointExec {
    input: Arc<dyn ExecutionPlan>,
    /// Those that the optimizer saw. An operator that is rebuilt may claim more, and a sort above
    /// it would then do nothing (`crate::optimizer::equivalences`).
    properties: Arc<PlanProperties>,
}

impl DisplayAs for CheckpointExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CheckpointExec {
    fn name(&self) -> &'static str {
        "CheckpointExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children
            .pop()
            .ok_or_else(|| DataFusionError::Internal("a checkpoint has one input".into()))?;
        Ok(Arc::new(Self { input, properties: Arc::clone(&self.properties) }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        interrupt::check();
        Ok(Box::pin(CheckedStream {
            input: self.input.execute(partition, context)?,
            may_yield: false,
            rows: 0,
        }))
    }
}

struct CheckedStream {
    input: SendableRecordBatchStream,
    /// It yields at most once for each batch, so that every poll of a plan makes progress.
    may_yield: bool,
    rows: usize,
}

impl Stream for CheckedStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if std::mem::take(&mut self.may_yield) && interrupt::should_yield() {
            return interrupt::defer(context);
        }
        interrupt::check();
        let next = ready!(self.input.poll_next_unpin(context));
        match &next {
            Some(Ok(batch)) => (self.may_yield, self.rows) = (true, self.rows + batch.num_rows()),
            None if self.rows >= MANY_ROWS => interrupt::check_before_long_step(),
            Some(Err(_)) | None => {}
        }
        Poll::Ready(next)
    }
}

impl RecordBatchStream for CheckedStream {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}
