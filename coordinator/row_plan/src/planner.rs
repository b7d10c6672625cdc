//! From the logical form to steps. `joins` orders the items of a block, `reads` makes the step of
//! an access, and `liveness` takes away what nobody uses.

mod joins;
mod liveness;
mod reads;

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use catalog::state::CatalogState;
use common::ids::RelationId;
use common::types::SqlType;
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, SortExpr};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::{PhysicalExpr, expressions};

use crate::access::paths::{Requirements, Sorted};
use crate::expression::{Expression, Kind};
use crate::lower::lower;
use crate::relation::{Query, Relation, Symbols};
use crate::slots::{Slot, SlotSet, slots_in};
use crate::steps::{
    Apply, ApplyKind, Branch, Call, Limit, Pipeline, Read, Recursion, RowPlan, SortKey, Stage, Step,
};

/// How a statement is planned, besides its bound plan.
#[derive(Clone, Debug)]
pub struct Options {
    /// The types of the result's columns, if it may be given as stored rows.
    pub shown: Option<Vec<SqlType>>,
    pub uses_indexes: bool,
    /// Whether rows may be made of index entries alone.
    pub uses_entries: bool,
    pub uses_hash_joins: bool,
}

/// Another plan than the best: one block begins with its second, or a later, choice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Variation {
    /// The first slot of the block.
    block: Slot,
    choice: usize,
}

struct Planner<'a> {
    catalog: &'a CatalogState,
    props: &'a ExecutionProps,
    symbols: &'a Symbols,
    options: &'a Options,
    variation: Option<Variation>,
    /// Those that there are, with how many times as much they are thought to cost.
    variations: Vec<(Variation, f64)>,
    tables: Vec<(RelationId, bool)>,
    system_reads: usize,
    calls: usize,
    stages: usize,
}

/// A pipeline that is being made.
#[derive(Default)]
struct PipelineBuilder {
    stages: Pipeline,
    available: SlotSet,
}

impl PipelineBuilder {
    /// One whose seeds are the rows of this.
    fn within(&self) -> Self {
        Self { stages: Vec::new(), available: self.available.clone() }
    }
}

