//! What can be asked of a node, as it is serialised.

use bytes::Bytes;
use common::ids::{CatalogVersion, Oid, PartitionId, RelationId, Timestamp, TransactionId, WorkerId};
use serde::{Deserialize, Serialize};

use crate::catalog_api::{Heartbeat, RegisterRequest, SequenceCall};
use crate::coordinator_api::{Notified, SessionEnd};
use crate::error::RpcError;
use crate::identity::CatalogPosition;
use crate::locks::{AdvisoryKey, EndOfWait, LockMode, LockWait, WaitTicket};
use crate::worker_api::{
    CommitRequest, FragmentPlan, FragmentRequest, GetRequest, IndexFeedRequest, LockRequest, LockTableRequest, Outcome, PrepareRequest,
    RangeRequest, ReadContext, StorageTask, UndoRequest, WriteRequest,
};

/// A request with one answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Worker { to: WorkerId, call: WorkerCall },
    Catalog { seen: Option<CatalogPosition>, call: CatalogCall },
    Coordinator { to: String, call: CoordinatorCall },
}

/// A request with many answers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StreamCall {
    Fragment { to: WorkerId, fragment: EncodedFragment },
    Watch { seen: Option<CatalogPosition> },
}

/// The methods of [`crate::worker_api::WorkerApi`] that have one answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WorkerCall {
    Get(GetRequest),
    Range(RangeRequest),
    Lock(LockRequest),
    LockTable(LockTableRequest),
    AdvisoryLock(AdvisoryKey, LockMode, LockWait),
    AdvisoryUnlock(i32, AdvisoryKey, Option<LockMode>),
    KeepSessions(Vec<i32>),
    EndSession(i32),
    LockWaits,
    HeldLocks,
    EndWait(WaitTicket, EndOfWait),
    CancelWaits(i32),
    Write(WriteRequest),
    Undo(UndoRequest),
    Commit(CommitRequest),
    Prepare(PrepareRequest),
    Decide(TransactionId, Outcome),
    VoteOf(TransactionId),
    KeepAlive(Vec<TransactionId>),
    IndexFeed(IndexFeedRequest),
    IndexFresh { version: CatalogVersion, index: Oid, storage: RelationId, at: Timestamp, wait_ms: u32 },
    IndexLag,
    BuildIndex(CatalogVersion, Oid),
    Sizes(Vec<(RelationId, PartitionId)>),
    Maintain(StorageTask),
}

/// The methods of [`crate::catalog_api::CatalogApi`] that have one answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CatalogCall {
    Propose(CatalogVersion, Bytes),
    Timestamps(u32),
    AllocateIds(u32),
    AllocateSessionNumbers(u32),
    Sequence(Oid, SequenceCall),
    Register(RegisterRequest),
    Heartbeat(Heartbeat),
    CoordinatorAlive(String, String),
    VotesDecided(WorkerId, Timestamp),
    OldestSnapshot(String, Timestamp),
}

/// The methods of [`crate::coordinator_api::CoordinatorApi`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CoordinatorCall {
    Sessions,
    SessionsAt(CatalogVersion),
    Notify(String, Vec<Notified>),
    EndSession(i32, SessionEnd),
    AdvisoryLocks,
    Cancel(i32, i32),
}

/// [`FragmentRequest`] with a plan that can be sent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EncodedFragment {
    context: ReadContext,
    plan: Bytes,
    output: u32,
    settings: Bytes,
}

impl EncodedFragment {
    /// The request as it is sent to `peer`.
    pub(crate) fn new(request: FragmentRequest, peer: &str) -> Result<Self, RpcError> {
        let FragmentRequest { context, plan, output, settings } = request;
        match plan {
            FragmentPlan::Encoded(plan) => Ok(Self { context, plan, output, settings }),
            FragmentPlan::Local(_) => Err(RpcError::LocalPlan { peer: peer.to_owned() }),
        }
    }

    /// The request as it was meant.
    pub(crate) fn into_request(self) -> FragmentRequest {
        let Self { context, plan, output, settings } = self;
        FragmentRequest { context, plan: FragmentPlan::Encoded(plan), output, settings }
    }
}
