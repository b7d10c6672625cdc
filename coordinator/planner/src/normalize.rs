//! Normalization: the rewrites that need no cost. It runs for each variant of a plan, because the
//! parameters decide branches, and the catalog decides indexes.
//!
//! | module | subject |
//! | --- | --- |
//! | `constants` | constant folding, and the branches that parameters decide |
//! | `subqueries` | slots for subqueries and for calls that are computed once |
//! | `conditions` | predicate pushdown and semi joins |
//! | `shared` | queries that run once for all their readers, and when each gets a copy instead |
//! | `extremes` | `min` and `max` by an index |
//! | `unions` | full joins and grouping sets as unions |

mod conditions;
mod constants;
mod extremes;
mod shared;
mod subqueries;
mod unions;

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::routines;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, Volatility};
use functions::evaluation::call_order::RowCalls;
use functions::evaluation::live_settings;
use functions::routines::as_call;
use logical::LogicalQuery;
use logical::parts::PartMut;
use logical::relation::{Block, Item, Query, Relation, SystemItem, TableItem, with_stack};
use logical::slots::{Slot, SlotName, SlotSet, not_covered};

use self::shared::Inlining;
use crate::access::estimate::Estimator;
use crate::symbols::Symbols;

/// What a query is normalized for. The first two fields are those of [`crate::Options`].
#[derive(Clone, Copy)]
pub(crate) struct Purpose {
    pub(crate) feeds_writes: bool,
    pub(crate) is_repeated: bool,
    /// The readers of a shared query get copies of it where nobody can tell.
    pub(crate) inlines: bool,
}

struct Normalizer<'a> {
    estimator: &'a Estimator<'a>,
    symbols: Symbols,
    /// How often each table was read so far. EXPLAIN distinguishes the reads by numbers.
    reads: HashMap<String, usize>,
    /// The slots of the subqueries and calls so far, which their copies share.
    known: HashMap<Expr, Expr>,
    /// The slots that the subqueries so far make.
    taken: SlotSet,
    volatile_calls: RowCalls,
    /// The statement calls `set_config`, so a STABLE function may change its answer.
    changes_settings: bool,
    /// The current relation is on the optional side of an outer join.
    is_optional: bool,
    /// See [`crate::Options::is_repeated`].
    is_repeated: bool,
    inlining: Inlining,
}

pub(crate) fn normalize<'a>(
    compiled: &LogicalQuery,
    estimator: &'a Estimator<'a>,
    Purpose { feeds_writes, is_repeated, inlines }: Purpose,
) -> Result<(Query, Symbols)> {
    let sets = |part: &Expr| part.is_volatile_node() && live_settings::affected_by(part).is_some();
    let mut query = with_stack(|| compiled.query().clone());
    let is_volatile_routine = |part: &Expr| {
        let routine = as_call(part).and_then(|it| estimator.catalog.routine(it.invocation.oid));
        routine.is_some_and(|routine| routine.volatility == routines::Volatility::Volatile)
    };
    let is_paced = feeds_writes && query.has_part(is_volatile_routine);
    let mut normalizer = Normalizer {
        estimator,
        symbols: Symbols { slots: compiled.slots().clone(), is_paced, ..Symbols::default() },
        reads: HashMap::new(),
        known: HashMap::new(),
        taken: SlotSet::new(),
        volatile_calls: RowCalls::default(),
        changes_settings: query.has_part(sets),
        is_optional: false,
        is_repeated,
        inlining: Inlining::default(),
    };
    normalizer.prepare_sharing(&query, inlines);
    normalizer.query(&mut query)?;
    let Normalizer { mut symbols, volatile_calls, .. } = normalizer;
    symbols.interleaves = is_paced || volatile_calls.interleave();
    // A parameter or a stable function may yet rule out the branch with the constant.
    let varies = |part: &Expr| match part {
        Expr::ScalarFunction(call) => call.func.signature().volatility == Volatility::Stable,
        other => matches!(other, Expr::Placeholder(_)),
    };
    symbols.checks_constants = symbols.checks_constants && !compiled.query().has_part(varies);
    Ok((query, symbols))
}

