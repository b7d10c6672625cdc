//! Time zones in the words of POSIX: `PST8PDT,M3.2.0,M11.1.0`, `<+03>-3`, `UTC+5:30`.
//!
//! ```text
//! name offset [name [offset] [,change[/time],change[/time]]]
//! ```
//!
//! Offsets count west of Greenwich. The changes, to daylight saving and back, are
//! `Mmonth.week.weekday`, `Jday` (29 February never counts) or `day` (from 0, and it does); without
//! them they are those of the United States since 2007. They hold in every year.

use crate::datetime::calendar::{
    DAY, SECOND, civil_from_days, days_from_civil, days_in_month, is_leap, split, weekday,
};
use crate::datetime::local_time_type::LocalTimeType;

/// The changes of a zone that names none.
const USUAL_CHANGES: &str = "M3.2.0,M11.1.0";
/// The longest text that is read.
const TEXT_MAX: usize = 64;
/// When clocks change unless it is said.
const USUAL_TIME: i64 = 2 * 3600;

/// A zone. Its text is its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PosixZone {
    text: [u8; TEXT_MAX],
    length: u8,
    standard: Clock,
    daylight: Option<(Clock, [Change; 2])>,
}

/// What clocks show for a part of the year.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Clock {
    /// Seconds east of Greenwich.
    offset: i32,
    /// Where in the text the abbreviation is.
    name: (u8, u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Change {
    day: ChangeDay,
    /// Seconds after midnight.
    time: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChangeDay {
    Weekday {
        month: i64,
        week: i64,
        weekday: i64,
    },
    /// From 1; 29 February never counts.
    Julian(i64),
    /// From 0.
    DayOfYear(i64),
}

impl PosixZone {
    /// Reads a specification; `None` when it is none.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.to_ascii_uppercase();
        let mut bytes = [0; TEXT_MAX];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        let mut rest = text.as_str();
        let position = |rest: &str| u8::try_from(text.len() - rest.len()).unwrap_or(u8::MAX);
        let name = take_name(&mut rest, position)?;
        let standard = Clock { offset: -i32::try_from(take_clock(&mut rest)?).ok()?, name };
        let daylight = if rest.is_empty() {
            None
        } else {
            let is_named = !rest.starts_with(['+', '-', ',']);
            let name = take_name(&mut rest, position).filter(|_| is_named)?;
            let has_offset = !rest.is_empty() && !rest.starts_with(',');
            let offset = if has_offset {
                -i32::try_from(take_clock(&mut rest)?).ok()?
            } else {
                standard.offset + 3600
            };
            let changes = if rest.is_empty() { USUAL_CHANGES } else { rest.strip_prefix(',')? };
            let (start, end) = changes.split_once(',')?;
            Some((Clock { offset, name }, [Change::parse(start)?, Change::parse(end)?]))
        };
        Some(Self { text: bytes, length: u8::try_from(text.len()).ok()?, standard, daylight })
    }

    /// The specification.
    pub fn name(&self) -> &str {
        self.part((0, self.length))
    }

    fn part(&self, (from, to): (u8, u8)) -> &str {
        self.text
            .get(usize::from(from)..usize::from(to))
            .and_then(|part| std::str::from_utf8(part).ok())
            .unwrap_or_default()
    }

    /// What the clocks show at an instant.
    fn clock(&self, utc_micros: i64) -> (Clock, bool) {
        let Some((daylight, [start, end])) = self.daylight else { return (self.standard, false) };
        let seconds = utc_micros.div_euclid(SECOND);
        let local = seconds.saturating_add(i64::from(self.standard.offset));
        let year = civil_from_days(split(local.saturating_mul(SECOND)).0).year;
        let start = start.seconds(year) - i64::from(self.standard.offset);
        let end = end.seconds(year) - i64::from(daylight.offset);
        let is_dst = if start < end {
            (start..end).contains(&seconds)
        } else {
            !(end..start).contains(&seconds)
        };
        if is_dst { (daylight, true) } else { (self.standard, false) }
    }

    /// Seconds east at an instant.
    pub(crate) fn offset_at(&self, utc_micros: i64) -> i32 {
        self.clock(utc_micros).0.offset
    }

    /// Offset, daylight saving and abbreviation at an instant.
    pub(crate) fn moment(&self, utc_micros: i64) -> LocalTimeType {
        let (clock, is_dst) = self.clock(utc_micros);
        LocalTimeType {
            offset: clock.offset,
            is_dst,
            abbreviation: self.part(clock.name).to_owned(),
        }
    }
}

impl Change {
    fn parse(text: &str) -> Option<Self> {
        let (day, time) = match text.split_once('/') {
            Some((day, mut time)) => (day, take_clock(&mut time).filter(|_| time.is_empty())?),
            None => (text, USUAL_TIME),
        };
        let number = |text: &str, from: i64, to: i64| {
            text.parse().ok().filter(|number| (from..=to).contains(number))
        };
        let day = if let Some(parts) = day.strip_prefix('M') {
            let mut parts = parts.split('.');
            let (month, week, weekday) = (parts.next()?, parts.next()?, parts.next()?);
            if parts.next().is_some() {
                return None;
            }
            ChangeDay::Weekday {
                month: number(month, 1, 12)?,
                week: number(week, 1, 5)?,
                weekday: number(weekday, 0, 6)?,
            }
        } else if let Some(day) = day.strip_prefix('J') {
            ChangeDay::Julian(number(day, 1, 365)?)
        } else {
            ChangeDay::DayOfYear(number(day, 0, 365)?)
        };
        Some(Self { day, time })
    }

    /// The seconds since 1970 on the local clock at which a year's change is.
    fn seconds(self, year: i64) -> i64 {
        let first = days_from_civil(year, 1, 1);
        let day = match self.day {
            ChangeDay::DayOfYear(day) => first + day,
            ChangeDay::Julian(day) => first + day - 1 + i64::from(is_leap(year) && day >= 60),
            ChangeDay::Weekday { month, week, weekday: wanted } => {
                let first = days_from_civil(year, month, 1);
                let day = (wanted - weekday(first)).rem_euclid(7) + 7 * (week - 1);
                // The fifth week means the last.
                first + if day >= days_in_month(year, month) { day - 7 } else { day }
            }
        };
        day * (DAY / SECOND) + self.time
    }
}

/// The position of a name, in letters or in `<…>`. Names may be empty.
fn take_name(rest: &mut &str, position: impl Fn(&str) -> u8) -> Option<(u8, u8)> {
    if let Some(quoted) = rest.strip_prefix('<') {
        let from = position(quoted);
        let end = quoted.find('>')?;
        let to = position(&quoted[end..]);
        *rest = &quoted[end + 1..];
        return Some((from, to));
    }
    let from = position(rest);
    *rest =
        rest.trim_start_matches(|c: char| !(c.is_ascii_digit() || matches!(c, ',' | '-' | '+')));
    Some((from, position(rest)))
}

/// `[+-]hh[:mm[:ss]]` in seconds.
fn take_clock(rest: &mut &str) -> Option<i64> {
    const HOURS_MAX: i64 = 167;
    let negative = rest.starts_with('-');
    *rest = rest.strip_prefix(['-', '+']).unwrap_or(rest);
    let mut seconds = 0;
    for (unit, most) in [(3600, HOURS_MAX), (60, 59), (1, 60)] {
        let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
        seconds += rest[..end].parse::<i64>().ok().filter(|part| *part <= most)? * unit;
        *rest = &rest[end..];
        match rest.strip_prefix(':') {
            Some(more) if unit > 1 => *rest = more,
            _ => break,
        }
    }
    Some(if negative { -seconds } else { seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_change() {
        let zone = PosixZone::parse("pst8pdt,M3.2.0,M11.1.0").unwrap();
        let at = |year, month, day, hour: i64| {
            zone.moment(days_from_civil(year, month, day) * DAY + hour * 3600 * SECOND)
        };
        assert_eq!(zone.name(), "PST8PDT,M3.2.0,M11.1.0");
        assert_eq!((at(2020, 3, 8, 9).offset, at(2020, 3, 8, 10).offset), (-28_800, -25_200));
        assert_eq!(
            (at(2020, 11, 1, 8).abbreviation, at(2020, 11, 1, 9).abbreviation),
            ("PDT".into(), "PST".into())
        );
        assert_eq!(PosixZone::parse("UTC+5:30").unwrap().offset_at(0), -19_800);
        assert_eq!(PosixZone::parse("<+03>-03").unwrap().moment(0).abbreviation, "+03");
        for wrong in ["ABC", "ABC168", "A3B,M13.1.0,M4.1.0", "A3B,M1.1.0", "A3B,M1.1.0,M2.1.0 "] {
            assert!(PosixZone::parse(wrong).is_none(), "{wrong}");
        }
    }
}
