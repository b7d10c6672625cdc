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
//! No session goes on without a lock that it has taken, and none keeps one that it has let go. A
//! new or restarted keeper collects the locks from the coordinators
//! ([`AdvisorySessions::collect`]), and [`keep_sessions`] reports them to it each second. A holder
//! is ended when the keeper lacks one of its locks, or has not confirmed them for [`LEASE`], which
//! is before the keeper forgets them.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use common::datum::Datum;
use common::error::Report;
use common::ids::GroupId;
use common::simulation::{self, InjectedBug};
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rpc::advisory_api::{AdvisoryCall, AdvisoryReply, AdvisoryRequest};
use rpc::beat::beat;
use rpc::coordinator_api::SessionLock;
use rpc::locks::{AdvisoryKey, LockMode, LockWait, WaitLimit};
use rpc::worker_api::WorkerApi;
use tokio_util::sync::CancellationToken;

use crate::coordinator::{ConnectedSession, Coordinator};
pub use crate::sequence_locks::locked_sequence;
use crate::sequence_locks::{SequenceUsers, SequenceUses};

/// Between two reports.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// How long a session may hold locks that the keeper has not confirmed.
const LEASE: Duration = Duration::from_secs(8);
/// A grant that answers an older request is asked for again: its lease may have run out.
const REQUEST_AGE_MAX: Duration = Duration::from_secs(3);
/// How often a lock that was granted is asked for again.
const ATTEMPTS_MAX: u32 = 20;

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
    /// The number of the last request that was granted.
    serial: u64,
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

/// What a session has at the keeper, or may have.
#[derive(Default)]
struct Holdings {
    taken: HashMap<AdvisoryKey, Taken>,
    /// The keys of the requests that have no answer yet.
    requested: Vec<AdvisoryKey>,
    /// The number of the latest request.
    serial: u64,
    /// When the keeper last knew of `taken`, by the monotonic clock; `None` once one may be lost.
    confirmed: Option<Duration>,
}

impl Holdings {
    fn held(&self, session: i32) -> impl Iterator<Item = SessionLock> {
        self.taken.iter().filter_map(move |(key, taken)| {
            Some(SessionLock { session, key: *key, mode: taken.mode()?, serial: taken.serial })
        })
    }

    fn is_lost(&self) -> bool {
        !self.taken.is_empty() && self.confirmed.is_none()
    }
}

/// The sessions of a coordinator that have, or ask for, advisory locks.
#[derive(Default)]
pub struct AdvisorySessions {
    /// A session stays until the keeper has taken a report in which it had nothing.
    sessions: Mutex<BTreeMap<i32, Weak<SessionLocks>>>,
    /// How often a keeper has collected the locks.
    collections: AtomicU64,
    /// The number of the latest request.
    serial: AtomicU64,
    pub(crate) sequence_users: SequenceUsers,
}

impl AdvisorySessions {
    /// See [`rpc::coordinator_api::CoordinatorApi::advisory_locks`].
    pub fn collect(&self) -> Vec<SessionLock> {
        self.collections.fetch_add(1, Ordering::SeqCst);
        let mut held = Vec::new();
        for locks in self.intact() {
            held.extend(locks.holdings.lock().held(locks.session));
        }
        held
    }

    fn next_serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::SeqCst) + 1
    }

    fn enter(&self, locks: &SessionLocks) {
        self.sessions.lock().insert(locks.session, Weak::clone(&locks.this));
    }

    /// A session has ended. Returns whether the keeper may have something of it.
    fn leave(&self, session: i32) -> bool {
        self.sequence_users.remove(session);
        self.sessions.lock().remove(&session).is_some()
    }

    /// The sessions that have lost no lock. The others are ended.
    fn intact(&self) -> Vec<Arc<SessionLocks>> {
        let mut all: Vec<_> = self.sessions.lock().values().filter_map(Weak::upgrade).collect();
        all.retain(|locks| locks.require_held().is_ok());
        all
    }
}

