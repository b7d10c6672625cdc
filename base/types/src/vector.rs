//! The values of `vector`, `halfvec` and `sparsevec` ([`common::vectors`]): their limits,
//! and their text and binary forms. Errors are those of pgvector 0.8.

pub(crate) mod binary;
pub(crate) mod text;

use common::sqlstate::SqlState;
use common::vectors::{ELEMENTS_MAX, VectorKind};

use crate::error::ValueError;
use crate::numeric::output::format_float4;

fn invalid(message: impl Into<String>) -> ValueError {
    ValueError::new(SqlState::DATA_EXCEPTION, message)
}

fn too_many(kind: VectorKind, most: usize, what: &str) -> ValueError {
    let message = format!("{} cannot have more than {most} {what}", kind.name());
    ValueError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

fn out_of_range(kind: VectorKind, number: &str) -> ValueError {
    let message = format!("\"{number}\" is out of range for type {}", kind.name());
    ValueError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
}

fn check_dimensions(kind: VectorKind, dimensions: usize) -> Result<(), ValueError> {
    match (dimensions, kind.dimensions_max()) {
        (0, _) => Err(invalid(format!("{} must have at least 1 dimension", kind.name()))),
        (_, most) if dimensions > most => Err(too_many(kind, most, "dimensions")),
        _ => Ok(()),
    }
}

/// Checks the number of elements that a value stores.
fn check_count(kind: VectorKind, count: usize) -> Result<(), ValueError> {
    let what = if kind == VectorKind::Sparse { "non-zero elements" } else { "dimensions" };
    if count > ELEMENTS_MAX { Err(too_many(kind, ELEMENTS_MAX, what)) } else { Ok(()) }
}

#[inline]
fn check_element(kind: VectorKind, value: f32) -> Result<(), ValueError> {
    if kind.rounded(value).is_finite() { Ok(()) } else { Err(refusal(kind, value)) }
}

fn refusal(kind: VectorKind, value: f32) -> ValueError {
    if value.is_finite() {
        let mut text = Vec::new();
        format_float4(value, 1, &mut text);
        return out_of_range(kind, &String::from_utf8_lossy(&text));
    }
    let what = if value.is_nan() { "NaN" } else { "infinite value" };
    invalid(format!("{what} not allowed in {}", kind.name()))
}

fn check_indexes(dimensions: usize, elements: &[(u32, f32)]) -> Result<(), ValueError> {
    if elements.iter().any(|(index, _)| *index as usize >= dimensions) {
        return Err(invalid("sparsevec index out of bounds"));
    }
    match elements.windows(2).find(|pair| pair[0].0 >= pair[1].0) {
        Some([a, b]) if a.0 == b.0 => Err(invalid("sparsevec indices must not contain duplicates")),
        Some(_) => Err(invalid("sparsevec indices must be in ascending order")),
        None => Ok(()),
    }
}

/// [`VectorKind::store`] for elements that may not fit the type.
pub fn checked(
    kind: VectorKind,
    dimensions: usize,
    elements: impl Iterator<Item = (u32, f32)> + Clone,
) -> Result<Vec<u8>, ValueError> {
    check_dimensions(kind, dimensions)?;
    elements.clone().try_for_each(|(_, value)| check_element(kind, value))?;
    let stored = kind.store(dimensions, elements);
    check_count(kind, kind.elements(&stored).len())?;
    Ok(stored)
}

/// 22000 unless a value has the dimensions that are expected of it.
pub fn expect_dimensions(expected: usize, found: usize) -> Result<(), ValueError> {
    match expected == found {
        true => Ok(()),
        false => Err(invalid(format!("expected {expected} dimensions, not {found}"))),
    }
}

/// The error for operands with different dimensions.
pub fn mismatch(kind: VectorKind, left: usize, right: usize) -> ValueError {
    invalid(format!("different {} dimensions {left} and {right}", kind.name()))
}
