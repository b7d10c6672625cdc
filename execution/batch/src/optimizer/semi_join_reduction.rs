//! Removes rows that a join will discard before an aggregate or a costly filter works on them.
//!
//! A decorrelated subquery such as `(SELECT avg(x) FROM line WHERE line.part = part.id)` groups all
//! lines, even if a filter leaves few parts. If the join's keys come from one filtered table, this
//! rule reads that table a second time, and semi-joins the aggregate's input with it.
//! Likewise, looking up an integer key costs several times less than a condition on text.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinType, NullEquality};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use functions::rewrite::Rewrite;

use crate::distributed::scatter::ScatterExec;
use crate::exec::coordinator_only::is_repeatable;
use crate::exec::scan::ScanExec;
use crate::scan::AccessPath;
use crate::statistics::PlanStatistics;
use crate::statistics::estimates::Estimator;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;
/// A filtered table, and the position of a column of it.
type Source = (Plan, usize);

/// When a semi join saves more than it costs. Both are shares of its input's rows.
struct Limits {
    kept_max: f64,
    read_again_max: f64,
}

const BEFORE_AGGREGATE: Limits = Limits { kept_max: 0.25, read_again_max: 1.0 };
const BEFORE_FILTER: Limits = Limits { kept_max: 0.02, read_again_max: 0.1 };
/// Fewer groups than this share of a large table's rows are as cheap as the semi join.
const GROUPS_SHARE_MIN: f64 = 0.25;

/// See the module.
#[derive(Debug)]
pub(crate) struct ReduceBySemiJoins;

impl PhysicalOptimizerRule for ReduceBySemiJoins {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let statistics = PlanStatistics::of(config)?;
        if !statistics.is_large || !statistics.joins.reorders || statistics.has_barriers {
            return Ok(plan);
        }
        let mut estimator = Estimator::new(statistics);
        let rewritten = plan.rewrite_up(|node| match restricted_sides(&node, &mut estimator)? {
            Some(sides) => replace_children_if_necessary(node, sides).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        });
        Ok(rewritten?.data)
    }

    fn name(&self) -> &'static str {
        "reduce_by_semi_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// A join in which NULL matches nothing, and whose columns begin with those of its left side.
/// Rows of its right side that have no partner make no difference.
fn plain_join(plan: &Plan) -> Option<&HashJoinExec> {
    use JoinType::{Inner, Left, LeftAnti, LeftSemi};
    plan.downcast_ref::<HashJoinExec>().filter(|join| {
        matches!(join.join_type(), Inner | Left | LeftSemi | LeftAnti)
            && !join.null_aware
            && !join.contains_projection()
            && join.null_equality() == NullEquality::NullEqualsNothing
    })
}

/// Whether each row of a join has a partner on both sides.
fn needs_partner(join: &HashJoinExec) -> bool {
    matches!(join.join_type(), JoinType::Inner | JoinType::LeftSemi)
}

/// The positions of the join's keys that are columns on both sides.
fn key_columns(join: &HashJoinExec) -> impl Iterator<Item = [usize; 2]> {
    join.on().iter().filter_map(|(left, right)| Some([position(left)?, position(right)?]))
}

fn position(expr: &Expr) -> Option<usize> {
    expr.downcast_ref().map(Column::index)
}

fn column(plan: &Plan, at: usize) -> Expr {
    Arc::new(Column::new(plan.schema().field(at).name(), at))
}

fn restricted_sides(plan: &Plan, estimator: &mut Estimator<'_>) -> Result<Option<Vec<Plan>>> {
    let Some(join) = plain_join(plan) else { return Ok(None) };
    let mut sides = vec![Arc::clone(join.left()), Arc::clone(join.right())];
    for side in usize::from(!needs_partner(join))..2 {
        for keys in key_columns(join) {
            let partner = (&sides[1 - side], keys[1 - side]);
            if let Some(new) = restricted(&sides[side], keys[side], partner, estimator)? {
                sides[side] = new;
                return Ok(Some(sides));
            }
        }
    }
    Ok(None)
}

/// The input of a filter or a projection, and the position that a column has there.
fn beneath(plan: &Plan, at: usize) -> Option<(&Plan, usize)> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return Some((projection.input(), position(&projection.expr().get(at)?.expr)?));
    }
    let filter = plan.downcast_ref::<FilterExec>().filter(|filter| filter.fetch().is_none())?;
    Some((filter.input(), filter.projection().as_ref().map_or(at, |positions| positions[at])))
}

