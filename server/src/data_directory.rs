//! The data directory and its ownership: a file names the format and the kind of node, and a lock
//! on that file keeps other processes out.
//!
//! The file is the line `partita KIND FORMAT`, and from the first complete start on the line
//! `complete`: then a missing part is lost, not new.
//!
//! Invariant: a directory that has files in it but not this one is never written to.

use std::fs::{DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use common::ids::GroupId;
use replication::store::{FOUNDED, REPLICAS};

use crate::error::ServerError;

/// The file's name.
const MARK: &str = "PARTITA";
/// The format of the directory as a whole; its parts have their own.
const FORMAT: u32 = 15;
/// The line that follows the first complete start.
const COMPLETE: &str = "complete";
/// Only the owner gets in: the directory holds all rows and the roles' password hashes.
const MODE: u32 = 0o700;
/// What may lie in a directory that is empty otherwise (a mounted volume).
const IGNORED: [&str; 1] = ["lost+found"];

/// The kinds of nodes that have a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Start,
    Node,
    Catalog,
    Worker,
}

impl Kind {
    fn line(self, format: u32) -> String {
        let name = match self {
            Self::Start => "start",
            Self::Node => "node",
            Self::Catalog => "catalog",
            Self::Worker => "worker",
        };
        format!("partita {name} {format}\n")
    }

    /// Whether the text of a mark, if it is one of this kind, says that all parts were created.
    /// Format 1 did not say, and is taken to be complete.
    fn is_complete(self, mark: &str) -> Option<bool> {
        let later = (2..=FORMAT).flat_map(|format| {
            [(self.line(format), false), (format!("{}{COMPLETE}\n", self.line(format)), true)]
        });
        // A mark that has replaced a longer one is padded with newlines.
        later
            .chain([(self.line(1), true)])
            .find(|(text, _)| {
                mark.strip_prefix(text.as_str())
                    .is_some_and(|rest| rest.bytes().all(|byte| byte == b'\n'))
            })
            .map(|(_, is_complete)| is_complete)
    }

    /// Likewise for a mark of any kind whose directory this kind can take over.
    fn takes(self, mark: &str) -> Option<bool> {
        let others: &[Self] = if self == Self::Node { &[Self::Start, Self::Worker] } else { &[] };
        self.is_complete(mark).or_else(|| others.iter().find_map(|other| other.is_complete(mark)))
    }

    fn complete(self) -> String {
        format!("{}{COMPLETE}\n", self.line(FORMAT))
    }
}

/// A claimed data directory; released when it is dropped, or the process ends for any reason.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    path: PathBuf,
    kind: Kind,
    is_complete: bool,
    /// Locked.
    mark: File,
}

