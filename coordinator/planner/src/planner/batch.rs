//! Subtrees for the batch executor. A relation that runs once and is costly by rows is also built
//! as a plan of DataFusion's operators, and the cheaper of the two is kept.
//!
//! Such a plan has its scans and its join order fixed, and no subquery. The values that depend on
//! none of its rows are computed before it starts, and become its parameters. Whatever has effects
//! or must be awaited stays with the row executor.
//!
//! | module | subject |
//! | --- | --- |
//! | `builder` | slots as columns and parameters; filters and projections |
//! | `scans`, `operators` | tables; aggregates, sorts, windows and unions |
//! | `decorrelation` | subqueries and outer joins as inputs of a join |
//! | `joins`, `order` | a block's joins, and their order |

mod builder;
mod decorrelation;
mod joins;
mod operators;
mod order;
mod scans;

use std::sync::OnceLock;

use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::Expr;
use logical::relation::Relation;
use logical::slots::column;
use schema::settings::planning::Executor;

use self::builder::Builder;
use super::{PipelineBuilder, Planner, UNKNOWN_SHARE};
use crate::cost;
use crate::steps::{BatchRead, Step};

/// A relation is built again for each one above it. After so many, no more are compared.
const BUILT_MAX: usize = 20_000;
/// The batch executor wins a close comparison, because a low estimate harms it less.
const TOLERANCE: f64 = 1.05;

impl Planner<'_> {
    /// Whether the batch executor might beat a pipeline that runs once.
    pub(super) fn is_worth_batches(&self, by_rows: &PipelineBuilder) -> bool {
        self.built < BUILT_MAX
            && match self.options.executor {
                Executor::Row => false,
                Executor::Auto => by_rows.estimate.total() > cost::BATCH_SETUP + cost::BATCH_SCAN,
                Executor::Batch => !by_rows.stages.is_empty(),
            }
    }

    pub(super) fn prefers_batches(&self, cost: f64, by_rows: &PipelineBuilder) -> bool {
        self.options.executor == Executor::Batch || cost <= TOLERANCE * by_rows.estimate.total()
    }

    /// [`Self::subtree`], or `false` if only the row executor can run the relation.
    pub(super) fn try_subtree(
        &mut self,
        relation: &Relation,
        line: &mut PipelineBuilder,
    ) -> Result<bool> {
        match self.subtree(relation, line) {
            Err(DataFusionError::NotImplemented(_)) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Adds the step for a relation, and filters for the conditions that it has to leave out.
    pub(super) fn subtree(
        &mut self,
        relation: &Relation,
        line: &mut PipelineBuilder,
    ) -> Result<()> {
        let (estimator, mut rest) = (self.estimator, Vec::new());
        let mut builder = Builder::new(self, &line.available);
        let subtree = estimator.without_assumptions(|| match relation {
            Relation::Join(block) => builder.block(block, Some(&mut rest)),
            other => builder.relation(other),
        })?;
        let columns =
            subtree.slots.iter().map(|slot| (*slot, Expr::Column(builder.column(*slot)))).collect();
        let uses: Vec<_> = builder.parameters.into_iter().collect();
        uses.iter().try_for_each(|slot| self.slot(line, &column(*slot)).map(drop))?;
        line.estimate.cost += line.estimate.rows
            * (cost::BATCH_SETUP + subtree.cost + subtree.size.rows * cost::BATCH_OUTPUT_ROW);
        line.stops_early = true;
        let read = BatchRead { plan: subtree.plan, columns, uses, optimised: OnceLock::new() };
        self.push_source(line, Step::Batch(Box::new(read)), subtree.size.rows, subtree.slots);
        rest.iter().try_for_each(|condition| self.filter(line, condition, UNKNOWN_SHARE))
    }
}
