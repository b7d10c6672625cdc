//! The API of a group's leader, for coordinators and for other groups.
//!
//! # Transactions
//!
//! A statement or a transaction block is a transaction with an id from the oracle. At each group
//! that it touches it has a *participant*, which holds row locks, provisional writes and, later, a
//! prepare:
//!
//! 1. [`WorkerApi::lock`] and [`WorkerApi::write`] take row locks; writes of a statement that
//!    commits by itself travel in [`CommitRequest::writes`] instead, so that the common statement
//!    is one message. A write that nothing can refuse once its row is locked needs no call of its
//!    own either: after [`WorkerApi::lock_to_write`] the coordinator may buffer it until the
//!    commit.
//! 2. One group: [`WorkerApi::commit`] appends all shards' changes as one framed record, takes the
//!    commit timestamp after the locks are held, and answers it. Several groups:
//!    [`WorkerApi::prepare`] at all of them in one round, each with the names of all. Each takes a
//!    prepare timestamp after its locks are held and makes its prepare durable. The
//!    transaction **is committed** once all prepares are durable; its commit timestamp is the
//!    largest prepare timestamp. The client gets its answer then; [`WorkerApi::decide`] follows
//!    without anyone waiting. Before that, [`WorkerApi::undo`] voids what a group was asked to
//!    write since a timestamp: ROLLBACK TO. A savepoint itself costs no message: it is the
//!    timestamp of the last write that was answered, because every later one gets a higher one.
//!    The locks that were taken since go, too ([`LockRequest::stage`]).
//! 3. Whoever meets an undecided prepare (a reader, or a participant whose coordinator is gone)
//!    asks every named participant by [`WorkerApi::prepare_outcome_of`]; a participant that has not
//!    prepared answers *forbidden* and will refuse that prepare for ever, so the outcome is the
//!    same for everybody.
//!
//! A serializable transaction's commit or prepare carries what it has read ([`Validation`]); a
//! group where it has only read prepares too. One that has only locked sends each group a commit
//! without writes, which fails where its locks are gone.
//!
//! # Remembered outcomes
//!
//! A group remembers a commit for as long as one of its participants is undecided, and otherwise
//! for a limited time. So a coordinator that asks late may get [`PrepareOutcome::Forgotten`], and
//! must then report the outcome as unknown. A commit with schema changes names
//! [`GroupId::CATALOG`] as one more participant, which is never asked, and which counts as
//! undecided until those changes are made.
//!
//! # Versions and epochs
//!
//! Each request names the catalog version that it was planned with and the epoch of each partition;
//! a group that knows a newer epoch answers SQLSTATE 55000 with `retryable` set and the message
//! `partition map is stale`, and the coordinator plans again. A group that knows only an older
//! version first waits (bounded) for the catalog to send it the newer one.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use common::error::Report;
use common::ids::{
    CatalogVersion, Epoch, GroupId, Oid, OwnWrites, PartitionId, RelationId, ShardId, Timestamp,
    TransactionId,
};
use futures::Stream;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
pub use telemetry::tally::RowsRead;

use crate::advisory_api::{AdvisoryReply, AdvisoryRequest};
use crate::handover_api::{HandoverReply, HandoverRequest};
use crate::locks::{AdvisoryKey, EndOfWait, HeldLock, LockWaiter, WaitTicket};
pub use crate::locks::{LockMode, LockWait, WaitLimit};
use crate::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use crate::reads::{ReadRequest, ReadResponse};
use crate::row_change::{ChangeRequest, ChangeResponse};

/// The answer to a call: an error is what the client may see.
pub type Answer<T> = Result<T, Report>;

/// A call in progress. Traits that a whole node implements return it instead of using
/// `async_trait`, whose lifetime bounds make the compiler prove the node `Sync` again and again.
pub type Answering<'a, T> = BoxFuture<'a, Answer<T>>;

