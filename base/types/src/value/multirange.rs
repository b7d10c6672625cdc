//! Multiranges: ordered ranges that neither overlap nor touch. [`common::ranges`] describes their
//! bytes.

use common::datum::Datum;
use common::ranges::RangeKind;
use common::sqlstate::SqlState;
use common::types::Scalar;

use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use crate::text::whitespace::is_space;
use crate::value::range::{self, Bound, Range};
use crate::value::range_text;

/// A multirange: none of its ranges is empty.
pub type Multirange = Vec<(Bound, Bound)>;

/// The multirange of any ranges.
pub fn make(ranges: Vec<Range>, kind: RangeKind) -> Result<Multirange, ValueError> {
    let mut ranges: Vec<Range> = ranges.into_iter().filter(Option::is_some).collect();
    ranges.sort_by(range::compare);
    let mut out: Vec<Range> = Vec::with_capacity(ranges.len());
    for next in ranges {
        match out.last_mut() {
            Some(last) if range::overlaps(last, &next) || range::is_adjacent(last, &next, kind) => {
                *last = range::union(last, &next, kind, false)?;
            }
            _ => out.push(next),
        }
    }
    Ok(out.into_iter().flatten().collect())
}

/// The form in which it travels.
pub fn to_bytes(ranges: &Multirange) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + 12 * ranges.len());
    for (lower, upper) in ranges {
        out.push(1);
        out.extend_from_slice(&range::to_bytes(&Some((lower.clone(), upper.clone()))));
    }
    out.push(0);
    out
}

/// Reads a value of a type of multiranges or of ranges; XX001 when it is neither.
pub fn of_either(bytes: &[u8], ty: Scalar) -> Result<Multirange, ValueError> {
    let found = match ty {
        Scalar::Range(kind) => {
            range::from_bytes(bytes, kind).map(|range| range.into_iter().collect())
        }
        Scalar::Multirange(kind) => from_bytes(bytes, kind),
        _ => None,
    };
    found.ok_or_else(|| ValueError::new(SqlState::DATA_CORRUPTED, "a range is malformed"))
}

/// Reads what [`to_bytes`] made; `None` when it is something else.
pub fn from_bytes(bytes: &[u8], kind: RangeKind) -> Option<Multirange> {
    let (mut rest, mut out) = (bytes, Vec::new());
    while let Some((1, tail)) = rest.split_first() {
        let (next, tail) = range::take(tail, kind)?;
        out.push(next?);
        rest = tail;
    }
    (rest == [0]).then_some(out)
}

fn malformed(text: &str, detail: &str) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::INVALID_TEXT_REPRESENTATION,
        message: format!("malformed multirange literal: \"{text}\""),
        detail: Some(detail.to_owned()),
        hint: None,
    }
}

fn skip_space(text: &str) -> &str {
    text.trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8))
}

/// Reads `{[1,3),[5,7)}`.
pub fn parse(
    text: &str,
    kind: RangeKind,
    settings: &FormatSettings,
) -> Result<Multirange, ValueError> {
    let mut rest =
        skip_space(text).strip_prefix('{').ok_or_else(|| malformed(text, "Missing left brace."))?;
    let mut ranges = Vec::new();
    loop {
        rest = skip_space(rest);
        if rest.is_empty() {
            return Err(malformed(text, "Unexpected end of input."));
        }
        if let (true, Some(tail)) = (ranges.is_empty(), rest.strip_prefix('}')) {
            rest = tail;
            break;
        }
        let is_empty = rest.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("empty"));
        if !is_empty && !rest.starts_with(['[', '(']) {
            return Err(malformed(text, "Expected range start."));
        }
        let length = if is_empty {
            5
        } else {
            range_length(rest).ok_or_else(|| malformed(text, "Unexpected end of input."))?
        };
        ranges.push(range_text::parse(&rest[..length], kind, settings)?);
        rest = skip_space(&rest[length..]);
        if rest.is_empty() {
            return Err(malformed(text, "Unexpected end of input."));
        }
        if let Some(tail) = rest.strip_prefix('}') {
            rest = tail;
            break;
        }
        rest = rest
            .strip_prefix(',')
            .ok_or_else(|| malformed(text, "Expected comma or end of multirange."))?;
    }
    if !skip_space(rest).is_empty() {
        return Err(malformed(text, "Junk after closing right brace."));
    }
    make(ranges, kind)
}

/// How long the range is that begins here.
fn range_length(text: &str) -> Option<usize> {
    let (mut quoted, mut escaped) = (false, false);
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => quoted = !quoted,
            ')' | ']' if !quoted => return Some(at + 1),
            _ => {}
        }
    }
    None
}

/// Appends the text.
pub fn write(ranges: &Multirange, kind: RangeKind, settings: &FormatSettings, out: &mut Vec<u8>) {
    out.push(b'{');
    for (at, (lower, upper)) in ranges.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        range_text::write(&Some((lower.clone(), upper.clone())), kind, settings, out);
    }
    out.push(b'}');
}

