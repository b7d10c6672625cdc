//! Runs the steps of a compiled date template over a text, and collects the values of its fields.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::format::date_keywords::Key;
use crate::format::date_pattern::{Field, Rules, Slot, Step, Syntax, refused, steps};
use crate::format::template::{is_separator, is_space};

/// The values that were read.
#[derive(Debug, Default)]
pub(super) struct Values {
    slots: [i32; Slot::COUNT],
    pub(super) is_12_hour_clock: bool,
    /// Whether the year's pattern has at most two digits, so that a century completes it.
    pub(super) is_year_of_century: bool,
    /// The digits that `FF1` to `FF6` round the second to.
    pub(super) precision: Option<i32>,
    /// 1 east of Greenwich, -1 west of it.
    pub(super) zone_sign: Option<i64>,
}

impl Values {
    /// A field that is 0 counts as absent: month 0 is January, and no conflict with another month.
    pub(super) fn get(&self, slot: Slot) -> Option<i64> {
        Some(i64::from(self.slots[slot as usize])).filter(|value| *value != 0)
    }

    /// Stores a number that took `length` bytes of the text.
    fn store(&mut self, field: &Field, written: i32, length: usize) -> Result<(), ValueError> {
        let Some(slot) = field.slot else { return Ok(()) };
        if self.get(slot).is_some_and(|earlier| earlier != i64::from(written)) {
            let message = format!(
                "conflicting values for \"{}\" field in formatting string",
                field.keyword.name
            );
            return Err(refused(
                message,
                Some(
                    "This value contradicts a previous setting for the same field type.".to_owned(),
                ),
                None,
            ));
        }
        let key = field.keyword.key;
        let fraction =
            |places: usize| (length..places).fold(written, |value, _| value.saturating_mul(10));
        self.slots[slot as usize] = match key {
            Key::Year(..4) | Key::IsoYear(..4) if length < 4 => year_near_2020(written),
            Key::DayName(_) | Key::DayShort(_) => written + 1,
            Key::IsoWeekday if written >= 7 => 1,
            Key::IsoWeekday => written + 1,
            Key::Millisecond => fraction(3),
            Key::Microsecond | Key::Fraction(_) => fraction(6),
            _ => written,
        };
        match key {
            Key::Hour12 | Key::HalfOfDay(..) => self.is_12_hour_clock = true,
            Key::Fraction(digits) => self.precision = Some(i32::from(digits)),
            Key::ZoneMinute => self.zone_sign = self.zone_sign.or(Some(1)),
            _ if slot == Slot::Year => {
                self.is_year_of_century = matches!(key, Key::Year(..=2) | Key::IsoYear(..=2))
            }
            _ => {}
        }
        Ok(())
    }
}

/// The year nearest to 2020 that ends in these two or three digits.
fn year_near_2020(digits: i32) -> i32 {
    match digits {
        70..100 => 1900 + digits,
        520.. => 1000 + digits,
        _ => 2000 + digits,
    }
}

/// Reads a text. With lenient rules, reading stops where the text or the template ends.
pub(super) fn read(text: &str, template: &str, rules: Rules) -> Result<Values, ValueError> {
    let (mut cursor, mut values) = (Cursor { text, rest: text, surplus: 0 }, Values::default());
    let fail = |message: &str| Err(refused(message.to_owned(), None, None));
    for step in steps(template, rules).iter() {
        match step {
            _ if cursor.rest.is_empty() && rules == Rules::Standard => {
                return fail("input string is too short for datetime format");
            }
            _ if cursor.rest.is_empty() => break,
            Step::Whitespace => cursor.skip_whitespace(),
            Step::Separator => {
                cursor.surplus -=
                    isize::from(cursor.take(|c| is_space(c) || is_separator(c)).is_none())
            }
            Step::Filler if cursor.surplus > 0 => cursor.surplus -= 1,
            Step::Filler | Step::AnyCharacter => _ = cursor.take(|_| true),
            Step::Exactly(wanted, kind) => {
                cursor.take(|c| c == *wanted).ok_or_else(|| {
                    refused(format!("unmatched format {kind} \"{wanted}\""), None, None)
                })?;
            }
            Step::Field(field) => cursor.field(field, &mut values)?,
            Step::Nothing => {}
            Step::Fail(error) => return Err(error.clone()),
        }
    }
    if rules == Rules::Standard && !cursor.rest.chars().all(is_space) {
        return fail("trailing characters remain in input string after datetime format");
    }
    Ok(values)
}

struct Cursor<'a> {
    text: &'a str,
    rest: &'a str,
    /// How many more characters the text has had since the last field than the template.
    surplus: isize,
}

