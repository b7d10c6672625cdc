//! What a catalog refuses.

use rpc::error::{NOT_LEADER, Named};
use std::io;

use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, GroupId, LogPosition, Oid, WorkerId};
use common::msgpack;
use common::sqlstate::SqlState;
use rpc::identity::{ClusterId, NodeId};

/// The code of a [`Mismatch`].
pub const MISMATCH: SqlState = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;

/// Why the catalog did not do it.
#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    #[error("relation \"{0}\" already exists")]
    DuplicateRelation(String),
    #[error("schema \"{0}\" already exists")]
    DuplicateSchema(String),
    #[error("role \"{0}\" already exists")]
    DuplicateRole(String),
    #[error("database \"{0}\" already exists")]
    DuplicateDatabase(String),
    #[error("object {0} does not exist")]
    MissingObject(Oid),
    #[error("schema \"{0}\" is not empty")]
    SchemaNotEmpty(String),
    /// The proposer had seen an older schema: it must look again.
    #[error("the catalog changed while the statement ran")]
    Stale { proposed_on: CatalogVersion, current: CatalogVersion },
    #[error("there is no worker to hold the partitions")]
    NoWorkers,
    #[error("the catalog did not reach version {0} in time")]
    TooSlow(CatalogVersion),
    #[error("the catalog no longer knows whether it has made this change")]
    ForgottenProposal,
    #[error("catalog message cannot be read: {0}")]
    Malformed(#[from] msgpack::DecodeError),
    #[error("catalog entry \"{path}\" cannot be read: {message}")]
    Storage { path: String, message: String },
    #[error("could not use \"{path}\": {source}")]
    Io { path: String, source: io::Error },
    /// The change is undone, but a crash before that is durable brings it back.
    #[error("could not sync \"{path}\": {source}")]
    Uncertain { path: String, source: io::Error },
    #[error("catalog file \"{path}\" is damaged or outdated: {what}")]
    Damaged { path: String, what: String },
    #[error(
        "catalog file \"{path}\" has format {found}; this version reads formats up to {expected}"
    )]
    Format { path: String, found: u64, expected: u64 },
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
    /// The catalog took the transaction's coordinator for dead.
    #[error("could not serialize access due to concurrent schema change")]
    Discarded,
    #[error("replication slot \"{0}\" already exists")]
    DuplicateSlot(String),
    #[error("all replication slots are in use")]
    TooManySlots,
    /// It was dropped, or another session has it.
    #[error("replication slot \"{0}\" was changed by another session")]
    ChangedSlot(String),
    #[error("worker {0} does not exist")]
    MissingWorker(WorkerId),
    #[error("the replicas of group {0} have changed meanwhile")]
    ChangedGroup(GroupId),
    #[error(
        "worker {worker} cannot be removed: {} would be left without a majority of its replicas",
        Named(*group)
    )]
    NeededWorker { worker: WorkerId, group: GroupId },
    /// The store has handed over to a replicated catalog.
    #[error("the catalog has moved")]
    Moved,
    #[error("there are {0} plans that are proposed or running already")]
    TooManyPlans(usize),
    #[error("the catalog is out of object ids")]
    OutOfIds,
    #[error("composite type {0} cannot be made a member of itself")]
    MemberOfItself(String),
    #[error("changing the stored row type of view \"{0}\" needs all nodes to run this release")]
    ViewFieldsDuringUpgrade(String),
    #[error("the types of \"{0}\" are nested too deeply, or have too many parts")]
    TooComplexTypes(String),
    #[error("a transaction is committing its schema changes")]
    Preparing,
    #[error(
        "a backup is restored only into a new cluster, and this one has or had objects of its own"
    )]
    NotNew,
    #[error("the cluster is being restored from {0}")]
    Restoring(String),
    #[error("there are {0} backups with a hold already")]
    TooManyHolds(usize),
}

