//! The catalog's leader owns every sequence, and serves its values from memory.
//!
//! The stored position is at or beyond the last value that has left the node. A restarted catalog,
//! or the next leader, continues from there, so values ascend and none is repeated.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::ids::Oid;
use parking_lot::Mutex;
use rpc::catalog_api::{SequenceAnswer, SequenceCall};

use super::CatalogService;
use crate::error::CatalogError;
use crate::objects::{Sequence, SequencePosition};
use crate::sequences::{self, Run, RunLength, SequenceState};
use crate::state::changes::Change;

/// The sequences that were ever used. Each has its own lock, which is held while it is stored.
#[derive(Debug)]
pub(super) struct Counters(Mutex<HashMap<Oid, Arc<Mutex<Counter>>>>);

#[derive(Debug, Default)]
struct Counter {
    /// After the last value that was handed out.
    state: Option<SequenceState>,
    /// How many further values the stored position covers.
    ahead: u32,
    length: RunLength,
}

impl Counters {
    pub(super) fn new(stored: HashMap<Oid, SequenceState>) -> Self {
        let counter = |state| Counter { state: Some(state), ..Counter::default() };
        let counters =
            stored.into_iter().map(|(oid, state)| (oid, Arc::new(counter(state).into())));
        Self(Mutex::new(counters.collect()))
    }

    /// The state of a sequence that has been used.
    pub(super) fn state(&self, sequence: Oid) -> Option<SequenceState> {
        let counter = self.0.lock().get(&sequence).cloned()?;
        counter.lock().state
    }

    fn of(&self, sequence: Oid) -> Arc<Mutex<Counter>> {
        Arc::clone(self.0.lock().entry(sequence).or_default())
    }
}

impl Counter {
    fn current(&mut self, sequence: &Sequence) -> SequenceState {
        let state = self.state.unwrap_or_else(|| SequenceState::first(sequence));
        if state.generation != sequence.generation {
            self.ahead = 0;
        }
        state.brought_up_to(sequence)
    }

    /// The next values, at most `count`. Calls `store` if the stored position does not cover them.
    fn take(
        &mut self,
        sequence: &Sequence,
        count: u32,
        now: impl FnOnce() -> Duration,
        store: impl FnOnce(SequenceState) -> Result<(), CatalogError>,
    ) -> Result<Run, Report> {
        let before = self.current(sequence);
        let (run, after) = sequences::take(sequence, before, count)?;
        if run.count > self.ahead {
            // With a larger CACHE it is the coordinators that take values ahead.
            let more = if sequence.cache == 1 { self.length.next(sequence, now()) - 1 } else { 0 };
            let (covered, stored) =
                sequences::take(sequence, before, run.count.saturating_add(more))?;
            store(stored)?;
            self.ahead = covered.count;
        }
        self.ahead -= run.count;
        self.state = Some(after);
        Ok(run)
    }
}

impl CatalogService {
    pub(super) fn sequence_call(
        &self,
        oid: Oid,
        call: &SequenceCall,
    ) -> Result<SequenceAnswer, Report> {
        if let SequenceCall::Set { value, is_called } = call {
            let known = self.state().sequence(oid).ok_or_else(|| sequences::missing(oid))?;
            sequences::set(&known, *value, *is_called)?;
            self.change(|state| {
                let sequence = state.sequence(oid).ok_or(CatalogError::MissingObject(oid))?;
                let position = SequencePosition { last: *value, is_called: *is_called };
                Ok(vec![Change::PutSequence(Sequence::clone(&sequence).restarted(position))])
            })?;
        }
        let counter = self.sequences.of(oid);
        // The state is read under the lock, so that no sequence goes back to an older generation.
        let mut counter = counter.lock();
        let state = self.state.load();
        let sequence = state.sequence(oid).ok_or_else(|| sequences::missing(oid))?;
        let current = counter.current(&sequence);
        let SequencePosition { last, is_called } = current.position;
        let answer = SequenceAnswer {
            version: state.version(),
            generation: sequence.generation,
            value: last,
            is_called,
            count: counter.ahead,
            increment: sequence.increment,
        };
        let store = |stored| self.store.set_sequence_state(oid, stored);
        match call {
            SequenceCall::Set { .. } | SequenceCall::Read => Ok(answer),
            SequenceCall::Take(count) => {
                let run = counter.take(&sequence, *count, || self.clock.monotonic(), store)?;
                Ok(SequenceAnswer { value: run.first, is_called: true, count: run.count, ..answer })
            }
            SequenceCall::GiveBack { generation, end, last: back } => {
                if *generation != sequence.generation || !is_called || last != *end {
                    return Ok(answer);
                }
                let position = SequencePosition { last: *back, is_called: true };
                let returned = SequenceState { position, ..current };
                counter.ahead = 0;
                store(returned)?;
                counter.state = Some(returned);
                Ok(SequenceAnswer { value: *back, count: 0, ..answer })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::sequences::tests::sequence;

    proptest! {
        /// Each step takes some values, after a crash, a failed write or an ALTER, or none of them.
        #[test]
        fn values_ascend_and_only_a_crash_leaves_a_gap(
            steps in prop::collection::vec((1..60_u32, 0..12_u8), 1..200),
        ) {
            let mut sequence = sequence(1, 1, i64::MAX, false);
            let (mut counter, mut stored) = (Counter::default(), None);
            let (mut last, mut may_skip) = (0, true);
            for (count, event) in steps {
                if event == 0 {
                    (counter, may_skip) = (Counter { state: stored, ..Counter::default() }, true);
                } else if event == 1 {
                    sequence.generation += 1;
                    sequence.increment = count.into();
                }
                let store = |state| {
                    (event != 2).then(|| stored = Some(state)).ok_or(CatalogError::OutOfIds)
                };
                let Ok(run) = counter.take(&sequence, count, || Duration::ZERO, store) else {
                    continue;
                };
                prop_assert_eq!(run.count, count);
                prop_assert!(run.first == last + run.increment || may_skip && run.first > last);
                (last, may_skip) = (run.last(), false);
                prop_assert!(stored.unwrap().position.last >= last);
            }
        }
    }

    #[test]
    fn a_busy_sequence_is_rarely_stored() {
        let (sequence, mut counter) = (sequence(1, 1, i64::MAX, false), Counter::default());
        let mut writes = 0;
        for _ in 0..10_000 {
            let store = |_| {
                writes += 1;
                Ok(())
            };
            counter.take(&sequence, 1, || Duration::ZERO, store).unwrap();
        }
        assert_eq!(writes, 9);
    }
}
