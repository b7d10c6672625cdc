//! Subscripts of geometry: points, segments, boxes and lines are arrays of their parts to
//! PostgreSQL, counted from 0.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, Shape, SqlType};
use types::error::ValueError;

use crate::definition::{Args, Definition, fail, row};
use crate::error::Result;

pub(crate) const PART: &str = "figure_part(any,int4) any";
pub(crate) const WITH_PART: &str = "with_figure_part(any,any,int4) any";
/// Bytes of a number.
const NUMBER: usize = 8;

pub(crate) fn definitions() -> Vec<Definition> {
    vec![row(PART, read).hidden(), row(WITH_PART, write).nullable().hidden()]
}

/// The type of the parts; `None` for a type without any.
pub(crate) fn part_type(ty: SqlType) -> Option<SqlType> {
    match ty.scalar {
        _ if ty.is_array => None,
        Scalar::Geometry(Shape::Point | Shape::Line) => Some(Scalar::Float8.into()),
        Scalar::Geometry(Shape::Lseg | Shape::Box) => Some(Scalar::Geometry(Shape::Point).into()),
        _ => None,
    }
}

/// Where a part of so many bytes is in a figure.
fn part_range(figure: &[u8], index: i32, size: usize) -> Option<std::ops::Range<usize>> {
    let start = usize::try_from(index).ok()?.checked_mul(size)?;
    (start + size <= figure.len()).then(|| start..start + size)
}

fn read(args: &Args<'_>) -> Result<Datum, ValueError> {
    let figure = args.bytes(0)?;
    let is_number = args.call.result.scalar == Scalar::Float8;
    let size = if is_number { NUMBER } else { 2 * NUMBER };
    let Some(part) = part_range(figure, args.int4(1)?, size).and_then(|range| figure.get(range))
    else {
        return Ok(Datum::Null);
    };
    Ok(match part.first_chunk::<NUMBER>() {
        Some(number) if is_number => Datum::Float8(f64::from_be_bytes(*number)),
        _ => Datum::Bytea(part.to_vec().into()),
    })
}

/// A figure that is NULL stays it, and a part that is to be NULL stays what it was.
fn write(args: &Args<'_>) -> Result<Datum, ValueError> {
    if args.is_null(2) {
        return fail(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array subscript in assignment must not be null",
        );
    }
    if args.is_null(0) || args.is_null(1) {
        return Ok(args.value(0).clone());
    }
    let mut figure = args.bytes(0)?.to_vec();
    let part = match args.value(1) {
        Datum::Float8(number) => number.to_be_bytes().to_vec(),
        _ => args.bytes(1)?.to_vec(),
    };
    let Some(range) = part_range(&figure, args.int4(2)?, part.len()) else {
        return fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range");
    };
    figure[range].copy_from_slice(&part);
    Ok(Datum::Bytea(figure.into()))
}
