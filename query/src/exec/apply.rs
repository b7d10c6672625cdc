//! Runs an [`Apply`]: the dependent plan once for each set of outer values.
//!
//! The values of the input's rows are looked up among the answers that are there; for new ones the
//! outer columns of the dependent plan become constants, so that its scans read only the partitions
//! that these leave, and several run at the same time. Answers are kept while there is memory.

mod output;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use datafusion::arrow::array::{Array, AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::session_state::SessionState;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery, UserDefinedLogicalNode};
use datafusion::optimizer::Optimizer;
use datafusion::physical_expr::{Distribution, EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    execute_stream,
};
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use functions::effects::is_volatile_plan;
use futures::{StreamExt, TryStreamExt};

use crate::errors::raise;
use crate::exec::call_order::compute_values;
use crate::exec::recursion::scan_of_task;
use crate::memory::batch_sizes::{compacted, slices, total_bytes};
use crate::optimizer::apply::{Apply, ApplyKind, seal};
use crate::optimizer::barriers::remove_barrier;
use crate::optimizer::join_keys::last_keys;
use crate::optimizer::short_circuit::guard_operands;
use crate::optimizer::waiting_calls::lower_waiting_calls;
use output::Output;

/// Dependent plans that run at the same time.
const RUNNING_MAX: usize = 8;
/// Input rows whose answers are held at a time, where an answer may have any number of rows.
const JOINED_ROWS_MAX: usize = 256;

/// Makes operators of applies.
pub(crate) struct ApplyPlanner {
    pub(crate) simplifier: Arc<Optimizer>,
}

#[async_trait::async_trait]
impl ExtensionPlanner for ApplyPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        _: &datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(apply) = node.as_any().downcast_ref::<Apply>() else { return Ok(None) };
        let [input] = inputs else {
            return Err(DataFusionError::Internal("an apply that is not sealed".into()));
        };
        let session = session.as_any().downcast_ref::<SessionState>().ok_or_else(|| {
            DataFusionError::Internal("an apply is planned by a foreign session".into())
        })?;
        let columns = apply.outer_columns()?;
        let dependent = Dependent {
            plan: Arc::clone(&apply.dependent),
            is_for_each_row: !columns.is_empty() && is_volatile_plan(&apply.dependent),
            columns,
            session: Arc::new(session.clone()),
            simplifier: Arc::clone(&self.simplifier),
        };
        let schema = Arc::clone(apply_schema(apply).inner());
        let guard = match &apply.guard {
            Some(guard) => Some(session.create_physical_expr(guard.clone(), apply.input.schema())?),
            None => None,
        };
        Ok(Some(Arc::new(ApplyExec::new(
            Arc::clone(input),
            Arc::new(dependent),
            apply.kind,
            guard,
            schema,
        ))))
    }
}

fn apply_schema(apply: &Apply) -> &datafusion::common::DFSchemaRef {
    UserDefinedLogicalNode::schema(apply)
}

/// The dependent plan.
pub(crate) struct Dependent {
    plan: Arc<LogicalPlan>,
    /// The input's columns that it names.
    columns: Vec<(Column, usize)>,
    /// Equal values may get other answers: it runs for one row after the other.
    is_for_each_row: bool,
    session: Arc<SessionState>,
    simplifier: Arc<Optimizer>,
}

impl fmt::Debug for Dependent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dependent").field("columns", &self.columns).finish_non_exhaustive()
    }
}

impl Dependent {
    /// Starts it with these values.
    async fn start(
        &self,
        values: &[ScalarValue],
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let by_column = self.columns.iter().map(|(column, _)| column).zip(values).collect();
        let plan = with_values(LogicalPlan::clone(&self.plan), &by_column)?;
        let plan = self.simplifier.optimize(plan, self.session.as_ref(), |_, _| {})?;
        let plan =
            self.session.query_planner().create_physical_plan(&plan, self.session.as_ref()).await?;
        execute_stream(plan, task)
    }
}

