//! From the logical form to steps, and the estimate of their cost.
//!
//! A relation is asked for an order and for a number of rows ([`Requirements`]), and answers how
//! many of the order's keys its rows have. Whoever needs more adds a sort.
//!
//! | module | subject |
//! | --- | --- |
//! | `entries`, `search`, `joins` | a block: the ways to read each item, their order, and its steps |
//! | `reads` | the steps that read a table or a system relation |
//! | `batch` | the subtrees that the batch executor runs |
//! | `groups` | sorts, aggregates and windows |
//! | `unions` | UNION ALL, tables with children, and recursion |
//! | `shared` | the reads of queries that run once |
//! | `limits` | limits, and how they stop their input |
//! | `expressions` | the steps for the subqueries and the awaited calls of an expression |
//! | `liveness` | takes away what nobody uses |

mod batch;
mod entries;
mod expressions;
mod groups;
mod joins;
mod limits;
mod liveness;
mod reads;
mod search;
mod shared;
mod unions;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use ::batch::errors::raise;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::error::Result;
use logical::LogicalQuery;
use logical::relation::{Query, Relation, with_stack};
use logical::slots::{Slot, SlotSet, Slots, column, slot_of};
use schema::settings::planning::{Executor, VectorSearch};

use crate::access::estimate::Estimator;
use crate::access::paths::Requirements;
use crate::cost::{self, Estimate};
use crate::expression::{Expression, Kind};
use crate::listed::ListedColumn;
use crate::normalize::{Purpose, normalize};
use crate::steps::{
    Apply, Branch, Limit, Pipeline, Read, RowPlan, Stage, Step, StoredColumns, has_call,
};
use crate::symbols::Symbols;

/// The rows of something of which nothing is known but that they are few.
const FEW_ROWS: f64 = 10.0;
/// The share of rows for which a condition holds of which nothing is known.
const UNKNOWN_SHARE: f64 = 0.5;
/// Planning ends after so many stages, those of rejected alternatives included.
const STAGES_MAX: usize = 1_000_000;

/// How a statement is planned, besides its query.
#[derive(Clone, Debug)]
pub struct Options {
    /// The types of the result's columns, if it may be given as stored rows.
    pub shown: Option<Vec<SqlType>>,
    pub uses_indexes: bool,
    /// Whether rows may be made of index entries alone.
    pub uses_entries: bool,
    /// Whether the search counts on hash joins when it chooses the order and the access paths.
    pub uses_hash_joins: bool,
    /// Whether the batch executor's joins may run in another order than they were written.
    pub reorders_joins: bool,
    pub executor: Executor,
    pub vectors: VectorSearch,
    /// Whether the caller writes the rows. A volatile function sees those that came before its own.
    pub feeds_writes: bool,
    /// Whether a statement runs it many times, as for each row that it writes. Its uncorrelated
    /// subqueries still run once.
    pub is_repeated: bool,
}

struct Planner<'a> {
    estimator: &'a Estimator<'a>,
    symbols: &'a Symbols,
    /// Those of the symbols, and those for intermediate values.
    slots: Cow<'a, Slots>,
    options: &'a Options,
    stages: usize,
    /// The relations that were built for the batch executor.
    built: usize,
    /// The reads of vector indexes. A relation with one stays with the row executor: the read was
    /// compared with a scan already.
    searches: usize,
    /// The queries that run once however often they are used, by the slot that names them.
    shared: BTreeMap<Slot, (Arc<Branch>, Estimate)>,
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
}

