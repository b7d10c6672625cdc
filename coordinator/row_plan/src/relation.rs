//! The logical form of a query.
//!
//! There are no projections: whoever uses a computed column has its expression. A relation may name
//! slots that it does not make; these are its outer references, and it is computed for each of
//! their values. A subquery in an expression is a slot too, and is computed where that is first
//! needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::Table;
use datafusion::common::TableReference;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, SortExpr};
use query::system::SystemTable;

use crate::slots::{Slot, SlotSet, Slots, column, slots_in};

/// Rows.
#[derive(Clone, Debug)]
pub(crate) enum Relation {
    Join(Block),
    /// Values that must be computed here: below an outer join, or because they are volatile.
    Compute {
        input: Box<Self>,
        values: Vec<(Slot, Expr)>,
    },
    Aggregate {
        input: Box<Self>,
        keys: Vec<(Slot, Expr)>,
        calls: Vec<(Slot, AggregateFunction)>,
    },
    Sort {
        input: Box<Self>,
        keys: Vec<SortExpr>,
    },
    Limit {
        input: Box<Self>,
        skip: Option<Expr>,
        fetch: Option<Expr>,
    },
    /// A security barrier over anything but one table: only leakproof conditions move into it.
    Barrier {
        input: Box<Self>,
    },
    /// `row_number()`.
    Number {
        input: Box<Self>,
        partition: Vec<Expr>,
        order: Vec<SortExpr>,
        slot: Slot,
    },
    Union {
        branches: Vec<Query>,
        slots: Vec<Slot>,
    },
    Values {
        rows: Vec<Vec<Expr>>,
        slots: Vec<Slot>,
    },
    /// Rows that come with each execution.
    Given {
        name: TableReference,
        slots: Vec<Slot>,
    },
    /// The step is computed for each row that is new, whose values are in the slots.
    Recursion {
        start: Box<Query>,
        step: Box<Query>,
        slots: Vec<Slot>,
        is_distinct: bool,
    },
}

/// Rows with their columns.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) relation: Relation,
    pub(crate) outputs: Vec<Expr>,
}

/// The product of some items, where all conditions hold. Without items it is one row.
#[derive(Clone, Debug, Default)]
pub(crate) struct Block {
    pub(crate) items: Vec<Item>,
    pub(crate) conditions: Vec<Expr>,
}

impl Block {
    /// Its conditions, followed by those of its semi joins.
    pub(crate) fn all_conditions(&self) -> Vec<&Expr> {
        let mut all: Vec<&Expr> = self.conditions.iter().collect();
        for item in &self.items {
            if let Item::Semi { exists, equalities, .. } = item {
                all.extend(equalities.iter().chain([exists]));
            }
        }
        all
    }
}

/// A factor of a block. It may name the slots of others, and then comes after them.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    Table(TableItem),
    System(SystemItem),
    Derived(Relation),
    /// A row of NULLs where it has none. The condition of the join is one of its own.
    Left(Relation),
    /// The elements of lists, side by side.
    Unnest {
        lists: Vec<(Slot, Expr)>,
        keeps_empty: bool,
        after: SlotSet,
    },
    /// Either `exists` holds, which is a subquery; or, which is the same, the distinct `keys` of
    /// that are joined by `equalities`.
    Semi {
        exists: Expr,
        keys: Relation,
        equalities: Vec<Expr>,
    },
}

/// A table, whose slots are its visible columns, and its rows' keys, versions and `xmin`.
#[derive(Clone, Debug)]
pub(crate) struct TableItem {
    pub(crate) table: Arc<Table>,
    pub(crate) first: Slot,
    /// For each visible column its position in the stored row.
    pub(crate) positions: Vec<usize>,
    /// For each security barrier over it alone, the conditions of its block that are beneath.
    pub(crate) barriers: Vec<Vec<Expr>>,
}

impl TableItem {
    pub(crate) fn key_slot(&self) -> Slot {
        self.first + self.positions.len()
    }

    pub(crate) fn version_slot(&self) -> Slot {
        self.key_slot() + 1
    }

    pub(crate) fn xmin_slot(&self) -> Slot {
        self.key_slot() + 2
    }