/// The plan with outer columns as constants.
fn with_values(plan: LogicalPlan, values: &HashMap<&Column, &ScalarValue>) -> Result<LogicalPlan> {
    let is_known = |expr: &Expr| match expr {
        Expr::OuterReferenceColumn(_, column) => values.contains_key(column),
        _ => false,
    };
    let without = |subquery: Subquery| Subquery {
        outer_ref_columns: subquery
            .outer_ref_columns
            .into_iter()
            .filter(|e| !is_known(e))
            .collect(),
        ..subquery
    };
    let constant = |expr: Expr| {
        Ok(match expr {
            Expr::OuterReferenceColumn(_, column) if values.contains_key(&column) => {
                Transformed::yes(Expr::Literal(values[&column].clone(), None))
            }
            Expr::ScalarSubquery(subquery) => {
                Transformed::yes(Expr::ScalarSubquery(without(subquery)))
            }
            Expr::Exists(mut exists) => {
                exists.subquery = without(exists.subquery);
                Transformed::yes(Expr::Exists(exists))
            }
            Expr::InSubquery(mut within) => {
                within.subquery = without(within.subquery);
                Transformed::yes(Expr::InSubquery(within))
            }
            other => Transformed::no(other),
        })
    };
    let replaced = plan.transform_up_with_subqueries(|node| {
        let changed = crate::optimizer::simplify::rewrite_expressions(node, |expr| {
            expr.transform_up(constant)
        })?;
        if changed.transformed {
            changed.map_data(LogicalPlan::recompute_schema)
        } else {
            Ok(changed)
        }
    })?;
    Ok(replaced.data)
}

/// The operator.
#[derive(Debug)]
pub(crate) struct ApplyExec {
    input: Arc<dyn ExecutionPlan>,
    dependent: Arc<Dependent>,
    kind: ApplyKind,
    guard: Option<Arc<dyn PhysicalExpr>>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl ApplyExec {
    fn new(
        input: Arc<dyn ExecutionPlan>,
        dependent: Arc<Dependent>,
        kind: ApplyKind,
        guard: Option<Arc<dyn PhysicalExpr>>,
        schema: SchemaRef,
    ) -> Self {
        let order = input.output_ordering().cloned();
        let properties = PlanProperties::new(
            EquivalenceProperties::new_with_orderings(Arc::clone(&schema), order),
            datafusion::physical_plan::Partitioning::UnknownPartitioning(
                input.output_partitioning().partition_count(),
            ),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { input, dependent, kind, guard, schema, properties: Arc::new(properties) }
    }

    /// The dependent plan, for EXPLAIN.
    pub(crate) fn dependent(&self) -> &LogicalPlan {
        &self.dependent.plan
    }

    /// The outer columns that it depends on.
    pub(crate) fn outer_names(&self) -> impl Iterator<Item = String> {
        self.dependent.columns.iter().map(|(column, _)| column.name.clone())
    }

    pub(crate) fn kind(&self) -> ApplyKind {
        self.kind
    }
}

impl DisplayAs for ApplyExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApplyExec: {:?}", self.kind)
    }
}

impl ExecutionPlan for ApplyExec {
    fn name(&self) -> &'static str {
        "ApplyExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    // What depends on nothing runs once for all rows, which shows when it is volatile.
    fn required_input_distribution(&self) -> Vec<Distribution> {
        vec![if is_volatile_plan(&self.dependent.plan) {
            Distribution::SinglePartition
        } else {
            Distribution::UnspecifiedDistribution
        }]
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
            .ok_or_else(|| DataFusionError::Internal("an apply has an input".into()))?;
        Ok(Arc::new(Self::new(
            input,
            Arc::clone(&self.dependent),
            self.kind,
            self.guard.clone(),
            Arc::clone(&self.schema),
        )))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        // The answers that are kept for later rows can be dropped, which is as good as spilling
        // them.
        let memory = MemoryConsumer::new("the kept answers of a subquery")
            .with_can_spill(true)
            .register(context.memory_pool());
        let running = ApplyState {
            dependent: Arc::clone(&self.dependent),
            kind: self.kind,
            guard: self.guard.clone(),
            schema: Arc::clone(&self.schema),
            task: context,
            answers: HashMap::new(),
            memory,
        };
        let rows_max = if matches!(self.kind, ApplyKind::Inner | ApplyKind::Left) {
            JOINED_ROWS_MAX
        } else {
            usize::MAX
        };
        let input = input.map_ok(move |batch| {
            futures::stream::iter(slices(batch, usize::MAX, rows_max).map(Ok::<_, DataFusionError>))
        });
        let rows = futures::stream::try_unfold(
            (input.try_flatten().boxed(), running),
            |(mut input, mut running)| async move {
                let Some(batch) = input.try_next().await? else { return Ok(None) };
                let memory = MemoryConsumer::new("the answers of a subquery")
                    .register(running.task.memory_pool());
                let answers = running.answer(&batch, &memory).await?;
                let output =
                    Output::new(running.kind, Arc::clone(&running.schema), batch, answers, memory);
                Ok::<_, DataFusionError>(Some((futures::stream::iter(output), (input, running))))
            },
        );
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten().boxed())))
    }
}

