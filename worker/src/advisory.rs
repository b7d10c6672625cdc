//! Advisory locks: they belong to sessions, not to transactions; the coordinator counts how often and for how long a session wants one.
//!
//! A session's locks go when its coordinator says that it has ended, or when the coordinator has not spoken of the session for
//! [`SILENCE_MAX`]; a coordinator that cannot speak ends the session before that.
//!
//! The locks are in memory only. After a restart the worker grants none until it has collected from the coordinators those that are held.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use rpc::coordinator_api::{CoordinatorApi, SessionLock};
use rpc::grpc::CoordinatorClient;
use rpc::locks::{AdvisoryKey, LockMode, LockWait, ModeSet, WaitLimit};
use tokio::sync::OnceCell;

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::gone_coordinators::DOUBTFUL;
use crate::locks::{Held, LockKey, Owner};

/// A session whose coordinator is silent for this long has no locks any more.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Between attempts to collect the locks of a coordinator.
const COLLECT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
struct Locked {
    held: Held,
    keys: HashSet<AdvisoryKey>,
    heard: Duration,
}

/// The sessions that hold advisory locks here.
#[derive(Debug, Default)]
pub(crate) struct Advisory {
    sessions: Mutex<HashMap<i32, Locked>>,
    /// Set once the locks from before the start are held again.
    recovered: OnceCell<()>,
    /// When the wait for coordinators that do not answer ends.
    collect_until: OnceLock<tokio::time::Instant>,
}

impl Advisory {
    /// All keys that are locked.
    pub(crate) fn keys(&self) -> HashSet<AdvisoryKey> {
        self.sessions.lock().values().flat_map(|locked| locked.keys.iter().copied()).collect()
    }

    /// Notes that sessions live.
    pub(crate) fn keep(&self, sessions: &[i32], now: Duration) {
        let mut all = self.sessions.lock();
        for session in sessions {
            if let Some(locked) = all.get_mut(session) {
                locked.heard = now;
            }
        }
    }

    /// Lets go of all that a session has.
    pub(crate) fn end(&self, session: i32) {
        let ended = self.sessions.lock().remove(&session);
        drop(ended);
    }

    /// The sessions that were not spoken of for so long.
    pub(crate) fn silent(&self, now: Duration, limit: Duration) -> Vec<i32> {
        let all = self.sessions.lock();
        all.iter().filter(|(_, locked)| now.saturating_sub(locked.heard) > limit).map(|(session, _)| *session).collect()
    }

    /// Lets go of what sessions have that nobody speaks of, or that are `gone`.
    pub(crate) fn forget_silent(&self, now: Duration, gone: &HashSet<i32>) {
        let is_silent = |session: &i32, locked: &Locked| {
            let silence = now.saturating_sub(locked.heard);
            silence > SILENCE_MAX || (silence > DOUBTFUL && gone.contains(session))
        };
        let silent: Vec<Locked> =
            self.sessions.lock().extract_if(|session, locked| is_silent(session, locked)).map(|(_, locked)| locked).collect();
        if !silent.is_empty() {
            tracing::info!(sessions = silent.len(), "advisory locks go: the coordinator of their sessions is silent");
        }
    }
}

/// The locks of a coordinator's sessions; none if the coordinator is gone.
async fn locks_of(coordinator: &CoordinatorClient) -> Vec<SessionLock> {
    loop {
        match coordinator.advisory_locks().await {
            Ok(locks) => return locks,
            Err(_) if coordinator.is_gone().await => return Vec::new(),
            Err(_) => tokio::time::sleep(COLLECT_PAUSE).await,
        }
    }
}

impl Core {
    /// Waits until the locks that sessions held before this worker started are theirs again. Every call about advisory locks begins with it.
    /// A coordinator that does not answer within [`SILENCE_MAX`] has ended its holders by then.
    pub(crate) async fn recover_advisory_locks(self: &Arc<Self>) {
        let recover = || async {
            let deadline = *self.advisory.collect_until.get_or_init(|| tokio::time::Instant::now() + SILENCE_MAX);
            let state = self.cache.current();
            let coordinators = self.coordinators.clients(state.coordinators().map(|known| (known.name.as_str(), known.address.as_str())));
            let answers = join_all(coordinators.iter().map(|coordinator| tokio::time::timeout_at(deadline, locks_of(coordinator)))).await;
            for SessionLock { session, key, mode } in answers.into_iter().flatten().flatten() {
                let wait = LockWait { session, ..LockWait::FOREVER }.with_limit(WaitLimit::No);
                if !matches!(self.advisory_lock(key, mode, wait).await, Ok(true)) {
                    tracing::error!(session, ?key, "two sessions claim an advisory lock");
                }
            }
        };
        self.advisory.recovered.get_or_init(recover).await;
    }

    /// See [`rpc::worker_api::WorkerApi::advisory_lock`].
    pub(crate) async fn advisory_lock(self: &Arc<Self>, key: AdvisoryKey, mode: LockMode, wait: LockWait) -> Result<bool> {
        let owner = Owner::Session(wait.session);
        let mut held = Held::new(&self.locks, owner);
        match held.take(LockKey::Advisory(key), mode, wait).await {
            Ok(()) => {}
            Err(WorkerError::LockNotAvailable(_)) if wait.limit == WaitLimit::No => return Ok(false),
            Err(error) => return Err(error),
        }
        let now = self.clock.monotonic();
        let mut all = self.advisory.sessions.lock();
        let locked =
            all.entry(wait.session).or_insert_with(|| Locked { held: Held::new(&self.locks, owner), keys: HashSet::new(), heard: now });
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
