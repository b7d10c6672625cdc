//! The coordinator: the state that all its sessions share.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use batch::planner::Planner;
use catalog::client::CatalogCache;
use catalog::oracle::local::LocalOracle;
use catalog::state::CatalogState;
use common::clock::Clock;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, Timestamp, TransactionId};
use common::sqlstate::SqlState;
use common::tasks::Flag;
use parking_lot::Mutex;
use rpc::catalog_api::CatalogApi;
use rpc::coordinator_api::{
    ActivityState, CoordinatorApi, IndexBuild, Notified, RunningCopy, SessionEnd, SessionInfo,
    SessionLock, SessionTls, StatementInfo,
};
use rpc::directory::{CoordinatorDirectory, WorkerDirectory};
use rpc::statistics::{Statistics, StatisticsCall};
use rpc::worker_api::{Answering, StorageTask, WorkerApi};
use schema::schema_view::SystemCatalog;

use crate::advisory_locks::AdvisorySessions;
use crate::databases::{OpenDatabase, OpenDatabases};
use crate::effects::Effects;
use crate::ids::Ids;
use crate::keep_alive::LiveTransactions;
use crate::maintenance::counters::Counters;
use crate::maintenance::frequent::FrequentStatements;
use crate::maintenance::samples::Samples;
use crate::notifications::Notifications;
use crate::pending_notifications::Listening;
use crate::row_cache::RowCache;
use crate::schema_lease::SchemaLease;
use crate::sequences::supply::Sequences;
use crate::snapshots::{Snapshot, Snapshots};
use crate::stale_reads::StaleReads;

/// How a coordinator runs.
#[derive(Clone, Debug)]
pub struct CoordinatorOptions {
    /// A name for this node, unique in the cluster.
    pub name: String,
    /// Where other coordinators reach it; empty for one that shares the catalog's process.
    pub address: String,
    /// Connections at once; one more is refused with 53300.
    pub connections_max: usize,
}

impl Default for CoordinatorOptions {
    fn default() -> Self {
        Self { name: "coordinator".to_owned(), address: String::new(), connections_max: 2_000 }
    }
}

/// Whose a new session is.
#[derive(Debug)]
pub struct SessionUser {
    pub role: Oid,
    pub name: String,
    /// A job of the server counts against no limit on connections.
    pub is_job: bool,
}

impl SessionUser {
    /// A client that has logged in.
    pub fn client(role: Oid, name: &str) -> Self {
        Self { role, name: name.to_owned(), is_job: false }
    }
}

/// A connected client, for cancel requests and pg_stat_activity.
#[derive(Debug)]
pub struct ConnectedSession {
    pub pid: i32,
    pub secret: i32,
    pub user: SessionUser,
    pub database: String,
    pub open_database: Arc<OpenDatabase>,
    pub application_name: Mutex<String>,
    pub client_address: String,
    /// Where the client has reached this coordinator.
    pub server_address: String,
    /// Raised when the running statement shall end; the next statement then replaces it.
    pub statement: Mutex<Arc<Flag>>,
    /// Raised when the connection shall end.
    pub connection: Arc<Flag>,
    /// When the client came, in microseconds since 1970 UTC.
    pub started_micros: i64,
    pub activity: Mutex<Activity>,
    /// Empty for a connection without TLS.
    pub tls: OnceLock<SessionTls>,
    /// Snapshots exported by the open transaction, with their identifiers.
    pub exported_snapshots: Mutex<Vec<(String, Arc<Snapshot>)>>,
    pub effects: Effects,
    /// How far it is with an index.
    pub index_build: Mutex<Option<IndexBuild>>,
    /// How far it is with a COPY.
    pub copy: Mutex<Option<RunningCopy>>,
    /// See [`SessionInfo::sent_lsn`].
    pub sent_lsn: Mutex<Option<u64>>,
}

impl ConnectedSession {
    /// The number of its database in the catalog.
    pub fn database_oid(&self) -> Oid {
        self.open_database.oid
    }

