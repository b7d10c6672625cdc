//! Storage errors, and how they are reported to clients.

use std::io;
use std::path::{Path, PathBuf};

use common::error::SqlError;
use common::ids::{LogPosition, ShardId};
use common::sqlstate::SqlState;
use rustix::io::Errno;

/// Any failure of this crate.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The operating system refused a call on a file of ours.
    #[error("could not {action} \"{}\": {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// Another engine has the directory open.
    #[error("data directory \"{}\" is in use by another process", path.display())]
    InUse { path: PathBuf },
    /// The directory holds files that are not ours; nothing was touched.
    #[error(
        "\"{}\" is not a data directory: it is not empty and has no file FORMAT",
        path.display()
    )]
    NotOurs { path: PathBuf },
    /// The directory was written by a version that this one cannot read.
    #[error(
        "file FORMAT of data directory \"{}\" says \"{found}\", this version reads \"{expected}\"",
        path.display()
    )]
    Format { path: PathBuf, found: String, expected: String },
    /// The directory holds more shards than the engine was opened with.
    #[error(
        "data directory \"{}\" holds shard {found}, but only {shards} shards are configured",
        path.display()
    )]
    TooFewShards { path: PathBuf, found: ShardId, shards: u32 },
    /// A file's content is not what was written.
    #[error("\"{}\" is corrupt at byte {offset}: {what}", path.display())]
    Corrupt { path: PathBuf, offset: u64, what: String },
    /// A file that the directory must have is not there.
    #[error("\"{}\" is missing", path.display())]
    Missing { path: PathBuf },
    /// A file is intact, but older than the files around it.
    #[error("\"{}\" is outdated: {what}", path.display())]
    Outdated { path: PathBuf, what: String },
    /// A file is intact, but was written for another directory or shard.
    #[error("\"{}\" does not belong here: {what}", path.display())]
    Foreign { path: PathBuf, what: String },
    /// redb reported an error for a base file.
    #[error("base file \"{}\": {source}", path.display())]
    Base { path: PathBuf, source: Box<redb::Error> },
    /// The disk is full, or what is left on it is reserved for making room.
    #[error("could not write to \"{}\": No space left on device", path.display())]
    NoRoom { path: PathBuf },
    /// An append failed, but its frames may be in the log after a restart. After any other error of
    /// an append they never are.
    #[error("the outcome of a write to the log is unknown: {cause}")]
    InDoubt { cause: Box<Self> },
    /// An earlier write or sync failed: what is on the disk is unknown, so nothing more is written
    /// until the engine is opened again.
    #[error("the log cannot be written since an earlier failure: {cause}")]
    Poisoned { cause: String },
    /// Memory for new rows is full because checkpoints fail; `sqlstate` is that of the cause.
    #[error("no room for new rows: the last checkpoint failed: {cause}")]
    CheckpointFailing { cause: String, sqlstate: SqlState },
    /// The commit of some merges has failed; `sqlstate` is that of the cause.
    #[error("could not commit a merge: {cause}")]
    Merge { cause: String, sqlstate: SqlState },
    /// The engine was shut down.
    #[error("the storage engine is shut down")]
    ShutDown,
    /// The shard is not one of the engine's.
    #[error("shard {shard} does not exist: there are {shards}")]
    NoSuchShard { shard: ShardId, shards: u32 },
    /// A frame is larger than the log takes.
    #[error("a log frame of {bytes} bytes exceeds the limit of {limit}")]
    FrameTooLarge { bytes: usize, limit: usize },
    /// The log before this position was removed.
    #[error("log position {from} is no longer there: the log starts at {start}")]
    LogRemoved { from: LogPosition, start: LogPosition },
    /// The position is after the durable end of the log.
    #[error("log position {from} is after the end of the log")]
    NoSuchPosition { from: LogPosition },
}

