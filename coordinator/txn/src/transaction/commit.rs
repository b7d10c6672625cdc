//! Commit: one message to a single group, or two-phase commit across several.
//!
//! A round of prepares that has begun is brought to its end whether or not its client is still
//! there. Once the last prepare is durable the transaction is committed, and some of its
//! participants may know; so nobody may abort it any more because of what happens at this side.
//! What may still end it is a prepare that does not happen: a client that has gone ends the waits
//! for locks.
//!
//! When an answer is lost, the group is asked what it knows, within limits. After these the outcome
//! is unknown to this node, and 40003 says so. So it is if the question comes so late that the
//! group may have forgotten the commit. In a replicated group every commit with an id is in the
//! log, so the next leader can determine the outcome; a transaction that it has not committed fails
//! with a `retryable` 40001, after which a statement by itself is run again.
//!
//! A transaction without writes ends in [`super::locks_alone`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::fail_point;
use common::ids::{CatalogVersion, GroupId, Timestamp, TransactionId};
use common::simulation::shrunk_time;
use common::sqlstate::SqlState;
use futures::future::join_all;
use rpc::error::is_lost_answer;
use rpc::route::LEADER_WAIT;
use rpc::worker_api::{
    CommitRequest, CommitResponse, LockWait, Outcome, PartitionWrites, PrepareOutcome,
    PrepareRequest, PrepareResponse, Validation,
};
use schema::write_set::{Refusal, WriteSet};
use telemetry::metrics::METRICS;
use tokio_util::sync::CancellationToken;

use crate::commit_phase;
use crate::coordinator::Coordinator;
use crate::transaction::{Committed, Transaction};

/// How long a group whose answer was lost is asked before the outcome is called unknown: its only
/// copy may be restarting.
const ASK_LIMIT: Duration = Duration::from_secs(15);
/// Between two attempts. The route to a replicated group waits for its leader by itself.
const ASK_PAUSE: Duration = Duration::from_millis(50);
/// Prepares that took longer to gather are asked for again: meanwhile a participant may have
/// forbidden one, and have forgotten that it did.
const PREPARES_TRUSTED: Duration = Duration::from_secs(3);
/// How often the waits for locks of a commit are ended whose client has gone.
const WAITS_PAUSE: Duration = Duration::from_millis(100);

/// What the coordinator sends to the participants with the commit.
struct CommitPlan {
    version: CatalogVersion,
    writes: BTreeMap<GroupId, Vec<PartitionWrites>>,
    /// Whether the writes are the buffered ones.
    is_admitted: bool,
    wait: LockWait,
    reads: Option<BTreeMap<GroupId, Validation>>,
}

/// What a participant says of a transaction that it has not refused.
#[derive(Clone, Copy)]
enum Promise {
    Prepared(Timestamp),
    /// The participants have decided it among themselves.
    Committed(Timestamp),
}

impl Transaction {
    /// Commits, with the last writes.
    pub async fn commit(
        mut self,
        version: CatalogVersion,
        writes: &mut WriteSet,
        wait: LockWait,
    ) -> Result<Committed, Report> {
        if !writes.is_empty() && self.has_buffered() {
            Box::pin(self.flush(wait)).await?;
        }
        let version = self.follow_moves(version, writes, wait).await?;
        for group in writes.groups().collect::<Vec<_>>() {
            self.touch(group);
        }
        let (version, reads) = self.reads_to_validate(version, writes, wait).await?;
        // A group that has only refused it, long ago, may be gone.
        self.participants.retain(|group, participant| {
            participant.known.get()
                || writes.groups().any(|written| written == *group)
                || reads
                    .as_ref()
                    .and_then(|reads| reads.get(group))
                    .is_some_and(|it| !it.reads.is_empty())
                || !self.coordinator.cache.peek().is_closed(*group)
        });
        if self.participants.is_empty() {
            self.finish();
            return Ok(Committed::At(Timestamp(self.id.0)));
        }
        if !self.has_written && writes.is_empty() {
            let at = Timestamp(self.id.0);
            return Box::pin(self.commit_locks()).await.map(|()| Committed::At(at));
        }
        let is_admitted = self.has_buffered();
        assert!(
            !is_admitted || writes.is_empty(),
            "a commit carries buffered or new writes, not both"
        );
        let (planned, writes) = if is_admitted {
            self.buffer.take()
        } else {
            (version, writes.take().into_iter().collect())
        };
        let last = CommitPlan { version: version.max(planned), writes, is_admitted, wait, reads };
        assert!(
            last.writes.keys().all(|group| self.participants.contains_key(group)),
            "every group that a commit writes to is a participant"
        );
        self.begin_commit();
        if self.has_one_phase() {
            self.end_with(last).await
        } else {
            Box::pin(self.end_in_background(last)).await
        }
    }

