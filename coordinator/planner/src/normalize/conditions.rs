//! Conjuncts become the conditions and semi joins of a block, and move into its items.

use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use functions::effects::{fails_readily, has_part};
use functions::tid;
use logical::nested::Nested;
use logical::relation::{Block, Item, Query, Relation};
use logical::slots::{SlotName, SlotSet, column};

use super::Normalizer;
use crate::symbols::Usage;

impl Normalizer<'_> {
    /// The rows of a normalized block for which some conditions hold.
    pub(super) fn filtered(&mut self, mut block: Block, conditions: Vec<Expr>) -> Result<Relation> {
        let mut volatile = Vec::new();
        for mut conjunct in conditions.into_iter().flat_map(split_conjunction_owned) {
            if let (Some(nested), Expr::ScalarFunction(call)) = (Nested::of(&conjunct), &conjunct)
                && nested.is_join()
            {
                let mut values = call.args.clone();
                values.iter_mut().try_for_each(|value| self.expr(value))?;
                // PostgreSQL makes a join of EXISTS, but of IN only without outer references.
                let is_correlated = !values.is_empty() && !nested.references.is_empty();
                let Query { relation, outputs } = self.rows_of(nested)?;
                let mut inner = relation.into_block();
                inner.conditions.extend(
                    outputs.into_iter().zip(values).map(|(element, value)| element.eq(value)),
                );
                self.semi_join(&mut block, inner, is_correlated)?;
                continue;
            }
            self.expr(&mut conjunct)?;
            for part in split_conjunction_owned(self.decided(conjunct)?) {
                match self.symbols.is_volatile(&part) {
                    true => volatile.push(part),
                    false => self.symbols.restrict(&mut block, part)?,
                }
            }
        }
        Ok(volatile.into_iter().fold(Relation::Join(block), Relation::filter))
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
