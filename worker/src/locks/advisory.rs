//! Advisory locks: they belong to sessions, not to transactions; the coordinator counts how often
//! and for how long a session wants one.
//!
//! A session's locks go when its coordinator says that it has ended, or when the coordinator has
//! not spoken of the session for [`SILENCE_MAX`]; a coordinator that cannot speak ends the session
//! before that.
//!
//! The locks are in memory only. After a restart or a failover the worker grants none until it has
//! collected from the coordinators those that are held.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rpc::coordinator_api::RemoteCoordinator;
use rpc::coordinator_api::SessionLock;
use rpc::locks::{AdvisoryKey, LockMode, LockWait, ModeSet, WaitLimit};

use crate::core::Core;
use crate::error::{Result, WorkerError};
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
        let state = self.cache.current();
        let coordinators = self.coordinators.clients(
            state.coordinators().map(|known| (known.name.as_str(), known.address.as_str())),
        );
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
        for SessionLock { session, key, mode } in locks_of(coordinator).await {
            let wait = LockWait { session, ..LockWait::FOREVER }.with_limit(WaitLimit::No);
            if !matches!(self.advisory_lock(key, mode, wait).await, Ok(true)) {
                tracing::error!(session, ?key, "two sessions claim an advisory lock");
            }
            sessions.push(session);
        }
        self.advisory.collected.send_modify(|collected| collected.sessions.extend(sessions));
    }

    /// See [`rpc::worker_api::WorkerApi::advisory_lock`].
    pub(crate) async fn advisory_lock(
        self: &Arc<Self>,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Result<bool> {
        let owner = Owner::Session(wait.session);
        let mut held = Held::new(&self.locks, owner);
        match held.take(LockKey::Advisory(key), mode, wait).await {
            Ok(()) => {}
            Err(WorkerError::LockNotAvailable(_)) if wait.limit == WaitLimit::No => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        let now = self.clock.monotonic();
        let mut all = self.advisory.sessions.lock();
        let locked = all.entry(wait.session).or_insert_with(|| Locked {
            held: Held::new(&self.locks, owner),
            keys: HashSet::new(),
            heard: now,
        });
        locked.held.absorb(held);
        locked.keys.insert(key);
        locked.heard = now;
        Ok(true)
    }

    /// See [`rpc::worker_api::WorkerApi::advisory_unlock`].
    pub(crate) fn advisory_unlock(&self, session: i32, key: AdvisoryKey, keep: Option<LockMode>) {
        let mut all = self.advisory.sessions.lock();
        if let Some(locked) = all.get_mut(&session) {
            if keep.is_none() {
                locked.keys.remove(&key);
                locked.held.forget(&LockKey::Advisory(key));
            }
            if locked.keys.is_empty() {
                all.remove(&session);
            }
        }
        drop(all);
        let keep = keep.map_or(ModeSet::EMPTY, |mode| ModeSet::of(&[mode]));
        self.locks.reduce(&LockKey::Advisory(key), Owner::Session(session), keep);
    }
}
