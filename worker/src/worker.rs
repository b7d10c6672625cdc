//! The worker: it serves one group's engine, and is called through [`WorkerApi`].

mod maintenance;

use crate::capture::state::Capture;
use crate::txn::row_locks::Purpose;
use crate::vector::graphs::{Graphs, cores};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use batch::scan::ScanSource;
use catalog::client::CatalogCache;
use catalog::oracle::local::LocalOracle;
use common::clock::Clock;
use common::error::{Report, SqlError};
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, TransactionId,
};
use futures::future::BoxFuture;
use rpc::advisory_api::{AdvisoryReply, AdvisoryRequest};
use rpc::catalog_api::CatalogApi;
use rpc::directory::WorkerDirectory;
use rpc::handover_api::{HandoverReply, HandoverRequest};
use rpc::locks::{AdvisoryKey, EndOfWait, HeldLock, LockMode, LockWait, LockWaiter, WaitTicket};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::reads::{ReadRequest, ReadResponse};
use rpc::row_change::{ChangeRequest, ChangeResponse};
use rpc::worker_api::{
    Answer, BatchStream, CommitProgress, CommitRequest, CommitResponse, FoundRow, FragmentRequest,
    GetRequest, IndexFeedRequest, IndexLag, LockRequest, LockTableRequest, LockedRow, Outcome,
    PartitionSize, PrepareOutcome, PrepareRequest, PrepareResponse, RangeRequest, RangeResponse,
    StorageTask, UndoRequest, WorkerApi, WriteOutcome, WriteRequest, WriteResponse,
};
use storage::{Engine, EngineOptions};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::commit::Pipeline;
use crate::commit::replicated::ReplicatedLog;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::handover::fence::{Fence, Stored};
use crate::identity::{Description, Keepers, Registered};
use crate::index::feed_progress::Feeds;
use crate::index::watermarks::Marks;
use crate::locks::LockTable;
use crate::locks::advisory_clients::AdvisoryClients;
use crate::locks::advisory_holders::Advisory;
use crate::read::scan::StorageScan;
use crate::sizes::Sizes;
use crate::txn::closing::Closing;
use crate::txn::participants::Participants;

/// What a worker needs of the rest of the cluster.
#[derive(Clone)]
pub struct Environment {
    pub catalog: Arc<dyn CatalogApi>,
    pub cache: Arc<CatalogCache>,
    pub directory: Arc<dyn WorkerDirectory>,
    pub clock: Arc<dyn Clock>,
    oracle: Arc<LocalOracle>,
    graph_threads: Arc<Semaphore>,
}

impl Environment {
    /// One for a process, whose workers share it.
    pub fn new(
        catalog: Arc<dyn CatalogApi>,
        cache: Arc<CatalogCache>,
        directory: Arc<dyn WorkerDirectory>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let oracle = LocalOracle::new(Arc::clone(&catalog), Arc::clone(&clock));
        let graph_threads = Arc::new(Semaphore::new(cores()));
        Self { catalog, cache, directory, clock, oracle, graph_threads }
    }
}

/// A worker. Dropping it without [`Worker::shut_down`] is like a crash, except that what is queued
/// is still written.
#[derive(Debug)]
pub struct Worker {
    core: Arc<Core>,
    tasks: parking_lot::Mutex<Vec<JoinHandle<()>>>,
    stop: CancellationToken,
    _stop_at_drop: DropGuard,
}

