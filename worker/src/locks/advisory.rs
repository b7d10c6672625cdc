//! Advisory locks: they belong to sessions, not to transactions; the coordinator counts how often
//! and for how long a session wants one.
//!
//! A session's locks go when its coordinator reports it without them or says that it has ended
//! ([`rpc::advisory_api`]), or when the coordinator has not spoken of the session for
//! [`SILENCE_MAX`]; a coordinator that cannot speak ends the session before that.
//!
//! The locks are in memory only. After a restart or a failover the worker grants none until it has
//! collected from the coordinators those that are held ([`super::advisory_clients`]).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rpc::advisory_api::{AdvisoryCall, AdvisoryReply, AdvisoryRequest};
use rpc::coordinator_api::{RemoteCoordinator, SessionLock};
use rpc::locks::{AdvisoryKey, LockMode, LockWait, ModeSet, WaitLimit};

use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::advisory_clients::AdvisoryClients;
use crate::locks::advisory_holders::{Collected, Locked, SILENCE_MAX};
use crate::locks::{Held, LockKey, Owner};

/// Between attempts to collect the locks of a coordinator.
const COLLECT_PAUSE: Duration = Duration::from_millis(200);

/// The locks of a coordinator's sessions; none if the coordinator is gone.
async fn locks_of(coordinator: &dyn RemoteCoordinator) -> Vec<SessionLock> {
    loop {
        match coordinator.advisory_locks().await {
            Ok(locks) => return locks,
            Err(_) if coordinator.is_gone().await => return Vec::new(),
            Err(_) => tokio::time::sleep(COLLECT_PAUSE).await,
        }
    }
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::advisory`].
    pub(crate) async fn serve_advisory(
        self: &Arc<Self>,
        request: AdvisoryRequest,
    ) -> Result<AdvisoryReply> {
        let AdvisoryRequest { coordinator, address, serial, call } = request;
        self.note_advisory_client(coordinator, address).await?;
        match call {
            AdvisoryCall::Lock { key, mode, wait } => {
                self.recover_advisory_locks(&[]).await;
                let is_granted = self.advisory_lock(key, mode, wait, serial).await?;
                Ok(if is_granted { AdvisoryReply::Done } else { AdvisoryReply::Taken })
            }
            AdvisoryCall::Unlock { session, key, keep } => {
                self.recover_advisory_locks(&[session]).await;
                self.advisory_unlock(session, key, keep, serial);
                Ok(AdvisoryReply::Done)
            }
            AdvisoryCall::Report { sessions, mut held, requested } => {
                self.recover_advisory_locks(&sessions).await;
                self.advisory.keep(&sessions, self.clock.monotonic());
                self.release_unreported(&sessions, &held, &requested, serial);
                held.retain(|lock| !self.holds_advisory(lock.session, lock.key, lock.mode));
                Ok(AdvisoryReply::Missing(held))
            }
        }
    }

    /// Releases what the sessions have here beyond their report.
    fn release_unreported(
        &self,
        sessions: &[i32],
        held: &[SessionLock],
        requested: &[(i32, AdvisoryKey)],
        serial: u64,
    ) {
        // Any mode that is still wanted, and a request without an answer, keep a lock as it is.
        let wanted: HashMap<_, _> = held
            .iter()
            .map(|lock| ((lock.session, lock.key), lock.mode))
            .chain(requested.iter().map(|request| (*request, LockMode::Exclusive)))
            .collect();
        for &session in sessions {
            let keys: Vec<AdvisoryKey> = match self.advisory.sessions.lock().get(&session) {
                Some(locked) => locked.keys.keys().copied().collect(),
                None => continue,
            };
            let kept = keys.into_iter().map(|key| (key, wanted.get(&(session, key)).copied()));
            let reduced = kept.filter(|(_, keep)| *keep != Some(LockMode::Exclusive));
            self.reduce_advisory(session, reduced.collect(), serial);
        }
    }

    fn holds_advisory(&self, session: i32, key: AdvisoryKey, mode: LockMode) -> bool {
        Held::new(&self.locks, Owner::Session(session)).holds(&LockKey::Advisory(key), mode)
    }

    /// Waits until the locks that sessions held before this worker started are theirs again. Every
    /// call about advisory locks begins with it. One that grants nothing names the `sessions` that
    /// it is about, all of one coordinator, and waits only for the locks of that coordinator.
    pub(crate) async fn recover_advisory_locks(self: &Arc<Self>, sessions: &[i32]) {
        self.advisory.collecting.call_once(|| {
            _ = common::tasks::spawn("advisory_locks", Arc::clone(self).collect_advisory_locks())
        });
        let is_enough = |collected: &Collected| {
            collected.is_complete
                || sessions.iter().any(|session| collected.sessions.contains(session))
        };
        // The sender is `self`: it cannot be gone.
        _ = self.advisory.collected.subscribe().wait_for(is_enough).await;
    }

    /// A coordinator that does not answer within [`SILENCE_MAX`] has ended its holders by then.
    async fn collect_advisory_locks(self: Arc<Self>) {
        let (coordinators, _) = self.coordinator_clients();
        _ = tokio::time::timeout(
            SILENCE_MAX,
            join_all(
                coordinators.iter().map(|coordinator| self.collect_from(coordinator.as_ref())),
            ),
        )
        .await;
        self.advisory
            .collected
            .send_replace(Collected { is_complete: true, sessions: HashSet::new() });
    }

    async fn collect_from(self: &Arc<Self>, coordinator: &dyn RemoteCoordinator) {
        let mut sessions = Vec::new();
        for SessionLock { session, key, mode, serial } in locks_of(coordinator).await {
            let wait = LockWait { session, ..LockWait::FOREVER }.with_limit(WaitLimit::No);
            if !matches!(self.advisory_lock(key, mode, wait, serial).await, Ok(true)) {
                tracing::error!(session, ?key, "two sessions claim an advisory lock");
            }
            sessions.push(session);
        }
        self.advisory.collected.send_modify(|collected| collected.sessions.extend(sessions));
    }

    /// See [`AdvisoryCall::Lock`]. Answers whether the session has the lock.
    pub(crate) async fn advisory_lock(
        self: &Arc<Self>,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
        serial: u64,
    ) -> Result<bool> {
        let (session, owner) = (wait.session, Owner::Session(wait.session));
        let note = |held: Held| {
            let (now, mut all) = (self.clock.monotonic(), self.advisory.sessions.lock());
            let locked = all.entry(session).or_insert_with(|| Locked {
                held: Held::new(&self.locks, owner),
                keys: HashMap::new(),
                heard: now,
            });
            locked.held.absorb(held);
            let latest = locked.keys.entry(key).or_default();
            *latest = serial.max(*latest);
            locked.heard = now;
        };
        // From here on, no earlier request releases what this one is granted.
        note(Held::new(&self.locks, owner));
        let mut held = Held::new(&self.locks, owner);
        let Err(error) = held.take(LockKey::Advisory(key), mode, wait).await else {
            note(held);
            return Ok(true);
        };
        if !self.holds_advisory(session, key, LockMode::Share) {
            self.advisory_unlock(session, key, None, serial);
        }
        match error {
            WorkerError::LockNotAvailable(_) if wait.limit == WaitLimit::No => Ok(false),
            error => Err(error),
        }
    }

    /// See [`AdvisoryCall::Unlock`]. It does nothing to a lock of a later request than `serial`.
    pub(crate) fn advisory_unlock(
        &self,
        session: i32,
        key: AdvisoryKey,
        keep: Option<LockMode>,
        serial: u64,
    ) {
        self.reduce_advisory(session, vec![(key, keep)], serial);
    }

    /// The same for many keys, each with the mode that stays. A report may release a whole
    /// transaction's locks, and all sessions of its coordinator depend on its answer.
    fn reduce_advisory(
        &self,
        session: i32,
        mut keys: Vec<(AdvisoryKey, Option<LockMode>)>,
        serial: u64,
    ) {
        let mut all = self.advisory.sessions.lock();
        let Some(locked) = all.get_mut(&session) else { return };
        keys.retain(|(key, _)| locked.keys.get(key).is_some_and(|latest| *latest <= serial));
        if keys.is_empty() {
            return;
        }
        let gone = keys.iter().filter(|(_, keep)| keep.is_none()).map(|(key, _)| *key);
        for key in gone.clone() {
            locked.keys.remove(&key);
        }
        locked.held.forget(gone.map(LockKey::Advisory));
        if locked.keys.is_empty() {
            all.remove(&session);
        }
        // Under the same guard, so that no later request comes between the check and this.
        for (key, keep) in keys {
            let keep = keep.map_or(ModeSet::EMPTY, |mode| ModeSet::of(&[mode]));
            self.locks.reduce(&LockKey::Advisory(key), Owner::Session(session), keep);
        }
    }
}

impl Core {
    /// Makes sure that the next keeper will ask this coordinator for its locks.
    async fn note_advisory_client(&self, name: String, address: String) -> Result<()> {
        let clients = &self.advisory_clients;
        if address.is_empty() || clients.hear(&name, &address, self.clock.monotonic()) {
            return Ok(());
        }
        let _storing = clients.storing.lock().await;
        if !clients.hear(&name, &address, self.clock.monotonic()) {
            let mut addresses = clients.addresses();
            addresses.insert(name.clone(), address.clone());
            self.store_advisory_clients(&addresses).await?;
            clients.add(name, address, self.clock.monotonic());
        }
        Ok(())
    }

    /// Removes the coordinators that the catalog has forgotten, once their leases have run out.
    pub(crate) async fn forget_advisory_clients(&self) -> Result<()> {
        let clients = &self.advisory_clients;
        let Ok(_storing) = clients.storing.try_lock() else { return Ok(()) };
        let (state, now) = (self.cache.current(), self.clock.monotonic());
        let gone =
            clients.remove_silent(now, |name| state.coordinators().any(|it| it.name == name));
        if gone == 0 { Ok(()) } else { self.store_advisory_clients(&clients.addresses()).await }
    }

    async fn store_advisory_clients(&self, addresses: &BTreeMap<String, String>) -> Result<()> {
        self.pipeline.submit(Job::plain(AdvisoryClients::frame(addresses)?)).await?;
        Ok(())
    }

    /// The coordinators whose sessions may hold something here, as far as they can be called, and
    /// whether all can.
    pub(crate) fn coordinator_clients(&self) -> (Vec<Arc<dyn RemoteCoordinator>>, bool) {
        let (state, mut addresses) = (self.cache.current(), self.advisory_clients.addresses());
        addresses.extend(state.coordinators().map(|it| (it.name.clone(), it.address.clone())));
        let named = addresses.iter().map(|(name, address)| (name.as_str(), address.as_str()));
        let clients = self.coordinators.clients(named);
        let are_all = clients.len() == addresses.len();
        (clients, are_all)
    }
}
