//! Operators in words. EXPLAIN prints them as part of the plan that they belong to.

use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::DataType;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, Expr, Volatility, create_udf};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::buffer::BufferExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, displayable};

use crate::access::paths::{Route, RouteKind};
use crate::distributed::exchange::ExchangeExec;
use crate::distributed::join_keys::CollectKeysExec;
use crate::distributed::scatter::ScatterExec;
use crate::exec::batch_limits::LimitedExec;
use crate::exec::coordinator_only::UNKNOWN_VALUE;
use crate::exec::gather::GatherExec;
use crate::exec::scan::ScanExec;
use crate::exec::yielding::{CheckpointExec, written_condition};
use crate::optimizer::equivalences::VaryingExec;
use crate::statistics::PlanStatistics;
use crate::statistics::estimates::Estimator;

mod expressions;

use expressions::{aggregate, outputs, sort_keys, text, texts};
pub use expressions::{infix, is_transparent, literal, name, numeric_of_key};

/// A route in EXPLAIN's words.
pub fn route_text(route: &Route) -> String {
    let Route { kind, read, total, groups: workers, .. } = route;
    match kind {
        RouteKind::Point => format!("Route: point ({read} of {total} partitions)"),
        RouteKind::Range => format!("Route: range ({read} of {total} partitions)"),
        RouteKind::Scatter => {
            let plural = if *workers == 1 { "worker" } else { "workers" };
            format!("Route: scatter ({read} of {total} partitions, {workers} {plural})")
        }
    }
}

/// Stands for a constant that only an execution knows, and is shown by this name.
pub fn unknown_value(name: &str, ty: &DataType) -> Expr {
    let unknown =
        |_: &[ColumnarValue]| Err(DataFusionError::Internal("a shown plan is run".into()));
    let name = format!("{UNKNOWN_VALUE}{name}");
    create_udf(&name, Vec::new(), ty.clone(), Volatility::Stable, Arc::new(unknown))
        .call(Vec::new())
}

/// An operator and those below it.
pub struct Operator {
    pub title: String,
    pub rows: Option<usize>,
    pub compute: Option<Duration>,
    /// Of the scans that it sends to the workers.
    pub routes: Vec<Route>,
    pub inputs: Vec<Self>,
}

impl Operator {
    /// With what it has measured.
    pub fn measured(plan: &Arc<dyn ExecutionPlan>) -> Self {
        Self::new(plan, &mut None, &mut Vec::new())
    }

    pub(crate) fn estimated(plan: &Arc<dyn ExecutionPlan>, statistics: &PlanStatistics) -> Self {
        Self::new(plan, &mut Some(Estimator::new(statistics)), &mut Vec::new())
    }

    /// `scans` are the routes of the scans to come, the next one last.
    fn new(
        plan: &Arc<dyn ExecutionPlan>,
        estimator: &mut Option<Estimator<'_>>,
        scans: &mut Vec<Route>,
    ) -> Self {
        let only_picks = |projection: &ProjectionExec| {
            projection.expr().iter().all(|output| output.expr.is::<Column>())
        };
        let is_hidden = LimitedExec::operator_of(plan).downcast_ref().is_some_and(only_picks)
            || plan.is::<CooperativeExec>()
            || plan.is::<CheckpointExec>()
            || plan.is::<CollectKeysExec>()
            || plan.is::<BufferExec>()
            || plan.is::<VaryingExec>();
        if let (true, [child]) = (is_hidden, plan.children().as_slice()) {
            return Self::new(child, estimator, scans);
        }
        let title = match plan.downcast_ref::<ScanExec>() {
            Some(scan) => scan_text(scan, scans.pop().as_ref()),
            None => operator(LimitedExec::operator_of(plan)),
        };
        let (rows, nanos) = match (&mut *estimator, plan.metrics()) {
            (Some(estimator), _) => {
                (estimator.rows(plan).map(|rows| rows.round().max(1.0) as usize), None)
            }
            (None, metrics) => {
                metrics.map_or((None, None), |it| (it.output_rows(), it.elapsed_compute()))
            }
        };
        let (mut routes, mut inputs) = (Vec::new(), Vec::new());
        if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
            routes.extend(scatter.routes().iter().rev().map(|route| Route::clone(route)));
            inputs.push(Self::new(scatter.measured_fragment(), estimator, &mut routes.clone()));
        }
        let exchanged =
            plan.downcast_ref().and_then(ExchangeExec::source).map(ScatterExec::fragment);
        inputs.extend(
            plan.children().into_iter().chain(exchanged).map(|it| Self::new(it, estimator, scans)),
        );
        Self {
            title,
            rows,
            compute: nanos.map(|nanos| Duration::from_nanos(nanos as u64)),
            routes,
            inputs,
        }
    }
}

fn scan_text(scan: &ScanExec, route: Option<&Route>) -> String {
    let spec = scan.spec();
    let mut shown = match route {
        Some(Route { read, total, what, why, .. }) => {
            format!("Scan: {what}, {read} of {total} partitions ({why})")
        }
        None => format!("Scan: table {}", spec.table),
    };
    if let Some(order) = scan.order() {
        shown.push_str(&format!(", in order of {}", sort_keys(order)));
    }
    if let Some(limit) = spec.limit {
        shown.push_str(&format!(", limit {limit}"));
    }
    shown
}

