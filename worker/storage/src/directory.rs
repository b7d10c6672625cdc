//! The data directory: its files, its format and its identity.
//!
//! | file | what | vouched for by |
//! |---|---|---|
//! | `FORMAT` | the format and the directory's random identity, which all other files carry | the identity in the others |
//! | `CHECKPOINT` | where recovery begins, and the least sequence number of each base | its number in `SYNCED` |
//! | `SYNCED` | which segments the log has and how far it is durable | its number in `CHECKPOINT` |
//! | `log/<position>.seg` | frames | `SYNCED` |
//! | `base/<shard>.redb` | the manifest of a shard's table files, and the small ones | `CHECKPOINT` |
//! | `base/<shard>-<id>.table` | a table file | its id, which seeds its checksums, and its length in the manifest |
//! | `SCRUB` | how far an unfinished scrub has come | nothing: without it the scrub begins again |
//! | `LOCK` | locked while an engine is open | |
//! | `RESERVE` | disk space for the day when there is no other | |
//!
//! `FORMAT` is text. Format 1 has only the first line.
//!
//! ```text
//! partita data directory, format 2
//! directory <identity, 16 hexadecimal digits>
//! log <position of the first frame of format 2, 16 hexadecimal digits>
//! <"ready", or "incomplete" during creation and migration>
//! crc <CRC-32 of the lines above, 8 hexadecimal digits>
//! ```

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use common::ids::LogPosition;

use crate::codec::Seal;
use crate::disk::{DirectoryLock, Disk};
use crate::error::StorageError;

pub(crate) const FORMAT: &str = "FORMAT";
pub(crate) const LOG: &str = "log";
pub(crate) const BASE: &str = "base";
const LOCK: &str = "LOCK";
/// What an empty directory may hold: what a crash in the first opening leaves, and what a fresh
/// file system has.
const IGNORED: [&str; 3] = [LOCK, "FORMAT.new", "lost+found"];

const FORMAT_1: &str = "partita data directory, format 1\n";
const FORMAT_2: &str = "partita data directory, format 2\n";
const READY: &str = "ready";
const INCOMPLETE: &str = "incomplete";
/// How much of an unknown `FORMAT` an error shows.
const SHOWN_BYTES: usize = 60;

/// What makes the files of one directory differ from those of any other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Identity {
    /// Odd, so that neither it nor its lower half is 0.
    pub(crate) id: u64,
    /// The log before this position was written in format 1.
    pub(crate) log_from: LogPosition,
}

impl Identity {
    pub(crate) fn new(directory: &Path, log_from: LogPosition) -> Self {
        let random = if common::simulation::is_active() {
            xxhash_rust::xxh3::xxh3_64(directory.as_os_str().as_encoded_bytes())
        } else {
            RandomState::new().hash_one(directory)
        };
        Self { id: random | 1, log_from }
    }

    pub(crate) fn seal(self) -> Seal {
        Seal { key: self.id as u32, from: self.log_from }
    }
}

/// What `FORMAT` says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// Without checksums on the bases and without an identity.
    First,
    /// On the way from nothing, or from format 1, to the current format.
    Incomplete(Identity),
    Current(Identity),
}

