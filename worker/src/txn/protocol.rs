//! The protocol of [`rpc::worker_api`] at this worker: provisional writes, commit, prepares and
//! decisions.

use std::pin::pin;
use std::sync::Arc;

use common::fail_point;
use common::ids::{CatalogVersion, GroupId, RelationId, ShardId, Timestamp, TransactionId};
use rpc::locks::LockWait;
use rpc::worker_api::{
    CommitRequest, CommitResponse, Outcome, PartitionRef, PartitionWrites, PrepareRequest,
    PrepareResponse, UndoRequest, Validation, WriteRequest, WriteResponse,
};
use smallvec::SmallVec;
use storage::{Frame, Record, TransactionState};
use tokio::sync::OwnedMutexGuard;

use crate::commit::{Job, STAMP};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::past_holders::Work;
use crate::locks::{Held, Owner};
use crate::txn::dependencies::updates_in;
use crate::txn::participants::{Participant, Phase, unless_aborted};
use crate::txn::plan::Plan;
use crate::txn::writes::{Planned, plan};

/// Where the log says what is about a transaction as a whole.
const TRANSACTIONS_SHARD: ShardId = ShardId(0);

/// Of what a transaction's end takes: nobody rolls back before it.
pub(crate) const LAST_STAGE: u32 = u32::MAX;

/// A transaction's inserts take implicit locks once it has so many. With more in the table, each
/// further row of a load would miss the processor's cache twice.
const EXPLICIT_LOCKS_MAX: usize = 32 << 10;
/// A transaction's other locks spill once it has one for every so many bytes of a batch. They then
/// take about 6 % of the statements' budget.
const BATCH_BYTES_PER_LOCK: usize = 2;

pub(crate) type Turn = (Arc<Participant>, OwnedMutexGuard<()>);

