//! A worker, a catalog and a coordinator that answer from a script and note what they were asked.

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::array::{Array, Int64Array, RecordBatch, RecordBatchOptions, StringArray};
use arrow::datatypes::{DataType, Field, Schema};
use bytes::Bytes;
use common::error::Report;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, TransactionId, WorkerId,
};
use common::sqlstate::SqlState;
use futures::{Stream, StreamExt, stream};
use rpc::advisory_api::{AdvisoryReply, AdvisoryRequest};
use rpc::catalog_api::{
    CatalogApi, CatalogUpdate, Decisions, Heartbeat, LeaseGrant, RegisterRequest, Registration,
    SequenceAnswer, SequenceCall, Undecided, UpdateStream,
};
use rpc::coordinator_api::{
    ActivityState, CoordinatorApi, Notified, SessionEnd, SessionInfo, SessionLock, StatementInfo,
};
use rpc::handover_api::{HandoverReply, HandoverRequest};
use rpc::host_api::Members;
use rpc::identity::{CatalogPosition, ClusterId, RunId};
use rpc::locks::{
    AdvisoryKey, EndOfWait, HeldLock, LockMode, LockOwner, LockTarget, LockWait, LockWaiter,
    WaitTicket,
};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::reads::{ReadRequest, ReadResponse};
use rpc::row_change::{ChangeRequest, ChangeResponse};
use rpc::worker_api::{
    Answer, Answering, BatchStream, CommitRequest, CommitResponse, FoundRow, FragmentPlan,
    FragmentRequest, GetRequest, IndexFeedRequest, IndexLag, LockRequest, LockTableRequest,
    LockedRow, Outcome, PartitionSize, PrepareOutcome, PrepareRequest, PrepareResponse,
    RangeRequest, RangeResponse, StorageTask, UndoRequest, WorkerApi, WriteOutcome, WriteRequest,
    WriteResponse,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// [`WorkerApi::prepare_outcome_of`] this transaction never answers.
pub(crate) const WAITS_FOREVER: u64 = 999;
/// It panics for this one, is interrupted for the next, and waits for [`FakeWorker::release`] for
/// the last two: without and with its thread.
pub(crate) const PANICS: u64 = 998;
pub(crate) const IS_INTERRUPTED: u64 = 997;
pub(crate) const WAITS: u64 = 996;
pub(crate) const BLOCKS: u64 = 995;
pub(crate) const CLUSTER: ClusterId = ClusterId(u128::MAX - 1);
const POSITION: CatalogPosition = CatalogPosition { run: RunId(1), version: CatalogVersion(8) };

/// An error with everything in it.
pub(crate) fn failure() -> Report {
    Report::from(common::error::ReportFields {
        routine: None,
        kind: None,
        sqlstate: SqlState::UNIQUE_VIOLATION,
        message: "duplicate key „ä“".to_owned(),
        detail: Some("Key (a)=(1) already exists.".to_owned()),
        hint: Some("Try another one.".to_owned()),
        position: Some(17),
        within: Some(Box::new(("SELECT x".to_owned(), 8))),
        schema: Some("public".to_owned()),
        table: Some("t".to_owned()),
        column: Some("a".to_owned()),
        data_type: Some("int4".to_owned()),
        constraint: Some("t_pkey".to_owned()),
        context: Some("COPY t, line 3".to_owned()),
        retryable: true,
        severity: None,
    })
}

/// A batch of two columns, with nulls.
pub(crate) fn batch(number: i64, rows: i64) -> RecordBatch {
    let schema = Schema::new(vec![
        Field::new("id", DataType::Int64, false),
        Field::new("name", DataType::Utf8, true),
    ]);
    let ids: Int64Array = (0..rows).map(|i| number * 1_000_000 + i).collect();
    let names: StringArray = (0..rows).map(|i| (i % 3 != 0).then(|| format!("name {i}"))).collect();
    RecordBatch::try_new(Arc::new(schema), vec![Arc::new(ids), Arc::new(names)]).unwrap()
}

/// A batch of 40 MB.
pub(crate) fn large_batch() -> RecordBatch {
    let text = "x".repeat(10_000_000);
    let texts = StringArray::from(vec![text.as_str(); 4]);
    let schema = Schema::new(vec![Field::new("text", texts.data_type().clone(), false)]);
    RecordBatch::try_new(Arc::new(schema), vec![Arc::new(texts)]).unwrap()
}

fn rows_only(rows: usize) -> RecordBatch {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options).unwrap()
}

