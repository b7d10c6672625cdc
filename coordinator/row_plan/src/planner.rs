//! From the logical form to steps, and the estimate of their cost.
//!
//! A relation is asked for an order and for a number of rows ([`Requirements`]), and answers how
//! many of the order's keys its rows have. Whoever needs more adds a sort.
//!
//! | module | subject |
//! | --- | --- |
//! | `entries`, `search`, `joins` | a block: the ways to read each item, their order, and its steps |
//! | `reads` | the steps that read a table or a system relation, or run the batch executor |
//! | `groups` | sorts, aggregates and windows |
//! | `unions` | UNION ALL, tables with children, and recursion |
//! | `limits` | limits, and how they stop their input |
//! | `expressions` | the steps for the subqueries and the awaited calls of an expression |
//! | `liveness` | takes away what nobody uses |

mod entries;
mod expressions;
mod groups;
mod joins;
mod limits;
mod liveness;
mod reads;
mod search;
mod unions;

use std::borrow::Cow;
use std::sync::Arc;

use arrow::datatypes::Schema;
use common::types::SqlType;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;

use crate::access::estimate::Estimator;
use crate::access::paths::Requirements;
use crate::cost::{self, Estimate};
use crate::expression::{Expression, Kind};
use crate::lower::lower;
use crate::relation::{Query, Relation, Symbols};
use crate::slots::{Slot, SlotSet, Slots, not_covered};
use crate::steps::{Apply, Branch, Limit, Pipeline, Read, RowPlan, Stage, Step};

/// The rows of something of which nothing is known but that they are few.
const FEW_ROWS: f64 = 10.0;
/// The share of rows for which a condition holds of which nothing is known.
const UNKNOWN_SHARE: f64 = 0.5;
/// The rows of a subtree that only the batch executor can run.
const SUBTREE_ROWS: f64 = 20_000.0;
/// Planning ends after so many stages, those of rejected alternatives included.
const STAGES_MAX: usize = 50_000;

/// How a statement is planned, besides its bound plan.
#[derive(Clone, Debug)]
pub struct Options {
    /// The types of the result's columns, if it may be given as stored rows.
    pub shown: Option<Vec<SqlType>>,
    pub uses_indexes: bool,
    /// Whether rows may be made of index entries alone.
    pub uses_entries: bool,
    pub uses_hash_joins: bool,
    /// Whether the batch executor gets what it runs at a lower cost.
    pub uses_batches: bool,
}

struct Planner<'a> {
    estimator: &'a Estimator<'a>,
    symbols: &'a Symbols,
    /// Those of the symbols, and those for intermediate values.
    slots: Cow<'a, Slots>,
    options: &'a Options,
    stages: usize,
}

/// A pipeline that is being made.
struct PipelineBuilder {
    stages: Pipeline,
    available: SlotSet,
    estimate: Estimate,
    /// In the whole execution, no more than one row comes this far.
    is_single: bool,
    /// Its source can stop before its last row.
    stops_early: bool,
    /// The batch executor cannot make a join of it, and would plan it again for each seed.
    resists_batches: bool,
}

impl PipelineBuilder {
    fn new(available: SlotSet, is_single: bool) -> Self {
        Self {
            stages: Vec::new(),
            available,
            estimate: Estimate::UNIT,
            is_single,
            stops_early: false,
            resists_batches: false,
        }
    }

    /// One that needs nothing, and runs once.
    fn alone() -> Self {
        Self::new(SlotSet::new(), true)
    }

    /// One whose seeds are the rows of this.
    fn within(&self) -> Self {
        Self::new(self.available.clone(), self.is_single)
    }

    /// Adds the cost of a body that runs for each row.
    fn charge_body(&mut self, body: &Self) {
        self.estimate.add_for_each_row(body.estimate);
        self.resists_batches |= body.resists_batches;
        if body.resists_batches && !body.available.is_disjoint(&self.available) {
            self.estimate.batch += self.estimate.rows * (cost::BATCH_SETUP + body.estimate.total());
        }
    }

