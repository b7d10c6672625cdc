//! Rows with the columns of PostgreSQL 18.
//!
//! A relation's function gives the columns of 15, and may append values for the first of the
//! columns that only 18 has, in their order. The other new columns follow from old ones, or are
//! constant.

use common::datum::Datum;
use common::types::Scalar;
use schema::built_in::definitions::{self, SystemColumn, SystemRelation};

use crate::rows::Row;

/// The names in 18 and in 15.
const RENAMED: [(&str, &str); 2] = [("colllocale", "colliculocale"), ("datlocale", "daticulocale")];

/// Converts rows to the form of a relation in 18.
pub(super) fn convert(relation: &SystemRelation, rows: &mut [Row]) {
    let Some(earlier) = definitions::by_oid(relation.oid) else { return };
    let mut appended = earlier.columns.len()..;
    let source = |column: &SystemColumn| {
        let name =
            RENAMED.iter().find(|names| names.0 == column.name).map_or(column.name, |it| it.1);
        earlier.columns.iter().position(|old| old.name == name).or_else(|| appended.next())
    };
    let sources: Vec<usize> = relation.columns.iter().filter_map(source).collect();
    for row in rows {
        let value = |(column, at): (&SystemColumn, &usize)| match row.get(*at) {
            Some(value) => retyped(column, value),
            None if *at < earlier.columns.len() => Datum::Null,
            None => constant(column),
        };
        *row = relation.columns.iter().zip(&sources).map(value).collect();
    }
}

fn retyped(column: &SystemColumn, value: &Datum) -> Datum {
    match (column.ty.scalar, value) {
        (Scalar::Int2, Datum::Int4(-1)) if column.name.ends_with("stattarget") => Datum::Null,
        (Scalar::Int2, Datum::Int4(number)) => {
            Datum::Int2(i16::try_from(*number).unwrap_or(i16::MAX))
        }
        (Scalar::Char, Datum::Bool(is_on)) => {
            Datum::Text(if *is_on { "t" } else { "f" }.to_owned())
        }
        _ => value.clone(),
    }
}

/// Counters are 0, because monitoring programs reject a row in which one is NULL.
fn constant(column: &SystemColumn) -> Datum {
    let text = |text: &str| Datum::Text(text.to_owned());
    match (column.name, column.ty.scalar) {
        _ if column.ty.is_array => Datum::Null,
        ("suborigin", _) => text("any"),
        ("worker_type", _) => text("apply"),
        ("conenforced" | "subpasswordrequired", _) => Datum::Bool(true),
        ("relallfrozen", _) => Datum::Int4(0),
        (_, Scalar::Bool) => Datum::Bool(false),
        (_, Scalar::Int8) => Datum::Int8(0),
        (_, Scalar::Float8) => Datum::Float8(0.0),
        _ => Datum::Null,
    }
}
