//! The states that user-defined aggregates have reached in the partitions of windows.
//!
//! A frame goes on from the longest known beginning of its partition. Rows usually come in the
//! window's order, but a plan may sort them first, so earlier states are kept too, up to a limit.
//! A state that was forgotten is computed again.

use std::collections::{BTreeMap, VecDeque};

use common::datum::Datum;
use functions::sizes::value_bytes;

/// The oldest states are forgotten above this size.
const BYTES_MAX: usize = 16 << 20;
/// So many stay whatever their size, because the calls of a query take turns.
const STATES_MIN: usize = 4;

/// The name of a partition, and a number of its rows.
pub type Position = ([u8; 16], usize);

/// What an aggregate has made of some rows.
#[derive(Clone)]
pub struct WindowState {
    /// `None` while a strict aggregate waits for its first input.
    pub state: Option<Datum>,
    /// The result of the final function, if that has run.
    pub result: Option<Datum>,
}

impl WindowState {
    fn bytes(&self) -> usize {
        let values: usize = self.state.iter().chain(&self.result).map(value_bytes).sum();
        values + 2 * size_of::<(Position, Self)>()
    }
}

/// The states of one transaction.
#[derive(Default)]
pub struct WindowStates {
    states: BTreeMap<Position, WindowState>,
    oldest_first: VecDeque<Position>,
    bytes: usize,
}

impl WindowStates {
    /// The last known state at or before a position, with the number of its rows.
    pub fn nearest(&self, (partition, rows): Position) -> Option<(usize, WindowState)> {
        let found = self.states.range((partition, 0)..=(partition, rows)).next_back();
        found.map(|((_, rows), state)| (*rows, state.clone()))
    }

    /// Adds or replaces a state.
    pub fn keep(&mut self, position: Position, state: WindowState) {
        self.bytes += state.bytes();
        match self.states.insert(position, state) {
            Some(old) => self.bytes -= old.bytes(),
            None => self.oldest_first.push_back(position),
        }
        while self.bytes > BYTES_MAX
            && self.states.len() > STATES_MIN
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.bytes -= self.states.remove(&oldest).map_or(0, |state| state.bytes());
        }
    }
}