/// Batches as they come; dropping the stream cancels the work that produces them.
pub type BatchStream = Pin<Box<dyn Stream<Item = Answer<RecordBatch>> + Send>>;

/// A partition as the sender believes it to be owned.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct PartitionRef {
    pub id: PartitionId,
    pub epoch: Epoch,
    pub shard: ShardId,
}

/// Which state a read sees.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReadAt {
    /// The owner's newest committed state: for a read of one partition outside any snapshot.
    Newest,
    /// Exactly the commits at or below the timestamp.
    Snapshot(Timestamp),
}

/// What every read carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReadContext {
    pub catalog_version: CatalogVersion,
    pub at: ReadAt,
    /// The reader's own provisional writes that it sees.
    pub own: Option<OwnWrites>,
    /// As [`LockRequest::is_known`], of the reader's transaction: without its writes the answer
    /// would be wrong.
    pub is_known: bool,
    /// For a table that is locked against readers.
    pub wait: LockWait,
    /// Any replica whose closed timestamp has passed the snapshot may answer.
    pub may_follow: bool,
}

impl ReadContext {
    /// The snapshot, if a follower may answer.
    pub fn follower_snapshot(&self) -> Option<Timestamp> {
        match self.at {
            ReadAt::Snapshot(at) if self.may_follow && !self.is_known => Some(at),
            ReadAt::Snapshot(_) | ReadAt::Newest => None,
        }
    }
}

/// What the reads of a statement have in common, whichever groups they go to.
#[derive(Clone, Debug)]
pub struct Reading {
    pub catalog_version: CatalogVersion,
    pub at: ReadAt,
    pub own: Option<ReadingTransaction>,
    pub wait: LockWait,
    /// As [`ReadContext::may_follow`].
    pub may_follow: bool,
}

/// The transaction that a reader belongs to.
#[derive(Clone, Debug)]
pub struct ReadingTransaction {
    pub writes: OwnWrites,
    /// The groups where it holds something that its reads rely on.
    pub known_at: Vec<GroupId>,
}

impl Reading {
    /// What a read at that group carries.
    pub fn at_group(&self, group: GroupId) -> ReadContext {
        let own = self.own.as_ref();
        ReadContext {
            catalog_version: self.catalog_version,
            at: self.at,
            own: own.map(|own| own.writes),
            is_known: own.is_some_and(|own| own.known_at.contains(&group)),
            wait: self.wait,
            may_follow: self.may_follow,
        }
    }
}

/// Point reads in one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetRequest {
    pub context: ReadContext,
    pub relation: RelationId,
    pub partition: PartitionRef,
    /// Encoded keys, without the relation id.
    pub keys: Vec<Bytes>,
}

/// A row as it was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundRow {
    /// The timestamp of the commit that wrote it; [`Timestamp::MAX`] for the reader's own
    /// provisional write.
    pub version: Timestamp,
    /// The stored row ([`common::row`]).
    pub row: Bytes,
}

/// A short scan of one partition for the point path: at most `limit` rows, in key order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RangeRequest {
    pub context: ReadContext,
    pub relation: RelationId,
    pub partition: PartitionRef,
    pub lo: Bytes,
    pub hi: Option<Bytes>,
    pub reverse: bool,
    pub limit: u32,
}

/// The rows of a short scan.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RangeResponse {
    pub rows: Vec<(Bytes, FoundRow)>,
    /// Where to go on when the limit was reached: the last key given.
    pub more: bool,
}

/// What a write demands of the key's newest committed state, checked under the row's lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Precondition {
    /// There is no row: else a unique violation of the constraint, which the sender words, see
    /// [`WriteOutcome::Duplicate`].
    Absent,
    /// The row is there in this version: else [`WriteOutcome::Changed`].
    Version(Timestamp),
    /// Anything (the sender has made sure already, or does not care).
    None,
    /// The key is that of an entry in a unique index that is being built, where it may still be
    /// another row's. Such an entry is not removed, and replacing it is a duplicate. The number is
    /// a hash of the own row's key. An older worker does not know this.
    EntryOf(u64),
}

