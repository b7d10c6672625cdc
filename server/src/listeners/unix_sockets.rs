//! The Unix sockets that libpq connects to when it is given no host: `DIR/.s.PGSQL.PORT`.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tokio::net::{UnixListener, UnixStream};

use crate::error::ServerError;

/// Where Debian's and Red Hat's libpq look, and where all others do.
const DEFAULT_DIRECTORIES: [&str; 2] = ["/var/run/postgresql", "/tmp"];
/// As in PostgreSQL: authentication decides who gets in.
const MODE: u32 = 0o777;

/// The file of a socket of this process; removed when this is dropped.
pub(super) struct SocketFile {
    path: PathBuf,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Another server may have put its own there since.
        if fs::symlink_metadata(&self.path).is_ok_and(|found| found.ino() == self.inode) {
            _ = fs::remove_file(&self.path);
        }
    }
}

/// Listens in each directory that was asked for, or else in those of the default ones where that is
/// possible.
pub(super) async fn bind(
    asked: Option<&[PathBuf]>,
    port: u16,
) -> Result<(Vec<UnixListener>, Vec<SocketFile>), ServerError> {
    let defaults = DEFAULT_DIRECTORIES.map(PathBuf::from);
    let mut bound = Vec::new();
    for directory in asked.unwrap_or(&defaults) {
        let path = directory.join(format!(".s.PGSQL.{port}"));
        match bind_one(&path).await {
            Ok(socket) => {
                tracing::info!(path = %path.display(), "listening on a Unix socket");
                bound.push(socket);
            }
            Err(cause) if asked.is_some() => {
                return Err(ServerError::Listen { address: path.display().to_string(), cause });
            }
            Err(error) => tracing::debug!(path = %path.display(), %error, "no Unix socket here"),
        }
    }
    Ok(bound.into_iter().unzip())
}

async fn bind_one(path: &Path) -> io::Result<(UnixListener, SocketFile)> {
    let listener = match UnixListener::bind(path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && is_abandoned(path).await => {
            fs::remove_file(path)?;
            UnixListener::bind(path)?
        }
        bound => bound?,
    };
    let file = SocketFile { path: path.to_path_buf(), inode: fs::symlink_metadata(path)?.ino() };
    fs::set_permissions(path, Permissions::from_mode(MODE))?;
    Ok((listener, file))
}

/// Whether it is a socket that nobody listens on, as a server that was killed leaves it.
async fn is_abandoned(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket())
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}
