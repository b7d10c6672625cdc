//! Rows from the batch executor, and rows for it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use batch::errors::raise;
use batch::planner::is_cacheable;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::ScalarValue;
use datafusion::datasource::provider_as_source;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, TableSource, lit};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use functions::effects::plan_has_part;
use futures::{StreamExt, TryStreamExt};
use logical::slots::parameter_of;
use parking_lot::Mutex;
use rpc::worker_api::BatchStream;

use super::frame::{Frame, Rows};
use super::product::Product;
use super::{Execution, Run, Stop};
use crate::steps::{BatchRead, Stage, parameter_name};

pub(super) struct BatchReading {
    input: Frame,
    /// The row that `batches` are for, or the next.
    row: usize,
    batches: Option<BatchStream>,
}

impl BatchReading {
    pub(super) fn new(input: Frame) -> Self {
        Self { input, row: 0, batches: None }
    }

    pub(super) fn is_done(&self) -> bool {
        self.row == self.input.len()
    }
}

impl Run<'_> {
    pub(super) async fn batch_read(
        &mut self,
        stage: &Stage,
        read: &BatchRead,
        state: &mut BatchReading,
        seeds: &Frame,
    ) -> Result<Product, Stop> {
        let outer = state.input.slice(state.row..state.row + 1);
        let batches = match &mut state.batches {
            Some(batches) => batches,
            none => {
                let mut values = Vec::with_capacity(read.uses.len());
                for slot in &read.uses {
                    let column = self.column(*slot, Rows { frame: &outer, seeds })?;
                    values.push(lit(ScalarValue::try_from_array(&column, 0)?));
                }
                let (operators, batches) =
                    self.batches()?.start(bound_plan(read, values, self.execution)?).await?;
                if let Some(trace) = &mut self.shared.trace {
                    trace[stage.number].operators = Some(operators);
                }
                none.insert(batches)
            }
        };
        let Some(batch) = batches.try_next().await? else {
            (state.row, state.batches) = (state.row + 1, None);
            return Ok(Product::default());
        };
        let slots = read.columns.iter().map(|(slot, _)| *slot);
        Ok(Product::crossed(
            outer,
            slots.zip(batch.columns().iter().cloned()).collect(),
            batch.num_rows(),
        ))
    }
}

/// A subtree as it runs: with the statement's parameters, and with these values for its `uses`.
pub(crate) fn bound_plan(
    read: &BatchRead,
    values: Vec<Expr>,
    execution: &Execution<'_>,
) -> Result<LogicalPlan, Stop> {
    let batches = execution.batches.ok_or(Stop::NeedsContext)?;
    let (planner, context) = (batches.planner(), batches.context());
    let plan = match read.optimised.get() {
        Some(plan) => plan.clone(),
        None => {
            let outputs = read.columns.iter().map(|(_, column)| column.clone()).collect();
            let used = Projection::try_new(outputs, Arc::clone(&read.plan))?;
            let plan = planner.optimise(LogicalPlan::Projection(used), context)?;
            if is_cacheable(&read.plan) {
                read.optimised.get_or_init(|| plan).clone()
            } else {
                plan
            }
        }
    };
    let mut values: HashMap<String, Expr> =
        read.uses.iter().copied().map(parameter_name).zip(values).collect();
    let mut parameters = BTreeSet::new();
    plan_has_part(&plan, |part| {
        parameters.extend(parameter_of(part));
        false
    });
    for at in parameters {
        values.insert(format!("${}", at + 1), lit(execution.arguments.scalar(at)?));
    }
    Ok(planner.bind_parameters(plan, values, context)?)
}

/// A table that can be read once.
pub(super) fn stream_source(
    schema: SchemaRef,
    batches: BatchStream,
) -> Result<Arc<dyn TableSource>, Stop> {
    let partition =
        Arc::new(OneStream { schema: Arc::clone(&schema), batches: Mutex::new(Some(batches)) });
    Ok(provider_as_source(Arc::new(StreamingTable::try_new(schema, vec![partition])?)))
}

struct OneStream {
    schema: SchemaRef,
    batches: Mutex<Option<BatchStream>>,
}

impl std::fmt::Debug for OneStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OneStream").finish_non_exhaustive()
    }
}

impl PartitionStream for OneStream {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let twice = || {
            futures::stream::iter([Err(common::error::Report::internal("rows are read twice"))])
                .boxed()
        };
        let batches = self.batches.lock().take().unwrap_or_else(twice);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches.map_err(raise)))
    }
}