/// The advisory locks of one session.
pub struct SessionLocks {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) this: Weak<Self>,
    pub(crate) session: i32,
    pub(crate) connected: Arc<ConnectedSession>,
    pub(crate) sequences: SequenceUses,
    holdings: Mutex<Holdings>,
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
            coordinator: Arc::clone(coordinator),
            session: connected.pid,
            holdings: Mutex::default(),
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
            self.let_go(|_, taken| taken.by_session = Counts::default()).await;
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

    /// Fails, and ends the session, if another one may have been granted one of its locks. A node
    /// that resumes after a pause gets here before its timers have run.
    pub fn require_held(&self) -> Result<(), Report> {
        let mut holdings = self.holdings.lock();
        if holdings.taken.is_empty() {
            return Ok(());
        }
        let now = self.coordinator.clock.monotonic();
        if holdings.confirmed.is_some_and(|at| now.saturating_sub(at) > LEASE) {
            self.lose(&mut holdings, "the worker that keeps them does not confirm them");
        }
        if holdings.is_lost() {
            let message = "terminating connection because its advisory locks were lost";
            return Err(Report::new(SqlState::ADMIN_SHUTDOWN, message));
        }
        Ok(())
    }

    fn lose(&self, holdings: &mut Holdings, cause: &str) {
        if holdings.confirmed.take().is_some() {
            tracing::warn!(session = self.session, cause, "ending a session with advisory locks");
            self.connected.connection.raise();
        }
    }

    pub(crate) fn holds(&self, key: AdvisoryKey, mode: LockMode) -> bool {
        let holdings = self.holdings.lock();
        let taken = holdings.taken.get(&key);
        taken.is_some_and(|it| it.by_session.get(mode) + it.by_transaction.get(mode) > 0)
    }

    pub(crate) async fn lock(
        &self,
        key: AdvisoryKey,
        asked: &Asked,
        wait: LockWait,
    ) -> Result<bool, Report> {
        self.require_held()?;
        if self.holds(key, asked.mode) {
            self.count(&mut self.holdings.lock(), key, asked);
            return Ok(true);
        }
        let mut request = Request::begin(self, key);
        let (all, clock) = (&self.coordinator.advisory_sessions, &self.coordinator.clock);
        for _ in 0..ATTEMPTS_MAX {
            let (collections, sent) = (all.collections.load(Ordering::SeqCst), clock.monotonic());
            let serial = self.next_serial(&mut self.holdings.lock());
            let call = AdvisoryCall::Lock { key, mode: asked.mode, wait };
            if ask_keeper(&self.coordinator, serial, call).await? == AdvisoryReply::Taken {
                request.is_answered = true;
                return Ok(false);
            }
            // The grant does not count if it is that of a keeper whose successor has not seen it,
            // or if this node has stood still since.
            let mut holdings = self.holdings.lock();
            if collections == all.collections.load(Ordering::SeqCst)
                && clock.monotonic().saturating_sub(sent) <= REQUEST_AGE_MAX
            {
                if holdings.taken.is_empty() {
                    holdings.confirmed = Some(sent);
                }
                holdings.taken.entry(key).or_default().serial = serial;
                self.count(&mut holdings, key, asked);
                drop(holdings);
                request.is_answered = true;
                // A new lock does not make up for one that was lost during the wait.
                return self.require_held().map(|()| true);
            }
        }
        let message = "the worker that keeps the advisory locks does not answer in time";
        Err(Report::new(SqlState::CONNECTION_FAILURE, message))
    }

    fn count(&self, holdings: &mut Holdings, key: AdvisoryKey, asked: &Asked) {
        let taken = holdings.taken.entry(key).or_default();
        let is_of_session = asked.scope == Scope::Session;
        let counts = if is_of_session { &mut taken.by_session } else { &mut taken.by_transaction };
        *counts.of(asked.mode) += 1;
        match asked.scope {
            Scope::Session => self.connected.effects.note(),
            Scope::Transaction => {}
            Scope::Savepoint => self.of_transaction.lock().taken.push((key, asked.mode)),
        }
    }

    fn next_serial(&self, holdings: &mut Holdings) -> u64 {
        holdings.serial = self.coordinator.advisory_sessions.next_serial();
        holdings.serial
    }

    async fn unlock(&self, key: AdvisoryKey, mode: LockMode) -> Result<bool, Report> {
        self.require_held()?;
        let release = {
            let mut holdings = self.holdings.lock();
            let Some(taken) = holdings.taken.get_mut(&key).filter(|it| it.by_session.get(mode) > 0)
            else {
                let message = format!("you don't own a lock of type {}", mode.name());
                self.warnings.lock().push(Report::new(SqlState::WARNING, message));
                return Ok(false);
            };
            let before = taken.mode();
            *taken.by_session.of(mode) -= 1;
            self.connected.effects.note();
            let after = taken.mode();
            if after.is_none() {
                holdings.taken.remove(&key);
            }
            if before == after { None } else { self.release_of(&mut holdings, key) }
        };
        send_releases(&self.coordinator, release.into_iter().collect()).await;
        Ok(true)
    }

    /// The numbered call that leaves the keeper what the session still has of a key. There is none
    /// while another request for the key is on its way, which it could undo.
    fn release_of(&self, holdings: &mut Holdings, key: AdvisoryKey) -> Option<(u64, AdvisoryCall)> {
        let keep = holdings.taken.get(&key).and_then(Taken::mode);
        let call = AdvisoryCall::Unlock { session: self.session, key, keep };
        (!holdings.requested.contains(&key)).then(|| (self.next_serial(holdings), call))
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
    pub async fn roll_back_to(&self, position: usize) {
        let gone = {
            let mut transaction = self.of_transaction.lock();
            transaction.savepoints.truncate(position + 1);
            let Some(kept) = transaction.savepoints.last().copied() else { return };
            transaction.taken.split_off(kept)
        };
        if gone.is_empty() {
            return;
        }
        let mut counts: HashMap<AdvisoryKey, Counts> = HashMap::new();
        gone.into_iter().for_each(|(key, mode)| *counts.entry(key).or_default().of(mode) += 1);
        self.let_go(|key, taken| {
            let gone = counts.get(key).copied().unwrap_or_default();
            taken.by_transaction.shared -= gone.shared;
            taken.by_transaction.exclusive -= gone.exclusive;
        })
        .await;
    }

    /// The transaction has ended: what was taken until then goes.
    pub async fn end_transaction(&self) {
        self.sequences.end().await;
        *self.of_transaction.lock() = OfTransaction::default();
        self.let_go(|_, taken| taken.by_transaction = Counts::default()).await;
    }

    async fn let_go(&self, change: impl Fn(&AdvisoryKey, &mut Taken)) {
        let releases: Vec<_> = {
            let (mut holdings, mut changed) = (self.holdings.lock(), Vec::new());
            holdings.taken.retain(|key, taken| {
                let before = taken.mode();
                change(key, taken);
                changed.extend((before != taken.mode()).then_some(*key));
                taken.mode().is_some()
            });
            changed.into_iter().filter_map(|key| self.release_of(&mut holdings, key)).collect()
        };
        if !releases.is_empty() {
            Box::pin(send_releases(&self.coordinator, releases)).await;
        }
    }
}

