//! The worker: it serves one group's engine, and is called through [`WorkerApi`].

mod maintenance;

use crate::capture::state::Capture;
use crate::txn::row_locks::Purpose;
use crate::vector::graphs::{Graphs, cores};
use std::sync::Arc;
use std::time::Duration;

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
    Answering, BatchStream, CommitProgress, CommitRequest, CommitResponse, FoundRow,
    FragmentRequest, GetRequest, IndexFeedRequest, IndexLag, LockRequest, LockTableRequest,
    LockedRow, Outcome, PartitionSize, PrepareOutcome, PrepareRequest, PrepareResponse,
    RangeRequest, RangeResponse, StorageTask, UndoRequest, WorkerApi, WriteOutcome, WriteRequest,
    WriteResponse,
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
use crate::locks::past_holders::PastHolders;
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
            file_senders: Default::default(),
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
            past_holders: PastHolders::default(),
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

    /// The storage that it serves.
    pub fn engine(&self) -> Arc<Engine> {
        Arc::clone(&self.core.engine)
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

impl WorkerApi for Worker {
    fn commit_progress(&self) -> Option<CommitProgress> {
        Some(self.core.pipeline.progress())
    }

    fn damage(&self) -> Option<String> {
        self.core.engine.damage().map(str::to_owned)
    }

    fn pending_merges(&self) -> Option<u64> {
        Some(self.core.engine.stats().pending_merges)
    }

    fn get(&self, request: GetRequest) -> Answering<'_, Vec<Option<FoundRow>>> {
        Box::pin(async move { Ok(self.core.get(request).await?) })
    }

    fn range(&self, request: RangeRequest) -> Answering<'_, RangeResponse> {
        Box::pin(async move { Ok(self.core.range(request).await?) })
    }

    fn read(&self, request: ReadRequest) -> Answering<'_, ReadResponse> {
        Box::pin(async move { Ok(self.core.read_spans(request).await?) })
    }

    fn fragment(&self, request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move { Ok(self.core.fragment(request).await?) })
    }

    fn lock(&self, request: LockRequest) -> Answering<'_, Vec<LockedRow>> {
        Box::pin(async move { Ok(self.core.lock(request, Purpose::Hold).await?) })
    }

    fn lock_to_write(&self, request: LockRequest) -> Answering<'_, Vec<LockedRow>> {
        Box::pin(async move { Ok(self.core.lock(request, Purpose::Write).await?) })
    }

    fn lock_table(&self, request: LockTableRequest) -> Answering<'_, ()> {
        Box::pin(async move { Ok(self.core.lock_table(request).await?) })
    }

    fn advisory(&self, request: AdvisoryRequest) -> Answering<'_, AdvisoryReply> {
        Box::pin(async move { Ok(self.core.serve_advisory(request).await?) })
    }

    fn advisory_lock(
        &self,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Answering<'_, bool> {
        Box::pin(async move {
            self.core.recover_advisory_locks(&[]).await;
            Ok(self.core.advisory_lock(key, mode, wait, 0).await?)
        })
    }

    fn advisory_unlock(
        &self,
        session: i32,
        key: AdvisoryKey,
        keep: Option<LockMode>,
    ) -> Answering<'_, ()> {
        Box::pin(async move {
            self.core.recover_advisory_locks(&[session]).await;
            self.core.advisory_unlock(session, key, keep, u64::MAX);
            Ok(())
        })
    }

    fn keep_sessions(&self, sessions: Vec<i32>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.core.recover_advisory_locks(&sessions).await;
            self.core.advisory.keep(&sessions, self.core.clock.monotonic());
            Ok(())
        })
    }

    fn end_session(&self, session: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            self.core.recover_advisory_locks(&[session]).await;
            self.core.advisory.end(session);
            Ok(())
        })
    }

    fn lock_waits(&self) -> Answering<'_, Vec<LockWaiter>> {
        Box::pin(async move { Ok(self.core.lock_waits()) })
    }

    fn held_locks(&self) -> Answering<'_, Vec<HeldLock>> {
        Box::pin(async move { Ok(self.core.held_locks()) })
    }

    fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) -> Answering<'_, ()> {
        Box::pin(async move {
            self.core.locks.end_wait(ticket, why);
            Ok(())
        })
    }

    fn cancel_waits(&self, session: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            self.core.locks.end_waits_of(session);
            Ok(())
        })
    }

    fn write(&self, request: WriteRequest) -> Answering<'_, WriteResponse> {
        Box::pin(async move { Ok(self.core.write(request).await?) })
    }

    fn undo(&self, request: UndoRequest) -> Answering<'_, Timestamp> {
        Box::pin(async move { Ok(self.core.undo(request).await?) })
    }

    fn commit(&self, request: CommitRequest) -> Answering<'_, CommitResponse> {
        Box::pin(async move { Ok(self.core.commit(request).await?) })
    }

    fn change_row(&self, request: ChangeRequest) -> Answering<'_, ChangeResponse> {
        Box::pin(async move { Ok(self.core.change_row(request).await?) })
    }

    fn prepare(&self, request: PrepareRequest) -> Answering<'_, PrepareResponse> {
        Box::pin(async move { Ok(self.core.prepare(request).await?) })
    }

    fn decide(&self, transaction: TransactionId, outcome: Outcome) -> Answering<'_, ()> {
        Box::pin(async move { Ok(self.core.decide(transaction, outcome).await?) })
    }

    fn prepare_outcome_of(&self, transaction: TransactionId) -> Answering<'_, PrepareOutcome> {
        Box::pin(async move {
            // A transaction commits above its id.
            self.outcome_since(transaction, Timestamp(transaction.0)).await
        })
    }

    fn outcome_since(
        &self,
        transaction: TransactionId,
        since: Timestamp,
    ) -> Answering<'_, PrepareOutcome> {
        Box::pin(async move { Ok(self.core.outcome_since(transaction, since).await?) })
    }

    fn keep_alive(&self, transactions: Vec<TransactionId>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.core.participants.hear(&transactions, self.core.clock.monotonic());
            Ok(())
        })
    }

    fn index_feed(&self, request: IndexFeedRequest) -> Answering<'_, Timestamp> {
        Box::pin(async move { Ok(self.core.take_feed(request).await?) })
    }

    fn index_fresh(
        &self,
        version: CatalogVersion,
        index: Oid,
        storage: RelationId,
        at: Timestamp,
        wait_ms: u32,
    ) -> Answering<'_, bool> {
        Box::pin(
            async move { Ok(self.core.index_fresh(version, index, storage, at, wait_ms).await?) },
        )
    }

    fn index_lag(&self) -> Answering<'_, Vec<IndexLag>> {
        Box::pin(async move { Ok(self.core.index_lag().await?) })
    }

    fn build_index(
        &self,
        catalog_version: CatalogVersion,
        index: Oid,
        wait: Option<LockWait>,
    ) -> Answering<'_, Result<u64, WriteOutcome>> {
        Box::pin(async move { Ok(self.core.build_index(catalog_version, index, wait).await?) })
    }

    fn handover(&self, request: HandoverRequest) -> Answering<'_, HandoverReply> {
        Box::pin(async move { Ok(Box::pin(self.core.handover(request)).await?) })
    }

    fn maintenance(&self, request: MaintenanceRequest) -> Answering<'_, MaintenanceReply> {
        Box::pin(async move { Ok(Box::pin(self.core.maintenance(request)).await?) })
    }

    fn sizes(
        &self,
        partitions: Vec<(RelationId, PartitionId)>,
    ) -> Answering<'_, Vec<PartitionSize>> {
        Box::pin(async move { Ok(crate::sizes::count::sizes(&self.core, partitions).await) })
    }

    fn maintain(&self, task: StorageTask) -> Answering<'_, ()> {
        Box::pin(async move { self.core.maintain(task).await })
    }
}