impl DataDirectory {
    /// Takes the directory for this process and this kind of node; makes it if it is not there.
    /// Earlier releases refuse it from here on.
    pub(crate) fn claim(path: &Path, kind: Kind) -> Result<Self, ServerError> {
        let failed = |cause| ServerError::DataIo { path: path.to_path_buf(), cause };
        // Parents keep the usual mode. If one cannot be created, the next step says why.
        _ = path.parent().map(std::fs::create_dir_all);
        DirBuilder::new().recursive(true).mode(MODE).create(path).map_err(failed)?;
        if !path.join(MARK).exists() && has_parts(path).map_err(failed)? {
            return Err(ServerError::DataForeign { path: path.to_path_buf() });
        }
        let mark = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path.join(MARK))
            .map_err(failed)?;
        let found = lock_and_read(&mark, path)?;
        let has_parts = has_parts(path).map_err(failed)?;
        let is_complete = match kind.takes(&found) {
            Some(is_complete) => is_complete,
            // New, or a crash came between creating the file and writing it: nothing else was
            // written then.
            None if found.is_empty() && !has_parts => false,
            None => return Err(other_mark(path, &found, kind)),
        };
        let directory = Self { path: path.to_path_buf(), kind, is_complete, mark };
        let current = if is_complete { kind.complete() } else { kind.line(FORMAT) };
        if found.trim_end() != current.trim_end() {
            if !found.lines().next().is_some_and(|line| line.ends_with(&format!(" {FORMAT}"))) {
                directory.check_conversion()?;
            }
            directory.write_mark(&format!("{current:\n<width$}", width = found.len()))?;
        }
        if let Err(error) = std::fs::set_permissions(path, Permissions::from_mode(MODE)) {
            tracing::warn!(
                path = %path.display(),
                %error,
                "other users of this machine may be able to read the data directory"
            );
        }
        Ok(directory)
    }

    /// Refuses rows that cannot be converted, while the release that wrote them still opens them.
    fn check_conversion(&self) -> Result<(), ServerError> {
        let folders = [self.path.clone(), self.part(REPLICAS)].map(std::fs::read_dir);
        let parts = folders.into_iter().flatten().flatten().flatten();
        storage::check_conversion(parts.map(|part| part.path())).map_err(|cause| {
            ServerError::NotConverted { path: self.path.clone(), cause: cause.to_string() }
        })
    }

    /// Takes an existing directory of any kind, to read it.
    pub(crate) fn inspect(path: &Path) -> Result<Self, ServerError> {
        let mark = File::open(path.join(MARK)).map_err(|cause| match cause.kind() {
            io::ErrorKind::NotFound => ServerError::NoDataDirectory { path: path.to_path_buf() },
            _ => ServerError::DataIo { path: path.to_path_buf(), cause },
        })?;
        let found = lock_and_read(&mark, path)?;
        let known = [Kind::Start, Kind::Node, Kind::Catalog, Kind::Worker]
            .into_iter()
            .find_map(|kind| Some((kind, kind.is_complete(&found)?)));
        let (kind, is_complete) = known.ok_or_else(|| other_mark(path, &found, Kind::Start))?;
        Ok(Self { path: path.to_path_buf(), kind, is_complete, mark })
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// Whether a node has started in it before.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Notes that all parts are there.
    pub(crate) fn set_complete(&self) -> Result<(), ServerError> {
        if self.is_complete { Ok(()) } else { self.write_mark(&self.kind.complete()) }
    }

    /// Refuses to create a part again that was there.
    pub(crate) fn require(&self, part: &Path) -> Result<(), ServerError> {
        let is_there = std::fs::read_dir(part).is_ok_and(|mut entries| entries.next().is_some());
        if is_there || !self.is_complete {
            Ok(())
        } else {
            Err(ServerError::PartMissing { path: part.to_path_buf() })
        }
    }

    /// A mark only ever grows, and lies in one sector.
    fn write_mark(&self, text: &str) -> Result<(), ServerError> {
        let written =
            self.mark.write_all_at(text.as_bytes(), 0).and_then(|()| self.mark.sync_all());
        written
            .and_then(|()| File::open(&self.path)?.sync_all())
            .map_err(|cause| ServerError::DataIo { path: self.path.clone(), cause })
    }

    /// The directory of a part.
    pub(crate) fn part(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The directory of a worker of `partita start`, counted from 1.
    pub(crate) fn worker(&self, number: u32) -> PathBuf {
        self.part(&format!("worker-{number}"))
    }

    /// For a directory of `partita start` that a node takes over: makes its first worker the node's
    /// own, and returns the directories of the others.
    pub(crate) fn take_over_workers(&self) -> Result<Vec<(GroupId, PathBuf)>, ServerError> {
        let failed = |cause| ServerError::DataIo { path: self.path.clone(), cause };
        if self.worker(1).exists() {
            std::fs::rename(self.worker(1), self.part(FOUNDED))
                .and_then(|()| File::open(&self.path)?.sync_all())
                .map_err(failed)?;
        }
        let others = (2..=self.workers(None)?).map(|number| (GroupId(number), self.worker(number)));
        Ok(others.filter(|(_, path)| path.exists()).collect())
    }

    /// How many workers to start: those that are there and those that are asked for in addition.
    pub(crate) fn workers(&self, asked: Option<u32>) -> Result<u32, ServerError> {
        let failed = |cause| ServerError::DataIo { path: self.path.clone(), cause };
        let mut found = 0;
        for entry in std::fs::read_dir(&self.path).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name();
            let number =
                name.to_str().and_then(|n| n.strip_prefix("worker-")).and_then(|n| n.parse().ok());
            found = found.max(number.unwrap_or(0));
        }
        match asked {
            Some(asked) if asked < found => {
                Err(ServerError::TooFewWorkers { path: self.path.clone(), found, asked })
            }
            Some(asked) => Ok(asked),
            None => Ok(found.max(1)),
        }
    }
}

