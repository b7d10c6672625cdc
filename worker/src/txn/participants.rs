//! Transactions at this worker: who has begun here, what they hold, how far they are.
//!
//! # Invariants
//!
//! - A participant is here from the first call of its transaction until its end is applied, or
//!   deferred because the log is full; its locks are released then, and not before.
//! - Calls of one transaction run one after another; an abort ends the one that waits for a lock.
//! - A prepare once made stays until the outcome is known: from the coordinator, or from all other
//!   participants. A participant without a prepare whose coordinator is silent for [`IDLE_LIMIT`]
//!   is aborted.
//! - The outcome is final when the log says so; the log takes the first decision.

use std::collections::{BTreeSet, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{
    CatalogVersion, GroupId, IdMap, IdSet, PartitionId, RelationId, Timestamp, TransactionId,
};
use common::tasks::Flag;
use parking_lot::Mutex;
use rpc::locks::LockMode;
use rpc::worker_api::{Outcome, PartitionWrites};
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::error::{Result, WorkerError};
use crate::locks::announcement::AnnouncedTable;
use crate::locks::early_release::Offer;
use crate::locks::writers::Writing;
use crate::locks::{Held, LockKey, LockTable, Owner};
use crate::sizes::SizeChange;
use crate::txn::explicit_locks::ExplicitLocks;
use crate::txn::hidden_rows::HiddenRows;
use crate::txn::plan::Plan;
use crate::txn::validator::{Entered, KeySets};

/// A participant that has not prepared and is not heard of for this long is aborted.
pub(crate) const IDLE_LIMIT: Duration = Duration::from_secs(10);
/// After this much silence about a session, the worker asks the coordinators whether it still
/// exists.
pub(crate) const DOUBTFUL: Duration = Duration::from_secs(2);
/// Ended transactions that are remembered to refuse their late calls.
const ENDED_MAX: usize = 16_384;

/// How far a participant is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// It takes calls.
    Open,
    /// A write or an undo of its, which goes on, is on the way to the log.
    Writing,
    /// Its commit, prepare or end is on the way to the log.
    Busy,
    /// Its commit or prepare may or may not be in the log, whose sync has failed. Only recovery can
    /// end it.
    InDoubt,
    Prepared(Timestamp),
    Ended(Outcome),
}

#[derive(Debug)]
struct TransactionResources {
    held: Held,
    explicit: ExplicitLocks,
    /// With the stages in which they came.
    writing: Vec<(u32, Writing)>,
    tables: Vec<(u32, AnnouncedTable)>,
    row_shares: SmallVec<RowShare, 2>,
    /// By the timestamps of the writes.
    sizes: Vec<(Timestamp, Vec<(PartitionId, SizeChange)>)>,
    /// Of a serializable transaction: what it has written, what was undone included.
    written: KeySets,
    /// Of one that commits.
    entered: Option<Entered>,
    /// The stage that began with its last return to a savepoint.
    stage: u32,
    heard: Duration,
    /// Something of it is in the log.
    has_written: bool,
    participants: Vec<GroupId>,
    /// No earlier catalog version has the schema changes that it commits.
    schema: CatalogVersion,
    /// The partitions that it has used, which stay in this group until it ends.
    partitions: BTreeSet<PartitionId>,
}

/// The ROW SHARE lock on a table whose rows a transaction has locked. It enters the lock table only
/// when another transaction locks that table ([`crate::locks::tables`]).
#[derive(Debug)]
struct RowShare {
    stage: u32,
    relation: RelationId,
    held: Option<Box<Held>>,
}

/// A row that a transaction has from a commit which was not durable then.
#[derive(Clone, Debug)]
pub(crate) struct Dependency {
    pub(crate) row: (RelationId, Bytes),
    pub(crate) offer: Offer,
}

/// One transaction here.
#[derive(Debug)]
pub(crate) struct Participant {
    pub(crate) id: TransactionId,
    /// Held by the call that runs.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    /// Held by who asks the other participants.
    pub(crate) asking: tokio::sync::Mutex<()>,
    /// Raised when it shall be aborted, for the call that waits for a lock.
    pub(crate) aborting: Flag,
    pub(crate) dependencies: Mutex<Vec<Dependency>>,
    pub(super) hidden: Mutex<HiddenRows>,
    /// The relations in which it has deleted rows.
    pub(super) deleted_from: Mutex<BTreeSet<RelationId>>,
    /// The number of the client's session that it belongs to; 0 as long as no call has named it.
    session: AtomicI32,
    phase: Mutex<Phase>,
    phase_changed: Notify,
    resources: Mutex<TransactionResources>,
}

