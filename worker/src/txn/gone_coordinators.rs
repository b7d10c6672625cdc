//! Sessions whose coordinator has gone: what they hold here is free within seconds.
//!
//! A coordinator says every second that its transactions and sessions live. One that is silent may
//! only pause and go on later, so that nothing is taken from it for a long while
//! ([`crate::txn::participants::IDLE_LIMIT`]), unless it is certain that nobody speaks for the
//! session any more: each coordinator that this group knows of either says that the session is
//! none of its own, or there is nobody left where it listened.
//!
//! A replicated group promises that others go on within a second when a node fails. So it does not
//! wait that long with a transaction whose locks another one waits for: unless a coordinator claims
//! its session at once, an open one is aborted, and a prepared one is resolved.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::TransactionId;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;

use crate::core::Core;
use crate::txn::participants::Phase;

/// How long one may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
/// A transaction that others have waited for, and that has been silent, for this long is asked
/// about.
const BLOCKING_SILENCE: Duration = Duration::from_millis(200);
/// How long its coordinator may take to claim it, beside the round trips of a new connection.
const CLAIM_WAIT: Duration = Duration::from_millis(400);
const CLAIM_ROUND_TRIPS: u32 = 4;

impl Core {
    /// Ends the transactions that keep others waiting, and whose sessions no coordinator claims.
    /// `claimed` says when others were last claimed, so that they are not asked about at once
    /// again. A claim is no sign of life: the session may have ended the transaction long ago.
    pub(crate) async fn release_unclaimed(
        self: &Arc<Self>,
        claimed: &mut HashMap<TransactionId, Duration>,
    ) {
        let now = self.clock.monotonic();
        claimed.retain(|_, at| now.saturating_sub(*at) < BLOCKING_SILENCE);
        let blockers = self
            .lock_waits()
            .into_iter()
            .filter(|wait| Duration::from_millis(wait.waited_ms) >= BLOCKING_SILENCE / 2);
        let blockers: HashSet<_> =
            blockers.flat_map(|wait| wait.blockers).filter_map(|owner| owner.transaction).collect();
        let mut silent: Vec<_> =
            blockers.into_iter().filter_map(|id| self.participants.get(id)).collect();
        silent.retain(|participant| {
            now.saturating_sub(participant.heard()) >= BLOCKING_SILENCE
                && !claimed.contains_key(&participant.id)
        });
        if silent.is_empty() {
            return;
        }
        let unclaimed =
            self.unclaimed(silent.iter().map(|participant| participant.session()).collect()).await;
        for participant in silent {
            let core = Arc::clone(self);
            match participant.phase() {
                _ if participant.heard() > now || !unclaimed.contains(&participant.session()) => {
                    _ = claimed.insert(participant.id, self.clock.monotonic())
                }
                Phase::Open if participant.session() != 0 => {
                    tracing::info!(
                        id = %participant.id,
                        "a transaction is aborted: it blocks others, and its coordinator does \
                         not answer"
                    );
                    common::tasks::spawn("abort", async move {
                        core.abort_unless_prepared(&participant).await
                    });
                }
                Phase::Prepared(_) if participant.asking.try_lock().is_ok() => {
                    common::tasks::spawn(
                        "learn_outcome",
                        async move { core.ask(&participant).await },
                    );
                }
                _ => {}
            }
        }
    }

    /// Of these sessions, those that no coordinator claims in time; none if a coordinator has no
    /// address.
    async fn unclaimed(&self, mut sessions: HashSet<i32>) -> HashSet<i32> {
        let (clients, are_all) = self.coordinator_clients();
        if clients.is_empty() || !are_all {
            return HashSet::new();
        }
        let answers: FuturesUnordered<_> = clients.iter().map(|client| client.sessions()).collect();
        let wait = CLAIM_WAIT + CLAIM_ROUND_TRIPS * self.pipeline.round_trip();
        let mut answers = std::pin::pin!(answers.take_until(tokio::time::sleep(wait)));
        while !sessions.is_empty()
            && let Some(answer) = answers.next().await
        {
            answer.iter().flatten().for_each(|session| _ = sessions.remove(&session.pid));
        }
        sessions
    }

    /// Of these sessions, those that no coordinator has any more; none as long as one coordinator
    /// cannot be asked.
    pub(crate) async fn gone_sessions(&self, mut doubtful: HashSet<i32>) -> HashSet<i32> {
        if doubtful.is_empty() {
            return doubtful;
        }
        let (clients, are_all) = self.coordinator_clients();
        if clients.is_empty() || !are_all {
            return HashSet::new();
        }
        let asked = clients.iter().map(|client| async move {
            match tokio::time::timeout(ANSWER_WAIT, client.sessions()).await {
                Ok(Ok(sessions)) => Some(sessions),
                _ => client.is_gone().await.then(Vec::new),
            }
        });
        for sessions in join_all(asked).await {
            let Some(sessions) = sessions else { return HashSet::new() };
            sessions.iter().for_each(|session| _ = doubtful.remove(&session.pid));
        }
        doubtful
    }
}
