//! The rule that CALL and DO run at most once if they have committed.
//!
//! The executor runs a statement again if it has met a stale partition map. That can undo only the
//! open transaction, and so would repeat all that a procedure has committed before.

use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use txn::transaction::is_stale;

/// The session's count of [lasting effects](txn::effects) before a program that may commit.
#[derive(Clone, Copy)]
pub(crate) struct ProgramStart(u64);

impl ProgramStart {
    pub(crate) fn of(session: &SessionState) -> Self {
        Self(session.connected.effects.count())
    }

    /// The error with which the program ends. After a lasting effect, it causes no further attempt.
    pub(crate) fn failure(self, session: &SessionState, error: Report) -> Report {
        if !is_stale(&error) || session.connected.effects.count() == self.0 {
            return error;
        }
        let message = "could not serialize access due to concurrent schema change";
        let mut failure = Report::new(SqlState::SERIALIZATION_FAILURE, message)
            .with_detail("What the routine has committed remains.");
        failure.context.clone_from(&error.context);
        failure
    }
}
