//! A worker's errors, and how they are reported to clients.

use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::{GroupId, Oid, TransactionId};
use common::row::RowError;
use common::sqlstate::SqlState;
use partition::error::KeyError;
use rpc::locks::LockTarget;
use storage::StorageError;

/// Any failure of this crate.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    /// The sender planned with a map that is no longer (or not yet) this worker's.
    #[error("partition map is stale")]
    StaleMap,
    /// See [`rpc::locks::LockWait::restarts`].
    #[error("the statement has waited for a table lock")]
    TableWaited,
    /// A cycle of waiting sessions, of which this one is ended.
    #[error("deadlock detected")]
    Deadlock { detail: String },
    /// NOWAIT met a lock.
    #[error("could not obtain lock")]
    LockNotAvailable(LockTarget),
    /// NOWAIT met a lock of a relation's row, or of a relation.
    #[error("could not obtain lock on {0}")]
    NamedLockNotAvailable(String),
    /// The statement was cancelled while it waited for a lock.
    #[error("canceling statement due to user request")]
    WaitCanceled,
    /// The lock wait was limited by the client.
    #[error("canceling statement due to lock timeout")]
    LockTimeout,
    /// The transaction has ended here: its coordinator was silent for too long, or it was decided
    /// while a call of it waited.
    #[error("transaction {0} was aborted")]
    TransactionEnded(TransactionId),
    /// A serializable transaction's reads do not hold any more, or may not.
    #[error("could not serialize access due to read/write dependencies among transactions")]
    Serialization,
    /// See [`crate::locks::early_release`].
    #[error("could not serialize access because a concurrent update failed to commit")]
    DependencyFailed,
    /// See [`crate::txn::hidden_rows`].
    #[error("could not serialize access due to concurrent delete")]
    HiddenRow,
    /// The versions of a snapshot are not kept any more.
    #[error("snapshot too old")]
    SnapshotTooOld,
    /// The snapshot is from before the key space was complete.
    #[error("could not serialize access because the table was repartitioned or rewritten")]
    Repartitioned,
    /// A call from before a ROLLBACK TO that came after it.
    #[error("transaction {0} was rolled back to a savepoint meanwhile")]
    Undone(TransactionId),
    /// A call of a transaction that has prepared already.
    #[error("transaction {0} has voted and takes no further writes")]
    AlreadyPrepared(TransactionId),
    /// A participant that must be asked for its prepare outcome does not answer.
    #[error("the outcome of transaction {0} is not known yet")]
    Undecided(TransactionId),
    /// The log could not be synced, and a commit or a prepare that the call depends on may or may
    /// not be in it.
    #[error("the outcome of a commit is unknown because the log could not be synced")]
    InDoubt,
    /// The owner of an asynchronous index's entries does not answer, and too much log waits for it.
    #[error("group {0} does not take the changes of an asynchronous index")]
    FeedStalled(GroupId),
    /// An index that the catalog does not have (any more).
    #[error("index {0} does not exist")]
    UnknownIndex(Oid),
    /// Older writers did not end in time.
    #[error("transactions that began before the index did not end in time")]
    OldWriters,
    /// This replica does not lead its group any more; what it was writing may or may not be
    /// committed.
    #[error("the leader of group {0} was lost")]
    Deposed(GroupId),
    /// The worker is shutting down.
    #[error("the worker is shutting down")]
    ShutDown,
    /// A task or thread ended unexpectedly.
    #[error("background work failed: {0}")]
    Background(String),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Row(#[from] RowError),
    #[error(transparent)]
    Key(#[from] KeyError),
    /// What another node answered.
    #[error(transparent)]
    Remote(#[from] Report),
}

impl SqlError for WorkerError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::StaleMap | Self::OldWriters => SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            Self::TableWaited => rpc::error::TABLE_WAITED,
            Self::Deadlock { .. } => SqlState::DEADLOCK_DETECTED,
            Self::LockNotAvailable(_) | Self::NamedLockNotAvailable(_) | Self::LockTimeout => {
                SqlState::LOCK_NOT_AVAILABLE
            }
            Self::WaitCanceled => SqlState::QUERY_CANCELED,
            Self::TransactionEnded(_) | Self::Undone(_) => SqlState::TRANSACTION_ROLLBACK,
            Self::AlreadyPrepared(_) | Self::Background(_) => SqlState::INTERNAL_ERROR,
            Self::Undecided(_) | Self::FeedStalled(_) | Self::Deposed(_) => {
                SqlState::CONNECTION_FAILURE
            }
            Self::InDoubt => SqlState::IO_ERROR,
            Self::Serialization | Self::DependencyFailed => SqlState::SERIALIZATION_FAILURE,
            Self::Repartitioned | Self::HiddenRow => SqlState::SERIALIZATION_FAILURE,
            Self::SnapshotTooOld => SqlState::SNAPSHOT_TOO_OLD,
            Self::UnknownIndex(_) => SqlState::UNDEFINED_OBJECT,
            Self::ShutDown => SqlState::ADMIN_SHUTDOWN,
            Self::Storage(e) => e.sqlstate(),
            Self::Row(e) => e.sqlstate(),
            Self::Key(e) => e.sqlstate(),
            Self::Remote(e) => e.sqlstate,
        }
    }

    fn detail(&self) -> Option<String> {
        match self {
            Self::Deadlock { detail } => Some(detail.clone()),
            Self::Serialization => Some(
                "Reason code: Canceled on identification as a pivot, during commit attempt."
                    .to_owned(),
            ),
            Self::HiddenRow => Some(
                "This transaction has reused the key of a row that its snapshot still sees."
                    .to_owned(),
            ),
            Self::Storage(e) => e.detail(),
            Self::Row(e) => e.detail(),
            Self::Key(e) => e.detail(),
            Self::Remote(e) => e.detail.clone(),
            _ => None,
        }
    }

    fn hint(&self) -> Option<String> {
        match self {
            Self::Deadlock { .. } => Some("See server log for query details.".to_owned()),
            Self::Serialization | Self::DependencyFailed | Self::HiddenRow => {
                Some("The transaction might succeed if retried.".to_owned())
            }
            Self::InDoubt => Some("Check the worker's disk, then restart the worker.".to_owned()),
            Self::Storage(e) => e.hint(),
            Self::Row(e) => e.hint(),
            Self::Key(e) => e.hint(),
            Self::Remote(e) => e.hint.clone(),
            _ => None,
        }
    }

    fn retryable(&self) -> bool {
        match self {
            Self::StaleMap | Self::TableWaited => true,
            Self::Remote(e) => e.retryable,
            _ => false,
        }
    }

    fn report(&self) -> Report {
        match self {
            Self::Remote(report) => report.clone(),
            other => Report::new(other.sqlstate(), other.to_string()).with(|fields| {
                fields.detail = other.detail();
                fields.hint = other.hint();
                fields.retryable = other.retryable();
            }),
        }
    }
}

impl WorkerError {
    /// The error of a lock that is not free, with the relation's name as the client knows it.
    pub(crate) fn naming_relation(self, state: &CatalogState) -> Self {
        let name = |relation| {
            state.table_of_storage(relation).map(|table| table.name.clone()).unwrap_or_default()
        };
        match self {
            Self::LockNotAvailable(LockTarget::Row(relation)) => {
                Self::NamedLockNotAvailable(format!("row in relation \"{}\"", name(relation)))
            }
            Self::LockNotAvailable(LockTarget::Table(relation)) => {
                Self::NamedLockNotAvailable(format!("relation \"{}\"", name(relation)))
            }
            other => other,
        }
    }
}

impl From<WorkerError> for Report {
    fn from(error: WorkerError) -> Self {
        error.report()
    }
}

/// The result of most functions here.
pub(crate) type Result<T, E = WorkerError> = std::result::Result<T, E>;
