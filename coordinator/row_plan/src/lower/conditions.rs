//! Filters: their conjuncts become conditions and semi joins of a block.

use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use functions::effects::{fails_readily, has_part};
use functions::tid;

use super::Lowering;
use crate::relation::{Block, Item, Query, Relation, Usage};
use crate::slots::{SlotName, SlotSet, column};

impl Lowering<'_> {
    /// The rows for which a condition over the innermost scope holds.
    pub(super) fn filtered(&mut self, relation: Relation, condition: &Expr) -> Result<Relation> {
        let (mut block, mut volatile) = (relation.into_block(), Vec::new());
        for conjunct in split_conjunction(condition) {
            let inner = match conjunct {
                Expr::Exists(exists) if !exists.negated => {
                    self.query(&exists.subquery.subquery)?.relation.into_block()
                }
                Expr::InSubquery(within) if !within.negated => {
                    let value = self.expr(&within.expr)?;
                    let Query { relation, outputs } = self.repeatable(&within.subquery.subquery)?;
                    let mut inner = relation.into_block();
                    inner
                        .conditions
                        .extend(outputs.into_iter().map(|element| element.eq(value.clone())));
                    inner
                }
                other => {
                    let translated = self.expr(other)?;
                    for part in split_conjunction(&self.decided(translated)?) {
                        match self.symbols.is_volatile(part) {
                            true => volatile.push(part.clone()),
                            false => self.symbols.restrict(&mut block, part.clone())?,
                        }
                    }
                    continue;
                }
            };
            // PostgreSQL makes a join of EXISTS, but of IN only without outer references.
            let is_correlated = matches!(conjunct, Expr::InSubquery(within)
                if !within.subquery.outer_ref_columns.is_empty());
            self.semi_join(&mut block, inner, is_correlated)?;
        }
        Ok(volatile.into_iter().fold(Relation::Join(block), |input, condition| Relation::Filter {
            input: Box::new(input),
            condition: Box::new(condition),
        }))
    }

    /// Keeps the rows for which `inner` has one. Where equalities tie the two together, either may
    /// be read first.
    fn semi_join(&mut self, block: &mut Block, inner: Block, is_correlated: bool) -> Result<()> {
        let made = self.made_by(&inner);
        // Read first, it would meet rows that its correlation keeps from such a condition.
        let may_fail = inner.conditions.iter().any(|condition| has_part(condition, fails_readily));
        let (mut alone, mut tied) = (
            Block { items: inner.items.clone(), conditions: Vec::new() },
            Block { items: inner.items, conditions: Vec::new() },
        );
        let (mut keys, mut equalities, mut ties) = (Vec::new(), Vec::new(), Vec::new());
        for condition in inner.conditions {
            match self.tie(&condition, &made) {
                Some((own, outer)) => {
                    let ty = own.get_type(&self.symbols.slots)?;
                    let slot = self.symbols.slots.add(ty, SlotName::Value(Box::new(own.clone())));
                    equalities.push(outer.clone().eq(column(slot)));
                    keys.push((slot, own.clone()));
                    ties.push(condition.clone());
                }
                // Equal bytes of two `ctid`s imply their comparison as such.
                None if tid::as_equality(&condition).is_some_and(|equal| {
                    ties.contains(&equal.left.clone().eq(equal.right.clone()))
                }) => {}
                None => alone.conditions.push(condition.clone()),
            }
            self.symbols.restrict(&mut tied, condition)?;
        }
        let exists = self.exists(Relation::Join(tied));
        if keys.is_empty() || may_fail && is_correlated {
            block.conditions.push(exists);
        } else {
            let keys = Relation::Join(alone).distinct(keys);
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
}