    /// Adds a cost for each row that both executors have.
    fn charge_rows(&mut self, cost: f64) {
        self.estimate.cost += self.estimate.rows * cost;
        self.estimate.batch += self.estimate.rows * cost;
    }
}

/// The cheapest row plan of a statement.
pub(crate) fn plan<'a>(
    bound: &LogicalPlan,
    estimator: &'a Estimator<'a>,
    options: &Options,
) -> Result<(RowPlan, Estimate)> {
    let (query, symbols) = lower(bound, estimator)?;
    let mut planner = Planner {
        estimator,
        symbols: &symbols,
        slots: Cow::Borrowed(&symbols.slots),
        options,
        stages: 0,
    };
    let mut line = PipelineBuilder::alone();
    let mut root = planner.branch(&query, &mut line, Requirements::default())?;
    liveness::prune_branch(&mut root, options);
    let fields =
        bound.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
    let Planner { slots, stages, .. } = planner;
    let plan = RowPlan {
        stored: stored_positions(&root, options),
        root,
        schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())),
        has_barriers: symbols.has_barriers,
        slots: if let Cow::Owned(slots) = slots { slots } else { symbols.slots },
        stages,
    };
    Ok((plan, line.estimate))
}

/// The only read of a plan that has nothing else but a limit.
pub(crate) fn only_read(body: &[Stage]) -> Option<(&Stage, &Read, Option<&Limit>)> {
    match body {
        [stage @ Stage { step: Step::Read(read), .. }] => Some((stage, read, None)),
        [Stage { step: Step::Limit(limit), .. }] => match only_read(&limit.body)? {
            (stage, read, None) => Some((stage, read, Some(limit))),
            _ => None,
        },
        _ => None,
    }
}

fn stored_positions(root: &Branch, options: &Options) -> Option<Arc<[usize]>> {
    let (_, read, _) = only_read(&root.body).filter(|(_, read, _)| read.covered.is_none())?;
    let position = |(output, ty): (&Expression, &SqlType)| {
        let Kind::Slot(slot) = output.kind else { return None };
        read.item
            .positions
            .get(slot.checked_sub(read.item.first)?)
            .copied()
            .filter(|position| read.row_types[*position] == *ty)
    };
    root.outputs
        .iter()
        .zip(options.shown.as_ref().filter(|shown| shown.len() == root.outputs.len())?)
        .map(position)
        .collect()
}

