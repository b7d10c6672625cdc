//! A hash join holds its left input in memory, and the binder leaves tables as they were written. This rule exchanges the inputs where the right one is
//! much the smaller.
//!
//! It knows how many rows tables have, and guesses the rest: a filter keeps a quarter, and a join follows a foreign key.

use std::sync::Arc;

use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;

use crate::distributed::scatter::ScatterExec;
use crate::exec::scan::ScanExec;
use crate::table_sizes::TableSizes;

/// Fewer rows are held whatever the other side has.
const SMALL_ROWS: u64 = 10_000;
const FILTERED_TO_ONE_IN: u64 = 4;
/// The guesses must differ so many times.
const CLEARLY: u64 = 2;

/// See the module.
#[derive(Debug)]
pub(crate) struct BuildSmallerSides(pub(crate) Arc<TableSizes>);

/// The rows of an operator, and what they would be without any filter.
#[derive(Clone, Copy)]
struct Guess {
    rows: u64,
    unfiltered: u64,
}

impl Guess {
    /// Those of its rows that have a partner in what is left of a table.
    fn matching(self, parent: Self) -> Self {
        Self { rows: self.rows / (parent.unfiltered / parent.rows.max(1)).max(1), ..self }
    }
}

impl BuildSmallerSides {
    fn guess(&self, plan: &Arc<dyn ExecutionPlan>) -> Option<Guess> {
        let input = if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
            self.guess(scatter.fragment())?
        } else if let Some(scan) = plan.downcast_ref::<ScanExec>() {
            self.0.known(scan.spec().storage).map(|rows| Guess { rows, unfiltered: rows })?
        } else if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            let (left, right) = (self.guess(join.left())?, self.guess(join.right())?);
            match join.join_type() {
                JoinType::Inner if left.unfiltered >= right.unfiltered => left.matching(right),
                JoinType::Inner | JoinType::RightSemi => right.matching(left),
                JoinType::LeftSemi => left.matching(right),
                JoinType::LeftAnti | JoinType::LeftMark => left,
                JoinType::RightAnti | JoinType::RightMark => right,
                JoinType::Left | JoinType::Right | JoinType::Full => std::cmp::max_by_key(left, right, |side| side.rows),
            }
        } else {
            let [input] = *plan.children() else { return None };
            self.guess(input)?
        };
        let rows = match plan.downcast_ref::<AggregateExec>() {
            Some(aggregate) if aggregate.group_expr().is_empty() => 1,
            Some(_) => input.rows / 2,
            None if plan.is::<FilterExec>() => input.rows / FILTERED_TO_ONE_IN,
            None => input.rows,
        };
        Some(Guess { rows: plan.fetch().map_or(rows, |fetch| rows.min(fetch as u64)), ..input })
    }
}

impl PhysicalOptimizerRule for BuildSmallerSides {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let chosen = plan.transform_up(|node| {
            let may_swap = |join: &&HashJoinExec| !join.null_aware && join.join_type().supports_swap();
            let Some(join) = node.downcast_ref::<HashJoinExec>().filter(may_swap) else { return Ok(Transformed::no(node)) };
            let left = self.guess(join.left()).filter(|left| left.rows >= SMALL_ROWS);
            if left.is_some_and(|left| self.guess(join.right()).is_some_and(|right| right.rows.saturating_mul(CLEARLY) < left.rows)) {
                return join.swap_inputs(*join.partition_mode()).map(Transformed::yes);
            }
            Ok(Transformed::no(node))
        });
        Ok(chosen?.data)
    }

    fn name(&self) -> &'static str {
        "build_smaller_sides"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