pub(crate) fn index_lag() -> IndexLag {
    IndexLag {
        index: Oid(20000),
        source: PartitionId(2),
        watermark: Timestamp(5),
        lag_ms: 6,
        changes: 7,
    }
}

/// Counts itself when it is dropped.
struct Counted(Arc<AtomicUsize>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// A stream that never ends.
struct Endless {
    produced: Arc<AtomicUsize>,
    batch: RecordBatch,
    _counted: Counted,
}

impl Stream for Endless {
    type Item = Answer<RecordBatch>;

    fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.produced.fetch_add(1, Ordering::SeqCst);
        Poll::Ready(Some(Ok(self.batch.clone())))
    }
}

#[derive(Default)]
pub(crate) struct FakeWorker {
    last: Mutex<String>,
    pub(crate) produced: Arc<AtomicUsize>,
    dropped: Arc<AtomicUsize>,
    pub(crate) waiting: AtomicUsize,
    pub(crate) release: CancellationToken,
}

impl FakeWorker {
    fn note(&self, request: &impl Debug) {
        *self.last.lock().unwrap() = format!("{request:?}");
    }

    /// The last request was this one; a string stands for its own debug form.
    pub(crate) fn assert_last(&self, request: &impl Debug) {
        let expected = format!("{request:?}");
        let last = self.last.lock().unwrap();
        assert!(*last == expected || format!("{last:?}") == expected, "{last} is not {expected}");
    }

    pub(crate) async fn wait_for_dropped(&self, count: usize) {
        while self.dropped.load(Ordering::SeqCst) < count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(crate) async fn wait_for_waiting(&self, count: usize) {
        while self.waiting.load(Ordering::SeqCst) < count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl WorkerApi for FakeWorker {
    fn get(&self, request: GetRequest) -> Answering<'_, Vec<Option<FoundRow>>> {
        Box::pin(async move {
            self.note(&request);
            // As `prepare_outcome_of` does for the transaction of that number.
            if request.relation != RelationId(8) {
                self.prepare_outcome_of(TransactionId(request.relation.0.into())).await?;
            }
            let row = |key: &Bytes| Bytes::from([b"row of ", key.as_ref()].concat());
            Ok(request
                .keys
                .iter()
                .map(|k| (k != "none").then(|| FoundRow { version: Timestamp(11), row: row(k) }))
                .collect())
        })
    }

    fn range(&self, request: RangeRequest) -> Answering<'_, RangeResponse> {
        Box::pin(async move {
            self.note(&request);
            let row = FoundRow { version: Timestamp::MAX, row: Bytes::from_static(b"row") };
            Ok(RangeResponse { rows: vec![(Bytes::from_static(b"k"), row)], more: true })
        })
    }

    fn read(&self, request: ReadRequest) -> Answering<'_, ReadResponse> {
        Box::pin(async move {
            self.note(&request);
            Ok(ReadResponse::TooLarge)
        })
    }