impl Format {
    /// Reads the file. `None` for a directory that is empty.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Self>, StorageError> {
        let names = disk.list(directory).map_err(StorageError::io("list", directory))?;
        let path = directory.join(FORMAT);
        if !names.iter().any(|name| name == FORMAT) {
            return match names.iter().all(|name| IGNORED.contains(&name.as_str())) {
                true => Ok(None),
                false
                    if names.iter().any(|name| name == LOCK)
                        && names.iter().any(|name| name == BASE) =>
                {
                    Err(StorageError::Missing { path })
                }
                false => Err(StorageError::NotOurs { path: directory.to_path_buf() }),
            };
        }
        let bytes = disk.read(&path).map_err(StorageError::io("read", &path))?;
        Self::decode(&bytes).map(Some).ok_or_else(|| {
            if bytes.starts_with(FORMAT_2.as_bytes()) {
                return StorageError::corrupt(&path, 0, "checksum mismatch");
            }
            let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]);
            let found = shown.lines().next().unwrap_or_default().to_owned();
            StorageError::Format {
                path: directory.to_path_buf(),
                found,
                expected: FORMAT_2.trim_end().to_owned(),
            }
        })
    }

    pub(crate) fn store(self, disk: &dyn Disk, directory: &Path) -> Result<(), StorageError> {
        write_file(disk, directory, FORMAT, self.encode().as_bytes())
    }

    /// `None` in format 1.
    pub(crate) fn identity(self) -> Option<Identity> {
        match self {
            Self::First => None,
            Self::Incomplete(identity) | Self::Current(identity) => Some(identity),
        }
    }

    pub(crate) fn encode(self) -> String {
        let (identity, stage) = match self {
            Self::First => return FORMAT_1.to_owned(),
            Self::Incomplete(identity) => (identity, INCOMPLETE),
            Self::Current(identity) => (identity, READY),
        };
        let lines = format!(
            "{FORMAT_2}directory {:016x}\nlog {:016x}\n{stage}\n",
            identity.id, identity.log_from.0
        );
        format!("{lines}crc {:08x}\n", crc32fast::hash(lines.as_bytes()))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        if text == FORMAT_1 {
            return Some(Self::First);
        }
        let mut lines = text.strip_prefix(FORMAT_2)?.lines();
        let mut number =
            |name: &str| u64::from_str_radix(lines.next()?.strip_prefix(name)?, 16).ok();
        let identity =
            Identity { id: number("directory ")?, log_from: LogPosition(number("log ")?) };
        [Self::Current(identity), Self::Incomplete(identity)]
            .into_iter()
            .find(|format| format.encode() == text)
    }
}

/// Keeps other processes out of the directory.
pub(crate) fn lock(disk: &dyn Disk, directory: &Path) -> Result<DirectoryLock, StorageError> {
    let path = directory.join(LOCK);
    disk.lock(&path)
        .map_err(StorageError::io("lock", &path))?
        .ok_or_else(|| StorageError::InUse { path: directory.to_path_buf() })
}

/// Replaces a small file so that there is always the old one or the new one.
pub(crate) fn write_file(
    disk: &dyn Disk,
    directory: &Path,
    name: &str,
    bytes: &[u8],
) -> Result<(), StorageError> {
    let (new, path) = (directory.join(format!("{name}.new")), directory.join(name));
    let file = disk.create(&new).map_err(StorageError::io("create", &new))?;
    file.write_at(bytes, 0).map_err(StorageError::io("write", &new))?;
    file.sync_data().map_err(StorageError::io("sync", &new))?;
    drop(file);
    disk.rename(&new, &path).map_err(StorageError::io("rename", &new))?;
    sync(disk, directory)
}

/// Makes the names in a directory durable.
pub(crate) fn sync(disk: &dyn Disk, directory: &Path) -> Result<(), StorageError> {
    disk.sync_dir(directory).map_err(StorageError::io("sync", directory))
}

/// The names in a subdirectory; none if it does not exist.
pub(crate) fn list(disk: &dyn Disk, directory: &Path) -> Result<Vec<String>, StorageError> {
    match disk.list(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(StorageError::io("list", directory)),
    }
}

/// Removes a file that nothing needs. If that fails, the next opening removes it.
pub(crate) fn discard(disk: &dyn Disk, path: &Path) {
    if let Err(error) = disk.remove(path) {
        tracing::debug!(%error, path = %path.display(), "a file could not be removed");
    }
}

/// A record of fixed size: magic (4 bytes), CRC-32 of the rest (4), little-endian 64-bit numbers,
/// and `tail`.
pub(crate) fn encode_record(magic: [u8; 4], numbers: &[u64], tail: &[u8]) -> Vec<u8> {
    let mut body: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    body.extend_from_slice(tail);
    [&magic[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat()
}

/// The numbers and the tail of what [`encode_record`] wrote.
pub(crate) fn decode_record<const N: usize>(
    magic: [u8; 4],
    bytes: &[u8],
) -> Option<([u64; N], &[u8])> {
    let (crc, mut rest) = bytes.strip_prefix(&magic)?.split_first_chunk::<4>()?;
    if crc32fast::hash(rest) != u32::from_le_bytes(*crc) {
        return None;
    }
    let mut numbers = [0; N];
    for number in &mut numbers {
        let (first, after) = rest.split_first_chunk::<8>()?;
        (*number, rest) = (u64::from_le_bytes(*first), after);
    }
    Some((numbers, rest))
}
