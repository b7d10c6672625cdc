//! The time limits of a session: of its statement, of its transaction, and of its silence.

use std::time::Duration;

use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use tokio::time::Instant;

/// The first limit that a session will reach.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub(super) at: Instant,
    limit: Limit,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Limit {
    Transaction,
    Statement,
    IdleInTransaction,
    Idle,
}

impl Deadline {
    /// For a statement that begins now. Outside of a block, so does its transaction.
    pub(super) fn of(session: &SessionState) -> Option<Self> {
        let statement = session.settings.timeouts().statement;
        Self::first([
            (statement, Limit::Statement),
            (transaction_left(session), Limit::Transaction),
        ])
    }

    /// For a wait for the client that begins now.
    pub(super) fn of_silence(session: &SessionState) -> Option<Self> {
        let timeouts = session.settings.timeouts();
        if !session.transaction.is_explicit() {
            return Self::first([(timeouts.idle, Limit::Idle)]);
        }
        Self::first([
            (timeouts.idle_in_transaction, Limit::IdleInTransaction),
            (transaction_left(session), Limit::Transaction),
        ])
    }

    fn first<const N: usize>(limits: [(Option<Duration>, Limit); N]) -> Option<Self> {
        let (left, limit) =
            limits.into_iter().filter_map(|(left, limit)| Some((left?, limit))).min()?;
        Some(Self { at: Instant::now() + left, limit })
    }

    /// Whether it is the limit of the transaction, and has passed. That ends the session.
    pub(super) fn has_ended_transaction(self) -> bool {
        self.limit == Limit::Transaction && self.at <= Instant::now()
    }

    /// What the client gets when it is reached.
    pub(super) fn error(self) -> Report {
        let (sqlstate, message) = match self.limit {
            Limit::Statement => {
                (SqlState::QUERY_CANCELED, "canceling statement due to statement timeout")
            }
            Limit::Transaction => {
                (SqlState::TRANSACTION_TIMEOUT, "terminating connection due to transaction timeout")
            }
            Limit::IdleInTransaction => (
                SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
                "terminating connection due to idle-in-transaction timeout",
            ),
            Limit::Idle => (
                SqlState::IDLE_SESSION_TIMEOUT,
                "terminating connection due to idle-session timeout",
            ),
        };
        Report::new(sqlstate, message)
    }
}

/// What is left of `transaction_timeout`.
fn transaction_left(session: &SessionState) -> Option<Duration> {
    let limit = session.settings.timeouts().transaction?;
    let began = session.transaction.began_micros();
    let age = began.map_or(0, |began| session.coordinator.clock.unix_micros() - began);
    Some(limit.saturating_sub(Duration::from_micros(age.try_into().unwrap_or(0))))
}
