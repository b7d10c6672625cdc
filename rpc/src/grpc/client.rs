//! The calling side: each role's trait over a [`Connection`].

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use common::ids::{CatalogVersion, Oid, PartitionId, RelationId, Timestamp, TransactionId, WorkerId};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;

use crate::catalog_api::{CatalogApi, CatalogUpdate, Heartbeat, RegisterRequest, Registration, SequenceAnswer, SequenceCall, UpdateStream};
use crate::coordinator_api::{CoordinatorApi, Notified, SessionEnd, SessionInfo, SessionLock};
use crate::error::RpcError;
use crate::grpc::calls::{Call, CatalogCall, CoordinatorCall, EncodedFragment, StreamCall, WorkerCall};
use crate::grpc::connection::Connection;
use crate::grpc::envelope::Envelope;
use crate::grpc::{CONNECT_TIMEOUT, Membership, batches};
use crate::identity::CatalogPosition;
use crate::locks::{AdvisoryKey, EndOfWait, HeldLock, LockMode, LockWait, LockWaiter, WaitTicket};
use crate::worker_api::{
    Answer, BatchStream, CommitRequest, CommitResponse, FoundRow, FragmentRequest, GetRequest, IndexFeedRequest, IndexLag, LockRequest,
    LockTableRequest, LockedRow, Outcome, PartitionSize, PrepareRequest, PrepareResponse, RangeRequest, RangeResponse, StorageTask,
    UndoRequest, Vote, WorkerApi, WriteOutcome, WriteRequest, WriteResponse,
};

/// A worker at the other end of a connection.
#[derive(Clone, Debug)]
pub struct WorkerClient {
    id: WorkerId,
    connection: Connection,
}

impl WorkerClient {
    /// A client for the worker that listens at `address` (`host:port`). It connects when it is first called.
    pub fn new(id: WorkerId, address: &str, membership: &Membership) -> Result<Self, RpcError> {
        Ok(Self { id, connection: Connection::new(format!("worker {id}"), address, membership)? })
    }

    /// Where the worker listens.
    pub fn address(&self) -> &str {
        &self.connection.address
    }

    async fn call<T: DeserializeOwned>(&self, call: WorkerCall) -> Answer<T> {
        self.connection.call(&Call::Worker { to: self.id, call }).await
    }
}

#[async_trait]
impl WorkerApi for WorkerClient {
    async fn get(&self, request: GetRequest) -> Answer<Vec<Option<FoundRow>>> {
        self.call(WorkerCall::Get(request)).await
    }

    async fn range(&self, request: RangeRequest) -> Answer<RangeResponse> {
        self.call(WorkerCall::Range(request)).await
    }

    async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream> {
        let call = StreamCall::Fragment { to: self.id, fragment: EncodedFragment::new(request, &self.connection.peer)? };
        let connection = self.connection.clone();
        let envelopes = connection.stream(&call).await?;
        Ok(batches::decode(envelopes.map_err(move |status| connection.failed(&status))))
    }

    async fn lock(&self, request: LockRequest) -> Answer<Vec<LockedRow>> {
        self.call(WorkerCall::Lock(request)).await
    }

    async fn lock_table(&self, request: LockTableRequest) -> Answer<()> {
        self.call(WorkerCall::LockTable(request)).await
    }

    async fn advisory_lock(&self, key: AdvisoryKey, mode: LockMode, wait: LockWait) -> Answer<bool> {
        self.call(WorkerCall::AdvisoryLock(key, mode, wait)).await
    }

    async fn advisory_unlock(&self, session: i32, key: AdvisoryKey, keep: Option<LockMode>) -> Answer<()> {
        self.call(WorkerCall::AdvisoryUnlock(session, key, keep)).await
    }

    async fn keep_sessions(&self, sessions: Vec<i32>) -> Answer<()> {
        self.call(WorkerCall::KeepSessions(sessions)).await
    }

    async fn end_session(&self, session: i32) -> Answer<()> {
        self.call(WorkerCall::EndSession(session)).await
    }

