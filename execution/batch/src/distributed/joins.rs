//! Where a join by keys runs, and by which method. It runs at the workers, in the first of these
//! cases that applies:
//!
//! | inputs | streams |
//! | --- | --- |
//! | co-located, and joined by their partition columns | their own |
//! | one is a reference table | those of the other, which read their workers' copies |
//! | one is large and the other is not | those of the large one, and each gets all rows of the other |
//! | both are large | those of both, and the hash of a row's keys chooses its stream |
//!
//! Any other join runs at the coordinator. So does one whose rows would only be exchanged within
//! one process.

use std::sync::Arc;

use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use common::ids::GroupId;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinSide, JoinType};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode, SortMergeJoinExec};
use datafusion::physical_plan::sorts::sort::SortExec;
use functions::rewrite::Rewrite;

use crate::access::paths::Route;
use crate::distributed::codec::needs_coordinator;
use crate::distributed::exchange::ExchangeExec;
use crate::distributed::layout::Layout;
use crate::distributed::scatter::{FragmentPair, ScatterExec};
use crate::distributed::{reference, shares};
use crate::exec::scan::ScanExec;
use crate::optimizer::equivalences::{VaryingExec, claims_false_constants};
use crate::scan::ScanSpec;
use crate::statistics::estimates::Estimator;

type Plan = Arc<dyn ExecutionPlan>;
type Placed = Option<(FragmentPair, Option<Layout>)>;

/// No larger input is held whole by each stream, or built by one thread for all.
const WHOLE_ROWS_MAX: f64 = 500_000.0;

/// The plan that replaces a join; `None` if it stays as it is.
pub(super) fn placed(join: &HashJoinExec, estimator: &mut Estimator<'_>) -> Result<Option<Plan>> {
    // What a NULL in one stream says of all rows is not known in another.
    if join.null_aware {
        return Ok(None);
    }
    let merges = estimator.plan_statistics.joins.merges && !join.contains_projection();
    let rows = estimator
        .plan_statistics
        .is_large
        .then(|| estimator.rows(join.left()).zip(estimator.rows(join.right())))
        .flatten();
    let rows = rows.filter(|(left, right)| {
        left.max(*right) >= estimator.plan_statistics.joins.large_rows as f64
    });
    let Some((beside, layout)) =
        at_workers(join, merges, rows, estimator.plan_statistics.exchanges.as_deref())?
    else {
        return match rows {
            // DataFusion would move a projection below a merge join, and leave the columns of its
            // condition as they were.
            _ if merges => Ok(Some(Arc::new(VaryingExec::new(merged(
                join,
                Arc::clone(join.left()),
                Arc::clone(join.right()),
            )?)))),
            Some((left, right)) if left <= WHOLE_ROWS_MAX.min(right) => join
                .builder()
                .with_partition_mode(PartitionMode::CollectLeft)
                .build_exec()
                .map(Some),
            _ => Ok(None),
        };
    };
    let left = without_order(beside.left)?;
    let inside = if merges {
        let keys = || join.on().iter().cloned();
        merged(
            join,
            sorted(left, keys().map(|(key, _)| key)),
            sorted(without_order(beside.right)?, keys().map(|(_, key)| key)),
        )?
    } else {
        join.builder()
            .with_new_children(vec![left, beside.right])?
            .with_partition_mode(PartitionMode::Partitioned)
            .reset_state()
            .build_exec()?
    };
    Ok(Some(Arc::new(ScatterExec::new(inside, beside.positions, layout, beside.routes))))
}

/// `rows` are those of the sides if one is large, and `known_at` is as in
/// [`crate::statistics::PlanStatistics::exchanges`].
fn at_workers(
    join: &HashJoinExec,
    merges: bool,
    rows: Option<(f64, f64)>,
    known_at: Option<&[GroupId]>,
) -> Result<Placed> {
    let (Some(left), Some(right)) =
        (join.left().downcast_ref::<ScatterExec>(), join.right().downcast_ref::<ScatterExec>())
    else {
        return Ok(None);
    };
    let node: Plan = Arc::new(join.builder().build()?);
    if claims_false_constants(&node) || needs_coordinator(&node)? {
        return Ok(None);
    }
    if left
        .layout()
        .zip(right.layout())
        .is_some_and(|(own, theirs)| own.is_joined_with(theirs, join.on()))
    {
        return Ok(Some((left.beside(right)?, joined_layout(join, left.layout(), right.layout()))));
    }
    let sides = [(left, right, true), (right, left, false)].into_iter();
    let copyable =
        sides.filter(|(.., is_left)| !merges && reference::may_copy(*join.join_type(), *is_left));
    for (small, large, is_left) in copyable.clone() {
        if let Some(copy) = reference::copied(small, large.positions().1.len())? {
            let as_copy = |route: &Arc<Route>| {
                Arc::new(Route {
                    why: "a reference table: each worker reads its copy".into(),
                    ..Route::clone(route)
                })
            };
            return Ok(Some(with_copy(
                join,
                large,
                (copy, small.routes().iter().map(as_copy).collect()),
                is_left,
            )));
        }
    }
    let Some((rows, known_at)) = rows.zip(known_at) else { return Ok(None) };
    for (small, large, is_left) in copyable {
        let ((few, many), readers) =
            (if is_left { rows } else { (rows.1, rows.0) }, large.positions().1.len());
        if few <= WHOLE_ROWS_MAX
            && few * readers as f64 <= many
            && let Some(copy) = ExchangeExec::new(small, Vec::new(), readers, known_at)?
        {
            return Ok(Some(with_copy(
                join,
                large,
                (Arc::new(copy), small.routes().to_vec()),
                is_left,
            )));
        }
    }
    let is_hashed = |(own, theirs): &(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)| {
        own.data_type(&left.schema()).is_ok_and(|ty| {
            shares::is_hashed(&ty)
                && theirs.data_type(&right.schema()).is_ok_and(|other| other == ty)
        })
    };
    let ((left_keys, right_keys), positions): ((Vec<_>, Vec<_>), _) =
        (join.on().iter().filter(|keys| is_hashed(keys)).cloned().unzip(), left.slots_with(right));
    if left_keys.is_empty() {
        return Ok(None);
    }
    let sides = ExchangeExec::new(left, left_keys, positions.1.len(), known_at)?
        .zip(ExchangeExec::new(right, right_keys, positions.1.len(), known_at)?);
    let routes = [left.routes(), right.routes()].concat();
    Ok(sides.map(|(left, right)| {
        (FragmentPair { left: Arc::new(left), right: Arc::new(right), positions, routes }, None)
    }))
}

