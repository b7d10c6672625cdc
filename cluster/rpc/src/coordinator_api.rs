//! A coordinator's API for other coordinators: it lists its sessions, ends them, and hands
//! them notifications.

use async_trait::async_trait;
use common::ids::{CatalogVersion, Oid};
use serde::{Deserialize, Serialize};

use crate::locks::{AdvisoryKey, LockMode};
use crate::statistics::{Statistics, StatisticsCall};
use crate::worker_api::Answering;

/// What a session does, as `pg_stat_activity` names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ActivityState {
    Active,
    Idle,
    IdleInTransaction,
    IdleInFailedTransaction,
}

impl ActivityState {
    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Idle => "idle",
            Self::IdleInTransaction => "idle in transaction",
            Self::IdleInFailedTransaction => "idle in transaction (aborted)",
        }
    }
}

/// A connected client. Times are microseconds since 1970 UTC.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionInfo {
    /// Unique in the cluster.
    pub pid: i32,
    /// The name under which it has logged in. Only `role` says whose session it is.
    pub user: String,
    /// That role; 0 from a node of an earlier release.
    #[serde(default)]
    pub role: Oid,
    /// Whether it is one of the server's jobs, and no client.
    #[serde(default)]
    pub is_job: bool,
    pub database: String,
    pub application_name: String,
    pub client_address: String,
    pub started_micros: i64,
    pub state: ActivityState,
    /// The text of the statement that runs, or of the last one.
    pub query: String,
    pub transaction_micros: Option<i64>,
    pub query_micros: Option<i64>,
    pub state_micros: i64,
    /// `None` for a connection without TLS.
    pub tls: Option<SessionTls>,
    /// Identifiers from `pg_export_snapshot` in the open transaction.
    pub exported_snapshots: Vec<String>,
    #[serde(default)]
    pub index_build: Option<IndexBuild>,
    /// Of a replication connection that streams: how far it has sent.
    #[serde(default)]
    pub sent_lsn: Option<u64>,
    #[serde(default)]
    pub copy: Option<RunningCopy>,
}

/// How far a session is with a COPY, as `pg_stat_progress_copy` shows it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RunningCopy {
    /// 0 for a query.
    pub table: Oid,
    pub is_from: bool,
    /// Whether the data are in a file of the server.
    pub has_file: bool,
    pub bytes: u64,
    /// Of a file that is read; otherwise 0.
    pub bytes_total: u64,
    pub rows: u64,
    /// Left out by WHERE, and by ON_ERROR.
    pub rows_excluded: u64,
    pub rows_skipped: u64,
}

impl RunningCopy {
    /// The names of its command and of its source or target.
    pub fn names(&self) -> [&'static str; 2] {
        [
            if self.is_from { "COPY FROM" } else { "COPY TO" },
            if self.has_file { "FILE" } else { "PIPE" },
        ]
    }
}

/// How far a session is with an index, as `pg_stat_progress_create_index` shows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexBuild {
    pub command: String,
    pub phase: String,
    pub table: Oid,
    pub index: Oid,
    /// An estimate, and how many of them are indexed.
    pub rows: u64,
    pub rows_done: u64,
}

/// A statement that a coordinator has run often.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StatementInfo {
    pub database: Oid,
    pub role: Oid,
    pub text: String,
    pub calls: u64,
    pub shape: Shape,
    /// By all its calls.
    #[serde(default)]
    pub rows_read: u64,
    #[serde(default)]
    pub rows_returned: u64,
}

/// How a statement looks for rows.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Shape {
    /// The columns that it compares with given values, as table and attnum.
    pub equal: Vec<(Oid, i16)>,
    /// Those that it bounds.
    pub bounded: Vec<(Oid, i16)>,
    /// The pairs of columns by which it joins tables.
    pub joins: Vec<[(Oid, i16); 2]>,
}

/// A connection's TLS parameters, as `pg_stat_ssl` shows them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionTls {
    pub version: String,
    pub cipher: String,
    pub bits: i32,
    /// The subject of the client's certificate.
    pub client_dn: Option<String>,
}

/// What of a session is ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SessionEnd {
    /// The statement that runs.
    Statement,
    /// The connection.
    Connection,
}

/// What one transaction has notified (NOTIFY).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Notified {
    /// Rises by one with each transaction of its coordinator that notifies.
    pub number: u64,
    pub database: Oid,
    /// The session.
    pub pid: i32,
    /// Channel and payload of each.
    pub messages: Vec<(String, String)>,
}

/// An advisory lock that a session holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionLock {
    pub session: i32,
    pub key: AdvisoryKey,
    pub mode: LockMode,
    /// The [number](crate::advisory_api::AdvisoryRequest::serial) of the request that took it.
    /// Since protocol 17.
    #[serde(default)]
    pub serial: u64,
}

/// What a coordinator does. Two implementations: the coordinator itself, and the client over the
/// network.
pub trait CoordinatorApi: Send + Sync {
    /// Its sessions.
    fn sessions(&self) -> Answering<'_, Vec<SessionInfo>>;
    /// The same, once it knows this version of the catalog: what the version forbids to new
    /// sessions, later ones obey.
    fn sessions_at(&self, version: CatalogVersion) -> Answering<'_, Vec<SessionInfo>>;
    /// Hands over what transactions of the coordinator `from` have notified, in order. Those that
    /// it has already are passed over.
    fn notify(&self, from: String, notified: Vec<Notified>) -> Answering<'_, ()>;
    /// Ends a session's statement, or the session; answers whether it is a session of this
    /// coordinator.
    fn end_session(&self, pid: i32, end: SessionEnd) -> Answering<'_, bool>;
    /// The advisory locks of its sessions, for a worker that has restarted. A grant of the worker's
    /// earlier run that arrives later is asked for again.
    fn advisory_locks(&self) -> Answering<'_, Vec<SessionLock>>;
    /// A client's cancel request; one with a wrong secret does nothing, as in PostgreSQL.
    fn cancel(&self, pid: i32, secret: i32) -> Answering<'_, ()>;
    /// The statements that it has run often. Since protocol 4.
    fn statements(&self) -> Answering<'_, Vec<StatementInfo>>;
    /// Reads or resets what it has counted. Since protocol 5.
    fn statistics(&self, call: StatisticsCall) -> Answering<'_, Statistics>;
}

/// A coordinator of another process.
#[async_trait]
pub trait RemoteCoordinator: CoordinatorApi + std::fmt::Debug {
    /// Its name in the catalog.
    fn name(&self) -> &str;
    /// Where it listens.
    fn address(&self) -> &str;
    /// Whether nobody listens there any more, or a call has found another node. For one that only
    /// stands still its machine goes on to take connections.
    async fn is_gone(&self) -> bool;
}
