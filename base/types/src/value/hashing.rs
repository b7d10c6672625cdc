//! The hash functions of PostgreSQL's types, `hashtext` and its relatives: Bob Jenkins' lookup3,
//! with a seed for the 64-bit ones.

use common::datum::Datum;
use common::numeric::Numeric;
use common::tasks::stack;
use common::types::{Scalar, SqlType};

use crate::datetime::calendar::MICROS_TO_2000;
use crate::datetime::timetz::TimeTz;
use crate::json::{self, Json};
use crate::network::Inet;
use crate::numeric::decimal::to_base_10000;
use crate::value::multirange;
use crate::value::range::{self, Range};
use crate::value::record_text::visible_columns;
use crate::value::text_input::byte_of_char;

/// What a seed is for: without one, only the low 32 bits of the answer count.
type Seed = Option<u64>;

/// The state of the hash.
struct State([u32; 3]);

impl State {
    fn new(length: usize, seed: Seed) -> Self {
        let start = 0x9e37_79b9_u32.wrapping_add(length as u32).wrapping_add(3_923_095);
        let mut state = Self([start; 3]);
        if let Some(seed) = seed.filter(|seed| *seed != 0) {
            state.add([(seed >> 32) as u32, seed as u32, 0]);
            state.mix();
        }
        state
    }

    fn add(&mut self, words: [u32; 3]) {
        for (sum, word) in self.0.iter_mut().zip(words) {
            *sum = sum.wrapping_add(word);
        }
    }

    fn mix(&mut self) {
        let [mut a, mut b, mut c] = self.0;
        for (first, second, third) in [(4, 6, 8), (16, 19, 4)] {
            a = a.wrapping_sub(c) ^ c.rotate_left(first);
            c = c.wrapping_add(b);
            b = b.wrapping_sub(a) ^ a.rotate_left(second);
            a = a.wrapping_add(c);
            c = c.wrapping_sub(b) ^ b.rotate_left(third);
            b = b.wrapping_add(a);
        }
        self.0 = [a, b, c];
    }

    fn finish(self) -> u64 {
        let [mut a, mut b, mut c] = self.0;
        c = (c ^ b).wrapping_sub(b.rotate_left(14));
        a = (a ^ c).wrapping_sub(c.rotate_left(11));
        b = (b ^ a).wrapping_sub(a.rotate_left(25));
        c = (c ^ b).wrapping_sub(b.rotate_left(16));
        a = (a ^ c).wrapping_sub(c.rotate_left(4));
        b = (b ^ a).wrapping_sub(a.rotate_left(14));
        c = (c ^ b).wrapping_sub(b.rotate_left(24));
        u64::from(b) << 32 | u64::from(c)
    }
}

fn of_bytes(bytes: &[u8], seed: Seed) -> u64 {
    let word =
        |bytes: &[u8]| bytes.iter().rev().fold(0_u32, |word, byte| word << 8 | u32::from(*byte));
    let mut state = State::new(bytes.len(), seed);
    let (chunks, rest) = bytes.as_chunks::<12>();
    for chunk in chunks {
        state.add([word(&chunk[..4]), word(&chunk[4..8]), word(&chunk[8..])]);
        state.mix();
    }
    let part = |from: usize| word(&rest[from.min(rest.len())..rest.len().min(from + 4)]);
    // The last word's lowest byte is the length's.
    state.add([part(0), part(4), part(8) << 8]);
    state.finish()
}

fn of_word(word: u32, seed: Seed) -> u64 {
    let mut state = State::new(4, seed);
    state.add([word, 0, 0]);
    state.finish()
}

/// Small numbers hash alike in all widths.
fn of_integer(value: i64, seed: Seed) -> u64 {
    let (low, high) = (value as u32, (value >> 32) as u32);
    of_word(low ^ if value >= 0 { high } else { !high }, seed)
}

fn of_float(value: f64, seed: Seed) -> u64 {
    if value == 0.0 {
        return seed.unwrap_or(0);
    }
    let value = if value.is_nan() { f64::from_bits(0x7ff8_0000_0000_0000) } else { value };
    of_bytes(&value.to_le_bytes(), seed)
}