impl PipelineBuilder {
    fn new(available: SlotSet, is_single: bool) -> Self {
        Self {
            stages: Vec::new(),
            available,
            estimate: Estimate::UNIT,
            is_single,
            stops_early: false,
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

    /// Adds a cost for each row.
    fn charge_rows(&mut self, cost: f64) {
        self.estimate.cost += self.estimate.rows * cost;
    }
}

/// The cheapest row plan of a statement.
pub(crate) fn plan<'a>(
    bound: &LogicalQuery,
    estimator: &'a Estimator<'a>,
    options: &Options,
) -> Result<(RowPlan, Estimate)> {
    let Options { feeds_writes, is_repeated, .. } = *options;
    let purpose = Purpose { feeds_writes, is_repeated, inlines: true };
    let (query, symbols) = normalize(bound, estimator, purpose)?;
    let has_choice = symbols.has_inlined && options.executor != Executor::Batch;
    let inlined = plan_normalized(bound, (query, symbols), estimator, options)?;
    if !has_choice {
        return Ok(inlined);
    }
    let normalized = normalize(bound, estimator, Purpose { inlines: false, ..purpose })?;
    let shared = plan_normalized(bound, normalized, estimator, options)?;
    Ok(if inlined.1.total() < shared.1.total() { inlined } else { shared })
}

fn plan_normalized<'a>(
    bound: &LogicalQuery,
    (query, symbols): (Query, Symbols),
    estimator: &'a Estimator<'a>,
    options: &Options,
) -> Result<(RowPlan, Estimate)> {
    let mut planner = Planner {
        estimator,
        symbols: &symbols,
        slots: Cow::Borrowed(&symbols.slots),
        options,
        stages: 0,
        built: 0,
        searches: 0,
        shared: BTreeMap::new(),
    };
    let (mut root, mut estimate) = planner.root(query)?;
    estimate.once += planner.cost_of_shared();
    liveness::prune_branch(&mut root, options);

    let Planner { slots, stages, .. } = planner;
    let plan = RowPlan {
        stored: stored_columns(&root, options),
        root,
        schema: Arc::clone(bound.schema()),
        has_barriers: symbols.has_barriers,
        is_paced: symbols.is_paced,
        slots: if let Cow::Owned(slots) = slots { slots } else { symbols.slots },
        stages,
    };
    Ok((plan, estimate))
}

/// The only read of a plan that has nothing else but a limit.
pub(crate) fn only_read(body: &[Stage]) -> Option<(&Stage, &Read, Option<&Limit>)> {
    match body {
        [stage @ Stage { step: Step::Read(read), .. }] => Some((stage, read, None)),
        [Stage { step: Step::Limit(limit), .. }] if limit.exact.is_none() => {
            match only_read(&limit.body)? {
                (stage, read, None) => Some((stage, read, Some(limit))),
                _ => None,
            }
        }
        _ => None,
    }
}