    async fn lock_waits(&self) -> Answer<Vec<LockWaiter>> {
        self.call(WorkerCall::LockWaits).await
    }

    async fn held_locks(&self) -> Answer<Vec<HeldLock>> {
        self.call(WorkerCall::HeldLocks).await
    }

    async fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) -> Answer<()> {
        self.call(WorkerCall::EndWait(ticket, why)).await
    }

    async fn cancel_waits(&self, session: i32) -> Answer<()> {
        self.call(WorkerCall::CancelWaits(session)).await
    }

    async fn write(&self, request: WriteRequest) -> Answer<WriteResponse> {
        self.call(WorkerCall::Write(request)).await
    }

    async fn undo(&self, request: UndoRequest) -> Answer<Timestamp> {
        self.call(WorkerCall::Undo(request)).await
    }

    async fn commit(&self, request: CommitRequest) -> Answer<CommitResponse> {
        self.call(WorkerCall::Commit(request)).await
    }

    async fn prepare(&self, request: PrepareRequest) -> Answer<PrepareResponse> {
        self.call(WorkerCall::Prepare(request)).await
    }

    async fn decide(&self, transaction: TransactionId, outcome: Outcome) -> Answer<()> {
        self.call(WorkerCall::Decide(transaction, outcome)).await
    }

    async fn vote_of(&self, transaction: TransactionId) -> Answer<Vote> {
        self.call(WorkerCall::VoteOf(transaction)).await
    }

    async fn keep_alive(&self, transactions: Vec<TransactionId>) -> Answer<()> {
        self.call(WorkerCall::KeepAlive(transactions)).await
    }

    async fn index_feed(&self, request: IndexFeedRequest) -> Answer<Timestamp> {
        self.call(WorkerCall::IndexFeed(request)).await
    }

    async fn index_fresh(&self, version: CatalogVersion, index: Oid, storage: RelationId, at: Timestamp, wait_ms: u32) -> Answer<bool> {
        self.call(WorkerCall::IndexFresh { version, index, storage, at, wait_ms }).await
    }

    async fn index_lag(&self) -> Answer<Vec<IndexLag>> {
        self.call(WorkerCall::IndexLag).await
    }

    async fn build_index(&self, catalog_version: CatalogVersion, index: Oid) -> Answer<Result<u64, WriteOutcome>> {
        self.call(WorkerCall::BuildIndex(catalog_version, index)).await
    }

    async fn sizes(&self, partitions: Vec<(RelationId, PartitionId)>) -> Answer<Vec<PartitionSize>> {
        self.call(WorkerCall::Sizes(partitions)).await
    }

    async fn maintain(&self, task: StorageTask) -> Answer<()> {
        self.call(WorkerCall::Maintain(task)).await
    }
}

/// The catalog at the other end of a connection. A watch that breaks ends with an error; whoever watches begins again.
#[derive(Clone, Debug)]
pub struct CatalogClient {
    connection: Connection,
    /// The newest update that a watch has delivered. Every call names it, so that a catalog that has gone back in time serves none.
    seen: Arc<Mutex<Option<CatalogPosition>>>,
}

impl CatalogClient {
    /// A client for the catalog that listens at `address` (`host:port`). It connects when it is first called.
    /// A node that belongs to no cluster yet joins that of the first catalog that answers.
    pub fn new(address: &str, membership: &Membership) -> Result<Self, RpcError> {
        let mut connection = Connection::new("the catalog".to_owned(), address, membership)?;
        // Nothing else tells which one a node waits for.
        connection.peer = format!("the catalog at {address}");
        Ok(Self { connection, seen: Arc::default() })
    }

    async fn call<T: DeserializeOwned>(&self, call: CatalogCall) -> Answer<T> {
        let seen = *self.seen.lock();
        self.connection.call(&Call::Catalog { seen, call }).await
    }
}

#[async_trait]
impl CatalogApi for CatalogClient {
    async fn propose(&self, base: CatalogVersion, changes: Bytes) -> Answer<CatalogVersion> {
        self.call(CatalogCall::Propose(base, changes)).await
    }

