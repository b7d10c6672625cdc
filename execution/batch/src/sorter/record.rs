//! The bytes of a record: a header, the key and the value.
//!
//! The header is 32 bits, with the length of the key above that of the value. A long value lies in
//! the [store](super::runs::Store), and the record has its index there.

use common::error::Report;

pub(super) const INLINE_VALUE_BYTES_MAX: usize = 8 << 10;
const HEADER_BYTES: usize = size_of::<u32>();
const VALUE_LENGTH_BITS: u32 = 14;
/// This length marks a long value.
const LONG: usize = (1 << VALUE_LENGTH_BITS) - 1;

/// The length of a key or a value that is given in pieces.
#[inline]
pub(super) fn length(pieces: &[&[u8]]) -> usize {
    pieces.iter().map(|piece| piece.len()).sum()
}

/// Appends a record whose value is not long.
#[inline]
pub(super) fn write(key: &[&[u8]], value: &[&[u8]], out: &mut Vec<u8>) -> Result<(), Report> {
    write_key(key, length(value), out)?;
    for piece in value {
        out.extend_from_slice(piece);
    }
    Ok(())
}

pub(super) fn write_long(key: &[&[u8]], index: usize, out: &mut Vec<u8>) -> Result<(), Report> {
    write_key(key, LONG, out).map(|()| out.extend_from_slice(&index.to_le_bytes()))
}

#[inline]
fn write_key(key: &[&[u8]], value_length: usize, out: &mut Vec<u8>) -> Result<(), Report> {
    let header = u32::try_from(length(key) << VALUE_LENGTH_BITS | value_length)
        .map_err(|_| Report::internal("a key is too long to be sorted"))?;
    out.extend_from_slice(&header.to_le_bytes());
    for piece in key {
        out.extend_from_slice(piece);
    }
    Ok(())
}

#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    bytes: &'a [u8],
    key_end: usize,
    is_long: bool,
}

impl<'a> Record<'a> {
    /// The record with which these bytes begin.
    #[inline(always)]
    pub(super) fn first_of(bytes: &'a [u8]) -> Self {
        let header = u32::from_le_bytes(*bytes.first_chunk().expect("records are whole")) as usize;
        let (key_end, length) = (HEADER_BYTES + (header >> VALUE_LENGTH_BITS), header & LONG);
        let is_long = length == LONG;
        let end = key_end + if is_long { size_of::<usize>() } else { length };
        Self { bytes: &bytes[..end], key_end, is_long }
    }

    #[inline(always)]
    pub(super) fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    #[inline(always)]
    pub(super) fn key(self) -> &'a [u8] {
        &self.bytes[HEADER_BYTES..self.key_end]
    }

    /// The value, unless that is long.
    #[inline(always)]
    pub(super) fn value(self) -> &'a [u8] {
        &self.bytes[self.key_end..]
    }

    /// The index of its value, if that is long.
    #[inline(always)]
    pub(super) fn long_value(self) -> Option<usize> {
        self.value().first_chunk().filter(|_| self.is_long).copied().map(usize::from_le_bytes)
    }
}

/// The 16 bytes after the keys' common prefix, which decide most comparisons.
#[inline]
pub(super) fn head(key: &[u8], prefix: usize) -> u128 {
    let rest = &key[prefix..];
    u128::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(|| {
        let mut head = [0; 16];
        head[..rest.len()].copy_from_slice(rest);
        head
    }))
}
