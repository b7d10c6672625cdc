//! Errors of backups, restores and verification.

use connector::error::{ConnectError, cause};

/// Each is one line.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("cannot use \"{location}\": {cause}")]
    Location { location: String, cause: String },
    #[error("cannot {action} {file}: {cause}")]
    Store { action: &'static str, file: String, cause: String },
    #[error("{0} is missing")]
    Missing(String),
    #[error("{file} is damaged: {what}")]
    Damaged { file: String, what: String },
    #[error("cannot read {file}: {cause}")]
    Unreadable { file: String, cause: String },
    /// The text of such an error, found earlier.
    #[error("{0}")]
    KnownFault(String),
    #[error(
        "{0} is missing, so that backup is incomplete: run \"partita backup\" again to finish it"
    )]
    Incomplete(String),
    /// `covered` names what the other backups have.
    #[error("{cause}. Use --until to choose another backup. {covered}")]
    Unusable { cause: Box<Self>, covered: String },
    #[error("{}", .0.join("; "))]
    Faults(Vec<String>),
    #[error("no backup covers {moment}. {covered}")]
    NotCovered { moment: String, covered: String },
    #[error(
        "the state at {moment} cannot be found: from {from} to {to} the cluster's time was not the \
         time of day, as after a clock was set. Choose a moment before or after that, or that of a \
         backup"
    )]
    UncertainMoment { moment: String, from: String, to: String },
    #[error("{0} has the backups of another cluster: choose another location")]
    OtherCluster(String),
    #[error("another backup or restore is using {0}")]
    InUse(String),
    /// Why a tenant cannot be rewound or exported.
    #[error("{0}")]
    Tenant(String),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("{}", cause(.0))]
    Cluster(#[from] tokio_postgres::Error),
    #[error(
        "the cluster's answer cannot be read: this program and the cluster must be of one release"
    )]
    Answer,
    #[error(transparent)]
    Catalog(#[from] catalog::error::CatalogError),
}

/// The result of this crate's functions.
pub type Result<T> = std::result::Result<T, BackupError>;

impl BackupError {
    /// Whether it concerns one file, so that backups which do not need that file can be used.
    pub(crate) fn is_of_one_file(&self) -> bool {
        matches!(
            self,
            Self::Missing(_)
                | Self::Damaged { .. }
                | Self::Unreadable { .. }
                | Self::KnownFault(_)
                | Self::Incomplete(_)
        )
    }
}
