//! Positions in a publisher's write-ahead log.

use std::fmt;
use std::str::FromStr;

use common::error::Report;
use common::sqlstate::SqlState;

/// A byte position, written as two hexadecimal halves. Zero is none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Lsn(pub u64);

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & u64::from(u32::MAX))
    }
}

impl FromStr for Lsn {
    type Err = Report;

    fn from_str(text: &str) -> Result<Self, Report> {
        let half = |digits: &str| u32::from_str_radix(digits, 16).ok().map(u64::from);
        let whole =
            text.split_once('/').and_then(|(high, low)| Some(half(high)? << 32 | half(low)?));
        whole.map(Self).ok_or_else(|| {
            let message = format!("invalid input syntax for type pg_lsn: \"{text}\"");
            Report::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        })
    }
}
