//! The names of a row's columns.
//!
//! A row's type usually gives them. A row that becomes a plain `record`, or that shares a column
//! with anonymous rows of other names, carries them in its value instead. Comparisons ignore them.
//! Such a row also carries the versions of its user-defined types, for their labels and fields.

use common::composites::{RowDefinition, carried_names, may_carry_versions, with_names};
use common::datum::Datum;
use common::tasks::stack;
use common::types::{Scalar, SqlType};

use crate::error::ValueError;
use crate::value::record_text;

/// A column of a row: its name, type and value.
pub type NamedColumn = (String, SqlType, Datum);

/// Returns the visible columns of a row of type `ty`. The names that it carries come before those
/// of its type; without either they are `f1`, `f2` and so on.
pub fn columns(row: &[u8], ty: SqlType) -> Result<Vec<NamedColumn>, ValueError> {
    let carried = if is_anonymous(ty) { carried_names(row) } else { None };
    if let (None, Some(definition)) = (&carried, ty.row_definition()) {
        let all = record_text::named_columns(row, definition)?.into_iter();
        return Ok(all.map(|(name, ty, value)| (name.to_owned(), ty, value)).collect());
    }
    let name = |at: usize| carried.as_ref().map_or_else(|| default_name(at), |it| it[at].into());
    let all = record_text::columns(row)?.into_iter().enumerate();
    Ok(all.map(|(at, (ty, value))| (name(at), ty, value)).collect())
}

/// Builds a `record` that carries its names, as do the anonymous rows inside it.
pub fn record(columns: Vec<NamedColumn>) -> Result<Datum, ValueError> {
    let mut names = Vec::with_capacity(columns.len());
    let mut values = Vec::with_capacity(columns.len());
    for (name, ty, value) in columns {
        names.push(name);
        values.push(match is_anonymous(ty) {
            true => (ty, stack::guarded(|| carrying(&value, ty))?),
            false => (ty, value),
        });
    }
    let row = record_text::anonymous(&values)?;
    let columns = names.iter().zip(&values).map(|(name, (ty, _))| (name.as_str(), *ty));
    Ok(Datum::Bytea(with_names(&row, columns)))
}

/// Makes a row of type `ty`, or each row of an array, a `record` that carries its names.
pub fn carrying(value: &Datum, ty: SqlType) -> Result<Datum, ValueError> {
    match value {
        Datum::Array(rows) => rows.try_map(|row| carrying(row, ty.element())).map(Datum::Array),
        Datum::Bytea(row) if carried_names(row).is_none() => record(columns(row, ty)?),
        other => Ok(other.clone()),
    }
}

/// Gives the anonymous rows in a value of type `ty` the versions of their types that `present`
/// returns.
pub fn renew(
    value: &mut Datum,
    ty: SqlType,
    present: &dyn Fn(SqlType) -> SqlType,
) -> Result<(), ValueError> {
    let may_carry = |row: &Datum| matches!(row, Datum::Bytea(row) if may_carry_versions(row));
    *value = match &*value {
        _ if !is_anonymous(ty) => return Ok(()),
        Datum::Array(rows) if rows.iter().any(may_carry) => Datum::Array(rows.try_map(|row| {
            let mut row = row.clone();
            renew(&mut row, ty.element(), present).map(|()| row)
        })?),
        Datum::Bytea(row) if may_carry(value) => {
            let mut columns = record_text::columns(row)?;
            for (ty, value) in &mut columns {
                stack::guarded(|| renew(value, *ty, present))?;
            }
            let renewed = record_text::anonymous(&columns)?;
            let types = columns.iter().map(|(ty, _)| present(*ty));
            Datum::Bytea(match carried_names(row) {
                Some(names) => with_names(&renewed, names.into_iter().zip(types)),
                None => renewed,
            })
        }
        _ => return Ok(()),
    };
    Ok(())
}

/// Whether anonymous rows of type `from` would get other names, or lose the versions of their
/// types, if they were read as `to`.
pub fn differ(from: SqlType, to: SqlType) -> bool {
    if !is_anonymous(from) || !is_anonymous(to) || from.is_array != to.is_array {
        return false;
    }
    let record = |like: SqlType| SqlType { scalar: Scalar::Record, ..like };
    stack::guarded(|| match (from.scalar, to.scalar) {
        (Scalar::Row(one), Scalar::Row(other)) if one.fingerprint() == other.fingerprint() => false,
        (Scalar::Row(one), _) if loses_version(one.definition(), to) => true,
        (Scalar::Row(one), Scalar::Row(other)) => {
            let one = &one.definition().attributes;
            let other = &other.definition().attributes;
            one.len() != other.len()
                || one.iter().zip(other).any(|(a, b)| a.name != b.name || differ(a.ty, b.ty))
        }
        (Scalar::Row(known), _) | (_, Scalar::Row(known)) => {
            let mut fields = known.definition().visible();
            fields.any(|(at, it)| it.name != default_name(at) || differ(it.ty, record(it.ty)))
        }
        _ => false,
    })
}

/// Whether a column of `row` has a user-defined type that the row type `to` does not give it.
fn loses_version(row: &RowDefinition, to: SqlType) -> bool {
    let given = |at: usize| Some(to.element().row_definition()?.attributes.get(at)?.ty.scalar);
    row.visible().any(|(at, it)| {
        it.ty.scalar.is_made() && !is_anonymous(it.ty) && given(at) != Some(it.ty.scalar)
    })
}

/// Whether a type is that of anonymous rows, or of arrays of them.
fn is_anonymous(ty: SqlType) -> bool {
    match ty.scalar {
        Scalar::Row(row) => row.definition().is_anonymous(),
        other => other == Scalar::Record,
    }
}

fn default_name(position: usize) -> String {
    format!("f{}", position + 1)
}
