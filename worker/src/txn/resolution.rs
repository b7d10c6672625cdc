//! Resolution of transactions whose coordinator sends no decision: participants ask each other for
//! their prepare outcomes, and idle transactions are aborted.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{Timestamp, TransactionId};
use common::simulation::{self, InjectedBug, shrunk_time};
use rpc::worker_api::{Outcome, PrepareOutcome};
use storage::TransactionState;

use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::txn::participants::{DOUBTFUL, IDLE_LIMIT, Participant, Phase};
use crate::txn::protocol::abort_frame;
use crate::txn::recovery::NEVER_HEARD;

/// How long a reader waits for the coordinator's decision before it asks the participants.
const READER_PATIENCE: Duration = Duration::from_millis(500);
/// How long a prepare waits for its decision before this worker asks the other participants.
const DECISION_PATIENCE: Duration = Duration::from_secs(3);
/// How long a request for a prepare outcome waits for the call that may be making it.
const PREPARE_WAIT: Duration = Duration::from_secs(5);
/// How long a reader waits for an outcome altogether.
const RESOLVE_LIMIT: Duration = Duration::from_secs(30);
/// Between two rounds of asking.
const RESOLVE_PAUSE: Duration = Duration::from_millis(100);

impl Core {
    /// See [`rpc::worker_api::WorkerApi::outcome_since`].
    pub(crate) async fn outcome_since(
        self: &Arc<Self>,
        id: TransactionId,
        since: Timestamp,
    ) -> Result<PrepareOutcome> {
        let answer = self.outcome_or_forbid(id).await?;
        // An abort in the log proves no more than a gap: an earlier question may have put it in
        // the place of a forgotten commit.
        let is_negative =
            matches!(answer, PrepareOutcome::Forbidden | PrepareOutcome::Decided(Outcome::Aborted));
        let may_be_forgotten = since < self.engine.forgotten_below()
            && !simulation::has_bug(InjectedBug::ForgottenAborts);
        Ok(if is_negative && may_be_forgotten { PrepareOutcome::Forgotten } else { answer })
    }

    async fn outcome_or_forbid(self: &Arc<Self>, id: TransactionId) -> Result<PrepareOutcome> {
        // A question is no sign of life from the coordinator. If it counted as one, repeated
        // questions would keep a prepared participant from ever asking the others.
        let enter =
            || self.participants.enter(id, self.clock.monotonic(), || self.is_undecided(id));
        let Ok(participant) = self.participants.get(id).map_or_else(enter, Ok) else {
            return Ok(match self.engine.transaction_state(id) {
                TransactionState::Committed(at) => PrepareOutcome::Decided(Outcome::Committed(at)),
                TransactionState::Prepared { at, .. } => PrepareOutcome::Prepared(at),
                TransactionState::Aborted => PrepareOutcome::Decided(Outcome::Aborted),
                // It ended without a trace in the log: make the trace.
                TransactionState::Open | TransactionState::Unknown => {
                    self.pipeline.submit(Job::plain(abort_frame(id))).await?;
                    PrepareOutcome::Forbidden
                }
            });
        };
        // The call that runs may be making the prepare: wait for it, within limits.
        let _late = tokio::time::timeout(shrunk_time("prepare wait", 1, PREPARE_WAIT), async {
            drop(participant.turn.lock().await);
            participant.not_busy().await
        })
        .await;
        if let Some(answer) = outcome_in(participant.phase())? {
            return Ok(answer);
        }
        participant.aborting.raise();
        let _turn = participant.turn.lock().await;
        if let Some(answer) = outcome_in(participant.not_busy().await)? {
            return Ok(answer);
        }
        self.put_end(&participant, Outcome::Aborted, true).await?;
        Ok(PrepareOutcome::Forbidden)
    }

    /// Waits until the outcome of a transaction that has prepared here is applied, so that a read
    /// that met it can be made again.
    pub(crate) async fn resolve(self: &Arc<Self>, id: TransactionId) -> Result<()> {
        let Some(participant) = self.participants.get(id) else {
            // Its end was applied meanwhile; anything else is a prepare without a participant,
            // which must not become a busy loop.
            if matches!(self.engine.transaction_state(id), TransactionState::Prepared { .. }) {
                tokio::time::sleep(RESOLVE_PAUSE).await;
            }
            return Ok(());
        };
        let resolved = tokio::time::timeout(RESOLVE_LIMIT, async {
            let patience = shrunk_time("reader patience", 1, READER_PATIENCE);
            if tokio::time::timeout(patience, participant.ended()).await.is_ok() {
                return;
            }
            while let Err(error) = self.ask(&participant).await {
                tracing::debug!(%id, %error, "the outcome cannot be learnt yet");
                if tokio::time::timeout(RESOLVE_PAUSE, participant.ended()).await.is_ok() {
                    return;
                }
            }
        });
        resolved.await.map_err(|_| WorkerError::Undecided(id))
    }

