//! Plans that can be interrupted and that let other sessions run, by [`common::tasks::interrupt`].
//!
//! DataFusion's rules and operators have no interruption points, so they get them from outside:
//! each optimizer rule is wrapped here, `checkpoints` puts them between operators and into the
//! loops of joins, `execution` gives the tasks of a running plan their signal, and `tasks` keeps
//! them from filling the runtime. The memory pool has one more interruption point, the only one
//! inside a sort (`crate::memory`).

mod checkpoints;
mod execution;
mod tasks;

use std::sync::Arc;

use common::tasks::interrupt;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizerContext;
use datafusion::physical_plan::ExecutionPlan;

pub(crate) use checkpoints::{
    CheckpointExec, with_checkpoints, without_checkpoints, written_condition,
};
pub(crate) use execution::{Polled, start};

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The rules, with an interruption point at each node that they visit.
pub(crate) fn checked_logical(rules: Vec<LogicalRule>) -> Vec<LogicalRule> {
    rules.into_iter().map(|rule| Arc::new(Checked(rule)) as LogicalRule).collect()
}

/// The rules, with an interruption point before each.
pub(crate) fn checked_physical(rules: Vec<PhysicalRule>) -> Vec<PhysicalRule> {
    rules.into_iter().map(|rule| Arc::new(Checked(rule)) as PhysicalRule).collect()
}

#[derive(Debug)]
struct Checked<R>(R);

impl OptimizerRule for Checked<LogicalRule> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        interrupt::check();
        self.0.rewrite(plan, config)
    }
}

impl PhysicalOptimizerRule for Checked<PhysicalRule> {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        interrupt::check();
        self.0.optimize(plan, config)
    }

    fn optimize_with_context(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: &dyn PhysicalOptimizerContext,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        interrupt::check();
        self.0.optimize_with_context(plan, context)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}