/// Appends the wire form: the number of ranges, then each with its length.
pub fn write_binary(ranges: &Multirange, kind: RangeKind, out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(ranges.len()).unwrap_or(0).to_be_bytes());
    for (lower, upper) in ranges {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        range_text::write_binary(&Some((lower.clone(), upper.clone())), kind, out);
        let length = u32::try_from(out.len() - start - 4).unwrap_or(0);
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }
}

/// Reads the wire form.
pub fn read_binary(bytes: &[u8], kind: RangeKind) -> Result<Multirange, ValueError> {
    let short =
        || ValueError::new(SqlState::PROTOCOL_VIOLATION, "insufficient data left in message");
    let (count, mut rest) = bytes.split_first_chunk::<4>().ok_or_else(short)?;
    let mut ranges = Vec::new();
    for _ in 0..u32::from_be_bytes(*count) {
        let (length, tail) = rest.split_first_chunk::<4>().ok_or_else(short)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).map_err(|_| short())?;
        let (one, tail) = tail.split_at_checked(length).ok_or_else(short)?;
        ranges.push(range_text::read_binary(one, kind)?);
        rest = tail;
    }
    make(ranges, kind)
}

/// The range from its beginning to its end.
pub fn span(ranges: &Multirange) -> Range {
    Some((ranges.first()?.0.clone(), ranges.last()?.1.clone()))
}

/// Whether the value lies in one of the ranges.
pub fn contains_value(ranges: &Multirange, value: &Datum) -> bool {
    ranges.iter().any(|part| range::contains_value(&Some(part.clone()), value))
}

/// `a @> b`
pub fn contains(a: &Multirange, b: &Multirange) -> bool {
    b.iter().all(|part| {
        a.iter().any(|whole| range::contains(&Some(whole.clone()), &Some(part.clone())))
    })
}

/// `a && b`
pub fn overlaps(a: &Multirange, b: &Multirange) -> bool {
    a.iter().any(|x| b.iter().any(|y| range::overlaps(&Some(x.clone()), &Some(y.clone()))))
}

/// `a -|- b`: the end of one touches the beginning of the other.
pub fn is_adjacent(a: &Multirange, b: &Multirange, kind: RangeKind) -> bool {
    let touches = |x: Option<&(Bound, Bound)>, y: Option<&(Bound, Bound)>| match (x, y) {
        (Some(x), Some(y)) => {
            let (x, y) = (Some(x.clone()), Some(y.clone()));
            range::is_before(&x, &y) && range::is_adjacent(&x, &y, kind)
        }
        _ => false,
    };
    touches(a.last(), b.first()) || touches(b.last(), a.first())
}

/// `a + b`
pub fn union(a: &Multirange, b: &Multirange, kind: RangeKind) -> Result<Multirange, ValueError> {
    make(a.iter().chain(b).cloned().map(Some).collect(), kind)
}

/// `a * b`
pub fn intersection(
    a: &Multirange,
    b: &Multirange,
    kind: RangeKind,
) -> Result<Multirange, ValueError> {
    let mut parts = Vec::new();
    for x in a {
        for y in b {
            parts.extend(range::intersection(&Some(x.clone()), &Some(y.clone()), kind)?.map(Some));
        }
    }
    make(parts, kind)
}

/// `a - b`
pub fn difference(
    a: &Multirange,
    b: &Multirange,
    kind: RangeKind,
) -> Result<Multirange, ValueError> {
    let mut rest: Vec<Range> = a.iter().cloned().map(Some).collect();
    for gone in b.iter().cloned().map(Some) {
        let mut next = Vec::with_capacity(rest.len() + 1);
        for part in rest {
            let (Some((la, ua)), Some((lb, ub))) = (&part, &gone) else { continue };
            if la.compare(lb).is_lt() && ua.compare(ub).is_gt() {
                next.push(range::make(la.clone(), lb.opposite(), kind)?);
                next.push(range::make(ub.opposite(), ua.clone(), kind)?);
            } else {
                next.push(range::difference(&part, &gone, kind)?);
            }
        }
        rest = next;
    }
    make(rest, kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Multirange {
        parse(text, RangeKind::Int4, &FormatSettings::default()).unwrap()
    }

    fn shown(ranges: &Multirange) -> String {
        let mut out = Vec::new();
        write(ranges, RangeKind::Int4, &FormatSettings::default(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn ranges_are_put_together() {
        assert_eq!(shown(&read(" { [5,7) , (1,3], empty, [3,4) } ")), "{[2,4),[5,7)}");
        assert_eq!(shown(&read("{}")), "{}");
        let (a, b) = (read("{[1,10),[20,30)}"), read("{[3,4),[25,)}"));
        assert_eq!(shown(&difference(&a, &b, RangeKind::Int4).unwrap()), "{[1,3),[4,10),[20,25)}");
        assert_eq!(shown(&intersection(&a, &b, RangeKind::Int4).unwrap()), "{[3,4),[25,30)}");
        assert_eq!(from_bytes(&to_bytes(&a), RangeKind::Int4), Some(a));
    }

    #[test]
    fn bytes_are_in_order() {
        let texts = ["{}", "{[1,2)}", "{[1,2),[4,5)}", "{[1,3)}", "{[2,3)}"];
        let forms: Vec<Vec<u8>> = texts.iter().map(|text| to_bytes(&read(text))).collect();
        assert!(forms.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
