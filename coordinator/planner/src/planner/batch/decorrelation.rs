//! Relations with outer references as inputs of joins.
//!
//! Correlated conditions are pulled up through inner joins and projections, and become the join's.
//! Beneath an aggregate without groups they must be equalities, whose inner sides become its keys.
//! Any other correlated relation is left to the row executor, which runs it for each outer row.

use datafusion::common::{JoinType, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit, when};
use functions::effects::{fails_readily, has_part};
use logical::relation::{Item, Relation, Subquery, is_count};
use logical::slots::{Slot, SlotSet, column, slot_of, slots_in, substituted};

use super::builder::{Builder, Subtree, rows_only};
use crate::symbols::Usage;

/// The right side of a left, semi or anti join.
pub(super) struct Dependent {
    pub(super) rows: Subtree,
    pub(super) kind: JoinType,
    pub(super) conditions: Vec<Expr>,
    /// Its slots that get their values after the join.
    pub(super) afterwards: Vec<(Slot, Expr)>,
}

/// A relation without the blocks around it that add nothing.
fn unwrapped(relation: &Relation) -> &Relation {
    match relation {
        Relation::Join(block)
            if let ([Item::Derived(inner)], []) = (&*block.items, &*block.conditions) =>
        {
            unwrapped(inner)
        }
        other => other,
    }
}

/// The rows that EXISTS looks for.
fn sought(subquery: &Subquery) -> Option<&Relation> {
    match &subquery.query.relation {
        Relation::Limit { input, .. } if subquery.query.outputs.is_empty() => Some(input),
        _ => None,
    }
}

