//! What a cursor's locking query has made of its rows. If it runs again, those that it has locked
//! count as they are, and those that it has passed over stay out.

use std::collections::HashSet;

use batch::memory::Reservation;
use bytes::Bytes;
use common::error::Report;
use common::ids::Oid;
use compiler::bound::{BoundLocking, ROW_IDENTITY};

use crate::locks::for_update::PURPOSE;
use crate::read::parts::Part;

/// The position of a lock in its query, the table and the key.
type HeldRow = (usize, Oid, Bytes);

/// See the module.
pub(crate) struct HeldRows {
    rows: HashSet<HeldRow>,
    /// The rows of the query that were passed over, each with all the rows that it joins.
    skipped: HashSet<Vec<HeldRow>>,
    /// Whether the query has run before.
    pub has_run: bool,
    width: usize,
    locks: usize,
    memory: Reservation,
}

impl HeldRows {
    pub(crate) fn new(query: &BoundLocking) -> Self {
        Self {
            rows: HashSet::new(),
            skipped: HashSet::new(),
            has_run: false,
            width: query.types.len(),
            locks: query.locks.len(),
            memory: Reservation::new(PURPOSE),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn contains(&self, row: &HeldRow) -> bool {
        self.rows.contains(row)
    }

    pub(crate) fn has_skipped(&self, part: &Part, row: usize) -> Result<bool, Report> {
        Ok(!self.skipped.is_empty() && self.skipped.contains(&self.joined(part, row)?))
    }

    /// Adds the outcome of a run. The `locked` rows include those of its OFFSET.
    pub(crate) fn add(&mut self, locked: &[Part], skipped: &[Part]) -> Result<(), Report> {
        self.has_run = true;
        for (parts, is_locked) in [(locked, true), (skipped, false)] {
            for part in parts {
                let mut bytes = 0;
                for row in 0..part.len() {
                    let joined = self.joined(part, row)?;
                    bytes += joined.iter().map(|it| size_of_val(it) + it.2.len()).sum::<usize>();
                    if is_locked {
                        self.rows.extend(joined);
                    } else {
                        self.skipped.insert(joined);
                    }
                }
                self.memory.grow(bytes)?;
            }
        }
        Ok(())
    }

    /// The table rows that the locks take for one row of the query.
    fn joined(&self, part: &Part, row: usize) -> Result<Vec<HeldRow>, Report> {
        let of_lock = |lock| {
            let identity = part.identity(row, self.width + ROW_IDENTITY * lock).transpose()?;
            Some(identity.map(|(table, key, _)| (lock, table, key)))
        };
        (0..self.locks).filter_map(of_lock).collect()
    }
}