    /// As it is reported to others.
    fn info(&self) -> SessionInfo {
        let activity = self.activity.lock().clone();
        SessionInfo {
            pid: self.pid,
            user: self.user.name.clone(),
            role: self.user.role,
            is_job: self.user.is_job,
            database: self.database.clone(),
            application_name: self.application_name.lock().clone(),
            client_address: self.client_address.clone(),
            started_micros: self.started_micros,
            state: activity.state,
            query: activity.query.to_string(),
            transaction_micros: activity.transaction_micros,
            query_micros: activity.query_micros,
            state_micros: activity.state_micros,
            tls: self.tls.get().cloned(),
            index_build: self.index_build.lock().clone(),
            copy: *self.copy.lock(),
            sent_lsn: *self.sent_lsn.lock(),
            exported_snapshots: self
                .exported_snapshots
                .lock()
                .iter()
                .map(|(name, _)| name.clone())
                .collect(),
        }
    }
}

/// What a session does, and since when (microseconds since 1970 UTC).
#[derive(Clone, Debug)]
pub struct Activity {
    pub state: ActivityState,
    /// The text of the statement that runs, or of the last one.
    pub query: Arc<str>,
    pub transaction_micros: Option<i64>,
    pub query_micros: Option<i64>,
    pub state_micros: i64,
}

impl Activity {
    /// A statement begins.
    pub fn begin(&mut self, query: Arc<str>, transaction_micros: Option<i64>, now: i64) {
        let state = ActivityState::Active;
        *self = Self {
            state,
            query,
            transaction_micros: transaction_micros.or(Some(now)),
            query_micros: Some(now),
            state_micros: now,
        };
    }

    /// Statements have ended.
    pub fn rest(&mut self, state: ActivityState, transaction_micros: Option<i64>, now: i64) {
        (self.state, self.transaction_micros, self.state_micros) = (state, transaction_micros, now);
    }
}

/// A coordinator.
pub struct Coordinator {
    pub options: CoordinatorOptions,
    pub catalog: Arc<dyn CatalogApi>,
    pub cache: Arc<CatalogCache>,
    pub directory: Arc<dyn WorkerDirectory>,
    pub clock: Arc<dyn Clock>,
    pub system_catalog: &'static dyn SystemCatalog,
    pub transactions: LiveTransactions,
    pub snapshots: Arc<Snapshots>,
    pub(crate) stale_reads: StaleReads,
    pub(crate) lease: SchemaLease,
    pub row_cache: RowCache,
    pub frequent: FrequentStatements,
    pub counters: Counters,
    pub samples: Samples,
    /// The cluster's `log_min_duration_statement` in milliseconds, as of that state. Every
    /// statement asks.
    log_min_duration: AtomicU64,
    /// The numbers of the temporary schemas that tasks keep.
    pub(crate) schema_leases: Mutex<HashSet<i32>>,
    pub(crate) ids: Ids,
    pub planner: Planner,
    pub sequences: Sequences,
    /// When it began, in microseconds since 1970 UTC.
    pub started_micros: i64,
    /// The transactions of this coordinator that have changed the schema and are not ended.
    pub schema_changes: Mutex<HashSet<TransactionId>>,
    public: ArcSwap<CatalogState>,
    /// Whether that state, or an earlier one, has a replicated group. Every statement asks.
    has_replicated_groups: AtomicBool,
    /// [`CatalogState::snapshots_spare_oracle`] of that state.
    spares_oracle: AtomicBool,
    oracle: Arc<LocalOracle>,
    sessions: Mutex<HashMap<i32, Arc<ConnectedSession>>>,
    /// Session numbers that are reserved for this coordinator.
    pids: tokio::sync::Mutex<Range<u64>>,
    /// The sessions that have, or ask for, advisory locks.
    pub advisory_sessions: AdvisorySessions,
    /// Connections to the others.
    pub peers: CoordinatorDirectory,
    pub databases: OpenDatabases,
    pub notifications: Notifications,
}

