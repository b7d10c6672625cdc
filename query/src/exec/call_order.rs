//! Functions with effects are called in PostgreSQL's order: row after row as they are sorted, and
//! within a row from left to right.
//!
//! `SELECT nextval('s'), currval('s')` shows one number twice, which it would not if one column
//! were computed after the other.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalExpr,
    ScalarFunctionExpr, create_physical_expr,
};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::{FilterExec, batch_filter};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning,
    PlanProperties,
};
use functions::evaluation::call_order::{RowCalls, are_columns};
use futures::{StreamExt, TryStreamExt, stream};

use crate::exec::coordinator_only::is_bound_to_coordinator;

/// VALUES with its volatile expressions computed, row after row; DataFusion would compute them
/// next, column after column.
pub(crate) fn compute_values(
    node: LogicalPlan,
    session: &dyn Session,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Values(mut values) = node else { return Ok(Transformed::no(node)) };
    if values.values.len() > 1 && are_columns(&values.values, |expr| expr) {
        compute_columns(&mut values.values, session)?;
    }
    for expr in values.values.iter_mut().flatten().filter(|expr| expr.is_volatile()) {
        *expr = crate::optimizer::simplify::computed(expr, session.execution_props())?;
    }
    Ok(Transformed::yes(LogicalPlan::Values(values)))
}

/// Computes each volatile expression of the first row for all rows.
fn compute_columns(rows: &mut [Vec<Expr>], session: &dyn Session) -> Result<()> {
    let (schema, context) = (DFSchema::empty(), PhysicalPlanningContext::default());
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    let batch =
        RecordBatch::try_new_with_options(Arc::clone(schema.inner()), Vec::new(), &options)?;
    for (at, expr) in rows[0].clone().iter().enumerate().filter(|(_, expr)| expr.is_volatile()) {
        let expr = create_physical_expr(expr, &schema, session.execution_props(), &context)?;
        let column = expr.evaluate(&batch)?.into_array(rows.len())?;
        for (number, row) in rows.iter_mut().enumerate() {
            row[at] = lit(ScalarValue::try_from_array(&column, number)?);
        }
    }
    Ok(())
}

/// Makes a [`CallsExec`] of each projection in which the order of calls shows.
#[derive(Debug)]
pub(crate) struct KeepCallOrder;

