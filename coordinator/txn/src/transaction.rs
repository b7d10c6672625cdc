//! The coordinator's side of transactions: see [`rpc::worker_api`] for the protocol.
//!
//! A [`Transaction`] is what a statement (or a block) does at the groups under one id. A statement
//! by itself whose writes all go to one group commits in one message, and needs an id only where
//! that group is replicated. A session's state from BEGIN to COMMIT is
//! [`crate::transaction_block`].

pub mod moved_rows;

mod at_owner;
mod buffer;
mod commit;
mod inserted;
mod lock_reads;
mod locks_alone;
mod moves;
mod refusals;

pub mod row_watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use batch::read_log::ReadLog;
use bytes::Bytes;
use common::error::Report;
use common::ids::{
    CatalogVersion, GroupId, OwnWrites, PartitionId, RelationId, Timestamp, TransactionId,
};
use common::sqlstate::SqlState;
use futures::future::join_all;
use rpc::worker_api::{
    FoundRow, LockWait, Outcome, PartitionWrites, Precondition, ReadingTransaction, UndoRequest,
    WriteRequest, WriteResponse,
};
use schema::write_set::{Refusal, RefusalKind, WriteSet};

use self::buffer::{Buffered, WriteBuffer};
use self::inserted::InsertedRows;
use self::moves::WrittenPartitions;
use self::row_watch::RowWatch;
use crate::coordinator::Coordinator;
use crate::transaction::moved_rows::MovedRows;

pub use commit::commit_statement;
pub use moves::is_stale;

/// How often a decision is sent to a participant that does not answer; then it finds out by itself.
const DECIDE_ATTEMPTS: u32 = 5;
/// Between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long an abort waits for its participants; those that have not answered by then are notified
/// in the background.
const ABORT_WAIT: Duration = Duration::from_secs(2);

/// How a commit ended.
#[derive(Debug)]
pub enum Committed {
    At(Timestamp),
    /// Nothing was written.
    Refused(Refusal),
}

/// Whether a participant has answered: from then on it must be there.
#[derive(Clone, Debug, Default)]
pub struct Known(Arc<AtomicBool>);