impl Coordinator {
    /// A coordinator over a catalog and the workers that it knows.
    pub fn new(
        options: CoordinatorOptions,
        catalog: Arc<dyn CatalogApi>,
        cache: Arc<CatalogCache>,
        directory: Arc<dyn WorkerDirectory>,
        clock: Arc<dyn Clock>,
        system_catalog: &'static dyn SystemCatalog,
    ) -> Result<Arc<Self>, Report> {
        let public = cache.current().public();
        let planner = Planner::new()?;
        planner.statistics.attach(Arc::clone(&cache), Arc::clone(&directory), Arc::clone(&clock));
        let stale_reads = StaleReads::default();
        stale_reads.schema_changed_by(&public);
        Ok(Arc::new(Self {
            options,
            started_micros: clock.unix_micros(),
            oracle: LocalOracle::new(Arc::clone(&catalog), Arc::clone(&clock)),
            spares_oracle: public.snapshots_spare_oracle().into(),
            catalog,
            cache,
            peers: directory.coordinators(),
            directory,
            clock,
            system_catalog,
            transactions: LiveTransactions::default(),
            snapshots: Arc::default(),
            stale_reads,
            lease: SchemaLease::default(),
            row_cache: RowCache::default(),
            frequent: FrequentStatements::default(),
            counters: Counters::default(),
            samples: Samples::default(),
            log_min_duration: AtomicU64::new(log_min_duration(&public)),
            schema_leases: Mutex::default(),
            ids: Ids::default(),
            planner,
            sequences: Sequences::default(),
            schema_changes: Mutex::default(),
            has_replicated_groups: AtomicBool::new(is_any_replicated(&public)),
            public: ArcSwap::new(public),
            sessions: Mutex::default(),
            pids: tokio::sync::Mutex::new(0..0),
            advisory_sessions: AdvisorySessions::default(),
            databases: OpenDatabases::default(),
            notifications: Notifications::default(),
        }))
    }

    /// The newest catalog state that this coordinator knows, of all databases: what sessions see is
    /// [`OpenDatabase::view`].
    pub fn state(&self) -> Arc<CatalogState> {
        let current = self.cache.current();
        let public = self.public.load_full();
        if public.version() == current.version() {
            return public;
        }
        self.stale_reads.schema_changed_by(&current);
        self.has_replicated_groups.fetch_or(is_any_replicated(&current), Ordering::Relaxed);
        self.log_min_duration.store(log_min_duration(&current), Ordering::Relaxed);
        self.spares_oracle.store(current.snapshots_spare_oracle(), Ordering::Relaxed);
        let public = current.public_after(&public);
        self.public.store(Arc::clone(&public));
        public
    }

    /// A statement that takes this long is logged, unless its session says otherwise.
    pub fn log_min_duration(&self) -> Duration {
        Duration::from_millis(self.log_min_duration.load(Ordering::Relaxed))
    }

    /// Whether any group, or the catalog, can change its leader.
    pub fn has_replicated_groups(&self) -> bool {
        self.has_replicated_groups.load(Ordering::Relaxed)
    }

    /// Whether the newest known state [is upgraded](CatalogState::is_upgraded).
    pub(crate) fn is_upgraded(&self) -> bool {
        self.cache.peek().is_upgraded()
    }

    /// Whether a group's leader is on another node, and can run a statement whole.
    pub fn sends_statements_to(&self, group: GroupId) -> bool {
        self.runs_raft(group) && !self.directory.is_local(group)
    }

    /// A timestamp: a snapshot that sees every commit that was acknowledged before this call.
    pub async fn timestamp(&self) -> Result<Timestamp, Report> {
        if self.spares_oracle.load(Ordering::Relaxed) {
            return Box::pin(self.oracle.snapshot()).await;
        }
        self.catalog.timestamps(1).await
    }

    /// A group's leader.
    pub fn leader(&self, id: GroupId) -> Result<Arc<dyn WorkerApi>, Report> {
        telemetry::sample::reach([id.0]);
        self.directory.leader(id)
    }

    /// Makes schema changes and waits until they hold on this coordinator and all others.
    pub async fn propose(
        &self,
        base: CatalogVersion,
        changes: &[catalog::state::changes::Change],
    ) -> Result<CatalogVersion, Report> {
        let version =
            self.catalog.propose(base, catalog::state::changes::serialize(changes)).await?;
        self.cache.wait_for(version, CATALOG_WAIT).await?;
        self.await_coordinators(version, changes).await;
        Ok(version)
    }

