//! Condition placement. A condition goes into a block, and from there as far into a derived item as
//! it keeps its meaning.
//!
//! No condition passes a limit, and only a leakproof one passes a security barrier.

use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, lit};
use functions::evaluation::barrier::is_leakproof;

use super::Lowering;
use crate::relation::{Block, Item, Query, Relation, Usage};
use crate::slots::{Slot, SlotName, SlotSet, column, slot_of, slots_in, substituted};

impl Lowering<'_> {
    /// The rows for which a condition over the innermost scope holds.
    pub(super) fn filtered(&mut self, relation: Relation, condition: &Expr) -> Result<Relation> {
        let mut block = relation.into_block();
        for conjunct in split_conjunction(condition) {
            match conjunct {
                Expr::Exists(exists) if !exists.negated => {
                    let query = self.subquery(&exists.subquery.subquery)?;
                    self.semi_join(&mut block, query.relation.into_block())?;
                }
                Expr::InSubquery(within) if !within.negated => {
                    let (value, Query { relation, outputs }) =
                        (self.expr(&within.expr)?, self.subquery(&within.subquery.subquery)?);
                    let mut inner = relation.into_block();
                    inner
                        .conditions
                        .extend(outputs.into_iter().map(|element| element.eq(value.clone())));
                    self.semi_join(&mut block, inner)?;
                }
                other => {
                    let translated = self.expr(other)?;
                    split_conjunction(&translated)
                        .into_iter()
                        .try_for_each(|part| self.restrict(&mut block, part.clone()))?;
                }
            }
        }
        Ok(Relation::Join(block))
    }

    /// Keeps the rows for which `inner` has one. Where equalities tie the two together, either may
    /// be read first.
    fn semi_join(&mut self, block: &mut Block, inner: Block) -> Result<()> {
        let made = self.made_by(&inner);
        let (mut alone, mut tied) = (
            Block { items: inner.items.clone(), conditions: Vec::new() },
            Block { items: inner.items, conditions: Vec::new() },
        );
        let (mut keys, mut equalities) = (Vec::new(), Vec::new());
        for condition in inner.conditions {
            match self.tie(&condition, &made) {
                Some((own, outer)) => {
                    let ty = own.get_type(&self.symbols.slots)?;
                    let slot = self.symbols.slots.add(ty, SlotName::Value(Box::new(own.clone())));
                    equalities.push(outer.clone().eq(column(slot)));
                    keys.push((slot, own.clone()));
                }
                None => alone.conditions.push(condition.clone()),
            }
            self.restrict(&mut tied, condition)?;
        }
        let exists = self.exists(Relation::Join(tied));
        if keys.is_empty() {
            block.conditions.push(exists);
        } else {
            let keys = Relation::Aggregate {
                input: Box::new(Relation::Join(alone)),
                keys,
                calls: Vec::new(),
            };
            block.items.push(Item::Semi { exists, keys, equalities });
        }
        Ok(())
    }

    /// The sides of an equality between a value of these slots and one of others.
    fn tie<'e>(&self, condition: &'e Expr, made: &SlotSet) -> Option<(&'e Expr, &'e Expr)> {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
            return None;
        };
        [(left, right), (right, left)].into_iter().find_map(|(own, outer)| {
            let (own_needs, outer_needs) = (self.symbols.needs(own), self.symbols.needs(outer));
            let is_tie = !own_needs.is_empty()
                && own_needs.is_subset(made)
                && !outer_needs.is_empty()
                && outer_needs.is_disjoint(made);
            is_tie.then_some((own.as_ref(), outer.as_ref()))
        })
    }

    fn made_by(&self, block: &Block) -> SlotSet {
        block.items.iter().flat_map(|item| Usage::of_item(&self.symbols, item).made).collect()
    }

    /// Adds a condition that is no conjunction.
    pub(super) fn restrict(&self, block: &mut Block, condition: Expr) -> Result<()> {
        if condition == lit(true) {
            return Ok(());
        }
        if block.items.iter().all(|item| matches!(item, Item::Table(_) | Item::System(_)))
            || self.symbols.has_subquery(&condition)
        {
            block.conditions.push(condition);
            return Ok(());
        }
        rejected_nulls(&condition).into_iter().for_each(|slot| self.make_inner(block, slot));
        let slots = slots_in(&condition);
        let is_named =
            |item: &&mut Item| !Usage::of_item(&self.symbols, item).made.is_disjoint(&slots);
        let mut named: Vec<&mut Item> = block.items.iter_mut().filter(is_named).collect();
        let is_taken = match named.as_mut_slice() {
            [Item::Derived(relation)] => self.push(relation, &condition)?,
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
                && Usage::of_item(&self.symbols, item).made.contains(&slot)
        };
        while let Some(at) = block.items.iter().position(is_it) {
            if let Item::Left(Relation::Join(inner)) = block.items.remove(at) {
                block.items.splice(at..at, inner.items);
                block.conditions.extend(inner.conditions);
            }
        }
    }

    /// Moves a condition into a relation, if that takes it.
    fn push(&self, relation: &mut Relation, condition: &Expr) -> Result<bool> {
        let into = |input: &mut Relation, condition: Expr| {
            let mut block = std::mem::replace(input, Relation::unit()).into_block();
            self.restrict(&mut block, condition)?;
            *input = Relation::Join(block);
            Ok(true)
        };
        match relation {
            Relation::Sort { input, .. } => into(input, condition.clone()),
            Relation::Barrier { input } if passes_barrier(condition) => {
                into(input, condition.clone())
            }
            Relation::Aggregate { input, keys, calls } => {
                let slots = slots_in(condition);
                if keys.is_empty() || calls.iter().any(|(slot, _)| slots.contains(slot)) {
                    return Ok(false);
                }
                into(input, substituted(condition, keys)?)
            }
            Relation::Number { input, partition, slot: number, .. } => {
                let (slots, made) =
                    (slots_in(condition), Usage::of_relation(&self.symbols, input).made);
                let is_key = |slot: &Slot| partition.contains(&column(*slot));
                let is_of_keys = slots
                    .iter()
                    .all(|slot| is_key(slot) || (!made.contains(slot) && slot != number));
                if is_of_keys { into(input, condition.clone()) } else { Ok(false) }
            }
            Relation::Union { branches, slots } => {
                for Query { relation, outputs } in branches {
                    let values: Vec<(Slot, Expr)> =
                        slots.iter().copied().zip(outputs.iter().cloned()).collect();
                    into(relation, substituted(condition, &values)?)?;
                }
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

/// Whether a condition is leakproof, apart from a compared value that is the same for all rows.
fn passes_barrier(condition: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | Lt | LtEq | Gt | GtEq, right }) => {
            [left, right].into_iter().all(|side| !side.any_column_refs() || is_leakproof(side))
        }
        other => is_leakproof(other),
    }
}

/// Slots that are not NULL where a condition holds.
fn rejected_nulls(condition: &Expr) -> Vec<Slot> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let operands: Vec<&Expr> = match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            vec![left, right]
        }
        Expr::InList(list) if !list.negated => vec![&list.expr],
        Expr::IsNotNull(operand) => vec![operand],
        _ => Vec::new(),
    };
    let bare = |operand: &Expr| {
        if let Expr::Cast(cast) = operand { slot_of(&cast.expr) } else { slot_of(operand) }
    };
    operands.into_iter().filter_map(bare).collect()
}
