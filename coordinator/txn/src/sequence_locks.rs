//! The locks of sequences. A transaction that changes a sequence counts its values by itself, so
//! nobody else may take or set any until it ends.
//!
//! A change holds the sequence's lock in the mode EXCLUSIVE, and a user in the mode SHARE. It is an
//! advisory lock that belongs to no database, so it takes part in the search for deadlocks, and
//! survives a failover of its keeper. Users pay nothing for it while nobody changes the sequence:
//!
//! 1. A user notes the sequence in its session, and then looks into the catalog for an
//!    announcement. Only if there is one does it take the lock.
//! 2. A change announces the sequence in the catalog. It then has each coordinator take the lock
//!    for the sessions that have noted the sequence. So each of the two sees the other.
//! 3. The change takes its own lock, for which it waits until those transactions have ended.
//!
//! An INSERT takes its values before it waits for its table, which the change may have locked. So
//! a change that holds other locks does not wait for running statements. These, and the sessions
//! of a coordinator that does not answer, wait at their next use instead: a user looks for an
//! announcement again before it relies on an answer of the catalog.

use std::collections::HashMap;
use std::sync::Weak;

use catalog::state::pending::AwaitedUsers;
use common::error::Report;
use common::ids::Oid;
use parking_lot::{Mutex, Once};
use rpc::coordinator_api::ActivityState;
use rpc::locks::{AdvisoryKey, LockMode, LockWait};

use crate::advisory_locks::{Asked, Scope, SessionLocks};
use crate::coordinator::Coordinator;

/// In place of the database in the key of a sequence's lock.
const NO_DATABASE: Oid = Oid(0);
/// As in PostgreSQL, ROLLBACK TO ends the lock of a change, but not that of a use.
const USE: Asked = Asked { waits: true, scope: Scope::Transaction, mode: LockMode::Share };
const CHANGE: Asked = Asked { waits: true, scope: Scope::Savepoint, mode: LockMode::Exclusive };

/// The sequence that a key locks, unless it is that of an advisory lock.
pub fn locked_sequence(key: AdvisoryKey) -> Option<Oid> {
    match key {
        AdvisoryKey::One(NO_DATABASE, sequence) => u32::try_from(sequence).ok().map(Oid),
        AdvisoryKey::One(..) | AdvisoryKey::Two(..) => None,
    }
}

fn key_of(sequence: Oid) -> AdvisoryKey {
    AdvisoryKey::One(NO_DATABASE, sequence.0.into())
}

/// The sessions of a coordinator that have ever used a sequence.
#[derive(Default)]
pub(crate) struct SequenceUsers(Mutex<HashMap<i32, Weak<SessionLocks>>>);

impl SequenceUsers {
    pub(crate) fn remove(&self, session: i32) {
        self.0.lock().remove(&session);
    }
}

/// The sequences that a session's open transaction has used.
#[derive(Default)]
pub(crate) struct SequenceUses {
    /// Each with the start of the statement that has used it first.
    used: Mutex<HashMap<Oid, Option<i64>>>,
    /// Enters the session into the [`SequenceUsers`].
    registration: Once,
    /// Held while another session takes locks for this one, so that the transaction ends after it.
    locking: tokio::sync::Mutex<()>,
}

impl SequenceUses {
    /// The transaction has ended. Afterwards nobody takes a lock for it.
    pub(crate) async fn end(&self) {
        let was_used = self.used.lock().drain().count() > 0;
        if was_used {
            drop(self.locking.lock().await);
        }
    }
}

impl SessionLocks {
    /// Before `nextval` and `setval`: waits for the transactions that are changing the sequence.
    pub(crate) async fn use_sequence(&self, sequence: Oid, wait: LockWait) -> Result<(), Report> {
        self.sequences.registration.call_once(|| {
            let users = &self.coordinator.advisory_sessions.sequence_users;
            users.0.lock().insert(self.session, Weak::clone(&self.this));
        });
        let statement = || self.connected.activity.lock().query_micros;
        self.sequences.used.lock().entry(sequence).or_insert_with(statement);
        if self.lacks_sequence_lock(sequence) {
            Box::pin(async {
                self.lock(key_of(sequence), &USE, wait).await?;
                self.coordinator.await_committed_changes().await
            })
            .await?;
        }
        Ok(())
    }

    /// Whether the use of a sequence needs a lock that the session does not hold.
    pub(crate) fn lacks_sequence_lock(&self, sequence: Oid) -> bool {
        self.coordinator.cache.peek().sequence_lockers(sequence).next().is_some()
            && !self.holds(key_of(sequence), USE.mode)
    }

    /// Keeps all others from a sequence that the transaction is about to change. Returns false if
    /// it has done so before. `announce` lists the sequence as locked in the catalog.
    pub async fn lock_sequence(
        &self,
        announce: impl Future<Output = Result<common::ids::CatalogVersion, Report>>,
        sequence: Oid,
        wait: LockWait,
    ) -> Result<bool, Report> {
        if self.holds(key_of(sequence), CHANGE.mode) {
            return Ok(false);
        }
        let coordinator = &self.coordinator;
        let version = announce.await?;
        let others =
            coordinator.ask_others(|other| async move { other.sessions_at(version).await });
        futures::future::join(others, coordinator.lock_for_sequence_users()).await;
        self.lock(key_of(sequence), &CHANGE, wait).await?;
        coordinator.await_committed_changes().await.map(|()| true)
    }

    /// Takes the locks of the announced sequences that the transaction has used.
    async fn lock_used_sequences(&self) {
        let _locking = self.sequences.locking.lock().await;
        let (state, activity) =
            (self.coordinator.cache.current(), self.connected.activity.lock().clone());
        let is_awaited = |(sequence, statement): &(&Oid, &Option<i64>)| {
            let is_running =
                activity.state == ActivityState::Active && activity.query_micros == **statement;
            state.sequence_lockers(**sequence).any(|it| it == AwaitedUsers::All || !is_running)
        };
        let awaited: Vec<Oid> =
            self.sequences.used.lock().iter().filter(is_awaited).map(|(oid, _)| *oid).collect();
        let wait = LockWait { session: self.session, ..LockWait::NO };
        for sequence in awaited {
            if let Err(error) = self.lock(key_of(sequence), &USE, wait).await {
                tracing::debug!(%error, "a change of a sequence does not wait for one of its users");
            }
        }
    }
}

impl Coordinator {
    /// Takes the locks for its sessions that have used a sequence before it was announced.
    pub(crate) async fn lock_for_sequence_users(&self) {
        let users = &self.advisory_sessions.sequence_users;
        let users: Vec<_> = users.0.lock().values().filter_map(Weak::upgrade).collect();
        futures::future::join_all(users.iter().map(|user| user.lock_used_sequences())).await;
    }
}
