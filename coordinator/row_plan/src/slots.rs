//! Each value of a statement has a number, its slot. In expressions a slot is a column that has the
//! number for a name.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, ExprSchema};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::Expr;

pub(crate) type Slot = usize;
pub(crate) type SlotSet = BTreeSet<Slot>;

/// What EXPLAIN calls a slot.
#[derive(Clone, Debug)]
pub(crate) enum SlotName {
    Column { table: String, column: String },
    Value(Box<Expr>),
    Plain(String),
    Subquery,
}

/// The slots of a statement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slots(Vec<(FieldRef, SlotName)>);

impl Slots {
    pub(crate) fn add(&mut self, ty: DataType, name: SlotName) -> Slot {
        self.0.push((Arc::new(Field::new("", ty, true)), name));
        self.0.len() - 1
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn ty(&self, slot: Slot) -> &DataType {
        self.0[slot].0.data_type()
    }

    pub(crate) fn field(&self, slot: Slot) -> &FieldRef {
        &self.0[slot].0
    }

    pub(crate) fn name(&self, slot: Slot) -> &SlotName {
        &self.0[slot].1
    }
}

impl ExprSchema for Slots {
    fn field_from_column(&self, column: &Column) -> Result<&FieldRef> {
        let found = column.name.parse().ok().and_then(|slot: Slot| self.0.get(slot));
        found
            .map(|(field, _)| field)
            .ok_or_else(|| DataFusionError::Internal(format!("{column} is no slot")))
    }
}

/// The expression that is a slot.
pub(crate) fn column(slot: Slot) -> Expr {
    Expr::Column(Column::new_unqualified(slot.to_string()))
}

/// The same for several.
pub(crate) fn columns(slots: &[Slot]) -> Vec<Expr> {
    slots.iter().copied().map(column).collect()
}

/// The slot that an expression is.
pub(crate) fn slot_of(expr: &Expr) -> Option<Slot> {
    expr.try_as_col()?.name.parse().ok()
}

/// The slots that an expression names.
pub(crate) fn slots_in(expr: &Expr) -> SlotSet {
    expr.column_refs().into_iter().filter_map(|column| column.name.parse().ok()).collect()
}

/// The expression with values in place of some slots.
pub(crate) fn substituted(expr: &Expr, values: &[(Slot, Expr)]) -> Result<Expr> {
    let replace = |part: Expr| {
        let found = slot_of(&part).and_then(|slot| values.iter().find(|(other, _)| *other == slot));
        Ok(found.map_or(Transformed::no(part), |(_, value)| Transformed::yes(value.clone())))
    };
    Ok(expr.clone().transform_up(replace)?.data)
}

/// The position of the parameter that an expression is.
pub(crate) fn parameter_of(expr: &Expr) -> Option<usize> {
    let Expr::Placeholder(placeholder) = expr else { return None };
    placeholder.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

/// The error for a shape of plan that the compiler does not produce.
pub(crate) fn not_covered<T>(what: &str) -> Result<T> {
    Err(DataFusionError::NotImplemented(what.to_owned()))
}
