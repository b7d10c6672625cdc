//! A session's advisory locks.
//!
//! The session counts: how often it has taken a key in a mode, for itself or until its transaction
//! ends. The first time goes to the worker that keeps the lock, the last time to let go goes there
//! too, and nothing in between.
//!
//! All advisory locks of a cluster are kept by the leader of the group with the lowest id, so that
//! no coordinator looks for one elsewhere and a new worker moves none. They go with the session;
//! when its coordinator dies, the worker forgets them after some seconds.
//!
//! No session goes on without a lock that it has taken. A new or restarted keeper collects the
//! locks from the coordinators ([`AdvisorySessions::collect`]), and a holder is ended when the
//! keeper has not confirmed it for [`LEASE`], which is before the keeper forgets it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use common::datum::Datum;
use common::error::Report;
use common::ids::GroupId;
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use rpc::beat::beat;
use rpc::coordinator_api::SessionLock;
use rpc::locks::{AdvisoryKey, LockMode, LockWait, WaitLimit};
use rpc::worker_api::WorkerApi;
use tokio_util::sync::CancellationToken;

use crate::coordinator::{ConnectedSession, Coordinator};
pub use crate::sequence_locks::locked_sequence;
use crate::sequence_locks::{SequenceUsers, SequenceUses};

/// How often the keeper of advisory locks hears of the sessions that have some.
const KEEP_SESSIONS: Duration = Duration::from_secs(1);
/// How long a session may hold locks that the keeper has not confirmed.
const LEASE: Duration = Duration::from_secs(8);

/// How often a key is taken, in the two modes.
#[derive(Clone, Copy, Default, Debug)]
struct Counts {
    shared: u32,
    exclusive: u32,
}

impl Counts {
    fn get(&self, mode: LockMode) -> u32 {
        if mode == LockMode::Exclusive { self.exclusive } else { self.shared }
    }

    fn of(&mut self, mode: LockMode) -> &mut u32 {
        if mode == LockMode::Exclusive { &mut self.exclusive } else { &mut self.shared }
    }
}

#[derive(Clone, Copy, Default, Debug)]
struct Taken {
    by_session: Counts,
    by_transaction: Counts,
}

impl Taken {
    /// The strongest mode that is still wanted.
    fn mode(&self) -> Option<LockMode> {
        if self.by_session.exclusive + self.by_transaction.exclusive > 0 {
            Some(LockMode::Exclusive)
        } else if self.by_session.shared + self.by_transaction.shared > 0 {
            Some(LockMode::Share)
        } else {
            None
        }
    }
}

/// What the open transaction has taken until its end, in order.
#[derive(Default)]
struct OfTransaction {
    taken: Vec<(AdvisoryKey, LockMode)>,
    /// For each savepoint, how many of them came before it.
    savepoints: Vec<usize>,
}

/// The sessions of a coordinator that have, or ask for, advisory locks.
#[derive(Default)]
pub struct AdvisorySessions {
    sessions: Mutex<HashMap<i32, Weak<SessionLocks>>>,
    /// How often a keeper has collected the locks.
    collections: AtomicU64,
    pub(crate) sequence_users: SequenceUsers,
}

impl AdvisorySessions {
    fn all(&self) -> Vec<Arc<SessionLocks>> {
        self.sessions.lock().values().filter_map(Weak::upgrade).collect()
    }

    /// See [`rpc::coordinator_api::CoordinatorApi::advisory_locks`].
    pub fn collect(&self) -> Vec<SessionLock> {
        self.collections.fetch_add(1, Ordering::SeqCst);
        let mut held = Vec::new();
        for locks in self.all().iter().filter(|locks| !locks.connected.connection.is_raised()) {
            let taken = locks.taken.lock();
            held.extend(taken.iter().filter_map(|(key, taken)| {
                Some(SessionLock { session: locks.session, key: *key, mode: taken.mode()? })
            }));
        }
        held
    }
}

/// The advisory locks of one session.
pub struct SessionLocks {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) this: Weak<Self>,
    pub(crate) session: i32,
    pub(crate) connected: Arc<ConnectedSession>,
    pub(crate) sequences: SequenceUses,
    /// When the keeper last knew of the locks, by the monotonic clock.
    confirmed: Mutex<Duration>,
    taken: Mutex<HashMap<AdvisoryKey, Taken>>,
    of_transaction: Mutex<OfTransaction>,
    warnings: Mutex<Vec<Report>>,
}

/// How long a lock is held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Session,
    Transaction,
    /// Until the transaction ends, or returns to an earlier savepoint.
    Savepoint,
}

/// What a function's name asks for.
pub(crate) struct Asked {
    pub(crate) waits: bool,
    pub(crate) scope: Scope,
    pub(crate) mode: LockMode,
}

impl Asked {
    fn of(name: &str) -> Self {
        Self {
            waits: !name.starts_with("pg_try_"),
            scope: if name.contains("_xact_") { Scope::Savepoint } else { Scope::Session },
            mode: if name.ends_with("_shared") { LockMode::Share } else { LockMode::Exclusive },
        }
    }
}