impl Known {
    /// Whether it has answered.
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Notes that it has.
    pub fn set(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// What a transaction knows of one of its groups.
#[derive(Clone, Debug, Default)]
struct Participant {
    known: Known,
    /// The last stage in which it was asked for something.
    stage: u32,
}

/// A position in a transaction, to go back to.
#[derive(Clone, Debug, Default)]
pub struct Mark {
    /// The timestamp of the newest write before it.
    written: Timestamp,
    /// The stage that ends there; 0 before the first.
    stage: u32,
    /// Whether something was written before it that was not undone.
    has_written: bool,
    /// What was buffered there. It may have been sent since, with a later timestamp, and a return
    /// voids that.
    buffer: WriteBuffer,
    /// How many partitions were written before it.
    partitions: usize,
    /// How many steps [`MovedRows`] had.
    moves: usize,
    /// Whether the transaction had turned to a group before it, and so may hold locks from then.
    pub follows_locks: bool,
}

/// What a serializable transaction has read, and when.
#[derive(Clone, Debug)]
pub struct SerializableReads {
    pub snapshot: Timestamp,
    pub log: Arc<ReadLog>,
}

/// A transaction with an id. One that is dropped without an end is aborted in the background.
pub struct Transaction {
    coordinator: Arc<Coordinator>,
    id: TransactionId,
    participants: BTreeMap<GroupId, Participant>,
    /// The timestamp of the newest write that was answered.
    written: Arc<AtomicU64>,
    /// Each position that was marked, and each return to one, began the next; see
    /// [`rpc::worker_api::LockRequest::stage`].
    stage: u32,
    /// Whether something is written that is not undone.
    has_written: bool,
    /// The key spaces that were written.
    relations: BTreeSet<RelationId>,
    /// The partitions that stay where they are for it; see [`moves`].
    claimed: BTreeSet<PartitionId>,
    partitions: WrittenPartitions,
    buffer: WriteBuffer,
    /// Of the running statements, the outermost first.
    watches: Vec<Weak<RowWatch>>,
    /// See [`lock_reads`].
    lock_reads: Option<Arc<ReadLog>>,
    /// Whether it has locked a row of a commit that was not durable yet.
    has_dependencies: bool,
    inserted: InsertedRows,
    /// The log of the session's cursors, once it has steps of this transaction.
    moved: Option<Arc<MovedRows>>,
    serializable: Option<SerializableReads>,
    /// See [`WriteRequest::snapshot`].
    snapshot: Option<Timestamp>,
    /// A timestamp from before its commit was sent, which that cannot be below.
    commits_since: Timestamp,
    /// Whether schema changes follow its commit, so that the groups must remember that until then.
    has_schema_changes: bool,
    ended: bool,
}

impl Transaction {
    /// Begins.
    pub async fn begin(coordinator: &Arc<Coordinator>) -> Result<Self, Report> {
        let id = TransactionId(coordinator.take_ids(1).await?.start);
        Ok(Self {
            coordinator: Arc::clone(coordinator),
            id,
            participants: BTreeMap::new(),
            written: Arc::default(),
            stage: 1,
            has_written: false,
            relations: BTreeSet::new(),
            claimed: BTreeSet::new(),
            partitions: WrittenPartitions::default(),
            buffer: WriteBuffer::default(),
            watches: Vec::new(),
            lock_reads: None,
            has_dependencies: false,
            inserted: InsertedRows::default(),
            moved: None,
            serializable: None,
            snapshot: None,
            commits_since: Timestamp(id.0),
            has_schema_changes: false,
            ended: false,
        })
    }

    /// These reads are validated when it commits. Nothing may have been written yet.
    pub fn validate(&mut self, reads: Option<SerializableReads>) {
        self.serializable = reads;
    }

    /// Notes the snapshot at which all its statements read.
    pub(crate) fn keep_snapshot(&mut self, snapshot: Timestamp) {
        self.snapshot = Some(snapshot);
    }

    /// The snapshot of its block above READ COMMITTED, also while the block reads the newest rows.
    pub fn kept_snapshot(&self) -> Option<Timestamp> {
        self.snapshot
    }

    /// Notes that it drops a table. That writes all its rows, so a serializable transaction must
    /// validate its reads.
    pub(crate) fn note_dropped_rows(&mut self) {
        let has_read = |reads: &SerializableReads| !reads.log.by_group().is_empty();
        self.has_written |= self.serializable.as_ref().is_some_and(has_read);
    }

    /// The groups that must prepare its writes; none when it has not written.
    pub fn prepare_participants(&self) -> Vec<GroupId> {
        if self.has_written { self.participants.keys().copied().collect() } else { Vec::new() }
    }

    /// Whether it has written rows (or entries) of a key space.
    pub fn has_written(&self, relation: RelationId) -> bool {
        self.relations.contains(&relation)
    }

    /// Notes that groups have filled a key space of its own, which then counts as written.
    pub(crate) fn note_filled(&mut self, relation: RelationId) {
        self.relations.insert(relation);
    }

    /// Notes a row that it has just inserted.
    pub fn note_inserted(&mut self, relation: RelationId, key: Bytes) {
        self.inserted.add(relation, key);
    }

    /// Whether a row that was [noted](Self::note_inserted) is known to be there still.
    pub fn has_inserted(&self, relation: RelationId, key: &[u8]) -> bool {
        self.inserted.contains(relation, key)
    }

    /// Undoing its writes will undo their steps in this log too.
    pub fn undo_with(&mut self, log: &Arc<MovedRows>) {
        self.moved = Some(Arc::clone(log));
    }

    /// Its id.
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// The coordinator that runs it.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        &self.coordinator
    }

    /// What a statement that begins now sees of its writes, and who must know it still.
    pub fn reading(&self) -> ReadingTransaction {
        let writes = OwnWrites {
            transaction: self.id,
            up_to: Timestamp(self.written.load(Ordering::Acquire)),
        };
        let known = self.participants.iter().filter(|(_, participant)| participant.known.get());
        ReadingTransaction { writes, known_at: known.map(|(group, _)| *group).collect() }
    }

    /// Notes that a group holds something of it; done before the group is asked, so that an
    /// unanswered call is cleaned up as well. Who has asked notes in the answer whether it was
    /// answered.
    pub fn touch(&mut self, group: GroupId) -> Known {
        self.participant(group).known.clone()
    }

    fn participant(&mut self, group: GroupId) -> &mut Participant {
        let (coordinator, id) = (&self.coordinator, self.id);
        let participant = self.participants.entry(group).or_insert_with(|| {
            coordinator.transactions.touch(id, group);
            telemetry::sample::reach([group.0]);
            Participant::default()
        });
        participant.stage = self.stage;
        participant
    }

    /// The stage that it is in.
    pub fn stage(&self) -> u32 {
        self.stage
    }

    /// The position that has been reached. Nothing may be on its way.
    pub fn mark(&mut self) -> Mark {
        self.stage += 1;
        let written = Timestamp(self.written.load(Ordering::Acquire));
        Mark {
            written,
            stage: self.stage - 1,
            has_written: self.has_written,
            buffer: self.buffer.clone(),
            partitions: self.partitions.len(),
            moves: self.moved.as_ref().map_or(0, |log| log.steps()),
            follows_locks: !self.participants.is_empty(),
        }
    }

    /// Undoes everything that was written since, and lets go of what was locked since.
    pub async fn undo(&mut self, to: &Mark) -> Result<(), Report> {
        self.go_back(to, to.stage).await
    }

    /// The same, except that the locks stay. A write that `was_refused` has no timestamp, but has
    /// left its traces here.
    pub async fn undo_writes(&mut self, to: &Mark, was_refused: bool) -> Result<(), Report> {
        let is_unwritten = !was_refused && self.written.load(Ordering::Acquire) == to.written.0;
        if is_unwritten { Ok(()) } else { self.go_back(to, self.stage).await }
    }

    /// Undoes the writes since a mark, and frees the locks that came after the stage `kept`.
    async fn go_back(&mut self, to: &Mark, kept: u32) -> Result<(), Report> {
        self.live_watches().for_each(|watch| watch.go_back(to.stage));
        self.stage += 1;
        self.inserted.clear();
        let (id, coordinator, written, stage) =
            (self.id, &self.coordinator, &self.written, self.stage);
        let calls = self
            .participants
            .iter_mut()
            .filter(|(_, participant)| participant.stage > to.stage)
            .map(|(group, participant)| {
                let request = UndoRequest {
                    transaction: id,
                    after: to.written,
                    to: kept,
                    stage,
                    is_known: participant.known.get(),
                };
                let leader = coordinator.leader(*group);
                async move {
                    let at = leader?.undo(request).await?;
                    // Later marks are above what was undone.
                    written.fetch_max(at.0, Ordering::AcqRel);
                    participant.known.set();
                    participant.stage = kept;
                    Ok::<_, Report>(())
                }
            });
        join_all(calls).await.into_iter().collect::<Result<(), Report>>()?;
        self.has_written = to.has_written;
        self.buffer = to.buffer.clone();
        self.partitions.truncate(to.partitions);
        self.moved.iter().for_each(|log| log.truncate(to.moves));
        Ok(())
    }

    /// Buffers the write of one row that [`rpc::worker_api::WorkerApi::lock_to_write`] has locked,
    /// and that no index can refuse. Answers `false`, and leaves `writes` alone, when they are
    /// more than that or there is no room.
    pub fn buffer(&mut self, version: CatalogVersion, writes: &mut WriteSet) -> bool {
        if writes.len() != 1 || !self.buffer.has_room(writes.bytes()) {
            return false;
        }
        self.has_written = true;
        for (group, parts) in writes.take() {
            for part in parts {
                self.inserted.note(&part);
                let PartitionWrites { relation, partition, writes, .. } = part;
                self.relations.insert(relation);
                self.partitions.add(relation, partition);
                writes.into_iter().for_each(|write| {
                    self.buffer.put(Buffered { version, group, relation, partition, write })
                });
            }
        }
        true
    }

    /// What it has made of a row, if that write is buffered.
    pub fn buffered(&self, relation: RelationId, key: &[u8]) -> Option<Option<FoundRow>> {
        self.buffer
            .get(relation, key)
            .map(|write| write.row.clone().map(|row| FoundRow { version: Timestamp::MAX, row }))
    }

    /// Whether the buffered writes of a row begin with its insert.
    pub(crate) fn has_buffered_insert(&self, relation: RelationId, key: &[u8]) -> bool {
        self.buffer.has_insert(relation, key)
    }

    /// Notes that a lock has returned a row that may not be durable yet.
    pub fn note_dependency(&mut self) {
        self.has_dependencies = true;
    }

    /// Whether a client may see its buffered rows before their owners were asked again.
    pub fn may_show_buffered(&self) -> bool {
        !self.has_dependencies
    }

    /// Whether any write is buffered.
    pub fn has_buffered(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Sends the buffered writes to their owners, as provisional ones.
    pub async fn flush(&mut self, wait: LockWait) -> Result<(), Report> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let (version, writes) = self.buffer.take();
        let refusal = self.requests(version, writes, wait, true).send(&self.coordinator).await?;
        refusal.map_or(Ok(()), |refusal| Err(late_refusal(&self.coordinator, &refusal)))
    }

    /// Writes provisionally, at all owners at once, after what is buffered.
    pub async fn write(
        &mut self,
        version: CatalogVersion,
        writes: &mut WriteSet,
        wait: LockWait,
    ) -> Result<Option<Refusal>, Report> {
        if self.has_buffered() {
            Box::pin(self.flush(wait)).await?;
        }
        let version = self.follow_moves(version, writes, wait).await?;
        self.requests(version, writes.take(), wait, false).send(&self.coordinator).await
    }

    /// Begins to write provisionally; the answer comes from the task, which ends when its handle is
    /// dropped. Nothing may be buffered.
    pub fn begin_write(
        &mut self,
        version: CatalogVersion,
        writes: &mut WriteSet,
        wait: LockWait,
    ) -> WriteInFlight {
        assert!(self.buffer.is_empty(), "writes must not overtake buffered ones");
        let writing = self.requests(version, writes.take(), wait, false);
        let coordinator = Arc::clone(&self.coordinator);
        WriteInFlight(common::tasks::spawn(
            "write",
            async move { writing.send(&coordinator).await },
        ))
    }

    fn requests(
        &mut self,
        catalog_version: CatalogVersion,
        writes: impl IntoIterator<Item = (GroupId, Vec<PartitionWrites>)>,
        wait: LockWait,
        is_admitted: bool,
    ) -> Writing {
        self.has_written = true;
        let (stage, transaction, is_serializable) =
            (self.stage, self.id, self.serializable.is_some());
        let requests = writes.into_iter().map(|(group, partitions)| {
            for part in &partitions {
                self.relations.insert(part.relation);
                self.partitions.add(part.relation, part.partition);
                self.inserted.note(part);
                self.live_watches().for_each(|watch| watch.note(part, stage));
                let new = part.writes.iter().filter(|it| it.precondition == Precondition::Absent);
                let place = (group, part.partition);
                self.note_looked_up(part.relation, place, new.map(|write| &write.key[..]));
            }
            let known = self.touch(group);
            let is_known = known.get();
            (
                group,
                known,
                WriteRequest {
                    catalog_version,
                    transaction,
                    leased: Vec::new(),
                    partitions,
                    wait,
                    is_known,
                    stage,
                    is_serializable,
                    is_admitted,
                    snapshot: self.snapshot,
                },
            )
        });
        let requests = requests.collect();
        Writing { requests, written: Arc::clone(&self.written), reads: self.serializable.clone() }
    }

    /// Aborts and waits until the participants that answer have freed its locks.
    pub async fn abort(mut self) {
        self.abort_now().await;
    }

    /// When this is dropped half-way (a client has gone), dropping the transaction does the rest.
    pub(crate) async fn abort_now(&mut self) {
        let sending = decide(
            &self.coordinator,
            self.id,
            self.participants.keys().copied().collect(),
            Outcome::Aborted,
        );
        if tokio::time::timeout(ABORT_WAIT, sending).await.is_err() {
            self.send_decision(Outcome::Aborted);
        }
        self.finish();
    }

    /// Leaves it to those who know the outcome.
    pub fn finish(&mut self) {
        self.ended = true;
        self.coordinator.transactions.forget(self.id);
    }

    /// Sends the outcome to all participants, in the background.
    pub fn send_decision(&self, outcome: Outcome) {
        let (coordinator, id) = (Arc::clone(&self.coordinator), self.id);
        let participants = self.participants.keys().copied().collect();
        common::tasks::spawn("decide", async move {
            decide(&coordinator, id, participants, outcome).await
        });
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if !self.ended {
            self.send_decision(Outcome::Aborted);
            self.coordinator.transactions.forget(self.id);
        }
    }
}

/// Writes that are on their way to their owners.
#[derive(Debug)]
pub struct WriteInFlight(tokio::task::JoinHandle<Result<Option<Refusal>, Report>>);

impl WriteInFlight {
    /// Waits for the owners' answers.
    pub async fn answer(&mut self) -> Result<Option<Refusal>, Report> {
        (&mut self.0).await.map_err(|error| Report::internal(format!("writing failed: {error}")))?
    }
}

impl Drop for WriteInFlight {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Write requests, ready to go.
struct Writing {
    requests: Vec<(GroupId, Known, WriteRequest)>,
    written: Arc<AtomicU64>,
    /// Of a serializable transaction: what it has read.
    reads: Option<SerializableReads>,
}

impl Writing {
    async fn send(self, coordinator: &Coordinator) -> Result<Option<Refusal>, Report> {
        let (written, reads) = (&self.written, &self.reads);
        let mut calls = self.requests.into_iter().map(|(group, known, request)| {
            let leader = coordinator.leader(group);
            async move {
                let (sent, version) = (request.partitions.clone(), request.catalog_version);
                let transaction = request.transaction;
                let response = leader?.write(request).await?;
                known.set();
                match response {
                    WriteResponse::Written(at) => {
                        written.fetch_max(at.0, Ordering::AcqRel);
                        Ok(None)
                    }
                    WriteResponse::Refused(outcome) => {
                        let refusal = Refusal::find(&sent, &outcome)?;
                        if let (Some(refusal), Some(reads)) = (&refusal, reads) {
                            let place = (transaction, group, version);
                            Box::pin(reads.note_refusal(
                                coordinator,
                                place,
                                &sent,
                                (refusal, &outcome),
                            ))
                            .await?;
                        }
                        Ok(refusal)
                    }
                }
            }
        });
        if calls.len() == 1
            && let Some(only) = calls.next()
        {
            return only.await;
        }
        first_refusal(join_all(calls).await)
    }
}

/// The error of a buffered write that its owner has refused after all: it knows of a new unique
/// index that this node did not.
pub(crate) fn late_refusal(coordinator: &Coordinator, refusal: &Refusal) -> Report {
    let RefusalKind::Duplicate { constraint: Some(index), .. } = refusal.kind else {
        return Report::internal("a locked row has changed");
    };
    let name = coordinator
        .state()
        .index(index)
        .map_or_else(|| index.0.to_string(), |index| index.name.clone());
    Report::new(
        SqlState::UNIQUE_VIOLATION,
        format!("duplicate key value violates unique constraint \"{name}\""),
    )
}

async fn decide(
    coordinator: &Coordinator,
    id: TransactionId,
    participants: Vec<GroupId>,
    outcome: Outcome,
) {
    let calls = participants.into_iter().map(|group| async move {
        for _ in 0..DECIDE_ATTEMPTS {
            let answer = match coordinator.leader(group) {
                Ok(leader) => leader.decide(id, outcome).await,
                Err(error) => Err(error),
            };
            match answer {
                Ok(()) => {
                    common::fail_point::reached("coordinator.decided");
                    return;
                }
                Err(error) => tracing::debug!(%group, %error, "a decision did not arrive"),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    });
    join_all(calls).await;
}

fn first_refusal(answers: Vec<Result<Option<Refusal>, Report>>) -> Result<Option<Refusal>, Report> {
    let mut refusal = None;
    for answer in answers {
        refusal = answer?.or(refusal);
    }
    Ok(refusal)
}