impl Normalizer<'_> {
    fn query(&mut self, query: &mut Query) -> Result<()> {
        self.relation(&mut query.relation)?;
        query.outputs.iter_mut().try_for_each(|output| self.expr(output))
    }

    fn relation(&mut self, relation: &mut Relation) -> Result<()> {
        with_stack(|| {
            *relation = match relation.take() {
                Relation::Join(block) => self.block(block)?,
                Relation::Filter { mut input, condition } => {
                    self.relation(&mut input)?;
                    self.filtered(input.into_block(), vec![*condition])?
                }
                Relation::Shared { rows, slots } => self.shared(rows, slots)?,
                Relation::Compound { operator, slots } => self.expanded(operator, slots)?,
                mut other => {
                    other.parts_mut().into_iter().try_for_each(|part| match part {
                        PartMut::Relation(input) => self.relation(input),
                        PartMut::Expr(expr) => self.expr(expr),
                        PartMut::Slots(..) => Ok(()),
                    })?;
                    self.operator(other)?
                }
            };
            Ok(())
        })
    }

    /// An operator whose parts are normalized.
    fn operator(&mut self, mut relation: Relation) -> Result<Relation> {
        match &mut relation {
            Relation::Compute { values, .. } => self.name(values.iter().cloned()),
            Relation::Aggregate { input, keys, calls } => {
                self.name(keys.iter().cloned());
                self.name(
                    calls.iter().map(|(slot, call)| (*slot, Expr::AggregateFunction(call.clone()))),
                );
                if keys.is_empty()
                    && let Some(row) = self.extremes(input, calls)?
                {
                    return Ok(row);
                }
            }
            Relation::Sort { keys, .. } => {
                self.decide_keys(keys)?;
                keys.retain(|key| key.expr.any_column_refs() || key.expr.is_volatile());
            }
            Relation::Window { order, .. } => self.decide_keys(order)?,
            Relation::Barrier { input } => {
                self.symbols.has_barriers = true;
                return Ok(input.take().behind_barrier());
            }
            Relation::Materialized { rows, slots } => {
                self.name(slots.iter().copied().zip(rows.query.outputs.iter().cloned()));
                *rows = Arc::new(self.symbols.subquery(rows.query.clone()));
            }
            Relation::Tree { item, .. } => self.table(item, item.oid_slot())?,
            Relation::Values { rows, slots } if let Some(parts) = self.in_chunks(rows, slots) => {
                return Ok(parts);
            }
            _ => {}
        }
        Ok(relation)
    }

    /// The blocks among its items become parts of it.
    fn block(&mut self, Block { items, conditions }: Block) -> Result<Relation> {
        let mut block = Block::default();
        for mut item in items {
            match &mut item {
                Item::Table(table) => {
                    self.table(table, table.xmin_slot())?;
                    self.symbols.tables.push(table.clone());
                }
                Item::System(SystemItem { table, slots }) => {
                    self.number_read(table.name, slots.clone());
                    if !table.source.is_local() {
                        // No condition passes a limit, so other nodes are asked only once.
                        item = Item::Derived(Relation::Limit {
                            input: Box::new(item.into()),
                            skip: None,
                            fetch: None,
                        });
                    }
                }
                Item::Derived(relation) => {
                    self.relation(relation)?;
                    let inner = relation.take().into_block();
                    block.items.extend(inner.items);
                    block.conditions.extend(inner.conditions);
                    continue;
                }
                Item::Left(relation) => {
                    let outside = std::mem::replace(&mut self.is_optional, true);
                    self.relation(relation)?;
                    self.is_optional = outside;
                }
                Item::Unnest { lists, after, .. } => {
                    lists.iter_mut().try_for_each(|(_, list)| self.expr(list))?;
                    self.name(lists.iter().cloned());
                    // The rows keep their order.
                    block.items.iter().for_each(|before| add_marks(before, after));
                }
                Item::Semi { .. } => return not_covered("a block that is normalized already"),
            }
            block.items.push(item);
        }
        self.filtered(block, conditions)
    }

    /// A compiled query outlives the changes of a table that do not concern its meaning.
    fn table(&mut self, item: &mut TableItem, last: Slot) -> Result<()> {
        let Some(table) = self.estimator.catalog.table(item.table.oid) else {
            return not_covered("a table that is gone");
        };
        self.number_read(&table.name, item.first..=last);
        item.table = table;
        Ok(())
    }

    fn number_read(&mut self, table: &str, slots: impl Iterator<Item = Slot>) {
        let before = self.reads.entry(table.to_owned()).or_default();
        for slot in slots.filter(|_| *before > 0) {
            if let SlotName::Column { column, .. } = self.symbols.slots.name(slot).clone() {
                self.symbols
                    .slots
                    .rename(slot, SlotName::Column { table: format!("{table}_{before}"), column });
            }
        }
        *before += 1;
    }

    /// EXPLAIN and the estimates see a computed slot as its normalized value.
    fn name(&mut self, values: impl Iterator<Item = (Slot, Expr)>) {
        values.for_each(|(slot, value)| {
            self.symbols.slots.rename(slot, SlotName::Value(Box::new(value)))
        });
    }

    /// A new slot with the type and the name of a value.
    fn slot_of_value(&mut self, value: &Expr) -> Result<Slot> {
        let ty = value.get_type(&self.symbols.slots)?;
        Ok(self.symbols.slots.add(ty, SlotName::Value(Box::new(value.clone()))))
    }

    fn materialized(&mut self, query: Query) -> Result<Query> {
        let slots = query
            .outputs
            .iter()
            .map(|value| self.slot_of_value(value))
            .collect::<Result<Vec<_>>>()?;
        let rows = self.symbols.subquery(query);
        Ok(Query::of(rows.materialized(slots.clone(), &mut self.symbols.slots), &slots))
    }
}

/// Adds slots that stand for an item whatever is later pushed into it. Those of a semi join or of a
/// union's branch would not do: a plan may leave these out.
fn add_marks(item: &Item, marks: &mut SlotSet) {
    let mut relation = match item {
        Item::Derived(relation) | Item::Left(relation) => relation,
        Item::Semi { .. } => return,
        leaf => return marks.extend(leaf.made().last()),
    };
    loop {
        relation = match relation {
            Relation::Join(block) => return block.items.iter().for_each(|it| add_marks(it, marks)),
            Relation::Compute { values, .. } => return marks.extend(values.last().map(|it| it.0)),
            Relation::Aggregate { keys, calls, .. } => {
                return marks.extend(calls.last().map(|it| it.0).or(keys.last().map(|it| it.0)));
            }
            Relation::Window { calls, .. } => return marks.extend(calls.last().map(|it| it.0)),
            Relation::Tree { item, .. } => return marks.extend([item.oid_slot()]),
            Relation::Filter { input, .. }
            | Relation::Sort { input, .. }
            | Relation::Limit { input, .. }
            | Relation::While { input, .. }
            | Relation::Barrier { input } => input,
            Relation::Materialized { slots, .. }
            | Relation::Provided { slots, .. }
            | Relation::Compound { slots, .. }
            | Relation::Union { slots, .. }
            | Relation::Values { slots, .. }
            | Relation::Given { slots, .. }
            | Relation::Shared { slots, .. }
            | Relation::Recursion { slots, .. } => return marks.extend(slots.last()),
        };
    }
}
