//! Subqueries get slots, and so do the calls of STABLE user-defined functions that depend on no
//! row: each is computed once, when it is first needed.

use arrow::datatypes::DataType;
use catalog::objects::routines::Volatility;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, lit};
use functions::effects::{fails_readily, is_required_row};
use functions::rewrite::Rewrite;
use functions::routines::as_call;
use logical::nested::{Nested, NestedKind, is_reference};
use logical::relation::{Query, Relation, Subquery, with_stack};
use logical::slots::{Slot, SlotName, column, not_covered, slot_of};

use super::Normalizer;

impl Normalizer<'_> {
    pub(super) fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        *expr = std::mem::take(expr).rewrite_up(|part| self.part(part).map(Transformed::yes))?.data;
        Ok(())
    }

    /// A part whose operands are normalized.
    fn part(&mut self, part: Expr) -> Result<Expr> {
        self.symbols.has_failing_calls |= fails_readily(&part);
        match &part {
            Expr::Column(_) if let Some(slot) = slot_of(&part) => {
                Ok(self.inlining.replacement(slot).cloned().unwrap_or(part))
            }
            _ if is_reference(&part) => not_covered("a column of no scope"),
            Expr::Alias(alias) => Ok(Expr::clone(&alias.expr)),
            Expr::ScalarFunction(call) if let Some(nested) = Nested::of(&part) => {
                self.once(&part, |this| this.subquery(nested, &call.args))
            }
            Expr::ScalarFunction(_) if part.is_volatile_node() => self.volatile_call(part),
            Expr::Placeholder(placeholder) if placeholder.field.is_none() => {
                not_covered("a parameter without a type")
            }
            // DataFusion would compute the elements once and for all.
            Expr::InList(list)
                if list.list.iter().any(|element| element.as_literal().is_none()) =>
            {
                let equal =
                    list.list.iter().map(|element| Expr::clone(&list.expr).eq(element.clone()));
                let any = equal.reduce(Expr::or).unwrap_or_else(|| lit(false));
                Ok(if list.negated { !any } else { any })
            }
            _ => self.simplified(part),
        }
    }

    fn once(&mut self, part: &Expr, make: impl FnOnce(&mut Self) -> Result<Expr>) -> Result<Expr> {
        if let Some(known) = self.known.get(part) {
            return Ok(known.clone());
        }
        let value = make(self)?;
        self.known.insert(part.clone(), value.clone());
        Ok(value)
    }

    /// The normalized rows of a subquery. Those of IN are the same each time that they are read.
    pub(super) fn rows_of(&mut self, nested: &Nested) -> Result<Query> {
        if let Some(read) = self.shared_subquery(nested)? {
            return Ok(read);
        }
        let (mut query, made) = (with_stack(|| nested.query.clone()), nested.query.relation.made());
        // The compiler builds several subqueries from one query, and these may meet in one join.
        if !made.is_disjoint(&self.taken) {
            query.renumber(&mut self.symbols.slots)?;
        }
        self.taken.extend(made);
        let outside = std::mem::replace(&mut self.is_optional, false);
        self.query(&mut query)?;
        self.is_optional = outside;
        if nested.has_effects && matches!(nested.kind, NestedKind::In { .. }) {
            self.materialized(query)
        } else {
            Ok(query)
        }
    }

    fn subquery(&mut self, nested: &Nested, arguments: &[Expr]) -> Result<Expr> {
        let query = self.rows_of(nested)?;
        let negated = match &nested.kind {
            NestedKind::Value(ty) => {
                let slot = self.symbols.slots.add(ty.clone(), SlotName::Subquery);
                let rows =
                    Subquery { is_per_row: nested.is_per_row, ..self.symbols.subquery(query) };
                self.symbols.subqueries.insert(slot, rows);
                return Ok(column(slot));
            }
            NestedKind::Exists => return Ok(self.exists(query.relation)),
            NestedKind::In { negated } => *negated,
        };
        let ([element], [value]) = (query.outputs.as_slice(), arguments) else {
            return not_covered("IN of several columns");
        };
        let mut any = |condition: Expr| -> Result<Expr> {
            let mut block = query.relation.clone().into_block();
            self.symbols.restrict(&mut block, condition)?;
            Ok(self.exists(Relation::Join(block)))
        };
        let found = any(element.clone().eq(value.clone()))?;
        if !negated {
            return Ok(found);
        }
        Ok((!found)
            .and(!any(element.clone().is_null())?)
            .and(value.clone().is_not_null().or(!any(lit(true))?)))
    }

    /// A call that DataFusion takes for volatile, as it does all user-defined functions.
    fn volatile_call(&mut self, part: Expr) -> Result<Expr> {
        let routine =
            as_call(&part).and_then(|call| self.estimator.catalog.routine(call.invocation.oid));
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
        self.once(&part, |this| {
            let slot = this.slot_of_value(&part)?;
            Ok(this.subquery_at(
                slot,
                Query { relation: Relation::unit(), outputs: vec![part.clone()] },
            ))
        })
    }

    /// The slot for the value of a query.
    pub(super) fn slot_for(&mut self, query: Query, ty: DataType) -> Expr {
        let slot = self.symbols.slots.add(ty, SlotName::Subquery);
        self.subquery_at(slot, query)
    }

    pub(super) fn subquery_at(&mut self, slot: Slot, query: Query) -> Expr {
        let subquery = self.symbols.subquery(query);
        self.symbols.subqueries.insert(slot, subquery);
        column(slot)
    }

    /// The slot for whether there is a row.
    pub(super) fn exists(&mut self, relation: Relation) -> Expr {
        self.symbols.has_limits = true;
        self.slot_for(Query { relation: relation.first(1), outputs: Vec::new() }, DataType::Boolean)
    }
}