    /// Has the groups remember its commit until the catalog has made its prepared schema changes.
    pub(crate) fn precede_schema_changes(&mut self) {
        self.has_schema_changes = self.coordinator.is_upgraded();
    }

    /// Before the first message that may commit it.
    pub(super) fn begin_commit(&mut self) {
        self.commits_since = self.commits_since.max(self.coordinator.passed_timestamp());
        commit_phase::begin();
    }

    fn has_one_phase(&self) -> bool {
        self.participants.len() == 1 && !self.has_schema_changes
    }

    /// Commits in a task of its own, which goes on when the caller does not.
    async fn end_in_background(self, last: CommitPlan) -> Result<Committed, Report> {
        let abandoned = CancellationToken::new();
        let is_waited_for = abandoned.clone().drop_guard();
        let (coordinator, session) = (Arc::clone(&self.coordinator), last.wait.session);
        let task = common::tasks::spawn("commit", async move {
            let end = self.end_with(last);
            tokio::pin!(end);
            tokio::select! {
                committed = &mut end => return committed,
                () = abandoned.cancelled() => {}
            }
            loop {
                if session != 0 {
                    coordinator.cancel_waits(session).await;
                }
                if let Ok(committed) = tokio::time::timeout(WAITS_PAUSE, &mut end).await {
                    return committed;
                }
            }
        });
        let committed = task.await;
        is_waited_for.disarm();
        committed.map_err(|error| Report::internal(format!("a commit failed: {error}")))?
    }

    async fn end_with(mut self, last: CommitPlan) -> Result<Committed, Report> {
        let result = if self.has_one_phase() {
            self.commit_on_one(last).await
        } else {
            Box::pin(self.commit_on_several(last)).await
        };
        match &result {
            Ok(Committed::At(_)) => self.finish(),
            Ok(Committed::Refused(_)) => Box::pin(self.abort_now()).await,
            // After an unknown outcome the participants decide by themselves; an abort by us could
            // contradict a commit.
            Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => self.finish(),
            Err(_) => Box::pin(self.abort_now()).await,
        }
        result
    }

    /// What a serializable transaction has read, by group; each group where it has read takes part
    /// in the commit. One that has written nothing needs no validation: it stands where its
    /// snapshot is.
    async fn reads_to_validate(
        &mut self,
        version: CatalogVersion,
        writes: &WriteSet,
        wait: LockWait,
    ) -> Result<(CatalogVersion, Option<BTreeMap<GroupId, Validation>>), Report> {
        let Some(reads) =
            self.serializable.clone().filter(|_| self.has_written || !writes.is_empty())
        else {
            return Ok((version, None));
        };
        let (routed, mut by_group) =
            Box::pin(self.follow_reads(reads.log.by_group(), wait)).await?;
        for group in by_group.keys() {
            self.touch(*group);
        }
        let validation = |group: &GroupId| Validation {
            snapshot: reads.snapshot,
            reads: by_group.remove(group).unwrap_or_default(),
        };
        let participants: Vec<GroupId> = self.participants.keys().copied().collect();
        let validations = participants
            .iter()
            .map(validation)
            .zip(&participants)
            .map(|(validation, group)| (*group, validation));
        Ok((version.max(routed), Some(validations.collect())))
    }

    async fn commit_on_one(&self, last: CommitPlan) -> Result<Committed, Report> {
        let CommitPlan { version, writes, is_admitted, wait, mut reads } = last;
        let (&group, participant) =
            self.participants.first_key_value().expect("the caller counted one participant");
        let writes = writes.into_values().next().unwrap_or_default();
        let request = CommitRequest {
            catalog_version: version,
            transaction: Some(self.id),
            leased: Vec::new(),
            writes,
            wait,
            is_known: participant.known.get(),
            validation: reads.as_mut().and_then(|reads| reads.remove(&group)),
            is_admitted,
        };
        // A group that is written directly logs the id only with provisional or buffered writes.
        let leaves_trace = self.has_written || self.coordinator.runs_raft(group);
        let lost = match commit_at(&self.coordinator, group, request).await {
            Err(error) if is_lost_answer(&error) => error,
            result => return result,
        };
        if !leaves_trace {
            return Err(unknown_outcome(group, &lost));
        }
        Box::pin(self.committed_at(group, &lost)).await.map(Committed::At)
    }

