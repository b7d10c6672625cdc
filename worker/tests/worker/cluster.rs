//! A catalog and some workers in one process, over a temporary directory.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::client::CatalogCache;
use catalog::objects::{
    Column, Index, IndexColumn, IndexScope, IndexState, Maintenance, PartitionMap, PartitionMethod,
    PartitionPolicy, Partitioning, Table,
};
use catalog::placement;
use catalog::service::CatalogService;
use catalog::state::changes::{self, Change};
use catalog::state::{CatalogState, PUBLIC_SCHEMA};
use common::clock::{Clock, SystemClock};
use common::datum::Datum;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, OwnWrites, RelationId, Timestamp, TransactionId};
use common::row::{decode_row, encode_row};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use parking_lot::Mutex;
use partition::key::{KeyColumn, KeySchema};
use rpc::catalog_api::CatalogApi;
use rpc::directory::WorkerDirectory;
use rpc::worker_api::*;
use storage::disk::FaultDisk;
use storage::{Engine, EngineOptions};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use worker::{Environment, ReplicatedLog, Worker};

/// Of the workers of [`Cluster::start_with_faults`]: segments of the log and memtables.
pub(crate) const SMALL_BYTES: usize = 32 << 10;

/// The system's clock, with a date that can be put forward.
#[derive(Debug, Default)]
struct TestClock {
    system: SystemClock,
    ahead_micros: AtomicI64,
}

impl Clock for TestClock {
    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }

    fn unix_micros(&self) -> i64 {
        self.system.unix_micros() + self.ahead_micros.load(Ordering::Relaxed)
    }
}

/// Waits for a condition, within a generous limit.
pub(crate) async fn until(condition: impl AsyncFn() -> bool) {
    let holds = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(90), holds).await.expect("the condition comes true");
}

#[derive(Default)]
pub(crate) struct Directory(Mutex<HashMap<GroupId, Arc<Worker>>>);

impl WorkerDirectory for Directory {
    fn leader(&self, id: GroupId) -> Answer<Arc<dyn WorkerApi>> {
        let worker = self.0.lock().get(&id).cloned();
        worker.map(|w| w as Arc<dyn WorkerApi>).ok_or_else(|| {
            Report::new(SqlState::CONNECTION_FAILURE, format!("worker {id} is away"))
        })
    }

    fn is_local(&self, _: GroupId) -> bool {
        true
    }
}

pub(crate) struct Cluster {
    dir: TempDir,
    pub(crate) service: Arc<CatalogService>,
    pub(crate) cache: Arc<CatalogCache>,
    directory: Arc<Directory>,
    clock: Arc<TestClock>,
    /// The disk of each worker's present life, in a cluster with faults.
    disks: Option<Mutex<HashMap<u32, FaultDisk>>>,
    stop: CancellationToken,
}

impl Cluster {
    pub(crate) async fn start(workers: u32) -> Self {
        Self::start_over(workers, None).await
    }

    /// With disks that can fail, small segments and small memtables.
    pub(crate) async fn start_with_faults(workers: u32) -> Self {
        Self::start_over(workers, Some(Mutex::default())).await
    }

    async fn start_over(workers: u32, disks: Option<Mutex<HashMap<u32, FaultDisk>>>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::<TestClock>::default();
        let service =
            CatalogService::open(&dir.path().join("catalog"), Arc::clone(&clock) as Arc<dyn Clock>)
                .unwrap();
        let stop = CancellationToken::new();
        let cache = CatalogCache::start(Arc::clone(&service) as Arc<dyn CatalogApi>, stop.clone())
            .await
            .unwrap();
        let cluster = Self { dir, service, cache, directory: Arc::default(), clock, disks, stop };
        for number in 1..=workers {
            assert_eq!(cluster.open(number).await.group(), GroupId(number));
        }
        cluster.settle().await;
        cluster
    }