impl StorageError {
    /// An input or output error with what was tried.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_path_buf(), source }
    }

    /// As [`Self::io`], for a file that must exist.
    pub(crate) fn required(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| match source.kind() {
            io::ErrorKind::NotFound => Self::Missing { path: path.to_path_buf() },
            _ => Self::io(action, path)(source),
        }
    }

    /// As [`Self::io`], for a read of bytes that the file must have.
    pub(crate) fn unread(path: &Path, offset: u64) -> impl FnOnce(io::Error) -> Self {
        move |source| match source.kind() {
            io::ErrorKind::UnexpectedEof => Self::corrupt(path, offset, "the file is too short"),
            _ => Self::io("read", path)(source),
        }
    }

    /// A content error at an offset of a file.
    pub(crate) fn corrupt(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_path_buf(), offset, what: what.into() }
    }

    pub(crate) fn outdated(path: &Path, what: impl Into<String>) -> Self {
        Self::Outdated { path: path.to_path_buf(), what: what.into() }
    }

    /// For a file that has the identity of another data directory.
    pub(crate) fn of_another_directory(path: &Path) -> Self {
        Self::Foreign {
            path: path.to_path_buf(),
            what: "it and the file FORMAT are of different data directories".to_owned(),
        }
    }

    /// Wraps any of redb's errors. One of ours that has passed through redb is unwrapped.
    pub(crate) fn base<E: Into<redb::Error>>(path: &Path) -> impl FnOnce(E) -> Self {
        move |source| {
            let source = match source.into() {
                redb::Error::Io(error) => match error.downcast::<Self>() {
                    Ok(ours) => return ours,
                    Err(error) => redb::Error::Io(error),
                },
                other => other,
            };
            Self::Base { path: path.to_path_buf(), source: Box::new(source) }
        }
    }

    /// For contents of a base that have passed their checksum and still make no sense.
    pub(crate) fn malformed(path: &Path, what: impl Into<String>) -> Self {
        Self::base(path)(redb::Error::Corrupted(what.into()))
    }

    pub(crate) fn is_damage(&self) -> bool {
        self.sqlstate() == SqlState::DATA_CORRUPTED
    }

    /// Whether a file is damaged, or has a sector that cannot be read.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.is_damage() || matches!(self, Self::Io { action: "read", .. })
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.sqlstate() == SqlState::DISK_FULL
    }
}

fn io_sqlstate(error: &io::Error) -> SqlState {
    match (error.kind(), Errno::from_io_error(error)) {
        (
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge,
            _,
        ) => SqlState::DISK_FULL,
        (_, Some(Errno::MFILE | Errno::NFILE)) => SqlState::INSUFFICIENT_RESOURCES,
        _ => SqlState::IO_ERROR,
    }
}

impl SqlError for StorageError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::Io { source, .. } => io_sqlstate(source),
            Self::NoRoom { .. } => SqlState::DISK_FULL,
            Self::InDoubt { .. } => SqlState::STATEMENT_COMPLETION_UNKNOWN,
            Self::Poisoned { .. } => SqlState::IO_ERROR,
            Self::CheckpointFailing { sqlstate, .. } | Self::Merge { sqlstate, .. } => *sqlstate,
            Self::InUse { .. } => SqlState::OBJECT_IN_USE,
            Self::NotOurs { .. } | Self::Format { .. } | Self::TooFewShards { .. } => {
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
            }
            Self::Corrupt { .. }
            | Self::Missing { .. }
            | Self::Outdated { .. }
            | Self::Foreign { .. } => SqlState::DATA_CORRUPTED,
            Self::Base { source, .. } => match source.as_ref() {
                redb::Error::ValueTooLarge(_) => SqlState::PROGRAM_LIMIT_EXCEEDED,
                // redb never sees a failed write, so everything else is about what it has read.
                _ => SqlState::DATA_CORRUPTED,
            },
            Self::ShutDown => SqlState::ADMIN_SHUTDOWN,
            Self::FrameTooLarge { .. } => SqlState::PROGRAM_LIMIT_EXCEEDED,
            Self::NoSuchShard { .. } | Self::LogRemoved { .. } | Self::NoSuchPosition { .. } => {
                SqlState::INTERNAL_ERROR
            }
        }
    }

    fn hint(&self) -> Option<String> {
        match self {
            Self::InUse { .. } => Some(
                "Stop the other process, or start this one with another data directory.".to_owned(),
            ),
            Self::NotOurs { .. } => {
                Some("Give an empty directory, or one that was made by this software.".to_owned())
            }
            _ if self.is_disk_full() => Some("Check free disk space.".to_owned()),
            _ if self.is_damage() => {
                Some("Stop the node and run \"partita check\" on its data directory.".to_owned())
            }
            Self::Poisoned { .. } | Self::InDoubt { .. } => {
                Some("Look at the disk, then restart this worker.".to_owned())
            }
            _ => None,
        }
    }
}
