//! The batches that are in flight: they have asked for timestamps, or are about to, and are not yet
//! fully applied.
//!
//! A reader at timestamp T must see every commit at or below T, whole. It waits for the batches
//! that were in flight when it came and that may be stamped at or below T. A batch that begins
//! later is stamped after T was issued, and gets more than T.
//!
//! The *newest* timestamp is the highest one of any commit or prepare that has become visible here.
//! It is raised only after a batch is applied, so a read at it normally finds every batch in flight
//! above it and waits for nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::ids::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
struct State {
    last_number: u64,
    /// The highest timestamp that a batch was given.
    issued: Timestamp,
    /// By number: each with the lowest timestamp that it has, or may get.
    batches: VecDeque<(u64, Timestamp)>,
}

/// All batches in flight.
#[derive(Debug)]
pub(super) struct Flights {
    state: Mutex<State>,
    /// The lowest timestamp in `state.batches`, for readers, who take no lock when it is above
    /// theirs.
    lowest: AtomicU64,
    newest: AtomicU64,
    /// The highest snapshot that was read, in a replicated group.
    read: AtomicU64,
    /// Signals that a batch was stamped or has ended.
    changed: Notify,
}

/// One batch in flight, until this is dropped.
pub(super) struct Flight {
    all: Arc<Flights>,
    number: u64,
    /// Its timestamps must be higher.
    pub(super) floor: Timestamp,
}

impl Flights {
    /// `newest` is the highest timestamp in the log.
    pub(super) fn new(newest: Timestamp) -> Self {
        Self {
            state: Mutex::default(),
            lowest: AtomicU64::new(u64::MAX),
            newest: AtomicU64::new(newest.0),
            read: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    pub(super) fn newest(&self) -> Timestamp {
        Timestamp(self.newest.load(Ordering::SeqCst))
    }

    /// No batch in flight has a lower timestamp, or will get one.
    pub(super) fn lowest(&self) -> Timestamp {
        Timestamp(self.lowest.load(Ordering::SeqCst))
    }

    /// Raises the newest timestamp to one that the oracle has passed.
    pub(super) fn advance(&self, to: Timestamp) {
        self.newest.fetch_max(to.0, Ordering::SeqCst);
    }

    /// Notes a snapshot, before it is settled.
    pub(super) fn note_read(&self, at: Timestamp) {
        self.read.fetch_max(at.0, Ordering::SeqCst);
    }

    /// The highest timestamp that was read or written here. Commits lie above it even if this
    /// node's clock has stalled.
    pub(super) fn passed(&self) -> Timestamp {
        self.newest().max(Timestamp(self.read.load(Ordering::SeqCst)))
    }

    /// Enters a batch, before it is stamped.
    pub(super) fn begin(self: &Arc<Self>) -> Flight {
        let (number, floor) = self.change(|state| {
            let floor = state.issued.max(self.newest());
            state.last_number += 1;
            state.batches.push_back((state.last_number, Timestamp(floor.0.saturating_add(1))));
            (state.last_number, floor)
        });
        Flight { all: Arc::clone(self), number, floor }
    }

    /// Waits until every commit at or below `at` is applied; the oracle has passed `at` before the
    /// call.
    pub(super) async fn settle(&self, at: Timestamp) {
        if at.0 < self.lowest.load(Ordering::SeqCst) {
            return;
        }
        let last = self.state.lock().last_number;
        let is_in_the_way = |(number, lowest): &(u64, Timestamp)| *number <= last && *lowest <= at;
        self.until(|| !self.state.lock().batches.iter().any(is_in_the_way)).await;
    }

    /// Waits for a condition, which is asked whenever a batch was stamped or has ended.
    pub(super) async fn until(&self, holds: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds() {
                return;
            }
            changed.await;
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.lowest.store(
            state.batches.iter().map(|(_, lowest)| lowest.0).min().unwrap_or(u64::MAX),
            Ordering::SeqCst,
        );
        result
    }
}

impl Flight {
    /// Notes the timestamps that the batch was given.
    pub(super) fn stamped(&self, first: Timestamp, last: Timestamp) {
        self.all.change(|state| {
            state.issued = state.issued.max(last);
            if let Some((_, lowest)) =
                state.batches.iter_mut().find(|(number, _)| *number == self.number)
            {
                *lowest = first;
            }
        });
        self.all.changed.notify_waiters();
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        self.all.change(|state| state.batches.retain(|(number, _)| *number != self.number));
        self.all.changed.notify_waiters();
    }
}
