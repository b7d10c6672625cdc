//! Variables of a user-defined type, whose definition may change while a program runs.
//!
//! Such a variable follows its type. Its values stay with their columns, which are identified by
//! their positions among all attributes, dropped ones included.

use std::sync::Arc;

use binder::expr::type_name::sql_type;
use common::composites::{RowDefinition, RowType, relation_of_row_type, version_of};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use common::user_types::UserTypes;
use compiler::bound::OutputColumn;
use executor::session::SessionState;
use plpgsql::tree::VariableId;
use types::value::record_names;

use crate::interpreter::Interpreter;
use crate::slots::{Shape, Slot};

impl Interpreter<'_> {
    /// Gives the variables the present definitions of their types, if these may have changed.
    #[inline]
    pub(crate) fn renew_rows(&mut self) -> Result<(), Report> {
        let generation = self.expressions.generation();
        if std::mem::replace(&mut self.rows_generation, generation) == generation {
            return Ok(());
        }
        self.slots.iter_mut().for_each(|slot| renew(slot, self.session));
        let view = self.session.view();
        let types = view.state().user_types();
        // Records can be large, so they are only read after a change of some type.
        if self.types != *types {
            self.types = Arc::clone(types);
            self.has_new_types = true;
            self.slots.iter_mut().try_for_each(|slot| renew_records(slot, types))?;
        }
        Ok(())
    }

    /// What a variable is declared to hold, by the present definition of its type.
    pub(crate) fn declared_shape(&self, variable: VariableId) -> Shape {
        match self.instance.declared[variable.0].shape {
            Shape::Row(Some(row)) => Shape::Row(Some(newer(row, self.session).unwrap_or(row))),
            Shape::Value(ty) => Shape::Value(current_type(ty, self.session)),
            record @ Shape::Row(None) => record,
        }
    }
}

/// Whether a query's column is one of the row type's own table that was dropped after the query had
/// begun.
pub(crate) fn is_dropped(column: &OutputColumn, row: &RowDefinition) -> bool {
    column.origin.is_some_and(|(table, attnum)| {
        let attribute = usize::try_from(attnum - 1).ok().and_then(|at| row.attributes.get(at));
        relation_of_row_type(row.oid) == Some(table) && attribute.is_some_and(|it| it.dropped)
    })
}

/// The present definition of a named row type, if it is another one.
fn newer(row: RowType, session: &SessionState) -> Option<RowType> {
    if row.definition().is_anonymous() {
        return None;
    }
    // A table or a type that was dropped may have a successor of its name.
    let successor = || {
        let name = syntax::parse::parse_type(&row.definition().display_name).ok()?;
        sql_type(&name, &session.expression_settings()).ok()
    };
    let now = session.view().state().user_types().value_type(row.definition().oid);
    let Scalar::Row(now) = now.or_else(successor)?.scalar else { return None };
    (now.fingerprint() != row.fingerprint()).then_some(now)
}

fn current_type(ty: SqlType, session: &SessionState) -> SqlType {
    let scalar = match ty.scalar {
        Scalar::Row(row) => Scalar::Row(newer(row, session).unwrap_or(row)),
        other if other.is_made() => present(ty, session.view().state().user_types()).scalar,
        other => other,
    };
    SqlType { scalar, ..ty }
}

/// Returns the present version of a type. One that was dropped stays as it is, and so does a row
/// type whose values would be misread.
fn present(ty: SqlType, types: &UserTypes) -> SqlType {
    let scalar = match ty.scalar {
        other if !other.is_made() => other,
        Scalar::Array(_) => SqlType::array_of(present(ty.element(), types)).scalar,
        Scalar::Row(row) if row.definition().is_anonymous() => {
            Scalar::Row(stack::guarded(|| with_present_columns(row, types)))
        }
        old => match (old, types.value_type(old.oid()).map(|now| now.scalar)) {
            (Scalar::Row(row), Some(Scalar::Row(now))) if !fits(row, now) => old,
            (_, now) => now.unwrap_or(old),
        },
    };
    SqlType { scalar, ..ty }
}

/// Whether the columns that two versions of a row type both have are of the same types.
fn fits(old: RowType, new: RowType) -> bool {
    let mut pairs = old.definition().attributes.iter().zip(&new.definition().attributes);
    pairs.all(|(old, new)| {
        old.dropped || new.dropped || old.ty.without_typmod() == new.ty.without_typmod()
    })
}

/// Returns an anonymous row type with the present versions of its columns' types.
fn with_present_columns(row: RowType, types: &UserTypes) -> RowType {
    let mut renewed = None;
    for (at, attribute) in row.definition().visible() {
        let now = present(attribute.ty, types);
        if version_of(now) != version_of(attribute.ty) {
            renewed.get_or_insert_with(|| row.definition().clone()).attributes[at].ty = now;
        }
    }
    renewed.map_or(row, RowType::intern)
}

/// Gives the anonymous rows in a variable the present versions of the types inside them.
pub(crate) fn renew_records(slot: &mut Slot, types: &UserTypes) -> Result<(), Report> {
    let renew_value = |value: &mut Datum, ty: SqlType| {
        record_names::renew(value, ty, &|ty| present(ty, types)).map_err(|error| error.report())
    };
    match slot {
        Slot::Value(ty, value) => {
            *ty = present(*ty, types);
            renew_value(value, *ty)
        }
        Slot::Row(Some(row), values) if row.definition().is_anonymous() => {
            *row = with_present_columns(*row, types);
            let mut columns = values.iter_mut().flatten().zip(&row.definition().attributes);
            columns.try_for_each(|(value, attribute)| renew_value(value, attribute.ty))
        }
        Slot::Row(..) => Ok(()),
    }
}

fn renew(slot: &mut Slot, session: &SessionState) {
    match slot {
        // The rows in an array have all attributes, and so fit both definitions.
        Slot::Value(ty, value) => {
            let now = current_type(*ty, session);
            if now == *ty || value.is_null() {
                *ty = now;
            }
        }
        Slot::Row(Some(old), values) => {
            let Some(new) = newer(*old, session) else { return };
            if values.is_some() && new.definition().oid != old.definition().oid {
                return;
            }
            *slot = match values.take() {
                Some(values) => carried_over(old.definition(), values, new),
                None => Slot::Row(Some(new), None),
            };
        }
        Slot::Row(None, _) => {}
    }
}

/// A row's values under a newer definition. If the type of a column has changed, its value keeps
/// the old one, and the row is anonymous until another is assigned.
fn carried_over(old: &RowDefinition, values: Vec<Datum>, new: RowType) -> Slot {
    let mut held = vec![Datum::Null; old.attributes.len()];
    old.visible().zip(values).for_each(|((at, _), value)| held[at] = value);
    let (mut columns, mut values, mut fits) = (Vec::new(), Vec::new(), true);
    for (at, attribute) in new.definition().visible() {
        let value = held.get_mut(at).map_or(Datum::Null, |it| std::mem::replace(it, Datum::Null));
        let has_changed = !value.is_null() && old.attributes[at].ty != attribute.ty;
        let ty = if has_changed { old.attributes[at].ty } else { attribute.ty };
        fits &= !has_changed;
        columns.push((attribute.name.clone(), ty));
        values.push(value);
    }
    let shape = if fits { new } else { RowType::intern(RowDefinition::anonymous(columns)) };
    Slot::Row(Some(shape), Some(values))
}
