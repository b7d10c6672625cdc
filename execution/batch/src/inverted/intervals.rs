//! The positions of ranges, with which ordered keys answer questions about intervals.
//!
//! Each bound maps to a 64-bit *coordinate* that keeps its order, though distinct bounds may share
//! one. A range is then a closed interval, and a multirange the interval that spans it. Intervals
//! are grouped into *classes* by their length:
//!
//! | first byte | intervals | the next 8 bytes, big endian |
//! | --- | --- | --- |
//! | n in 0..=21 | of a length below 8^(n+1), and in no lower class | the lower coordinate |
//! | 253 | without an upper bound | the lower coordinate |
//! | 254 | with an upper bound alone | the upper coordinate |
//! | 255 | empty | 0 |
//!
//! Within a class, a limit on the upper bound is also one on the lower bound, so a search reads one
//! range of keys in each. Example: an interval of class 1 is at most 63 long, so it contains 1000
//! only if it begins in 937..=1000. It is at least 8 long, so at most 8 disjoint ones begin there.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::floats::ordered_bits;
use common::ranges::RangeKind;
use common::types::{Scalar, SqlType};
use partition::range::{KeyRange, successor};
use types::value::multirange;

use super::{Operand, Relation, Search, is_keyed};

/// A class has lengths of so many more bits than the one before it.
const CLASS_BITS: u32 = 3;
const NO_UPPER: u8 = 253;
const NO_LOWER: u8 = 254;
const EMPTY: u8 = 255;

/// A multirange with more ranges is searched for by its span.
const PARTS_MAX: usize = 16;

/// The least and the greatest of some coordinates.
type Interval = (u64, u64);

const ANYWHERE: Interval = (0, u64::MAX);

/// Whether [`coordinate`] keeps the order of the bounds.
pub(super) fn has_coordinates(kind: RangeKind) -> bool {
    let SqlType { scalar, is_array, .. } = kind.element();
    !is_array
        && (is_keyed(scalar) || scalar == Scalar::Interval)
        && !matches!(scalar, Scalar::Bpchar | Scalar::Citext)
        && kind.collation().is_none_or(|collation| collation.definition().locale.is_none())
}

/// The position of a range or multirange.
pub(super) fn position(bytes: &[u8], ty: SqlType) -> Result<Vec<u8>, Report> {
    Ok(match span(&intervals(bytes, ty.scalar)?) {
        None => in_class(EMPTY, 0),
        Some((lower, u64::MAX)) => in_class(NO_UPPER, lower),
        Some((0, upper)) => in_class(NO_LOWER, upper),
        Some((lower, upper)) => in_class(class_of(upper.saturating_sub(lower)), lower),
    })
}

/// The positions of all values that match. `None`: any may.
pub(super) fn sought(ty: SqlType, search: Search, value: &Datum) -> Option<Vec<KeyRange>> {
    let kind = ty.scalar.range_kind()?;
    let read = |scalar| match value {
        Datum::Bytea(bytes) => intervals(bytes, scalar).ok(),
        _ => None,
    };
    let (relation, parts) = match search {
        Search::Range(relation, Operand::Element) => {
            (relation, coordinate(value, kind).map(|point| vec![(point, point)])?)
        }
        Search::Range(relation, Operand::Range) => (relation, read(Scalar::Range(kind))?),
        Search::Range(relation, Operand::Multirange) => (relation, read(Scalar::Multirange(kind))?),
        _ => (Relation::Equals, read(ty.scalar)?),
    };
    let mut out = Vec::new();
    if relation == Relation::Within || (relation == Relation::Equals && parts.is_empty()) {
        out.push(KeyRange::prefix(&[EMPTY]));
    }
    let Some((first, last)) = span(&parts) else {
        return (relation != Relation::Contains).then_some(out);
    };
    let mut add = |lower, upper| add_positions(kind, lower, upper, &mut out);
    let (up_to, from) = (|end| (0, end), |start| (start, u64::MAX));
    match relation {
        Relation::Equals => add((first, first), (last, last)),
        Relation::Contains => add(up_to(first), from(last)),
        Relation::Within => add(from(first), up_to(last)),
        Relation::Overlaps if parts.len() > PARTS_MAX => add(up_to(last), from(first)),
        Relation::Overlaps => parts.iter().for_each(|part| add(up_to(part.1), from(part.0))),
        Relation::Adjacent => {
            add(ANYWHERE, (first, first));
            add((last, last), ANYWHERE);
        }
        Relation::Before => add(ANYWHERE, up_to(first)),
        Relation::After => add(from(last), ANYWHERE),
        Relation::EndsNoLater => add(ANYWHERE, up_to(last)),
        Relation::EndsNoEarlier => add(ANYWHERE, from(last)),
        Relation::BeginsNoLater => add(up_to(first), ANYWHERE),
        Relation::BeginsNoEarlier => add(from(first), ANYWHERE),
    }
    Some(out)
}