    /// Waits until this coordinator sees every change that the catalog has made so far.
    pub async fn catch_up(&self) -> Result<(), Report> {
        // An empty proposal answers the newest version.
        self.propose(CatalogVersion(u64::MAX), &[]).await.map(drop)
    }

    /// Waits until a proposal on `base` that has failed with a `retryable` error is worth making
    /// again. A replicated catalog that cannot be reached has been waited for already, and the
    /// error says why.
    pub async fn await_next_version(
        &self,
        base: CatalogVersion,
        failure: Report,
    ) -> Result<(), Report> {
        let is_replicated =
            self.cache.current().group(GroupId::CATALOG).is_some_and(|group| group.is_replicated);
        if is_replicated && failure.sqlstate == SqlState::CONNECTION_FAILURE {
            return Err(failure);
        }
        self.cache.wait_for(CatalogVersion(base.0 + 1), CATALOG_WAIT).await.map(drop)
    }

    /// Reserves session numbers before they run out, so that clients can connect while the catalog
    /// has no leader.
    pub(crate) async fn stock_pids(&self) -> Result<(), Report> {
        let is_low = self
            .pids
            .try_lock()
            .is_ok_and(|pids| pids.end - pids.start < u64::from(PIDS_AT_ONCE / 2));
        if is_low {
            let first = self.catalog.allocate_session_numbers(PIDS_AT_ONCE).await?;
            *self.pids.lock().await = first..first + u64::from(PIDS_AT_ONCE);
        }
        Ok(())
    }

    /// A number for a session that no other session of the cluster has.
    pub async fn next_pid(&self) -> Result<i32, Report> {
        let mut pids = self.pids.lock().await;
        loop {
            if let Some(id) = pids.next() {
                let pid = i32::try_from(id & 0x7fff_ffff).unwrap_or_default();
                // 0 stands for nobody, and after 2^31 sessions the numbers come round again.
                if pid != 0 && !self.is_connected(pid) {
                    return Ok(pid);
                }
            } else {
                let first = self.catalog.allocate_session_numbers(PIDS_AT_ONCE).await?;
                *pids = first..first + u64::from(PIDS_AT_ONCE);
            }
        }
    }

    /// Ends the waits for locks of a session whose statement is to end.
    pub async fn cancel_waits(&self, session: i32) {
        let state = self.state();
        let calls = state.groups().filter_map(|group| self.leader(group.id).ok()).map(
            |leader| async move {
                if let Err(error) = leader.cancel_waits(session).await {
                    tracing::debug!(%error, "a wait could not be ended");
                }
            },
        );
        futures::future::join_all(calls).await;
    }

    /// CHECKPOINT: every group's leader flushes its memtables.
    pub async fn checkpoint_storage(&self) -> Result<(), Report> {
        self.maintain(StorageTask::Checkpoint).await
    }

    /// VACUUM FULL: every group's leader returns the disk space of what was deleted until now.
    pub async fn compact_storage(&self) -> Result<(), Report> {
        self.maintain(StorageTask::Compact(self.timestamp().await?)).await
    }

    async fn maintain(&self, task: StorageTask) -> Result<(), Report> {
        let state = self.state();
        let live = state.live_groups();
        let calls = live.map(|group| async move { self.leader(group.id)?.maintain(task).await });
        futures::future::try_join_all(calls).await.map(drop)
    }