impl Cursor<'_> {
    fn take(&mut self, accepts: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|c| accepts(*c))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skip_whitespace(&mut self) {
        while self.take(is_space).is_some() {
            self.surplus += 1;
        }
    }

    fn field(&mut self, field: &Field, values: &mut Values) -> Result<(), ValueError> {
        if field.is_padded {
            self.skip_whitespace();
        }
        if field.slot == Some(Slot::ZoneHour) {
            // In a text with more separators than the template, a minus that was skipped as one is
            // the sign.
            let skipped = self.text[..self.text.len() - self.rest.len()]
                .chars()
                .next_back()
                .filter(|_| self.surplus > 0);
            let sign = self.take(|c| matches!(c, '+' | '-' | ' ')).or(skipped);
            values.zone_sign = Some(if sign == Some('-') { -1 } else { 1 });
        }
        let (value, length) = scan(self.rest, field)?;
        values.store(field, value, length)?;
        self.rest = &self.rest[length..];
        if field.has_suffix {
            self.take(|_| true);
            self.take(|_| true);
        }
        if field.is_padded {
            self.surplus = 0;
            self.skip_whitespace();
        }
        Ok(())
    }
}

/// The value at the start of a text, and its length.
fn scan(text: &str, field: &Field) -> Result<(i32, usize), ValueError> {
    const FM_HINT: Option<&str> =
        Some("If your source string is not fixed-width, try using the \"FM\" modifier.");
    let name = field.keyword.name;
    let invalid = |shown: &str, detail: &str, hint| {
        refused(format!("invalid value \"{shown}\" for \"{name}\""), Some(detail.to_owned()), hint)
    };
    let unpadded = text.trim_start_matches(is_space);
    let padding = text.len() - unpadded.len();
    let window =
        |width: usize| String::from_utf8_lossy(&unpadded.as_bytes()[..width.min(unpadded.len())]);
    let no_integer = |width: usize| invalid(&window(width), "Value must be an integer.", None);
    let (value, length) = match field.syntax {
        Syntax::Word(words, first) => {
            let fits = |word: &str| {
                text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
            };
            let longest = (first..)
                .zip(words)
                .filter(|(_, word)| fits(word))
                .max_by_key(|(_, word)| word.len());
            let detail = "The given value did not match any of the allowed values for this field.";
            let shown = text.split(is_space).next().unwrap_or("");
            return longest
                .map(|(value, word)| (value, word.len()))
                .ok_or_else(|| invalid(shown, detail, None));
        }
        Syntax::Thousands => {
            return thousands(text).ok_or_else(|| {
                refused("invalid input string for \"Y,YYY\"".to_owned(), None, None)
            });
        }
        Syntax::Delimited(width) => integer(text, usize::MAX).ok_or_else(|| no_integer(width))?,
        Syntax::Fixed(width) if unpadded.len() < width => {
            let detail =
                format!("Field requires {width} characters, but only {} remain.", unpadded.len());
            return Err(refused(
                format!("source string too short for \"{name}\" formatting field"),
                Some(detail),
                FM_HINT,
            ));
        }
        Syntax::Fixed(width) => match integer(unpadded, width) {
            Some((value, used)) if used == width => (value, padding + width),
            Some((_, used)) => {
                let detail =
                    format!("Field requires {width} characters, but only {used} could be parsed.");
                return Err(invalid(&window(width), &detail, FM_HINT));
            }
            // Whitespace alone reads as 0.
            None if padding > 0 => (0, padding),
            None => return Err(no_integer(width)),
        },
    };
    let value = i32::try_from(value).map_err(|_| ValueError::Other {
        sqlstate: SqlState::DATETIME_FIELD_OVERFLOW,
        message: format!("value for \"{name}\" in source string is out of range"),
        detail: Some(format!("Value must be in the range {} to {}.", i32::MIN, i32::MAX)),
        hint: None,
    })?;
    Ok((value, length))
}

fn thousands(text: &str) -> Option<(i32, usize)> {
    let (high, comma) = integer(text, usize::MAX)?;
    let (low, length) = integer(text[comma..].strip_prefix(',')?, 3)?;
    Some((
        i32::try_from(high.saturating_mul(1000).saturating_add(low)).unwrap_or(i32::MAX),
        comma + 1 + length,
    ))
}

/// A signed integer of at most `width` bytes after any whitespace, and where it ends. One that is
/// too large is `i64::MAX`.
fn integer(text: &str, width: usize) -> Option<(i64, usize)> {
    let start = text.len() - text.trim_start_matches(is_space).len();
    let belongs =
        |(at, byte): &(usize, u8)| byte.is_ascii_digit() || *at == 0 && matches!(byte, b'+' | b'-');
    let end = start + text[start..].bytes().take(width).enumerate().take_while(belongs).count();
    let number = &text[start..end];
    number
        .ends_with(|c: char| c.is_ascii_digit())
        .then(|| (number.parse().unwrap_or(i64::MAX), end))
}