/// What the dependent plan said to some values.
#[derive(Clone)]
enum Answer {
    Value(ScalarValue),
    Exists(bool),
    Rows(RecordBatch),
}

impl Answer {
    fn bytes(&self) -> usize {
        match self {
            Self::Value(value) => value.size(),
            Self::Exists(_) => 1,
            Self::Rows(batch) => batch.get_array_memory_size(),
        }
    }
}

/// One output partition at work.
struct ApplyState {
    dependent: Arc<Dependent>,
    kind: ApplyKind,
    guard: Option<Arc<dyn PhysicalExpr>>,
    schema: SchemaRef,
    task: Arc<TaskContext>,
    answers: HashMap<Vec<ScalarValue>, Arc<Answer>>,
    memory: MemoryReservation,
}

impl ApplyState {
    /// The answer for each row; `memory` grows by those that are new.
    async fn answer(
        &mut self,
        batch: &RecordBatch,
        memory: &MemoryReservation,
    ) -> Result<Vec<Arc<Answer>>> {
        let is_asked = self.asked(batch)?;
        let mut keys = Vec::with_capacity(batch.num_rows());
        for row in 0..batch.num_rows() {
            let columns = self.dependent.columns.iter();
            let key = columns
                .map(|(_, at)| ScalarValue::try_from_array(batch.column(*at), row))
                .collect::<Result<Vec<_>>>()?;
            keys.push(
                is_asked
                    .as_ref()
                    .is_none_or(|asked| asked.is_valid(row) && asked.value(row))
                    .then_some(key),
            );
        }
        if self.dependent.is_for_each_row {
            return self.one_by_one(keys, memory).await;
        }
        let mut known: HashMap<&[ScalarValue], Arc<Answer>> = HashMap::new();
        let mut asked: Vec<Vec<ScalarValue>> = Vec::new();
        let mut seen = std::collections::HashSet::new();
        for key in keys.iter().flatten() {
            match self.answers.get(key) {
                Some(answer) => {
                    known.insert(key, Arc::clone(answer));
                }
                None if seen.insert(key.as_slice()) => asked.push(key.clone()),
                None => {}
            }
        }
        let (dependent, kind, task) = (&self.dependent, self.kind, &self.task);
        let calls = asked.into_iter().map(|key| async move {
            let rows = dependent.start(&key, Arc::clone(task)).await?;
            Ok::<_, DataFusionError>((key, Arc::new(collect(kind, rows, memory).await?)))
        });
        let new: Vec<(Vec<ScalarValue>, Arc<Answer>)> =
            futures::stream::iter(calls).buffered(RUNNING_MAX).try_collect().await?;
        for (key, answer) in &new {
            known.insert(key, Arc::clone(answer));
        }
        let unasked = self.unasked()?;
        let answer = |key: &Option<Vec<ScalarValue>>| match key {
            Some(key) => known.get(key.as_slice()).cloned(),
            None => Some(Arc::clone(&unasked)),
        };
        let answers: Option<Vec<Arc<Answer>>> = keys.iter().map(answer).collect();
        let answers = answers
            .ok_or_else(|| DataFusionError::Internal("a row of an apply has no answer".into()))?;
        drop(known);
        self.keep(new);
        Ok(answers)
    }

