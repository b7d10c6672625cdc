//! From a subtree of a plan to operators and their batches, on a coordinator.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use common::error::Report;
use common::ids::Oid;
use common::tasks::interrupt;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::optimizer::{Analyzer, Optimizer};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use functions::context::CatalogExtension;
use functions::effects::plan_has_part;
use functions::evaluation::barrier::Barrier;
use functions::rewrite::Rewrite;
use futures::StreamExt;
use rpc::worker_api::BatchStream;

use crate::access::table::PartitaTable;
use crate::context::StatementContext;
use crate::describe::Operator;
use crate::distributed::fragment::MERGED_BATCH_ROWS;
use crate::errors::report;
use crate::exec::gather::streams;
use crate::exec::yielding::{self, Polled};
use crate::memory;
use crate::optimizer::barriers::remove_barrier;
use crate::optimizer::rules::{self, PhysicalRule};
use crate::optimizer::short_circuit::guard_operands;
use crate::optimizer::simplify::rewrite_expressions;
use crate::statistics::Statistics;

/// Bytes that a merge of ordered streams may read ahead.
const READ_AHEAD_BYTES: usize = 4 << 20;

/// A larger parameter is bound on a thread of its own.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// One shared, trimmed session state.
#[derive(Debug)]
pub struct Planner {
    state: SessionState,
    analyzer: Analyzer,
    /// The rules for a plan that is optimised but for its parameters.
    simplifier: Arc<Optimizer>,
    placement: Vec<PhysicalRule>,
    pub statistics: Statistics,
}

impl Planner {
    /// A planner whose statements share the budget of the process ([`memory::configure`]).
    pub fn new() -> Result<Self, Report> {
        let cores = common::tasks::threads();
        let mut config = memory::session_config()
            .with_target_partitions(cores.max(2))
            .with_information_schema(false);
        let options = config.options_mut();
        // A scan's streams are as many as its workers have cores; dealing them round again would
        // only part the operators from the data.
        options.optimizer.enable_round_robin_repartition = false;
        options.optimizer.skip_failed_rules = false;
        // Of windows over windows, it would count the rows that one of them looks ahead, and not
        // those of both.
        options.optimizer.enable_window_limits = false;
        // Simplifying a condition may show that a value is never NULL after the operators above
        // took it for one that can be.
        options.execution.skip_physical_aggregate_schema_check = true;
        // In place of a sort that is not needed, at most this much is read ahead.
        options.execution.sort_pushdown_buffer_capacity = READ_AHEAD_BYTES;
        let simplifier = Arc::new(rules::simplifier());
        let state = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(memory::runtime())
            .with_analyzer_rules(Vec::new())
            .with_optimizer_rules(yielding::checked_logical(rules::logical()))
            .with_physical_optimizer_rules(yielding::checked_physical(rules::physical()?))
            .build();
        Ok(Self {
            state,
            analyzer: rules::analyzer(),
            simplifier,
            placement: yielding::checked_physical(rules::placement()),
            statistics: Statistics::default(),
        })
    }

    fn state_for(&self, context: &Arc<StatementContext>) -> SessionState {
        let mut state = self.state.clone();
        *state.config_mut() = self.config_for(context);
        // Functions read their settings from here once they are in operators.
        state.mark_start_execution();
        state
    }

    fn config_for(&self, context: &Arc<StatementContext>) -> SessionConfig {
        let mut config = self.state.config().clone().with_extension(Arc::clone(context));
        if context.joins.merges {
            config = config.with_batch_size(MERGED_BATCH_ROWS);
        }
        let extensions = &mut config.options_mut().extensions;
        extensions.insert(context.settings.clone());
        if let Some(lookup) = &context.lookup {
            extensions.insert(CatalogExtension(Arc::clone(lookup)));
        }
        config
    }

    /// The plan with all logical rules applied. It may keep placeholders. A plan that
    /// [`is_cacheable`] says yes to serves other statements too.
    pub fn optimise(
        &self,
        plan: LogicalPlan,
        context: &Arc<StatementContext>,
    ) -> Result<LogicalPlan, Report> {
        let state = self.state_for(context);
        self.analyzer
            .execute_and_check(plan, state.config_options(), |_, _| {})
            .and_then(|plan| state.optimizer().optimize(plan, &state, |_, _| {}))
            .map_err(|e| report(&e))
    }

    /// The plan with values in place of its placeholders.
    ///
    /// Conditions that the values decide are simplified again, so that they choose partitions.
    pub fn bind_parameters(
        &self,
        plan: LogicalPlan,
        values: HashMap<String, Expr>,
        context: &Arc<StatementContext>,
    ) -> Result<LogicalPlan, Report> {
        if values.is_empty() {
            return Ok(plan);
        }
        let is_large =
            values.values().filter_map(Expr::as_literal).any(|it| it.size() > INLINE_BYTES_MAX);
        let (state, simplifier) = (self.state_for(context), Arc::clone(&self.simplifier));
        let bind = move || {
            let value = |part: Expr| match &part {
                Expr::Placeholder(own) if let Some(value) = values.get(&own.id) => {
                    Ok(Transformed::yes(value.clone()))
                }
                _ => Ok(Transformed::no(part)),
            };
            let bound =
                plan.rewrite_up(|node| rewrite_expressions(node, |expr| expr.rewrite_up(value)))?;
            simplifier.optimize(bound.data, &state, |_, _| {})
        };
        // DataFusion copies each value several times.
        let bound = if is_large { interrupt::detached(bind) } else { bind() };
        bound.map_err(|e| report(&e))
    }