impl Participant {
    fn new(id: TransactionId, locks: &Arc<LockTable>, now: Duration) -> Self {
        let resources = TransactionResources {
            held: Held::new(locks, Owner::Transaction(id)),
            explicit: ExplicitLocks::default(),
            writing: Vec::new(),
            tables: Vec::new(),
            row_shares: SmallVec::new(),
            sizes: Vec::new(),
            written: KeySets::default(),
            entered: None,
            stage: 0,
            heard: now,
            has_written: false,
            participants: Vec::new(),
            schema: CatalogVersion::default(),
            partitions: BTreeSet::new(),
        };
        Self {
            id,
            turn: Arc::default(),
            asking: tokio::sync::Mutex::default(),
            aborting: Flag::default(),
            dependencies: Mutex::default(),
            hidden: Mutex::default(),
            deleted_from: Mutex::default(),
            session: AtomicI32::new(0),
            phase: Mutex::new(Phase::Open),
            phase_changed: Notify::new(),
            resources: Mutex::new(resources),
        }
    }

    pub(crate) fn session(&self) -> i32 {
        self.session.load(Ordering::Relaxed)
    }

    /// Notes the session, where a call names it.
    pub(crate) fn set_session(&self, session: i32) {
        if session != 0 {
            self.session.store(session, Ordering::Relaxed);
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.lock()
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        *self.phase.lock() = phase;
        self.phase_changed.notify_waiters();
    }

    /// Waits until nothing of it is on the way to the log.
    pub(crate) async fn not_busy(&self) -> Phase {
        self.wait_for(|phase| !matches!(phase, Phase::Writing | Phase::Busy)).await
    }

    /// Whether its client may know of its end already. A commit in one phase is answered only after
    /// its locks are released.
    pub(crate) fn may_be_acknowledged(&self) -> bool {
        match self.phase() {
            Phase::Open | Phase::Writing => false,
            Phase::Busy => {
                self.aborting.is_raised() || !self.resources.lock().participants.is_empty()
            }
            Phase::InDoubt | Phase::Prepared(_) | Phase::Ended(_) => true,
        }
    }

    /// Waits until it has ended.
    pub(crate) async fn ended(&self) -> Phase {
        self.wait_for(|phase| matches!(phase, Phase::Ended(_))).await
    }

    async fn wait_for(&self, is_it: impl Fn(Phase) -> bool) -> Phase {
        loop {
            let (changed, phase) = (self.phase_changed.notified(), self.phase());
            if is_it(phase) {
                return phase;
            }
            changed.await;
        }
    }

    /// Notes a sign of life.
    pub(crate) fn hear(&self, now: Duration) {
        self.resources.lock().heard = now;
    }

    /// When it was last heard of.
    pub(crate) fn heard(&self) -> Duration {
        self.resources.lock().heard
    }

    /// Keeps locks until the end, or until the transaction rolls back before that stage; as all
    /// that is kept.
    pub(crate) fn keep(&self, stage: u32, held: Held) {
        self.resources.lock().held.absorb_in(stage, held);
    }

    pub(crate) fn with_held<T>(&self, work: impl FnOnce(&mut Held) -> T) -> T {
        work(&mut self.resources.lock().held)
    }

    /// Spills its locks. The caller has its turn, so no other call needs them meanwhile.
    pub(crate) fn spill_locks(&self, locks: &Arc<LockTable>) {
        let none = Held::new(locks, Owner::Transaction(self.id));
        let mut held = std::mem::replace(&mut self.resources.lock().held, none);
        held.spill();
        let resources = &mut *self.resources.lock();
        let meanwhile = std::mem::replace(&mut resources.held, held);
        resources.held.absorb(meanwhile);
    }

    /// Notes that it uses partitions; answers those that it did not before.
    pub(crate) fn add_partitions(&self, partitions: &[PartitionId]) -> SmallVec<PartitionId, 4> {
        let used = &mut self.resources.lock().partitions;
        partitions.iter().copied().filter(|partition| used.insert(*partition)).collect()
    }

    /// Takes back what [`Self::add_partitions`] has answered.
    pub(crate) fn remove_partitions(&self, partitions: &[PartitionId]) {
        self.resources.lock().partitions.retain(|used| !partitions.contains(used));
    }

    pub(crate) fn uses(&self, partition: PartitionId) -> bool {
        self.resources.lock().partitions.contains(&partition)
    }

    /// Whether it may have been prepared before this term, which does not know its partitions.
    pub(crate) fn is_recovered(&self) -> bool {
        matches!(self.phase(), Phase::Prepared(_) | Phase::Busy)
            && self.resources.lock().partitions.is_empty()
    }

    /// Works on the list of the locks that it has asked for by name.
    pub(crate) fn with_explicit_locks<T>(&self, work: impl FnOnce(&mut ExplicitLocks) -> T) -> T {
        work(&mut self.resources.lock().explicit)
    }

    /// The tables and global indexes that it writes.
    pub(crate) fn written_relations(&self) -> Vec<RelationId> {
        self.resources
            .lock()
            .writing
            .iter()
            .flat_map(|(_, writing)| writing.relations())
            .copied()
            .collect()
    }

    /// Whether it is entered as a writer of all their relations.
    pub(crate) fn is_writer_of(&self, writes: &[PartitionWrites]) -> bool {
        let entered = &self.resources.lock().writing;
        writes.iter().all(|part| {
            entered.iter().any(|(_, writing)| writing.relations().contains(&part.relation))
        })
    }

    /// Keeps a table's lock announced.
    pub(crate) fn keep_table(&self, stage: u32, table: AnnouncedTable) {
        self.resources.lock().tables.push((stage, table));
    }

    /// Notes that it is about to lock rows of a relation.
    pub(crate) fn note_row_share(&self, stage: u32, relation: RelationId) {
        let shares = &mut self.resources.lock().row_shares;
        if shares.iter().all(|share| share.relation != relation) {
            shares.push(RowShare { stage, relation, held: None });
        }
    }

    /// Keeps a catalog state from being passed.
    pub(crate) fn keep_writing(&self, stage: u32, writing: Writing) {
        let mut resources = self.resources.lock();
        if !resources.writing.iter().any(|(_, earlier)| earlier.covers(&writing)) {
            resources.writing.push((stage, writing));
        }
    }

    /// Lets go of what came in later stages than this.
    pub(crate) fn go_back(&self, stage: u32) {
        let mut resources = self.resources.lock();
        resources.held.go_back(stage);
        resources.explicit.go_back(stage);
        resources.writing.retain(|(came, _)| *came <= stage);
        resources.tables.retain(|(came, _)| *came <= stage);
        resources.row_shares.retain(|share| share.stage <= stage);
    }

    /// Adds to what its commit changes of partitions' sizes.
    pub(crate) fn add_sizes(&self, at: Timestamp, sizes: Vec<(PartitionId, SizeChange)>) {
        self.resources.lock().sizes.push((at, sizes));
    }

    /// Visits what its commit would change of partitions' sizes.
    pub(crate) fn visit_sizes(&self, visit: impl FnMut(&(PartitionId, SizeChange))) {
        self.resources.lock().sizes.iter().flat_map(|(_, sizes)| sizes).for_each(visit);
    }

    /// Remembers keys for the validation.
    pub(crate) fn remember(&self, plan: &Plan) {
        plan.add_keys(&mut self.resources.lock().written);
    }

    /// What it has written, if it was remembered.
    pub(crate) fn written(&self) -> KeySets {
        self.resources.lock().written.clone()
    }

    /// Protects what was validated until the end.
    pub(crate) fn keep_entered(&self, entered: Entered) {
        self.resources.lock().entered = Some(entered);
    }

    /// Refuses a call from before the last undo.
    pub(crate) fn refuse_late(&self, stage: u32) -> Result<()> {
        if stage < self.resources.lock().stage { Err(WorkerError::Undone(self.id)) } else { Ok(()) }
    }

    /// Notes that the writes above `after` are undone, with which that stage begins.
    pub(crate) fn set_undone(&self, after: Timestamp, stage: u32) {
        let mut resources = self.resources.lock();
        resources.stage = stage;
        resources.sizes.retain(|(at, _)| *at <= after);
    }

    pub(crate) fn has_written(&self) -> bool {
        self.resources.lock().has_written
    }

    pub(crate) fn set_written(&self) {
        self.resources.lock().has_written = true;
    }

    /// The other groups that prepare it.
    pub(crate) fn others(&self, me: GroupId) -> Vec<GroupId> {
        let is_other = |group: &GroupId| ![me, GroupId::CATALOG].contains(group);
        self.resources.lock().participants.iter().copied().filter(is_other).collect()
    }

    pub(crate) fn schema(&self) -> CatalogVersion {
        self.resources.lock().schema
    }

    pub(crate) fn set_schema(&self, version: CatalogVersion) {
        self.resources.lock().schema = version;
    }

    pub(crate) fn set_participants(&self, participants: Vec<GroupId>) {
        self.resources.lock().participants = participants;
    }
}

#[derive(Debug, Default)]
struct Ended {
    order: VecDeque<TransactionId>,
    outcomes: IdSet<TransactionId>,
}

/// All transactions at this worker.
#[derive(Debug)]
pub(crate) struct Participants {
    locks: Arc<LockTable>,
    live: Mutex<IdMap<TransactionId, Arc<Participant>>>,
    ended: Mutex<Ended>,
}

impl Participants {
    pub(crate) fn new(locks: &Arc<LockTable>) -> Self {
        Self { locks: Arc::clone(locks), live: Mutex::default(), ended: Mutex::default() }
    }