    fn fragment(&self, request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move {
            *self.last.lock().unwrap() = format!("{request:?}");
            let FragmentPlan::Encoded(plan) = request.plan else {
                panic!("a local plan has crossed the network")
            };
            let batches = match plan.as_ref() {
                b"refuse" => return Err(failure()),
                b"fail in the middle" => vec![Ok(batch(0, 10)), Err(failure()), Ok(batch(1, 10))],
                b"three" => vec![Ok(batch(0, 10)), Ok(batch(1, 0)), Ok(batch(2, 100_000))],
                b"no columns" => vec![Ok(rows_only(5)), Ok(rows_only(0)), Ok(rows_only(7))],
                b"large" => vec![Ok(large_batch())],
                b"endless" => {
                    let counted = Counted(Arc::clone(&self.dropped));
                    return Ok(Endless {
                        produced: Arc::clone(&self.produced),
                        batch: batch(0, 8192),
                        _counted: counted,
                    }
                    .boxed());
                }
                _ => Vec::new(),
            };
            Ok(stream::iter(batches).boxed())
        })
    }

    fn lock(&self, request: LockRequest) -> Answering<'_, Vec<LockedRow>> {
        Box::pin(async move {
            self.note(&request);
            Ok(vec![LockedRow::Missing, LockedRow::Skipped])
        })
    }

    fn lock_to_write(&self, request: LockRequest) -> Answering<'_, Vec<LockedRow>> {
        Box::pin(async move { self.lock(request).await })
    }

    fn change_row(&self, request: ChangeRequest) -> Answering<'_, ChangeResponse> {
        Box::pin(async move {
            self.note(&request);
            Ok(ChangeResponse::Locked(LockedRow::Missing))
        })
    }

    fn lock_table(&self, request: LockTableRequest) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&request);
            Ok(())
        })
    }

    fn advisory(&self, request: AdvisoryRequest) -> Answering<'_, AdvisoryReply> {
        Box::pin(async move {
            self.note(&request);
            Ok(AdvisoryReply::Taken)
        })
    }

    fn outcome_since(
        &self,
        transaction: TransactionId,
        since: Timestamp,
    ) -> Answering<'_, PrepareOutcome> {
        Box::pin(async move {
            self.note(&(transaction, since));
            Ok(PrepareOutcome::Forgotten)
        })
    }

    fn advisory_lock(
        &self,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Answering<'_, bool> {
        Box::pin(async move {
            self.note(&(key, mode, wait));
            Ok(true)
        })
    }

    fn advisory_unlock(
        &self,
        session: i32,
        key: AdvisoryKey,
        keep: Option<LockMode>,
    ) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&(session, key, keep));
            Ok(())
        })
    }

    fn keep_sessions(&self, sessions: Vec<i32>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&sessions);
            Ok(())
        })
    }

    fn end_session(&self, session: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&session);
            Ok(())
        })
    }

    fn lock_waits(&self) -> Answering<'_, Vec<LockWaiter>> {
        Box::pin(async move { Ok(vec![lock_waiter()]) })
    }

    fn held_locks(&self) -> Answering<'_, Vec<HeldLock>> {
        Box::pin(async move {
            let LockWaiter { owner, target, mode, .. } = lock_waiter();
            Ok(vec![HeldLock { owner, target, mode }])
        })
    }

    fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&(ticket, why));
            Ok(())
        })
    }

    fn cancel_waits(&self, session: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&session);
            Ok(())
        })
    }

    fn write(&self, request: WriteRequest) -> Answering<'_, WriteResponse> {
        Box::pin(async move {
            self.note(&request);
            let duplicate = WriteOutcome::Duplicate {
                at: (0, 1),
                constraint: Some(Oid(17000)),
                existing: Bytes::from_static(b"there"),
                is_contested: false,
            };
            Ok(WriteResponse::Refused(duplicate))
        })
    }

    fn undo(&self, request: UndoRequest) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            self.note(&request);
            Ok(request.after)
        })
    }

    fn commit(&self, request: CommitRequest) -> Answering<'_, CommitResponse> {
        Box::pin(async move {
            self.note(&request);
            Ok(CommitResponse::Committed(Timestamp(u64::MAX - 1)))
        })
    }

    fn prepare(&self, request: PrepareRequest) -> Answering<'_, PrepareResponse> {
        Box::pin(async move {
            self.note(&request);
            Ok(PrepareResponse::Refused(WriteOutcome::Changed { at: (1, 2) }))
        })
    }

    fn decide(&self, transaction: TransactionId, outcome: Outcome) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&(transaction, outcome));
            Ok(())
        })
    }

    fn prepare_outcome_of(&self, transaction: TransactionId) -> Answering<'_, PrepareOutcome> {
        Box::pin(async move {
            match transaction.0 {
                0 => Err(failure()),
                WAITS_FOREVER => {
                    let _counted = Counted(Arc::clone(&self.dropped));
                    self.waiting.fetch_add(1, Ordering::SeqCst);
                    std::future::pending().await
                }
                PANICS => panic!("a fault"),
                IS_INTERRUPTED => common::tasks::interrupt::unwind(),
                WAITS | BLOCKS => {
                    self.waiting.fetch_add(1, Ordering::SeqCst);
                    if transaction.0 == BLOCKS {
                        common::tasks::block_here(|| {
                            futures::executor::block_on(self.release.cancelled())
                        });
                    }
                    self.release.cancelled().await;
                    Ok(PrepareOutcome::Forbidden)
                }
                _ => Ok(PrepareOutcome::Decided(Outcome::Aborted)),
            }
        })
    }

    fn keep_alive(&self, transactions: Vec<TransactionId>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&transactions);
            Ok(())
        })
    }

    fn index_feed(&self, request: IndexFeedRequest) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            self.note(&request);
            Ok(request.up_to)
        })
    }

    fn index_fresh(
        &self,
        _: CatalogVersion,
        _: Oid,
        _: RelationId,
        _: Timestamp,
        wait_ms: u32,
    ) -> Answering<'_, bool> {
        Box::pin(async move { Ok(wait_ms > 0) })
    }

    fn index_lag(&self) -> Answering<'_, Vec<IndexLag>> {
        Box::pin(async move { Ok(vec![index_lag()]) })
    }

    fn maintenance(&self, _: MaintenanceRequest) -> Answering<'_, MaintenanceReply> {
        Box::pin(async move { Ok(MaintenanceReply::Done) })
    }

    fn handover(&self, _: HandoverRequest) -> Answering<'_, HandoverReply> {
        Box::pin(async move { Ok(HandoverReply::Done) })
    }

    fn build_index(
        &self,
        _: CatalogVersion,
        index: Oid,
        _: Option<LockWait>,
    ) -> Answering<'_, Result<u64, WriteOutcome>> {
        Box::pin(async move {
            let duplicate = WriteOutcome::Duplicate {
                at: (0, 1),
                constraint: Some(Oid(17000)),
                existing: Bytes::from_static(b"there"),
                is_contested: false,
            };
            Ok(if index == Oid(1) { Ok(12) } else { Err(duplicate) })
        })
    }

    fn sizes(
        &self,
        partitions: Vec<(RelationId, PartitionId)>,
    ) -> Answering<'_, Vec<PartitionSize>> {
        Box::pin(async move {
            Ok(partitions
                .iter()
                .map(|(r, p)| PartitionSize {
                    rows: r.0.into(),
                    bytes: p.0,
                    ..PartitionSize::default()
                })
                .collect())
        })
    }

    fn maintain(&self, task: StorageTask) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(&task);
            Ok(())
        })
    }
}