fn of_numeric(value: &Numeric, seed: Seed) -> u64 {
    let Numeric::Finite(value) = value else { return seed.unwrap_or(0) };
    let form = to_base_10000(value);
    if form.digits.is_empty() {
        return seed.map_or(u64::MAX, |seed| seed.wrapping_sub(1));
    }
    let digits: Vec<u8> = form.digits.iter().flat_map(|digit| digit.to_le_bytes()).collect();
    of_bytes(&digits, seed) ^ form.weight.cast_unsigned()
}

/// Parts one after the other: 31 times what was before, and the next.
fn of_parts(parts: impl Iterator<Item = u64>) -> u64 {
    parts.fold(1, |sum: u64, part| (sum << 5).wrapping_sub(sum).wrapping_add(part))
}

/// Both halves, each turned by a bit.
fn rotated(hash: u64) -> u64 {
    u64::from(((hash >> 32) as u32).rotate_left(1)) << 32 | u64::from((hash as u32).rotate_left(1))
}

fn of_range(range: &Range, element: SqlType, seed: Seed) -> u64 {
    let mut flags = u32::from(range.is_none());
    let mut hashes = [0; 2];
    if let Some((lower, upper)) = range {
        for (at, bound) in [lower, upper].into_iter().enumerate() {
            flags |= u32::from(bound.inclusive) << (1 + at)
                | u32::from(bound.value.is_none()) << (3 + at);
            hashes[at] = bound.value.as_ref().map_or(0, |value| of_value(value, element, seed));
        }
    }
    let [lower, upper] = hashes;
    let both = of_word(flags, seed) ^ lower;
    upper ^ rotated(both)
}

fn of_json(value: &Json, hash: u64, seed: Seed) -> u64 {
    const ARRAY: u64 = 0x4000_0000;
    const OBJECT: u64 = 0x2000_0000;
    let mark = |hash: u64, flag: u64| {
        if seed.is_some() { hash ^ (flag << 32 | flag) } else { hash ^ flag }
    };
    let join = |hash: u64, part: u64| rotated(hash) ^ part;
    match value {
        Json::Array(elements) => {
            elements.iter().fold(mark(hash, ARRAY), |hash, element| of_json(element, hash, seed))
        }
        Json::Object(members) => members.iter().fold(mark(hash, OBJECT), |hash, (key, member)| {
            of_json(member, join(hash, of_bytes(key.as_bytes(), seed)), seed)
        }),
        Json::Null => join(hash, 1),
        Json::Bool(value) => join(
            hash,
            seed.map_or(if *value { 2 } else { 4 }, |seed| of_word(u32::from(*value), Some(seed))),
        ),
        Json::String(text) => join(hash, of_bytes(text.as_bytes(), seed)),
        Json::Moment(moment) => join(hash, of_bytes(moment.text().as_bytes(), seed)),
        Json::Number(_) => {
            join(hash, value.as_numeric().map_or(0, |number| of_numeric(&number, seed)))
        }
    }
}

fn of_value(value: &Datum, ty: SqlType, seed: Seed) -> u64 {
    let timestamp = |micros: i64| {
        if matches!(micros, i64::MIN | i64::MAX) { micros } else { micros - MICROS_TO_2000 }
    };
    match value {
        Datum::Null => 0,
        Datum::Bool(value) => of_word(u32::from(*value), seed),
        Datum::Int2(value) => of_integer(i64::from(*value), seed),
        Datum::Int4(value) => of_integer(i64::from(*value), seed),
        Datum::Int8(value) => match ty.scalar {
            Scalar::Enum(ty) => {
                of_word(ty.definition().label(*value).map_or(0, |label| label.oid.0), seed)
            }
            _ => of_integer(*value, seed),
        },
        Datum::Float4(value) => of_float(f64::from(*value), seed),
        Datum::Float8(value) => of_float(*value, seed),
        Datum::Numeric(value) => of_numeric(value, seed),
        Datum::Text(text) => match ty.scalar {
            Scalar::Bpchar => of_bytes(text.trim_end_matches(' ').as_bytes(), seed),
            Scalar::Citext => of_bytes(common::collations::folded(text).as_bytes(), seed),
            Scalar::Char => {
                of_word(i32::from(byte_of_char(text).cast_signed()).cast_unsigned(), seed)
            }
            Scalar::Jsonb => json::parse_json(text).map_or(0, |value| of_document(&value, seed)),
            _ => of_bytes(text.as_bytes(), seed),
        },
        Datum::Bytea(bytes) => of_form(bytes, ty, seed),
        Datum::Uuid(bytes) => of_bytes(bytes, seed),
        Datum::Date(days) => of_word(
            days.wrapping_sub(crate::datetime::calendar::DAYS_TO_2000).cast_unsigned(),
            seed,
        ),
        Datum::Time(micros) => of_integer(*micros, seed),
        Datum::Timestamp(micros) => of_integer(timestamp(*micros), seed),
        Datum::Interval(span) => of_integer(span.total_micros() as i64, seed),
        Datum::Oid(oid) => of_word(*oid, seed),
        Datum::Array(array) => {
            of_parts(array.iter().map(|element| of_value(element, ty.element(), seed)))
        }
    }
}

