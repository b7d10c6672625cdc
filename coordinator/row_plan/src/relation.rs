//! The logical form of a query.
//!
//! There are no projections: whoever uses a computed column has its expression. A relation may name
//! slots that it does not make; these are its outer references, and it is computed for each of
//! their values. A subquery in an expression is a slot too, and is computed where that is first
//! needed.

mod pushdown;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::objects::Table;
use common::ids::Oid;
use datafusion::common::TableReference;
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction};
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use functions::effects::has_part;
use functions::routines::as_call;
use query::system::SystemTable;

pub(crate) use self::usage::Usage;
use crate::slots::{Slot, SlotSet, Slots, column, columns, slot_of, slots_in};

/// Rows.
#[derive(Clone, Debug)]
pub(crate) enum Relation {
    Join(Block),
    /// Values that must be computed here: below an outer join, or because they are volatile.
    Compute {
        input: Box<Self>,
        values: Vec<(Slot, Expr)>,
    },
    /// A volatile condition, which is evaluated once for each row of its input.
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
    /// A table and those that inherit from it. All use its slots, and the next one for their oid.
    Tree {
        item: TableItem,
        conditions: Vec<Expr>,
    },
    /// About so many rows that only a table provider gives: a sample, a long series, a sequence.
    Provided {
        scan: Arc<LogicalPlan>,
        slots: Vec<Slot>,
        rows: f64,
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
        name: TableReference,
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
pub(crate) struct Origin {
    pub(crate) operator: Arc<Compound>,
    /// Those that were pushed into the branches.
    pub(crate) conditions: Vec<Expr>,
}

#[derive(Debug)]
pub(crate) enum Compound {
    /// The conditions are over the union's slots.
    FullJoin { sides: Box<[Query; 2]>, conditions: Vec<Expr> },
    GroupingSets {
        input: Box<Relation>,
        keys: Vec<(Slot, Expr)>,
        sets: Vec<Vec<Slot>>,
        calls: Vec<Expr>,
    },
}

/// Runs one level of a recursion over relations, on a new stack if little is left.
pub(crate) fn with_stack<T>(work: impl FnOnce() -> T) -> T {
    common::tasks::interrupt::check();
    stacker::maybe_grow(1 << 20, 16 << 20, work)
}

/// Rows with their columns.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) relation: Relation,
    pub(crate) outputs: Vec<Expr>,
}

impl Query {
    /// The rows of all branches, which may be the expansion of one operator.
    pub(crate) fn union(branches: Vec<Self>, slots: Vec<Slot>, of: Option<Compound>) -> Self {
        let origin =
            of.map(|operator| Origin { operator: Arc::new(operator), conditions: Vec::new() });
        Self { outputs: columns(&slots), relation: Relation::Union { branches, slots, origin } }
    }
}

/// The product of some items, where all conditions hold. Without items it is one row.
#[derive(Clone, Debug, Default)]
pub(crate) struct Block {
    pub(crate) items: Vec<Item>,
    pub(crate) conditions: Vec<Expr>,
}

impl Block {
    /// Its conditions, and its semi joins as EXISTS.
    pub(crate) fn predicates(&self) -> impl Iterator<Item = &Expr> {
        self.conditions.iter().chain(self.items.iter().filter_map(|item| match item {
            Item::Semi { exists, .. } => Some(exists),
            _ => None,
        }))
    }

    pub(crate) fn is_beneath_barrier(&self, condition: &Expr) -> bool {
        self.items.iter().any(|item| match item {
            Item::Table(table) => table.barriers.last().is_some_and(|all| all.contains(condition)),
            _ => false,
        })
    }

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

    /// Of a [`Relation::Tree`].
    pub(crate) fn oid_slot(&self) -> Slot {
        self.key_slot() + 3
    }

    /// The position in the stored row of the column that an expression is.
    pub(crate) fn position_of(&self, expr: &Expr) -> Option<usize> {
        self.positions.get(slot_of(expr)?.checked_sub(self.first)?).copied()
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

/// A query with its usage. In an expression: its one value, or else whether it has a row.
#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) query: Query,
    /// Its outer references.
    pub(crate) needs: SlotSet,
    /// See [`Usage::is_volatile`] and [`Usage::may_fail`].
    pub(crate) has_effects: bool,
    pub(crate) may_fail: bool,
}

impl Subquery {
    pub(crate) fn new(query: Query, symbols: &Symbols) -> Self {
        let usage = Usage::of_query(symbols, &query);
        Self {
            query,
            needs: usage.needs(),
            has_effects: usage.is_volatile,
            may_fail: usage.may_fail,
        }
    }

    /// Whether it must run again for each row, though the outer references are equal.
    pub(crate) fn is_volatile(&self) -> bool {
        self.has_effects && !self.needs.is_empty()
    }
}

/// What all relations of a statement share.
#[derive(Debug, Default)]
pub(crate) struct Symbols {
    pub(crate) slots: Slots,
    pub(crate) subqueries: BTreeMap<Slot, Subquery>,
    /// The tables without children.
    pub(crate) tables: Vec<TableItem>,
    /// The called functions that are STABLE or IMMUTABLE. To DataFusion all are volatile.
    pub(crate) stable_routines: BTreeSet<Oid>,
    pub(crate) has_volatile_calls: bool,
    pub(crate) has_failing_calls: bool,
    /// Two volatile calls may use the same state, so rows must reach them one by one.
    pub(crate) interleaves: bool,
    pub(crate) has_barriers: bool,
    /// Some constant fails, which is an error even if no row reaches it.
    pub(crate) checks_constants: bool,
}

impl Symbols {
    /// The slots without which an expression cannot be computed.
    pub(crate) fn needs(&self, expr: &Expr) -> SlotSet {
        Usage::of_expr(self, expr).needs()
    }

    /// Whether an expression has effects, or may have another value each time.
    pub(crate) fn is_volatile(&self, expr: &Expr) -> bool {
        self.has_volatile_calls && has_part(expr, |part| self.is_volatile_part(part))
    }

    /// The same without regard to its operands.
    pub(crate) fn is_volatile_part(&self, part: &Expr) -> bool {
        match (slot_of(part), as_call(part)) {
            (Some(slot), _) => self.subqueries.get(&slot).is_some_and(Subquery::is_volatile),
            (_, Some(call)) => !self.stable_routines.contains(&call.invocation.oid),
            _ => part.is_volatile_node(),
        }
    }

    pub(crate) fn has_correlated_subquery(&self, expr: &Expr) -> bool {
        slots_in(expr)
            .iter()
            .filter_map(|slot| self.subqueries.get(slot))
            .any(|query| !query.needs.is_empty())
    }

    pub(crate) fn has_subquery(&self, expr: &Expr) -> bool {
        slots_in(expr).iter().any(|slot| self.subqueries.contains_key(slot))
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

    /// One row for each value of the keys.
    pub(crate) fn distinct(self, keys: Vec<(Slot, Expr)>) -> Self {
        Self::Aggregate { input: Box::new(self), keys, calls: Vec::new() }
    }

    pub(crate) fn may_have_several_rows(&self) -> bool {
        match self {
            Self::Aggregate { keys, .. } => !keys.is_empty(),
            Self::Limit { fetch, .. } => *fetch != Some(datafusion::logical_expr::lit(1_i64)),
            Self::Join(block) => block.items.iter().any(|item| match item {
                Item::Derived(relation) => relation.may_have_several_rows(),
                _ => true,
            }),
            _ => true,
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
