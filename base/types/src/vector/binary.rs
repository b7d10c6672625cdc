//! Vectors in the binary protocol, whose numbers are big-endian.
//!
//! A dense one has its dimensions and a zero, 2 bytes each, and its elements. A sparse one has its
//! dimensions, the number of its elements and a zero, then their indexes from 0, and then their
//! values, 4 bytes each.

use common::vectors::VectorKind;

use super::{check_count, check_dimensions, check_element, check_indexes, invalid};
use crate::error::ValueError;
use crate::wire::Input;

/// The exponent of a 16-bit float that is not finite.
const HALF_INFINITY: u16 = 0x7c00;

/// Appends the elements of a dense vector in the other byte order.
fn put_swapped(kind: VectorKind, bytes: &[u8], out: &mut Vec<u8>) {
    if kind == VectorKind::Half {
        out.extend(bytes.as_chunks().0.iter().flat_map(|it| u16::from_le_bytes(*it).to_be_bytes()))
    } else {
        out.extend(bytes.as_chunks().0.iter().flat_map(|it| u32::from_le_bytes(*it).to_be_bytes()))
    }
}

pub(crate) fn write(kind: VectorKind, stored: &[u8], out: &mut Vec<u8>) {
    let (dimensions, elements) = (kind.dimensions(stored), kind.elements(stored));
    if kind != VectorKind::Sparse {
        out.extend([dimensions as u16, 0].into_iter().flat_map(u16::to_be_bytes));
        return put_swapped(kind, stored, out);
    }
    let numbers = [dimensions as u32, elements.len() as u32, 0]
        .into_iter()
        .chain(elements.clone().map(|(index, _)| index))
        .chain(elements.map(|(_, value)| value.to_bits()));
    out.extend(numbers.flat_map(u32::to_be_bytes));
}

pub(crate) fn read(kind: VectorKind, input: &mut Input<'_>) -> Result<Vec<u8>, ValueError> {
    if kind == VectorKind::Sparse {
        return read_sparse(input);
    }
    let [dimensions, unused] = [input.u16()?, input.u16()?].map(|it| it.cast_signed().into());
    let (dimensions, mut stored) = (header(kind, dimensions, unused)?, Vec::new());
    let width = if kind == VectorKind::Half { 2 } else { 4 };
    put_swapped(kind, input.slice(width * dimensions)?, &mut stored);
    let refused = if kind == VectorKind::Half {
        let mut sizes = stored.as_chunks().0.iter().map(|it| u16::from_le_bytes(*it) & 0x7fff);
        let found = sizes.find(|size| *size >= HALF_INFINITY);
        found.map(|size| if size == HALF_INFINITY { f32::INFINITY } else { f32::NAN })
    } else {
        stored.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it)).find(|it| !it.is_finite())
    };
    refused.map_or(Ok(()), |value| check_element(kind, value))?;
    Ok(stored)
}

fn header(kind: VectorKind, dimensions: i32, unused: i32) -> Result<usize, ValueError> {
    let dimensions = usize::try_from(dimensions).unwrap_or(0);
    check_dimensions(kind, dimensions)?;
    match unused {
        0 => Ok(dimensions),
        _ => Err(invalid(format!("expected unused to be 0, not {unused}"))),
    }
}

fn read_sparse(input: &mut Input<'_>) -> Result<Vec<u8>, ValueError> {
    let (kind, dimensions, count) = (VectorKind::Sparse, input.i32()?, input.i32()?);
    let dimensions = header(kind, dimensions, input.i32()?)?;
    let count = usize::try_from(count)
        .map_err(|_| invalid("sparsevec cannot have negative number of elements"))?;
    check_count(kind, count)?;
    let (indexes, values) = input.slice(8 * count)?.as_chunks().0.split_at(count);
    let indexes = indexes.iter().copied().map(u32::from_be_bytes);
    let elements: Vec<_> = indexes.zip(values.iter().copied().map(f32::from_be_bytes)).collect();
    check_indexes(dimensions, &elements)?;
    elements.iter().try_for_each(|(_, value)| check_element(kind, *value))?;
    if elements.iter().any(|(_, value)| *value == 0.0) {
        return Err(invalid("binary representation of sparsevec cannot contain zero values"));
    }
    Ok(kind.store(dimensions, elements.into_iter()))
}
