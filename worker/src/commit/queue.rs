//! The stamped batches that wait for the log, in order. One writer at a time takes from it: the
//! pipeline's thread, or a sender that has found it idle.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Batch;

/// More batches wait before they are stamped.
const BATCHES_MAX: usize = 64;
/// A writer takes no further batch once it has so many jobs.
const JOBS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    /// Signals the pipeline's thread.
    work: Notify,
    room: Notify,
}

#[derive(Default)]
struct State {
    batches: VecDeque<Batch>,
    has_writer: bool,
    is_closed: bool,
}

/// The right to write. What is queued when it is dropped is left to the pipeline's thread.
pub(super) struct Writer<'a>(&'a Queue);

impl Queue {
    /// Waits until a batch may be added. One caller at a time.
    pub(super) async fn room(&self) {
        while self.state.lock().batches.len() >= BATCHES_MAX {
            self.room.notified().await;
        }
    }

    /// Adds a batch, and makes the caller the writer if there is none. A closed queue drops it.
    pub(super) fn push(&self, batch: Batch) -> Option<Writer<'_>> {
        let mut state = self.state.lock();
        if state.is_closed {
            return None;
        }
        state.batches.push_back(batch);
        (!std::mem::replace(&mut state.has_writer, true)).then(|| Writer(self))
    }

    /// For the pipeline's thread: waits for batches that have no writer. `None` at the end.
    pub(super) async fn next(&self) -> Option<Writer<'_>> {
        loop {
            match &mut *self.state.lock() {
                State { has_writer: true, .. } => {}
                State { batches, has_writer, .. } if !batches.is_empty() => {
                    *has_writer = true;
                    return Some(Writer(self));
                }
                State { is_closed: true, .. } => return None,
                State { .. } => {}
            }
            self.work.notified().await;
        }
    }

    /// Takes no more batches.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.work.notify_one();
    }

    /// Closes it and drops its batches, because the pipeline's thread is gone.
    pub(super) fn abandon(&self) {
        self.close();
        let _unwritten = std::mem::take(&mut self.state.lock().batches);
        self.room.notify_one();
    }
}

impl Writer<'_> {
    /// The batches of one append.
    pub(super) fn take(&self) -> Vec<Batch> {
        let (mut state, mut jobs, mut taken) = (self.0.state.lock(), 0, Vec::new());
        while jobs < JOBS_MAX
            && let Some(batch) = state.batches.pop_front()
        {
            jobs += batch.jobs.len();
            taken.push(batch);
        }
        drop(state);
        self.0.room.notify_one();
        taken
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.has_writer = false;
        if state.is_closed || !state.batches.is_empty() {
            drop(state);
            self.0.work.notify_one();
        }
    }
}