impl Worker {
    /// A worker with one group that is never replicated: opens the storage, registers at the
    /// catalog, and [serves](Self::serve). `address` is empty for a worker inside the catalog's
    /// process.
    pub fn open(
        options: EngineOptions,
        address: String,
        environment: Environment,
    ) -> BoxFuture<'static, Result<Arc<Self>, Report>> {
        Box::pin(async move {
            let description =
                Description { address, shards: options.shards, ..Description::default() };
            let engine = common::tasks::blocking(move || Engine::open(options))
                .await
                .map_err(|error| WorkerError::Background(error.to_string()))?
                .map_err(|error| error.report())?;
            let keepers = Keepers { keeper: Arc::clone(&engine), journal: None };
            let registered =
                Registered::register(keepers, environment.catalog.as_ref(), description).await?;
            let worker =
                Self::serve(GroupId::founded_by(registered.id()), engine, None, environment)
                    .await?;
            worker.tasks.lock().extend(registered.start(
                &worker.core.catalog,
                &worker.core.cache,
                &worker.stop,
            ));
            Ok(worker)
        })
    }

    /// Takes up the transactions that a group's engine has as undecided, and starts the tasks. With
    /// a `log`, nothing is written but through that.
    pub fn serve(
        id: GroupId,
        engine: Arc<Engine>,
        log: Option<Arc<dyn ReplicatedLog>>,
        environment: Environment,
    ) -> BoxFuture<'static, Result<Arc<Self>, Report>> {
        Box::pin(async move {
            if log.is_some() {
                environment.oracle.start().await;
            }
            let worker = Self::new(id, engine, log, environment)?;
            worker.core.recover_transactions().await?;
            *worker.tasks.lock() = crate::background::start(&worker.core, &worker.stop);
            Ok(Arc::new(worker))
        })
    }

    /// A worker without tasks, for reads at or below a replica's closed timestamp. Its `log` takes
    /// no frames.
    pub fn follow(
        id: GroupId,
        engine: Arc<Engine>,
        log: Arc<dyn ReplicatedLog>,
        environment: Environment,
    ) -> Result<Arc<Self>, Report> {
        Self::new(id, engine, Some(log), environment).map(Arc::new)
    }

    fn new(
        id: GroupId,
        engine: Arc<Engine>,
        log: Option<Arc<dyn ReplicatedLog>>,
        environment: Environment,
    ) -> Result<Self, Report> {
        let Environment { catalog, cache, directory, clock, oracle, graph_threads } = environment;
        let pipeline =
            Pipeline::start(Arc::clone(&engine), log, Arc::clone(&catalog), Arc::clone(&oracle))?;
        let locks = LockTable::new();
        let participants = Participants::new(&locks);
        let core = Arc::new(Core {
            id,
            shards: engine.shards(),
            targets: Default::default(),
            programs: Default::default(),
            feeds: Feeds::new(engine.segment_bytes()),
            fence: Fence::new(Stored::load(&engine)?),
            tails: Default::default(),
            capture: Capture::load(&engine)?,
            closing: Closing::load(&engine),
            advisory_clients: AdvisoryClients::load(&engine, clock.monotonic())?,
            // The only copy of a group has no leader but this process.
            has_caught_up: (!pipeline.is_replicated()).into(),
            oracle,
            copies: Default::default(),
            activity: Default::default(),
            references: Default::default(),
            graphs: Arc::new(Graphs::new(graph_threads)),
            engine,
            catalog,
            cache,
            coordinators: directory.coordinators(),
            directory,
            clock,
            pipeline,
            locks,
            writers: Arc::default(),
            participants,
            advisory: Advisory::default(),
            validator: Arc::default(),
            sizes: Sizes::default(),
            marks: Marks::default(),
        });
        let stop = CancellationToken::new();
        Ok(Self {
            core,
            tasks: parking_lot::Mutex::default(),
            _stop_at_drop: stop.clone().drop_guard(),
            stop,
        })
    }

    /// The group that it serves.
    pub fn group(&self) -> GroupId {
        self.core.id
    }

    /// Whether a worker that [follows](Self::follow) can answer a read at a closed timestamp that
    /// was planned on that version: no partition may have come or gone since either.
    pub fn can_follow(&self, at: Timestamp, version: CatalogVersion) -> bool {
        let is_settled = |state: &_| {
            Stored::load(&self.core.engine).is_ok_and(|fence| fence.is_settled_in(state))
        };
        let state = self.core.cache.current();
        state.version() >= version && at >= state.last_switch().1 && is_settled(&state)
    }

    /// Whether a transaction holds anything here.
    pub fn knows(&self, transaction: TransactionId) -> bool {
        self.core.participants.get(transaction).is_some()
    }

    /// Its reads and writes a second.
    pub fn load(&self) -> f64 {
        self.core
            .activity
            .recent(self.core.clock.monotonic())
            .iter()
            .map(|sample| sample.rate)
            .sum()
    }

    /// Whether no transaction holds anything here.
    pub fn is_idle(&self) -> bool {
        self.core.participants.is_empty()
    }

    /// The latest timestamp at or below which every commit of the group is in the log, with its
    /// decision.
    pub async fn closed_timestamp(&self) -> Result<Timestamp, Report> {
        self.close_below(self.core.timestamp().await?).await
    }

    /// One that may be so much older, which spares the oracle a call.
    pub async fn recent_closed_timestamp(&self, age_max: Duration) -> Result<Timestamp, Report> {
        self.close_below(self.core.oracle.recent(age_max).await?).await
    }

    async fn close_below(&self, passed: Timestamp) -> Result<Timestamp, Report> {
        Ok(Timestamp(self.core.decided_up_to(passed).await?.0.saturating_sub(1)))
    }

    /// Who reads this worker's rows for plans in this process.
    pub fn scan_source(&self) -> Arc<dyn ScanSource> {
        Arc::new(StorageScan::new(&self.core, Default::default()))
    }

    /// Ends the tasks, and writes what is queued or deferred. The engine stays open.
    pub async fn stop(&self) {
        self.stop.cancel();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "a task of the worker failed");
            }
        }
        self.core.pipeline.write_deferred().await;
        self.core.pipeline.close().await;
    }

    /// Stops, and closes the storage so that the next opening has nothing to recover.
    pub async fn shut_down(&self) {
        self.stop().await;
        let engine = Arc::clone(&self.core.engine);
        match common::tasks::blocking(move || engine.shut_down()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "the storage was not closed cleanly"),
            Err(error) => tracing::error!(%error, "the storage was not closed cleanly"),
        }
    }
}

