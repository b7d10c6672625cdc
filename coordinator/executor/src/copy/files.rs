//! Files of the server as the source or the target of COPY.
//!
//! Only clients on the same machine as the server may name files.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use catalog::objects::roles::{READ_SERVER_FILES, WRITE_SERVER_FILES};
use common::error::Report;
use common::sqlstate::SqlState;
use syntax::statement::copy::CopyFile;
use tokio::fs::File;

use crate::session::SessionState;

/// The file that a COPY names; `None` for the client's own data.
pub fn named(
    session: &SessionState,
    target: &CopyFile,
    is_from: bool,
) -> Result<Option<PathBuf>, Report> {
    let filename = match target {
        CopyFile::Client => return Ok(None),
        CopyFile::Program(_) => {
            return Err(Report::unsupported("COPY from or to a program on the server"));
        }
        CopyFile::File(filename) => filename,
    };
    let (role, direction) =
        if is_from { (READ_SERVER_FILES, "from") } else { (WRITE_SERVER_FILES, "to") };
    if !session.has_privileges_of(role) {
        let name = if is_from { "pg_read_server_files" } else { "pg_write_server_files" };
        let message = format!(
            "must be superuser or have privileges of the {name} role to COPY {direction} a file"
        );
        let hint =
            "Anyone can COPY to stdout or from stdin. psql's \\copy command also works for anyone.";
        return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint(hint));
    }
    let address = &session.connected.client_address;
    let host = address
        .rsplit_once(':')
        .map_or(address.as_str(), |(host, _)| host)
        .trim_matches(['[', ']']);
    let is_local = host.is_empty()
        || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
    if !is_local {
        let report = Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "permission denied to COPY to or from a file",
        );
        let hint = "Only clients on the server's machine may name its files. Anyone can COPY to \
                    stdout or from stdin.";
        return Err(report.with_hint(hint));
    }
    Ok(Some(PathBuf::from(filename)))
}

/// Opens the file that the data come from.
pub async fn open(path: &Path) -> Result<File, Report> {
    let refused = |error: &std::io::Error| {
        let hint = "COPY FROM instructs the PostgreSQL server process to read a file. You may \
                    want a client-side facility such as psql's \\copy.";
        failed(error, &format!("could not open file \"{}\" for reading", path.display()))
            .with_hint(hint)
    };
    let file = File::open(path).await.map_err(|error| refused(&error))?;
    if file.metadata().await.map_err(|error| refused(&error))?.is_dir() {
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is a directory", path.display()),
        ));
    }
    Ok(file)
}

/// Makes or empties the file that the data go to.
pub async fn create(path: &Path) -> Result<File, Report> {
    if !path.is_absolute() {
        return Err(Report::new(
            SqlState::INVALID_NAME,
            "relative path not allowed for COPY to file",
        ));
    }
    let creating = async {
        match File::create_new(path).await {
            // The server's umask is for its data directory; others may read this file, as in
            // PostgreSQL.
            Ok(file) => file.set_permissions(Permissions::from_mode(0o644)).await.map(|()| file),
            Err(_) => File::create(path).await,
        }
    };
    creating.await.map_err(|error| {
        let hint = "COPY TO instructs the PostgreSQL server process to write a file. You may want \
                    a client-side facility such as psql's \\copy.";
        failed(&error, &format!("could not open file \"{}\" for writing", path.display()))
            .with_hint(hint)
    })
}

/// An error of the system, in its words.
pub fn failed(error: &std::io::Error, what: &str) -> Report {
    let sqlstate = match error.kind() {
        std::io::ErrorKind::NotFound => SqlState::UNDEFINED_FILE,
        std::io::ErrorKind::PermissionDenied => SqlState::INSUFFICIENT_PRIVILEGE,
        _ => SqlState::IO_ERROR,
    };
    let words = error.to_string();
    let words = words.split(" (os error").next().unwrap_or_default();
    Report::new(sqlstate, format!("{what}: {words}"))
}