    pub(crate) fn slots(&self) -> std::ops::RangeInclusive<Slot> {
        self.first..=self.xmin_slot()
    }

    /// The slot of a position in the stored row, if that is visible.
    pub(crate) fn slot_at(&self, position: usize) -> Option<Slot> {
        self.positions.iter().position(|other| *other == position).map(|at| self.first + at)
    }

    /// The same of an attnum.
    pub(crate) fn column(&self, attnum: i16) -> Option<Expr> {
        self.slot_at(usize::try_from(attnum - 1).ok()?).map(column)
    }
}

/// A system relation, with a slot for each of its columns.
#[derive(Clone, Debug)]
pub(crate) struct SystemItem {
    pub(crate) table: SystemTable,
    pub(crate) slots: std::ops::Range<Slot>,
}

/// A subquery in an expression: its one value, or without outputs whether it has a row.
#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) query: Query,
    /// Its outer references.
    pub(crate) needs: SlotSet,
}

/// What all relations of a statement share.
#[derive(Debug, Default)]
pub(crate) struct Symbols {
    pub(crate) slots: Slots,
    pub(crate) subqueries: BTreeMap<Slot, Subquery>,
}

impl Symbols {
    /// The slots without which an expression cannot be computed.
    pub(crate) fn needs(&self, expr: &Expr) -> SlotSet {
        let mut usage = Usage::new(self);
        usage.expr(expr);
        usage.used
    }

    pub(crate) fn has_subquery(&self, expr: &Expr) -> bool {
        slots_in(expr).iter().any(|slot| self.subqueries.contains_key(slot))
    }
}

/// Collects the slots that something names, and those that it makes.
pub(crate) struct Usage<'a> {
    symbols: &'a Symbols,
    used: SlotSet,
    pub(crate) made: SlotSet,
}

impl<'a> Usage<'a> {
    fn new(symbols: &'a Symbols) -> Self {
        Self { symbols, used: SlotSet::new(), made: SlotSet::new() }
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
        for slot in slots_in(expr) {
            match self.symbols.subqueries.get(&slot) {
                Some(subquery) => self.used.extend(&subquery.needs),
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
                for item in &block.items {
                    self.item(item);
                    if let Item::Semi { exists, .. } = item {
                        self.expr(exists);
                    }
                }
                self.exprs(&block.conditions);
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
            Relation::Number { input, partition, order, slot } => {
                self.relation(input);
                self.exprs(partition.iter().chain(order.iter().map(|key| &key.expr)));
                self.made.insert(*slot);
            }
            Relation::Union { branches, slots } => {
                branches.iter().for_each(|branch| self.query(branch));
                self.made.extend(slots);
            }
            Relation::Values { rows, slots } => {
                self.exprs(rows.iter().flatten());
                self.made.extend(slots);
            }
            Relation::Given { slots, .. } => self.made.extend(slots),
            Relation::Recursion { start, step, slots, .. } => {
                self.query(start);
                self.query(step);
                self.made.extend(slots);
            }
        }
    }
}

impl Relation {
    /// One row without values.
    pub(crate) fn unit() -> Self {
        Self::Join(Block::default())
    }

    pub(crate) fn into_block(self) -> Block {
        match self {
            Self::Join(block) => block,
            other => Block { items: vec![Item::Derived(other)], conditions: Vec::new() },
        }
    }

    /// The same behind a security barrier. One table stays an item of its block, so that it can be
    /// looked up by the rows of others, and read in the order of an index.
    pub(crate) fn behind_barrier(self) -> Self {
        let mut block = self.into_block();
        let beneath = block.all_conditions().into_iter().cloned().collect();
        match block.items.as_mut_slice() {
            [Item::Table(table), others @ ..]
                if others.iter().all(|item| matches!(item, Item::Semi { .. })) =>
            {
                table.barriers.push(beneath);
                Self::Join(block)
            }
            _ => Self::Barrier { input: Box::new(Self::Join(block)) },
        }
    }

    /// The first rows.
    pub(crate) fn first(self, count: i64) -> Self {
        Self::Limit {
            input: Box::new(self),
            skip: None,
            fetch: Some(datafusion::logical_expr::lit(count)),
        }
    }
}