/// A plan, and the others that there are, the best first.
pub(crate) fn plan(
    bound: &LogicalPlan,
    (catalog, props): (&CatalogState, &ExecutionProps),
    options: &Options,
    variation: Option<Variation>,
) -> Result<(RowPlan, Vec<Variation>)> {
    let (query, symbols) = lower(bound, catalog, props)?;
    let mut planner = Planner {
        catalog,
        props,
        symbols: &symbols,
        options,
        variation,
        variations: Vec::new(),
        tables: Vec::new(),
        system_reads: 0,
        calls: 0,
        stages: 0,
    };
    let mut root = planner.branch(&query, PipelineBuilder::default())?;
    liveness::prune_branch(&mut root, options);
    let Planner { mut variations, tables, system_reads, calls, stages, .. } = planner;
    variations.sort_by(|(_, left), (_, right)| left.total_cmp(right));
    let fields =
        bound.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
    let (schema, stored) =
        (Arc::new(Schema::new(fields.collect::<Vec<_>>())), stored_positions(&root, options));
    let plan = RowPlan {
        root,
        slots: symbols.slots,
        schema,
        stored,
        tables,
        system_reads,
        may_call_once: calls <= 1,
        stages,
    };
    Ok((plan, variations.into_iter().map(|(variation, _)| variation).collect()))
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
    fn push(&mut self, line: &mut PipelineBuilder, step: Step) {
        line.stages.push(Stage { step, live: Vec::new(), number: self.stages });
        self.stages += 1;
    }

    fn apply(
        &mut self,
        line: &mut PipelineBuilder,
        kind: ApplyKind,
        body: PipelineBuilder,
        gives: &SlotSet,
    ) {
        line.available.extend(gives);
        self.push(
            line,
            Step::Apply(Box::new(Apply {
                kind,
                body: body.stages,
                uses: Vec::new(),
                gives: gives.iter().copied().collect(),
            })),
        );
    }

    /// Computes the subqueries of an expression that have no values yet.
    fn prepare(&mut self, line: &mut PipelineBuilder, expr: &Expr) -> Result<()> {
        let symbols = self.symbols;
        for slot in slots_in(expr) {
            let Some(subquery) =
                symbols.subqueries.get(&slot).filter(|_| !line.available.contains(&slot))
            else {
                continue;
            };
            let mut body = line.within();
            self.relation(&subquery.query.relation, &mut body, Requirements::default())?;
            let kind = match subquery.query.outputs.first() {
                Some(value) => ApplyKind::Value(slot, self.value(&mut body, value)?),
                None => ApplyKind::Exists(slot),
            };
            self.apply(line, kind, body, &SlotSet::from([slot]));
        }
        Ok(())
    }

    fn value(&mut self, line: &mut PipelineBuilder, expr: &Expr) -> Result<Expression> {
        self.prepare(line, expr)?;
        Expression::value(expr, &self.symbols.slots, self.props)
    }

    fn condition(&mut self, line: &mut PipelineBuilder, expr: &Expr) -> Result<Expression> {
        self.prepare(line, expr)?;
        Expression::condition(expr, &self.symbols.slots, self.props)
    }

    fn values(&mut self, line: &mut PipelineBuilder, exprs: &[Expr]) -> Result<Vec<Expression>> {
        exprs.iter().map(|expr| self.value(line, expr)).collect()
    }

    fn named(
        &mut self,
        line: &mut PipelineBuilder,
        values: &[(Slot, Expr)],
    ) -> Result<Vec<(Slot, Expression)>> {
        let compiled = values
            .iter()
            .map(|(slot, expr)| Ok((*slot, self.value(line, expr)?)))
            .collect::<Result<_>>()?;
        line.available.extend(values.iter().map(|(slot, _)| slot));
        Ok(compiled)
    }

    fn sort_keys(&mut self, line: &mut PipelineBuilder, keys: &[SortExpr]) -> Result<Vec<SortKey>> {
        keys.iter()
            .map(|key| {
                Ok(SortKey {
                    value: self.value(line, &key.expr)?,
                    descending: !key.asc,
                    nulls_first: key.nulls_first,
                })
            })
            .collect()
    }

    fn branch(&mut self, query: &Query, mut line: PipelineBuilder) -> Result<Branch> {
        self.relation(&query.relation, &mut line, Requirements::default())?;
        Ok(Branch { outputs: self.values(&mut line, &query.outputs)?, body: line.stages })
    }

    /// Fills a pipeline that is empty, and returns how much of the wanted order its rows have.
    fn relation(
        &mut self,
        relation: &Relation,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<Sorted> {
        let step = match relation {
            Relation::Join(block) => return self.block(block, line, wanted),
            Relation::Barrier { input } => return self.relation(input, line, wanted),
            Relation::Compute { input, values } => {
                let sorted = self.relation(input, line, wanted)?;
                let step = Step::Compute(self.named(line, values)?);
                self.push(line, step);
                return Ok(sorted);
            }
            Relation::Sort { input, keys } => {
                let is_limited = wanted.is_limited && wanted.order.is_empty();
                if self.relation(input, line, Requirements { order: keys, is_limited })?
                    == Sorted::Wholly
                {
                    return Ok(Sorted::No);
                }
                Step::Sort(self.sort_keys(line, keys)?)
            }
            Relation::Limit { input, skip, fetch } => {
                self.relation(
                    input,
                    line,
                    Requirements { order: &[], is_limited: fetch.is_some() },
                )?;
                let mut count = |count: &Option<Expr>| {
                    count.as_ref().map(|count| self.value(line, count)).transpose()
                };
                let (skip, fetch) = (count(skip)?, count(fetch)?);
                Step::Limit(Box::new(Limit { body: std::mem::take(&mut line.stages), skip, fetch }))
            }
            Relation::Aggregate { input, keys, calls } => {
                let outer = line.available.clone();
                self.relation(input, line, Requirements::default())?;
                let calls: Vec<Call> = calls
                    .iter()
                    .map(|(slot, call)| self.call(line, *slot, call))
                    .collect::<Result<_>>()?;
                let keys = self.named(line, keys)?;
                line.available = outer;
                line.available.extend(
                    keys.iter().map(|(slot, _)| *slot).chain(calls.iter().map(|call| call.slot)),
                );
                Step::Aggregate { keys, calls }
            }
            Relation::Number { input, partition, order, slot } => {
                self.relation(input, line, Requirements::default())?;
                let keys: Vec<SortExpr> = partition
                    .iter()
                    .map(|key| key.clone().sort(true, false))
                    .chain(order.iter().cloned())
                    .collect();
                line.available.insert(*slot);
                Step::Number {
                    keys: self.sort_keys(line, &keys)?,
                    partition: partition.len(),
                    slot: *slot,
                }
            }
            leaf => self.leaf(leaf, line)?,
        };
        self.push(line, step);
        Ok(Sorted::No)
    }

    /// The step of a relation that gives slots of its own and nothing else.
    fn leaf(&mut self, relation: &Relation, line: &mut PipelineBuilder) -> Result<Step> {
        let (step, slots) = match relation {
            Relation::Union { branches, slots } => {
                let branches = branches
                    .iter()
                    .map(|branch| self.branch(branch, line.within()))
                    .collect::<Result<_>>()?;
                (Step::Union { branches, slots: slots.clone() }, slots)
            }
            Relation::Values { rows, slots } => (
                Step::Values {
                    rows: rows.iter().map(|row| self.values(line, row)).collect::<Result<_>>()?,
                    slots: slots.clone(),
                },
                slots,
            ),
            Relation::Given { name, slots } => {
                (Step::Given { name: name.clone(), slots: slots.clone() }, slots)
            }
            Relation::Recursion { start, step, slots, is_distinct } => {
                let (start, mut again) = (self.branch(start, line.within())?, line.within());
                again.available.extend(slots);
                let calls = self.calls;
                let step = self.branch(step, again)?;
                self.calls += self.calls - calls;
                (
                    Step::Recursion(Box::new(Recursion {
                        start,
                        step,
                        uses: Vec::new(),
                        slots: slots.clone(),
                        is_distinct: *is_distinct,
                    })),
                    slots,
                )
            }
            _ => return crate::slots::not_covered("this relation"),
        };
        line.available.extend(slots);
        Ok(step)
    }

    fn call(
        &mut self,
        line: &mut PipelineBuilder,
        slot: Slot,
        call: &AggregateFunction,
    ) -> Result<Call> {
        let field = |(at, arg): (usize, &Expr)| {
            Ok(Field::new(at.to_string(), arg.get_type(&self.symbols.slots)?, true))
        };
        let fields: Vec<Field> =
            call.params.args.iter().enumerate().map(field).collect::<Result<_>>()?;
        let column = |(at, field): (usize, &Field)| {
            Arc::new(expressions::Column::new(field.name(), at)) as Arc<dyn PhysicalExpr>
        };
        let builder = AggregateExprBuilder::new(
            Arc::clone(&call.func),
            fields.iter().enumerate().map(column).collect(),
        );
        let function = builder
            .schema(Arc::new(Schema::new(fields)))
            .alias("value")
            .with_distinct(call.params.distinct)
            .build()?;
        let filter =
            call.params.filter.as_ref().map(|filter| self.condition(line, filter)).transpose()?;
        Ok(Call { slot, function, args: self.values(line, &call.params.args)?, filter })
    }
}
