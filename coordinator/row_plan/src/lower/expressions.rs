//! Expressions over slots. Subqueries get slots, and so do the calls of STABLE user-defined
//! functions that depend on no row: each is computed once, when it is first needed.

use std::sync::Arc;

use arrow::datatypes::DataType;
use catalog::objects::routines::Volatility;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, lit};
use functions::effects::{fails_readily, is_required_row};
use functions::routines::as_call;

use super::Lowering;
use crate::relation::{Query, Relation, Subquery};
use crate::slots::{Slot, SlotName, column, not_covered};

impl Lowering<'_> {
    /// An expression over the innermost scope.
    pub(super) fn expr(&mut self, expr: &Expr) -> Result<Expr> {
        Ok(expr.clone().transform_up(|part| self.part(part).map(Transformed::yes))?.data)
    }

    pub(super) fn exprs<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    /// A part whose operands are translated.
    fn part(&mut self, part: Expr) -> Result<Expr> {
        self.symbols.has_failing_calls |= fails_readily(&part);
        match part {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => self.value_of(&column),
            Expr::Alias(alias) => Ok(*alias.expr),
            Expr::ScalarSubquery(subquery) => self.scalar_subquery(subquery.subquery),
            Expr::Exists(exists) => {
                let query = self.query(&exists.subquery.subquery)?;
                let found = self.exists(query.relation);
                Ok(if exists.negated { !found } else { found })
            }
            Expr::InSubquery(within) => self.in_subquery(within),
            Expr::ScalarFunction(_) if part.is_volatile_node() => self.volatile_call(part),
            Expr::Placeholder(ref placeholder) if placeholder.field.is_none() => {
                not_covered("a parameter without a type")
            }
            // DataFusion would compute the elements once and for all.
            Expr::InList(ref list)
                if list.list.iter().any(|element| element.as_literal().is_none()) =>
            {
                let equal =
                    list.list.iter().map(|element| Expr::clone(&list.expr).eq(element.clone()));
                let any = equal.reduce(Expr::or).unwrap_or_else(|| lit(false));
                Ok(if list.negated { !any } else { any })
            }
            Expr::SetComparison(_) | Expr::GroupingSet(_) | Expr::Unnest(_) => {
                not_covered("this expression")
            }
            other => self.simplified(other),
        }
    }

    fn scalar_subquery(&mut self, plan: Arc<LogicalPlan>) -> Result<Expr> {
        let mut known = self.scopes.last().into_iter().flat_map(|scope| &scope.subqueries);
        if let Some((_, value)) = known.find(|(other, _)| *other == plan) {
            return Ok(value.clone());
        }
        let query = self.query(&plan)?;
        let value = self.slot_for(query, plan.schema().field(0).data_type().clone());
        if let Some(scope) = self.scopes.last_mut() {
            scope.subqueries.push((plan, value.clone()));
        }
        Ok(value)
    }

    /// A call that DataFusion takes for volatile, as it does all user-defined functions.
    fn volatile_call(&mut self, part: Expr) -> Result<Expr> {
        let routine = as_call(&part).and_then(|call| self.catalog.routine(call.invocation.oid));
        let stable = routine.filter(|routine| match routine.volatility {
            Volatility::Immutable => true,
            Volatility::Stable => !self.changes_settings,
            Volatility::Volatile => false,
        });
        let Some(routine) = stable else {
            self.symbols.has_volatile_calls = true;
            if let Expr::ScalarFunction(call) = &part
                && !is_required_row(&part)
            {
                self.volatile_calls.add(&call.func, call.args.first().and_then(Expr::as_literal));
            }
            return self.simplified(part);
        };
        self.symbols.stable_routines.insert(routine.oid);
        if !self.symbols.needs(&part).is_empty() || self.symbols.is_volatile(&part) {
            return Ok(part);
        }
        let slot = self.slot_of_value(&part)?;
        Ok(self.subquery_at(slot, Query { relation: Relation::unit(), outputs: vec![part] }))
    }

    /// A new slot with the type and the name of a value.
    pub(super) fn slot_of_value(&mut self, value: &Expr) -> Result<Slot> {
        let ty = value.get_type(&self.symbols.slots)?;
        Ok(self.symbols.slots.add(ty, SlotName::Value(Box::new(value.clone()))))
    }

    fn value_of(&mut self, name: &Column) -> Result<Expr> {
        let found = self
            .scopes
            .iter()
            .rev()
            .find_map(|scope| scope.values.get(scope.schema.maybe_index_of_column(name)?));
        let Some(value) = found else { return not_covered("a column of no scope") };
        value.apply(|_| {
            self.copied += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(value.clone())
    }

    /// The slot for the value of a query.
    pub(super) fn slot_for(&mut self, query: Query, ty: DataType) -> Expr {
        let slot = self.symbols.slots.add(ty, SlotName::Subquery);
        self.subquery_at(slot, query)
    }

    fn subquery_at(&mut self, slot: Slot, query: Query) -> Expr {
        let subquery = Subquery::new(query, &self.symbols);
        self.symbols.subqueries.insert(slot, subquery);
        column(slot)
    }

    /// The slot for whether there is a row.
    pub(super) fn exists(&mut self, relation: Relation) -> Expr {
        self.slot_for(Query { relation: relation.first(1), outputs: Vec::new() }, DataType::Boolean)
    }

    /// The compiler leaves IN a subquery only where NULL counts as FALSE.
    fn in_subquery(
        &mut self,
        InSubquery { expr: value, subquery, negated }: InSubquery,
    ) -> Result<Expr> {
        let Query { relation, outputs } = self.repeatable(&subquery.subquery)?;
        let [element] = outputs.as_slice() else { return not_covered("IN of several columns") };
        let mut any = |condition: Option<Expr>| -> Result<Expr> {
            let mut block = relation.clone().into_block();
            condition
                .into_iter()
                .try_for_each(|condition| self.symbols.restrict(&mut block, condition))?;
            Ok(self.exists(Relation::Join(block)))
        };
        let found = any(Some(element.clone().eq(Expr::clone(&value))))?;
        if !negated {
            return Ok(found);
        }
        Ok((!found)
            .and(!any(Some(element.clone().is_null()))?)
            .and(value.is_not_null().or(!any(None)?)))
    }
}
