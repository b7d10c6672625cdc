//! Runs a call against a group's leader, and decides whether to send it again.
//!
//! Invariant: the error of a call that has an effect says "not carried out" only if that is true of
//! every attempt.

use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::ids::GroupId;
use common::sqlstate::SqlState;
use tokio::time::Instant;

use super::leaders::{LEADER_WAIT, Leaders, Target};
use crate::error::{NOT_LEADER, REFUSED, RpcError, is_lost_answer};
use crate::worker_api::Answer;

/// While a call is unanswered, the replicas are asked this often whether another one leads.
const PATIENCE: Duration = Duration::from_millis(100);
/// But not within this time after a call that the leader has carried out: no election is so quick.
const CONFIRMED_FOR: Duration = Duration::from_millis(300);
/// How long the answer of a former leader is still waited for: it may be on its way.
const GRACE: Duration = Duration::from_millis(30);
/// Attempts of one call.
const ATTEMPTS_MAX: u32 = 32;
/// Before a replica that has just failed a call gets it again; this much longer with each attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// A call that fails within this time may have met a connection that the other end had closed
/// before, as it does after a pause of this process. A node that has fallen silent takes longer.
const CLOSED_WITHIN: Duration = Duration::from_secs(2);
/// How often such a call is sent again to a group that is not replicated.
const RECONNECTS_MAX: u32 = 2;

/// What a call does, and so whether it may be sent again after its answer was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    /// Nothing that its caller needs to know of.
    None,
    /// The same, however often it is carried out. A replica that loses the leadership may refuse
    /// such a call after it has carried it out.
    Idempotent,
    /// It may be sent again to another leader only.
    OncePerLeader,
    Once,
}

/// Why a call has failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The error of an attempt.
    Attempt(Report),
    /// No replica has led for [`LEADER_WAIT`].
    NoLeader(Report),
}

impl From<Failure> for Report {
    fn from(failure: Failure) -> Self {
        let (Failure::Attempt(error) | Failure::NoLeader(error)) = failure;
        error
    }
}

/// The failed attempts of one call.
#[derive(Default)]
struct History {
    count: u32,
    /// Whether one of them may have had an effect.
    is_in_doubt: bool,
    /// The replicas whose answer was lost, with the error.
    lost: Vec<(Arc<Target>, Report)>,
    /// Since when the same leader has been failing the call.
    stuck_since: Option<Instant>,
}

impl History {
    /// The error of a call that has not reached a leader in its last attempt.
    fn conclude(&self, error: Report) -> Report {
        if self.is_in_doubt { in_doubt(error) } else { error }
    }
}

impl Leaders {
    /// Runs `attempt` against the leader, until one has carried it out or [`LEADER_WAIT`] has
    /// passed without any.
    pub(super) async fn run<T, F: Future<Output = Answer<T>>>(
        &self,
        effect: Effect,
        attempt: impl Fn(Arc<Target>) -> F,
    ) -> Result<T, Failure> {
        let (began, mut history) = (Instant::now(), History::default());
        let mut target = match self.trusted_leader() {
            Some(leader) => leader,
            None => Box::pin(self.find_leader(Instant::now())).await.map_err(Failure::NoLeader)?,
        };
        loop {
            target = match self.watched(&target, attempt(Arc::clone(&target))).await {
                Ok(answer) => {
                    let mut confirmed = self.confirmed.lock();
                    *confirmed = confirmed.max(Some(began));
                    return Ok(answer);
                }
                Err(Failure::NoLeader(error)) if effect != Effect::None => {
                    return Err(Failure::NoLeader(in_doubt(error)));
                }
                Err(Failure::Attempt(error))
                    if effect == Effect::None && self.may_reconnect(began, &history, &error) =>
                {
                    history.count += 1;
                    target
                }
                Err(Failure::Attempt(error)) => {
                    Box::pin(self.next_target(effect, &mut history, target, error)).await?
                }
                Err(failure) => return Err(failure),
            };
        }
    }