impl Precondition {
    /// [`Self::EntryOf`] the row with this key.
    pub fn entry_of(row_key: &[u8]) -> Self {
        Self::EntryOf(xxhash_rust::xxh3::xxh3_64(row_key))
    }
}

/// One row to write. The group maintains the relation's local indexes itself, and checks unique
/// ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowWrite {
    pub key: Bytes,
    /// The stored row; `None` deletes.
    pub row: Option<Bytes>,
    pub precondition: Precondition,
}

/// Rows to write in one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartitionWrites {
    pub relation: RelationId,
    pub partition: PartitionRef,
    pub writes: Vec<RowWrite>,
    /// For a synchronous global index's entries: what the unique violation is worded with. For
    /// tables it is the primary key's oid.
    pub constraint: Option<Oid>,
}

/// How one write went. All writes of a request are applied, or none when any is not `Done`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOutcome {
    Done,
    /// The precondition [`Precondition::Absent`] failed, or a unique local index has such an entry
    /// already.
    Duplicate {
        /// Position in the request: partition, write.
        at: (u32, u32),
        /// The constraint or unique index.
        constraint: Option<Oid>,
        /// The existing row's table key (encoded), for ON CONFLICT.
        existing: Bytes,
        /// For a serializable transaction: whether another one has lately written that row or entry
        /// after reading its relation. This is a hint, which older nodes neither send nor read.
        #[serde(default)]
        is_contested: bool,
    },
    /// The precondition [`Precondition::Version`] failed: the row was changed or deleted since it
    /// was read.
    Changed {
        at: (u32, u32),
    },
}

/// Locks rows of one partition. Answers, for each key, the newest committed row under the lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LockRequest {
    pub catalog_version: CatalogVersion,
    pub transaction: TransactionId,
    pub relation: RelationId,
    pub partition: PartitionRef,
    pub keys: Vec<Bytes>,
    pub mode: LockMode,
    pub wait: LockWait,
    /// With [`WaitLimit::Skip`](crate::locks::WaitLimit::Skip): no more rows than this, the first
    /// of `keys` that can be locked.
    pub rows_max: Option<u32>,
    /// The transaction has been here before: one that is not here any more (the leader has
    /// restarted or changed) is refused, because its locks are gone.
    pub is_known: bool,
    /// Of the transaction: each savepoint and each return to one begins the next. Calls from before
    /// a return that arrive after it are refused, and the locks that were taken since go with it.
    pub stage: u32,
    /// Early lock release, for one key in [`LockMode::ForNoKeyUpdate`]: the row may be that of a
    /// commit which is not durable yet. Its version is then [`Timestamp::MAX`], and no client may
    /// see it before the transaction has committed, or has read or locked the row again. A
    /// worker that does not know the field waits for the commit.
    #[serde(default)]
    pub may_depend: bool,
}

/// How far the commits of some groups are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitProgress {
    /// No commit above this was acknowledged, or seen by a reader.
    pub visible: Timestamp,
    /// No commit below this waits for the log.
    pub pending: Timestamp,
}

/// What became of one key of a [`LockRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockedRow {
    Found(FoundRow),
    /// The key is locked, and has no row.
    Missing,
    /// It is not locked: another transaction has it, or there were rows enough.
    Skipped,
}

impl LockedRow {
    /// The row, if there is one under the lock.
    pub fn found(self) -> Option<FoundRow> {
        match self {
            Self::Found(row) => Some(row),
            Self::Missing | Self::Skipped => None,
        }
    }
}

/// Locks a table at one group, as LOCK TABLE does.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LockTableRequest {
    pub catalog_version: CatalogVersion,
    pub transaction: TransactionId,
    pub relation: RelationId,
    pub mode: LockMode,
    /// Whether plain reads wait too. A schema change lets them go on with what was there before.
    pub stops_readers: bool,
    pub wait: LockWait,
    /// As [`LockRequest::is_known`].
    pub is_known: bool,
    /// As [`LockRequest::stage`].
    pub stage: u32,
}

