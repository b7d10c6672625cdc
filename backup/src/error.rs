//! Errors of backups, restores and verification.

use std::error::Error;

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
    #[error(
        "{file} is missing, so that backup is incomplete: run \"partita backup\" again to finish \
         it. {covered}"
    )]
    Incomplete { file: String, covered: String },
    #[error("no backup covers {moment}. {covered}")]
    NotCovered { moment: String, covered: String },
    #[error("{0} has the backups of another cluster: choose another location")]
    OtherCluster(String),
    #[error("another backup or restore is using {0}")]
    InUse(String),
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

/// What the server has said, or what has happened to the connection.
pub fn cause(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().to_owned(),
        (None, Some(source)) => format!("{error}: {source}"),
        (None, None) => error.to_string(),
    }
}