pub(crate) fn lock_waiter() -> LockWaiter {
    LockWaiter {
        ticket: 7,
        owner: LockOwner { session: 3, transaction: Some(TransactionId(4)) },
        target: LockTarget::Advisory(AdvisoryKey::Two(Oid(5), -1, 2)),
        mode: LockMode::Exclusive,
        waited_ms: 1_000,
        blockers: vec![LockOwner { session: 5, transaction: None }],
        queued_ahead: vec![LockOwner { session: 5, transaction: None }],
    }
}

pub(crate) struct FakeCatalog {
    pub(crate) seen: Mutex<Vec<String>>,
    pub(crate) states: watch::Sender<Bytes>,
}

impl Default for FakeCatalog {
    fn default() -> Self {
        Self { seen: Mutex::default(), states: watch::channel(Bytes::from_static(b"first")).0 }
    }
}

impl FakeCatalog {
    pub(crate) fn note(&self, what: String) {
        self.seen.lock().unwrap().push(what);
    }
}

impl CatalogApi for FakeCatalog {
    fn propose(&self, base: CatalogVersion, changes: Bytes) -> Answering<'_, CatalogVersion> {
        Box::pin(async move {
            self.note(format!("propose {base} {}", String::from_utf8_lossy(&changes)));
            Ok(CatalogVersion(base.0 + 1))
        })
    }

    fn watch(&self) -> Answering<'_, UpdateStream> {
        Box::pin(async move {
            let states =
                stream::unfold((self.states.subscribe(), true), |(mut states, first)| async move {
                    if !first {
                        states.changed().await.ok()?;
                    }
                    let state = states.borrow_and_update().clone();
                    Some((
                        Ok(CatalogUpdate { cluster: CLUSTER, position: POSITION, delta: state }),
                        (states, false),
                    ))
                });
            Ok(states.boxed())
        })
    }

    fn report_members(&self, group: GroupId, epoch: u64, members: Members) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(format!("members {group} {epoch} {:?}", members.version));
            Ok(())
        })
    }

    fn remove_worker(&self, worker: WorkerId) -> Answering<'_, CatalogVersion> {
        Box::pin(async move { Ok(CatalogVersion(worker.0.into())) })
    }

    fn allocate_session_numbers(&self, count: u32) -> Answering<'_, u64> {
        Box::pin(async move { Ok(30_000 + u64::from(count)) })
    }

    fn timestamps(&self, count: u32) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            self.note(format!("timestamps {count}"));
            Ok(Timestamp(1000 + u64::from(count)))
        })
    }

    fn allocate_ids(&self, count: u32) -> Answering<'_, u64> {
        Box::pin(async move {
            self.note(format!("ids {count}"));
            Ok(20_000 + u64::from(count))
        })
    }

    fn sequence(&self, _: Oid, call: SequenceCall) -> Answering<'_, SequenceAnswer> {
        Box::pin(async move {
            let SequenceCall::Take(count) = call else { return Err(failure()) };
            Ok(SequenceAnswer {
                version: CatalogVersion(7),
                generation: 3,
                value: 10,
                is_called: true,
                count,
                increment: 2,
            })
        })
    }

    fn register(&self, request: Box<RegisterRequest>) -> Answering<'_, Registration> {
        Box::pin(async move {
            self.note(format!("register {}", request.address));
            Ok(Registration {
                id: WorkerId(4 + request.shards),
                cluster: CLUSTER,
                run: RunId(2),
                position: POSITION,
            })
        })
    }

    fn heartbeat(&self, Heartbeat { worker, .. }: Heartbeat) -> Answering<'_, ()> {
        Box::pin(async move {
            if worker == WorkerId(9) {
                return Err(failure());
            }
            self.note(format!("heartbeat {worker}"));
            Ok(())
        })
    }

    fn renew_schema_lease(
        &self,
        name: String,
        address: String,
        seen: CatalogVersion,
    ) -> Answering<'_, LeaseGrant> {
        Box::pin(async move {
            self.note(format!("lease {name} {address}"));
            Ok(LeaseGrant { version: seen, at: Timestamp::MIN, ids: 0 })
        })
    }

    fn await_schema_leases(&self, version: CatalogVersion) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(format!("leases {version}"));
            Ok(())
        })
    }

    fn coordinator_alive(&self, name: String, address: String) -> Answering<'_, ()> {
        Box::pin(async move {
            self.note(format!("coordinator {name} {address}"));
            Ok(())
        })
    }

    fn prepares_decided(
        &self,
        group: GroupId,
        up_to: Timestamp,
    ) -> Answering<'_, Vec<(GroupId, Timestamp)>> {
        Box::pin(async move { Ok(vec![(group, up_to), (GroupId(1), Timestamp(2))]) })
    }

    fn exchange_decisions(
        &self,
        group: GroupId,
        up_to: Timestamp,
        undecided: Undecided,
    ) -> Answering<'_, Decisions> {
        Box::pin(async move {
            Ok(Decisions { up_to: vec![(group, up_to)], undecided: vec![(group, undecided)] })
        })
    }

    fn oldest_snapshot(&self, node: String, oldest: Timestamp) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            self.note(format!("oldest {node} {oldest}"));
            Ok(Timestamp(oldest.0 - 1))
        })
    }

    fn backup(&self, call: Bytes) -> Answering<'_, Bytes> {
        Box::pin(async move { Ok(call) })
    }
}

