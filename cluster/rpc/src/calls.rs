//! The methods of [`WorkerApi`] and [`CatalogApi`] that have one answer, as values that can be
//! routed, repeated and serialised.

use async_trait::async_trait;
use bytes::Bytes;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, TransactionId, WorkerId,
};
use serde::{Deserialize, Serialize};

use crate::advisory_api::{AdvisoryReply, AdvisoryRequest};
use crate::catalog_api::{
    CatalogApi, ClockReading, Decisions, Heartbeat, LeaseGrant, RegisterRequest, Registration,
    SequenceAnswer, SequenceCall, Undecided, UpdateStream,
};
use crate::error::RpcError;
use crate::handover_api::{HandoverReply, HandoverRequest};
use crate::host_api::Members;
use crate::locks::{AdvisoryKey, EndOfWait, HeldLock, LockMode, LockWait, LockWaiter, WaitTicket};
use crate::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use crate::reads::{ReadRequest, ReadResponse};
use crate::row_change::{ChangeRequest, ChangeResponse};
use crate::worker_api::{
    Answer, Answering, BatchStream, CommitRequest, CommitResponse, FoundRow, FragmentRequest,
    GetRequest, IndexFeedRequest, IndexLag, LockRequest, LockTableRequest, LockedRow, Outcome,
    PartitionSize, PrepareOutcome, PrepareRequest, PrepareResponse, RangeRequest, RangeResponse,
    ReadContext, StorageTask, UndoRequest, WorkerApi, WriteOutcome, WriteRequest, WriteResponse,
};

/// Carries out calls that are given as values.
#[async_trait]
pub trait Caller<C, R>: Send + Sync {
    /// Carries one out.
    async fn call(&self, call: C) -> Answer<R>;
}

/// An implementation of [`WorkerApi`] or [`CatalogApi`] that hands each call to a [`Caller`].
#[derive(Debug)]
pub struct ByValue<T>(pub T);

