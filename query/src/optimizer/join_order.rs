//! The order of joins of large tables.
//!
//! Inner, semi and anti joins that stand on each other form a [`region`]. For each set of its
//! inputs, the cheapest way to join them is found from those of its subsets. The cost is the rows
//! that are held, probed, made and moved between streams.

mod region;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

use self::region::{Inputs, Region};
use crate::statistics::PlanStatistics;
use crate::statistics::estimates::{Estimate, Estimator, UNKNOWN_SHARE};

type Plan = Arc<dyn ExecutionPlan>;

/// What a row costs, against one that is probed.
const HELD: f64 = 3.0;
const MADE: f64 = 2.0;
const MOVED: f64 = 2.0;
/// An input that goes to all streams of the other counts as moved so many times.
const COPIES: f64 = 4.0;

/// See the module.
#[derive(Debug)]
pub(crate) struct OrderJoins;

impl PhysicalOptimizerRule for OrderJoins {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let plan_statistics = PlanStatistics::of(config)?;
        if plan_statistics.is_large && plan_statistics.joins.reorders {
            ordered(plan, &mut Estimator::new(plan_statistics))
        } else {
            Ok(plan)
        }
    }

    fn name(&self) -> &'static str {
        "order_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn ordered(plan: Plan, estimator: &mut Estimator<'_>) -> Result<Plan> {
    if let Some(mut region) = Region::of(&plan)?
        && let Some(estimates) =
            region.inputs.iter().map(|input| estimator.of(&input.plan)).collect::<Option<Vec<_>>>()
        && let best = (Search { region: &region, estimates }).best()?
        && best.last().is_some_and(Option::is_some)
    {
        for input in &mut region.inputs {
            input.plan = ordered(Arc::clone(&input.plan), estimator)?;
        }
        return region.plan(&plan.schema(), &|inputs| {
            best[inputs].map_or(inputs, |candidate| candidate.left)
        });
    }
    Ok(plan.map_children(|child| ordered(child, estimator).map(Transformed::yes))?.data)
}

/// How a set of inputs is joined.
#[derive(Clone, Copy)]
struct JoinPlan {
    /// The inputs on the left side of the last join.
    left: Inputs,
    rows: f64,
    cost: f64,
    /// The input in whose streams the rows are.
    home: Option<usize>,
}

struct Search<'a> {
    region: &'a Region,
    estimates: Vec<Estimate>,
}

impl Search<'_> {
    /// For each set of inputs, if it can be joined without a cross product.
    fn best(&self) -> Result<Vec<Option<JoinPlan>>> {
        let (shares, mut best) =
            (self.shares()?, vec![None::<JoinPlan>; 1 << self.estimates.len()]);
        for inputs in 1..best.len() {
            let rows: f64 = shares
                .iter()
                .filter(|(needed, _)| needed & !inputs == 0)
                .map(|(_, share)| share)
                .product();
            if inputs.is_power_of_two() {
                let at = inputs.ilog2() as usize;
                best[inputs] = Some(JoinPlan {
                    left: inputs,
                    rows: self.estimates[at].rows,
                    cost: 0.0,
                    home: Some(at),
                });
                continue;
            }
            let lefts = std::iter::successors(Some((inputs - 1) & inputs), |left| {
                Some((left - 1) & inputs).filter(|left| *left > 0)
            });
            let candidate = |left: Inputs| {
                let sides = best[left]
                    .zip(best[inputs ^ left])
                    .filter(|_| self.region.may_join(left, inputs ^ left))?;
                Some(self.joined((left, inputs ^ left), sides, rows))
            };
            best[inputs] =
                lefts.filter_map(candidate).min_by(|one, other| one.cost.total_cmp(&other.cost));
        }
        Ok(best)
    }

    /// The factors of the rows of a set of inputs, each with the inputs that the set must have for
    /// it.
    fn shares(&self) -> Result<Vec<(Inputs, f64)>> {
        let mut shares: Vec<_> =
            self.region.conditions.iter().map(|(inputs, _)| (*inputs, UNKNOWN_SHARE)).collect();
        for (at, (input, estimate)) in self.region.inputs.iter().zip(&self.estimates).enumerate() {
            shares.extend(input.semi.is_none().then_some((1 << at, estimate.rows.max(1.0))));
            for (before, other) in self.estimates[..at].iter().enumerate() {
                let on = self.region.keys_between(before, at)?;
                let share = match input.semi {
                    _ if on.is_empty() => continue,
                    None => other.share_of_pairs(estimate, &on),
                    Some(semi) => other.share_kept(estimate, &on, semi.is_anti),
                };
                shares.push((1 << before | 1 << at, share));
            }
        }
        Ok(shares)
    }

    fn joined(
        &self,
        (left, right): (Inputs, Inputs),
        sides: (JoinPlan, JoinPlan),
        rows: f64,
    ) -> JoinPlan {
        let (held, probed) = if sides.0.rows <= sides.1.rows { sides } else { (sides.1, sides.0) };
        let is_colocated = sides
            .0
            .home
            .zip(sides.1.home)
            .is_some_and(|(one, other)| self.are_colocated(one, other));
        let (moved, home) = match held.rows * COPIES <= probed.rows {
            _ if is_colocated => (0.0, sides.0.home),
            true => (held.rows * COPIES, probed.home),
            false => (held.rows + probed.rows, None),
        };
        let cost =
            held.cost + probed.cost + HELD * held.rows + probed.rows + MADE * rows + MOVED * moved;
        let is_turned = sides.0.rows > sides.1.rows && self.region.semi(right).is_none();
        JoinPlan { left: if is_turned { right } else { left }, rows, cost, home }
    }

    fn are_colocated(&self, one: usize, other: usize) -> bool {
        let layouts =
            self.estimates[one].layout.as_ref().zip(self.estimates[other].layout.as_ref());
        layouts.is_some_and(|(own, theirs)| {
            self.region.keys_between(one, other).is_ok_and(|on| own.is_joined_with(theirs, &on))
        })
    }
}