    /// Learns the outcome from the other participants, and applies it here.
    pub(crate) async fn ask(self: &Arc<Self>, participant: &Arc<Participant>) -> Result<()> {
        let _asking = participant.asking.lock().await;
        let Phase::Prepared(own) = participant.phase() else { return Ok(()) };
        let others = participant.others(self.id);
        let answers = futures::future::join_all(others.into_iter().map(|group| {
            let found = self.directory.leader(group);
            async move { found?.prepare_outcome_of(participant.id).await }
        }))
        .await;
        let (mut at, mut missing, mut outcome) = (own, None, None);
        for answer in answers {
            match answer {
                Ok(PrepareOutcome::Prepared(other)) => at = at.max(other),
                Ok(PrepareOutcome::Decided(decided)) => outcome = Some(decided),
                // No group forgets a commit while this participant is undecided.
                Ok(PrepareOutcome::Forbidden | PrepareOutcome::Forgotten) => {
                    outcome = Some(Outcome::Aborted)
                }
                Err(error) => missing = Some(error),
            }
        }
        let outcome = match (outcome, missing) {
            (Some(outcome), _) => outcome,
            (None, Some(error)) => return Err(error.into()),
            (None, None) => Outcome::Committed(at),
        };
        tracing::info!(
            id = %participant.id,
            ?outcome,
            "an outcome was learnt from the other participants"
        );
        self.decide(participant.id, outcome).await
    }

    /// Lets go of what nobody cares for, and finds out about prepares whose decision does not come.
    /// Called about every second.
    pub(crate) async fn tend_transactions(self: &Arc<Self>) {
        let gone = self.gone_sessions(self.silent_sessions()).await;
        let now = self.clock.monotonic();
        let silent =
            |participant: &Participant, limit| now.saturating_sub(participant.heard()) > limit;
        self.advisory.forget_silent(now, &gone);
        let idle_limit = shrunk_time("idle limit", 2_500, IDLE_LIMIT);
        let patience = shrunk_time("decision patience", 10, DECISION_PATIENCE);
        for participant in self.participants.all() {
            let is_gone = silent(&participant, DOUBTFUL) && gone.contains(&participant.session());
            match participant.phase() {
                Phase::Open if is_gone || silent(&participant, idle_limit) => {
                    tracing::info!(
                        id = %participant.id,
                        "a transaction is aborted: its coordinator is silent"
                    );
                    if let Err(error) = self.abort_unless_prepared(&participant).await {
                        tracing::warn!(
                            id = %participant.id,
                            %error,
                            "a transaction could not be aborted"
                        );
                    }
                }
                Phase::Prepared(_)
                    if (participant.heard() == NEVER_HEARD || silent(&participant, patience))
                        && participant.asking.try_lock().is_ok() =>
                {
                    let core = Arc::clone(self);
                    common::tasks::spawn("learn_outcome", async move {
                        if let Err(error) = core.ask(&participant).await {
                            tracing::debug!(
                                id = %participant.id,
                                %error,
                                "the outcome cannot be learnt yet"
                            );
                        }
                    });
                }
                Phase::Open
                | Phase::Writing
                | Phase::Busy
                | Phase::InDoubt
                | Phase::Prepared(_)
                | Phase::Ended(_) => {}
            }
        }
        if let Err(error) = self.forget_advisory_clients().await {
            tracing::debug!(%error, "coordinators that are gone stay on record");
        }
    }

    /// The sessions that hold something here and whose coordinators have said nothing for a while.
    fn silent_sessions(&self) -> HashSet<i32> {
        let now = self.clock.monotonic();
        let is_silent = |participant: &Arc<Participant>| {
            participant.phase() == Phase::Open
                && participant.session() != 0
                && now.saturating_sub(participant.heard()) > DOUBTFUL
        };
        let transactions = self
            .participants
            .all()
            .into_iter()
            .filter(is_silent)
            .map(|participant| participant.session());
        transactions.chain(self.advisory.silent(now, DOUBTFUL)).collect()
    }
}

fn outcome_in(phase: Phase) -> Result<Option<PrepareOutcome>> {
    match phase {
        Phase::Prepared(at) => Ok(Some(PrepareOutcome::Prepared(at))),
        Phase::Ended(outcome) => Ok(Some(PrepareOutcome::Decided(outcome))),
        Phase::InDoubt => Err(WorkerError::InDoubt),
        Phase::Open | Phase::Writing | Phase::Busy => Ok(None),
    }
}
