//! Which parts of a join's condition become its keys, and when.
//!
//! A join says for all of its keys at once whether NULL equals NULL, and when DataFusion reorders
//! joins it gives them all what the uppermost says. So IS NOT DISTINCT FROM stays a condition until
//! the joins are ordered.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerContext, OptimizerRule};

/// Makes keys of equalities, instead of DataFusion's rule.
#[derive(Debug)]
pub(crate) struct KeysOfEqualities;

impl OptimizerRule for KeysOfEqualities {
    fn name(&self) -> &str {
        "keys_of_equalities"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Join(before) = &plan else { return Ok(Transformed::no(plan)) };
        let keyed = ExtractEquijoinPredicate::new().rewrite(plan.clone(), config)?;
        let is_alike = matches!(&keyed.data, LogicalPlan::Join(after)
            if after.null_equality == before.null_equality);
        Ok(if is_alike { keyed } else { Transformed::no(plan) })
    }
}

/// A join that has no keys in the end, with those of IS NOT DISTINCT FROM.
pub(crate) fn last_keys(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match &node {
        LogicalPlan::Join(join) if join.on.is_empty() && join.filter.is_some() => {
            ExtractEquijoinPredicate::new().rewrite(node, &OptimizerContext::new())
        }
        _ => Ok(Transformed::no(node)),
    }
}