    async fn watch(&self) -> Answer<UpdateStream> {
        let Self { connection, seen } = self.clone();
        let call = StreamCall::Watch { seen: *seen.lock() };
        let envelopes = connection.stream(&call).await?;
        let updates = envelopes.map(move |item| item.map_err(|status| connection.failed(&status)).and_then(Envelope::open_value));
        Ok(updates.inspect_ok(move |update: &CatalogUpdate| *seen.lock() = Some(update.position)).boxed())
    }

    async fn timestamps(&self, count: u32) -> Answer<Timestamp> {
        self.call(CatalogCall::Timestamps(count)).await
    }

    async fn allocate_ids(&self, count: u32) -> Answer<u64> {
        self.call(CatalogCall::AllocateIds(count)).await
    }

    async fn allocate_session_numbers(&self, count: u32) -> Answer<u64> {
        self.call(CatalogCall::AllocateSessionNumbers(count)).await
    }

    async fn sequence(&self, sequence: Oid, call: SequenceCall) -> Answer<SequenceAnswer> {
        self.call(CatalogCall::Sequence(sequence, call)).await
    }

    async fn register(&self, request: RegisterRequest) -> Answer<Registration> {
        self.call(CatalogCall::Register(request)).await
    }

    async fn heartbeat(&self, heartbeat: Heartbeat) -> Answer<()> {
        self.call(CatalogCall::Heartbeat(heartbeat)).await
    }

    async fn coordinator_alive(&self, name: String, address: String) -> Answer<()> {
        self.call(CatalogCall::CoordinatorAlive(name, address)).await
    }

    async fn votes_decided(&self, worker: WorkerId, up_to: Timestamp) -> Answer<Vec<(WorkerId, Timestamp)>> {
        self.call(CatalogCall::VotesDecided(worker, up_to)).await
    }

    async fn oldest_snapshot(&self, node: String, oldest: Timestamp) -> Answer<Timestamp> {
        self.call(CatalogCall::OldestSnapshot(node, oldest)).await
    }
}

/// A coordinator at the other end of a connection.
#[derive(Clone, Debug)]
pub struct CoordinatorClient(Connection);

impl CoordinatorClient {
    /// A client for the coordinator that listens at `address` (`host:port`). It connects when it is first called.
    pub fn new(name: &str, address: &str, membership: &Membership) -> Result<Self, RpcError> {
        Connection::new(name.to_owned(), address, membership).map(Self)
    }

    /// Its name in the catalog.
    pub fn name(&self) -> &str {
        &self.0.peer
    }

    /// Where the coordinator listens.
    pub fn address(&self) -> &str {
        &self.0.address
    }

    /// Whether nobody listens there any more, or a call has found another node. For one that only stands still its machine goes on to take connections.
    pub async fn is_gone(&self) -> bool {
        if self.0.met_stranger() {
            return true;
        }
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(self.address())).await;
        matches!(connected, Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    async fn call<T: DeserializeOwned>(&self, call: CoordinatorCall) -> Answer<T> {
        self.0.call(&Call::Coordinator { to: self.0.peer.clone(), call }).await
    }
}

#[async_trait]
impl CoordinatorApi for CoordinatorClient {
    async fn sessions(&self) -> Answer<Vec<SessionInfo>> {
        self.call(CoordinatorCall::Sessions).await
    }

    async fn sessions_at(&self, version: CatalogVersion) -> Answer<Vec<SessionInfo>> {
        self.call(CoordinatorCall::SessionsAt(version)).await
    }

    async fn notify(&self, from: String, notified: Vec<Notified>) -> Answer<()> {
        self.call(CoordinatorCall::Notify(from, notified)).await
    }

    async fn end_session(&self, pid: i32, end: SessionEnd) -> Answer<bool> {
        self.call(CoordinatorCall::EndSession(pid, end)).await
    }

    async fn advisory_locks(&self) -> Answer<Vec<SessionLock>> {
        self.call(CoordinatorCall::AdvisoryLocks).await
    }

    async fn cancel(&self, pid: i32, secret: i32) -> Answer<()> {
        self.call(CoordinatorCall::Cancel(pid, secret)).await
    }
}