impl SessionLocks {
    /// None yet.
    pub fn new(coordinator: &Arc<Coordinator>, connected: &Arc<ConnectedSession>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            connected: Arc::clone(connected),
            sequences: SequenceUses::default(),
            confirmed: Mutex::default(),
            coordinator: Arc::clone(coordinator),
            session: connected.pid,
            taken: Mutex::default(),
            of_transaction: Mutex::default(),
            warnings: Mutex::default(),
        })
    }

    /// What the client is to be warned of.
    pub fn take_warnings(&self) -> Vec<Report> {
        std::mem::take(&mut *self.warnings.lock())
    }

    /// Answers one of the `pg_advisory_…` functions.
    pub async fn call(&self, name: &str, args: &[Datum], wait: LockWait) -> Result<Datum, Report> {
        if name == "pg_advisory_unlock_all" {
            self.let_go(|_, taken| taken.by_session = Counts::default()).await?;
            return Ok(Datum::Null);
        }
        let key = match args {
            [Datum::Int8(key)] => AdvisoryKey::One(self.connected.database_oid(), *key),
            [Datum::Int4(high), Datum::Int4(low)] => {
                AdvisoryKey::Two(self.connected.database_oid(), *high, *low)
            }
            _ => {
                return Err(Report::internal(format!(
                    "{name} has other arguments than its signature"
                )));
            }
        };
        let asked = Asked::of(name);
        if name.starts_with("pg_advisory_unlock") {
            return self.unlock(key, asked.mode).await.map(Datum::Bool);
        }
        let wait = if asked.waits { wait } else { wait.with_limit(WaitLimit::No) };
        let locked = self.lock(key, &asked, wait).await?;
        Ok(if asked.waits { Datum::Null } else { Datum::Bool(locked) })
    }

    pub(crate) fn holds(&self, key: AdvisoryKey, mode: LockMode) -> bool {
        let taken = self.taken.lock();
        taken.get(&key).is_some_and(|it| it.by_session.get(mode) + it.by_transaction.get(mode) > 0)
    }

    pub(crate) async fn lock(
        &self,
        key: AdvisoryKey,
        asked: &Asked,
        wait: LockWait,
    ) -> Result<bool, Report> {
        let is_held = self.holds(key, asked.mode);
        let all = &self.coordinator.advisory_sessions;
        let mut taken = loop {
            if is_held {
                break self.taken.lock();
            }
            let unsure = Unsure { locks: self, key, is_settled: false };
            all.sessions.lock().insert(self.session, Weak::clone(&self.this));
            let collections = all.collections.load(Ordering::SeqCst);
            let locked = keeper(&self.coordinator)?.advisory_lock(key, asked.mode, wait).await;
            unsure.settled();
            if !locked? {
                return Ok(false);
            }
            let taken = self.taken.lock();
            // Otherwise the grant may be one of a keeper that has restarted since, and has not seen
            // it.
            if collections == all.collections.load(Ordering::SeqCst) {
                break taken;
            }
        };
        if taken.is_empty() {
            *self.confirmed.lock() = self.coordinator.clock.monotonic();
        }
        let taken = taken.entry(key).or_default();
        let is_of_session = asked.scope == Scope::Session;
        let counts = if is_of_session { &mut taken.by_session } else { &mut taken.by_transaction };
        *counts.of(asked.mode) += 1;
        match asked.scope {
            Scope::Session => self.connected.effects.note(),
            Scope::Transaction => {}
            Scope::Savepoint => self.of_transaction.lock().taken.push((key, asked.mode)),
        }
        Ok(true)
    }

    async fn unlock(&self, key: AdvisoryKey, mode: LockMode) -> Result<bool, Report> {
        let change = {
            let mut all = self.taken.lock();
            let Some(taken) = all.get_mut(&key).filter(|taken| taken.by_session.get(mode) > 0)
            else {
                drop(all);
                let message = format!("you don't own a lock of type {}", mode.name());
                self.warnings.lock().push(Report::new(SqlState::WARNING, message));
                return Ok(false);
            };
            let before = taken.mode();
            *taken.by_session.of(mode) -= 1;
            self.connected.effects.note();
            let after = taken.mode();
            if after.is_none() {
                all.remove(&key);
            }
            (before != after).then_some(after)
        };
        if let Some(keep) = change {
            keeper(&self.coordinator)?.advisory_unlock(self.session, key, keep).await?;
        }
        Ok(true)
    }

    fn end_if_expired(&self, now: Duration) {
        let taken = self.taken.lock();
        if !taken.is_empty()
            && now.saturating_sub(*self.confirmed.lock()) > LEASE
            && !self.connected.connection.is_raised()
        {
            tracing::warn!(
                session = self.session,
                "ending a session: the worker that keeps its advisory locks does not confirm them"
            );
            self.connected.connection.raise();
        }
    }

    /// SAVEPOINT.
    pub fn set_savepoint(&self) {
        let mut transaction = self.of_transaction.lock();
        let taken = transaction.taken.len();
        transaction.savepoints.push(taken);
    }

    /// RELEASE: the savepoint and later ones go.
    pub fn release(&self, position: usize) {
        self.of_transaction.lock().savepoints.truncate(position);
    }

    /// ROLLBACK TO: what the transaction has taken since goes.
    pub async fn roll_back_to(&self, position: usize) -> Result<(), Report> {
        let gone = {
            let mut transaction = self.of_transaction.lock();
            transaction.savepoints.truncate(position + 1);
            let Some(kept) = transaction.savepoints.last().copied() else { return Ok(()) };
            transaction.taken.split_off(kept)
        };
        for (key, mode) in gone {
            self.let_go(|of, taken| {
                if *of == key {
                    *taken.by_transaction.of(mode) -= 1;
                }
            })
            .await?;
        }
        Ok(())
    }

    /// The transaction has ended: what was taken until then goes.
    pub async fn end_transaction(&self) -> Result<(), Report> {
        self.sequences.end().await;
        *self.of_transaction.lock() = OfTransaction::default();
        self.let_go(|_, taken| taken.by_transaction = Counts::default()).await
    }

    async fn let_go(&self, change: impl Fn(&AdvisoryKey, &mut Taken)) -> Result<(), Report> {
        let mut changed = Vec::new();
        self.taken.lock().retain(|key, taken| {
            let before = taken.mode();
            change(key, taken);
            let after = taken.mode();
            if before != after {
                changed.push((*key, after));
            }
            after.is_some()
        });
        for (key, keep) in changed {
            keeper(&self.coordinator)?.advisory_unlock(self.session, key, keep).await?;
        }
        Ok(())
    }
}