    /// Opens a worker, as soon as its previous run has let go of the directory.
    pub(crate) async fn open(&self, number: u32) -> Arc<Worker> {
        let mut last = None;
        for _ in 0..200 {
            let data = self.dir.path().join(format!("w{number}"));
            let mut options = EngineOptions { shards: 2, ..EngineOptions::new(data) };
            if let Some(disks) = &self.disks {
                let disk = FaultDisk::new();
                disks.lock().insert(number, disk.clone());
                options = EngineOptions {
                    disk: Arc::new(disk),
                    segment_bytes: SMALL_BYTES as u64,
                    memtable_bytes_max: SMALL_BYTES,
                    ..options
                };
            }
            match Worker::open(options, format!("worker-{number}"), self.environment()).await {
                Ok(worker) => {
                    self.directory.0.lock().insert(worker.group(), Arc::clone(&worker));
                    return worker;
                }
                Err(error) => last = Some(error),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("worker {number} does not open: {last:?}");
    }

    fn environment(&self) -> Environment {
        Environment::new(
            Arc::clone(&self.service) as Arc<dyn CatalogApi>,
            Arc::clone(&self.cache),
            Arc::clone(&self.directory) as Arc<dyn WorkerDirectory>,
            Arc::clone(&self.clock) as Arc<dyn Clock>,
        )
    }

    /// Replaces worker 1 by an empty one that writes through this log.
    pub(crate) async fn serve_over<L: ReplicatedLog + 'static>(
        &self,
        log: impl FnOnce(Arc<Engine>) -> L,
    ) -> Arc<L> {
        let options =
            EngineOptions { shards: 2, ..EngineOptions::new(self.dir.path().join("copy")) };
        let engine = Engine::open(options).unwrap();
        let log = Arc::new(log(Arc::clone(&engine)));
        let shared = Arc::clone(&log) as Arc<dyn ReplicatedLog>;
        self.show(
            Worker::serve(GroupId(1), engine, Some(shared), self.environment()).await.unwrap(),
        );
        log
    }

    pub(crate) fn disk(&self, number: u32) -> FaultDisk {
        self.disks.as_ref().unwrap().lock()[&number].clone()
    }

    /// The length of a worker's log files.
    pub(crate) fn log_bytes(&self, number: u32) -> u64 {
        let files = std::fs::read_dir(self.dir.path().join(format!("w{number}/log"))).unwrap();
        files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum()
    }

    /// Whether these bytes are in one of a worker's log files.
    pub(crate) fn log_contains(&self, number: u32, bytes: &[u8]) -> bool {
        let files = std::fs::read_dir(self.dir.path().join(format!("w{number}/log"))).unwrap();
        files
            .filter_map(|file| std::fs::read(file.ok()?.path()).ok())
            .any(|log| log.windows(bytes.len()).any(|found| found == bytes))
    }

    /// So that the horizon of garbage collection passes all that has happened.
    pub(crate) fn let_a_minute_pass(&self) {
        self.clock.ahead_micros.fetch_add(60_000_000, Ordering::Relaxed);
    }

    /// Ends a worker as a crash does.
    pub(crate) fn crash(&self, number: u32) {
        self.directory.0.lock().remove(&GroupId(number));
    }

    /// Takes a worker away from the others without ending it.
    pub(crate) fn hide(&self, number: u32) -> Arc<Worker> {
        self.directory.0.lock().remove(&GroupId(number)).unwrap()
    }

    pub(crate) fn show(&self, worker: Arc<Worker>) {
        self.directory.0.lock().insert(worker.group(), worker);
    }

    pub(crate) fn worker(&self, number: u32) -> Arc<Worker> {
        Arc::clone(&self.directory.0.lock()[&GroupId(number)])
    }

    pub(crate) fn state(&self) -> Arc<CatalogState> {
        self.service.state()
    }

    pub(crate) fn version(&self) -> CatalogVersion {
        self.state().version()
    }

    pub(crate) async fn settle(&self) {
        self.cache.wait_for(self.version(), Duration::from_secs(5)).await.unwrap();
    }

    pub(crate) async fn change(&self, list: &[Change]) {
        self.service.propose(self.version(), changes::serialize(list)).await.unwrap();
        self.settle().await;
    }

    pub(crate) async fn now(&self) -> Timestamp {
        self.service.timestamps(1).await.unwrap()
    }

    pub(crate) async fn begin(&self) -> TransactionId {
        TransactionId(self.now().await.0)
    }

    pub(crate) async fn id(&self) -> u32 {
        self.service.allocate_ids(1).await.unwrap() as u32
    }

    /// A table (id int8 primary key, n int4, t text) of this many range partitions, at 0, 1000,
    /// 2000, …
    pub(crate) async fn table(&self, partitions: usize) -> TestTable {
        let (oid, storage) = (Oid(self.id().await), RelationId(self.id().await));
        let key = KeySchema {
            columns: vec![KeyColumn::ascending(Scalar::Int8.into())],
            hash_columns: 0,
            hash_buckets: 0,
            salts: Vec::new(),
        };
        let lowers: Vec<Bytes> = (0..partitions)
            .map(|p| {
                if p == 0 {
                    Bytes::new()
                } else {
                    key.key(&[Datum::Int8(1_000 * p as i64)]).unwrap().into()
                }
            })
            .collect();
        let first_id = self.service.allocate_ids(partitions as u32).await.unwrap();
        let map = placement::place(&self.state(), None, storage, &lowers, first_id).unwrap();
        let column = |attnum: i16, name: &str, ty: Scalar| Column {
            not_null: attnum == 1,
            ..Column::new(attnum, name, ty.into())
        };
        let table = Table {
            oid,
            schema: PUBLIC_SCHEMA,
            name: format!("t{oid}"),
            storage,
            columns: vec![
                column(1, "id", Scalar::Int8),
                column(2, "n", Scalar::Int4),
                column(3, "t", Scalar::Text),
            ],
            partitioning: Partitioning {
                method: PartitionMethod::Range,
                policy: PartitionPolicy::Fixed,
                columns: vec![1],
                key_columns: vec![1],
                key: key.clone(),
            },
            colocated_with: None,
            checks: Vec::new(),
            uniques: Vec::new(),
            indexes: Vec::new(),
            options: Vec::new(),
            foreign_keys: Vec::new(),
            on_commit: None,
            of_type: None,
            materialized: None,
            triggers: Vec::new(),
            parents: Vec::new(),
            partition_key: None,
            partition_bound: None,
            mirroring: None,
            published: Vec::new(),
            hints: Default::default(),
        };
        self.change(&[Change::CreateTable(table), Change::PutPartitionMap(map)]).await;
        TestTable { oid, storage, key }
    }

    /// An index on column n, that includes t; a global one has partitions at 0 and 500.
    pub(crate) async fn index(
        &self,
        table: &TestTable,
        unique: bool,
        maintenance: Option<Maintenance>,
    ) -> Index {
        self.index_in(IndexState::Building, table, unique, maintenance).await
    }

    /// Creates the index of [`Self::index`] in a given state.
    pub(crate) async fn index_in(
        &self,
        state: IndexState,
        table: &TestTable,
        unique: bool,
        maintenance: Option<Maintenance>,
    ) -> Index {
        let (oid, storage) = (Oid(self.id().await), RelationId(self.id().await));
        let key = KeySchema {
            columns: vec![KeyColumn::ascending(Scalar::Int4.into())],
            hash_columns: 0,
            hash_buckets: 0,
            salts: Vec::new(),
        };
        let partitioning = Partitioning {
            method: PartitionMethod::Range,
            policy: PartitionPolicy::Fixed,
            columns: vec![2],
            key_columns: vec![2],
            key: key.clone(),
        };
        let index = Index {
            oid,
            schema: PUBLIC_SCHEMA,
            name: format!("i{oid}"),
            table: table.oid,
            storage,
            columns: vec![IndexColumn::plain(2)],
            include: vec![3],
            key: key.clone(),
            unique,
            scope: maintenance.map_or(IndexScope::Local, |maintenance| IndexScope::Global {
                partitioning,
                maintenance,
            }),
            state,
            options: Vec::new(),
            predicate: None,
            nulls_not_distinct: false,
            damage: None,
            is_ordered: false,
            method: None,
        };
        let mut list = vec![Change::CreateIndex(index.clone())];
        if maintenance.is_some() {
            let lowers = [Bytes::new(), key.key(&[Datum::Int4(500)]).unwrap().into()];
            let first_id = self.service.allocate_ids(2).await.unwrap();
            list.push(Change::PutPartitionMap(
                placement::place(&self.state(), None, storage, &lowers, first_id).unwrap(),
            ));
        }
        self.change(&list).await;
        index
    }

    pub(crate) fn map(&self, relation: RelationId) -> Arc<PartitionMap> {
        self.state().partition_map(relation).unwrap()
    }

    /// The owner of a table's row.
    pub(crate) fn route(&self, table: &TestTable, id: i64) -> (Arc<Worker>, PartitionRef) {
        let at = self.state().bounds(table.storage).unwrap().route(&table.row_key(id));
        let partition = self.map(table.storage).partitions[at].clone();
        let worker = self.worker(partition.group.0);
        (worker, PartitionRef { id: partition.id, epoch: partition.epoch, shard: partition.shard })
    }

    /// One write, in the form of a request's part.
    pub(crate) fn write(
        &self,
        table: &TestTable,
        id: i64,
        row: Option<Bytes>,
        precondition: Precondition,
    ) -> PartitionWrites {
        let (_, partition) = self.route(table, id);
        let write = RowWrite { key: table.row_key(id), row, precondition };
        PartitionWrites {
            relation: table.storage,
            partition,
            writes: vec![write],
            constraint: Some(table.oid),
        }
    }

    /// Commits one write by itself.
    pub(crate) async fn put(
        &self,
        table: &TestTable,
        id: i64,
        row: Option<Bytes>,
        precondition: Precondition,
    ) -> CommitResponse {
        let (worker, _) = self.route(table, id);
        self.commit(&worker, vec![self.write(table, id, row, precondition)]).await
    }

    /// Commits writes without a transaction.
    pub(crate) async fn commit(
        &self,
        worker: &Worker,
        writes: Vec<PartitionWrites>,
    ) -> CommitResponse {
        worker
            .commit(CommitRequest {
                catalog_version: self.version(),
                transaction: None,
                writes,
                wait: LockWait::FOREVER,
                is_known: false,
                validation: None,
                is_admitted: false,
                leased: Vec::new(),
            })
            .await
            .unwrap()
    }

    /// Inserts a row by itself.
    pub(crate) async fn insert(&self, table: &TestTable, id: i64, n: Option<i32>) -> Timestamp {
        match self.put(table, id, Some(row(id, n, "x")), Precondition::Absent).await {
            CommitResponse::Committed(at) => at,
            CommitResponse::Refused(outcome) => panic!("{outcome:?}"),
        }
    }

    pub(crate) fn context(&self, at: ReadAt, own: Option<TransactionId>) -> ReadContext {
        ReadContext {
            catalog_version: self.version(),
            at,
            own: own.map(OwnWrites::all),
            is_known: false,
            wait: LockWait::FOREVER,
            may_follow: false,
        }
    }

    pub(crate) async fn get(
        &self,
        table: &TestTable,
        id: i64,
        at: ReadAt,
        own: Option<TransactionId>,
    ) -> Option<FoundRow> {
        let (worker, partition) = self.route(table, id);
        let keys = vec![table.row_key(id)];
        let request =
            GetRequest { context: self.context(at, own), relation: table.storage, partition, keys };
        worker.get(request).await.unwrap().pop().unwrap()
    }

    /// The value of n in a row.
    pub(crate) async fn n(&self, table: &TestTable, id: i64) -> Option<i32> {
        self.get(table, id, ReadAt::Newest, None).await.map(|found| n_of(&found.row).unwrap())
    }

    /// All keys and rows of a relation, partition after partition.
    pub(crate) async fn all(
        &self,
        relation: RelationId,
        map: &PartitionMap,
        at: ReadAt,
    ) -> Vec<(Bytes, FoundRow)> {
        let mut rows = Vec::new();
        for partition in &map.partitions {
            let request = RangeRequest {
                context: self.context(at, None),
                relation,
                partition: PartitionRef {
                    id: partition.id,
                    epoch: partition.epoch,
                    shard: partition.shard,
                },
                lo: Bytes::new(),
                hi: None,
                reverse: false,
                limit: u32::MAX,
            };
            rows.extend(self.worker(partition.group.0).range(request).await.unwrap().rows);
        }
        rows
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop.cancel();
        self.directory.0.lock().clear();
    }
}

pub(crate) struct TestTable {
    pub(crate) oid: Oid,
    pub(crate) storage: RelationId,
    pub(crate) key: KeySchema,
}

impl TestTable {
    pub(crate) fn row_key(&self, id: i64) -> Bytes {
        self.key.key(&[Datum::Int8(id)]).unwrap().into()
    }
}

pub(crate) fn types() -> [SqlType; 3] {
    [Scalar::Int8.into(), Scalar::Int4.into(), Scalar::Text.into()]
}

pub(crate) fn row(id: i64, n: Option<i32>, t: &str) -> Bytes {
    let mut out = Vec::new();
    let values = [Datum::Int8(id), n.map_or(Datum::Null, Datum::Int4), Datum::Text(t.to_owned())];
    encode_row(&types(), &values, &mut out).unwrap();
    out.into()
}

pub(crate) fn n_of(row: &[u8]) -> Option<i32> {
    match decode_row(&types(), &[], row).unwrap()[1] {
        Datum::Int4(n) => Some(n),
        _ => None,
    }
}

/// The table key in an index entry.
pub(crate) fn entry_key(value: &[u8]) -> Bytes {
    match decode_row(&[Scalar::Bytea.into(), Scalar::Text.into()], &[], value)
        .unwrap()
        .swap_remove(0)
    {
        Datum::Bytea(key) => key,
        other => panic!("{other:?}"),
    }
}