/// A scalar document is an array of one to PostgreSQL.
fn of_document(value: &Json, seed: Seed) -> u64 {
    let start = match (value, seed) {
        (Json::Array(elements), _) if elements.is_empty() => return seed.unwrap_or(0),
        (Json::Object(members), _) if members.is_empty() => return seed.unwrap_or(0),
        (Json::Array(_) | Json::Object(_), _) => 0,
        (_, None) => 0x4000_0000,
        (_, Some(_)) => 0x4000_0000_4000_0000,
    };
    of_json(value, start, seed)
}

/// Types that travel as bytes.
fn of_form(bytes: &[u8], ty: SqlType, seed: Seed) -> u64 {
    match ty.scalar {
        Scalar::Record | Scalar::Row(_) => {
            let hash = |(ty, value): &(SqlType, Datum)| {
                if value.is_null() { 0 } else { stack::guarded(|| of_value(value, *ty, seed)) }
            };
            let columns = visible_columns(bytes, ty).unwrap_or_default();
            columns
                .iter()
                .fold(0, |whole: u64, column| whole.wrapping_mul(31).wrapping_add(hash(column)))
        }
        Scalar::Inet | Scalar::Cidr => Inet::from_bytes(bytes).map_or(0, |inet| {
            let mut form = Vec::with_capacity(20);
            inet.write_binary(false, &mut form);
            // Family, mask and address; not the flag and the length between them.
            form.drain(2..4);
            of_bytes(&form, seed)
        }),
        Scalar::Timetz => TimeTz::from_bytes(bytes).map_or(0, |time| {
            let mut form = Vec::with_capacity(12);
            time.write_binary(&mut form);
            let west = form.last_chunk::<4>().map_or(0, |zone| u32::from_be_bytes(*zone));
            let clock = form.first_chunk::<8>().map_or(0, |clock| i64::from_be_bytes(*clock));
            of_integer(clock, seed) ^ of_word(west, seed)
        }),
        Scalar::Range(kind) => {
            range::from_bytes(bytes, kind).map_or(0, |range| of_range(&range, kind.element(), seed))
        }
        Scalar::Multirange(kind) => multirange::from_bytes(bytes, kind).map_or(0, |ranges| {
            of_parts(ranges.into_iter().map(|range| of_range(&Some(range), kind.element(), seed)))
        }),
        Scalar::PgLsn => of_integer(crate::system::lsn::from_bytes(bytes).cast_signed(), seed),
        _ => of_bytes(bytes, seed),
    }
}

/// The hash of 32 bits.
pub fn hash(value: &Datum, ty: SqlType) -> i32 {
    (of_value(value, ty, None) as u32).cast_signed()
}

/// The hash of 64 bits; its lower half is the other hash when the seed is 0.
pub fn hash_extended(value: &Datum, ty: SqlType, seed: i64) -> i64 {
    of_value(value, ty, Some(seed.cast_unsigned())).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_postgresqls() {
        let text = |text: &str| hash(&Datum::Text(text.to_owned()), Scalar::Text.into());
        assert_eq!(
            (text("a"), text(""), text("abcdefghijkl")),
            (1_075_015_857, -1_477_818_771, -1_586_087_212)
        );
        assert_eq!(hash(&Datum::Int8(1), Scalar::Int8.into()), -1_905_060_026);
        assert_eq!(
            hash_extended(&Datum::Int8(1), Scalar::Int8.into(), 5),
            -475_770_148_949_854_016
        );
        assert_eq!(hash(&Datum::Numeric(1.into()), Scalar::Numeric.into()), 1_324_868_424);
    }
}