impl<'a> Builder<'_, 'a> {
    pub(super) fn outer_references(&self, relation: &Relation) -> SlotSet {
        &Usage::of_relation(self.planner.symbols, relation).needs() - self.outer
    }

    /// A relation without its correlated conditions, and these. Building it fails if it has other
    /// outer references.
    fn pulled_up(&self, relation: &Relation) -> (Relation, Vec<Expr>) {
        let (mut rest, mut pulled) = (relation.clone(), Vec::new());
        self.pull_up(&mut rest, &self.outer_references(relation), &mut pulled);
        (rest, pulled)
    }

    fn pull_up(&self, relation: &mut Relation, outer: &SlotSet, pulled: &mut Vec<Expr>) {
        match relation {
            Relation::Join(block) => {
                let is_correlated = |one: &mut Expr| !self.needs(one).is_disjoint(outer);
                pulled.extend(block.conditions.extract_if(.., is_correlated));
                for item in &mut block.items {
                    if let Item::Derived(inner) = item {
                        self.pull_up(inner, outer, pulled);
                    }
                }
            }
            Relation::Compute { input, values }
                if !values.iter().any(|(_, value)| has_part(value, fails_readily)) =>
            {
                self.pull_up(input, outer, pulled)
            }
            _ => {}
        }
    }

    pub(super) fn dependent(&mut self, relation: &Relation, kind: JoinType) -> Result<Dependent> {
        let (mut relation, mut afterwards) = (relation.clone(), Vec::new());
        // A value that may fail is computed only for the rows that have found a partner.
        if let (Relation::Compute { values, .. }, JoinType::Left) = (&mut relation, kind) {
            let found = self.planner.new_slot(&lit(true))?;
            for (slot, value) in values.iter_mut().filter(|it| has_part(&it.1, fails_readily)) {
                let null = lit(ScalarValue::try_from(self.planner.slots.ty(*slot))?);
                afterwards
                    .push((*slot, when(column(found), std::mem::replace(value, null)).end()?));
            }
            values.push((found, lit(true)));
        }
        let (rest, conditions) = self.pulled_up(&relation);
        Ok(Dependent { rows: self.relation(&rest)?, kind, conditions, afterwards })
    }

    /// `None` unless the relation is a correlated aggregate of one row.
    pub(super) fn correlated_aggregate(
        &mut self,
        relation: &Relation,
    ) -> Result<Option<Dependent>> {
        match unwrapped(relation) {
            Relation::Aggregate { input, keys, calls }
                if keys.is_empty() && !self.outer_references(relation).is_empty() =>
            {
                Ok(Some(self.grouped_by_correlation(input, calls)?.0))
            }
            _ => Ok(None),
        }
    }

    /// Also returns a key, which is NULL only where the join has found no group.
    fn grouped_by_correlation(
        &mut self,
        input: &Relation,
        calls: &[(Slot, AggregateFunction)],
    ) -> Result<(Dependent, Slot)> {
        let (outer, (rest, pulled)) = (self.outer_references(input), self.pulled_up(input));
        let (mut keys, mut conditions) = (Vec::new(), Vec::new());
        for condition in pulled {
            if self.needs(&condition).is_subset(&outer) {
                conditions.push(condition);
                continue;
            }
            let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
                return rows_only();
            };
            let (own, theirs) = if self.needs(&left).is_disjoint(&outer) {
                (*left, *right)
            } else {
                (*right, *left)
            };
            let slot = self.planner.new_slot(&own)?;
            conditions.push(theirs.eq(column(slot)));
            keys.push((slot, own));
        }
        let Some(&(key, _)) = keys.first() else { return rows_only() };
        let grouped = Relation::Aggregate { input: Box::new(rest), keys, calls: calls.to_vec() };
        // It is also computed for the groups that no outer row asks for.
        if Usage::of_relation(self.planner.symbols, &grouped).may_fail {
            return rows_only();
        }
        let counts = calls.iter().filter(|(_, call)| is_count(call));
        let or_zero =
            |slot| Ok((slot, when(column(slot).is_null(), lit(0_i64)).otherwise(column(slot))?));
        let afterwards = counts.map(|(slot, _)| or_zero(*slot)).collect::<Result<_>>()?;
        let rows = self.relation(&grouped)?;
        Ok((Dependent { rows, kind: JoinType::Left, conditions, afterwards }, key))
    }

    pub(super) fn correlated_subquery(&self, slot: Slot) -> Option<&'a Subquery> {
        self.planner.symbols.subqueries.get(&slot).filter(|it| !it.needs.is_subset(self.outer))
    }

    /// The joins for a condition's correlated subqueries, and what is left of the condition.
    pub(super) fn decorrelated(
        &mut self,
        condition: &Expr,
    ) -> Result<(Vec<Dependent>, Option<Expr>)> {
        let (operand, kind) = match condition {
            Expr::Not(operand) => (operand.as_ref(), JoinType::LeftAnti),
            other => (other, JoinType::LeftSemi),
        };
        let subquery = slot_of(operand).and_then(|slot| self.correlated_subquery(slot));
        if let Some(rows) = subquery.filter(|it| !it.may_fail).and_then(sought) {
            return Ok((vec![self.dependent(rows, kind)?], None));
        }
        let mut rest = condition.clone();
        let joins = self.subquery_joins(std::slice::from_mut(&mut rest))?;
        if self.planner.suits_batches(&rest, true) { Ok((joins, Some(rest))) } else { rows_only() }
    }

    /// Replaces the correlated subqueries of expressions by values of the returned joins.
    fn subquery_joins(&mut self, exprs: &mut [Expr]) -> Result<Vec<Dependent>> {
        let (mut joins, mut values) = (Vec::new(), Vec::new());
        for slot in exprs.iter().flat_map(slots_in).collect::<SlotSet>() {
            let Some(subquery) = self.correlated_subquery(slot) else { continue };
            let (join, value) = match (sought(subquery), subquery.query.outputs.first()) {
                (Some(rows), _) => {
                    let (join, key) = self.grouped_by_correlation(rows, &[])?;
                    (join, column(key).is_not_null())
                }
                (_, Some(value))
                    if let Some(join) = self.correlated_aggregate(&subquery.query.relation)? =>
                {
                    (join, value.clone())
                }
                _ => return rows_only(),
            };
            joins.push(join);
            values.push((slot, value));
        }
        for expr in exprs.iter_mut().filter(|_| !values.is_empty()) {
            *expr = substituted(expr, &values)?;
        }
        Ok(joins)
    }

    /// Joins rows with the correlated subqueries of some expressions over them.
    pub(super) fn join_subqueries(
        &mut self,
        mut input: Subtree,
        exprs: &mut [Expr],
    ) -> Result<Subtree> {
        for join in self.subquery_joins(exprs)? {
            // A condition or a sort key may have had the same subquery.
            if !join.rows.slots.is_disjoint(&input.slots) {
                continue;
            }
            if input.is_sorted {
                return rows_only();
            }
            input = self.join_dependent(&input, &join)?;
        }
        Ok(input)
    }
}