fn stored_columns(root: &Branch, options: &Options) -> Option<Arc<StoredColumns>> {
    let (_, read, _) = only_read(&root.body).filter(|(_, read, _)| read.covered.is_none())?;
    let position = |(output, ty): (&Expression, &SqlType)| {
        let Kind::Slot(slot) = output.kind else { return None };
        read.item
            .positions
            .get(slot.checked_sub(read.item.first)?)
            .copied()
            .filter(|position| read.row_types[*position] == *ty)
    };
    let shown = options.shown.as_ref().filter(|shown| shown.len() == root.outputs.len())?;
    let outputs = root.outputs.iter().zip(shown).map(position).collect::<Option<_>>()?;
    let (types, missing) = (read.row_types[..].into(), Arc::clone(&read.missing));
    Some(Arc::new(StoredColumns { types, missing, outputs }))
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

            line.is_single &= body.is_single;
            return line.available.extend(gives);
        }
        // A body may gather the rows of all its seeds before it gives any.
        if self.symbols.is_paced && !line.is_single && has_call(&body.stages) {
            self.push(line, Step::OneByOne);
        }
        line.estimate.add_for_each_row(body.estimate);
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

    /// The batch executor may also compute the statement's outputs, beside the data.
    fn root(&mut self, query: Query) -> Result<(Branch, Estimate)> {
        let (mut line, mut computed) = (PipelineBuilder::alone(), Vec::new());
        self.relation(&query.relation, &mut line, Requirements::default())?;
        let outputs = self.values(&mut line, &query.outputs)?;
        let Query { relation, outputs: mut rest } = query;
        if self.is_worth_batches(&line) && self.searches == 0 {
            for output in &mut rest {
                let is_computed = output.any_column_refs()
                    && (slot_of(output).is_none() || self.symbols.has_correlated_subquery(output));
                if is_computed && self.suits_batches(output, false) {
                    let slot = self.new_slot(output)?;
                    computed.push((slot, std::mem::replace(output, column(slot))));
                }
            }
        }
        if !computed.is_empty() {
            let whole = Relation::Compute { input: Box::new(relation), values: computed };
            let mut other = PipelineBuilder::alone();
            if self.try_subtree(&whole, &mut other)? {
                let outputs = self.values(&mut other, &rest)?;
                if self.prefers_batches(other.estimate.total(), &line) {
                    return Ok((Branch { body: other.stages, outputs }, other.estimate));
                }
            }
        }
        Ok((Branch { body: line.stages, outputs }, line.estimate))
    }

    fn planned_once(
        &mut self,
        name: Slot,
        plan: impl FnOnce(&mut Self) -> Result<(Branch, Estimate)>,
    ) -> Result<(Arc<Branch>, Estimate)> {
        if !self.shared.contains_key(&name) {
            let (mut branch, estimate) = plan(self)?;
            liveness::prune_branch(&mut branch, self.options);
            self.shared.insert(name, (Arc::new(branch), estimate));
        }
        Ok(self.shared[&name].clone())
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
        if self.stages > STAGES_MAX {
            return Err(raise(Report::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "statement is too complex to plan",
            )));
        }
        let start = line.is_single.then(|| line.within());
        let searches = self.searches;
        let sorted = with_stack(|| self.by_rows(relation, line, wanted))?;
        let Some(mut other) =
            start.filter(|_| self.is_worth_batches(line) && self.searches == searches)
        else {
            return Ok(sorted);
        };
        if !self.try_subtree(relation, &mut other)? {
            return Ok(sorted);
        }
        let kept = if matches!(relation, Relation::Sort { .. }) { sorted } else { 0 };
        let sorting = if kept < sorted { cost::sort(other.estimate.rows) } else { 0.0 };
        if !self.prefers_batches(other.estimate.total() + sorting, line) {
            return Ok(sorted);
        }
        *line = PipelineBuilder { is_single: line.is_single, ..other };
        Ok(kept)
    }

    /// The same with the row executor for its last operator.
    fn by_rows(
        &mut self,
        relation: &Relation,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        match relation {
            Relation::Join(block) => self.block(block, line, wanted),
            Relation::Barrier { input } => self.relation(input, line, wanted),
            Relation::Compute { input, values } => {
                let sorted = self.relation(input, line, wanted)?;
                self.pace(line, values.iter().map(|(_, value)| value), wanted.through(&[], sorted));
                self.compute(line, values).map(|()| sorted)
            }
            Relation::Filter { input, condition } => {
                let sorted = self.relation(input, line, wanted.times(1.0 / UNKNOWN_SHARE))?;
                self.pace(line, [condition.as_ref()], wanted.through(&[], sorted));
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
            Relation::Aggregate { input, keys, calls } => {
                self.aggregate(input, (keys, calls), line, wanted)
            }
            Relation::Window { input, partition, order, calls } => {
                self.window(input, (partition, order, calls), line, wanted)
            }
            Relation::Union { branches, slots, .. } => self.union(branches, slots, line, wanted),
            Relation::Tree { item, conditions } => self.tree(item, conditions, line, wanted),
            leaf => self.leaf(leaf, line).map(|()| 0),
        }
    }

    /// A relation that knows no order, and passes no requirement on.
    fn leaf(&mut self, relation: &Relation, line: &mut PipelineBuilder) -> Result<()> {
        match relation {
            Relation::Materialized { rows, slots } => self.materialized(rows, slots, line)?,
            Relation::Shared { rows, slots } => self.shared_scan(rows.id, slots, line)?,
            Relation::Recursion { start, step, slots, lists, is_distinct } => {
                self.recursion([start, step], (slots, lists.as_deref()), *is_distinct, line)?
            }
            Relation::Values { rows, slots } => {
                let cells = self.cells(line, rows)?;
                let columns = ListedColumn::all_of(&cells, slots.len());
                let step = Step::Values { rows: cells, columns, slots: slots.clone() };

                self.push_source(line, step, rows.len() as f64, slots.iter().copied());
            }
            Relation::Given { name, slots } => {
                let step = Step::Given { name: name.clone(), slots: slots.clone() };
                self.push_source(line, step, FEW_ROWS, slots.iter().copied());
            }
            _ => self.subtree(relation, line)?,
        }
        Ok(())
    }
}
