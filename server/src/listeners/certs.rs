//! `partita certs`: the directory that `--cluster-tls` takes.

use std::path::Path;

use common::error::Report;

use crate::error::ServerError;

/// Writes the certificates for these hosts.
pub(crate) fn run(_directory: &Path, _hosts: &[String]) -> Result<(), ServerError> {
    Err(ServerError::part("cannot create certificates")(Report::unsupported("partita certs")))
}
