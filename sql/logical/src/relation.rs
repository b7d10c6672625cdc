//! Relations: the operators of the logical form.
//!
//! There are no projections: whoever uses a computed column has its expression. A relation may name
//! slots that it does not make; these are its outer references, and it is computed for each of
//! their values.

use std::sync::Arc;

use arrow::datatypes::DataType;
use batch::system::SystemTable;
use catalog::objects::Table;
use datafusion::catalog::TableProvider;
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction};
use datafusion::logical_expr::{Expr, SortExpr, lit};

use crate::shared::SharedQuery;
use crate::slots::{Slot, SlotName, SlotSet, Slots, column, columns, slot_of};

/// Rows.
#[derive(Clone, Debug)]
pub enum Relation {
    Join(Block),
    /// Values that must be computed here: below an outer join, or because they are volatile.
    Compute {
        input: Box<Self>,
        values: Vec<(Slot, Expr)>,
    },
    /// A volatile condition, which is evaluated once for each row of its input. Before
    /// normalization,
    /// also the ON of an outer join.
    Filter {
        input: Box<Self>,
        condition: Box<Expr>,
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
    /// The rows before the first for which a condition does not hold. There are about `count`.
    While {
        input: Box<Self>,
        condition: Box<Expr>,
        count: Expr,
    },
    /// A security barrier over anything but one table: only leakproof conditions move into it.
    Barrier {
        input: Box<Self>,
    },
    /// Window functions with the same partitions and order.
    Window {
        input: Box<Self>,
        partition: Vec<Expr>,
        order: Vec<SortExpr>,
        calls: Vec<(Slot, WindowFunction)>,
    },
    /// Rows that are computed once, however often the relation occurs. No condition moves into it.
    Materialized {
        rows: Arc<Subquery>,
        slots: Vec<Slot>,
    },
    /// One read of a query that runs once for all its readers. The slots are this reader's own.
    Shared {
        rows: Arc<SharedQuery>,
        slots: Vec<Slot>,
    },
    /// A table and those that inherit from it. All use its slots, and the next one for their oid.
    Tree {
        item: TableItem,
        conditions: Vec<Expr>,
    },
    /// Rows that only a table provider gives: a sample, a long series, a sequence.
    Provided {
        provider: Arc<dyn TableProvider>,
        arguments: Vec<Expr>,
        slots: Vec<Slot>,
    },
    /// Normalization expands it into a union.
    Compound {
        operator: Compound,
        slots: Vec<Slot>,
    },
    Union {
        branches: Vec<Query>,
        slots: Vec<Slot>,
        origin: Option<Origin>,
    },
    Values {
        rows: Vec<Vec<Expr>>,
        slots: Vec<Slot>,
    },
    /// Rows that come with each execution.
    Given {
        name: String,
        slots: Vec<Slot>,
    },
    /// The step is computed for each row that is new, whose values are in the slots.
    Recursion {
        start: Box<Query>,
        step: Box<Query>,
        slots: Vec<Slot>,
        /// If present, the step runs once for all new rows, whose columns are lists in these.
        lists: Option<Vec<Slot>>,
        is_distinct: bool,
    },
}

/// The operator that a union stands for, which the batch executor runs as such.
#[derive(Clone, Debug)]
pub struct Origin {
    pub operator: Arc<Compound>,
    /// Those that were pushed into the branches.
    pub conditions: Vec<Expr>,
}

/// An operator that the row executor runs as a union.
#[derive(Clone, Debug)]
pub enum Compound {
    /// The conditions are over the union's slots.
    FullJoin { sides: Box<[Query; 2]>, conditions: Vec<Expr> },
    /// The slots are for the keys, and then for the calls. GROUPING has slots of keys as arguments.
    GroupingSets {
        input: Box<Relation>,
        keys: Vec<(Slot, Expr)>,
        sets: Vec<Vec<Slot>>,
        calls: Vec<Expr>,
    },
}

/// The arguments of a call of GROUPING; `None` for any other expression.
pub fn grouping_arguments(call: &Expr) -> Option<&[Expr]> {
    let Expr::AggregateFunction(call) = call else { return None };
    (call.func.name() == "grouping").then_some(&call.params.args)
}

/// Whether an aggregate gives 0 for no rows. All others give NULL.
pub fn is_count(call: &AggregateFunction) -> bool {
    matches!(call.func.name().split('(').next(), Some("count" | "regr_count"))
}

/// Runs one level of a recursion over relations, on a new stack if little is left.
pub fn with_stack<T>(work: impl FnOnce() -> T) -> T {
    common::tasks::interrupt::check();
    common::tasks::stack::guarded(work)
}

/// Rows with their columns.
#[derive(Clone, Debug)]
pub struct Query {
    pub relation: Relation,
    pub outputs: Vec<Expr>,
}

impl Query {
    /// A relation with these slots as its columns.
    pub fn of(relation: Relation, slots: &[Slot]) -> Self {
        Self { relation, outputs: columns(slots) }
    }
}

/// The product of some items, where all conditions hold. Without items it is one row.
#[derive(Clone, Debug, Default)]
pub struct Block {
    pub items: Vec<Item>,
    pub conditions: Vec<Expr>,
}

impl Block {
    /// Its conditions, and its semi joins as EXISTS.
    pub fn predicates(&self) -> impl Iterator<Item = &Expr> {
        self.conditions.iter().chain(self.items.iter().filter_map(|item| match item {
            Item::Semi { exists, .. } => Some(exists),
            _ => None,
        }))
    }

    pub fn is_beneath_barrier(&self, condition: &Expr) -> bool {
        self.items.iter().any(|item| match item {
            Item::Table(table) => table.barriers.last().is_some_and(|all| all.contains(condition)),
            _ => false,
        })
    }

