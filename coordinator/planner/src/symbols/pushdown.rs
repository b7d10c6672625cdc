//! Predicate pushdown. A condition goes into a block, and from there as far into a derived item as
//! it keeps its meaning.
//!
//! No condition passes a limit, and only a leakproof one passes a security barrier.

use std::borrow::Cow;

use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};
use functions::described_call;
use functions::evaluation::barrier::is_leakproof;
use logical::relation::{Block, Item, Query, Relation};
use logical::slots::{Slot, SlotSet, column, slot_of, slots_in, substituted};

use crate::symbols::{Symbols, Usage};

impl Symbols {
    /// Adds a condition that is no conjunction. One with outer references stays in the block, where
    /// it may yet become that of a join.
    pub(crate) fn restrict(&self, block: &mut Block, condition: Expr) -> Result<()> {
        self.place(block, condition, false)
    }

    /// A block that runs for each outer row, with its correlated conditions pushed down too.
    pub(crate) fn correlated<'b>(
        &self,
        block: &'b Block,
        outer: &SlotSet,
    ) -> Result<Cow<'b, Block>> {
        let is_correlated = |condition: &Expr| !self.needs(condition).is_disjoint(outer);
        if !block.items.iter().any(|item| matches!(item, Item::Derived(_)))
            || !block.conditions.iter().any(is_correlated)
        {
            return Ok(Cow::Borrowed(block));
        }
        let mut pushed = Block { items: block.items.clone(), conditions: Vec::new() };
        block.conditions.iter().try_for_each(|one| self.place(&mut pushed, one.clone(), true))?;
        Ok(Cow::Owned(pushed))
    }

    fn place(&self, block: &mut Block, condition: Expr, correlates: bool) -> Result<()> {
        if condition == lit(true) {
            return Ok(());
        }
        let slots = slots_in(&condition);
        if block.items.iter().all(|item| matches!(item, Item::Table(_) | Item::System(_)))
            || self.has_correlated_subquery(&condition)
        {
            block.conditions.push(condition);
            return Ok(());
        }
        strict_operands(&condition)
            .filter_map(slot_of)
            .for_each(|slot| self.make_inner(block, slot));
        let is_named = |item: &&mut Item| !Usage::of_item(self, item).made.is_disjoint(&slots);
        let mut named: Vec<&mut Item> = block.items.iter_mut().filter(is_named).collect();
        let is_taken = match named.as_mut_slice() {
            [Item::Derived(relation)]
                if correlates
                    || self
                        .needs(&condition)
                        .is_subset(&Usage::of_relation(self, relation).made) =>
            {
                self.push(relation, &condition)?
            }
            _ => false,
        };
        if !is_taken {
            block.conditions.push(condition);
        }
        Ok(())
    }

    /// An outer join whose row of NULLs is not wanted is an inner join.
    fn make_inner(&self, block: &mut Block, slot: Slot) {
        let is_it = |item: &Item| {
            matches!(item, Item::Left(Relation::Join(_)))
                && Usage::of_item(self, item).made.contains(&slot)
        };
        while let Some(at) = block.items.iter().position(is_it) {
            if let Item::Left(Relation::Join(inner)) = block.items.remove(at) {
                block.items.splice(at..at, inner.items);
                block.conditions.extend(inner.conditions);
            }
        }
    }

    /// Moves a condition into a relation, if that takes it.
    pub(crate) fn push(&self, relation: &mut Relation, condition: &Expr) -> Result<bool> {
        let into = |input: &mut Relation, condition: Expr| {
            let mut block = std::mem::replace(input, Relation::unit()).into_block();
            self.place(&mut block, condition, true)?;
            *input = Relation::Join(block);
            Ok(true)
        };
        let (slots, usage) = (self.needs(condition), Usage::of_relation(self, relation));
        // With an outer reference, its volatile calls would be repeated for each outer row.
        if usage.is_volatile && !slots.is_subset(&usage.made) {
            return Ok(false);
        }
        match relation {
            Relation::Join(_) => into(relation, condition.clone()),
            Relation::Sort { input, .. } | Relation::Filter { input, .. } => {
                into(input, condition.clone())
            }
            Relation::Barrier { input } if passes_barrier(condition, self) => {
                into(input, condition.clone())
            }
            Relation::Compute { input, values }
                if values.iter().all(|(slot, _)| !slots.contains(slot)) =>
            {
                into(input, condition.clone())
            }
            Relation::Aggregate { input, keys, calls } => {
                if keys.is_empty() || calls.iter().any(|(slot, _)| slots.contains(slot)) {
                    return Ok(false);
                }

                into(input, substituted(condition, keys)?)
            }
            Relation::Window { input, partition, .. } => {
                if slots.intersection(&usage.made).all(|slot| partition.contains(&column(*slot))) {
                    return into(input, condition.clone());
                }
                self.stop_at_rank(relation, condition, &usage.made);
                Ok(false)
            }
            Relation::Tree { item, conditions } if !slots.contains(&item.oid_slot()) => {
                conditions.push(condition.clone());
                Ok(true)
            }
            Relation::Union { branches, slots, origin } => {
                origin.iter_mut().for_each(|origin| origin.conditions.push(condition.clone()));
                for Query { mut relation, outputs } in std::mem::take(branches) {
                    let values: Vec<(Slot, Expr)> =
                        slots.iter().copied().zip(outputs.iter().cloned()).collect();
                    let own = substituted(condition, &values)?;
                    if !strict_operands(&own).filter_map(Expr::as_literal).any(ScalarValue::is_null)
                    {
                        into(&mut relation, own)?;
                        branches.push(Query { relation, outputs });
                    }
                }
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// A rank never falls within a partition. So a window of one partition ends at the first row
    /// that exceeds an upper bound on its rank.
    fn stop_at_rank(&self, window: &mut Relation, condition: &Expr, made: &SlotSet) {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq};
        let Relation::Window { partition, calls, .. } = &*window else { return };
        let comparison = if let Expr::IsNotFalse(inner) = condition { inner } else { condition };
        let (rank, bound) = match comparison {
            Expr::BinaryExpr(BinaryExpr { left, op: Eq | Lt | LtEq, right }) => (left, right),
            Expr::BinaryExpr(BinaryExpr { left, op: Gt | GtEq, right }) => (right, left),
            _ => return,
        };
        let is_rank = calls.iter().any(|(slot, call)| {
            slot_of(uncast(rank)) == Some(*slot)
                && matches!(call.fun.name(), "pg_row_number" | "pg_rank" | "pg_dense_rank")
        });
        if is_rank && partition.is_empty() && self.needs(bound).is_disjoint(made) {
            *window = Relation::While {
                input: Box::new(std::mem::replace(window, Relation::unit())),
                condition: Box::new(Expr::clone(rank).lt_eq(Expr::clone(bound)).is_not_false()),
                count: Expr::clone(bound),
            };
        }
    }
}

/// Whether a condition is leakproof, apart from a compared value that is the same for all rows.
fn passes_barrier(condition: &Expr, symbols: &Symbols) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | Lt | LtEq | Gt | GtEq, right }) => {
            [left, right]
                .into_iter()
                .all(|side| symbols.needs(side).is_empty() || is_leakproof(side))
        }
        other => is_leakproof(other) && !symbols.has_subquery(other),
    }
}

/// Operands that are not NULL where a condition holds.
fn strict_operands(condition: &Expr) -> impl Iterator<Item = &Expr> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let operands: Vec<&Expr> = match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            vec![left, right]
        }
        Expr::InList(list) if !list.negated => vec![&list.expr],
        _ if let Some(call) = described_call(condition).filter(|it| it.name == "any =") => {
            call.args.iter().take(1).collect()
        }
        Expr::IsNotNull(operand) => vec![operand],
        _ => Vec::new(),
    };
    operands.into_iter().map(uncast)
}

fn uncast(expr: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expr { &cast.expr } else { expr }
}