/// Provisional writes of a transaction that goes on: they are in the log and the memtable, visible
/// to their own transaction alone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WriteRequest {
    pub catalog_version: CatalogVersion,
    pub transaction: TransactionId,
    pub partitions: Vec<PartitionWrites>,
    pub wait: LockWait,
    /// As [`LockRequest::is_known`].
    pub is_known: bool,
    /// As [`LockRequest::stage`].
    pub stage: u32,
    /// Whether the commit will be validated, so that the keys must be remembered.
    pub is_serializable: bool,
    /// All rows were locked by [`WorkerApi::lock_to_write`], so their partitions' epochs are not
    /// checked again.
    #[serde(default)]
    pub is_admitted: bool,
    /// These partitions are checked in any case, since their [admission](WorkerApi::admit) has no
    /// answer yet. Only coordinators of protocol 16 name any.
    #[serde(default)]
    pub leased: Vec<(RelationId, PartitionRef)>,
    /// The snapshot that the transaction keeps. If a write takes a key that is free now but has a
    /// row there, later reads of that key at this snapshot fail with 40001. A worker that does not
    /// know the field answers them with the new row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Timestamp>,
}

/// The answer to a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteResponse {
    /// Written at that timestamp, which is below those of all later writes; [`Timestamp::MIN`] when
    /// there was nothing to write.
    Written(Timestamp),
    Refused(WriteOutcome),
}

/// Voids what a transaction has written here above `after`, and releases what it has locked after
/// the stage `to`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct UndoRequest {
    pub transaction: TransactionId,
    pub after: Timestamp,
    pub to: u32,
    /// The stage that begins with it.
    pub stage: u32,
    /// As [`LockRequest::is_known`].
    pub is_known: bool,
}

/// What a serializable transaction's commit must hold against: nobody else may have changed, or be
/// about to change, what it has read here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validation {
    /// What it has read, it has read at this timestamp.
    pub snapshot: Timestamp,
    pub reads: Vec<PartitionReads>,
}

/// What was read in one partition: rows, or the absence of rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionReads {
    pub partition: PartitionRef,
    pub relation: RelationId,
    /// The relation is a local index: the table whose rows were read beside it. Keys are those of
    /// the index, without the partition prefix.
    pub rows_of: Option<RelationId>,
    /// From, and to (to the end without).
    pub ranges: Vec<(Bytes, Option<Bytes>)>,
}

/// The last writes of a transaction that touched this group alone, and its commit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommitRequest {
    pub catalog_version: CatalogVersion,
    /// `None`: a statement by itself, all of whose writes are here.
    pub transaction: Option<TransactionId>,
    pub writes: Vec<PartitionWrites>,
    pub wait: LockWait,
    /// As [`LockRequest::is_known`].
    pub is_known: bool,
    /// Of a serializable transaction.
    pub validation: Option<Validation>,
    /// As [`WriteRequest::is_admitted`]. The commit is then logged with its id, as that of a
    /// transaction with provisional writes is.
    #[serde(default)]
    pub is_admitted: bool,
    /// As [`WriteRequest::leased`].
    #[serde(default)]
    pub leased: Vec<(RelationId, PartitionRef)>,
}

/// The answer to a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitResponse {
    Committed(Timestamp),
    /// Nothing was written; a transaction that had an id keeps its locks until it is decided.
    Refused(WriteOutcome),
}

/// The request to prepare one of several groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrepareRequest {
    pub catalog_version: CatalogVersion,
    pub transaction: TransactionId,
    /// All groups whose prepares make the commit.
    pub participants: Vec<GroupId>,
    pub writes: Vec<PartitionWrites>,
    pub wait: LockWait,
    /// As [`LockRequest::is_known`].
    pub is_known: bool,
    /// Of a serializable transaction.
    pub validation: Option<Validation>,
    /// As [`WriteRequest::is_admitted`].
    #[serde(default)]
    pub is_admitted: bool,
    /// As [`WriteRequest::leased`].
    #[serde(default)]
    pub leased: Vec<(RelationId, PartitionRef)>,
}