    /// Its conditions, followed by those of its semi joins.
    pub fn all_conditions(&self) -> Vec<&Expr> {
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
pub enum Item {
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
pub struct TableItem {
    pub table: Arc<Table>,
    pub first: Slot,
    /// For each visible column its position in the stored row.
    pub positions: Vec<usize>,
    /// For each security barrier over it alone, the conditions of its block that are beneath.
    pub barriers: Vec<Vec<Expr>>,
}

impl TableItem {
    pub fn key_slot(&self) -> Slot {
        self.first + self.positions.len()
    }

    pub fn version_slot(&self) -> Slot {
        self.key_slot() + 1
    }

    pub fn xmin_slot(&self) -> Slot {
        self.key_slot() + 2
    }

    /// Of a [`Relation::Tree`].
    pub fn oid_slot(&self) -> Slot {
        self.key_slot() + 3
    }

    /// The position in the stored row of the column that an expression is.
    pub fn position_of(&self, expr: &Expr) -> Option<usize> {
        self.positions.get(slot_of(expr)?.checked_sub(self.first)?).copied()
    }

    pub fn slots(&self) -> std::ops::RangeInclusive<Slot> {
        self.first..=self.xmin_slot()
    }

    /// The slot of a position in the stored row, if that is visible.
    pub fn slot_at(&self, position: usize) -> Option<Slot> {
        self.positions.iter().position(|other| *other == position).map(|at| self.first + at)
    }

    /// The same of an attnum.
    pub fn column(&self, attnum: i16) -> Option<Expr> {
        self.slot_at(usize::try_from(attnum - 1).ok()?).map(column)
    }
}

/// A system relation, with a slot for each of its columns.
#[derive(Clone, Debug)]
pub struct SystemItem {
    pub table: SystemTable,
    pub slots: std::ops::Range<Slot>,
}

/// A query with its usage. In an expression: its one value, or else whether it has a row.
/// Normalization fills in the usage.
#[derive(Clone, Debug)]
pub struct Subquery {
    pub query: Query,
    /// Its outer references.
    pub needs: SlotSet,
    pub has_effects: bool,
    /// Something in it fails for everyday values.
    pub may_fail: bool,
    /// See [`crate::nested::Nested::is_per_row`].
    pub is_per_row: bool,
}

impl Subquery {
    /// Its rows, computed once, with its outputs in `slots`.
    pub fn materialized(mut self, mut slots: Vec<Slot>, all: &mut Slots) -> Relation {
        // It is known by its first slot, so it needs one.
        if slots.is_empty() {
            self.query.outputs.push(lit(true));
            slots.push(all.add(DataType::Boolean, SlotName::Value(Box::new(lit(true)))));
        }
        Relation::Materialized { rows: Arc::new(self), slots }
    }

    /// Whether it must run again for each row, though the outer references are equal.
    pub fn is_volatile(&self) -> bool {
        self.has_effects && (self.is_per_row || !self.needs.is_empty())
    }
}

impl Relation {
    /// One row without values.
    pub fn unit() -> Self {
        Self::Join(Block::default())
    }

    pub fn into_block(self) -> Block {
        match self {
            Self::Join(block) => block,
            other => Block { items: vec![Item::Derived(other)], conditions: Vec::new() },
        }
    }

    /// The same behind a security barrier. One table stays an item of its block, so that it can be
    /// looked up by the rows of others, and read in the order of an index.
    pub fn behind_barrier(self) -> Self {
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

    pub fn is_unit(&self) -> bool {
        matches!(self, Self::Join(block) if block.items.is_empty() && block.conditions.is_empty())
    }

    /// Moves it out, and leaves [`Self::unit`].
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::unit())
    }

    pub fn filter(self, condition: Expr) -> Self {
        Self::Filter { input: Box::new(self), condition: Box::new(condition) }
    }

    /// The same rows, with these values computed for each.
    pub fn computing(self, values: Vec<(Slot, Expr)>) -> Self {
        if values.is_empty() { self } else { Self::Compute { input: Box::new(self), values } }
    }

    /// The same as the optional side of an outer join. All that it gives must be NULL where it has
    /// no row, so each value that is not one of its slots gets a slot.
    pub fn optional<'v>(
        self,
        values: impl IntoIterator<Item = (&'v mut Expr, DataType)>,
        slots: &mut Slots,
    ) -> Self {
        let (made, mut computed) = (self.made(), Vec::new());
        for (value, ty) in values {
            if slot_of(value).is_none_or(|slot| !made.contains(&slot)) {
                let slot = slots.add(ty, SlotName::Value(Box::new(value.clone())));
                computed.push((slot, std::mem::replace(value, column(slot))));
            }
        }
        self.computing(computed)
    }

    /// One row for each value of the keys.
    pub fn distinct(self, keys: Vec<(Slot, Expr)>) -> Self {
        Self::Aggregate { input: Box::new(self), keys, calls: Vec::new() }
    }

    pub fn may_have_several_rows(&self) -> bool {
        match self {
            Self::Aggregate { keys, .. } => !keys.is_empty(),
            Self::Limit { fetch, .. } => *fetch != Some(lit(1_i64)),
            Self::Join(block) => block.items.iter().any(|item| match item {
                Item::Derived(relation) => relation.may_have_several_rows(),
                _ => true,
            }),
            _ => true,
        }
    }

    /// The first rows.
    pub fn first(self, count: i64) -> Self {
        Self::Limit { input: Box::new(self), skip: None, fetch: Some(lit(count)) }
    }
}

impl From<Item> for Relation {
    fn from(item: Item) -> Self {
        Self::Join(Block { items: vec![item], conditions: Vec::new() })
    }
}