/// One session, number 7, with the secret 8.
pub(crate) struct FakeCoordinator;

impl CoordinatorApi for FakeCoordinator {
    fn statistics(
        &self,
        _: rpc::statistics::StatisticsCall,
    ) -> Answering<'_, rpc::statistics::Statistics> {
        Box::pin(async move { Ok(rpc::statistics::Statistics::default()) })
    }

    fn sessions(&self) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move { Ok(vec![session()]) })
    }

    fn sessions_at(&self, version: CatalogVersion) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move {
            if version == CatalogVersion(5) { self.sessions().await } else { Err(failure()) }
        })
    }

    fn notify(&self, from: String, notified: Vec<Notified>) -> Answering<'_, ()> {
        Box::pin(async move {
            if (from.as_str(), notified) == ("me", vec![one_message()]) {
                Ok(())
            } else {
                Err(failure())
            }
        })
    }

    fn end_session(&self, pid: i32, end: SessionEnd) -> Answering<'_, bool> {
        Box::pin(async move { Ok(pid == 7 && end == SessionEnd::Connection) })
    }

    fn statements(&self) -> Answering<'_, Vec<StatementInfo>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    fn advisory_locks(&self) -> Answering<'_, Vec<SessionLock>> {
        Box::pin(async move {
            Ok(vec![SessionLock {
                session: 7,
                key: AdvisoryKey::One(Oid(5), 1),
                mode: LockMode::Share,
                serial: 3,
            }])
        })
    }

    fn cancel(&self, pid: i32, secret: i32) -> Answering<'_, ()> {
        Box::pin(async move { if (pid, secret) == (7, 8) { Ok(()) } else { Err(failure()) } })
    }
}

pub(crate) fn one_message() -> Notified {
    Notified {
        number: 3,
        database: Oid(5),
        pid: 7,
        messages: vec![("ä".to_owned(), String::new())],
    }
}

pub(crate) fn session() -> SessionInfo {
    SessionInfo {
        pid: 7,
        user: "u".to_owned(),
        role: Oid(10),
        is_job: false,
        database: "d".to_owned(),
        application_name: "a".to_owned(),
        client_address: "c".to_owned(),
        started_micros: 1,
        state: ActivityState::IdleInTransaction,
        query: "select 'ü'".to_owned(),
        transaction_micros: Some(2),
        query_micros: None,
        state_micros: 3,
        tls: None,
        exported_snapshots: vec!["snapshot".to_owned()],
        index_build: None,
        copy: None,
        sent_lsn: None,
    }
}