/// Why a node and the catalog do not fit together. The node must stop.
#[derive(Debug, thiserror::Error)]
pub enum Mismatch {
    #[error("this data directory belongs to cluster {found}, but the catalog to cluster {known}")]
    Cluster { found: ClusterId, known: ClusterId },
    #[error(
        "this data directory is that of worker {0}, which the catalog does not know: they belong \
         to different clusters"
    )]
    UnknownWorker(WorkerId),
    #[error(
        "this data directory claims to be worker {worker}, but is node {found}; the catalog knows \
         worker {worker} as node {known}"
    )]
    OtherDirectory { worker: WorkerId, found: NodeId, known: NodeId },
    #[error(
        "this data directory is an old copy of worker {worker}: its log ends at {found}, but the \
         worker had reached {known}"
    )]
    OldDirectory { worker: WorkerId, found: LogPosition, known: LogPosition },
    #[error(
        "this data directory is new, but {address} is the address of worker {worker}, which holds \
         partitions: start that worker with its own directory, or drop its tables, or give this \
         one another address"
    )]
    EmptyDirectory { worker: WorkerId, address: String },
    #[error(
        "worker {0} was removed from the cluster: to join again, start this node with an empty \
         data directory"
    )]
    Removed(WorkerId),
    /// The node could misread what the cluster has stored since its upgrade.
    #[error("the cluster runs a later release than this node: upgrade the node")]
    EarlierRelease,
    #[error("another process has registered as worker {0}, with a copy of this data directory")]
    Superseded(WorkerId),
    #[error(
        "the catalog's directory is an old copy: this node has seen version {seen}, which is not \
         in its history"
    )]
    OldCatalog { seen: CatalogVersion },
}

impl SqlError for CatalogError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::DuplicateRelation(_) => SqlState::DUPLICATE_TABLE,
            Self::DuplicateSchema(_) => SqlState::DUPLICATE_SCHEMA,
            Self::DuplicateRole(_) | Self::DuplicateSlot(_) => SqlState::DUPLICATE_OBJECT,
            Self::TooManySlots => SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            Self::ChangedSlot(_) => SqlState::OBJECT_IN_USE,
            Self::DuplicateDatabase(_) => SqlState::DUPLICATE_DATABASE,
            Self::MissingObject(_) | Self::MissingWorker(_) => SqlState::UNDEFINED_OBJECT,
            Self::NeededWorker { .. } => SqlState::OBJECT_IN_USE,
            Self::Moved => NOT_LEADER,
            Self::SchemaNotEmpty(_) => SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            Self::Stale { .. } | Self::Preparing | Self::Discarded | Self::ChangedGroup(_) => {
                SqlState::SERIALIZATION_FAILURE
            }
            Self::NoWorkers
            | Self::ViewFieldsDuringUpgrade(_)
            | Self::NotNew
            | Self::Restoring(_) => SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            Self::TooSlow(_) | Self::ForgottenProposal => SqlState::CONNECTION_FAILURE,
            Self::Malformed(_) => SqlState::INTERNAL_ERROR,
            Self::Io { source, .. }
                if matches!(
                    source.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                SqlState::DISK_FULL
            }
            Self::Io { .. } => SqlState::IO_ERROR,
            Self::Uncertain { .. } => SqlState::STATEMENT_COMPLETION_UNKNOWN,
            Self::Storage { .. } | Self::Damaged { .. } => SqlState::DATA_CORRUPTED,
            Self::Format { .. } | Self::Mismatch(_) => MISMATCH,
            Self::MemberOfItself(_) => SqlState::INVALID_TABLE_DEFINITION,
            Self::TooComplexTypes(_) => SqlState::STATEMENT_TOO_COMPLEX,
            Self::OutOfIds | Self::TooManyPlans(_) | Self::TooManyHolds(_) => {
                SqlState::PROGRAM_LIMIT_EXCEEDED
            }
        }
    }

    fn detail(&self) -> Option<String> {
        match self {
            Self::Stale { proposed_on, current } => Some(format!(
                "The statement was planned on version {proposed_on}; the catalog is at {current}."
            )),
            Self::Discarded => Some("The coordinator was silent for too long.".to_owned()),
            _ => None,
        }
    }

    fn hint(&self) -> Option<String> {
        let hint = "Start the missing workers or add another, drop the tables of that group, or \
                    run \"partita recover\" on the survivors.";
        matches!(self, Self::NeededWorker { .. }).then(|| hint.to_owned())
    }

    fn retryable(&self) -> bool {
        matches!(self, Self::Stale { .. } | Self::Moved)
    }
}

impl From<CatalogError> for Report {
    fn from(error: CatalogError) -> Self {
        error.report()
    }
}
