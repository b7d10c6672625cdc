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

use std::ops::Range;

use bytes::Bytes;

use crate::codec::{Input, put_number, put_signed};
use crate::error::{FileError, Result};

/// The bits of a slope that are its fraction.
const SLOPE_SHIFT: u32 = 8;
/// No line is fitted to numbers that lie further apart, so that nothing overflows.
const LINE_RANGE_MAX: u64 = 1 << 48;
/// Up to so many bits lie within 8 bytes wherever they begin. More are rounded up to 64.
const UNALIGNED_BITS_MAX: u32 = 56;
/// So many distances fill whole bytes, so each such batch has them at the same bits.
const BATCH: usize = 8;
/// The distances of a batch lie within so many bytes.
const BATCH_BYTES_MAX: usize = BATCH * size_of::<u64>();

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
        if numbers.iter().all(|number| *number == base) {
            return Self { base, step: 1, slope: 0, bits: 0 };
        }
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
        if self.bits == 0 && self.slope == 0 {
            return;
        }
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

    /// The number that all are, if the packing shows that.
    #[inline]
    pub(super) fn constant(&self) -> Option<i64> {
        (self.packing.bits == 0 && self.packing.slope == 0).then_some(self.packing.base)
    }

    /// Appends the numbers at some indexes.
    pub(super) fn extend(&self, indexes: Range<usize>, out: &mut Vec<i64>) {
        if indexes.len() < BATCH {
            return out.extend(indexes.map(|index| self.get(index)));
        }
        let (Packing { base, step, slope, bits }, start) = (self.packing, out.len());
        out.resize(start + indexes.len().next_multiple_of(BATCH), base);
        if bits > 0 {
            let bit = indexes.start * bits as usize;
            let distances = self.distances.get(bit / 8..).unwrap_or_default();
            let (rest, batches) = self.unpack(distances, bit % 8, out[start..].as_chunks_mut().0);
            // The last batches are read from a copy, which is long enough for their words.
            let (mut padded, rest) =
                ([0; 2 * BATCH_BYTES_MAX], &rest[..rest.len().min(BATCH_BYTES_MAX)]);
            padded[..rest.len()].copy_from_slice(rest);
            self.unpack(&padded, bit % 8, batches);
        }
        out.truncate(start + indexes.len());
        if slope != 0 {
            for (number, index) in out[start..].iter_mut().zip(indexes) {
                *number = number.wrapping_add(self.packing.rise(index).wrapping_mul(step as i64));
            }
        }
    }

    /// Fills batches with numbers that lack their rise, from a bit of the first byte on and while
    /// the bytes suffice for any batch. It returns the bytes and the batches that are left.
    fn unpack<'a, 'b>(
        &self,
        mut bytes: &'a [u8],
        first_bit: usize,
        mut batches: &'b mut [[i64; BATCH]],
    ) -> (&'a [u8], &'b mut [[i64; BATCH]]) {
        let (Packing { base, step, bits, .. }, mask) = (self.packing, self.mask);
        let starts: [usize; BATCH] = std::array::from_fn(|at| first_bit + at * bits as usize);
        while let Some(window) = bytes.first_chunk::<BATCH_BYTES_MAX>()
            && let Some(batch) = batches.split_off_first_mut()
        {
            for (number, bit) in batch.iter_mut().zip(starts) {
                let word = window[(bit / 8).min(BATCH_BYTES_MAX - 8)..].first_chunk();
                let distance = word.map_or(0, |word| u64::from_le_bytes(*word)) >> (bit % 8) & mask;
                *number = base.wrapping_add(distance.wrapping_mul(step) as i64);
            }
            bytes = &bytes[bits as usize..];
        }
        (bytes, batches)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_range_of_every_width_comes_back() {
        for (bits, slope) in (0..=u64::BITS).flat_map(|bits| [(bits, 0), (bits, 1_000)]) {
            let random = |index: u64| index.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let distance = |index| random(index).checked_shr(u64::BITS - bits).unwrap_or(0);
            let number = |index| distance(index).wrapping_add(index * slope).wrapping_mul(3) as i64;
            let (numbers, mut page) = (Vec::from_iter((0..700).map(number)), Vec::new());
            Packed::encode(&numbers, &mut page);
            let packed = Packed::parse(&mut Input::new(&page.into()), numbers.len()).unwrap();
            for start in (0..9).chain(680..700) {
                for end in [start + 1, start + 8, start + 21, 700].map(|end| end.min(700)) {
                    let mut out = vec![5];
                    packed.extend(start..end, &mut out);
                    assert_eq!((out[0], &out[1..]), (5, &numbers[start..end]), "{bits} bits");
                }
            }
        }
    }
}
