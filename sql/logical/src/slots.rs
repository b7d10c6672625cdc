//! Each value of a statement has a number, its slot. In expressions a slot is a column that has the
//! number for a name.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Column, ExprSchema};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::Expr;

use crate::substitution::Substitution;

pub type Slot = usize;
pub type SlotSet = BTreeSet<Slot>;

/// What EXPLAIN calls a slot.
#[derive(Clone, Debug)]
pub enum SlotName {
    Column { table: String, column: String },
    Value(Box<Expr>),
    Plain(String),
    Subquery,
}

/// The slots of a statement. Each of its queries and plans has a copy, so copies share chunks.
#[derive(Clone, Debug, Default)]
pub struct Slots(Vec<Arc<Vec<Arc<Entry>>>>);

type Entry = (FieldRef, SlotName);

const CHUNK: usize = 256;

impl Slots {
    pub fn add(&mut self, ty: DataType, name: SlotName) -> Slot {
        let slot = self.count();
        self.0.resize_with(slot / CHUNK + 1, Arc::default);
        let field = Arc::new(Field::new("", ty, true));
        Arc::make_mut(&mut self.0[slot / CHUNK]).push(Arc::new((field, name)));
        slot
    }

    /// A new slot with the type and the name of another.
    pub fn copy(&mut self, slot: Slot) -> Slot {
        self.add(self.ty(slot).clone(), self.name(slot).clone())
    }

    pub fn rename(&mut self, slot: Slot, name: SlotName) {
        let entry = &mut Arc::make_mut(&mut self.0[slot / CHUNK])[slot % CHUNK];
        *entry = Arc::new((Arc::clone(&entry.0), name));
    }

    pub fn count(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * CHUNK + last.len())
    }

    pub fn ty(&self, slot: Slot) -> &DataType {
        self.field(slot).data_type()
    }

    pub fn field(&self, slot: Slot) -> &FieldRef {
        &self.0[slot / CHUNK][slot % CHUNK].0
    }

    pub fn name(&self, slot: Slot) -> &SlotName {
        &self.0[slot / CHUNK][slot % CHUNK].1
    }
}

impl ExprSchema for Slots {
    fn field_from_column(&self, column: &Column) -> Result<&FieldRef> {
        number(column)
            .filter(|slot| *slot < self.count())
            .map(|slot| self.field(slot))
            .ok_or_else(|| DataFusionError::Internal(format!("{column} is no slot")))
    }
}

/// The expression that is a slot.
pub fn column(slot: Slot) -> Expr {
    Expr::Column(Column::new_unqualified(slot.to_string()))
}

/// The same for several.
pub fn columns(slots: &[Slot]) -> Vec<Expr> {
    slots.iter().copied().map(column).collect()
}

/// The slot that an expression is.
pub fn slot_of(expr: &Expr) -> Option<Slot> {
    number(expr.try_as_col()?)
}

fn number(column: &Column) -> Option<Slot> {
    column.name.parse().ok().filter(|_| column.relation.is_none())
}

/// The slots that an expression names.
pub fn slots_in(expr: &Expr) -> SlotSet {
    expr.column_refs().into_iter().filter_map(number).collect()
}

/// The expression with values in place of some slots.
pub fn substituted(expr: &Expr, values: &[(Slot, Expr)]) -> Result<Expr> {
    let value = |leaf: &Expr| {
        let slot = slot_of(leaf)?;
        values.iter().find(|(other, _)| *other == slot).map(|(_, value)| value.clone())
    };
    Substitution::new(&value).of(expr.clone())
}

/// The position of the parameter that an expression is.
pub fn parameter_of(expr: &Expr) -> Option<usize> {
    let Expr::Placeholder(placeholder) = expr else { return None };
    placeholder.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

/// The error for a shape of plan that the compiler does not produce.
pub fn not_covered<T>(what: &str) -> Result<T> {
    Err(DataFusionError::NotImplemented(what.to_owned()))
}