/// A lock that is asked for: nobody knows who has it until the worker answers.
struct Unsure<'a> {
    locks: &'a SessionLocks,
    key: AdvisoryKey,
    is_settled: bool,
}

impl Unsure<'_> {
    fn settled(mut self) {
        self.is_settled = true;
    }
}

impl Drop for Unsure<'_> {
    fn drop(&mut self) {
        if self.is_settled {
            return;
        }
        let (coordinator, session, key) =
            (Arc::clone(&self.locks.coordinator), self.locks.session, self.key);
        let keep = self.locks.taken.lock().get(&key).and_then(Taken::mode);
        common::tasks::spawn("advisory_unlock", async move {
            if let Ok(leader) = keeper(&coordinator)
                && let Err(error) = leader.advisory_unlock(session, key, keep).await
            {
                tracing::debug!(
                    %error,
                    "an advisory lock may be held for nothing until its session ends"
                );
            }
        });
    }
}

impl Drop for SessionLocks {
    fn drop(&mut self) {
        self.coordinator.advisory_sessions.sequence_users.remove(self.session);
        if self.coordinator.advisory_sessions.sessions.lock().remove(&self.session).is_none() {
            return;
        }
        let (coordinator, session) = (Arc::clone(&self.coordinator), self.session);
        common::tasks::spawn("end_session", async move {
            if let Ok(leader) = keeper(&coordinator)
                && let Err(error) = leader.end_session(session).await
            {
                tracing::debug!(
                    %error,
                    "a session's advisory locks stay until the worker forgets it"
                );
            }
        });
    }
}

/// Reports to the keeper of advisory locks, until `stop`, which sessions live, and ends the holders
/// whose lease has run out.
pub async fn keep_sessions(coordinator: Arc<Coordinator>, stop: CancellationToken) {
    let renew = async {
        loop {
            beat(KEEP_SESSIONS).await;
            if let Err(error) = renew_leases(&coordinator).await {
                tracing::debug!(%error, "the keeper of advisory locks does not answer");
            }
        }
    };
    let expire = async {
        loop {
            beat(KEEP_SESSIONS * 2 / 5).await;
            let now = coordinator.clock.monotonic();
            coordinator.advisory_sessions.all().iter().for_each(|locks| locks.end_if_expired(now));
        }
    };
    stop.run_until_cancelled(futures::future::join(renew, expire)).await;
}

async fn renew_leases(coordinator: &Coordinator) -> Result<(), Report> {
    let sent = coordinator.clock.monotonic();
    let sessions: Vec<i32> =
        coordinator.advisory_sessions.sessions.lock().keys().copied().collect();
    if sessions.is_empty() {
        return Ok(());
    }
    keeper(coordinator)?.keep_sessions(sessions).await?;
    let now = coordinator.clock.monotonic();
    for locks in coordinator.advisory_sessions.all() {
        // An answer that comes after the lease confirms nothing: the keeper may have forgotten the
        // session meanwhile.
        locks.end_if_expired(now);
        let mut confirmed = locks.confirmed.lock();
        *confirmed = sent.max(*confirmed);
    }
    Ok(())
}

/// The worker that keeps the advisory locks.
pub(crate) fn keeper(coordinator: &Coordinator) -> Result<Arc<dyn WorkerApi>, Report> {
    coordinator.leader(keeper_id(coordinator)?)
}

/// The group that it leads.
pub fn keeper_id(coordinator: &Coordinator) -> Result<GroupId, Report> {
    let first = coordinator.state().groups().map(|group| group.id).min();
    first.ok_or_else(|| {
        Report::new(SqlState::CONNECTION_FAILURE, "there is no worker to keep the lock")
    })
}