/// The answer to a prepare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrepareResponse {
    /// Durable; the commit timestamp will not be below this.
    #[serde(rename = "Voted")]
    Prepared(Timestamp),
    Refused(WriteOutcome),
}

/// The end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    Committed(Timestamp),
    Aborted,
}

/// What a participant knows of its own prepare outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PrepareOutcome {
    Prepared(Timestamp),
    Decided(Outcome),
    /// It had not prepared and never will.
    Forbidden,
    /// It will not prepare from now on, but it may have committed and been forgotten. Only a
    /// participant that is still undecided may take this for an abort.
    Forgotten,
}

/// The plan of a fragment: the part of a plan that runs beside the partitions that it reads.
#[derive(Clone)]
pub enum FragmentPlan {
    /// `datafusion-proto` bytes of the physical plan.
    Encoded(Bytes),
    /// The plan itself, for a leader inside this process.
    Local(Arc<dyn LocalPlan>),
}

/// A plan that `query` wraps and unwraps.
pub trait LocalPlan: Any + Send + Sync {
    /// As [`FragmentPlan::Encoded`], for a leader that has left this process since the plan was
    /// made.
    fn encode(&self) -> Answer<Bytes>;
}

impl std::fmt::Debug for FragmentPlan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Encoded(bytes) => write!(f, "Encoded({} bytes)", bytes.len()),
            Self::Local(_) => f.write_str("Local"),
        }
    }
}

/// Runs a fragment and streams its batches.
#[derive(Clone, Debug)]
pub struct FragmentRequest {
    pub context: ReadContext,
    pub plan: FragmentPlan,
    /// Which output partition of the plan to run.
    pub output: u32,
    /// The session settings that functions read (`sql`'s serialised form).
    pub settings: Bytes,
    /// For a fragment that another fragment reads.
    pub share: Option<Share>,
    /// Receives the number of rows that its scans read.
    pub rows_read: RowsRead,
}

/// One reader's part of a fragment's rows. The fragment runs once for all readers that ask at about
/// the same time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// A random number that the readers have in common.
    pub exchange: (u64, u64),
    pub reader: u32,
    pub readers: u32,
    /// The columns whose hash chooses a row's reader. Without any, each reader gets all rows.
    pub keys: Vec<usize>,
    /// So many of the first columns are sent.
    pub columns: usize,
}

/// How far an asynchronous index is behind one partition of its table, at the partition's owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexLag {
    pub index: Oid,
    pub source: PartitionId,
    /// The index has every commit of the partition at or below it.
    pub watermark: Timestamp,
    pub lag_ms: u64,
    /// Committed changes that the index may not have.
    pub changes: u64,
}

/// Changes to the entries of an asynchronous global index, from one source shard's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IndexFeedRequest {
    pub catalog_version: CatalogVersion,
    pub index: Oid,
    /// The key space that is fed. An index that is rebuilt gets another one, whose watermark the
    /// feed of the old one must not move.
    pub storage: RelationId,
    pub source: (GroupId, ShardId),
    /// The watermark that the sender believes the receiver to have; another one makes the receiver
    /// answer its own and change nothing.
    pub after: Timestamp,
    /// The watermark once these changes are in.
    pub up_to: Timestamp,
    pub changes: Vec<IndexFeedChange>,
    /// Ends a rebuild: the source has sent all its entries again as of `up_to`, and its older ones
    /// are to be removed.
    pub ends_rebuild: bool,
}