    /// The timestamp of a commit in one group whose answer was `lost`.
    pub(super) async fn committed_at(
        &self,
        group: GroupId,
        lost: &Report,
    ) -> Result<Timestamp, Report> {
        self.ask(group, lost).await.map(|(Promise::Prepared(at) | Promise::Committed(at))| at)
    }

    async fn commit_on_several(&self, last: CommitPlan) -> Result<Committed, Report> {
        let CommitPlan { version, mut writes, is_admitted, wait, mut reads } = last;
        let catalog = self.has_schema_changes.then_some(GroupId::CATALOG);
        let names: Vec<GroupId> = self.participants.keys().copied().chain(catalog).collect();
        fail_point::reached("coordinator.before_votes");
        let began = self.coordinator.clock.monotonic();
        let calls = self.participants.iter().map(|(&group, participant)| {
            let writes = writes.remove(&group).unwrap_or_default();
            let request = PrepareRequest {
                catalog_version: version,
                transaction: self.id,
                participants: names.clone(),
                leased: Vec::new(),
                writes,
                wait,
                is_known: participant.known.get(),
                validation: reads.as_mut().and_then(|reads| reads.remove(&group)),
                is_admitted,
            };
            self.prepare(group, request)
        });
        let mut promises = Vec::new();
        for answer in join_all(calls).await {
            match answer {
                Ok(Ok(promise)) => promises.push(Ok(promise)),
                Ok(Err(refused)) => return Ok(Committed::Refused(refused)),
                Err(error) => promises.push(Err(error)),
            }
        }
        let is_decided = promises.iter().any(|it| matches!(it, Ok(Promise::Committed(_))));
        let at = commit_timestamp(promises)?;
        let trusted = shrunk_time("prepares trusted", 1, PREPARES_TRUSTED);
        if !is_decided && self.coordinator.clock.monotonic().saturating_sub(began) > trusted {
            self.confirm_prepares().await?;
        }
        fail_point::reached("coordinator.voted");
        self.send_decision(Outcome::Committed(at));
        METRICS.two_phase_commits.inc();
        Ok(Committed::At(at))
    }

    /// Makes sure that all prepares still hold.
    async fn confirm_prepares(&self) -> Result<(), Report> {
        let late = &Report::new(SqlState::CONNECTION_FAILURE, "this coordinator was too slow");
        let asked = self.participants.keys().map(|group| self.ask(*group, late));
        commit_timestamp(join_all(asked).await).map(drop)
    }

    /// Prepares one participant. If the answer is lost, asks it for its prepare outcome.
    async fn prepare(
        &self,
        group: GroupId,
        request: PrepareRequest,
    ) -> Result<Result<Promise, Refusal>, Report> {
        let sent = request.writes.clone();
        let answer = self.coordinator.leader(group)?.prepare(request).await;
        fail_point::reached("coordinator.vote");
        match answer {
            Ok(PrepareResponse::Prepared(at)) => Ok(Ok(Promise::Prepared(at))),
            Ok(PrepareResponse::Refused(outcome)) => {
                let refused = Refusal::find(&sent, &outcome)?;
                refused
                    .map(Err)
                    .ok_or_else(|| Report::internal("a worker refused a vote without a reason"))
            }
            Err(lost) if is_lost_answer(&lost) => self.ask(group, &lost).await.map(Ok),
            Err(error) => Err(error),
        }
    }

    /// What a group whose answer was `lost` knows of the transaction. The error is 40003 if it does
    /// not answer or no longer knows, and otherwise says that the transaction will never commit.
    async fn ask(&self, group: GroupId, lost: &Report) -> Result<Promise, Report> {
        let asking = async {
            loop {
                match self.coordinator.outcome_at(group, self.id, self.commits_since).await {
                    Ok(outcome) => return outcome,
                    Err(_) => tokio::time::sleep(ASK_PAUSE).await,
                }
            }
        };
        let limit = if self.coordinator.runs_raft(group) { LEADER_WAIT } else { ASK_LIMIT };
        match tokio::time::timeout(shrunk_time("ask limit", 500, limit), asking).await {
            Ok(PrepareOutcome::Prepared(at)) => Ok(Promise::Prepared(at)),
            Ok(PrepareOutcome::Decided(Outcome::Committed(at))) => Ok(Promise::Committed(at)),
            Ok(PrepareOutcome::Forbidden | PrepareOutcome::Decided(Outcome::Aborted)) => {
                Err(self.not_committed(group, lost))
            }
            Ok(PrepareOutcome::Forgotten) => Err(unknown_outcome(group, lost).with_detail(format!(
                "Group {group} no longer remembers whether the transaction has committed: {lost}"
            ))),
            Err(_) => Err(unknown_outcome(group, lost)),
        }
    }