/// Adds the positions of the intervals that begin within `lower` and end within `upper`.
fn add_positions(kind: RangeKind, lower: Interval, upper: Interval, out: &mut Vec<KeyRange>) {
    let mut add = |class, (first, last): Interval| {
        out.extend((first <= last).then(|| KeyRange {
            lo: in_class(class, first).into(),
            hi: successor(&in_class(class, last)),
        }));
    };
    let is_narrow = matches!(kind, RangeKind::Int4 | RangeKind::Date);
    let mut shortest = 0;
    for class in 0..=class_of(if is_narrow { u32::MAX.into() } else { u64::MAX }) {
        let longest = u64::MAX >> u64::BITS.saturating_sub(CLASS_BITS * (u32::from(class) + 1));
        let (first, last) = (upper.0.saturating_sub(longest), upper.1.saturating_sub(shortest));
        add(class, (first.max(lower.0), last.min(lower.1)));
        shortest = longest.saturating_add(1);
    }
    if upper.1 == u64::MAX {
        add(NO_UPPER, lower);
    }
    if lower.0 == 0 {
        add(NO_LOWER, upper);
    }
}

fn class_of(length: u64) -> u8 {
    (length.max(1).ilog2() / CLASS_BITS) as u8
}

fn in_class(class: u8, coordinate: u64) -> Vec<u8> {
    [&[class][..], &coordinate.to_be_bytes()].concat()
}

fn span(parts: &[Interval]) -> Option<Interval> {
    Some((parts.first()?.0, parts.last()?.1))
}

fn intervals(bytes: &[u8], ty: Scalar) -> Result<Vec<Interval>, Report> {
    let end = |value: Option<Datum>, unbounded| {
        value.map_or(Some(unbounded), |value| coordinate(&value, ty.range_kind()?))
    };
    let ranges = multirange::of_either(bytes, ty).map_err(|error| error.report())?.into_iter();
    ranges
        .map(|(lower, upper)| end(lower.value, 0).zip(end(upper.value, u64::MAX)))
        .collect::<Option<_>>()
        .ok_or_else(|| Report::internal("a bound of an indexed range has no coordinate"))
}

fn coordinate(value: &Datum, kind: RangeKind) -> Option<u64> {
    // An integer that a search converts to numeric may arrive as it was.
    let integer = |number: i64| match kind.element().scalar {
        Scalar::Numeric => ordered_bits(number as f64),
        _ => number.cast_unsigned() ^ (1 << 63),
    };
    let leading = |bytes: &[u8]| {
        u64::from_be_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
    };
    Some(match value {
        Datum::Date(i32::MIN) => 0,
        Datum::Date(i32::MAX) => u64::MAX,
        Datum::Bool(truth) => integer((*truth).into()),
        Datum::Int2(number) => integer((*number).into()),
        Datum::Int4(number) | Datum::Date(number) => integer((*number).into()),
        Datum::Oid(number) => integer((*number).into()),
        Datum::Int8(number) | Datum::Time(number) | Datum::Timestamp(number) => integer(*number),
        Datum::Interval(length) => {
            integer(length.total_micros().clamp(i64::MIN.into(), i64::MAX.into()) as i64)
        }
        Datum::Float4(number) => ordered_bits((*number).into()),
        Datum::Float8(number) => ordered_bits(*number),
        Datum::Numeric(number) => ordered_bits(number.to_string().parse().ok()?),
        Datum::Text(text) => leading(text.as_bytes()),
        Datum::Bytea(bytes) => leading(bytes),
        Datum::Uuid(bytes) => leading(bytes),
        Datum::Null | Datum::Array(_) => return None,
    })
}
