//! Pushes operators from above a scatter into its fragment, so that they run beside the data.
//!
//! An operator goes in when its output partition i depends on its input partition i alone, and when
//! its expressions mean the same on a worker: filters, projections, partial aggregates, sorts and
//! limits of each partition ([`PushIntoScatter`], once DataFusion has placed its exchanges). Joins
//! and the groups by partition columns go in as a whole ([`Colocate`], before it does).

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use functions::rewrite::Rewrite;

use crate::distributed::codec::needs_coordinator;
use crate::distributed::joins;
use crate::distributed::scatter::{ScatterExec, limited};
use crate::optimizer::equivalences::VaryingExec;
use crate::statistics::PlanStatistics;
use crate::statistics::estimates::Estimator;

/// Pushes what stands right above scatters.
#[derive(Debug)]
pub struct PushIntoScatter;

impl PhysicalOptimizerRule for PushIntoScatter {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(plan.rewrite_up(push)?.data)
    }

    fn name(&self) -> &'static str {
        "push_into_scatter"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Makes one scatter of the joins that can run at the workers, and of groups by the partition
/// columns.
#[derive(Debug)]
pub struct Colocate;

impl PhysicalOptimizerRule for Colocate {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut estimator = Estimator::new(PlanStatistics::of(config)?);
        let moved = plan.rewrite_up(|node| {
            if let Some(join) = node.downcast_ref::<HashJoinExec>() {
                return Ok(changed(joins::placed(join, &mut estimator)?, &node));
            }
            if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
                return Ok(changed(
                    grouped(aggregate)?.map(|scatter| Arc::new(scatter) as _),
                    &node,
                ));
            }
            let is_plain = node.downcast_ref::<FilterExec>().is_some()
                || node.downcast_ref::<ProjectionExec>().is_some();
            if is_plain { push(node) } else { Ok(Transformed::no(node)) }
        })?;
        Ok(moved.data)
    }

    fn name(&self) -> &'static str {
        "colocate"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn changed(
    new: Option<Arc<dyn ExecutionPlan>>,
    old: &Arc<dyn ExecutionPlan>,
) -> Transformed<Arc<dyn ExecutionPlan>> {
    new.map_or_else(|| Transformed::no(Arc::clone(old)), Transformed::yes)
}

/// Groups that no two streams share, as one scatter.
fn grouped(whole: &AggregateExec) -> Result<Option<ScatterExec>> {
    let is_final = matches!(whole.mode(), AggregateMode::Final | AggregateMode::FinalPartitioned);
    let Some(partial) = whole
        .input()
        .downcast_ref::<AggregateExec>()
        .filter(|p| is_final && *p.mode() == AggregateMode::Partial)
    else {
        return Ok(None);
    };
    let Some(scatter) = partial.input().downcast_ref::<ScatterExec>() else { return Ok(None) };
    let Some(layout) = scatter.layout().filter(|_| partial.group_expr().is_single()) else {
        return Ok(None);
    };
    let groups = partial.group_expr().expr();
    let group_of = |position: usize| {
        groups.iter().position(|(expr, _)| {
            expr.downcast_ref::<Column>().is_some_and(|c| c.index() == position)
        })
    };
    let Some(layout) = layout.moved(group_of) else { return Ok(None) };
    let node: Arc<dyn ExecutionPlan> = Arc::new(partial.clone());
    if needs_coordinator(&node)? {
        return Ok(None);
    }
    let inside = AggregateExec::try_new(
        AggregateMode::SinglePartitioned,
        partial.group_expr().clone(),
        partial.aggr_expr().to_vec(),
        partial.filter_expr().to_vec(),
        Arc::clone(scatter.fragment()),
        partial.input_schema(),
    )?;
    if inside.schema() != whole.schema() {
        return Ok(None);
    }
    Ok(Some(scatter.with_fragment(Arc::new(inside), Some(layout))))
}

fn push(plan: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let pushed = match plan.children().as_slice() {
        [child] => match VaryingExec::below(child).downcast_ref::<ScatterExec>() {
            Some(scatter) if may_go(&plan, scatter)? => {
                let inside = match plan.downcast_ref::<LocalLimitExec>() {
                    Some(limit) => limited(scatter.fragment(), limit.fetch())?,
                    None => replace_children_if_necessary(
                        Arc::clone(&plan),
                        vec![Arc::clone(scatter.fragment())],
                    )?,
                };
                let layout = scatter.layout().and_then(|layout| layout.above(&plan));
                Some(Arc::new(scatter.with_fragment(inside, layout)) as Arc<dyn ExecutionPlan>)
            }
            _ => None,
        },
        _ => None,
    };
    Ok(match pushed {
        Some(scatter) => Transformed::yes(scatter),
        None => Transformed::no(plan),
    })
}

fn may_go(plan: &Arc<dyn ExecutionPlan>, scatter: &ScatterExec) -> Result<bool> {
    let single = scatter.properties().partitioning.partition_count() == 1;
    let of_each_partition = if plan.downcast_ref::<FilterExec>().is_some()
        || plan.downcast_ref::<ProjectionExec>().is_some()
        || plan.downcast_ref::<LocalLimitExec>().is_some()
    {
        true
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        match aggregate.mode() {
            AggregateMode::Partial => true,
            AggregateMode::Single | AggregateMode::SinglePartitioned => single,
            _ => false,
        }
    } else if let Some(sort) = plan.downcast_ref::<SortExec>() {
        sort.preserve_partitioning() || single
    } else {
        single && plan.downcast_ref::<GlobalLimitExec>().is_some()
    };
    Ok(of_each_partition && !needs_coordinator(plan)?)
}