impl PhysicalOptimizerRule for KeepCallOrder {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let kept = plan.transform_up(|node| {
            if let Some(filter) = node.downcast_ref().and_then(setting_filter) {
                return Ok(Transformed::yes(Arc::new(filter) as Arc<dyn ExecutionPlan>));
            }
            let Some(projection) = node.downcast_ref::<ProjectionExec>() else {
                return Ok(Transformed::no(node));
            };
            let (mut calls, mut of_row) = (0, RowCalls::default());
            for output in projection.expr() {
                output.expr.apply(|part| {
                    if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>()
                        && part.is_volatile_node()
                        && is_bound_to_coordinator(part)
                    {
                        let constant = call.args().first().and_then(|arg| arg.downcast_ref());
                        of_row.add(call.fun(), constant.map(Literal::value));
                        calls += 1;
                    }
                    Ok(TreeNodeRecursion::Continue)
                })?;
            }
            let input = Arc::clone(projection.input());
            let is_sorted = calls > 0 && input.exists(|below| Ok(below.is::<SortExec>()))?;
            let order = input.output_ordering().filter(|_| is_sorted).cloned();
            // Of calls in streams side by side none would be the last, which `currval` reports.
            let is_parallel = calls > 0 && input.output_partitioning().partition_count() > 1;
            let follows_calls = calls > 0 && input.is::<CallsExec>();
            if calls < 2 && order.is_none() && !is_parallel && !follows_calls {
                return Ok(Transformed::no(node));
            }
            let calls = Calls {
                outputs: projection.expr().to_vec(),
                schema: node.schema(),
                order,
                condition: None,
                interleave: of_row.interleave(),
            };
            Ok(Transformed::yes(
                Arc::new(CallsExec::new(input, Arc::new(calls))) as Arc<dyn ExecutionPlan>
            ))
        })?;
        Ok(kept.data)
    }

    fn name(&self) -> &str {
        "keep_call_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// A filter that calls `set_config`, as one that passes each row on before it tests the next.
fn setting_filter(filter: &FilterExec) -> Option<CallsExec> {
    let sets = |part: &Arc<dyn PhysicalExpr>| {
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        Ok(call.is_some_and(|call| call.name().starts_with("set_config(")))
    };
    if filter.projection().is_some() || !filter.predicate().exists(sets).ok()? {
        return None;
    }
    let schema = filter.schema();
    let outputs = schema.fields().iter().enumerate().map(|(at, field)| ProjectionExpr {
        expr: Arc::new(Column::new(field.name(), at)),
        alias: field.name().clone(),
    });
    let calls = Calls {
        outputs: outputs.collect(),
        schema,
        order: filter.input().output_ordering().cloned(),
        condition: Some(Arc::clone(filter.predicate())),
        interleave: false,
    };
    Some(CallsExec::new(Arc::clone(filter.input()), Arc::new(calls)))
}

/// A projection over one stream, which no rule moves.
#[derive(Debug)]
pub(crate) struct CallsExec {
    input: Arc<dyn ExecutionPlan>,
    calls: Arc<Calls>,
    properties: Arc<PlanProperties>,
}

#[derive(Debug)]
struct Calls {
    outputs: Vec<ProjectionExpr>,
    schema: SchemaRef,
    /// In which the rows have to come.
    order: Option<LexOrdering>,
    /// Only rows that satisfy it are returned, each in a batch of its own.
    condition: Option<Arc<dyn PhysicalExpr>>,
    /// One call by itself goes through a batch in the rows' order anyway.
    interleave: bool,
}

impl Calls {
    fn of_rows(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        if self.interleave && batch.num_rows() > 1 {
            let rows = (0..batch.num_rows())
                .map(|row| self.of_rows(&batch.slice(row, 1)))
                .collect::<Result<Vec<_>>>()?;
            return Ok(concat_batches(&self.schema, &rows)?);
        }
        let columns = self
            .outputs
            .iter()
            .map(|output| output.expr.evaluate(batch)?.into_array(batch.num_rows()));
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let columns = columns.collect::<Result<_>>()?;
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?)
    }
}

impl CallsExec {
    fn new(input: Arc<dyn ExecutionPlan>, calls: Arc<Calls>) -> Self {
        let equivalences = EquivalenceProperties::new(Arc::clone(&calls.schema));
        let properties = PlanProperties::new(
            equivalences,
            Partitioning::UnknownPartitioning(1),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Self { input, calls, properties: Arc::new(properties) }
    }

    pub(crate) fn outputs(&self) -> &[ProjectionExpr] {
        &self.calls.outputs
    }
}

impl DisplayAs for CallsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CallsExec {
    fn name(&self) -> &'static str {
        "CallsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn required_input_distribution(&self) -> Vec<Distribution> {
        vec![Distribution::SinglePartition]
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.calls.order.clone().map(Into::into)]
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
            .ok_or_else(|| DataFusionError::Internal("calls have one input".into()))?;
        Ok(Arc::new(Self::new(input, Arc::clone(&self.calls))))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let calls = Arc::clone(&self.calls);
        let mut input = self.input.execute(partition, context)?.boxed();
        if let Some(condition) = calls.condition.clone() {
            let rows = |batch: RecordBatch| {
                stream::iter((0..batch.num_rows()).map(move |row| Ok(batch.slice(row, 1))))
            };
            let test = move |row: Result<RecordBatch>| batch_filter(&row?, &condition);
            let passed = |row: &RecordBatch| std::future::ready(row.num_rows() > 0);
            input = input.map_ok(rows).try_flatten().map(test).try_filter(passed).boxed();
        }
        let batches = input.map(move |batch| calls.of_rows(&batch?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
