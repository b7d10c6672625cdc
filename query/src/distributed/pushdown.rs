//! Pushes operators from above a scatter into its fragment, so that they run beside the data.
//!
//! An operator goes in when its output partition i depends on its input partition i alone, and when its expressions mean the same on a worker: filters,
//! projections, partial aggregates, sorts and limits of each partition ([`PushIntoScatter`], once DataFusion has placed its exchanges). Joins and
//! groups by the partition columns go in as a whole ([`Colocate`], before it does).

use std::sync::Arc;

use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;

use crate::access::paths::Route;
use crate::distributed::layout::Layout;
use crate::distributed::scatter::{Beside, ScatterExec, limited};
use crate::distributed::{codec, reference};
use crate::exec::coordinator_only::is_bound_to_coordinator;
use crate::exec::scan::ScanExec;
use crate::optimizer::equivalences::{VaryingExec, tells_too_much};
use crate::scan::ScanSpec;

/// Pushes what stands right above scatters.
#[derive(Debug)]
pub struct PushIntoScatter;

impl PhysicalOptimizerRule for PushIntoScatter {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(plan.transform_up(push)?.data)
    }

    fn name(&self) -> &'static str {
        "push_into_scatter"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Makes one scatter of joins between tables that are cut alike, and of groups, by the partition columns.
#[derive(Debug)]
pub struct Colocate;