/// An operator in words.
fn operator(plan: &Arc<dyn ExecutionPlan>) -> String {
    if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
        let streams = plan.properties().partitioning.partition_count();
        let workers = scatter.routes().iter().map(|r| r.groups).max().unwrap_or(0);
        let plural = |count: usize, word: &str| {
            if count == 1 { format!("1 {word}") } else { format!("{count} {word}s") }
        };
        return format!("Scatter: {} on {}", plural(streams, "stream"), plural(workers, "worker"));
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        return format!("Filter: {}{}", text(filter.predicate()), first(filter.fetch()));
    }
    if let Some(project) = plan.downcast_ref::<ProjectionExec>() {
        return format!("Project: {}", outputs(project.expr()));
    }
    if let Some(node) = plan.downcast_ref::<AggregateExec>() {
        return aggregate_text(node);
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return format!("Sort: {}{}", sort_keys(sort.expr()), first(sort.fetch()));
    }
    if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>() {
        return format!("Merge: {}{}", sort_keys(merge.expr()), first(merge.fetch()));
    }
    if let Some(gather) = plan.downcast_ref::<CoalescePartitionsExec>() {
        return format!("Gather{}", first(gather.fetch()));
    }
    if plan.is::<GatherExec>() {
        return "Gather: in order".to_owned();
    }
    if let Some(limit) = plan.downcast_ref::<GlobalLimitExec>() {
        let skip =
            if limit.skip() > 0 { format!(", after {}", limit.skip()) } else { String::new() };
        return format!("Limit{}{skip}", first(limit.fetch()));
    }
    if let Some(limit) = plan.downcast_ref::<LocalLimitExec>() {
        return format!("Limit{}", first(Some(limit.fetch())));
    }
    rarer_operator(plan)
}

fn rarer_operator(plan: &Arc<dyn ExecutionPlan>) -> String {
    if let Some(exchange) = plan.downcast_ref::<ExchangeExec>() {
        return if exchange.keys().is_empty() {
            "Broadcast".to_owned()
        } else {
            format!("Shuffle: by hash of {}", texts(exchange.keys()))
        };
    }
    if plan.is::<DataSourceExec>() {
        return "Rows in memory".to_owned();
    }
    if let Some(join) = join_text(plan) {
        return join;
    }
    if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
        return match repartition.partitioning() {
            Partitioning::Hash(keys, count) => {
                format!("Repartition: by hash of {} into {count}", texts(keys))
            }
            other => format!("Repartition: into {}", other.partition_count()),
        };
    }
    let windows =
        plan.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr).or_else(|| {
            plan.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr)
        });
    if let Some(windows) = windows {
        return format!(
            "Window: {}",
            windows.iter().map(|w| name(w.name())).collect::<Vec<_>>().join(", ")
        );
    }
    if plan.downcast_ref::<PlaceholderRowExec>().is_some() {
        return "Result: one row".to_owned();
    }
    let shown = displayable(plan.as_ref()).one_line().to_string();
    let (operator, rest) = shown.trim_end().split_once(':').unwrap_or((shown.trim_end(), ""));
    let operator = operator.strip_suffix("Exec").unwrap_or(operator);
    if rest.is_empty() {
        operator.to_owned()
    } else {
        format!("{operator}:{}", rest.split(' ').map(name).collect::<Vec<_>>().join(" "))
    }
}

/// `None` for an operator that is no hash, merge or nested loop join.
fn join_text(plan: &Arc<dyn ExecutionPlan>) -> Option<String> {
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let on = join
            .on()
            .iter()
            .map(|(l, r)| format!("{} = {}", text(l), text(r)))
            .collect::<Vec<_>>()
            .join(" AND ");
        let filter = written_condition(join.filter())
            .map(|f| format!(" AND {}", text(f)))
            .unwrap_or_default();
        return Some(format!(
            "HashJoin ({}): {on}{filter}",
            join.join_type().to_string().to_lowercase()
        ));
    }
    if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
        let on = join
            .on()
            .iter()
            .map(|(l, r)| format!("{} = {}", text(l), text(r)))
            .collect::<Vec<_>>()
            .join(" AND ");
        let filter = written_condition(join.filter().as_ref())
            .map(|f| format!(" AND {}", text(f)))
            .unwrap_or_default();
        return Some(format!(
            "MergeJoin ({}): {on}{filter}",
            join.join_type().to_string().to_lowercase()
        ));
    }
    if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        let filter =
            written_condition(join.filter()).map(|f| format!(": {}", text(f))).unwrap_or_default();
        return Some(format!(
            "NestedLoopJoin ({}){filter}",
            join.join_type().to_string().to_lowercase()
        ));
    }
    None
}

fn aggregate_text(node: &AggregateExec) -> String {
    let part = match node.mode() {
        AggregateMode::Partial => " (partial)",
        AggregateMode::Final | AggregateMode::FinalPartitioned => " (final)",
        _ => "",
    };
    let calls = node.aggr_expr().iter().map(|call| aggregate(call)).collect::<Vec<_>>().join(", ");
    let keys = texts(node.group_expr().expr().iter().map(|(expr, _)| expr));
    match (calls.is_empty(), keys.is_empty()) {
        (_, true) => format!("Aggregate{part}: {calls}"),
        (true, false) => format!("Aggregate{part}: by {keys}"),
        (false, false) => format!("Aggregate{part}: {calls} by {keys}"),
    }
}

fn first(fetch: Option<usize>) -> String {
    fetch.map(|count| format!(", first {count}")).unwrap_or_default()
}
