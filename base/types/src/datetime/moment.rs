//! A date or time whose type is known only at run time, as jsonpath's `.datetime()` produces it.

use crate::datetime::output::{write_date, write_time, write_timestamp};
use crate::datetime::timetz::TimeTz;
use crate::format_settings::FormatSettings;

/// A value of a type of dates and times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Date(i32),
    Time(i64),
    Timetz(TimeTz),
    Timestamp(i64),
    /// With the offset of the clock that shows it, in seconds east.
    Timestamptz(i64, i32),
}

impl Moment {
    /// The text in JSON documents: ISO 8601.
    pub fn text(self) -> String {
        let settings = FormatSettings::default();
        match self {
            Self::Date(date) => written(|out| write_date(date, &settings, out)),
            Self::Time(time) => written(|out| write_time(time, out)),
            Self::Timetz(time) => {
                format!("{}{}", Self::Time(time.time).text(), offset_text(time.offset))
            }
            Self::Timestamp(timestamp) => {
                written(|out| write_timestamp(timestamp, &settings, out)).replacen(' ', "T", 1)
            }
            Self::Timestamptz(timestamp, offset) => {
                let local = timestamp.saturating_add(i64::from(offset) * 1_000_000);
                let text = Self::Timestamp(local).text();
                let (clock, era) = text.split_at(text.find(' ').unwrap_or(text.len()));
                format!("{clock}{}{era}", offset_text(offset))
            }
        }
    }
}

fn written(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8_lossy(&out).into_owned()
}

/// `+05:20`
fn offset_text(offset: i32) -> String {
    let size = offset.unsigned_abs();
    let seconds =
        if size.is_multiple_of(60) { String::new() } else { format!(":{:02}", size % 60) };
    format!(
        "{}{:02}:{:02}{seconds}",
        if offset < 0 { '-' } else { '+' },
        size / 3600,
        size / 60 % 60
    )
}
