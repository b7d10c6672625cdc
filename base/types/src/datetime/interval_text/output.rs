//! Writing intervals.
//!
//! | IntervalStyle | -14 months, 3 days and 4 hours |
//! | --- | --- |
//! | `postgres` | `-1 years -2 mons +3 days 04:00:00` |
//! | `postgres_verbose` | `@ 1 year 2 mons -3 days -4 hours ago` |
//! | `sql_standard` | `-1-2 +3 +4:00:00` |
//! | `iso_8601` | `P-1Y-2M3DT4H` |

use common::interval::Interval;

use crate::datetime::calendar::{HOUR, MINUTE, SECOND};
use crate::datetime::output::{put_fraction, put_padded, put_seconds};
use crate::format_settings::IntervalStyle;

/// Appends an interval.
pub fn write(value: Interval, style: IntervalStyle, out: &mut Vec<u8>) {
    if let Some(is_positive) = value.infinite_sign() {
        return out.extend_from_slice(if is_positive { b"infinity" } else { b"-infinity" });
    }
    match style {
        IntervalStyle::Postgres => write_postgres(value, out),
        IntervalStyle::PostgresVerbose => write_verbose(value, out),
        IntervalStyle::SqlStandard => write_standard(value, out),
        IntervalStyle::Iso8601 => write_iso(value, out),
    }
}

/// A count of one unit.
#[derive(Clone, Copy)]
struct Term {
    /// In millionths, because seconds have a fraction.
    count: i64,
    name: &'static str,
    designator: u8,
}

/// The terms of the date and those of the time that are not zero, from the largest unit down.
fn terms(value: Interval) -> [impl Iterator<Item = Term> + Clone; 2] {
    let whole = |count: i64, name, designator| Term { count: count * SECOND, name, designator };
    let (months, micros) = (i64::from(value.months), value.micros);
    let date = [
        whole(months / 12, "year", b'Y'),
        whole(months % 12, "mon", b'M'),
        whole(i64::from(value.days), "day", b'D'),
    ];
    let seconds = Term { count: micros % MINUTE, name: "sec", designator: b'S' };
    let time =
        [whole(micros / HOUR, "hour", b'H'), whole(micros / MINUTE % 60, "min", b'M'), seconds];
    [date, time].map(|terms| terms.into_iter().filter(|term| term.count != 0))
}

impl Term {
    fn put_count(self, out: &mut Vec<u8>) {
        out.extend((self.count < 0).then_some(b'-'));
        put_padded(self.count.abs() / SECOND, 1, out);
        put_fraction(self.count.abs() % SECOND, out);
    }

    /// `1 day`, `-1 days`; but `-1 sec`.
    fn put_named(self, out: &mut Vec<u8>) {
        self.put_count(out);
        out.push(b' ');
        out.extend_from_slice(self.name.as_bytes());
        let is_singular = self.count == SECOND || self.count == -SECOND && self.designator == b'S';
        out.extend((!is_singular).then_some(b's'));
    }
}

/// A time without its sign.
fn put_clock(micros: i64, hour_width: usize, out: &mut Vec<u8>) {
    put_padded((micros / HOUR).abs(), hour_width, out);
    out.push(b':');
    put_padded((micros / MINUTE % 60).abs(), 2, out);
    out.push(b':');
    put_seconds(micros % MINUTE, 2, out);
}

/// A positive term has a plus sign if it follows a negative one.
fn write_postgres(value: Interval, out: &mut Vec<u8>) {
    let separator = |previous: Option<Term>, count: i64| -> &[u8] {
        previous
            .map_or("", |previous| if previous.count < 0 && count > 0 { " +" } else { " " })
            .as_bytes()
    };
    let [date, _] = terms(value);
    let last = date.fold(None, |previous, term| {
        out.extend_from_slice(separator(previous, term.count));
        term.put_named(out);
        Some(term)
    });
    if value.micros != 0 || last.is_none() {
        out.extend_from_slice(separator(last, value.micros));
        out.extend((value.micros < 0).then_some(b'-'));
        put_clock(value.micros, 2, out);
    }
}

/// If the first term is negative, all signs are reversed and `ago` follows.
fn write_verbose(value: Interval, out: &mut Vec<u8>) {
    let all = terms(value).into_iter().flatten();
    let Some(sign) = all.clone().next().map(|first| first.count.signum()) else {
        return out.extend_from_slice(b"@ 0");
    };
    out.push(b'@');
    for term in all {
        out.push(b' ');
        Term { count: term.count * sign, ..term }.put_named(out);
    }
    if sign < 0 {
        out.extend_from_slice(b" ago");
    }
}

/// The standard has year-month and day-time intervals, with one sign. Any other value is written as
/// three groups with a sign each.
fn write_standard(value: Interval, out: &mut Vec<u8>) {
    let (months, days, micros) = (i64::from(value.months), i64::from(value.days), value.micros);
    let signs = [months, days, micros].map(i64::signum);
    let (groups, is_mixed) = match signs {
        [0, 0, 0] => return out.push(b'0'),
        [_, 0, 0] => (0..1, false),
        [0, 0, _] => (2..3, false),
        [0, day, time] if day != -time => (1..3, false),
        _ => (0..3, true),
    };
    for group in groups.clone() {
        let is_first = group == groups.start;
        out.extend((!is_first).then_some(b' '));
        out.extend(if signs[group] < 0 {
            (is_first || is_mixed).then_some(b'-')
        } else {
            is_mixed.then_some(b'+')
        });
        match group {
            0 => {
                put_padded(months.abs() / 12, 1, out);
                out.push(b'-');
                put_padded(months.abs() % 12, 1, out);
            }
            1 => put_padded(days.abs(), 1, out),
            _ => put_clock(micros, 1, out),
        }
    }
}

fn write_iso(value: Interval, out: &mut Vec<u8>) {
    if (value.months, value.days, value.micros) == (0, 0, 0) {
        return out.extend_from_slice(b"PT0S");
    }
    for (mark, section) in
        [Some(b'P'), (value.micros != 0).then_some(b'T')].into_iter().zip(terms(value))
    {
        out.extend(mark);
        for term in section {
            term.put_count(out);
            out.push(term.designator);
        }
    }
}