/// Releases locks at the keeper. If that fails or is cancelled, the next report does the rest.
async fn send_releases(coordinator: &Coordinator, releases: Vec<(u64, AdvisoryCall)>) {
    for (serial, call) in releases {
        if let Err(error) = ask_keeper(coordinator, serial, call).await {
            tracing::debug!(%error, "the release of an advisory lock is delayed");
            return;
        }
    }
}

/// A lock that is asked for: nobody knows who has it until the keeper answers.
struct Request<'a> {
    locks: &'a SessionLocks,
    key: AdvisoryKey,
    is_answered: bool,
}

impl<'a> Request<'a> {
    fn begin(locks: &'a SessionLocks, key: AdvisoryKey) -> Self {
        locks.holdings.lock().requested.push(key);
        locks.coordinator.advisory_sessions.enter(locks);
        Self { locks, key, is_answered: false }
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        let mut holdings = self.locks.holdings.lock();
        if let Some(at) = holdings.requested.iter().position(|key| *key == self.key) {
            holdings.requested.swap_remove(at);
        }
        if !self.is_answered
            && let Some(release) = self.locks.release_of(&mut holdings, self.key)
        {
            let coordinator = Arc::clone(&self.locks.coordinator);
            common::tasks::spawn("advisory_unlock", async move {
                send_releases(&coordinator, vec![release]).await
            });
        }
    }
}