#[async_trait]
impl WorkerApi for Worker {
    fn commit_progress(&self) -> Option<CommitProgress> {
        Some(self.core.pipeline.progress())
    }

    async fn get(&self, request: GetRequest) -> Answer<Vec<Option<FoundRow>>> {
        Ok(self.core.get(request).await?)
    }

    async fn range(&self, request: RangeRequest) -> Answer<RangeResponse> {
        Ok(self.core.range(request).await?)
    }

    async fn read(&self, request: ReadRequest) -> Answer<ReadResponse> {
        Ok(self.core.read_spans(request).await?)
    }

    async fn fragment(&self, request: FragmentRequest) -> Answer<BatchStream> {
        Ok(self.core.fragment(request).await?)
    }

    async fn lock(&self, request: LockRequest) -> Answer<Vec<LockedRow>> {
        Ok(self.core.lock(request, Purpose::Hold).await?)
    }

    async fn lock_to_write(&self, request: LockRequest) -> Answer<Vec<LockedRow>> {
        Ok(self.core.lock(request, Purpose::Write).await?)
    }

    async fn lock_table(&self, request: LockTableRequest) -> Answer<()> {
        Ok(self.core.lock_table(request).await?)
    }

    async fn advisory(&self, request: AdvisoryRequest) -> Answer<AdvisoryReply> {
        Ok(self.core.serve_advisory(request).await?)
    }

