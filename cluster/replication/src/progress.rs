//! Progress messages, which a leader sends its followers several times a second, outside of the
//! log, so that an idle group writes nothing.
//!
//! It holds for a follower once that has applied the log as far as the leader had when it spoke.
//! The *closed timestamp* then lets it serve reads by itself: every commit at or below it is in the
//! log, decided, and every later leader commits above it.

use std::collections::HashMap;

use common::ids::{GroupId, LogPosition, Timestamp};
use rpc::host_api::Closed;
use serde::{Deserialize, Serialize};
use storage::{Engine, UndecidedPrepares};
use tokio::time::Instant;

/// One announcement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    index: u64,
    closed: Timestamp,
    oldest_snapshot: Timestamp,
    /// From where index feeds and the change stream need the engine's log. It is never beyond the
    /// log's end, where one of them may begin before the next announcement.
    log_held: LogPosition,
    /// Only now and then: it has an entry for each group of the cluster.
    decided_up_to: Option<HashMap<GroupId, Timestamp>>,
    /// It comes with `decided_up_to`. Since protocol 17.
    #[serde(default)]
    undecided: UndecidedPrepares,
}

impl Progress {
    /// What the engine of a leader says, which has applied the entry `index` after `closed` was
    /// settled.
    pub(crate) fn of(engine: &Engine, index: u64, closed: Timestamp, with_decisions: bool) -> Self {
        let decided_up_to = with_decisions.then(|| engine.decided_up_to());
        Self {
            index,
            closed,
            oldest_snapshot: engine.oldest_snapshot(),
            log_held: engine.log_end().min(engine.log_held()),
            decided_up_to,
            undecided: if with_decisions { engine.undecided() } else { HashMap::new() },
        }
    }
}

/// The announcements at one replica.
#[derive(Debug, Default)]
pub(crate) struct Announced {
    /// One that the replica has not reached yet, and when it came. A later one does not replace it,
    /// or a lagging replica would never reach any.
    pending: Option<(Progress, Instant)>,
    closed: Option<(Timestamp, Instant)>,
}

impl Announced {
    /// Takes an announcement. `engine` is given unless the replica leads: a leader sets its own
    /// horizons.
    pub(crate) fn add(&mut self, progress: Progress, applied: u64, engine: Option<&Engine>) {
        self.advance(applied, engine);
        self.pending.get_or_insert((progress, Instant::now()));
        self.advance(applied, engine);
    }

    /// Notes how far the replica has applied the log.
    pub(crate) fn advance(&mut self, applied: u64, engine: Option<&Engine>) {
        let Some((progress, came)) =
            self.pending.take_if(|(progress, _)| progress.index <= applied)
        else {
            return;
        };
        // Also while an undecided transaction keeps the closed timestamp where it is.
        if let Some(engine) = engine.filter(|engine| engine.log_held() != progress.log_held) {
            engine.hold_log(progress.log_held);
        }
        if let Some((engine, decided)) = engine.zip(progress.decided_up_to) {
            engine.set_decided_up_to(decided);
            engine.set_undecided(progress.undecided);
        }
        if self.closed.is_some_and(|(closed, _)| closed >= progress.closed) {
            return;
        }
        self.closed = Some((progress.closed, came));
        if let Some(engine) = engine {
            engine.set_oldest_snapshot(progress.oldest_snapshot);
        }
    }

    /// The snapshots that the replica can serve.
    pub(crate) fn closed(&self, engine: &Engine) -> Option<Closed> {
        let age_ms = |came: Instant| u64::try_from(came.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.closed.map(|(newest, came)| Closed {
            oldest: engine.oldest_snapshot(),
            newest,
            age_ms: age_ms(came),
        })
    }
}
