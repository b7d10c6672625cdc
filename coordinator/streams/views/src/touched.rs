//! The rows that recent changes have added to a view's tables or removed from them.
//!
//! A read of a few keys only asks whether any of these rows may concern it. Readers share what they
//! have fetched, so each fetches the changes since the last read, and not those since the
//! watermark. Rows from outside a reader's interval do no harm: it then computes a correction.

use std::collections::VecDeque;

use changes::tables::row_of;
use common::datum::Datum;
use common::error::Report;
use common::ids::Timestamp;

use crate::weighted::Weighted;

/// With more, it forgets all until the watermark has passed them.
const BYTES_MAX: usize = 1 << 20;

/// Has at least the rows of the changes in `(after, reached]`.
#[derive(Default)]
pub(crate) struct Touched {
    after: Timestamp,
    reached: Timestamp,
    fetches: VecDeque<Fetch>,
    bytes: usize,
}

/// The rows of the changes in `(after, up_to]`.
pub(crate) struct Fetch {
    after: Timestamp,
    up_to: Timestamp,
    /// Each with the number of its source.
    rows: Vec<(usize, Vec<Datum>)>,
    bytes: usize,
}

impl Fetch {
    pub(crate) fn of(
        (after, up_to): (Timestamp, Timestamp),
        sources: &[Weighted],
    ) -> Result<Self, Report> {
        let rows = sources.iter().enumerate().flat_map(|(source, changes)| {
            changes.rows.keys().map(move |row| Ok((source, row_of(&changes.types, row)?)))
        });
        let bytes = sources.iter().map(Weighted::bytes).sum();
        Ok(Self { after, up_to, rows: rows.collect::<Result<_, Report>>()?, bytes })
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(usize, &[Datum]) -> bool) -> bool {
        self.rows.iter().any(|(source, row)| is_wanted(*source, row))
    }
}

impl Touched {
    /// A timestamp up to which no change after the watermark has such a row. `None` if one may.
    pub(crate) fn free_until(
        &mut self,
        watermark: Timestamp,
        is_wanted: impl Fn(usize, &[Datum]) -> bool,
    ) -> Option<Timestamp> {
        if watermark < self.after {
            return Some(watermark);
        }
        (self.after, self.reached) = (watermark, self.reached.max(watermark));
        while let Some(applied) = self.fetches.pop_front_if(|fetch| fetch.up_to <= watermark) {
            self.bytes -= applied.bytes;
        }
        (!self.fetches.iter().any(|fetch| fetch.has(&is_wanted))).then_some(self.reached)
    }

    /// Keeps a fetch that continues what it has.
    pub(crate) fn add(&mut self, fetch: Fetch) {
        if !(fetch.after..fetch.up_to).contains(&self.reached) {
            return;
        }
        (self.reached, self.bytes) = (fetch.up_to, self.bytes + fetch.bytes);
        if self.bytes > BYTES_MAX {
            *self = Self { after: self.reached, reached: self.reached, ..Self::default() };
        } else if !fetch.rows.is_empty() {
            self.fetches.push_back(fetch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each timestamp has changed the row of its own number.
    fn fetch(after: i64, up_to: i64, bytes: usize) -> Fetch {
        let rows = (after + 1..=up_to).map(|at| (0, vec![Datum::Int8(at)])).collect();
        Fetch { after: Timestamp(after as u64), up_to: Timestamp(up_to as u64), rows, bytes }
    }

    fn free_until(touched: &mut Touched, watermark: u64, key: i64) -> Option<u64> {
        touched.free_until(Timestamp(watermark), |_, row| row == [Datum::Int8(key)]).map(|at| at.0)
    }

    #[test]
    fn it_vouches_only_for_changes_that_it_has_without_a_gap() {
        let mut touched = Touched::default();
        assert_eq!(free_until(&mut touched, 10, 12), Some(10));
        for (after, up_to) in [(10, 13), (12, 15), (16, 20)] {
            touched.add(fetch(after, up_to, 1));
        }
        assert_eq!(
            [12, 15, 16].map(|key| free_until(&mut touched, 10, key)),
            [None, None, Some(15)]
        );
        assert_eq!([12, 14].map(|key| free_until(&mut touched, 13, key)), [Some(15), None]);
        assert_eq!(free_until(&mut touched, 10, 12), Some(10), "a reader with an older snapshot");
        touched.add(fetch(15, 30, BYTES_MAX));
        assert_eq!((free_until(&mut touched, 13, 14), touched.bytes), (Some(13), 0));
    }
}