    /// One that is here.
    pub(crate) fn get(&self, id: TransactionId) -> Option<Arc<Participant>> {
        self.live.lock().get(&id).cloned()
    }

    /// Whether none is here.
    pub(crate) fn is_empty(&self) -> bool {
        self.live.lock().is_empty()
    }

    /// All that are here.
    pub(crate) fn all(&self) -> Vec<Arc<Participant>> {
        self.live.lock().values().cloned().collect()
    }

    /// The participant, made if it is new and `may_begin` (asked under the lock under which ends
    /// are noted) agrees.
    pub(crate) fn enter(
        &self,
        id: TransactionId,
        now: Duration,
        may_begin: impl FnOnce() -> bool,
    ) -> Result<Arc<Participant>> {
        let mut live = self.live.lock();
        if let Some(participant) = live.get(&id) {
            participant.hear(now);
            return Ok(Arc::clone(participant));
        }
        if self.ended.lock().outcomes.contains(&id) || !may_begin() {
            return Err(WorkerError::TransactionEnded(id));
        }
        let participant = Arc::new(Participant::new(id, &self.locks, now));
        live.insert(id, Arc::clone(&participant));
        Ok(participant)
    }

    /// Enters ROW SHARE into the lock table for each transaction that has locked rows of a table.
    /// The table must be announced, so that later ones take that lock themselves.
    pub(crate) fn enter_row_shares(&self, relation: RelationId) {
        for participant in self.all() {
            let shares = &mut participant.resources.lock().row_shares;
            let is_missing = |it: &&mut RowShare| it.relation == relation && it.held.is_none();
            let Some(share) = shares.iter_mut().find(is_missing) else { continue };
            let mut held = Held::new(&self.locks, Owner::Transaction(participant.id));
            if held.take_free(&LockKey::Table(relation), LockMode::RowShare) {
                share.held = Some(Box::new(held));
            }
        }
    }