    async fn one_by_one(
        &self,
        keys: Vec<Option<Vec<ScalarValue>>>,
        memory: &MemoryReservation,
    ) -> Result<Vec<Arc<Answer>>> {
        let mut answers = Vec::with_capacity(keys.len());
        for key in keys {
            answers.push(match key {
                Some(key) => Arc::new(
                    collect(
                        self.kind,
                        self.dependent.start(&key, Arc::clone(&self.task)).await?,
                        memory,
                    )
                    .await?,
                ),
                None => self.unasked()?,
            });
        }
        Ok(answers)
    }

    /// Which rows need an answer; `None`: all.
    fn asked(&self, batch: &RecordBatch) -> Result<Option<BooleanArray>> {
        let Some(guard) = &self.guard else { return Ok(None) };
        let holds = guard.evaluate(batch)?.into_array(batch.num_rows())?;
        Ok(Some(holds.as_boolean().clone()))
    }

    /// The answer of the other rows.
    fn unasked(&self) -> Result<Arc<Answer>> {
        let last = self.schema.fields().last().map(|field| field.data_type());
        Ok(Arc::new(match (self.kind, last) {
            (ApplyKind::Value, Some(ty)) => Answer::Value(ScalarValue::try_from(ty)?),
            _ => Answer::Exists(false),
        }))
    }

    /// Keeps answers for rows to come; without memory for them, drops all that were kept.
    fn keep(&mut self, new: Vec<(Vec<ScalarValue>, Arc<Answer>)>) {
        let bytes: usize = new
            .iter()
            .map(|(key, answer)| {
                answer.bytes() + key.iter().map(ScalarValue::size).sum::<usize>() + 64
            })
            .sum();
        if self.memory.try_grow(bytes).is_ok() {
            self.answers.extend(new);
        } else {
            self.answers.clear();
            self.memory.free();
        }
    }
}

/// Reads as much of the rows as the kind needs.
async fn collect(
    kind: ApplyKind,
    mut rows: SendableRecordBatchStream,
    memory: &MemoryReservation,
) -> Result<Answer> {
    let schema = rows.schema();
    match kind {
        ApplyKind::Exists => {
            while let Some(batch) = rows.try_next().await? {
                if batch.num_rows() > 0 {
                    return Ok(Answer::Exists(true));
                }
            }
            Ok(Answer::Exists(false))
        }
        ApplyKind::Value => {
            let mut value = None;
            while let Some(batch) = rows.try_next().await? {
                if batch.num_rows() > 1 || (batch.num_rows() == 1 && value.is_some()) {
                    let message = "more than one row returned by a subquery used as an expression";
                    return Err(raise(Report::new(SqlState::CARDINALITY_VIOLATION, message)));
                }
                if batch.num_rows() == 1 {
                    value = Some(ScalarValue::try_from_array(batch.column(0), 0)?);
                }
            }
            let empty = || ScalarValue::try_from(schema.field(0).data_type());
            let value = value.map_or_else(empty, Ok)?;
            memory.try_grow(value.size())?;
            Ok(Answer::Value(value))
        }
        ApplyKind::Inner | ApplyKind::Left => {
            let mut batches = Vec::new();
            while let Some(batch) = rows.try_next().await? {
                memory.try_grow(total_bytes(&batch))?;
                batches.push(compacted(batch)?);
            }
            Ok(Answer::Rows(concat_batches(&schema, &batches)?))
        }
    }
}

/// The planner that knows applies.
pub(crate) struct QueryPlanner {
    planner: DefaultPhysicalPlanner,
}

impl QueryPlanner {
    pub(crate) fn new(simplifier: Arc<Optimizer>) -> Self {
        Self {
            planner: DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(
                ApplyPlanner { simplifier },
            )]),
        }
    }
}

impl fmt::Debug for QueryPlanner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryPlanner").finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl datafusion::execution::context::QueryPlanner for QueryPlanner {
    async fn create_physical_plan(
        &self,
        plan: &LogicalPlan,
        session: &dyn Session,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let last_steps = |node| {
            lower_waiting_calls(node)?
                .transform_data(last_keys)?
                .transform_data(guard_operands)?
                .transform_data(scan_of_task)?
                .transform_data(|node| compute_values(node, session))?
                .transform_data(remove_barrier)
        };
        let plan = seal(plan.clone())?.transform_up_with_subqueries(last_steps)?.data;
        self.planner.create_physical_plan(&plan, session).await
    }
}
