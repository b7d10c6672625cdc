//! Early lock release, over a log whose appends the test holds back.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use common::ids::TransactionId;
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use rpc::worker_api::*;
use storage::{Engine, Frame};
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use worker::{ReplicatedLog, WorkerError};

use crate::cluster::{Cluster, TestTable, n_of, row, until};
use crate::transactions::commit;

const FRAME_BYTES_MAX: usize = 4_096;
/// What has not happened after this counts as waiting.
const PATIENCE: Duration = Duration::from_millis(100);

struct GatedLog {
    engine: Arc<Engine>,
    gate: Mutex<()>,
    waiting: AtomicUsize,
}

#[async_trait]
impl ReplicatedLog for GatedLog {
    async fn propose<'a>(&'a self, frames: Vec<Frame>) -> BoxFuture<'a, Result<(), WorkerError>> {
        Box::pin(async move {
            self.waiting.fetch_add(1, Ordering::SeqCst);
            let _open = self.gate.lock().await;
            self.waiting.fetch_sub(1, Ordering::SeqCst);
            Ok(self.engine.append(&frames).map(drop)?)
        })
    }

    async fn confirm(&self) -> Result<(), WorkerError> {
        Ok(())
    }

    fn frame_bytes_max(&self) -> usize {
        FRAME_BYTES_MAX
    }

    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }
}

/// A table with the rows 0 and 1, both with `n` = 0.
struct Scene {
    cluster: Cluster,
    table: TestTable,
    log: Arc<GatedLog>,
}

impl Scene {
    async fn new() -> Self {
        let cluster = Cluster::start(1).await;
        let log = |engine| GatedLog { engine, gate: Mutex::default(), waiting: 0.into() };
        let (log, table) = (cluster.serve_over(log).await, cluster.table(1).await);
        cluster.insert(&table, 0, Some(0)).await;
        cluster.insert(&table, 1, Some(0)).await;
        Self { cluster, table, log }
    }

    /// Later commits are queued until the guard is dropped.
    async fn stall(&self) -> MutexGuard<'_, ()> {
        let closed = self.log.gate.lock().await;
        self.commit(self.cluster.begin().await, (0, 0), "x");
        until(async || self.log.waiting.load(Ordering::SeqCst) > 0).await;
        closed
    }

    /// Locks a row for a new transaction, and returns that with the row's `n`.
    async fn lock(
        &self,
        id: i64,
        mode: LockMode,
        may_depend: bool,
    ) -> (TransactionId, Option<i32>) {
        let ((worker, partition), transaction) =
            (self.cluster.route(&self.table, id), self.cluster.begin().await);
        let request = LockRequest {
            catalog_version: self.cluster.version(),
            transaction,
            relation: self.table.storage,
            partition,
            keys: vec![self.table.row_key(id)],
            mode,
            wait: LockWait::FOREVER,
            rows_max: None,
            may_depend,
            is_known: false,
            stage: 0,
        };
        let found = worker.lock_to_write(request).await.unwrap().remove(0).found();
        (transaction, found.and_then(|found| n_of(&found.row)))
    }

    fn commit(
        &self,
        transaction: TransactionId,
        (id, n): (i64, i32),
        text: &str,
    ) -> JoinHandle<Result<(), SqlState>> {
        let write =
            self.cluster.write(&self.table, id, Some(row(id, Some(n), text)), Precondition::None);
        let (worker, request) =
            (self.cluster.worker(1), commit(&self.cluster, transaction, vec![write]));
        common::tasks::spawn("commit", async move {
            worker.commit(request).await.map(drop).map_err(|error| error.sqlstate)
        })
    }

    /// Adds one to row 1, and leaves the commit running.
    async fn increment(&self, text: &str) -> JoinHandle<Result<(), SqlState>> {
        let (transaction, n) = self.lock(1, LockMode::ForNoKeyUpdate, true).await;
        self.commit(transaction, (1, n.unwrap() + 1), text)
    }

    async fn read_as(&self, transaction: TransactionId) -> Result<Option<i32>, SqlState> {
        let (worker, partition) = self.cluster.route(&self.table, 1);
        let context = ReadContext {
            is_known: true,
            ..self.cluster.context(ReadAt::Newest, Some(transaction))
        };
        let request = GetRequest {
            context,
            relation: self.table.storage,
            partition,
            keys: vec![self.table.row_key(1)],
        };
        let rows = worker.get(request).await.map_err(|error| error.sqlstate)?;
        Ok(n_of(&rows[0].as_ref().unwrap().row))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hot_row_passes_on_before_the_sync_and_nobody_is_answered() {
    let scene = Scene::new().await;
    let index = scene.cluster.index(&scene.table, false, None).await;
    let stalled = scene.stall().await;
    let commits = [scene.increment("").await, scene.increment("").await, scene.increment("").await];
    let (last, n) = scene.lock(1, LockMode::ForNoKeyUpdate, true).await;
    assert_eq!(n, Some(3));
    assert!(timeout(PATIENCE, scene.read_as(last)).await.is_err());
    assert!(!commits.iter().any(JoinHandle::is_finished));
    assert_eq!(scene.cluster.n(&scene.table, 1).await, Some(0));
    drop(stalled);
    assert_eq!(scene.read_as(last).await, Ok(Some(3)));
    for commit in commits {
        assert_eq!(commit.await.unwrap(), Ok(()));
    }
    let map = scene.cluster.map(scene.table.storage);
    let entries = scene.cluster.all(index.storage, &map, ReadAt::Newest).await;
    assert_eq!(entries.len(), 1, "each commit has removed the entry of the one before");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_fails_takes_its_dependants_along() {
    let scene = Scene::new().await;
    let stalled = scene.stall().await;
    let too_large = scene.increment(&"x".repeat(FRAME_BYTES_MAX)).await;
    let dependants = [scene.increment("").await, scene.increment("").await];
    let (open, _) = scene.lock(1, LockMode::ForNoKeyUpdate, true).await;
    drop(stalled);
    assert_eq!(too_large.await.unwrap(), Err(SqlState::PROGRAM_LIMIT_EXCEEDED));
    assert_eq!(scene.read_as(open).await, Err(SqlState::SERIALIZATION_FAILURE));
    for commit in dependants.into_iter().chain([scene.commit(open, (1, 4), "")]) {
        assert_eq!(commit.await.unwrap(), Err(SqlState::SERIALIZATION_FAILURE));
    }
    assert_eq!(scene.cluster.n(&scene.table, 1).await, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordinary_lock_waits_for_the_sync_and_is_not_overtaken() {
    let scene = Scene::new().await;
    let stalled = scene.stall().await;
    let _committing = scene.increment("").await;
    let mut ordinary = pin!(scene.lock(1, LockMode::ForNoKeyUpdate, false));
    assert!(timeout(PATIENCE, &mut ordinary).await.is_err());
    assert!(timeout(PATIENCE, scene.increment("")).await.is_err());
    drop(stalled);
    assert_eq!(ordinary.await.1, Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_row_is_not_offered() {
    let scene = Scene::new().await;
    let stalled = scene.stall().await;
    let (inserting, _) = scene.lock(2, LockMode::ForUpdate, false).await;
    scene.commit(inserting, (2, 7), "");
    let mut next = pin!(scene.lock(2, LockMode::ForNoKeyUpdate, true));
    assert!(timeout(PATIENCE, &mut next).await.is_err());
    drop(stalled);
    assert_eq!(next.await.1, Some(7));
}
