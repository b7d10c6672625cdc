//! What the planner knows of a query's slots. After normalization a subquery in an expression is a
//! slot too, and is computed where that is first needed.

mod pushdown;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use common::ids::Oid;
use datafusion::logical_expr::Expr;
use functions::effects::has_part;
use functions::routines::as_call;
use logical::relation::{Query, Subquery, TableItem};
use logical::shared::SharedQuery;
use logical::slots::{Slot, SlotSet, Slots, slot_of, slots_in};

pub(crate) use self::usage::Usage;

/// What all relations of a statement share.
#[derive(Debug, Default)]
pub(crate) struct Symbols {
    pub(crate) slots: Slots,
    pub(crate) subqueries: BTreeMap<Slot, Subquery>,
    /// The shared queries that are read, normalized, by their ids.
    pub(crate) shared: BTreeMap<Slot, SharedQuery>,
    /// Some reads of shared queries were replaced by copies of these.
    pub(crate) has_inlined: bool,
    /// A condition might fail for rows that a fence or a shared query keeps from it.
    pub(crate) needs_fences: bool,
    /// The tables without children.
    pub(crate) tables: Vec<TableItem>,
    /// The called functions that are STABLE or IMMUTABLE. To DataFusion all are volatile.
    pub(crate) stable_routines: BTreeSet<Oid>,
    pub(crate) has_volatile_calls: bool,
    pub(crate) has_failing_calls: bool,
    /// Two volatile calls may use the same state, so rows must reach them one by one.
    pub(crate) interleaves: bool,
    /// See [`crate::Plan::is_paced`].
    pub(crate) is_paced: bool,
    /// The statement may stop reading before the end of a shared query.
    pub(crate) has_limits: bool,
    pub(crate) has_barriers: bool,
    /// Some constant fails, which is an error even if no row reaches it.
    pub(crate) checks_constants: bool,
}

impl Symbols {
    /// A normalized query with its usage.
    pub(crate) fn subquery(&self, query: Query) -> Subquery {
        let usage = Usage::of_query(self, &query);
        Subquery {
            query,
            needs: usage.needs(),
            has_effects: usage.is_volatile,
            may_fail: usage.may_fail,
            is_per_row: false,
        }
    }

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
