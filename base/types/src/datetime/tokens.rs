//! The vocabulary of date, time and interval input: keywords, units, numbers, and the errors that
//! the parsers share.

use common::sqlstate::SqlState;

use crate::datetime::calendar::{DAY, HOUR, MINUTE, SECOND};
use crate::datetime::zone::MAX_OFFSET_HOURS;
use crate::error::ValueError;

/// Why a date, a time or an interval is refused; [`FieldError::with_text`] words it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FieldError {
    BadFormat,
    FieldOverflow,
    /// Month and day may have been meant the other way round.
    MonthDayOverflow,
    IntervalOverflow,
    ZoneOverflow,
    /// Already worded.
    Other(ValueError),
}

impl FieldError {
    pub(crate) fn with_text(self, type_name: &str, text: &str) -> ValueError {
        match self {
            Self::BadFormat => ValueError::new(
                SqlState::INVALID_DATETIME_FORMAT,
                format!("invalid input syntax for type {type_name}: \"{text}\""),
            ),
            Self::FieldOverflow => ValueError::new(
                SqlState::DATETIME_FIELD_OVERFLOW,
                format!("date/time field value out of range: \"{text}\""),
            ),
            Self::MonthDayOverflow => ValueError::Other {
                sqlstate: SqlState::DATETIME_FIELD_OVERFLOW,
                message: format!("date/time field value out of range: \"{text}\""),
                detail: None,
                hint: Some("Perhaps you need a different \"datestyle\" setting.".to_owned()),
            },
            Self::IntervalOverflow => ValueError::new(
                SqlState::INTERVAL_FIELD_OVERFLOW,
                format!("interval field value out of range: \"{text}\""),
            ),
            Self::ZoneOverflow => ValueError::new(
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                format!("time zone displacement out of range: \"{text}\""),
            ),
            Self::Other(error) => error,
        }
    }
}

/// What a key word of a date or a time means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Keyword {
    Now,
    Today,
    Tomorrow,
    Yesterday,
    /// Midnight UTC.
    Zulu,
    Epoch,
    Infinity,
    NegativeInfinity,
    /// 1 to 12.
    Month(i64),
    Weekday,
    Am,
    Pm,
    Ad,
    Bc,
    /// "on", "at".
    Ignored,
    /// `DST` after a zone.
    DaylightSaving,
    /// The next number is of this unit.
    Unit(Unit),
    /// `T` between date and time.
    IsoTime,
}

/// A unit that labels the number after it (in dates) or before it (in intervals).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Julian,
    Time,
    /// dow, doy, isodow, isoyear, timezone: words that are known and fit nowhere in a literal.
    Unusable,
}

/// Words are compared by this many characters.
const WORD_MAX: usize = 10;

fn shortened(word: &str) -> &str {
    word.get(..WORD_MAX).unwrap_or(word)
}

/// The key word of a date or a time; `word` is in lower case.
pub(crate) fn keyword(word: &str) -> Option<Keyword> {
    use Keyword as K;
    Some(match shortened(word) {
        "-infinity" => K::NegativeInfinity,
        "infinity" => K::Infinity,
        "ad" => K::Ad,
        "bc" => K::Bc,
        "allballs" => K::Zulu,
        "am" => K::Am,
        "pm" => K::Pm,
        "at" | "on" => K::Ignored,
        "now" => K::Now,
        "today" => K::Today,
        "tomorrow" => K::Tomorrow,
        "yesterday" => K::Yesterday,
        "epoch" => K::Epoch,
        "dst" => K::DaylightSaving,
        "d" => K::Unit(Unit::Day),
        "h" => K::Unit(Unit::Hour),
        "j" | "jd" | "julian" => K::Unit(Unit::Julian),
        "m" => K::Unit(Unit::Month),
        "mm" => K::Unit(Unit::Minute),
        "s" => K::Unit(Unit::Second),
        "y" => K::Unit(Unit::Year),
        "dow" | "doy" | "isodow" | "isoyear" => K::Unit(Unit::Unusable),
        "t" => K::IsoTime,
        "sun" | "sunday" | "mon" | "monday" | "tue" | "tues" | "tuesday" | "wed" | "weds"
        | "wednesday" | "thu" | "thur" | "thurs" | "thursday" | "fri" | "friday" | "sat"
        | "saturday" => K::Weekday,
        other => K::Month(month(other)?),
    })
}