impl Drop for SessionLocks {
    fn drop(&mut self) {
        if !self.coordinator.advisory_sessions.leave(self.session) {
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

/// Reports the locks to their keeper until `stop`, and ends the holders that have lost one.
pub fn keep_sessions(
    coordinator: Arc<Coordinator>,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let renew = async {
            loop {
                beat(REPORT_PAUSE).await;
                // An answer that comes after the lease would confirm nothing.
                let answer = tokio::time::timeout(LEASE, report(&coordinator)).await;
                if !matches!(answer, Ok(Ok(()))) {
                    tracing::debug!(?answer, "the keeper of advisory locks does not answer");
                }
            }
        };
        // A task of its own, so that a long report does not delay the end of a lease.
        let expiry =
            common::tasks::spawn("advisory_leases", expire(Arc::clone(&coordinator), stop.clone()));
        stop.run_until_cancelled(renew).await;
        _ = expiry.await;
    })
}

/// Ends the holders whose lease has run out, until `stop`.
async fn expire(coordinator: Arc<Coordinator>, stop: CancellationToken) {
    while stop.run_until_cancelled(beat(REPORT_PAUSE * 2 / 5)).await.is_some() {
        coordinator.advisory_sessions.intact();
    }
}

async fn report(coordinator: &Coordinator) -> Result<(), Report> {
    let all = &coordinator.advisory_sessions;
    // The number comes first, so that the report covers every request with a lower one.
    let (sent, serial) = (coordinator.clock.monotonic(), all.next_serial());
    let (mut sessions, mut held, mut requested) = (Vec::new(), Vec::new(), Vec::new());
    let mut idle = Vec::new();
    for locks in all.intact() {
        let holdings = locks.holdings.lock();
        sessions.push(locks.session);
        held.extend(holdings.held(locks.session));
        requested.extend(holdings.requested.iter().map(|key| (locks.session, *key)));
        if holdings.taken.is_empty() && holdings.requested.is_empty() {
            idle.push(locks.session);
        }
    }
    if sessions.is_empty() {
        return Ok(());
    }
    let call = AdvisoryCall::Report { sessions: sessions.clone(), held, requested };
    let missing = match ask_keeper(coordinator, serial, call).await? {
        AdvisoryReply::Missing(missing) => missing,
        AdvisoryReply::Done | AdvisoryReply::Taken => Vec::new(),
    };
    // Both lists are in the order of the sessions' numbers.
    for locks in all.intact().iter().filter(|it| sessions.binary_search(&it.session).is_ok()) {
        let mut holdings = locks.holdings.lock();
        // A lock that the session has released since the report is missing for that reason.
        let is_still_held = |lock: &SessionLock| {
            let taken = holdings.taken.get(&lock.key).filter(|_| lock.session == locks.session);
            taken.is_some_and(|it| it.serial == lock.serial && it.mode() == Some(lock.mode))
        };
        if missing.iter().any(is_still_held) {
            locks.lose(&mut holdings, "the worker that keeps them has released one");
        }
        holdings.confirmed = holdings.confirmed.map(|before| before.max(sent));
        let is_unchanged = holdings.serial < serial && holdings.requested.is_empty();
        if is_unchanged && idle.binary_search(&locks.session).is_ok() {
            all.sessions.lock().remove(&locks.session);
        }
    }
    Ok(())
}

/// The group whose leader keeps the advisory locks.
pub fn keeper_id(coordinator: &Coordinator) -> Result<GroupId, Report> {
    let first = coordinator.state().groups().map(|group| group.id).min();
    first.ok_or_else(|| {
        Report::new(SqlState::CONNECTION_FAILURE, "there is no worker to keep the lock")
    })
}

fn keeper(coordinator: &Coordinator) -> Result<Arc<dyn WorkerApi>, Report> {
    coordinator.leader(keeper_id(coordinator)?)
}

/// Makes a call with that number. During a rolling upgrade it goes without the number, and a report
/// only names its sessions.
async fn ask_keeper(
    coordinator: &Coordinator,
    serial: u64,
    call: AdvisoryCall,
) -> Result<AdvisoryReply, Report> {
    let keeper = keeper(coordinator)?;
    if coordinator.is_upgraded() && !simulation::has_bug(InjectedBug::AdvisoryLocksUnreported) {
        let (name, address) = (&coordinator.options.name, coordinator.options.address.clone());
        let request = AdvisoryRequest { coordinator: name.clone(), address, serial, call };
        return keeper.advisory(request).await;
    }
    match call {
        AdvisoryCall::Lock { key, mode, wait } => {
            if !keeper.advisory_lock(key, mode, wait).await? {
                return Ok(AdvisoryReply::Taken);
            }
        }
        AdvisoryCall::Unlock { session, key, keep } => {
            keeper.advisory_unlock(session, key, keep).await?
        }
        AdvisoryCall::Report { sessions, .. } => keeper.keep_sessions(sessions).await?,
    }
    Ok(AdvisoryReply::Done)
}
