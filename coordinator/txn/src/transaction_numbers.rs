//! The transactions of a session that were asked for their numbers, and which of them were rolled
//! back: for `pg_xact_status` and its like.

use std::collections::VecDeque;

use parking_lot::Mutex;

/// Transactions that a session remembers.
const REMEMBERED_MAX: usize = 1_000;

/// What a session remembers; transactions go by the times when they began.
#[derive(Debug, Default)]
pub struct TransactionNumbers(Mutex<VecDeque<(i64, bool)>>);

impl TransactionNumbers {
    /// Remembers that a transaction has a number.
    pub fn give(&self, began_micros: i64) {
        let mut all = self.0.lock();
        if all.back().is_none_or(|(last, _)| *last != began_micros) {
            all.push_back((began_micros, false));
            if all.len() > REMEMBERED_MAX {
                all.pop_front();
            }
        }
    }

    /// Notes that a transaction was rolled back.
    pub fn roll_back(&self, began_micros: i64) {
        self.0
            .lock()
            .iter_mut()
            .filter(|(began, _)| *began == began_micros)
            .for_each(|(_, rolled_back)| *rolled_back = true);
    }

    /// Forgets a transaction whose outcome is unknown.
    pub fn forget(&self, began_micros: i64) {
        self.0.lock().retain(|(began, _)| *began != began_micros);
    }

    /// Whether a transaction was rolled back; `None` for one that had no number, or that nobody
    /// remembers.
    pub fn rolled_back(&self, began_micros: i64) -> Option<bool> {
        self.0
            .lock()
            .iter()
            .find(|(began, _)| *began == began_micros)
            .map(|(_, rolled_back)| *rolled_back)
    }
}