/// The number of a month by its name or the first three letters.
fn month(word: &str) -> Option<i64> {
    Some(match word {
        "jan" | "january" => 1,
        "feb" | "february" => 2,
        "mar" | "march" => 3,
        "apr" | "april" => 4,
        "may" => 5,
        "jun" | "june" => 6,
        "jul" | "july" => 7,
        "aug" | "august" => 8,
        "sep" | "sept" | "september" => 9,
        "oct" | "october" => 10,
        "nov" | "november" => 11,
        "dec" | "december" => 12,
        _ => return None,
    })
}

/// The unit of an interval's number, as in `3 days`; also what `extract` and `date_trunc` take.
/// `word` is in lower case.
pub(crate) fn unit(word: &str) -> Option<Unit> {
    Some(match shortened(word) {
        "us" | "usec" | "usecond" | "useconds" | "usecs" | "microsecon" => Unit::Microsecond,
        "ms" | "msec" | "msecond" | "mseconds" | "msecs" | "millisecon" => Unit::Millisecond,
        "s" | "sec" | "second" | "seconds" | "secs" => Unit::Second,
        "m" | "min" | "mins" | "minute" | "minutes" => Unit::Minute,
        "h" | "hour" | "hours" | "hr" | "hrs" => Unit::Hour,
        "d" | "day" | "days" => Unit::Day,
        "w" | "week" | "weeks" => Unit::Week,
        "mon" | "mons" | "month" | "months" => Unit::Month,
        "qtr" | "quarter" => Unit::Quarter,
        "y" | "year" | "years" | "yr" | "yrs" => Unit::Year,
        "dec" | "decade" | "decades" | "decs" => Unit::Decade,
        "c" | "cent" | "cents" | "centuries" | "century" => Unit::Century,
        "mil" | "mils" | "millennia" | "millennium" => Unit::Millennium,
        "timezone" | "timezone_h" | "timezone_m" => Unit::Unusable,
        _ => return None,
    })
}

/// The signed integer that a text begins with, if any, and the rest.
pub(crate) fn leading_int(text: &str) -> Result<(Option<i64>, &str), FieldError> {
    let signs = usize::from(text.starts_with(['+', '-']));
    let digits = text[signs..].bytes().take_while(u8::is_ascii_digit).count();
    if digits == 0 {
        return Ok((None, text));
    }
    let (number, rest) = text.split_at(signs + digits);
    number.parse().map(|n| (Some(n), rest)).map_err(|_| FieldError::FieldOverflow)
}

/// The same for numbers of 32 bits.
pub(crate) fn leading_i32(text: &str) -> Result<(Option<i64>, &str), FieldError> {
    let (number, rest) = leading_int(text)?;
    if number.is_some_and(|n| i32::try_from(n).is_err()) {
        return Err(FieldError::FieldOverflow);
    }
    Ok((number, rest))
}

/// `.25` as a fraction; a lone point is none.
pub(crate) fn fraction(text: &str) -> Result<f64, FieldError> {
    if text == "." {
        return Ok(0.0);
    }
    let digits = text.strip_prefix('.').ok_or(FieldError::BadFormat)?;
    if !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(FieldError::BadFormat);
    }
    text.parse().map_err(|_| FieldError::BadFormat)
}

/// `.25` in microseconds, rounded.
pub(crate) fn fraction_micros(text: &str) -> Result<i64, FieldError> {
    Ok((fraction(text)? * 1_000_000.0).round_ties_even() as i64)
}

