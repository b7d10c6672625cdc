//! A coordinator's way from a bound plan to batches.

use std::sync::Arc;

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::error::Result;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::eliminate_filter::EliminateFilter;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::scalar_subquery_to_join::ScalarSubqueryToJoin;
use datafusion::optimizer::{Analyzer, AnalyzerRule, Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use functions::context::CatalogExtension;
use functions::effects::plan_has_part;
use functions::resolve;
use futures::StreamExt;
use rpc::worker_api::BatchStream;

use crate::apply_exec::QueryPlanner;
use crate::apply_placement::PlaceApplies;
use crate::batch_limits::LimitBatches;
use crate::call_order::KeepCallOrder;
use crate::context::StatementContext;
use crate::correlation::{self, ApplyTheRest, Tolerant};
use crate::dependencies::ForgetDependencies;
use crate::equivalences::ForgetEquivalences;
use crate::errors::report;
use crate::filter_placement::PlaceFilters;
use crate::gather::{GatherUnions, streams};
use crate::join_keys::KeysOfEqualities;
use crate::lost_order::{KeepWrittenSorts, SortWhereOrderIsLost};
use crate::memory;
use crate::projection_placement::PlaceProjections;
use crate::recursion::OwnRecursion;
use crate::scatter_rule::{Colocate, PushIntoScatter};
use crate::simplify::{Simplify, check_constants};
use crate::yielding::{self, AddCheckpoints, Polled};

/// Bytes that a merge of ordered streams may read ahead.
const READ_AHEAD_BYTES: usize = 4 << 20;

type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// One shared, trimmed session state.
#[derive(Debug)]
pub struct Planner {
    state: SessionState,
    analyzer: Analyzer,
    /// The rules for a plan that is optimised but for its parameters.
    simplifier: Arc<Optimizer>,
}

impl Planner {
    /// A planner whose statements share the budget of the process ([`memory::configure`]).
    pub fn new() -> Result<Self, Report> {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let mut config = memory::session_config().with_target_partitions(cores.max(2)).with_information_schema(false);
        let options = config.options_mut();
        // A scan's streams are as many as its workers have cores; dealing them round again would only part the operators from the data.
        options.optimizer.enable_round_robin_repartition = false;
        options.optimizer.skip_failed_rules = false;
        // Of windows over windows, it would count the rows that one of them looks ahead, and not those of both.
        options.optimizer.enable_window_limits = false;
        // Simplifying a condition may show that a value is never NULL after the operators above took it for one that can be.
        options.execution.skip_physical_aggregate_schema_check = true;
        // In place of a sort that is not needed, at most this much is read ahead.
        options.execution.sort_pushdown_buffer_capacity = READ_AHEAD_BYTES;
        // The binder has cast everything already.
        let analyzer = Analyzer::with_rules(vec![Arc::new(ResolveGroupingFunction) as Arc<dyn AnalyzerRule + Send + Sync>]);
        let simplifier = Optimizer::with_rules(vec![Arc::new(Simplify), Arc::new(EliminateFilter::new()), Arc::new(EliminateLimit::new())]);
        let simplifier = Arc::new(simplifier);
        let state = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(memory::runtime())
            .with_analyzer_rules(Vec::new())
            .with_optimizer_rules(yielding::checked_logical(logical_rules()))
            .with_query_planner(Arc::new(QueryPlanner::new(Arc::clone(&simplifier))))
            .with_physical_optimizer_rules(yielding::checked_physical(physical_rules()))
            .with_physical_optimizer_rule(Arc::new(LimitBatches))
            .build();
        Ok(Self { state, analyzer, simplifier })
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
        let extensions = &mut config.options_mut().extensions;
        extensions.insert(context.settings.clone());
        if let Some(lookup) = &context.lookup {
            extensions.insert(CatalogExtension(Arc::clone(lookup)));
        }
        config
    }

    /// The plan with all logical rules applied. It may keep placeholders. A plan that [`is_cacheable`] says yes to serves other statements too.
    pub fn optimise(&self, plan: &LogicalPlan, context: &Arc<StatementContext>) -> Result<LogicalPlan, Report> {
        let state = self.state_for(context);
        let optimised = correlation::prepare(plan.clone())
            .and_then(|plan| self.analyzer.execute_and_check(plan, state.config_options(), |_, _| {}))
            .and_then(|plan| state.optimizer().optimize(plan, &state, |_, _| {}))
            .map_err(|e| report(&e))?;
        // What a stable function answers is no constant to PostgreSQL, and a parameter may yet rule a branch out.
        let is_settled = || is_cacheable(plan) && !plan_has_part(plan, |part| matches!(part, Expr::Placeholder(_)));
        match check_constants(&optimised, state.execution_props()) {
            Err(error) if is_settled() => Err(report(&error)),
            _ => Ok(optimised),
        }
    }

    /// The plan with values in place of its placeholders.
    ///
    /// Conditions that the values decide are simplified again, so that they choose partitions.
    pub fn bind_parameters(
        &self,
        plan: LogicalPlan,
        types: &[SqlType],
        values: &[Datum],
        context: &Arc<StatementContext>,
    ) -> Result<LogicalPlan, Report> {
        let scalars: Result<Vec<ScalarValue>, Report> =
            types.iter().zip(values).map(|(ty, value)| resolve::scalar_value(value, *ty).map_err(|e| e.report())).collect();
        let bound = plan.with_param_values(ParamValues::from(scalars?)).map_err(|e| report(&e))?;
        let state = self.state_for(context);
        self.simplifier.optimize(bound, &state, |_, _| {}).map_err(|e| report(&e))
    }

    /// The operators.
    pub async fn physical(&self, plan: &LogicalPlan, context: &Arc<StatementContext>) -> Result<Arc<dyn ExecutionPlan>, Report> {
        let state = self.state_for(context);
        state.query_planner().create_physical_plan(plan, &state).await.map_err(|e| report(&e))
    }

    /// Starts the operators; batches come as they are asked for.
    pub fn execute(&self, plan: Arc<dyn ExecutionPlan>, context: &Arc<StatementContext>) -> Result<BatchStream, Report> {
        let task = memory::task(self.config_for(context), memory::runtime());
        yielding::start(Polled::InPlace, || {
            let streams = streams(&plan, &Arc::new(task)).map_err(|e| report(&e))?;
            Ok(futures::stream::iter(streams).flatten().map(|batch| batch.map_err(|e| report(&e))).boxed())
        })
    }
}

/// DataFusion's rules; those that turn subqueries into joins are followed by the one that makes applies of what they left.
fn logical_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let mut rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = Vec::new();
    for rule in Optimizer::new().rules {
        match rule.name() {
            "decorrelate_predicate_subquery" => rules.push(Arc::new(Tolerant(DecorrelatePredicateSubquery::new()))),
            "scalar_subquery_to_join" => rules.push(Arc::new(Tolerant(ScalarSubqueryToJoin::new()))),
            "decorrelate_lateral_join" => {
                rules.push(Arc::new(Tolerant(DecorrelateLateralJoin::new())));
                rules.push(Arc::new(ApplyTheRest));
            }
            // It takes rows that a join repeats for equal, though a volatile function may tell them apart.
            "eliminate_join" => {}
            "extract_equijoin_predicate" => rules.push(Arc::new(KeysOfEqualities)),
            "replace_distinct_aggregate" | "eliminate_duplicated_expr" | "optimize_projections" => {
                rules.extend([Arc::new(ForgetDependencies), rule]);
            }
            "simplify_expressions" => rules.push(Arc::new(Simplify)),
            "push_down_filter" => rules.push(Arc::new(PlaceFilters)),
            _ => rules.push(rule),
        }
    }
    rules.push(Arc::new(PlaceApplies));
    rules
}

