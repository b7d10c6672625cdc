//! Rows from the batch executor, and rows for it.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::ScalarValue;
use datafusion::datasource::provider_as_source;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Filter, LogicalPlan, Projection, TableSource, lit};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use query::errors::raise;
use rpc::worker_api::BatchStream;

use super::frame::{Frame, Rows};
use super::product::Product;
use super::{Run, Stop};
use crate::slots::substituted;
use crate::steps::{BatchRead, Stage};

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
                let plan = self.batch_plan(stage, read, Rows { frame: &outer, seeds })?;
                self.shared.has_effects |= functions::effects::is_volatile_plan(&plan);
                none.insert(self.batches()?.start(plan).await?)
            }
        };
        let Some(batch) = batches.try_next().await? else {
            (state.row, state.batches) = (state.row + 1, None);
            return Ok(Product::default());
        };
        let slots = read.columns.iter().map(|(slot, _)| *slot).filter(|slot| stage.is_live(*slot));
        Ok(Product::crossed(
            outer,
            slots.zip(batch.columns().iter().cloned()).collect(),
            batch.num_rows(),
        ))
    }

    /// The plan for one row, with the columns that are used.
    fn batch_plan(
        &mut self,
        stage: &Stage,
        read: &BatchRead,
        row: Rows<'_>,
    ) -> Result<LogicalPlan, Stop> {
        let mut plan = Arc::clone(&read.plan);
        if let Some(condition) = &read.condition {
            let mut values = read.columns.clone();
            for slot in &read.uses {
                values
                    .push((*slot, lit(ScalarValue::try_from_array(&self.column(*slot, row)?, 0)?)));
            }
            plan = Arc::new(LogicalPlan::Filter(Filter::try_new(
                substituted(condition, &values)?,
                plan,
            )?));
        }
        let used = read.columns.iter().filter(|(slot, _)| stage.is_live(*slot));
        let outputs = used.map(|(slot, column)| column.clone().alias(format!("\u{1}slot{slot}")));
        Ok(LogicalPlan::Projection(Projection::try_new(outputs.collect(), plan)?))
    }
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