/// One entry's change, at the commit timestamp of the row's change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IndexFeedChange {
    pub partition: PartitionRef,
    pub at: Timestamp,
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// The size of a partition at its owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionSize {
    pub rows: u64,
    pub bytes: u64,
    /// What open transactions have added or removed.
    #[serde(default)]
    pub uncommitted_rows: i64,
    /// What they have added.
    #[serde(default)]
    pub uncommitted_bytes: u64,
    /// The partition is being counted, so a later answer will be better.
    #[serde(default)]
    pub is_counting: bool,
    /// The rows that commits have written since this leader was first asked. Since protocol 7.
    #[serde(default)]
    pub writes: u64,
    /// The space of all its versions in table files and memtables. Since protocol 17.
    #[serde(default)]
    pub stored_bytes: Option<u64>,
}

/// What an operator asks of a group's disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StorageTask {
    /// CHECKPOINT: flushes the memtables.
    Checkpoint,
    /// VACUUM FULL: returns the space of what was deleted before this timestamp, as far as no
    /// snapshot still sees it.
    Compact(Timestamp),
}

/// What a group's leader does. Two implementations: the leader itself, and the route to it
/// ([`crate::route`]).
pub trait WorkerApi: Send + Sync {
    /// How far the group's commits are, if that is known without a message.
    fn commit_progress(&self) -> Option<CommitProgress> {
        None
    }

    /// What is damaged in its files, if that is known without a message.
    fn damage(&self) -> Option<String> {
        None
    }

    /// See [`crate::host_api::ReplicaStatus::pending_merges`], if that is known without a message.
    fn pending_merges(&self) -> Option<u64> {
        None
    }