    async fn advisory_lock(
        &self,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Answer<bool> {
        self.core.recover_advisory_locks(&[]).await;
        Ok(self.core.advisory_lock(key, mode, wait, 0).await?)
    }

    async fn advisory_unlock(
        &self,
        session: i32,
        key: AdvisoryKey,
        keep: Option<LockMode>,
    ) -> Answer<()> {
        self.core.recover_advisory_locks(&[session]).await;
        self.core.advisory_unlock(session, key, keep, u64::MAX);
        Ok(())
    }

    async fn keep_sessions(&self, sessions: Vec<i32>) -> Answer<()> {
        self.core.recover_advisory_locks(&sessions).await;
        self.core.advisory.keep(&sessions, self.core.clock.monotonic());
        Ok(())
    }

    async fn end_session(&self, session: i32) -> Answer<()> {
        self.core.recover_advisory_locks(&[session]).await;
        self.core.advisory.end(session);
        Ok(())
    }

    async fn lock_waits(&self) -> Answer<Vec<LockWaiter>> {
        Ok(self.core.lock_waits())
    }

    async fn held_locks(&self) -> Answer<Vec<HeldLock>> {
        Ok(self.core.held_locks())
    }

    async fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) -> Answer<()> {
        self.core.locks.end_wait(ticket, why);
        Ok(())
    }

    async fn cancel_waits(&self, session: i32) -> Answer<()> {
        self.core.locks.end_waits_of(session);
        Ok(())
    }

    async fn write(&self, request: WriteRequest) -> Answer<WriteResponse> {
        Ok(self.core.write(request).await?)
    }

    async fn undo(&self, request: UndoRequest) -> Answer<Timestamp> {
        Ok(self.core.undo(request).await?)
    }

    async fn commit(&self, request: CommitRequest) -> Answer<CommitResponse> {
        Ok(self.core.commit(request).await?)
    }

    async fn change_row(&self, request: ChangeRequest) -> Answer<ChangeResponse> {
        Ok(self.core.change_row(request).await?)
    }

    async fn prepare(&self, request: PrepareRequest) -> Answer<PrepareResponse> {
        Ok(self.core.prepare(request).await?)
    }

    async fn decide(&self, transaction: TransactionId, outcome: Outcome) -> Answer<()> {
        Ok(self.core.decide(transaction, outcome).await?)
    }

    async fn prepare_outcome_of(&self, transaction: TransactionId) -> Answer<PrepareOutcome> {
        // A transaction commits above its id.
        self.outcome_since(transaction, Timestamp(transaction.0)).await
    }

    async fn outcome_since(
        &self,
        transaction: TransactionId,
        since: Timestamp,
    ) -> Answer<PrepareOutcome> {
        Ok(self.core.outcome_since(transaction, since).await?)
    }

    async fn keep_alive(&self, transactions: Vec<TransactionId>) -> Answer<()> {
        self.core.participants.hear(&transactions, self.core.clock.monotonic());
        Ok(())
    }

    async fn index_feed(&self, request: IndexFeedRequest) -> Answer<Timestamp> {
        Ok(self.core.take_feed(request).await?)
    }

    async fn index_fresh(
        &self,
        version: CatalogVersion,
        index: Oid,
        storage: RelationId,
        at: Timestamp,
        wait_ms: u32,
    ) -> Answer<bool> {
        Ok(self.core.index_fresh(version, index, storage, at, wait_ms).await?)
    }

    async fn index_lag(&self) -> Answer<Vec<IndexLag>> {
        Ok(self.core.index_lag().await?)
    }

    async fn build_index(
        &self,
        catalog_version: CatalogVersion,
        index: Oid,
    ) -> Answer<Result<u64, WriteOutcome>> {
        Ok(self.core.build_index(catalog_version, index).await?)
    }

    async fn handover(&self, request: HandoverRequest) -> Answer<HandoverReply> {
        Ok(Box::pin(self.core.handover(request)).await?)
    }

    async fn maintenance(&self, request: MaintenanceRequest) -> Answer<MaintenanceReply> {
        Ok(Box::pin(self.core.maintenance(request)).await?)
    }

    async fn sizes(
        &self,
        partitions: Vec<(RelationId, PartitionId)>,
    ) -> Answer<Vec<PartitionSize>> {
        Ok(crate::sizes::count::sizes(&self.core, partitions).await)
    }

    async fn maintain(&self, task: StorageTask) -> Answer<()> {
        self.core.maintain(task).await
    }
}
