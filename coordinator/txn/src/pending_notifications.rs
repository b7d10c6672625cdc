//! A transaction's pending NOTIFY, LISTEN and UNLISTEN commands, and its messages for the change
//! stream: none takes effect before the commit.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use schema::write_set::WriteSet;

use crate::coordinator::Coordinator;

/// A channel's name is shorter than this, in bytes.
const CHANNEL_BYTES_MAX: usize = 64;
/// A payload is shorter than this, in bytes.
const PAYLOAD_BYTES_MAX: usize = 8_000;
/// What one transaction may notify, in bytes of channels and payloads.
const TRANSACTION_BYTES_MAX: usize = 32 << 20;
/// The logical messages of one transaction.
const EMITTED_MAX: usize = 100_000;

/// LISTEN or UNLISTEN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Listening {
    To(String),
    NoMore(String),
    ToNothing,
}

/// The work that waits for a commit.
#[derive(Debug, Default)]
pub struct Work {
    messages: Vec<(String, String)>,
    /// The same, to find duplicates.
    known: HashSet<(String, String)>,
    bytes: usize,
    listening: Vec<Listening>,
    /// Each is a note, to be written with the transaction.
    pub emitted: Vec<WriteSet>,
}

#[derive(Debug, Default)]
struct State {
    work: Work,
    savepoints: Vec<PendingMark>,
}

/// A position in the work, to go back to: how many of each kind came before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PendingMark {
    messages: usize,
    listening: usize,
    emitted: usize,
}

/// A session's work of this kind.
#[derive(Debug, Default)]
pub struct Pending {
    state: Mutex<State>,
    /// Whether the session has ever listened: nobody else looks for messages.
    has_listened: AtomicBool,
}

impl Pending {
    /// NOTIFY. The same message twice in a transaction is one.
    pub fn notify(&self, channel: &str, payload: &str) -> Result<(), Report> {
        let invalid = |message: &str| Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
        if channel.is_empty() {
            return invalid("channel name cannot be empty");
        }
        if channel.len() >= CHANNEL_BYTES_MAX {
            return invalid("channel name too long");
        }
        if payload.len() >= PAYLOAD_BYTES_MAX {
            return invalid("payload string too long");
        }
        let work = &mut self.state.lock().work;
        let message = (channel.to_owned(), payload.to_owned());
        if work.known.contains(&message) {
            return Ok(());
        }
        work.bytes += channel.len() + payload.len();
        if work.bytes > TRANSACTION_BYTES_MAX {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many notifications in one transaction",
            ));
        }
        work.known.insert(message.clone());
        work.messages.push(message);
        Ok(())
    }

    /// A transactional `pg_logical_emit_message`.
    pub fn emit(&self, mut note: WriteSet) -> Result<(), Report> {
        let work = &mut self.state.lock().work;
        if work.emitted.len() >= EMITTED_MAX {
            let message = "too many logical messages in one transaction";
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        note.reserve()?;
        work.emitted.push(note);
        Ok(())
    }

    /// LISTEN and UNLISTEN.
    pub fn listen(&self, listening: Listening) {
        if matches!(listening, Listening::To(_)) {
            self.has_listened.store(true, Ordering::Relaxed);
        }
        if self.has_listened() {
            self.state.lock().work.listening.push(listening);
        }
    }

    /// Whether messages may come for the session.
    pub fn has_listened(&self) -> bool {
        self.has_listened.load(Ordering::Relaxed)
    }

    /// Takes the work, if there is some.
    pub fn take(&self) -> Option<Work> {
        let mut state = self.state.lock();
        state.savepoints.clear();
        let work = &state.work;
        if work.messages.is_empty() && work.listening.is_empty() && work.emitted.is_empty() {
            return None;
        }
        Some(std::mem::take(&mut state.work))
    }

    /// SAVEPOINT.
    pub fn set_savepoint(&self) {
        let mut state = self.state.lock();
        let mark = state.work.mark();
        state.savepoints.push(mark);
    }

    /// The position that the work has reached.
    pub fn mark(&self) -> PendingMark {
        self.state.lock().work.mark()
    }

    /// Whether nothing waits for a commit.
    pub fn is_empty(&self) -> bool {
        self.mark() == PendingMark::default()
    }

    /// Forgets what came since.
    pub fn back_to(&self, mark: PendingMark) {
        self.state.lock().work.back_to(mark);
    }

    /// RELEASE: the savepoint and later ones go.
    pub fn release(&self, position: usize) {
        self.state.lock().savepoints.truncate(position);
    }

    /// ROLLBACK TO: what came since goes.
    pub fn roll_back_to(&self, position: usize) {
        let mut state = self.state.lock();
        state.savepoints.truncate(position + 1);
        if let Some(mark) = state.savepoints.last().copied() {
            state.work.back_to(mark);
        }
    }
}

impl Work {
    fn mark(&self) -> PendingMark {
        PendingMark {
            messages: self.messages.len(),
            listening: self.listening.len(),
            emitted: self.emitted.len(),
        }
    }

    fn back_to(&mut self, mark: PendingMark) {
        self.listening.truncate(mark.listening);
        self.emitted.truncate(mark.emitted);
        for message in self.messages.split_off(mark.messages.min(self.messages.len())) {
            self.bytes -= message.0.len() + message.1.len();
            self.known.remove(&message);
        }
    }

    /// Before the commit: the session hears what is notified from now on, and there must be room.
    pub fn prepare(
        &self,
        coordinator: &Coordinator,
        pid: i32,
        database: Oid,
    ) -> Result<(), Report> {
        if !self.messages.is_empty() {
            coordinator.notifications.check_room()?;
        }
        if self.listening.iter().any(|listening| matches!(listening, Listening::To(_))) {
            coordinator.notifications.prepare(pid, database);
        }
        Ok(())
    }

    /// After it.
    pub async fn settle(
        self,
        coordinator: &Arc<Coordinator>,
        pid: i32,
        database: Oid,
        is_committed: bool,
    ) {
        let listening = if is_committed { self.listening.as_slice() } else { &[] };
        if !self.listening.is_empty() {
            coordinator.notifications.settle(pid, listening);
        }
        if is_committed && !self.messages.is_empty() {
            coordinator.publish(database, pid, self.messages).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_folded_and_savepoints_take_back() {
        let pending = Pending::default();
        let notify = |payload| pending.notify("a", payload).unwrap();
        notify("1");
        notify("1");
        pending.set_savepoint();
        notify("2");
        pending.set_savepoint();
        notify("3");
        pending.roll_back_to(0);
        notify("3");
        notify("2");
        let payloads: Vec<String> =
            pending.take().unwrap().messages.into_iter().map(|(_, payload)| payload).collect();
        assert_eq!(payloads, ["1", "3", "2"]);
        assert!(pending.take().is_none());
        assert!(
            pending.notify(&"a".repeat(64), "").is_err()
                && pending.notify("a", &"a".repeat(8_000)).is_err()
        );
    }
}