/// How the writes of a call come in.
struct Admission {
    version: CatalogVersion,
    stage: u32,
    /// See [`WriteRequest::is_admitted`].
    is_admitted: bool,
    leased: Vec<(RelationId, PartitionRef)>,
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::write`].
    pub(crate) async fn write(self: &Arc<Self>, request: WriteRequest) -> Result<WriteResponse> {
        let turn = self.turn(request.transaction, request.wait.session, request.is_known).await?;
        let (participant, _turn) = self.spill_locks(turn).await?;
        participant.refuse_late(request.stage)?;
        let (locks, is_large) =
            participant.with_held(|held| (held.count(), held.has_more_than(EXPLICIT_LOCKS_MAX)));
        let entry = Admission {
            version: request.catalog_version,
            stage: request.stage,
            is_admitted: request.is_admitted,
            leased: request.leased,
        };
        let sent = if request.is_serializable { request.partitions.clone() } else { Vec::new() };
        let mut plan =
            match self.plan_for(&participant, entry, request.partitions, request.wait).await? {
                Planned::Refused(mut outcome) => {
                    self.validator.mark_contested(&sent, &mut outcome);
                    return Ok(WriteResponse::Refused(outcome));
                }
                Planned::Ready(plan) => plan,
            };
        if plan.is_empty() {
            return Ok(WriteResponse::Written(Timestamp::MIN));
        }
        let mut hidden = Vec::new();
        if let Some(snapshot) = request.snapshot {
            (plan, hidden) = Box::pin(self.find_hidden(plan, snapshot)).await?;
        }
        self.assert_open(&participant);
        participant.set_written();
        if request.is_serializable {
            participant.remember(&plan);
        }
        let places = is_large.then(|| plan.places());
        let sizes = std::mem::take(&mut plan.sizes);
        let frame = provisional(&participant, plan);
        let at = self.pipeline.submit(intermediate_job(&participant, frame)).await?;
        participant.add_sizes(at, sizes);
        if let Some(snapshot) = request.snapshot {
            participant.hidden.lock().add(snapshot, at, hidden);
        }
        if let Some(places) = places {
            participant.with_held(|held| held.make_implicit(locks, &self.engine, places));
        }
        Ok(WriteResponse::Written(at))
    }

    /// See [`rpc::worker_api::WorkerApi::undo`].
    ///
    /// The record is not synced: what it voids is not either, and a prepare or commit, which comes
    /// after it in the log, syncs both.
    pub(crate) async fn undo(self: &Arc<Self>, request: UndoRequest) -> Result<Timestamp> {
        let UndoRequest { transaction, after, to, stage, is_known } = request;
        let (participant, _turn) = self.turn(transaction, 0, is_known).await?;
        participant.refuse_late(stage.saturating_sub(1))?;
        participant.set_undone(after, stage);
        participant.hidden.lock().undo(after);
        let mut at = after;
        if participant.has_written() {
            let frame = vec![(TRANSACTIONS_SHARD, Record::Undo { transaction, after, at: STAMP })];
            at = self.pipeline.submit(intermediate_job(&participant, frame)).await?;
        }
        // Not before: others may write these rows now.
        participant.go_back(to);
        participant.with_held(|held| held.undo_implicit(after));
        Ok(at)
    }

    /// See [`rpc::worker_api::WorkerApi::commit`].
    pub(crate) async fn commit(self: &Arc<Self>, request: CommitRequest) -> Result<CommitResponse> {
        let Some(id) = request.transaction else { return self.commit_statement(request).await };
        let (participant, _turn) =
            self.dependent_turn(id, request.wait.session, request.is_known).await?;
        let updates = updates_in(&request.writes);
        let is_validated = request.validation.is_some();
        let entry = Admission {
            version: request.catalog_version,
            stage: LAST_STAGE,
            is_admitted: request.is_admitted,
            leased: request.leased,
        };
        let planned = self.plan_for(&participant, entry, request.writes, request.wait).await;
        if !matches!(&planned, Ok(Planned::Ready(plan)) if !plan.is_empty()) {
            self.await_dependencies(&participant).await?;
        }
        let mut plan = match planned? {
            Planned::Refused(outcome) => return Ok(CommitResponse::Refused(outcome)),
            Planned::Ready(plan) => plan,
        };
        self.validate_for(&participant, request.validation, &plan).await?;
        self.assert_open(&participant);
        participant.add_sizes(Timestamp::MAX, std::mem::take(&mut plan.sizes));
        let frame = if participant.has_written() {
            let mut frame = provisional(&participant, plan);
            frame.push((
                TRANSACTIONS_SHARD,
                Record::Decide { transaction: id, outcome: Some(STAMP) },
            ));
            frame
        } else if plan.is_empty() {
            // Locks alone need no place in the order of commits, and so no oracle.
            let at = match is_validated {
                true => self.confirmed_timestamp().await?,
                false => self.pipeline.confirm().await.map(|()| Timestamp(id.0))?,
            };
            // The holder of a schema change lets go with the version that has the change.
            let schema = request.catalog_version;
            self.note_holder(&participant, Work { schema, ..Work::default() });
            self.participants.end(&participant, Outcome::Committed(at));
            return Ok(CommitResponse::Committed(at));
        } else {
            let mut frame = plan.frame(|changes| Record::Write { at: STAMP, changes });
            // The next leader, or this one after a restart, must be able to say that it has
            // committed.
            let is_traced = self.pipeline.is_replicated() || request.is_admitted;
            frame.extend(is_traced.then_some((
                TRANSACTIONS_SHARD,
                Record::Decide { transaction: id, outcome: Some(STAMP) },
            )));
            frame
        };
        participant.set_phase(Phase::Busy);
        let core = Arc::clone(self);
        let job = self.releasing_early(Job::stamped(frame), &participant, updates);
        let job = job.of(&participant).then(Box::new(move |at| match at {
            Some(at) => core.end(&participant, Outcome::Committed(at)),
            None => participant.set_phase(Phase::Open),
        }));
        fail_point::reached("worker.before_commit");
        let at = self.pipeline.submit(job).await?;
        fail_point::reached("worker.committed");
        Ok(CommitResponse::Committed(at))
    }

    async fn commit_statement(
        self: &Arc<Self>,
        mut request: CommitRequest,
    ) -> Result<CommitResponse> {
        let notes = request.writes.pop_if(|part| part.relation == RelationId::NOTES);
        let mut held = Held::for_statement(&self.locks, request.wait.session);
        let (state, writing) = self
            .admit_writes(request.catalog_version, &request.writes, &mut held, request.wait)
            .await?;
        let mut plan =
            match plan(self, state, request.writes, None, &mut held, request.wait).await? {
                Planned::Refused(outcome) => return Ok(CommitResponse::Refused(outcome)),
                Planned::Ready(plan) => plan,
            };
        if let Some(notes) = notes {
            plan.notes = Box::pin(self.admit_notes(notes, self.id.0.into())).await?;
        }
        if plan.is_empty() {
            return Ok(CommitResponse::Committed(self.confirmed_timestamp().await?));
        }
        let sizes = std::mem::take(&mut plan.sizes);
        let frame = plan.frame(|changes| Record::Write { at: STAMP, changes });
        let at = self.pipeline.submit(Job::stamped(frame).holding(held, writing)).await?;
        self.sizes.add(at, &sizes);
        Ok(CommitResponse::Committed(at))
    }

    /// The timestamp of a commit that writes nothing. No proposal shows that its locks and its
    /// checks were the leader's, so the lease must.
    async fn confirmed_timestamp(&self) -> Result<Timestamp> {
        let at = self.timestamp().await?;
        self.pipeline.confirm().await.map(|()| at)
    }

    /// See [`rpc::worker_api::WorkerApi::prepare`].
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        request: PrepareRequest,
    ) -> Result<PrepareResponse> {
        let (participant, _turn) =
            self.turn(request.transaction, request.wait.session, request.is_known).await?;
        self.closing.admit_prepare(request.transaction)?;
        let entry = Admission {
            version: request.catalog_version,
            stage: LAST_STAGE,
            is_admitted: request.is_admitted,
            leased: request.leased,
        };
        let mut plan =
            match self.plan_for(&participant, entry, request.writes, request.wait).await? {
                Planned::Refused(outcome) => return Ok(PrepareResponse::Refused(outcome)),
                Planned::Ready(plan) => plan,
            };
        self.validate_for(&participant, request.validation, &plan).await?;
        self.assert_open(&participant);
        participant.add_sizes(Timestamp::MAX, std::mem::take(&mut plan.sizes));
        let mut frame = provisional(&participant, plan);
        let (transaction, participants) = (request.transaction, request.participants);
        if participants.contains(&GroupId::CATALOG) {
            // Its schema changes are made after all prepares, so in a later version than this one.
            participant.set_schema(CatalogVersion(self.cache.peek().version().0 + 1));
        }
        participant.set_participants(participants.clone());
        frame.extend(participant.with_explicit_locks(|locks| locks.save(transaction))?);
        frame.push((TRANSACTIONS_SHARD, Record::Prepare { transaction, at: STAMP, participants }));
        participant.set_written();
        participant.set_phase(Phase::Busy);
        let now = self.clock.monotonic();
        let job = Job::stamped(frame).of(&participant).then(Box::new(move |at| {
            participant.hear(now);
            participant.set_phase(at.map_or(Phase::Open, Phase::Prepared));
        }));
        fail_point::reached("worker.before_vote");
        let at = self.pipeline.submit(job).await?;
        fail_point::reached("worker.voted");
        Ok(PrepareResponse::Prepared(at))
    }

    /// See [`rpc::worker_api::WorkerApi::decide`].
    pub(crate) async fn decide(
        self: &Arc<Self>,
        id: TransactionId,
        outcome: Outcome,
    ) -> Result<()> {
        let Some(participant) = self.participants.get(id) else {
            if outcome == Outcome::Aborted {
                self.participants.forbid(id);
            }
            return Ok(());
        };
        if outcome == Outcome::Aborted {
            participant.aborting.raise();
        }
        let _turn = participant.turn.lock().await;
        match participant.not_busy().await {
            Phase::Ended(_) => Ok(()),
            Phase::InDoubt => Err(WorkerError::InDoubt),
            Phase::Open if outcome != Outcome::Aborted => Err(WorkerError::Background(format!(
                "transaction {id} cannot commit: this worker has not voted"
            ))),
            Phase::Open | Phase::Writing | Phase::Busy | Phase::Prepared(_) => {
                self.put_end(&participant, outcome, false).await
            }
        }
    }

    /// Aborts a transaction without its coordinator, unless its prepare gets ahead of that.
    pub(crate) async fn abort_unless_prepared(
        self: &Arc<Self>,
        participant: &Arc<Participant>,
    ) -> Result<()> {
        participant.aborting.raise();
        let _turn = participant.turn.lock().await;
        if participant.not_busy().await == Phase::Open {
            self.put_end(participant, Outcome::Aborted, false).await
        } else {
            Ok(())
        }
    }

    pub(super) fn is_undecided(&self, id: TransactionId) -> bool {
        !matches!(
            self.engine.transaction_state(id),
            TransactionState::Committed(_) | TransactionState::Aborted
        )
    }

    /// The participant of a call, which runs alone until the guard goes; `session` is 0 where the
    /// call does not name it. A transaction `is_known` to have been here and is not here any more
    /// has lost its locks, and maybe writes: it can only be aborted.
    pub(crate) async fn turn(
        &self,
        id: TransactionId,
        session: i32,
        is_known: bool,
    ) -> Result<Turn> {
        let turn = self.dependent_turn(id, session, is_known).await?;
        self.await_dependencies(&turn.0).await.map(|()| turn)
    }

    /// The same without waiting for the commits that the transaction depends on.
    pub(super) async fn dependent_turn(
        &self,
        id: TransactionId,
        session: i32,
        is_known: bool,
    ) -> Result<Turn> {
        let participant = self
            .participants
            .enter(id, self.clock.monotonic(), || !is_known && self.is_undecided(id))?;
        participant.set_session(session);
        let turn = match Arc::clone(&participant.turn).try_lock_owned() {
            Ok(turn) => turn,
            Err(_) => Arc::clone(&participant.turn).lock_owned().await,
        };
        let phase = participant.not_busy().await;
        match phase {
            Phase::InDoubt => Err(WorkerError::InDoubt),
            _ if participant.aborting.is_raised() => Err(WorkerError::TransactionEnded(id)),
            Phase::Ended(_) | Phase::Writing | Phase::Busy => {
                Err(WorkerError::TransactionEnded(id))
            }
            Phase::Prepared(_) => Err(WorkerError::AlreadyPrepared(id)),
            Phase::Open => Ok((participant, turn)),
        }
    }

    /// Spills the locks of a transaction that has too many in memory. The turn lasts until that is
    /// done, even if the call is given up.
    pub(super) async fn spill_locks(&self, turn: Turn) -> Result<Turn> {
        let locks_max = batch::memory::batch_bytes() / BATCH_BYTES_PER_LOCK;
        if turn.0.with_held(|held| held.count_since_spill()) <= locks_max {
            return Ok(turn);
        }
        let locks = Arc::clone(&self.locks);
        let spilling = common::tasks::blocking(move || {
            turn.0.spill_locks(&locks);
            turn
        });
        spilling.await.map_err(|error| WorkerError::Background(error.to_string()))
    }

    /// The phase cannot change while a call that has the participant's turn plans its writes.
    #[track_caller]
    fn assert_open(&self, participant: &Participant) {
        self.engine.assert_invariant(
            participant.phase() == Phase::Open,
            "only an open transaction writes, prepares or commits in one phase",
        );
    }

    /// Plans the writes of a transaction's call; the locks stay with the transaction, however it
    /// goes.
    async fn plan_for(
        self: &Arc<Self>,
        participant: &Arc<Participant>,
        Admission { version, stage, is_admitted, leased }: Admission,
        mut writes: Vec<PartitionWrites>,
        wait: LockWait,
    ) -> Result<Planned> {
        let notes = writes.pop_if(|part| part.relation == RelationId::NOTES);
        let mut held = Held::new(&self.locks, Owner::Transaction(participant.id));
        let planning = async {
            for target in leased {
                let at = (version, stage);
                Box::pin(self.admit_leased(participant, at, target, &mut held, wait)).await?;
            }
            let state = if is_admitted {
                if !participant.is_writer_of(&writes) {
                    return Err(WorkerError::TransactionEnded(participant.id));
                }
                self.state(version).await?
            } else {
                self.admit_participant(participant, (version, stage), &writes, &mut held, wait)
                    .await?
            };
            let deletes = |part: &&PartitionWrites| part.writes.iter().any(|it| it.row.is_none());
            let deleting = writes.iter().filter(|part| !is_admitted && deletes(part));
            let deleting: SmallVec<_, 4> = deleting.map(|it| (it.relation, it.partition)).collect();
            let mut planned = plan(self, state, writes, Some(participant), &mut held, wait).await?;
            // A transaction that held one of these rows may have changed what references them.
            for (relation, partition) in deleting {
                self.check_writable(&self.cache.peek(), relation, partition)?;
            }
            if let (Planned::Ready(plan), Some(notes)) = (&mut planned, notes) {
                self.await_version(version).await?;
                plan.notes = Box::pin(self.admit_notes(notes, participant.id.0)).await?;
            }
            Ok(planned)
        };
        let planned = unless_aborted(participant, pin!(planning)).await;
        participant.keep(stage, held);
        if let Ok(Planned::Ready(plan)) = &planned {
            participant.with_explicit_locks(|locks| locks.note_write(stage, plan));
        }
        planned
    }

    /// Validates the commit or prepare of a serializable transaction; see
    /// [`crate::txn::validation`].
    async fn validate_for(
        self: &Arc<Self>,
        participant: &Participant,
        validation: Option<Validation>,
        plan: &Plan,
    ) -> Result<()> {
        let Some(validation) = validation else { return Ok(()) };
        let mut writes = participant.written();
        plan.add_keys(&mut writes);
        participant
            .keep_entered(Box::pin(self.validate(participant.id, validation, writes)).await?);
        Ok(())
    }

    /// Puts the end of a participant into the log, and lets go of it once it is applied. The caller
    /// has its turn. An end that need not be `durable` takes effect even if the log refuses it.
    pub(super) async fn put_end(
        self: &Arc<Self>,
        participant: &Arc<Participant>,
        outcome: Outcome,
        durable: bool,
    ) -> Result<()> {
        let before = participant.phase();
        self.engine.assert_invariant(
            matches!(before, Phase::Open | Phase::Prepared(_)),
            "a transaction is decided once, and not while a frame of it may be in flight",
        );
        self.engine.assert_invariant(
            outcome == Outcome::Aborted || matches!(before, Phase::Prepared(_)),
            "a decision commits only a prepared transaction",
        );
        if !participant.has_written() && !durable {
            self.end(participant, outcome);
            return Ok(());
        }
        if let Outcome::Committed(at) = outcome {
            self.pipeline.announce_commit(at);
        }
        if !durable && self.pipeline.is_replicated() {
            self.end_unlogged(participant, outcome);
            return Ok(());
        }
        let job = Job::plain(decision_frame(participant, outcome));
        let (core, ended) = (Arc::clone(self), Arc::clone(participant));
        participant.set_phase(Phase::Busy);
        let job = job.then(Box::new(move |applied| match applied {
            Some(_) => core.end(&ended, outcome),
            None if durable => ended.set_phase(before),
            None => core.end_unlogged(&ended, outcome),
        }));
        fail_point::reached("worker.before_decision");
        if durable {
            self.pipeline.submit(job).await?;
        } else if let Err(error) = self.pipeline.submit(job.buffered()).await {
            tracing::debug!(id = %participant.id, %error, "a decision is deferred");
        }
        fail_point::reached("worker.decided");
        Ok(())
    }

    /// Ends a participant whose decision is not in the log yet.
    fn end_unlogged(&self, participant: &Participant, outcome: Outcome) {
        if !self.pipeline.is_closed()
            && self.engine.transaction_state(participant.id) != TransactionState::Unknown
        {
            self.pipeline.defer(decision_frame(participant, outcome));
            // A prepare that this worker does not know to be made may still commit under the next
            // leader.
            if matches!(participant.phase(), Phase::Prepared(_) | Phase::Busy) {
                self.engine.assume_decided(participant.id, commit_timestamp(outcome));
            }
        }
        self.end(participant, outcome);
    }

    fn end(&self, participant: &Participant, outcome: Outcome) {
        if let Outcome::Committed(rows) = outcome {
            self.note_holder(participant, Work { rows, schema: participant.schema() });
        }
        let sizes = self.participants.end(participant, outcome);
        if let Outcome::Committed(at) = outcome {
            self.sizes.add(at, &sizes);
        }
    }
}

/// A frame of a transaction that goes on. Its end waits for it, even when the call is given up
/// meanwhile: the log must not have them the other way round.
fn intermediate_job(participant: &Arc<Participant>, frame: Frame) -> Job {
    participant.set_phase(Phase::Writing);
    let participant = Arc::clone(participant);
    Job::stamped(frame).buffered().then(Box::new(move |_| participant.set_phase(Phase::Open)))
}

/// A transaction's changes before its end.
fn provisional(participant: &Participant, plan: Plan) -> Frame {
    plan.frame(|changes| Record::Provisional { transaction: participant.id, at: STAMP, changes })
}

pub(crate) fn abort_frame(transaction: TransactionId) -> Frame {
    vec![(TRANSACTIONS_SHARD, Record::Decide { transaction, outcome: None })]
}

fn decision_frame(participant: &Participant, outcome: Outcome) -> Frame {
    let transaction = participant.id;
    let mut frame = vec![(
        TRANSACTIONS_SHARD,
        Record::Decide { transaction, outcome: commit_timestamp(outcome) },
    )];
    frame.extend(participant.with_explicit_locks(|locks| locks.removal(transaction)));
    frame
}

fn commit_timestamp(outcome: Outcome) -> Option<Timestamp> {
    match outcome {
        Outcome::Committed(at) => Some(at),
        Outcome::Aborted => None,
    }
}