    /// Reads rows by key; one answer for each key, in order.
    fn get(&self, request: GetRequest) -> Answering<'_, Vec<Option<FoundRow>>>;
    /// A short scan.
    fn range(&self, request: RangeRequest) -> Answering<'_, RangeResponse>;
    /// Many lookups in one table or index. Protocol 4.
    fn read(&self, request: ReadRequest) -> Answering<'_, ReadResponse>;
    /// Runs a fragment.
    fn fragment(&self, request: FragmentRequest) -> Answering<'_, BatchStream>;
    /// Locks rows.
    fn lock(&self, request: LockRequest) -> Answering<'_, Vec<LockedRow>>;
    /// Locks rows, and admits the transaction as a writer of their partition, as a write does:
    /// schema changes, LOCK TABLE and index builds wait for it. Since protocol 4.
    fn lock_to_write(&self, request: LockRequest) -> Answering<'_, Vec<LockedRow>>;
    /// Coordinators of protocol 16 send this for [`Self::lock_to_write`] without keys. They get a
    /// lease of 0 ms, which is none; see `worker::txn::legacy`.
    fn admit(&self, request: LockRequest, _lease_ms: u32) -> Answering<'_, u32> {
        Box::pin(async move { self.lock_to_write(request).await.map(|_| 0) })
    }
    /// Locks a table until the transaction ends, against what others do at this group.
    fn lock_table(&self, request: LockTableRequest) -> Answering<'_, ()>;
    /// Takes, releases or renews advisory locks. Since protocol 17; older nodes use the next three
    /// calls instead.
    fn advisory(&self, request: AdvisoryRequest) -> Answering<'_, AdvisoryReply>;
    /// Locks an advisory key for the session that `wait` names; answers whether it has it (a wait
    /// with a limit of its own is an error when it ends, one that does not wait is `false`).
    fn advisory_lock(
        &self,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Answering<'_, bool>;
    /// Leaves a session nothing but `keep` of its lock of an advisory key.
    fn advisory_unlock(
        &self,
        session: i32,
        key: AdvisoryKey,
        keep: Option<LockMode>,
    ) -> Answering<'_, ()>;
    /// Keeps the advisory locks of sessions; those of one that is not heard of for a while go.
    fn keep_sessions(&self, sessions: Vec<i32>) -> Answering<'_, ()>;
    /// A session has ended: its advisory locks go.
    fn end_session(&self, session: i32) -> Answering<'_, ()>;
    /// Everybody who waits for a lock here.
    fn lock_waits(&self) -> Answering<'_, Vec<LockWaiter>>;
    /// The tables and advisory keys that are locked here.
    fn held_locks(&self) -> Answering<'_, Vec<HeldLock>>;
    /// Ends one wait, unless it is over.
    fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) -> Answering<'_, ()>;
    /// Ends the waits of a session whose statement is cancelled.
    fn cancel_waits(&self, session: i32) -> Answering<'_, ()>;
    /// Writes provisionally.
    fn write(&self, request: WriteRequest) -> Answering<'_, WriteResponse>;
    /// Voids a transaction's latest writes; answers a timestamp above theirs and below those of all
    /// later ones.
    fn undo(&self, request: UndoRequest) -> Answering<'_, Timestamp>;
    /// Commits on this group alone.
    fn commit(&self, request: CommitRequest) -> Answering<'_, CommitResponse>;
    /// As [`Self::lock_to_write`] and then [`Self::commit`], with the new row computed here. Since
    /// protocol 8.
    fn change_row(&self, request: ChangeRequest) -> Answering<'_, ChangeResponse>;
    /// Prepares a transaction.
    fn prepare(&self, request: PrepareRequest) -> Answering<'_, PrepareResponse>;
    /// Ends a transaction here and frees its locks; of an unknown transaction, does nothing.
    fn decide(&self, transaction: TransactionId, outcome: Outcome) -> Answering<'_, ()>;
    /// Returns the prepare outcome, or forbids the prepare.
    fn prepare_outcome_of(&self, transaction: TransactionId) -> Answering<'_, PrepareOutcome>;
    /// The same for a caller who knows that no commit of the transaction is below `since`, or can
    /// have been forgotten ([`Timestamp::MAX`]). Since protocol 17.
    fn outcome_since(
        &self,
        transaction: TransactionId,
        since: Timestamp,
    ) -> Answering<'_, PrepareOutcome>;
    /// Keeps a transaction's participant alive; one that is not heard of for a while is aborted.
    fn keep_alive(&self, transactions: Vec<TransactionId>) -> Answering<'_, ()>;
    /// Takes a batch of an asynchronous index's changes; answers the watermark that is durable now.
    fn index_feed(&self, request: IndexFeedRequest) -> Answering<'_, Timestamp>;
    /// Waits until the index partitions that this group owns have seen every source up to `at`, at
    /// most `wait_ms`; answers whether they have. The answer is about the entries in `storage`: it
    /// is `false` once the index has another key space.
    fn index_fresh(
        &self,
        version: CatalogVersion,
        index: Oid,
        storage: RelationId,
        at: Timestamp,
        wait_ms: u32,
    ) -> Answering<'_, bool>;
    /// How far asynchronous indexes are behind the partitions that this group owns.
    fn index_lag(&self) -> Answering<'_, Vec<IndexLag>>;
    /// Builds a new index over the rows of the partitions that this group owns (idempotent);
    /// answers the number of rows, or the duplicate that a unique index met. Before protocol 17 a
    /// global one must lie in this group with all of its table, and has no `wait` for locked
    /// entries.
    fn build_index(
        &self,
        catalog_version: CatalogVersion,
        index: Oid,
        wait: Option<LockWait>,
    ) -> Answering<'_, Result<u64, WriteOutcome>>;
    /// Takes part in a move, split or merge of partitions.
    fn handover(&self, request: HandoverRequest) -> Answering<'_, HandoverReply>;

    /// Reports, checks or waits for the maintenance of the group's tables.
    fn maintenance(&self, request: MaintenanceRequest) -> Answering<'_, MaintenanceReply>;
    /// Sizes of partitions (estimates). A local index is named with a partition of its table.
    fn sizes(
        &self,
        partitions: Vec<(RelationId, PartitionId)>,
    ) -> Answering<'_, Vec<PartitionSize>>;
    /// Carries out a task on the group's disk, and returns when it is done.
    fn maintain(&self, task: StorageTask) -> Answering<'_, ()>;
}
