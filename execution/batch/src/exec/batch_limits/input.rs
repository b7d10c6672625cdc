//! The leaf under the copy of an operator: it hands out streams that were started elsewhere.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use parking_lot::Mutex;

use super::Plan;

pub(super) struct InputExec {
    properties: Arc<PlanProperties>,
    streams: Mutex<HashMap<usize, SendableRecordBatchStream>>,
}

impl InputExec {
    pub(super) fn new(properties: Arc<PlanProperties>) -> Self {
        Self { properties, streams: Mutex::default() }
    }

    /// The next execution of the partition gives these rows.
    pub(super) fn put(&self, partition: usize, rows: SendableRecordBatchStream) {
        self.streams.lock().insert(partition, rows);
    }
}

impl fmt::Debug for InputExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for InputExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for InputExec {
    fn name(&self) -> &'static str {
        "InputExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.streams
            .lock()
            .remove(&partition)
            .ok_or_else(|| DataFusionError::Internal("an operator reads its input twice".into()))
    }
}
