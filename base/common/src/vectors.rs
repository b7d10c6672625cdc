//! The stored forms of `vector`, `halfvec` and `sparsevec`. Numbers are little-endian, and all
//! elements are finite.
//!
//! | type | bytes |
//! | --- | --- |
//! | `vector` | 4 for each element |
//! | `halfvec` | 2 for each element |
//! | `sparsevec` | 4 for the dimensions; for each element but zeros, its index from 0 and its value, 4 each |

use half::f16;
use serde::{Deserialize, Serialize};

/// The elements that a value stores, at most.
pub const ELEMENTS_MAX: usize = 16_000;

/// One of the types of the extension `vector`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum VectorKind {
    Single,
    Half,
    Sparse,
}

/// In a sort key, what follows: the end or a negative element, or else a positive one.
const BELOW_ZERO: u8 = 1;
const ABOVE_ZERO: u8 = 2;
const SIGN: u32 = 1 << 31;

impl VectorKind {
    pub const ALL: [Self; 3] = [Self::Single, Self::Half, Self::Sparse];

    /// The type's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Single => "vector",
            Self::Half => "halfvec",
            Self::Sparse => "sparsevec",
        }
    }

    pub fn dimensions_max(self) -> usize {
        if self == Self::Sparse { 1_000_000_000 } else { ELEMENTS_MAX }
    }

    /// The nearest number that an element can be; infinite if it is too large.
    #[inline]
    pub fn rounded(self, value: f32) -> f32 {
        if self == Self::Half { f16::from_f32(value).to_f32() } else { value }
    }

    #[inline]
    pub fn dimensions(self, stored: &[u8]) -> usize {
        match self {
            Self::Single => stored.len() / 4,
            Self::Half => stored.len() / 2,
            Self::Sparse => stored.first_chunk().map_or(0, |it| u32::from_le_bytes(*it) as usize),
        }
    }

    /// The stored elements with their indexes, in order.
    #[inline]
    pub fn elements(self, stored: &[u8]) -> impl ExactSizeIterator<Item = (u32, f32)> + Clone {
        let (start, width) = match self {
            Self::Single => (0, 4),
            Self::Half => (0, 2),
            Self::Sparse => (stored.len().min(4), 8),
        };
        stored[start..].chunks_exact(width).enumerate().map(|(at, bytes)| match *bytes {
            [a, b, c, d] => (at as u32, f32::from_le_bytes([a, b, c, d])),
            [a, b, c, d, e, f, g, h] => {
                (u32::from_le_bytes([a, b, c, d]), f32::from_le_bytes([e, f, g, h]))
            }
            _ => (at as u32, from_half([bytes[0], bytes[1]])),
        })
    }

    /// The value with these elements, whose indexes rise, and zeros between them.
    #[inline]
    pub fn store(self, dimensions: usize, elements: impl Iterator<Item = (u32, f32)>) -> Vec<u8> {
        let mut stored = match self {
            Self::Single => vec![0; 4 * dimensions],
            Self::Half => vec![0; 2 * dimensions],
            Self::Sparse => (dimensions as u32).to_le_bytes().to_vec(),
        };
        for (index, value) in elements.filter(|(index, _)| (*index as usize) < dimensions) {
            match self {
                Self::Single => stored.as_chunks_mut().0[index as usize] = value.to_le_bytes(),
                Self::Half => {
                    stored.as_chunks_mut().0[index as usize] = f16::from_f32(value).to_le_bytes()
                }
                Self::Sparse if value == 0.0 => {}
                Self::Sparse => {
                    stored.extend([index.to_le_bytes(), value.to_le_bytes()].as_flattened())
                }
            }
        }
        stored
    }

    /// Bytes that sort as the values do: element by element, and a shorter one first. No key is the
    /// beginning of another.
    pub fn sort_key(self, stored: &[u8]) -> Vec<u8> {
        let end = (self.dimensions(stored) as u32, f32::NEG_INFINITY);
        let mut key = Vec::with_capacity(2 * stored.len());
        for (index, value) in self.elements(stored).chain([end]) {
            if self == Self::Sparse {
                // Another value has a zero here, so an early element decides by its sign.
                let (mark, index) =
                    if value < 0.0 { (BELOW_ZERO, index) } else { (ABOVE_ZERO, !index) };
                key.push(mark);
                key.extend(index.to_be_bytes());
            }
            let bits = (value + 0.0).to_bits();
            key.extend((if bits & SIGN == 0 { bits | SIGN } else { !bits }).to_be_bytes());
        }
        key
    }

    /// The value whose sort key the bytes begin with, and the length of that key.
    pub fn of_sort_key(self, bytes: &[u8]) -> Option<(Vec<u8>, usize)> {
        let (width, mut elements) = (if self == Self::Sparse { 9 } else { 4 }, Vec::new());
        for (at, part) in bytes.chunks_exact(width).enumerate() {
            let (head, bits) = part.split_last_chunk()?;
            let bits = u32::from_be_bytes(*bits);
            let value = f32::from_bits(if bits & SIGN == 0 { !bits } else { bits ^ SIGN });
            let index = match head.last_chunk().copied().map(u32::from_be_bytes) {
                Some(index) if value > 0.0 => !index,
                index => index.unwrap_or(at as u32),
            };
            if value == f32::NEG_INFINITY {
                return Some((self.store(index as usize, elements.into_iter()), (at + 1) * width));
            }
            elements.push((index, value));
        }
        None
    }
}

/// A finite 16-bit float. Unlike the library's conversion, a loop of this is vectorised.
#[inline(always)]
pub fn from_half(bytes: [u8; 2]) -> f32 {
    const LEAST_NORMAL: u32 = 1 << 10;
    const LEAST: f32 = 1.0 / (1 << 24) as f32;
    let bits = u32::from(u16::from_le_bytes(bytes));
    let size = match bits & 0x7fff {
        size @ ..LEAST_NORMAL => (size.cast_signed() as f32 * LEAST).to_bits(),
        size => (size << 13).wrapping_add((127 - 15) << 23),
    };
    f32::from_bits(size | (bits >> 15) << 31)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_half_is_converted_as_the_library_does() {
        for half in (0..=u16::MAX).map(f16::from_bits).filter(|half| half.is_finite()) {
            assert_eq!(from_half(half.to_le_bytes()).to_bits(), half.to_f32().to_bits());
        }
    }

    fn elements() -> impl Strategy<Value = Vec<f32>> {
        prop::collection::vec(prop::sample::select(&[-300.0, -1.0, -0.0, 0.0, 0.5, 2.0][..]), 1..5)
    }

    proptest! {
        #[test]
        fn sort_keys_keep_the_order_and_the_value(a in elements(), b in elements()) {
            for kind in VectorKind::ALL {
                let key = |all: &[f32]| {
                    kind.sort_key(&kind.store(all.len(), (0..).zip(all.iter().copied())))
                };
                prop_assert_eq!(key(&a).partial_cmp(&key(&b)), a.partial_cmp(&b));
                let (back, used) = kind.of_sort_key(&[key(&a), key(&b)].concat()).unwrap();
                prop_assert_eq!((kind.sort_key(&back), used), (key(&a), key(&a).len()));
            }
        }
    }
}