/// Both sides in the streams of `large`, each of which has all rows of the other side.
fn with_copy(
    join: &HashJoinExec,
    large: &ScatterExec,
    (copy, copied): (Plan, Vec<Arc<Route>>),
    is_left: bool,
) -> (FragmentPair, Option<Layout>) {
    let (own, positions) = (Arc::clone(large.fragment()), large.positions());
    match is_left {
        true => (
            FragmentPair {
                left: copy,
                right: own,
                positions,
                routes: [&copied, large.routes()].concat(),
            },
            joined_layout(join, None, large.layout()),
        ),
        false => (
            FragmentPair {
                left: own,
                right: copy,
                positions,
                routes: [large.routes(), &copied].concat(),
            },
            joined_layout(join, large.layout(), None),
        ),
    }
}

/// The same join by merging. At the coordinator, DataFusion adds the sorts.
fn merged(join: &HashJoinExec, left: Plan, right: Plan) -> Result<Plan> {
    let (on, order) = (join.on().to_vec(), vec![SortOptions::default(); join.on().len()]);
    let filter = join.filter().map(for_merging).transpose()?;
    Ok(Arc::new(SortMergeJoinExec::try_new(
        left,
        right,
        on,
        filter,
        *join.join_type(),
        order,
        join.null_equality(),
    )?))
}

/// A merge join gives its condition NULLs for rows without a partner. At a node of release 0.1.0 it
/// also gives the columns of the left side first, in whatever order the condition has asked for.
fn for_merging(filter: &JoinFilter) -> Result<JoinFilter> {
    let mut order: Vec<usize> = (0..filter.column_indices().len()).collect();
    order.sort_by_key(|at| filter.column_indices()[*at].side != JoinSide::Left);
    let moved = Arc::clone(filter.expression()).rewrite_up(|expr| {
        let position = |column: &Column| {
            Some(Column::new(column.name(), order.iter().position(|at| *at == column.index())?))
        };
        Ok(expr.downcast_ref().and_then(position).map_or_else(
            || Transformed::no(Arc::clone(&expr)),
            |column| Transformed::yes(Arc::new(column) as _),
        ))
    })?;
    let columns = order.iter().map(|at| filter.column_indices()[*at].clone()).collect();
    let fields: Vec<_> =
        order.iter().map(|at| filter.schema().field(*at).clone().with_nullable(true)).collect();
    Ok(JoinFilter::new(moved.data, columns, Arc::new(Schema::new(fields))))
}

fn sorted(plan: Plan, keys: impl Iterator<Item = Arc<dyn PhysicalExpr>>) -> Plan {
    match LexOrdering::new(keys.map(PhysicalSortExpr::new_default)) {
        Some(order) => Arc::new(SortExec::new(order, plan).with_preserve_partitioning(true)),
        None => plan,
    }
}

/// A join's left side, whose scans report no order: see [`crate::optimizer::equivalences`].
fn without_order(fragment: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let unordered = fragment.rewrite_up(|node| {
        match node.downcast_ref::<ScanExec>().filter(|scan| scan.order().is_some()) {
            Some(scan) => Ok(Transformed::yes(Arc::new(ScanExec::new(
                Arc::new(ScanSpec::clone(scan.spec())),
                node.schema(),
            )) as _)),
            None => Ok(Transformed::no(node)),
        }
    });
    Ok(unordered?.data)
}

/// Where the partition columns are after a join, on a side whose rows all stay what they are.
fn joined_layout(
    join: &HashJoinExec,
    left: Option<&Layout>,
    right: Option<&Layout>,
) -> Option<Layout> {
    let width = join.left().schema().fields().len();
    let at = |position: usize| match &join.projection {
        Some(projection) => projection.iter().position(|p| *p == position),
        None => Some(position),
    };
    match join.join_type() {
        JoinType::Inner => left
            .and_then(|left| left.moved(at))
            .or_else(|| right?.moved(|position| at(position + width))),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => {
            left?.moved(at)
        }
        JoinType::Right => right?.moved(|position| at(position + width)),
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => right?.moved(at),
        JoinType::Full => None,
    }
}
