//! The rule lists. The physical one is DataFusion's default, with our replacements and additions.
//!
//! Rules are replaced by name. If DataFusion renames, drops or repeats a replaced rule, no planner
//! can be built. The tests in [`crate::planner`] hold the final lists, so a rule that DataFusion
//! adds must be reviewed before it runs.

use std::sync::Arc;

use common::error::Report;
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::eliminate_duplicated_expr::EliminateDuplicatedExpr;
use datafusion::optimizer::eliminate_filter::EliminateFilter;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::eliminate_outer_join::EliminateOuterJoin;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{Analyzer, Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::ensure_coop::EnsureCooperative;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;

use crate::distributed::checkpoints::AddCheckpoints;
use crate::distributed::join_keys::PassJoinKeys;
use crate::distributed::pushdown::{Colocate, PushIntoScatter};
use crate::exec::batch_limits::LimitBatches;
use crate::exec::gather::GatherUnions;
use crate::optimizer::build_sides::BuildSmallerSides;
use crate::optimizer::disjunctions::RevealDisjunctions;
use crate::optimizer::equivalences::ForgetEquivalences;
use crate::optimizer::filter_placement::PlaceFilters;
use crate::optimizer::functional_dependencies::ForgetDependencies;
use crate::optimizer::projection_placement::{PlaceProjections, PushProjections};
use crate::optimizer::semi_join_reduction::ReduceBySemiJoins;
use crate::optimizer::simplify::Simplify;
use crate::optimizer::sort_order::{KeepWrittenSorts, SortWhereOrderIsLost};

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
pub(crate) type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The analyzer. It needs no type coercion, because the compiler has cast everything.
pub(crate) fn analyzer() -> Analyzer {
    Analyzer::with_rules(vec![Arc::new(ResolveGroupingFunction)])
}

/// The rules for an optimised plan whose parameters have just been given values.
pub(crate) fn simplifier() -> Optimizer {
    Optimizer::with_rules(vec![
        Arc::new(Simplify),
        Arc::new(EliminateFilter::new()),
        Arc::new(EliminateLimit::new()),
    ])
}

/// The logical rules. None changes the order of joins.
pub(crate) fn logical() -> Vec<LogicalRule> {
    vec![
        Arc::new(Simplify),
        Arc::new(ForgetDependencies),
        Arc::new(EliminateDuplicatedExpr::new()),
        Arc::new(EliminateFilter::new()),
        Arc::new(EliminateLimit::new()),
        Arc::new(EliminateOuterJoin::new()),
        Arc::new(PushDownLimit::new()),
        Arc::new(PlaceFilters),
        Arc::new(RevealDisjunctions),
        Arc::new(SingleDistinctToGroupBy::new()),
        Arc::new(CommonSubexprEliminate::new()),
        Arc::new(ForgetDependencies),
        Arc::new(OptimizeProjections::new()),
    ]
}

/// The physical rules. Co-located operators are combined before DataFusion's rules run; other
/// operators move into fragments in [`placement`], once the exchanges are placed.
pub(crate) fn physical() -> Result<Vec<PhysicalRule>, Report> {
    let mut rules: Vec<PhysicalRule> =
        vec![Arc::new(ReduceBySemiJoins), Arc::new(BuildSmallerSides), Arc::new(Colocate)];
    rules.extend(PhysicalOptimizer::new().rules);
    let mut list: RuleList<PhysicalRule> = RuleList { rules, name_of: |rule| rule.name() };
    // It rewrites only joins with a constant row, and is not checked against PostgreSQL.
    list.remove("EliminateConstantJoin")?;
    // Filters are placed already, and none of our scans absorbs one.
    list.remove("FilterPushdown")?;
    list.remove("FilterPushdown(Post)")?;
    list.replace("EnsureRequirements", |rule| {
        vec![
            Arc::new(ForgetEquivalences),
            Arc::new(KeepWrittenSorts),
            rule,
            Arc::new(SortWhereOrderIsLost),
        ]
    })?;
    let [first, second] = list.positions("ProjectionPushdown")?;
    list.rules[first] = Arc::new(PushProjections);
    list.rules[second] = Arc::new(PlaceProjections);
    // It is among the rules of `placement`.
    list.remove("EnsureCooperative")?;
    // Projections have moved since its first run, and report other properties of their columns.
    list.rules.push(Arc::new(SortWhereOrderIsLost));
    Ok(list.rules)
}

/// The rules that follow DataFusion's check of orderings and distributions. They only move and
/// wrap operators: orderings still hold, though less may be known about them.
pub(crate) fn placement() -> Vec<PhysicalRule> {
    vec![
        Arc::new(PushIntoScatter),
        Arc::new(EnsureCooperative::new()),
        Arc::new(GatherUnions),
        Arc::new(AddCheckpoints),
        Arc::new(PassJoinKeys),
        Arc::new(LimitBatches),
    ]
}

/// A list of rules that is edited by name.
struct RuleList<R> {
    rules: Vec<R>,
    name_of: fn(&R) -> &str,
}

impl<R> RuleList<R> {
    /// The positions of the rules with this name; an error unless there are exactly `N`.
    fn positions<const N: usize>(&self, name: &str) -> Result<[usize; N], Report> {
        let found: Vec<usize> =
            (0..self.rules.len()).filter(|at| (self.name_of)(&self.rules[*at]) == name).collect();
        let count = found.len();
        found.try_into().map_err(|_| {
            Report::internal(format!(
                "DataFusion has {count} optimizer rules named \"{name}\", expected {N}"
            ))
        })
    }

    /// Replaces the only rule with this name by the rules that `with` returns for it.
    fn replace(&mut self, name: &str, with: impl FnOnce(R) -> Vec<R>) -> Result<(), Report> {
        let [at] = self.positions(name)?;
        let replacement = with(self.rules.remove(at));
        self.rules.splice(at..at, replacement);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<(), Report> {
        self.replace(name, |_| Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::RuleList;

    #[test]
    fn replacing_needs_exactly_one_rule_of_the_name() {
        let mut list: RuleList<&'static str> =
            RuleList { rules: vec!["a", "b", "a"], name_of: |rule| rule };
        list.replace("b", |rule| vec!["before", rule, "after"]).unwrap();
        assert_eq!(
            list.remove("c").unwrap_err().message,
            "DataFusion has 0 optimizer rules named \"c\", expected 1"
        );
        assert_eq!(
            list.remove("a").unwrap_err().message,
            "DataFusion has 2 optimizer rules named \"a\", expected 1"
        );
        assert_eq!(list.rules, ["a", "before", "b", "after", "a"]);
    }
}