    /// Admits a client, unless there are too many, or its database takes none.
    pub fn connect(
        &self,
        pid: i32,
        user: SessionUser,
        database: String,
        application_name: String,
        [client_address, server_address]: [String; 2],
    ) -> Result<Arc<ConnectedSession>, Report> {
        let now = self.clock.unix_micros();
        let open_database = self.open_database(&database)?;
        let mut sessions = self.sessions.lock();
        let limit = self.options.connections_max;
        let clients = || sessions.values().filter(|session| !session.user.is_job).count();
        if !user.is_job && sessions.len() >= limit && clients() >= limit {
            return Err(Report::new(
                SqlState::TOO_MANY_CONNECTIONS,
                "sorry, too many clients already",
            ));
        }
        let session = Arc::new(ConnectedSession {
            pid,
            secret: rand::random(),
            user,
            database,
            open_database,
            application_name: Mutex::new(application_name),
            client_address,
            server_address,
            statement: Mutex::default(),
            connection: Arc::default(),
            started_micros: now,
            tls: OnceLock::new(),
            exported_snapshots: Mutex::default(),
            effects: Effects::default(),
            index_build: Mutex::default(),
            copy: Mutex::default(),
            sent_lsn: Mutex::default(),
            activity: Mutex::new(Activity {
                state: ActivityState::Idle,
                query: "".into(),
                transaction_micros: None,
                query_micros: None,
                state_micros: now,
            }),
        });
        sessions.insert(pid, Arc::clone(&session));
        drop(sessions);
        // See `crate::databases`: who drops the database may have looked before.
        if let Err(refused) = self.open_database(&session.database) {
            self.disconnect(pid);
            return Err(refused);
        }
        Ok(session)
    }

    /// Forgets a client that is gone.
    pub fn disconnect(&self, pid: i32) {
        self.sessions.lock().remove(&pid);
        self.notifications.settle(pid, &[Listening::ToNothing]);
    }

    fn session(&self, pid: i32) -> Option<Arc<ConnectedSession>> {
        self.sessions.lock().get(&pid).cloned()
    }

    /// Whether a session of this coordinator has that number, or one of its tasks.
    pub fn is_connected(&self, pid: i32) -> bool {
        self.sessions.lock().contains_key(&pid) || self.schema_leases.lock().contains(&pid)
    }

    /// The connected clients.
    pub fn connected(&self) -> Vec<Arc<ConnectedSession>> {
        self.sessions.lock().values().cloned().collect()
    }
}

impl CoordinatorApi for Coordinator {
    fn sessions(&self) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move { Ok(self.connected().iter().map(|session| session.info()).collect()) })
    }

    fn sessions_at(&self, version: CatalogVersion) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move {
            self.cache.wait_for(version, CATALOG_WAIT).await?;
            self.lock_for_sequence_users().await;
            self.sessions().await
        })
    }

    fn notify(&self, from: String, notified: Vec<Notified>) -> Answering<'_, ()> {
        Box::pin(async move { self.take_notified(&from, &notified) })
    }

    fn end_session(&self, pid: i32, end: SessionEnd) -> Answering<'_, bool> {
        Box::pin(async move {
            let Some(session) = self.session(pid) else { return Ok(false) };
            if end == SessionEnd::Connection {
                session.connection.raise();
            }
            session.statement.lock().raise();
            Ok(true)
        })
    }

    fn advisory_locks(&self) -> Answering<'_, Vec<SessionLock>> {
        Box::pin(async move { Ok(self.advisory_sessions.collect()) })
    }

    fn statements(&self) -> Answering<'_, Vec<StatementInfo>> {
        Box::pin(async move { Ok(self.frequent.all()) })
    }

    fn statistics(&self, call: StatisticsCall) -> Answering<'_, Statistics> {
        Box::pin(async move { Ok(self.own_statistics(call)) })
    }

    fn cancel(&self, pid: i32, secret: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            if let Some(session) = self.session(pid).filter(|session| session.secret == secret) {
                session.statement.lock().raise();
            }
            Ok(())
        })
    }
}

fn log_min_duration(state: &CatalogState) -> u64 {
    state.cluster_settings().log_min_duration_ms.unwrap_or(u64::MAX)
}

fn is_any_replicated(state: &CatalogState) -> bool {
    state.all_groups().any(|group| group.is_replicated)
}

/// Session numbers are reserved in runs of this length.
const PIDS_AT_ONCE: u32 = 1_024;

/// How long a node waits for a catalog version that it knows to exist.
pub const CATALOG_WAIT: Duration = Duration::from_secs(10);
