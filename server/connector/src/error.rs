//! Why there is no connection.

use std::error::Error;

/// Each is one line.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("cannot use the connection parameters: {0}")]
    Parameters(String),
    /// A server has refused the role or its credentials.
    #[error("cannot connect: {0}")]
    Refused(String),
    /// Every host has failed in another way, and a later attempt may succeed.
    #[error("cannot connect: {0}")]
    Unavailable(String),
}

pub(crate) type Result<T> = std::result::Result<T, ConnectError>;

pub(crate) fn invalid(what: impl Into<String>) -> ConnectError {
    ConnectError::Parameters(what.into())
}

/// What the server has said, or what has happened to the connection.
pub fn cause(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().to_owned(),
        (None, Some(source)) => format!("{error}: {source}"),
        (None, None) => error.to_string(),
    }
}