    /// The operators.
    pub async fn physical(
        &self,
        plan: &LogicalPlan,
        context: &Arc<StatementContext>,
    ) -> Result<Arc<dyn ExecutionPlan>, Report> {
        let (hidden, how) = (hidden_tables(plan), (has_keyed_join(plan), false));
        let (plan_statistics, mut state) = (
            self.statistics.plan_statistics(context, tables(plan), hidden.as_ref(), how).await,
            self.state_for(context),
        );
        state.config_mut().options_mut().extensions.insert(plan_statistics);
        let last_steps = |node| guard_operands(node)?.transform_data(remove_barrier);
        let plan = plan.clone().rewrite_up(last_steps).map_err(|e| report(&e))?.data;
        let checked = state.query_planner().create_physical_plan(&plan, &state).await;
        let place = |plan, rule: &PhysicalRule| rule.optimize(plan, state.config_options());
        checked.and_then(|plan| self.placement.iter().try_fold(plan, place)).map_err(|e| report(&e))
    }

    /// The operators as EXPLAIN shows them, with their estimated rows.
    pub async fn describe(
        &self,
        plan: &LogicalPlan,
        context: &Arc<StatementContext>,
    ) -> Result<Operator, Report> {
        let plan_statistics = self
            .statistics
            .plan_statistics(context, tables(plan), hidden_tables(plan).as_ref(), (true, true))
            .await;
        Ok(Operator::estimated(&self.physical(plan, context).await?, &plan_statistics))
    }

    /// Starts the operators; batches come as they are asked for.
    pub fn execute(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: &Arc<StatementContext>,
    ) -> Result<BatchStream, Report> {
        let config = self.config_for(context).with_extension(Arc::new(telemetry::tally::scanned()));
        let task = memory::task(config, memory::runtime());
        yielding::start(Polled::InPlace, || {
            let streams = streams(&plan, &Arc::new(task)).map_err(|e| report(&e))?;
            Ok(futures::stream::iter(streams)
                .flatten()
                .map(|batch| batch.map_err(|e| report(&e)))
                .boxed())
        })
    }
}

/// Whether a plan joins by keys.
pub fn has_keyed_join(plan: &LogicalPlan) -> bool {
    let mut found = false;
    let _never_fails = plan.apply(|node| {
        found |= matches!(node, LogicalPlan::Join(join) if !join.on.is_empty());
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    found
}

/// The tables without children that a plan scans.
pub fn tables(plan: &LogicalPlan) -> BTreeSet<Oid> {
    let mut tables = BTreeSet::new();
    let _never_fails = plan.apply(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Ok(provider) = source_as_provider(&scan.source)
        {
            tables.extend(provider.downcast_ref().map(PartitaTable::oid));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    tables
}

/// The tables beneath a plan's security barriers, if it has any.
fn hidden_tables(plan: &LogicalPlan) -> Option<BTreeSet<Oid>> {
    let mut hidden: Option<BTreeSet<Oid>> = None;
    let _never_fails = plan.apply(|node| {
        if let Some(beneath) = Barrier::beneath(node) {
            hidden.get_or_insert_default().extend(tables(beneath));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    hidden
}

/// Whether an optimised plan means the same at another time: optimising computes functions such as
/// now().
pub fn is_cacheable(plan: &LogicalPlan) -> bool {
    !plan_has_part(plan, |part| match part {
        Expr::ScalarFunction(call) => call.func.signature().volatility == Volatility::Stable,
        _ => false,
    })
}

/// The rules that run, in order. When an upgrade of DataFusion changes a list, check that each new
/// rule keeps PostgreSQL's semantics before adding it here.
#[cfg(test)]
mod tests {
    use super::Planner;

    #[test]
    fn analyzer_rules() {
        let planner = Planner::new().unwrap();
        let names: Vec<&str> = planner.analyzer.rules.iter().map(|rule| rule.name()).collect();
        assert_eq!(names, ["resolve_grouping_function"]);
        assert!(planner.state.analyzer().rules.is_empty());
    }

    #[test]
    fn rules_after_parameters_are_bound() {
        let planner = Planner::new().unwrap();
        let names: Vec<&str> = planner.simplifier.rules.iter().map(|rule| rule.name()).collect();
        assert_eq!(names, ["simplify", "eliminate_filter", "eliminate_limit"]);
    }

    #[test]
    fn physical_rules() {
        let planner = Planner::new().unwrap();
        let rules = planner.state.physical_optimizers().iter().chain(&planner.placement);
        let names: Vec<&str> = rules.map(|rule| rule.name()).collect();
        let expected = [
            "reduce_by_semi_joins",
            "build_smaller_sides",
            "colocate",
            "OutputRequirements",
            "aggregate_statistics",
            "join_selection",
            "LimitedDistinctAggregation",
            "WindowTopN",
            "forget_equivalences",
            "keep_written_sorts",
            "EnsureRequirements",
            "sort_where_order_is_lost",
            "CombinePartialFinalAggregate",
            "OptimizeAggregateOrder",
            "push_projections",
            "OutputRequirements",
            "LimitAggregation",
            "LimitPushPastWindows",
            "HashJoinBuffering",
            "LimitPushdown",
            "TopKRepartition",
            "place_projections",
            "PushdownSort",
            "sort_where_order_is_lost",
            "push_into_scatter",
            "EnsureCooperative",
            "gather_unions",
            "add_checkpoints",
            "pass_join_keys",
            "limit_batches",
        ];
        assert_eq!(names, expected);
    }
}