impl PhysicalOptimizerRule for Colocate {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let moved = plan.transform_up(|node| {
            if let Some(join) = node.downcast_ref::<HashJoinExec>() {
                return Ok(changed(joined(join)?, &node));
            }
            if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
                return Ok(changed(grouped(aggregate)?, &node));
            }
            let is_plain = node.downcast_ref::<FilterExec>().is_some() || node.downcast_ref::<ProjectionExec>().is_some();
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

fn changed(new: Option<ScatterExec>, old: &Arc<dyn ExecutionPlan>) -> Transformed<Arc<dyn ExecutionPlan>> {
    match new {
        Some(scatter) => Transformed::yes(Arc::new(scatter)),
        None => Transformed::no(Arc::clone(old)),
    }
}

/// A join of two scatters as one, if their streams line up or one reads a reference table.
fn joined(join: &HashJoinExec) -> Result<Option<ScatterExec>> {
    let (Some(left), Some(right)) = (join.left().downcast_ref::<ScatterExec>(), join.right().downcast_ref::<ScatterExec>()) else {
        return Ok(None);
    };
    let node: Arc<dyn ExecutionPlan> = Arc::new(join.builder().build()?);
    // What a NULL in one stream says of all rows is not known in another.
    if join.null_aware || tells_too_much(&node) || needs_coordinator(&node)? {
        return Ok(None);
    }
    let (beside, layout) = match colocated(join, left, right)? {
        Some(beside) => (beside, joined_layout(join, left.layout(), right.layout())),
        None if let Some(beside) = with_copy(join, right, left, true)? => (beside, joined_layout(join, None, right.layout())),
        None if let Some(beside) = with_copy(join, left, right, false)? => (beside, joined_layout(join, left.layout(), None)),
        None => return Ok(None),
    };
    let inside = HashJoinExec::try_new(
        without_order(beside.left)?,
        beside.right,
        join.on().to_vec(),
        join.filter().cloned(),
        join.join_type(),
        join.projection.as_ref().map(|p| p.to_vec()),
        PartitionMode::Partitioned,
        join.null_equality(),
        false,
    )?;
    Ok(Some(ScatterExec::new(Arc::new(inside), beside.places, layout, beside.routes)))
}

/// Both sides of a join by the partition columns of tables that are cut alike.
fn colocated(join: &HashJoinExec, left: &ScatterExec, right: &ScatterExec) -> Result<Option<Beside>> {
    let (Some(l), Some(r)) = (left.layout(), right.layout()) else { return Ok(None) };
    let column = |expr: &Arc<dyn PhysicalExpr>| expr.downcast_ref::<Column>().map(Column::index);
    let on: Vec<_> = join.on().iter().map(|(l, r)| (column(l), column(r))).collect();
    let is_joined = |(l, r): (&usize, &usize)| on.contains(&(Some(*l), Some(*r)));
    (l.lines_up(r) && l.columns.iter().zip(&r.columns).all(is_joined)).then(|| left.beside(right)).transpose()
}

/// Both sides of a join in the streams of `large`, if the other side is a reference table.
fn with_copy(join: &HashJoinExec, large: &ScatterExec, small: &ScatterExec, is_left: bool) -> Result<Option<Beside>> {
    let places = large.places();
    let Some(copy) = reference::copied(small, places.1.len())?.filter(|_| reference::may_copy(*join.join_type(), is_left)) else {
        return Ok(None);
    };
    let as_copy =
        |route: &Arc<Route>| Arc::new(Route { why: "a reference table: each worker reads its copy".into(), ..Route::clone(route) });
    let routes = large.routes().iter().cloned().chain(small.routes().iter().map(as_copy)).collect();
    let own = Arc::clone(large.fragment());
    let (left, right) = if is_left { (copy, own) } else { (own, copy) };
    Ok(Some(Beside { left, right, places, routes }))
}

/// A join's left side, whose scans tell no order: see [`crate::optimizer::equivalences`].
fn without_order(fragment: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let unordered = fragment.transform_up(|node| match node.downcast_ref::<ScanExec>().filter(|scan| scan.order().is_some()) {
        Some(scan) => Ok(Transformed::yes(Arc::new(ScanExec::new(Arc::new(ScanSpec::clone(scan.spec())), node.schema())) as _)),
        None => Ok(Transformed::no(node)),
    });
    Ok(unordered?.data)
}

/// Where the partition columns are behind a join, on a side whose rows all stay what they are.
fn joined_layout(join: &HashJoinExec, left: Option<&Layout>, right: Option<&Layout>) -> Option<Layout> {
    let width = join.left().schema().fields().len();
    let at = |place: usize| match &join.projection {
        Some(projection) => projection.iter().position(|p| *p == place),
        None => Some(place),
    };
    match join.join_type() {
        JoinType::Inner => left.and_then(|left| left.moved(at)).or_else(|| right?.moved(|place| at(place + width))),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => left?.moved(at),
        JoinType::Right => right?.moved(|place| at(place + width)),
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => right?.moved(at),
        JoinType::Full => None,
    }
}

/// Groups that no two streams share, as one scatter.
fn grouped(whole: &AggregateExec) -> Result<Option<ScatterExec>> {
    let is_final = matches!(whole.mode(), AggregateMode::Final | AggregateMode::FinalPartitioned);
    let Some(partial) = whole.input().downcast_ref::<AggregateExec>().filter(|p| is_final && *p.mode() == AggregateMode::Partial) else {
        return Ok(None);
    };
    let Some(scatter) = partial.input().downcast_ref::<ScatterExec>() else { return Ok(None) };
    let Some(layout) = scatter.layout().filter(|_| partial.group_expr().is_single()) else { return Ok(None) };
    let groups = partial.group_expr().expr();
    let group_of = |place: usize| groups.iter().position(|(expr, _)| expr.downcast_ref::<Column>().is_some_and(|c| c.index() == place));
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
                    None => replace_children_if_necessary(Arc::clone(&plan), vec![Arc::clone(scatter.fragment())])?,
                };
                let layout = scatter.layout().and_then(|layout| layout_above(&plan, layout));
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

/// Where the partition columns are behind an operator.
fn layout_above(plan: &Arc<dyn ExecutionPlan>, layout: &Layout) -> Option<Layout> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let exprs = projection.expr();
        return layout.moved(|place| exprs.iter().position(|p| p.expr.downcast_ref::<Column>().is_some_and(|c| c.index() == place)));
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        return match filter.projection() {
            Some(projection) => layout.moved(|place| projection.iter().position(|p| *p == place)),
            None => Some(layout.clone()),
        };
    }
    let keeps_columns = plan.downcast_ref::<SortExec>().is_some() || plan.downcast_ref::<LocalLimitExec>().is_some();
    keeps_columns.then(|| layout.clone())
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

/// Whether an expression of the operator can be computed by the coordinator only.
fn needs_coordinator(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let mut found = match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => !aggregate.aggr_expr().iter().all(|call| codec::knows_aggregate(call.fun().name())),
        None => false,
    };
    plan.apply_expressions(&mut |expr| {
        expr.apply(|part: &Arc<dyn PhysicalExpr>| {
            found |= is_bound_to_coordinator(part);
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    Ok(found)
}
