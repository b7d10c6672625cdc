//! The rows that a transaction has deleted or given another key while a cursor was open.
//!
//! A cursor knows its rows by the keys that they had in its snapshot. WHERE CURRENT OF follows such
//! a key through this log, so it reaches a row that has moved, and no other row that has taken the
//! key since. Each write is one *step*, in which a row moves at most once.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::error::Report;
use common::ids::RelationId;
use common::sqlstate::SqlState;
use parking_lot::Mutex;

/// The log ends after so many rows.
const ROWS_MAX: usize = 1_000_000;

/// The log of one session.
#[derive(Debug, Default)]
pub struct MovedRows(Mutex<Log>);

#[derive(Debug, Default)]
struct Log {
    /// The new key of a row, or `None` if it was deleted, by its old key and the step.
    moves: BTreeMap<(RelationId, Bytes, usize), Option<Bytes>>,
    steps: usize,
    /// The first step that is not complete, because the log was full.
    overflow: Option<usize>,
}

impl MovedRows {
    /// The number of the next step.
    pub fn steps(&self) -> usize {
        self.0.lock().steps
    }

    /// Adds a step, unless no row has left its key.
    pub fn add(&self, left: impl Iterator<Item = ((RelationId, Bytes), Option<Bytes>)>) {
        let log = &mut *self.0.lock();
        let step = log.steps;
        for ((relation, old), new) in left {
            log.steps = step + 1;
            if log.moves.len() >= ROWS_MAX {
                log.overflow.get_or_insert(step);
                return;
            }
            // The key may be a slice of a large batch.
            log.moves.insert((relation, Bytes::copy_from_slice(&old), step), new);
        }
    }

    /// Forgets all but the first `steps` steps.
    pub fn truncate(&self, steps: usize) {
        let log = &mut *self.0.lock();
        if steps < log.steps {
            log.moves.retain(|(.., step), _| *step < steps);
            log.overflow.take_if(|step| *step >= steps);
            log.steps = steps;
        }
    }

    /// The present key of the row that had `key` before `step`; `None` if it has been deleted.
    pub fn follow(
        &self,
        relation: RelationId,
        mut key: Bytes,
        mut step: usize,
    ) -> Result<Option<Bytes>, Report> {
        let log = self.0.lock();
        if log.overflow.is_some() && step < log.steps {
            let message = format!(
                "WHERE CURRENT OF cannot follow more than {ROWS_MAX} deleted or moved rows"
            );
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        loop {
            let later = (relation, key.clone(), step)..=(relation, key.clone(), usize::MAX);
            match log.moves.range(later).next() {
                None => return Ok(Some(key)),
                Some((_, None)) => return Ok(None),
                Some(((.., at), Some(new))) => (key, step) = (new.clone(), at + 1),
            }
        }
    }
}