/// Up to three integers with colons between them, and the rest of the text. A missing integer is 0.
fn colon_separated(text: &str) -> Result<([Option<i64>; 3], &str), FieldError> {
    let (first, mut rest) = leading_int(text)?;
    let mut numbers = [first.or(Some(0)), None, None];
    for number in &mut numbers[1..] {
        let Some(tail) = rest.strip_prefix(':') else { break };
        let (value, tail) = leading_i32(tail)?;
        (*number, rest) = (value.or(Some(0)), tail);
    }
    Ok((numbers, rest))
}

/// The offset of `+02`, `-0330` or `+05:30:15`, in seconds east.
pub(crate) fn offset_seconds(text: &str) -> Result<i64, FieldError> {
    let unsigned = text.strip_prefix(['+', '-']).ok_or(FieldError::BadFormat)?;
    let (numbers, rest) = colon_separated(unsigned).map_err(|_| FieldError::ZoneOverflow)?;
    let parts = match numbers {
        [Some(packed), None, _] if unsigned.len() > 2 && rest.is_empty() => {
            [packed / 100, packed % 100, 0]
        }
        _ => numbers.map(Option::unwrap_or_default),
    };
    match parts {
        [hours @ 0..=MAX_OFFSET_HOURS, minutes @ 0..60, seconds @ 0..60] if rest.is_empty() => {
            Ok((hours * 3600 + minutes * 60 + seconds) * if text.starts_with('-') { -1 } else { 1 })
        }
        [0..=MAX_OFFSET_HOURS, 0..60, 0..60] => Err(FieldError::BadFormat),
        _ => Err(FieldError::ZoneOverflow),
    }
}

/// Hours, minutes, seconds and microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Clock(pub(crate) [i64; 4]);

impl Clock {
    /// Reads `h:m`, `m:s.f` or `h:m:s[.f]`, with any number of hours. `pair_is_minutes` makes the
    /// first form `m:s`.
    pub(crate) fn parse(text: &str, pair_is_minutes: bool) -> Result<Self, FieldError> {
        let (numbers, rest) = colon_separated(text)?;
        let micros = if rest.is_empty() { 0 } else { fraction_micros(rest)? };
        let clock = match numbers {
            [Some(hours), Some(minutes), Some(seconds)] => Self([hours, minutes, seconds, micros]),
            [Some(minutes), Some(seconds), None] if pair_is_minutes || !rest.is_empty() => {
                Self([0, minutes, seconds, micros])
            }
            [Some(hours), Some(minutes), None] => Self([hours, minutes, 0, 0]),
            _ => return Err(FieldError::BadFormat),
        };
        if clock.is_normal() { Ok(clock) } else { Err(FieldError::FieldOverflow) }
    }

    /// The parts of a time of day.
    pub(crate) fn of(micros: i64) -> Self {
        Self([micros / HOUR, micros / MINUTE % 60, micros / SECOND % 60, micros % SECOND])
    }

    /// A leap second is allowed, and so is a fraction that has rounded up to 1.
    fn is_normal(self) -> bool {
        matches!(self.0, [0..=i64::MAX, 0..60, 0..=60, 0..=SECOND])
    }

    /// The total in microseconds; `None` if it overflows.
    pub(crate) fn micros(self) -> Option<i64> {
        self.0
            .into_iter()
            .zip([HOUR, MINUTE, SECOND, 1])
            .try_fold(0_i64, |sum, (count, unit)| sum.checked_add(count.checked_mul(unit)?))
    }

    /// The total, which has to be within 00:00 and 24:00.
    pub(crate) fn time_of_day(self) -> Result<i64, FieldError> {
        self.micros()
            .filter(|micros| self.is_normal() && *micros <= DAY)
            .ok_or(FieldError::FieldOverflow)
    }
}
