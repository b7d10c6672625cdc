//! Plans as text, for EXPLAIN.

use std::sync::Arc;

use datafusion::datasource::source::DataSourceExec;
use datafusion::logical_expr::LogicalPlan;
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
use crate::distributed::scatter::ScatterExec;
use crate::exec::apply::ApplyExec;
use crate::exec::batch_limits::LimitedExec;
use crate::exec::call_order::CallsExec;
use crate::exec::gather::GatherExec;
use crate::exec::index_lookup::IndexLookupExec;
use crate::exec::scan::ScanExec;
use crate::exec::system_rows;
use crate::exec::yielding::{CheckpointExec, written_condition};
use crate::optimizer::apply::ApplyKind;
use crate::optimizer::equivalences::VaryingExec;
use crate::statistics::PlanStatistics;
use crate::statistics::estimates::Estimator;

mod expressions;

use expressions::{aggregate, logical, outputs, sort_keys, text, texts};
pub use expressions::{infix, is_transparent, literal, name, numeric_of_key};

/// The line that EXPLAIN begins with: the widest of the plan's routes.
pub fn route_line(plan: &Arc<dyn ExecutionPlan>) -> String {
    let mut routes = Vec::new();
    collect(plan, &mut routes);
    let widest = routes.into_iter().max_by_key(|r| (r.kind, r.read));
    match widest {
        None => "Route: none (no table is read)".to_owned(),
        Some(route) => route_text(&route),
    }
}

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

fn collect(plan: &Arc<dyn ExecutionPlan>, routes: &mut Vec<Route>) {
    if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
        routes.extend(scatter.routes().iter().map(|r| Route::clone(r)));
    }
    for child in plan.children() {
        collect(child, routes);
    }
}

/// The text that follows each operator.
enum Counts<'a> {
    None,
    Measured,
    Estimated(Estimator<'a>),
}

/// All lines of a plan; `analyzed`: with what its operators measured.
pub fn lines(plan: &Arc<dyn ExecutionPlan>, analyzed: bool) -> Vec<String> {
    lines_with(plan, if analyzed { Counts::Measured } else { Counts::None })
}

/// The same with the rows that its operators are expected to give.
pub(crate) fn estimated_lines(
    plan: &Arc<dyn ExecutionPlan>,
    plan_statistics: &PlanStatistics,
) -> Vec<String> {
    lines_with(plan, Counts::Estimated(Estimator::new(plan_statistics)))
}

fn lines_with(plan: &Arc<dyn ExecutionPlan>, mut counts: Counts<'_>) -> Vec<String> {
    let mut lines = vec![route_line(plan)];
    write(plan, 0, &mut counts, &mut Vec::new(), &mut lines);
    lines
}

/// Writes an operator and what is below it. `routes` are those of the scans to come, the next one
/// last.
fn write(
    plan: &Arc<dyn ExecutionPlan>,
    depth: usize,
    counts: &mut Counts<'_>,
    routes: &mut Vec<Arc<Route>>,
    lines: &mut Vec<String>,
) {
    let only_picks = |projection: &ProjectionExec| {
        projection.expr().iter().all(|output| output.expr.is::<Column>())
    };
    let is_hidden = depth > 0
        && LimitedExec::operator_of(plan).downcast_ref().is_some_and(only_picks)
        || plan.downcast_ref::<CooperativeExec>().is_some()
        || plan.is::<CheckpointExec>()
        || plan.downcast_ref::<BufferExec>().is_some()
        || plan.downcast_ref::<VaryingExec>().is_some();
    if let (true, [child]) = (is_hidden, plan.children().as_slice()) {
        return write(child, depth, counts, routes, lines);
    }
    let shown = match plan.downcast_ref::<ScanExec>() {
        Some(scan) => scan_text(scan, routes.pop().as_deref()),
        None => operator(LimitedExec::operator_of(plan)),
    };
    let metrics = match (plan.metrics(), &mut *counts) {
        (_, Counts::Estimated(estimator)) => estimator
            .rows(plan)
            .map(|rows| format!(" (rows={:.0})", rows.max(1.0)))
            .unwrap_or_default(),
        (Some(metrics), Counts::Measured) => {
            let rows =
                metrics.output_rows().map(|rows| format!(" rows={rows}")).unwrap_or_default();
            let time = metrics
                .elapsed_compute()
                .map(|nanos| format!(" compute={:.3} ms", to_ms(nanos)))
                .unwrap_or_default();
            if rows.is_empty() && time.is_empty() { rows } else { format!(" (actual{rows}{time})") }
        }
        _ => String::new(),
    };
    let arrow = if depth == 0 { "" } else { "->  " };
    lines.push(format!("{}{arrow}{shown}{metrics}", "  ".repeat(depth)));
    if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
        let mut routes: Vec<Arc<Route>> = scatter.routes().iter().rev().cloned().collect();
        write(scatter.measured_fragment(), depth + 1, counts, &mut routes, lines);
    }
    for child in plan
        .children()
        .into_iter()
        .chain(plan.downcast_ref().and_then(ExchangeExec::source).map(ScatterExec::fragment))
    {
        write(child, depth + 1, counts, routes, lines);
    }
    if let Some(apply) = plan.downcast_ref::<ApplyExec>() {
        write_dependent(apply.dependent(), depth + 1, lines);
    }
}

/// Writes a dependent plan, which has no operators yet.
fn write_dependent(plan: &LogicalPlan, depth: usize, lines: &mut Vec<String>) {
    let shown = match plan {
        LogicalPlan::TableScan(scan) => {
            let filters =
                scan.filters.iter().map(|f| logical(&f.to_string())).collect::<Vec<_>>().join(", ");
            let condition = if filters.is_empty() {
                String::new()
            } else {
                format!(", partitions by {filters}")
            };
            format!("Scan: {}{condition}", crate::access::table::name_of(scan))
        }
        LogicalPlan::Projection(projection) => {
            let exprs = projection
                .expr
                .iter()
                .map(|e| logical(&e.clone().unalias().to_string()))
                .collect::<Vec<_>>()
                .join(", ");
            format!("Project: {exprs}")
        }
        other => logical(&other.display().to_string()),
    };
    lines.push(format!("{}->  {shown}", "  ".repeat(depth)));
    for input in plan.inputs() {
        write_dependent(input, depth + 1, lines);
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
    if let Some(lookup) = plan.downcast_ref::<IndexLookupExec>() {
        return format!("IndexLookup: rows of {} by key", lookup.table_name());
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
    if let Some(source) = plan.downcast_ref::<DataSourceExec>() {
        return system_rows::relation_of(source)
            .map_or_else(|| "Rows in memory".to_owned(), |name| format!("Seq Scan on {name}"));
    }
    if let Some(calls) = plan.downcast_ref::<CallsExec>() {
        return format!("Project, row by row: {}", outputs(calls.outputs()));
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
    if let Some(apply) = plan.downcast_ref::<ApplyExec>() {
        let kind = match apply.kind() {
            ApplyKind::Value => "value",
            ApplyKind::Exists => "exists",
            ApplyKind::Inner => "inner",
            ApplyKind::Left => "left",
        };
        return format!(
            "Apply ({kind}): for each {}",
            apply.outer_names().map(|n| name(&n)).collect::<Vec<_>>().join(", ")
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

#[allow(clippy::cast_precision_loss, reason = "a duration for people to read")]
fn to_ms(nanos: usize) -> f64 {
    nanos as f64 / 1e6
}
