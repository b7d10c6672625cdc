//! Walks over relations as the compiler builds them. None of them recurses, so depth is no danger.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{
    AggregateFunction, AggregateFunctionParams, WindowFunction, WindowFunctionParams,
};
use datafusion::logical_expr::{Expr, SortExpr};
use functions::effects::{has_part, is_required_row};

use crate::nested::Nested;
use crate::relation::{Block, Compound, Item, Query, Relation, SystemItem, TableItem};
use crate::slots::{Slot, SlotSet};

/// Defines the list of an operator's parts, for reading or for changing.
macro_rules! parts {
    ($Part:ident, $List:ident, $inside:path $(, $mut:tt)?) => {
        /// Something that an operator holds.
        pub enum $Part<'a> {
            Relation(&'a $($mut)? Relation),
            Expr(&'a $($mut)? Expr),
            /// The first of so many slots that it makes.
            Slots(&'a $($mut)? Slot, usize),
        }

        struct $List<'a>(Vec<$Part<'a>>);

        impl<'a> $List<'a> {
            fn input(&mut self, input: &'a $($mut)? Relation) -> &mut Self {
                self.0.push($Part::Relation(input));
                self
            }

            fn exprs(&mut self, all: impl IntoIterator<Item = &'a $($mut)? Expr>) -> &mut Self {
                self.0.extend(all.into_iter().map($Part::Expr));
                self
            }

            fn slots(&mut self, all: impl IntoIterator<Item = &'a $($mut)? Slot>) -> &mut Self {
                all.into_iter().fold(self, |list, slot| list.range(slot, 1))
            }

            fn range(&mut self, first: &'a $($mut)? Slot, count: usize) -> &mut Self {
                self.0.push($Part::Slots(first, count));
                self
            }

            fn each<T>(
                &mut self,
                all: impl IntoIterator<Item = T>,
                add: impl Fn(&mut Self, T) -> &mut Self,
            ) -> &mut Self {
                all.into_iter().fold(self, add)
            }

            fn values(&mut self, all: &'a $($mut)? [(Slot, Expr)]) -> &mut Self {
                self.each(all, |list, (slot, value)| list.exprs([value]).slots([slot]))
            }

            fn keys(&mut self, all: &'a $($mut)? [SortExpr]) -> &mut Self {
                self.each(all, |list, SortExpr { expr, .. }| list.exprs([expr]))
            }

            fn query(&mut self, Query { relation, outputs }: &'a $($mut)? Query) -> &mut Self {
                self.input(relation).exprs(outputs)
            }

            fn table(&mut self, item: &'a $($mut)? TableItem, more: usize) -> &mut Self {
                let count = item.slots().count() + more;
                self.range(&$($mut)? item.first, count)
            }

            fn item(&mut self, item: &'a $($mut)? Item) -> &mut Self {
                match item {
                    Item::Table(table) => self.table(table, 0),
                    Item::System(SystemItem { slots: std::ops::Range { start, end }, .. }) => {
                        let count = *end - *start;
                        self.range(start, count).range(end, 0)
                    }
                    Item::Derived(input) | Item::Left(input) => self.input(input),
                    Item::Unnest { lists, .. } => self.values(lists),
                    Item::Semi { exists, keys, equalities } => {
                        self.input(keys).exprs([exists]).exprs(equalities)
                    }
                }
            }

            fn compound(&mut self, operator: &'a $($mut)? Compound) -> &mut Self {
                match operator {
                    Compound::FullJoin { sides, conditions } => {
                        self.each(&$($mut)? **sides, Self::query).exprs(conditions)
                    }
                    Compound::GroupingSets { input, keys, sets, calls } => {
                        self.input(input).values(keys).each(sets, Self::slots).exprs(calls)
                    }
                }
            }

            fn aggregate(&mut self, call: &'a $($mut)? (Slot, AggregateFunction)) -> &mut Self {
                let (slot, AggregateFunction { params, .. }) = call;
                let AggregateFunctionParams { args, filter, .. } = params;
                self.each(filter, |list, it| list.exprs([&$($mut)? **it]));
                self.exprs(args).slots([slot])
            }

            fn window(&mut self, call: &'a $($mut)? (Slot, WindowFunction)) -> &mut Self {
                let (slot, WindowFunction { params, .. }) = call;
                let WindowFunctionParams { args, filter, partition_by, order_by, .. } = params;
                self.each(filter, |list, it| list.exprs([&$($mut)? **it]));
                self.exprs(args).exprs(partition_by).keys(order_by).slots([slot])
            }

            fn of(relation: &'a $($mut)? Relation) -> Vec<$Part<'a>> {
                let mut list = Self(Vec::new());
                match relation {
                    Relation::Join(Block { items, conditions }) => {
                        list.each(items, Self::item).exprs(conditions)
                    }
                    Relation::Compute { input, values } => list.input(input).values(values),
                    Relation::Filter { input, condition } => {
                        list.input(input).exprs([&$($mut)? **condition])
                    }
                    Relation::While { input, condition, count } => {
                        list.input(input).exprs([&$($mut)? **condition, count])
                    }
                    Relation::Aggregate { input, keys, calls } => {
                        list.input(input).values(keys).each(calls, Self::aggregate)
                    }
                    Relation::Sort { input, keys } => list.input(input).keys(keys),
                    Relation::Limit { input, skip, fetch } => {
                        list.input(input).exprs(skip).exprs(fetch)
                    }
                    Relation::Barrier { input } => list.input(input),
                    Relation::Window { input, partition, order, calls } => {
                        list.input(input).exprs(partition).keys(order).each(calls, Self::window)
                    }
                    Relation::Materialized { rows, slots } => {
                        list.query(&$($mut)? $inside(rows).query).slots(slots)
                    }
                    Relation::Tree { item, conditions } => list.table(item, 1).exprs(conditions),
                    Relation::Provided { arguments, slots, .. } => {
                        list.exprs(arguments).slots(slots)
                    }
                    Relation::Compound { operator, slots } => list.compound(operator).slots(slots),
                    Relation::Union { branches, slots, .. } => {
                        list.each(branches, Self::query).slots(slots)
                    }
                    Relation::Values { rows, slots } => list.each(rows, Self::exprs).slots(slots),
                    Relation::Given { slots, .. } | Relation::Shared { slots, .. } => {
                        list.slots(slots)
                    }
                    Relation::Recursion { start, step, slots, lists, .. } => {
                        list.query(start).query(step).slots(slots).each(lists, Self::slots)
                    }
                };
                list.0
            }
        }
    };
}

parts!(Part, List, Arc::as_ref);
parts!(PartMut, ListMut, Arc::make_mut, mut);

impl Relation {
    /// What this operator itself holds. An input comes before the expressions over it.
    pub fn parts_mut(&mut self) -> Vec<PartMut<'_>> {
        ListMut::of(self)
    }

    /// Changes the expressions and slots of all its operators, but not those of subqueries.
    pub fn change(&mut self, mut change: impl FnMut(PartMut<'_>) -> Result<()>) -> Result<()> {
        let mut left = self.parts_mut();
        while let Some(part) = left.pop() {
            match part {
                PartMut::Relation(input) => left.extend(input.parts_mut()),
                other => change(other)?,
            }
        }
        Ok(())
    }

    /// The expressions of all its operators, but not those of subqueries.
    pub fn exprs(&self) -> impl Iterator<Item = &Expr> {
        Walk::shallow(self).filter_map(Part::into_expr)
    }

    /// The slots that these operators make.
    pub fn made(&self) -> SlotSet {
        Walk::shallow(self).flat_map(Part::into_slots).collect()
    }
}

impl Item {
    /// See [`Relation::made`].
    pub fn made(&self) -> SlotSet {
        let left = std::mem::take(&mut List(Vec::new()).item(self).0);
        Walk { left, entered: None }.flat_map(Part::into_slots).collect()
    }
}

impl Query {
    /// All its operators and those of its subqueries and shared queries, each before its inputs.
    pub fn relations(&self) -> impl Iterator<Item = &Relation> {
        Walk::deep(self)
            .filter_map(|part| if let Part::Relation(it) = part { Some(it) } else { None })
    }

    /// Whether a part of any expression is of a kind. A subquery counts as its expressions.
    pub fn has_part(&self, mut is_it: impl FnMut(&Expr) -> bool) -> bool {
        Walk::deep(self)
            .filter_map(Part::into_expr)
            .any(|expr| has_part(expr, |part| Nested::of(part).is_none() && is_it(part)))
    }

    /// Whether it may answer something else each time. Any user-defined function counts.
    pub fn is_volatile(&self) -> bool {
        self.has_part(|part| part.is_volatile_node() && !is_required_row(part))
    }
}

impl<'a> Part<'a> {
    fn into_slots(self) -> std::ops::Range<Slot> {
        if let Self::Slots(first, count) = self { *first..first + count } else { 0..0 }
    }

    fn into_expr(self) -> Option<&'a Expr> {
        if let Self::Expr(expr) = self { Some(expr) } else { None }
    }
}

struct Walk<'a> {
    /// The next one last.
    left: Vec<Part<'a>>,
    /// The addresses of the subqueries that were entered; `None` if none are to be.
    entered: Option<BTreeSet<usize>>,
}