    /// Notes a sign of life of those that are here.
    pub(crate) fn hear(&self, ids: &[TransactionId], now: Duration) {
        let live = self.live.lock();
        for participant in ids.iter().filter_map(|id| live.get(id)) {
            participant.hear(now);
        }
    }

    /// Ends one whose end is applied (or that left nothing in the log): its locks go, those who
    /// wait for its outcome go on. Answers what its writes change of partitions' sizes.
    pub(crate) fn end(
        &self,
        participant: &Participant,
        outcome: Outcome,
    ) -> Vec<(PartitionId, SizeChange)> {
        self.forbid(participant.id);
        self.live.lock().remove(&participant.id);
        let (held, row_shares, writing, tables, sizes, entered) = {
            let mut resources = participant.resources.lock();
            let none = Held::new(&self.locks, Owner::Transaction(participant.id));
            (
                std::mem::replace(&mut resources.held, none),
                std::mem::take(&mut resources.row_shares),
                std::mem::take(&mut resources.writing),
                std::mem::take(&mut resources.tables),
                std::mem::take(&mut resources.sizes),
                resources.entered.take(),
            )
        };
        participant.set_phase(Phase::Ended(outcome));
        participant.aborting.raise();
        drop(entered);
        drop(row_shares);
        drop(held);
        drop(writing);
        drop(tables);
        sizes.into_iter().flat_map(|(_, sizes)| sizes).collect()
    }

    /// Refuses later calls of a transaction.
    pub(crate) fn forbid(&self, id: TransactionId) {
        let mut ended = self.ended.lock();
        if ended.outcomes.insert(id) {
            ended.order.push_back(id);
            if ended.order.len() > ENDED_MAX
                && let Some(oldest) = ended.order.pop_front()
            {
                ended.outcomes.remove(&oldest);
            }
        }
    }
}

/// Does the work of a call, unless the transaction is aborted meanwhile.
pub(crate) async fn unless_aborted<T>(
    participant: &Participant,
    work: Pin<&mut impl Future<Output = Result<T>>>,
) -> Result<T> {
    let ended = || Err(WorkerError::TransactionEnded(participant.id));
    let (mut work, mut aborted) = (work, std::pin::pin!(participant.aborting.raised()));
    // Only work that has to wait registers with the flag.
    std::future::poll_fn(|context| match participant.aborting.is_raised() {
        true => Poll::Ready(ended()),
        false => match work.as_mut().poll(context) {
            Poll::Pending => aborted.as_mut().poll(context).map(|()| ended()),
            done @ Poll::Ready(_) => done,
        },
    })
    .await
}
