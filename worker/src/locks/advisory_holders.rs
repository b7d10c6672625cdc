//! The sessions that hold advisory locks at this worker, and when each was last heard of.
//! [`super::advisory`] serves their requests.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::{Mutex, Once};
use rpc::locks::AdvisoryKey;
use tokio::sync::watch;

use crate::locks::Held;
use crate::txn::participants::DOUBTFUL;

/// A session whose coordinator is silent for this long has no locks any more.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Locked {
    pub(super) held: Held,
    /// The keys that it holds or waits for, each with the number of its latest request.
    pub(super) keys: HashMap<AdvisoryKey, u64>,
    pub(super) heard: Duration,
}

/// The sessions that hold advisory locks here.
#[derive(Debug, Default)]
pub(crate) struct Advisory {
    pub(super) sessions: Mutex<HashMap<i32, Locked>>,
    /// Starts the task that collects the locks from before the start.
    pub(super) collecting: Once,
    pub(super) collected: watch::Sender<Collected>,
}

/// How far the locks from before the start are held again.
#[derive(Debug, Default)]
pub(super) struct Collected {
    pub(super) is_complete: bool,
    /// Until then: the holders whose coordinators have answered.
    pub(super) sessions: HashSet<i32>,
}

impl Advisory {
    /// All keys that are locked.
    pub(crate) fn keys(&self) -> HashSet<AdvisoryKey> {
        self.sessions.lock().values().flat_map(|locked| locked.keys.keys().copied()).collect()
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
        all.iter()
            .filter(|(_, locked)| now.saturating_sub(locked.heard) > limit)
            .map(|(session, _)| *session)
            .collect()
    }

    /// Lets go of what sessions have that nobody speaks of, or that are `gone`.
    pub(crate) fn forget_silent(&self, now: Duration, gone: &HashSet<i32>) {
        let is_silent = |session: &i32, locked: &Locked| {
            let silence = now.saturating_sub(locked.heard);
            silence > SILENCE_MAX || (silence > DOUBTFUL && gone.contains(session))
        };
        let silent: Vec<Locked> = self
            .sessions
            .lock()
            .extract_if(|session, locked| is_silent(session, locked))
            .map(|(_, locked)| locked)
            .collect();
        if !silent.is_empty() {
            tracing::info!(
                sessions = silent.len(),
                "advisory locks go: the coordinator of their sessions is silent"
            );
        }
    }
}
