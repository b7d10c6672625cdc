//! The block and offset of a row's `ctid`.
//!
//! Each row has a number, which is spelled with blocks and offsets that clients do not use as the
//! ends of ranges. Neither has its highest bit set, since some clients read them as signed.
//!
//! | key | number |
//! | --- | --- |
//! | one integer in [`EXACT_KEYS`] | the key plus a base for the table: unique and reversible |
//! | another bigint, such as a row id | a remainder of that sum, so neighbours never collide |
//! | any other | a hash |

use std::ops::Range;

use md5::{Digest, Md5};
use partition::hash::HASH_PREFIX_LEN;

/// The bytes of a block and an offset.
pub(super) const SHORT_BYTES: usize = 6;

const FIRST_BLOCK: u64 = 1 << 24;
const OFFSETS: Range<u64> = 2_049..32_767;
const ROWS_PER_BLOCK: u64 = OFFSETS.end - OFFSETS.start;

const EXACT_KEYS: Range<i64> = -(1 << 31)..1 << 42;
const TABLE_BASES: u64 = 1 << 43;
/// The numbers of exact keys are below this, and the others follow.
const EXACT_NUMBERS: u64 = 1 << 44;
/// Far from any power of two, so that keys which consist of bit fields do not collide in series.
const OTHER_NUMBERS: u64 = 47_123_456_789_011;
const _: () = assert!(FIRST_BLOCK + (EXACT_NUMBERS + OTHER_NUMBERS) / ROWS_PER_BLOCK < 1 << 31);

/// The marker of a value in a key; those of NULL are its neighbours (see [`partition::key`]).
const VALUE: u8 = 2;

/// The full `ctid` of a row.
pub(super) fn full(table: u32, key: &[u8]) -> Vec<u8> {
    let number = number_of_row(table, key);
    let place =
        (FIRST_BLOCK + number / ROWS_PER_BLOCK) << 16 | (OFFSETS.start + number % ROWS_PER_BLOCK);
    [&place.to_be_bytes()[size_of::<u64>() - SHORT_BYTES..], &table.to_be_bytes(), key].concat()
}

/// A value's block and offset.
pub(super) fn place(tid: &[u8]) -> (u64, u64) {
    let both = big_endian(tid.iter().take(SHORT_BYTES));
    (both >> 16, both & 0xffff)
}

/// The number that a value spells; `None` for a boundary.
pub(super) fn number(tid: &[u8]) -> Option<u64> {
    let (block, offset) = place(tid);
    let first = block.checked_sub(FIRST_BLOCK)? * ROWS_PER_BLOCK;
    let number = OFFSETS.contains(&offset).then(|| first + offset - OFFSETS.start)?;
    (number < EXACT_NUMBERS + OTHER_NUMBERS).then_some(number)
}

/// The only integer key whose row can have this `ctid`, if that is known.
pub(super) fn integer_key(table: u32, tid: &[u8]) -> Option<i64> {
    let number = number(tid).filter(|number| *number < EXACT_NUMBERS)?;
    Some(number.cast_signed() - base(table).cast_signed() + EXACT_KEYS.start)
}

fn number_of_row(table: u32, key: &[u8]) -> u64 {
    // A hash prefix adds nothing to the columns. One that looks like a marker cannot be left out.
    let has_prefix = key.first().is_some_and(|first| first.abs_diff(VALUE) > 1);
    let columns = key.get(HASH_PREFIX_LEN..).filter(|_| has_prefix).unwrap_or(key);
    let other = match integer(columns) {
        Some(key) if EXACT_KEYS.contains(&key) => {
            return base(table) + key.abs_diff(EXACT_KEYS.start);
        }
        Some(key) => key.cast_unsigned(),
        None => big_endian(Md5::digest(columns).iter().take(size_of::<u64>())),
    };
    EXACT_NUMBERS + other.wrapping_add(base(table)) % OTHER_NUMBERS
}

/// The integer or bigint that is encoded like these columns.
fn integer(columns: &[u8]) -> Option<i64> {
    let value = columns.strip_prefix(&[VALUE])?;
    let sign = matches!(value.len(), 4 | 8).then(|| 1_u64 << (8 * value.len() - 1))?;
    Some(big_endian(value.iter()).wrapping_sub(sign).cast_signed())
}

/// Far apart for different tables, so that the partitions of one table have different values.
fn base(table: u32) -> u64 {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    u64::from(table).wrapping_mul(GOLDEN_RATIO) >> (u64::BITS - TABLE_BASES.ilog2())
}

fn big_endian<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    bytes.fold(0, |number, byte| number << 8 | u64::from(*byte))
}
