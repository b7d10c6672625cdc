//! WITH RECURSIVE: the step runs over the rows that the step before has added, until it adds none.
//!
//! Those rows, the *working table*, travel with the task, so that any number of scans find them,
//! those in the dependent plan of an apply too. The rows of a UNION without ALL have twice their
//! columns: the values, and then the keys that identify equal ones, as `1.0` and `1.00` are.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use datafusion::arrow::array::{BooleanArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{LogicalPlan, TableScan};
use datafusion::physical_expr::{Distribution, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, execute_stream,
};
use futures::TryStreamExt;

/// The working tables of the recursions that a task runs in, by name.
#[derive(Clone, Default)]
struct WorkingTables(HashMap<String, Arc<ArcSwap<Vec<RecordBatch>>>>);

/// Whether a plan reads a working table, and so gives other rows at each step.
pub(crate) fn reads_working_table(plan: &LogicalPlan) -> bool {
    let walked = plan.apply_with_subqueries(|node| match node {
        LogicalPlan::TableScan(scan) if is_working_table(scan) => Ok(TreeNodeRecursion::Stop),
        _ => Ok(TreeNodeRecursion::Continue),
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}

fn is_working_table(scan: &TableScan) -> bool {
    source_as_provider(&scan.source)
        .is_ok_and(|provider| provider.downcast_ref::<CteWorkTable>().is_some())
}

/// An operator that scans a working table, as one that finds it in the task.
pub(crate) fn scan_of_task(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::TableScan(scan) if is_working_table(&scan) => {
            let rows = Arc::new(WorkingRows {
                name: scan.table_name.table().to_owned(),
                schema: scan.source.schema(),
            });
            let source = provider_as_source(Arc::new(StreamingTable::try_new(
                scan.source.schema(),
                vec![rows],
            )?));
            Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..scan })))
        }
        other => Ok(Transformed::no(other)),
    }
}

#[derive(Debug)]
struct WorkingRows {
    name: String,
    schema: SchemaRef,
}

impl PartitionStream for WorkingRows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, task: Arc<TaskContext>) -> SendableRecordBatchStream {
        let tables = task.session_config().get_extension::<WorkingTables>();
        let batches = match tables.as_ref().and_then(|tables| tables.0.get(&self.name)) {
            Some(table) => {
                table.load().iter().map(|batch| with_schema(batch, &self.schema)).collect()
            }
            None => vec![Err(DataFusionError::Internal(
                "a working table is read outside of its recursion".into(),
            ))],
        };
        Box::pin(RecordBatchStreamAdapter::new(
            Arc::clone(&self.schema),
            futures::stream::iter(batches),
        ))
    }
}

/// The first columns of a batch, under these names.
fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let columns = batch.columns().iter().take(schema.fields().len()).cloned().collect();
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns,
        &RecordBatchOptions::new().with_row_count(Some(batch.num_rows())),
    )?)
}

/// Replaces DataFusion's operator with [`RecursionExec`].
#[derive(Debug)]
pub(crate) struct OwnRecursion;

impl PhysicalOptimizerRule for OwnRecursion {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let replaced = plan.transform_up(|node| {
            let Some(query) = node.downcast_ref::<RecursiveQueryExec>() else {
                return Ok(Transformed::no(node));
            };
            Ok(Transformed::yes(Arc::new(RecursionExec {
                name: query.name().to_owned(),
                terms: [Arc::clone(query.static_term()), Arc::clone(query.recursive_term())],
                is_distinct: query.is_distinct(),
                properties: Arc::clone(query.properties()),
            }) as Arc<dyn ExecutionPlan>))
        })?;
        Ok(replaced.data)
    }

    fn name(&self) -> &str {
        "own_recursion"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

#[derive(Clone, Debug)]
struct RecursionExec {
    name: String,
    /// The start and the step.
    terms: [Arc<dyn ExecutionPlan>; 2],
    is_distinct: bool,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for RecursionExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for RecursionExec {
    fn name(&self) -> &'static str {
        "RecursionExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.terms.iter().collect()
    }

    fn required_input_distribution(&self) -> Vec<Distribution> {
        vec![Distribution::SinglePartition; 2]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let terms = children
            .try_into()
            .map_err(|_| DataFusionError::Internal("a recursion has two terms".into()))?;
        Ok(Arc::new(Self { terms, ..Self::clone(&self) }))
    }

    fn execute(&self, _: usize, around: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut tables = around
            .session_config()
            .get_extension::<WorkingTables>()
            .map(Arc::unwrap_or_clone)
            .unwrap_or_default();
        let table = Arc::default();
        tables.0.insert(self.name.clone(), Arc::clone(&table));
        let config = around.session_config().clone().with_extension(Arc::new(tables));
        let running = RecursionState {
            recursion: self.clone(),
            task: Arc::new(
                TaskContext::default()
                    .with_session_config(config)
                    .with_runtime(around.runtime_env()),
            ),
            memory: MemoryConsumer::new("Recursion").register(around.memory_pool()),
            rows: execute_stream(Arc::clone(&self.terms[0]), around)?,
            table,
            added: Vec::new(),
            seen: HashSet::new(),
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            self.schema(),
            futures::stream::try_unfold(running, RecursionState::next),
        )))
    }
}

/// A recursion at work.
struct RecursionState {
    recursion: RecursionExec,
    task: Arc<TaskContext>,
    /// Of the term that runs.
    rows: SendableRecordBatchStream,
    table: Arc<ArcSwap<Vec<RecordBatch>>>,
    /// The next working table.
    added: Vec<RecordBatch>,
    /// The keys of all rows so far.
    seen: HashSet<Box<[u8]>>,
    memory: MemoryReservation,
}

impl RecursionState {
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        loop {
            match self.rows.try_next().await? {
                Some(batch) => {
                    let batch = with_schema(&batch, &self.recursion.schema())?;
                    let batch =
                        if self.recursion.is_distinct { self.unseen(&batch)? } else { batch };
                    if batch.num_rows() > 0 {
                        self.memory.try_grow(batch.get_array_memory_size())?;
                        self.added.push(batch.clone());
                        return Ok(Some((batch, self)));
                    }
                }
                None if self.added.is_empty() => return Ok(None),
                None => {
                    let before = self.table.swap(Arc::new(std::mem::take(&mut self.added)));
                    self.memory.shrink(before.iter().map(RecordBatch::get_array_memory_size).sum());
                    self.rows = execute_stream(
                        reset_plan_states(Arc::clone(&self.recursion.terms[1]))?,
                        Arc::clone(&self.task),
                    )?;
                }
            }
        }
    }

    /// The rows that are the first of their keys.
    fn unseen(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let keys = &batch.columns()[batch.num_columns() / 2..];
        let encoded = RowConverter::new(
            keys.iter().map(|key| SortField::new(key.data_type().clone())).collect(),
        )?
        .convert_columns(keys)?;
        let (mut are_new, mut bytes) = (Vec::with_capacity(batch.num_rows()), 0);
        for row in 0..batch.num_rows() {
            let key = if keys.is_empty() { &[] } else { encoded.row(row).data() };
            let is_new = !self.seen.contains(key) && self.seen.insert(key.into());
            bytes += usize::from(is_new) * (key.len() + size_of::<Box<[u8]>>());
            are_new.push(is_new);
        }
        self.memory.try_grow(bytes)?;
        Ok(filter_record_batch(batch, &BooleanArray::from(are_new))?)
    }
}
