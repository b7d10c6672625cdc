//! Finding rows by their `ctid`.
//!
//! A `ctid` that a statement has read contains its row's key. One that comes back from a client is
//! short, and gives the key only if that is an integer ([`functions::tid`]). For any other the
//! table is scanned. The condition is checked again in either case.

use std::sync::Arc;

use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use functions::tid::{self, Equality, Location};
use logical::relation::TableItem;
use logical::slots::column;
use partition::key::KeySchema;

use crate::access::ranges::NoRanges;
use crate::access::structures::Structure;
use crate::access::terms::{Subject, Subjects, Term, Test};

/// The term of a condition that names rows of the table by their `ctid`.
pub(crate) fn term(subjects: &Subjects<'_>, condition: &Expr, position: usize) -> Option<Term> {
    let Equality { left, right, is_among, is_full } = tid::as_equality(condition)?;
    let (item, ty) = (subjects.item, SqlType::from(Scalar::Tid));
    let key = column(item.key_slot());
    let (_, value) = [(left, right), (right, left)]
        .into_iter()
        .find(|(own, _)| tid::row_key(own) == Some(&key))?;
    let needs = subjects.symbols.needs(value);
    // A join must not scan the table for each of its rows.
    (needs.is_empty() || is_full || has_integer_key(item)).then(|| Term {
        subject: Subject::bare(key, ty),
        test: Test::Ctid(item.table.oid, value.clone()),
        value_type: if is_among { SqlType::array_of(ty) } else { ty },
        needs,
        condition: position,
        is_exact: false,
    })
}

/// The table as a structure in which a `ctid` determines every column of the key, if the terms can
/// use that. A value that may be short does not compete with a lookup in another structure.
pub(crate) fn structure<'t>(
    item: &TableItem,
    structures: &[Arc<Structure>],
    mut terms: impl Iterator<Item = &'t Term> + Clone,
) -> Option<Arc<Structure>> {
    let is_lookup = |term: &Term| {
        let mut firsts = structures.iter().filter_map(|other| other.subjects.first()?.as_ref());
        term.test.is_equality() && firsts.any(|first| *first == term.subject.expr)
    };
    let all = terms.clone();
    let is_promising = |term: &Term| match &term.test {
        Test::Ctid(_, value) => {
            value.any_column_refs() || has_integer_key(item) || !all.clone().any(is_lookup)
        }
        _ => false,
    };
    let table = structures.first().filter(|_| terms.any(is_promising))?;
    let subjects = vec![Some(column(item.key_slot())); table.subjects.len()];
    Some(Arc::new(Structure { subjects, ..Structure::clone(table) }))
}

/// The keys of the rows that a `ctid`, or an array of them, may name.
pub(crate) fn keys(
    table: Oid,
    schema: &KeySchema,
    value: &Datum,
) -> Result<Vec<Vec<u8>>, NoRanges> {
    let values: &[Datum] = match value {
        Datum::Array(all) => all,
        one => std::slice::from_ref(one),
    };
    let mut keys = Vec::with_capacity(values.len());
    for value in values {
        let Datum::Bytea(bytes) = value else { continue };
        let encoded = |number: Datum| schema.key(&[number]).ok();
        keys.extend(match (tid::locate(table.0, bytes), integer_type(schema)) {
            (Location::Nowhere, _) => None,
            (Location::Key(key), _) => Some(key.to_vec()),
            (Location::Integer(number), Some(Scalar::Int8)) => encoded(Datum::Int8(number)),
            (Location::Integer(number), Some(_)) => {
                i32::try_from(number).ok().map(Datum::Int4).and_then(encoded)
            }
            _ => return Err(NoRanges::Unsuited),
        });
    }
    Ok(keys)
}

/// Hidden row IDs are too large for a short value.
fn has_integer_key(item: &TableItem) -> bool {
    let partitioning = &item.table.partitioning;
    integer_type(&partitioning.key).is_some() && item.column(partitioning.key_columns[0]).is_some()
}

fn integer_type(schema: &KeySchema) -> Option<Scalar> {
    let [only] = schema.columns.as_slice() else { return None };
    let is_integer = matches!(only.ty.scalar, Scalar::Int4 | Scalar::Int8) && !only.ty.is_array;
    (is_integer && !only.descending).then_some(only.ty.scalar)
}
