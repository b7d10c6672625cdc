//! `min` and `max` of indexed columns, each as the first row in an order.

use datafusion::error::Result;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{ExprSchemable, SortExpr};
use logical::relation::{Item, Query, Relation};
use logical::slots::{Slot, SlotName};

use super::Normalizer;
use crate::access::structures::{extreme_key, structures};

impl Normalizer<'_> {
    /// The one row of an aggregation without keys, if all of its calls are such.
    pub(super) fn extremes(
        &mut self,
        input: &Relation,
        calls: &[(Slot, AggregateFunction)],
    ) -> Result<Option<Relation>> {
        let keys = calls.iter().map(|(slot, call)| self.order_for(input, *slot, call));
        let Some(keys) = keys.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()) else {
            return Ok(None);
        };
        let mut values = Vec::new();
        for ((slot, call), key) in calls.iter().zip(keys) {
            let mut block = input.clone().into_block();
            self.symbols.restrict(&mut block, key.expr.clone().is_not_null())?;
            let sorted = Relation::Sort { input: Box::new(Relation::Join(block)), keys: vec![key] };
            let first = Query { relation: sorted.first(1), outputs: call.params.args.clone() };
            // An outer join makes NULL only of the slots that its optional side makes.
            if self.is_optional {
                values.push((*slot, self.slot_for(first, self.symbols.slots.ty(*slot).clone())));
            } else {
                self.symbols.slots.rename(*slot, SlotName::Subquery);
                self.subquery_at(*slot, first);
            }
        }
        Ok(Some(Relation::unit().computing(values)))
    }

    fn order_for(
        &self,
        input: &Relation,
        slot: Slot,
        call: &AggregateFunction,
    ) -> Option<SortExpr> {
        let item = match input {
            Relation::Tree { item, .. } => item,
            Relation::Join(block) => match block.items.as_slice() {
                [Item::Table(item) | Item::Derived(Relation::Tree { item, .. })] => item,
                _ => return None,
            },
            _ => return None,
        };
        let ([value], None) = (call.params.args.as_slice(), &call.params.filter) else {
            return None;
        };
        let name =
            call.func.name().split('(').next().filter(|name| matches!(*name, "min" | "max"))?;
        let structures = structures(item, self.estimator.catalog, self.estimator.props).ok()?;
        let key = extreme_key(&structures, value, call.func.name().contains("(citext)"))?;
        let ty = value.get_type(&self.symbols.slots).ok()?;
        (ty == *self.symbols.slots.ty(slot)).then(|| SortExpr::new(key, name == "min", false))
    }
}