    /// Whether a call without effect is sent again to the only replica, over a new connection.
    fn may_reconnect(&self, began: Instant, history: &History, error: &Report) -> bool {
        let is_closed = is_lost_answer(error)
            && error.sqlstate == SqlState::CONNECTION_FAILURE
            && began.elapsed() < CLOSED_WITHIN;
        is_closed && !self.is_replicated() && history.count < RECONNECTS_MAX
    }

    /// The replica that gets a call which another one has failed.
    async fn next_target(
        &self,
        effect: Effect,
        history: &mut History,
        failed: Arc<Target>,
        error: Report,
    ) -> Result<Arc<Target>, Failure> {
        let (is_lost, is_refused) = (is_lost_answer(&error), error.sqlstate == NOT_LEADER);
        if !(is_lost || is_refused || is_unreachable(&error)) || (is_lost && effect == Effect::Once)
        {
            return Err(Failure::Attempt(error));
        }
        history.count += 1;
        history.is_in_doubt |=
            (is_lost && effect != Effect::None) || (is_refused && effect == Effect::Idempotent);
        if self.group == GroupId::CATALOG && error.sqlstate == REFUSED && !self.is_replicated() {
            // A seed that is no replica may know the replicas.
            self.find(Instant::now()).await;
        }
        if !(is_refused || self.is_replicated()) || history.count >= ATTEMPTS_MAX {
            return Err(Failure::Attempt(history.conclude(error)));
        }
        if is_lost && effect == Effect::OncePerLeader {
            history.lost.push((Arc::clone(&failed), error.clone()));
        }
        let found = self
            .find_leader(Instant::now())
            .await
            .map_err(|error| Failure::NoLeader(history.conclude(error)))?;
        if let Some((_, error)) = history.lost.iter().find(|(target, _)| target.is(&found)) {
            return Err(Failure::Attempt(error.clone()));
        }
        if !found.is(&failed) {
            history.stuck_since = None;
        } else if history.stuck_since.get_or_insert_with(Instant::now).elapsed() >= LEADER_WAIT {
            return Err(Failure::Attempt(history.conclude(error)));
        } else if history.count > 1 {
            tokio::time::sleep(RETRY_PAUSE * (history.count - 1)).await;
        }
        Ok(found)
    }

    /// The answer of a replica, unless it loses the leadership first.
    pub(super) async fn watched<T>(
        &self,
        target: &Target,
        answer: impl Future<Output = Answer<T>>,
    ) -> Result<T, Failure> {
        if !self.is_replicated() {
            return answer.await.map_err(Failure::Attempt);
        }
        let superseded = async {
            tokio::time::sleep(PATIENCE).await;
            Box::pin(self.superseded(target)).await
        };
        tokio::select! {
            biased;
            answer = answer => answer.map_err(Failure::Attempt),
            failure = superseded => Err(failure),
        }
    }

    /// Ends when another replica leads, or none has for [`LEADER_WAIT`].
    async fn superseded(&self, target: &Target) -> Failure {
        loop {
            let (now, confirmed) = (Instant::now(), *self.confirmed.lock());
            if let Some(until) = confirmed.map(|at| at + CONFIRMED_FOR).filter(|until| *until > now)
                && self.leader().is_some_and(|leader| leader.is(target))
            {
                tokio::time::sleep_until(until).await;
                continue;
            }
            // However many calls wait for locks, one search in each period serves them all.
            match self.find_leader(now.checked_sub(PATIENCE).unwrap_or(now)).await {
                Ok(leader) if leader.is(target) => tokio::time::sleep(PATIENCE).await,
                Ok(_) => {
                    tokio::time::sleep(GRACE).await;
                    return Failure::Attempt(RpcError::LeaderLost(self.group).into());
                }
                Err(error) => return Failure::NoLeader(error),
            }
        }
    }
}

/// The same cause, as the error of a call that may have been carried out.
fn in_doubt(error: Report) -> Report {
    if is_lost_answer(&error) {
        error
    } else {
        error.with(|error| {
            error.sqlstate = SqlState::CONNECTION_FAILURE;
            error.retryable = false;
        })
    }
}

/// Whether a call has not reached the node that it was meant for.
fn is_unreachable(error: &Report) -> bool {
    error.sqlstate == REFUSED || (error.retryable && error.sqlstate == SqlState::CONNECTION_FAILURE)
}