impl<'a> Walk<'a> {
    fn shallow(relation: &'a Relation) -> Self {
        Self { left: vec![Part::Relation(relation)], entered: None }
    }

    fn deep(query: &'a Query) -> Self {
        Self { left: parts_of(query).collect(), entered: Some(BTreeSet::new()) }
    }
}

fn parts_of(query: &Query) -> impl Iterator<Item = Part<'_>> {
    query.outputs.iter().rev().map(Part::Expr).chain([Part::Relation(&query.relation)])
}

impl<'a> Iterator for Walk<'a> {
    type Item = Part<'a>;

    fn next(&mut self) -> Option<Part<'a>> {
        let part = self.left.pop()?;
        match (&part, &mut self.entered) {
            (&Part::Relation(Relation::Shared { rows, .. }), Some(entered)) => {
                let new = entered.insert(Arc::as_ptr(rows).addr()).then_some(&rows.query);
                self.left.extend(new.into_iter().flat_map(parts_of));
            }
            (Part::Relation(relation), _) => {
                common::tasks::interrupt::check();
                self.left.extend(List::of(relation).into_iter().rev());
            }
            (&Part::Expr(expr), Some(entered)) => {
                _ = expr.apply(|part| {
                    let new = Nested::of(part)
                        .filter(|it| entered.insert(std::ptr::from_ref(*it).addr()));
                    self.left.extend(new.into_iter().flat_map(|it| parts_of(&it.query)));
                    Ok(TreeNodeRecursion::Continue)
                });
            }
            _ => {}
        }
        Some(part)
    }
}