/// Defines an enum of calls and one of replies for the methods of a trait, and the way from each
/// form to the other.
macro_rules! calls {
    (
        $api:ident, $call:ident, $reply:ident, $streams:path;
        $(
            $(#[$attribute:meta])*
            $variant:ident $method:ident($($argument:ident: $type:ty),*) -> $answer:ty;
        )*
        => $($other:item)*
    ) => {
        #[doc = concat!("A call of [`", stringify!($api), "`].")]
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum $call {
            $($(#[$attribute])* $variant { $($argument: $type),* },)*
        }

        #[doc = concat!("The answer to a [`", stringify!($call), "`].")]
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum $reply {
            $($(#[$attribute])* $variant($answer),)*
        }

        impl $call {
            /// Calls the method.
            pub async fn run(self, api: &dyn $api) -> Answer<$reply> {
                match self {
                    $(Self::$variant { $($argument),* } => {
                        api.$method($($argument),*).await.map($reply::$variant)
                    })*
                }
            }
        }

        impl<T: Caller<$call, $reply> + $streams> $api for ByValue<T> {
            $(fn $method(&self, $($argument: $type),*) -> Answering<'_, $answer> {
                Box::pin(async move {
                    match self.0.call($call::$variant { $($argument),* }).await? {
                        $reply::$variant(answer) => Ok(answer),
                        _ => {
                            let message = concat!("not an answer to ", stringify!($method));
                            Err(RpcError::Decode(message.to_owned()).into())
                        }
                    }
                })
            })*

            $($other)*
        }
    };
}

/// The method of [`WorkerApi`] that answers with a stream.
#[async_trait]
pub trait Fragments {
    /// See [`WorkerApi::fragment`].
    async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream>;
}

/// The method of [`CatalogApi`] that answers with a stream.
#[async_trait]
pub trait Watches {
    /// See [`CatalogApi::watch`].
    async fn watch(&self) -> Answer<UpdateStream>;
}

calls! {
    WorkerApi, WorkerCall, WorkerReply, Fragments;
    Get get(request: GetRequest) -> Vec<Option<FoundRow>>;
    Range range(request: RangeRequest) -> RangeResponse;
    Read read(request: ReadRequest) -> ReadResponse;
    Lock lock(request: LockRequest) -> Vec<LockedRow>;
    LockToWrite lock_to_write(request: LockRequest) -> Vec<LockedRow>;
    Admit admit(request: LockRequest, lease_ms: u32) -> u32;
    LockTable lock_table(request: LockTableRequest) -> ();
    Advisory advisory(request: AdvisoryRequest) -> AdvisoryReply;
    AdvisoryLock advisory_lock(key: AdvisoryKey, mode: LockMode, wait: LockWait) -> bool;
    AdvisoryUnlock advisory_unlock(session: i32, key: AdvisoryKey, keep: Option<LockMode>) -> ();
    KeepSessions keep_sessions(sessions: Vec<i32>) -> ();
    EndSession end_session(session: i32) -> ();
    LockWaits lock_waits() -> Vec<LockWaiter>;
    HeldLocks held_locks() -> Vec<HeldLock>;
    EndWait end_wait(ticket: WaitTicket, why: EndOfWait) -> ();
    CancelWaits cancel_waits(session: i32) -> ();
    Write write(request: WriteRequest) -> WriteResponse;
    Undo undo(request: UndoRequest) -> Timestamp;
    Commit commit(request: CommitRequest) -> CommitResponse;
    ChangeRow change_row(request: ChangeRequest) -> ChangeResponse;
    Prepare prepare(request: PrepareRequest) -> PrepareResponse;
    Decide decide(transaction: TransactionId, outcome: Outcome) -> ();
    #[serde(rename = "VoteOf")]
    PrepareOutcomeOf prepare_outcome_of(transaction: TransactionId) -> PrepareOutcome;
    OutcomeSince outcome_since(transaction: TransactionId, since: Timestamp) -> PrepareOutcome;
    KeepAlive keep_alive(transactions: Vec<TransactionId>) -> ();
    IndexFeed index_feed(request: IndexFeedRequest) -> Timestamp;
    IndexFresh index_fresh(
        version: CatalogVersion,
        index: Oid,
        storage: RelationId,
        at: Timestamp,
        wait_ms: u32
    ) -> bool;
    IndexLag index_lag() -> Vec<IndexLag>;
    BuildIndex build_index(catalog_version: CatalogVersion, index: Oid, wait: Option<LockWait>)
        -> Result<u64, WriteOutcome>;
    Handover handover(request: HandoverRequest) -> HandoverReply;
    Sizes sizes(partitions: Vec<(RelationId, PartitionId)>) -> Vec<PartitionSize>;
    Maintain maintain(task: StorageTask) -> ();
    #[serde(rename = "Upkeep")]
    Maintenance maintenance(request: MaintenanceRequest) -> MaintenanceReply;
    =>
    fn fragment(&self, request: FragmentRequest) -> Answering<'_, BatchStream> {
        self.0.fragment(request)
    }
}

calls! {
    CatalogApi, CatalogCall, CatalogReply, Watches;
    Propose propose(base: CatalogVersion, changes: Bytes) -> CatalogVersion;
    Timestamps timestamps(count: u32) -> Timestamp;
    ReadClock read_clock() -> Option<ClockReading>;
    AllocateIds allocate_ids(count: u32) -> u64;
    AllocateSessionNumbers allocate_session_numbers(count: u32) -> u64;
    Sequence sequence(sequence: Oid, call: SequenceCall) -> SequenceAnswer;
    Register register(request: Box<RegisterRequest>) -> Registration;
    Heartbeat heartbeat(heartbeat: Heartbeat) -> ();
    ReportMembers report_members(group: GroupId, epoch: u64, members: Members) -> ();
    Backup backup(call: Bytes) -> Bytes;
    RemoveWorker remove_worker(worker: WorkerId) -> CatalogVersion;
    CoordinatorAlive coordinator_alive(name: String, address: String) -> ();
    #[serde(rename = "VotesDecided")]
    PreparesDecided prepares_decided(group: GroupId, up_to: Timestamp) -> Vec<(GroupId, Timestamp)>;
    OldestSnapshot oldest_snapshot(node: String, oldest: Timestamp) -> Timestamp;
    RenewSchemaLease renew_schema_lease(name: String, address: String, seen: CatalogVersion)
        -> LeaseGrant;
    AwaitSchemaLeases await_schema_leases(version: CatalogVersion) -> ();
    ExchangeDecisions exchange_decisions(group: GroupId, up_to: Timestamp, undecided: Undecided)
        -> Decisions;
    =>
    fn watch(&self) -> Answering<'_, UpdateStream> {
        self.0.watch()
    }
}

impl WorkerCall {
    /// The snapshot of a read that a follower may answer.
    pub fn follower_snapshot(&self) -> Option<Timestamp> {
        self.read_context()?.follower_snapshot()
    }

    /// What a read carries.
    pub fn read_context(&self) -> Option<&ReadContext> {
        match self {
            Self::Get { request } => Some(&request.context),
            Self::Range { request } => Some(&request.context),
            Self::Read { request } => Some(&request.context),
            _ => None,
        }
    }

    /// For a call that takes row or table locks: its transaction, unless it is a statement without
    /// one.
    pub fn locker(&self) -> Option<Option<TransactionId>> {
        match self {
            Self::Lock { request }
            | Self::LockToWrite { request }
            | Self::Admit { request, .. } => Some(Some(request.transaction)),
            Self::LockTable { request } => Some(Some(request.transaction)),
            Self::Write { request } => Some(Some(request.transaction)),
            Self::Undo { request } => Some(Some(request.transaction)),
            Self::Prepare { request } => Some(Some(request.transaction)),
            Self::ChangeRow { request } => Some(Some(request.lock.transaction)),
            Self::Commit { request } => Some(request.transaction),
            _ => None,
        }
    }
}
