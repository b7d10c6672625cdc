//! Integers as their distances from a line, in as few bits as the largest distance needs.
//!
//! Number i is `base + step * (slope * i / 256 + distance i)`. So constants, serial keys and
//! regular times take no bits at all, and prices in whole hundreds none for their zeros.
//!
//! | bytes | meaning |
//! | --- | --- |
//! | 1 | the bits of a distance |
//! | … | base, step and slope, each in as many bytes as it needs |
//! | ⌈n × bits/8⌉ | the distances, from the lowest bit on |

use bytes::Bytes;

use crate::codec::{Input, put_number, put_signed};
use crate::error::{FileError, Result};

/// The bits of a slope that are its fraction.
const SLOPE_SHIFT: u32 = 8;
/// No line is fitted to numbers that lie further apart, so that nothing overflows.
const LINE_RANGE_MAX: u64 = 1 << 48;
/// Up to so many bits lie within 8 bytes wherever they begin. More are rounded up to 64.
const UNALIGNED_BITS_MAX: u32 = 56;

/// How some numbers are packed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Packing {
    base: i64,
    step: u64,
    slope: i64,
    pub(super) bits: u32,
}

impl Packing {
    pub(super) fn of(numbers: &[i64]) -> Self {
        let base = numbers.iter().copied().min().unwrap_or(0);
        let above = |number: &i64| number.wrapping_sub(base) as u64;
        let mut step = 0;
        for number in numbers {
            step = greatest_common_divisor(above(number), step);
            if step == 1 {
                break;
            }
        }
        let mut flat = Self { base, step: step.max(1), slope: 0, bits: 0 };
        let range = flat.steps(numbers.iter().map(above).max().unwrap_or(0));
        flat.bits = bits_of(range);
        let (Some(first), Some(last), 1..LINE_RANGE_MAX) = (numbers.first(), numbers.last(), range)
        else {
            return flat;
        };

        // A line through the first and the last number is kept if it leaves shorter distances.
        let steps = |number| flat.steps(above(number)) as i64;
        let slope = ((steps(last) - steps(first)) << SLOPE_SHIFT) / (numbers.len() as i64 - 1);
        let sloped = Self { slope, ..flat };
        let (mut low, mut high) = (i64::MAX, i64::MIN);
        for (index, number) in numbers.iter().enumerate() {
            let distance = steps(number) - sloped.rise(index);
            (low, high) = (low.min(distance), high.max(distance));
        }
        let bits = bits_of((high - low) as u64);
        if bits >= flat.bits {
            return flat;
        }
        Self { base: base.wrapping_add(low.wrapping_mul(flat.step as i64)), bits, ..sloped }
    }

    /// The bytes that the distances of so many numbers take.
    pub(super) fn bytes(&self, count: usize) -> usize {
        count.saturating_mul(self.bits as usize).div_ceil(8)
    }

    /// Appends the numbers that this packing was made for.
    pub(super) fn encode(&self, numbers: &[i64], out: &mut Vec<u8>) {
        out.push(self.bits as u8);
        put_signed(self.base, out);
        put_number(self.step, out);
        put_signed(self.slope, out);
        let (mut waiting, mut waiting_bits) = (0_u128, 0);
        for (index, number) in numbers.iter().enumerate() {
            let distance = self.steps(number.wrapping_sub(self.number(index, 0)) as u64);
            assert_eq!(self.number(index, distance), *number, "a packed number comes back");
            waiting |= u128::from(distance) << waiting_bits;
            waiting_bits += self.bits;
            if waiting_bits >= u64::BITS {
                out.extend_from_slice(&(waiting as u64).to_le_bytes());
                (waiting, waiting_bits) = (waiting >> u64::BITS, waiting_bits - u64::BITS);
            }
        }
        out.extend_from_slice(&waiting.to_le_bytes()[..waiting_bits.div_ceil(8) as usize]);
    }

    /// Most numbers have no common divisor, and are spared the division.
    fn steps(&self, difference: u64) -> u64 {
        if self.step == 1 { difference } else { difference / self.step }
    }

    #[inline]
    fn rise(&self, index: usize) -> i64 {
        self.slope.wrapping_mul(index as i64) >> SLOPE_SHIFT
    }

    #[inline]
    fn number(&self, index: usize, distance: u64) -> i64 {
        let steps = self.rise(index).wrapping_add(distance as i64);
        self.base.wrapping_add(steps.wrapping_mul(self.step as i64))
    }
}

/// Packed numbers in a page.
#[derive(Debug)]
pub(crate) struct Packed {
    packing: Packing,
    mask: u64,
    distances: Bytes,
}

impl Packed {
    pub(super) fn encode(numbers: &[i64], out: &mut Vec<u8>) {
        Packing::of(numbers).encode(numbers, out);
    }

    pub(super) fn parse(input: &mut Input<'_>, count: usize) -> Result<Self> {
        let bits = u32::from(input.byte()?);
        let unused = u64::BITS.checked_sub(bits).ok_or(FileError::Malformed("too many bits"))?;
        let packing =
            Packing { base: input.signed()?, step: input.number()?, slope: input.signed()?, bits };
        let mask = u64::MAX.checked_shr(unused).unwrap_or(0);
        Ok(Self { packing, mask, distances: input.take(packing.bytes(count))? })
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> i64 {
        let bit = index.wrapping_mul(self.packing.bits as usize);
        let rest = self.distances.get(bit / 8..).unwrap_or_default();
        let word = match rest.first_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        self.packing.number(index, word >> (bit % 8) & self.mask)
    }
}

fn bits_of(largest: u64) -> u32 {
    let bits = u64::BITS - largest.leading_zeros();
    if bits > UNALIGNED_BITS_MAX { u64::BITS } else { bits }
}

fn greatest_common_divisor(mut one: u64, mut other: u64) -> u64 {
    while other != 0 {
        (one, other) = (other, one % other);
    }
    one
}