fn has_parts(path: &Path) -> io::Result<bool> {
    for entry in std::fs::read_dir(path)? {
        let name = entry?.file_name();
        if name != MARK && !IGNORED.iter().any(|ignored| name == *ignored) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn lock_and_read(mark: &File, path: &Path) -> Result<String, ServerError> {
    let failed = |cause| ServerError::DataIo { path: path.to_path_buf(), cause };
    match mark.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(ServerError::DataInUse { path: path.to_path_buf() });
        }
        Err(TryLockError::Error(cause)) => return Err(failed(cause)),
    }
    let mut bytes = Vec::new();
    mark.take(100).read_to_end(&mut bytes).map_err(failed)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn other_mark(path: &Path, found: &str, kind: Kind) -> ServerError {
    let found = found
        .strip_suffix(&format!("{COMPLETE}\n"))
        .unwrap_or(found)
        .trim_end()
        .escape_debug()
        .to_string();
    ServerError::DataFormat {
        path: path.to_path_buf(),
        found,
        expected: kind.line(FORMAT).trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_claimed_once_and_for_one_kind() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        let claimed = DataDirectory::claim(&path, Kind::Start).unwrap();
        assert!(matches!(
            DataDirectory::claim(&path, Kind::Start),
            Err(ServerError::DataInUse { .. })
        ));
        drop(claimed);
        DataDirectory::claim(&path, Kind::Start).unwrap();
        let error = DataDirectory::claim(&path, Kind::Worker).unwrap_err().to_string();
        assert!(error.ends_with("says \"partita start 15\", not \"partita worker 15\""), "{error}");
    }

    #[test]
    fn a_directory_of_format_1_becomes_private_and_must_have_its_parts() {
        let root = tempfile::tempdir().unwrap();
        std::fs::set_permissions(root.path(), Permissions::from_mode(0o755)).unwrap();
        std::fs::write(root.path().join(MARK), "partita worker 1\n").unwrap();
        let claimed = DataDirectory::claim(root.path(), Kind::Worker).unwrap();
        assert_eq!(
            std::fs::read_to_string(root.path().join(MARK)).unwrap(),
            "partita worker 15\ncomplete\n"
        );
        assert_eq!(root.path().metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert!(matches!(
            claimed.require(&claimed.part("worker")),
            Err(ServerError::PartMissing { .. })
        ));
    }

    #[test]
    fn a_foreign_directory_is_left_alone() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("thesis.txt"), "x").unwrap();
        assert!(matches!(
            DataDirectory::claim(root.path(), Kind::Start),
            Err(ServerError::DataForeign { .. })
        ));
        assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 1);
        let file = root.path().join("thesis.txt");
        assert!(matches!(
            DataDirectory::claim(&file, Kind::Start),
            Err(ServerError::DataIo { .. })
        ));
    }

    #[test]
    fn workers_do_not_vanish() {
        let root = tempfile::tempdir().unwrap();
        let claimed = DataDirectory::claim(root.path(), Kind::Start).unwrap();
        assert_eq!(claimed.workers(None).unwrap(), 1);
        for number in 1..=3 {
            std::fs::create_dir(claimed.worker(number)).unwrap();
        }
        assert_eq!(claimed.workers(None).unwrap(), 3);
        assert_eq!(claimed.workers(Some(5)).unwrap(), 5);
        assert!(
            claimed
                .workers(Some(2))
                .unwrap_err()
                .to_string()
                .ends_with("has 3 workers, and cannot be started with 2")
        );
    }
}
