//! Puts values in place of columns, also inside subqueries.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ScalarUDF};
use functions::rewrite::Rewrite;

use crate::nested::{Nested, add_references, is_reference, references};
use crate::parts::PartMut;
use crate::relation::{Query, Relation, with_stack};
use crate::slots::{Slots, column, slot_of};

/// One replacement in any number of expressions. A subquery that they share stays shared.
pub struct Substitution<'a> {
    /// The value for a column, or for a whole subquery of the outermost query.
    value: &'a dyn Fn(&Expr) -> Option<Expr>,
    copies: HashMap<Arc<ScalarUDF>, Arc<ScalarUDF>>,
}

impl<'a> Substitution<'a> {
    pub fn new(value: &'a dyn Fn(&Expr) -> Option<Expr>) -> Self {
        Self { value, copies: HashMap::new() }
    }

    pub fn of(&mut self, expr: Expr) -> Result<Expr> {
        Ok(expr.rewrite_up(|part| self.part(part).map(Transformed::yes))?.data)
    }

    pub fn in_expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.of(std::mem::take(expr)).map(|done| *expr = done)
    }

    pub fn in_relation(&mut self, relation: &mut Relation) -> Result<()> {
        relation
            .change(|part| if let PartMut::Expr(expr) = part { self.in_expr(expr) } else { Ok(()) })
    }

    pub fn in_query(&mut self, query: &mut Query) -> Result<()> {
        self.in_relation(&mut query.relation)?;
        query.outputs.iter_mut().try_for_each(|output| self.in_expr(output))
    }

    fn part(&mut self, part: Expr) -> Result<Expr> {
        let nested = Nested::of(&part);
        if (nested.is_some() || is_reference(&part))
            && let Some(value) = (self.value)(&part)
        {
            return Ok(value);
        }
        let (Some(nested), Expr::ScalarFunction(call)) = (nested, &part) else { return Ok(part) };
        if !self.copies.contains_key(&call.func) {
            let Some(copy) = with_stack(|| self.copy(nested))? else { return Ok(part) };
            self.copies.insert(Arc::clone(&call.func), Arc::new(ScalarUDF::new_from_impl(copy)));
        }
        Ok(self.copies[&call.func].call(call.args.clone()))
    }

    /// `None` if the subquery names none of the replaced columns.
    fn copy(&mut self, nested: &Nested) -> Result<Option<Nested>> {
        let values: Vec<_> = nested.references.iter().map(self.value).collect();
        if values.iter().all(Option::is_none) {
            return Ok(None);
        }
        let mut copy = Nested { references: Vec::new(), ..nested.clone() };
        for (value, old) in values.iter().zip(&nested.references) {
            add_references(&mut copy.references, references(value.as_ref().unwrap_or(old)));
        }
        self.in_query(&mut copy.query)?;
        Ok(Some(copy))
    }
}

impl Query {
    /// Gives all that it makes new slots.
    pub fn renumber(&mut self, slots: &mut Slots) -> Result<()> {
        let made = self.relation.made();
        let Some((first, last)) = made.first().zip(made.last()) else { return Ok(()) };
        let shift = slots.count() - first;
        for slot in *first..=*last {
            slots.copy(slot);
        }
        let moved =
            |leaf: &Expr| slot_of(leaf).filter(|it| made.contains(it)).map(|it| column(it + shift));
        Substitution::new(&moved).in_query(self)?;
        self.relation.change(|part| {
            if let PartMut::Slots(first, _) = part {
                *first += shift;
            }
            Ok(())
        })
    }
}
