//! PostgreSQL's interval: months, days and microseconds, which do not convert into each other until
//! compared.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

/// An interval. Two intervals are equal when they last equally long with months of 30 days and days
/// of 24 hours.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

impl Interval {
    /// Longer than every other, or with `is_positive` false shorter. These are PostgreSQL's bits.
    pub const fn infinity(is_positive: bool) -> Self {
        match is_positive {
            true => Self { months: i32::MAX, days: i32::MAX, micros: i64::MAX },
            false => Self { months: i32::MIN, days: i32::MIN, micros: i64::MIN },
        }
    }

    /// For an infinite interval, whether it is positive.
    pub const fn infinite_sign(self) -> Option<bool> {
        match (self.months, self.days, self.micros) {
            (i32::MAX, i32::MAX, i64::MAX) => Some(true),
            (i32::MIN, i32::MIN, i64::MIN) => Some(false),
            _ => None,
        }
    }

    /// Microseconds, counting 30 days a month and 24 hours a day: the order of intervals.
    pub fn total_micros(self) -> i128 {
        const DAY: i128 = 86_400_000_000;
        i128::from(self.micros) + (i128::from(self.months) * 30 + i128::from(self.days)) * DAY
    }
}

impl PartialEq for Interval {
    fn eq(&self, other: &Self) -> bool {
        self.total_micros() == other.total_micros()
    }
}

impl Eq for Interval {}

impl PartialOrd for Interval {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Interval {
    fn cmp(&self, other: &Self) -> Ordering {
        self.total_micros().cmp(&other.total_micros())
    }
}

impl Hash for Interval {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.total_micros().hash(state);
    }
}

/// The type of a modifier as SQL says it: `interval(3)`, `interval day to second`. Its upper half
/// has a bit for each field, its lower half the precision.
pub(crate) fn type_name(typmod: i32) -> String {
    const FIELDS: [(i32, &str); 6] =
        [(2, "year"), (1, "month"), (3, "day"), (10, "hour"), (11, "minute"), (12, "second")];
    const ANY_PRECISION: i32 = 0xffff;
    let fields: Vec<&str> = FIELDS
        .iter()
        .filter(|(bit, _)| (typmod >> (16 + bit)) & 1 == 1)
        .map(|(_, name)| *name)
        .collect();
    let name = match fields.as_slice() {
        [only] => format!("interval {only}"),
        [first, .., last] if fields.len() < FIELDS.len() => format!("interval {first} to {last}"),
        _ => "interval".to_owned(),
    };
    match typmod & ANY_PRECISION {
        ANY_PRECISION => name,
        precision => format!("{name}({precision})"),
    }
}