/// The plan with a semi join in it, given that its column `at` must equal the partner's.
fn restricted(
    plan: &Plan,
    at: usize,
    partner: (&Plan, usize),
    estimator: &mut Estimator<'_>,
) -> Result<Option<Plan>> {
    let large_rows = estimator.plan_statistics.joins.large_rows as f64;
    let input = if let Some((input, at)) = beneath(plan, at) {
        if scans_text(plan)
            && input.schema().field(at).data_type().is_integer()
            && estimator.rows(input).is_some_and(|rows| rows >= large_rows)
        {
            semi_joined(input, at, partner, &BEFORE_FILTER, estimator)?
        } else {
            restricted(input, at, partner, estimator)?
        }
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>()
        && aggregate.group_expr().is_single()
        && let Some(at) = aggregate.group_expr().expr().get(at).and_then(|(key, _)| position(key))
    {
        let groups_min = large_rows * GROUPS_SHARE_MIN;
        match aggregate.mode() {
            AggregateMode::Final | AggregateMode::FinalPartitioned => {
                restricted(aggregate.input(), at, partner, estimator)?
            }
            _ if estimator.rows(plan).is_none_or(|groups| groups < groups_min) => None,
            _ => semi_joined(aggregate.input(), at, partner, &BEFORE_AGGREGATE, estimator)?,
        }
    } else {
        None
    };
    input.map(|input| replace_children_if_necessary(Arc::clone(plan), vec![input])).transpose()
}

/// Whether the plan is a filter on text, of a table that is not read through an index.
fn scans_text(plan: &Plan) -> bool {
    let Some(filter) = plan.downcast_ref::<FilterExec>() else { return false };
    let Some(scatter) = filter.input().downcast_ref::<ScatterExec>() else { return false };
    let (scan, schema) = (scatter.fragment().downcast_ref::<ScanExec>(), scatter.schema());
    let is_text = |column: &Column| *schema.field(column.index()).data_type() == DataType::Utf8;
    scan.is_some_and(|scan| scan.spec().access == AccessPath::Table)
        && is_repeatable(filter.predicate())
        && collect_columns(filter.predicate()).iter().any(is_text)
}

/// The filtered tables that each have all values of a column, apart from NULL.
fn sources(plan: &Plan, at: usize) -> Vec<Source> {
    if let Some(filter) = plan.downcast_ref::<FilterExec>()
        && filter.input().is::<ScatterExec>()
        && plan.fetch().or(filter.input().fetch()).is_none()
        && is_repeatable(filter.predicate())
    {
        return vec![(Arc::clone(plan), at)];
    }
    if let Some((input, at)) = beneath(plan, at) {
        return sources(input, at);
    }
    let Some(join) = plain_join(plan) else { return Vec::new() };
    let (sides, width) = ([join.left(), join.right()], join.left().schema().fields().len());
    let (side, at) = if at < width { (0, at) } else { (1, at - width) };
    let mut found = sources(sides[side], at);
    if let Some(keys) = key_columns(join).find(|keys| needs_partner(join) && keys[side] == at) {
        found.extend(sources(sides[1 - side], keys[1 - side]));
    }
    found
}

/// The rows of `input` whose column `at` is in the partner's most selective source, if that pays.
fn semi_joined(
    input: &Plan,
    at: usize,
    partner: (&Plan, usize),
    limits: &Limits,
    estimator: &mut Estimator<'_>,
) -> Result<Option<Plan>> {
    // An aggregate may rely on the order of a sorted subquery.
    let is_sorted = input.exists(|node| Ok(node.is::<SortExec>()))?;
    let Some(rows) = estimator.of(input).filter(|_| !is_sorted) else { return Ok(None) };
    let candidates = sources(partner.0, partner.1).into_iter().filter_map(|(source, key)| {
        let keys = estimator
            .of(&source)
            .filter(|keys| keys.unfiltered <= rows.unfiltered * limits.read_again_max)?;
        let share = rows.share_kept(&keys, &[(column(input, at), column(&source, key))], false);
        (share <= limits.kept_max && keys.rows < rows.rows).then_some((share, source, key))
    });
    let Some((_, source, key)) = candidates.min_by(|one, other| one.0.total_cmp(&other.0)) else {
        return Ok(None);
    };
    let output = (column(&source, key), source.schema().field(key).name().clone());
    let keys: Plan = Arc::new(ProjectionExec::try_new([output], source)?);
    let on = vec![(column(input, at), column(&keys, 0))];
    Ok(Some(Arc::new(HashJoinExec::try_new(
        Arc::clone(input),
        keys,
        on,
        None,
        &JoinType::LeftSemi,
        None,
        PartitionMode::Auto,
        NullEquality::NullEqualsNothing,
        false,
    )?)))
}