    /// A client that hears of a lost connection cannot determine whether it has committed; this one
    /// has not.
    pub(super) fn not_committed(&self, group: GroupId, lost: &Report) -> Report {
        Report::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not commit because a worker stopped answering",
        )
        .with_detail(lost.to_string())
        .with_hint("The transaction might succeed if retried.")
        .with(|fields| fields.retryable = self.coordinator.runs_raft(group))
    }
}

impl Coordinator {
    /// See [`rpc::worker_api::WorkerApi::outcome_since`]. Older groups judge by the id instead.
    pub(crate) async fn outcome_at(
        &self,
        group: GroupId,
        id: TransactionId,
        since: Timestamp,
    ) -> Result<PrepareOutcome, Report> {
        let leader = self.leader(group)?;
        if self.is_upgraded() {
            leader.outcome_since(id, since).await
        } else {
            leader.prepare_outcome_of(id).await
        }
    }
}

/// What the answers of all participants amount to. One that knows of the commit decides, and so
/// does one whose prepare is missing for ever, whatever the others have said or forgotten.
fn commit_timestamp(answers: Vec<Result<Promise, Report>>) -> Result<Timestamp, Report> {
    let (mut at, mut failure, mut unknown) = (Timestamp::MIN, None, None);
    for answer in answers {
        match answer {
            Ok(Promise::Committed(at)) => return Ok(at),
            Ok(Promise::Prepared(prepared)) => at = at.max(prepared),
            Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                unknown = Some(error)
            }
            Err(error) => failure = Some(error),
        }
    }
    failure.or(unknown).map_or(Ok(at), Err)
}

/// 40003: whether the transaction committed is not known here.
pub(super) fn unknown_outcome(group: GroupId, lost: &Report) -> Report {
    Report::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, "the outcome of the transaction is unknown")
        .with_detail(format!(
            "Group {group} stopped answering while the transaction committed: {lost}"
        ))
}

async fn commit_at(
    coordinator: &Coordinator,
    group: GroupId,
    request: CommitRequest,
) -> Result<Committed, Report> {
    let leader = coordinator.leader(group)?;
    // Who is refused must be found again in what was sent; only writes with a precondition can be.
    let sent = request.writes.clone();
    match leader.commit(request).await? {
        CommitResponse::Committed(at) => {
            METRICS.one_phase_commits.inc();
            Ok(Committed::At(at))
        }
        CommitResponse::Refused(outcome) => match Refusal::find(&sent, &outcome)? {
            Some(refusal) => Ok(Committed::Refused(refusal)),
            None => Err(Report::internal("a worker refused a commit without a reason")),
        },
    }
}

/// Commits a statement by itself: one message when one group owns all of its rows, prepares
/// otherwise.
pub async fn commit_statement(
    coordinator: &Arc<Coordinator>,
    version: CatalogVersion,
    writes: &mut WriteSet,
    wait: LockWait,
) -> Result<Committed, Report> {
    let mut groups = writes.groups();
    match (groups.next(), groups.next()) {
        (None, _) => Ok(Committed::At(Timestamp::MIN)),
        (Some(group), None)
            if !coordinator.runs_raft(group) && !coordinator.may_meet_moves(version, writes) =>
        {
            drop(groups);
            let writes = writes.take().pop().map(|(_, writes)| writes).unwrap_or_default();
            let request = CommitRequest {
                catalog_version: version,
                transaction: None,
                writes,
                wait,
                is_known: false,
                validation: None,
                is_admitted: false,
                leased: Vec::new(),
            };
            commit_phase::begin();
            match commit_at(coordinator, group, request).await {
                // It has no id to ask for.
                Err(error) if is_lost_answer(&error) => Err(unknown_outcome(group, &error)),
                result => result,
            }
        }
        _ => {
            drop(groups);
            Box::pin(Transaction::begin(coordinator).await?.commit(version, writes, wait)).await
        }
    }
}