impl Planner<'_> {
    /// Adds a step, whose rows the pipeline's estimate has already.
    fn push(&mut self, line: &mut PipelineBuilder, step: Step) {
        let rows = line.estimate.rows;
        line.estimate.cost += rows * cost::STEP_ROW;
        line.stages.push(Stage { step, live: Vec::new(), number: self.stages, rows });
        self.stages += 1;
    }

    /// Adds a step that gives each row so many others, with these slots.
    fn push_source(
        &mut self,
        line: &mut PipelineBuilder,
        step: Step,
        rows: f64,
        slots: impl IntoIterator<Item = Slot>,
    ) {
        line.estimate.rows *= rows;
        line.is_single = false;
        line.available.extend(slots);
        self.push(line, step);
    }

    /// Joins each row with those of a body whose seed it is.
    fn apply(
        &mut self,
        line: &mut PipelineBuilder,
        body: PipelineBuilder,
        gives: &SlotSet,
        is_left: bool,
    ) {
        line.stops_early |= body.stops_early;
        if line.stages.is_empty() && !is_left {
            (line.stages, line.estimate) = (body.stages, body.estimate);
            line.resists_batches |= body.resists_batches;
            line.is_single &= body.is_single;
            return line.available.extend(gives);
        }
        line.charge_body(&body);
        let (rows, is_single) =
            (body.estimate.rows.max(f64::from(is_left)), line.is_single && body.is_single);
        let apply = Apply {
            is_left,
            body: body.stages,
            uses: Vec::new(),
            gives: gives.iter().copied().collect(),
        };
        self.push_source(line, Step::Apply(Box::new(apply)), rows, gives.iter().copied());
        line.is_single = is_single;
    }

    /// Takes the stages of the pipeline.
    fn branch(
        &mut self,
        query: &Query,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<Branch> {
        self.in_order(&query.relation, line, wanted)?;
        Ok(Branch {
            outputs: self.values(line, &query.outputs)?,
            body: std::mem::take(&mut line.stages),
        })
    }

    /// Fills a pipeline that is empty, and returns how many keys of the wanted order its rows have.
    fn relation(
        &mut self,
        relation: &Relation,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        common::interrupt::check();
        if self.stages > STAGES_MAX {
            return not_covered("so large a plan");
        }
        match relation {
            Relation::Join(block) => self.block(block, line, wanted),
            Relation::Barrier { input } => self.relation(input, line, wanted),
            Relation::Compute { input, values } => {
                let sorted = self.relation(input, line, wanted)?;
                self.pace(line, values.iter().map(|(_, value)| value), wanted);
                self.compute(line, values).map(|()| sorted)
            }
            Relation::Filter { input, condition } => {
                let sorted = self.relation(input, line, wanted.times(1.0 / UNKNOWN_SHARE))?;
                self.pace(line, [condition], wanted);
                self.filter(line, condition, UNKNOWN_SHARE).map(|()| sorted)
            }
            Relation::Sort { input, keys } => {
                let sorted = wanted.met_by(keys);
                self.in_order(input, line, wanted.through(keys, sorted)).map(|()| sorted)
            }
            Relation::Limit { input, skip, fetch } => {
                self.limit(input, [skip, fetch], line, wanted).map(|()| 0)
            }
            Relation::While { input, condition, count } => {
                self.take_while(input, (condition, count), line, wanted)
            }
            Relation::Aggregate { input, keys, calls, subtree } => {
                let mut alone = line.within();
                let sorted = self.aggregate(input, (keys, calls), line, wanted)?;
                let is_cheaper = self.options.uses_batches
                    && alone.is_single
                    && line.estimate.is_cheaper_in_batches();
                let Some(plan) = subtree.as_ref().filter(|_| is_cheaper) else { return Ok(sorted) };
                let slots: Vec<Slot> =
                    keys.iter().map(|key| key.0).chain(calls.iter().map(|call| call.0)).collect();
                self.subtree(&mut alone, plan, &slots, line.estimate);
                *line = alone;
                Ok(0)
            }
            Relation::Window { input, partition, order, calls } => {
                self.window(input, (partition, order, calls), line, wanted)
            }
            Relation::Union { branches, slots } => self.union(branches, slots, line, wanted),
            Relation::Tree { item, conditions } => self.tree(item, conditions, line, wanted),
            leaf => self.leaf(leaf, line).map(|()| 0),
        }
    }

    /// A relation that knows no order, and passes no requirement on.
    fn leaf(&mut self, relation: &Relation, line: &mut PipelineBuilder) -> Result<()> {
        match relation {
            Relation::Materialized { query, slots } => self.materialized(query, slots, line)?,
            Relation::Recursion { start, step, slots, is_distinct } => {
                self.recursion([start, step], slots, *is_distinct, line)?
            }
            Relation::Values { rows, slots } => {
                let step = Step::Values { rows: self.cells(line, rows)?, slots: slots.clone() };
                line.estimate.batch += rows.len() as f64 * cost::SUBQUERY;
                self.push_source(line, step, rows.len() as f64, slots.iter().copied());
            }
            Relation::Given { name, slots } => {
                let step = Step::Given { name: name.clone(), slots: slots.clone() };
                self.push_source(line, step, FEW_ROWS, slots.iter().copied());
            }
            Relation::Batch { plan, slots } => {
                let estimate = Estimate {
                    rows: SUBTREE_ROWS,
                    batch: SUBTREE_ROWS * cost::BATCH_ROW,
                    ..Estimate::UNIT
                };
                self.subtree(line, plan, slots, estimate);
            }
            _ => return not_covered("this relation"),
        }
        Ok(())
    }
}
