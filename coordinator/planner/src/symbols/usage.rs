//! The slots that a relation names and makes.

use datafusion::logical_expr::Expr;
use functions::effects::{fails_readily, has_part};
use logical::relation::{Item, Query, Relation};
use logical::slots::{Slot, SlotSet, slots_in};

use crate::symbols::Symbols;

/// Collects the slots that something names, and those that it makes.
pub(crate) struct Usage<'a> {
    symbols: &'a Symbols,
    used: SlotSet,
    pub(crate) made: SlotSet,
    /// Something in it has effects, or another value each time.
    pub(crate) is_volatile: bool,
    /// Something in it fails for everyday values.
    pub(crate) may_fail: bool,
}

impl<'a> Usage<'a> {
    fn new(symbols: &'a Symbols) -> Self {
        Self {
            symbols,
            used: SlotSet::new(),
            made: SlotSet::new(),
            is_volatile: false,
            may_fail: false,
        }
    }

    pub(super) fn of_expr(symbols: &'a Symbols, expr: &Expr) -> Self {
        let mut usage = Self::new(symbols);
        usage.expr(expr);
        usage
    }

    pub(crate) fn of_relation(symbols: &'a Symbols, relation: &Relation) -> Self {
        let mut usage = Self::new(symbols);
        usage.relation(relation);
        usage
    }

    pub(crate) fn of_query(symbols: &'a Symbols, query: &Query) -> Self {
        let mut usage = Self::new(symbols);
        usage.query(query);
        usage
    }

    pub(crate) fn of_item(symbols: &'a Symbols, item: &Item) -> Self {
        let mut usage = Self::new(symbols);
        usage.item(item);
        usage
    }

    /// The outer references.
    pub(crate) fn needs(&self) -> SlotSet {
        &self.used - &self.made
    }

    fn expr(&mut self, expr: &Expr) {
        self.is_volatile |= self.symbols.is_volatile(expr);
        self.may_fail |= self.symbols.has_failing_calls && has_part(expr, fails_readily);
        for slot in slots_in(expr) {
            match self.symbols.subqueries.get(&slot) {
                Some(subquery) => {
                    self.used.extend(&subquery.needs);
                    self.may_fail |= subquery.may_fail && !subquery.needs.is_empty();
                }
                None => _ = self.used.insert(slot),
            }
        }
    }

    fn exprs<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) {
        exprs.into_iter().for_each(|expr| self.expr(expr));
    }

    fn values(&mut self, values: &[(Slot, Expr)]) {
        self.made.extend(values.iter().map(|(slot, _)| slot));
        self.exprs(values.iter().map(|(_, expr)| expr));
    }

    fn query(&mut self, query: &Query) {
        self.relation(&query.relation);
        self.exprs(&query.outputs);
    }

    fn item(&mut self, item: &Item) {
        match item {
            Item::Table(table) => self.made.extend(table.slots()),
            Item::System(system) => self.made.extend(system.slots.clone()),
            Item::Derived(relation) | Item::Left(relation) | Item::Semi { keys: relation, .. } => {
                self.relation(relation)
            }
            Item::Unnest { lists, after, .. } => {
                self.values(lists);
                self.used.extend(after);
            }
        }
    }

    fn relation(&mut self, relation: &Relation) {
        match relation {
            Relation::Join(block) => {
                block.items.iter().for_each(|item| self.item(item));
                self.exprs(block.all_conditions());
            }
            Relation::Compute { input, values } => {
                self.relation(input);
                self.values(values);
            }
            Relation::Aggregate { input, keys, calls } => {
                self.relation(input);
                self.values(keys);
                for (slot, call) in calls {
                    self.made.insert(*slot);
                    self.exprs(call.params.args.iter().chain(call.params.filter.as_deref()));
                }
            }
            Relation::Sort { input, keys } => {
                self.relation(input);
                self.exprs(keys.iter().map(|key| &key.expr));
            }
            Relation::Limit { input, .. } | Relation::Barrier { input } => self.relation(input),
            Relation::Filter { input, condition } | Relation::While { input, condition, .. } => {
                self.relation(input);
                self.expr(condition);
            }
            Relation::Window { input, partition, order, calls } => {
                self.relation(input);
                self.exprs(partition.iter().chain(order.iter().map(|key| &key.expr)));
                for (slot, call) in calls {
                    self.made.insert(*slot);
                    self.exprs(call.params.args.iter().chain(call.params.filter.as_deref()));
                }
            }
            Relation::Materialized { rows, slots } => {
                self.used.extend(&rows.needs);
                self.is_volatile |= rows.has_effects;
                self.may_fail |= rows.may_fail;
                self.made.extend(slots);
            }
            Relation::Tree { item, conditions } => {
                self.made.extend(item.first..=item.oid_slot());
                self.exprs(conditions);
            }
            Relation::Union { branches, slots, .. } => {
                branches.iter().for_each(|branch| self.query(branch));
                self.made.extend(slots);
            }
            Relation::Values { rows, slots } => {
                self.exprs(rows.iter().flatten());
                self.made.extend(slots);
            }
            Relation::Compound { slots, .. }
            | Relation::Given { slots, .. }
            | Relation::Shared { slots, .. }
            | Relation::Provided { slots, .. } => self.made.extend(slots),
            Relation::Recursion { start, step, slots, lists, .. } => {
                self.query(start);
                self.query(step);
                self.made.extend(slots.iter().chain(lists.iter().flatten()));
            }
        }
    }
}