/// DataFusion's rules; before the first, what is cut alike is put together, and what may run beside the data goes there when the exchanges are placed.
fn physical_rules() -> Vec<PhysicalRule> {
    let mut rules: Vec<PhysicalRule> = vec![Arc::new(OwnRecursion), Arc::new(KeepCallOrder), Arc::new(Colocate)];
    for rule in PhysicalOptimizer::new().rules {
        match rule.name() {
            // Filters have their places, and no scan of ours takes one over.
            name if name.starts_with("FilterPushdown") => {}
            "EnsureRequirements" => rules.extend([
                Arc::new(ForgetEquivalences) as PhysicalRule,
                Arc::new(KeepWrittenSorts),
                rule,
                Arc::new(SortWhereOrderIsLost),
            ]),
            name @ "ProjectionPushdown" if rules.iter().any(|before| before.name() == name) => rules.push(Arc::new(PlaceProjections)),
            "EnsureCooperative" => rules.extend([
                // Projections have moved since, and tell other things of their columns.
                Arc::new(SortWhereOrderIsLost) as PhysicalRule,
                // Behind this, operators only change their places: orders stay, though less may be known of them.
                Arc::new(SanityCheckPlan::new()),
                Arc::new(PushIntoScatter),
                rule,
            ]),
            "SanityCheckPlan" => {}
            _ => rules.push(rule),
        }
    }
    rules.push(Arc::new(GatherUnions));
    rules.push(Arc::new(AddCheckpoints));
    rules
}

/// Whether an optimised plan means the same at another time: optimising computes functions such as now().
pub fn is_cacheable(plan: &LogicalPlan) -> bool {
    !plan_has_part(plan, |part| matches!(part, Expr::ScalarFunction(call) if call.func.signature().volatility == Volatility::Stable))
}
