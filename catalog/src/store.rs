//! The catalog node's disk, format 2: `catalog.redb` ([`entries`]) and `MARKS` ([`marks`]). Both are verified and read at the start ([`load`]), and only
//! written from then on.
//!
//! | key of an entry | value (MessagePack with named fields) |
//! | --- | --- |
//! | kind and id, as `table/16384` | the object ([`crate::delta`]) |
//! | `stand/OID` | where a sequence stands |
//! | `node/WORKER` | [`NodeRecord`] |
//! | `run/ID` | the last version of an earlier run of the catalog |
//!
//! A directory of format 1 ([`format_1`]) is migrated when it is opened: `MARKS` is written first, then one commit replaces the tables.

mod entries;
mod file;
mod format_1;
mod load;
mod marks;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt::Display;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, LogPosition, Oid, WorkerId};
use parking_lot::Mutex;
use redb::StorageBackend;
use rpc::identity::{ClusterId, NodeId, RunId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::entries::{Header, Writer};
use self::file::DiskFile;
use self::load::{Loaded, load};
use self::marks::Marks;
use crate::delta::Entry;
use crate::error::CatalogError;
use crate::sequences::Stand;
use crate::state::CatalogState;

const FORMAT: u64 = 2;
const ENTRIES_FILE: &str = "catalog.redb";
const MARKS_FILE: &str = "MARKS";

/// The catalog's disk.
#[derive(Debug)]
pub struct Store {
    directory: PathBuf,
    cluster: ClusterId,
    run: RunId,
    /// Locked before `marks`.
    writer: Mutex<Writer>,
    marks: Mutex<Marks>,
    marks_file: Box<dyn StorageBackend>,
}

/// What a store held when it was opened.
#[derive(Debug)]
pub struct Stored {
    pub(crate) state: CatalogState,
    pub(crate) stands: HashMap<Oid, Stand>,
    pub(crate) nodes: HashMap<WorkerId, NodeRecord>,
    /// The last version of each earlier run.
    pub(crate) runs: HashMap<RunId, CatalogVersion>,
}

/// What the catalog knows of a worker's directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct NodeRecord {
    pub(crate) node: NodeId,
    /// The worker's newest run.
    pub(crate) run: RunId,
    /// Its log is at least this long.
    pub(crate) log_end: LogPosition,
}

/// A counter of which only a high-water mark is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Counter {
    Oracle,
    Ids,
    Sessions,
}

impl Store {
    /// Opens or creates the catalog in a directory.
    pub fn open(directory: &Path) -> Result<(Self, Stored), CatalogError> {
        let failed = |path: &Path, error| Fault::Io(error).at(path);
        let loaded = read(directory)?;
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(|error| failed(directory, error))?;
        let open = |name| DiskFile::open(&directory.join(name)).map_err(|error| failed(&directory.join(name), error));
        let (entries, marks) = (open(ENTRIES_FILE)?, open(MARKS_FILE)?);
        for created in directory.ancestors().take(2).filter(|path| path.is_dir()) {
            std::fs::File::open(created).and_then(|opened| opened.sync_all()).map_err(|error| failed(created, error))?;
        }
        Self::start(directory, Arc::new(entries), Box::new(marks), loaded)
    }

    /// Opens or creates the catalog in two files that are somewhere else.
    pub fn open_backends(entries: impl StorageBackend, marks: impl StorageBackend) -> Result<(Self, Stored), CatalogError> {
        let directory = Path::new("");
        let contents = |file| file::contents(file).map_err(|error| Fault::Io(error).at(directory));
        let loaded = load(directory, contents(&entries)?, &contents(&marks)?)?;
        Self::start(directory, Arc::new(entries), Box::new(marks), loaded)
    }

    /// Verifies a directory that must hold a catalog, and changes nothing. Returns its state.
    pub fn check(directory: &Path) -> Result<CatalogState, CatalogError> {
        Self::require(directory)?;
        read(directory).map(|loaded| loaded.stored.state)
    }

    /// Refuses a directory in which [`Self::open`] would create a new catalog.
    pub fn require(directory: &Path) -> Result<(), CatalogError> {
        let path = directory.join(ENTRIES_FILE);
        if path.metadata().is_ok_and(|file| file.len() > 0) { Ok(()) } else { Err(Fault::damaged("it is missing or empty").at(&path)) }
    }

    /// Begins a run. Each file records it, so that a copy of one of them from an earlier run does not fit the other.
    fn start(
        directory: &Path,
        entries_file: Arc<dyn StorageBackend>,
        marks_file: Box<dyn StorageBackend>,
        Loaded { stored, marks, header }: Loaded,
    ) -> Result<(Self, Stored), CatalogError> {
        let (cluster, run, state) = (marks.cluster, RunId::random(), &stored.state);
        let entries = match header {
            Some(last) => vec![entry("run", last.run.0, &last.version)],
            None => {
                state.snapshot().entries.into_iter().chain(stored.stands.iter().map(|(oid, stand)| entry("stand", oid, stand))).collect()
            }
        };
        let header = Header {
            format: FORMAT,
            cluster,
            run,
            commits: header.map_or(0, |last| last.commits),
            marks_syncs: 0,
            version: state.version(),
            schema_version: state.schema_version(),
            made_at: state.delta_from(state).made_at,
            digest: header.map_or(0, |last| last.digest),
        };
        let writer = Mutex::new(Writer::new(entries_file, header));
        let store = Self { directory: directory.to_path_buf(), cluster, run, writer, marks: Mutex::new(marks), marks_file };
        store.sync_marks(|_| {})?;
        store.commit(|header| header, entries.iter())?;
        store.sync_marks(|_| {})?;
        Ok((store, stored))
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub(crate) fn run(&self) -> RunId {
        self.run
    }

    /// Makes the step from one state to the next durable: writes what differs.
    pub(crate) fn save(&self, from: &CatalogState, to: &CatalogState) -> Result<(), CatalogError> {
        let delta = to.delta_from(from);
        // A coordinator that shares the catalog's process ends with it.
        let is_transient = |name| to.coordinators().any(|known| known.name == name && known.address.is_empty());
        let objects = delta.entries.iter().filter(|entry| !entry.key.strip_prefix("coordinator/").is_some_and(is_transient));
        let dropped = delta.entries.iter().filter(|entry| entry.value.is_none()).filter_map(|entry| entry.key.strip_prefix("sequence/"));
        let stands: Vec<Entry> = dropped.map(|oid| Entry { key: format!("stand/{oid}"), value: None }).collect();
        let next = |last| Header { version: delta.version, schema_version: delta.schema_version, made_at: delta.made_at, ..last };
        self.commit(next, objects.chain(&stands))
    }

    pub(crate) fn set_stand(&self, sequence: Oid, stand: Stand) -> Result<(), CatalogError> {
        self.commit(|header| header, [entry("stand", sequence, &stand)].iter())
    }

    pub(crate) fn set_nodes(&self, nodes: &[(WorkerId, NodeRecord)]) -> Result<(), CatalogError> {
        let entries: Vec<Entry> = nodes.iter().map(|(id, record)| entry("node", id, record)).collect();
        self.commit(|header| header, entries.iter())
    }

    /// Takes back what a failed commit may have left in the file.
    pub(crate) fn repair(&self) -> Result<(), CatalogError> {
        let has_undo = self.writer.lock().has_undo();
        if has_undo { self.commit(|header| header, [].iter()) } else { Ok(()) }
    }

    pub(crate) fn mark(&self, counter: Counter) -> u64 {
        *counter.of(&mut self.marks.lock())
    }

    pub(crate) fn set_mark(&self, counter: Counter, mark: u64) -> Result<(), CatalogError> {
        self.sync_marks(|marks| *counter.of(marks) = mark)
    }

    fn commit<'a>(&self, next: impl FnOnce(Header) -> Header, entries: impl Iterator<Item = &'a Entry>) -> Result<(), CatalogError> {
        let mut writer = self.writer.lock();
        let header = Header { marks_syncs: self.marks.lock().syncs, ..next(writer.header) };
        writer.commit(header, entries).map_err(|fault| fault.at(&self.directory.join(ENTRIES_FILE)))?;
        let mut marks = self.marks.lock();
        marks.commits = writer.header.commits;
        if let Err(error) = self.marks_file.write(0, &marks.encode()) {
            tracing::warn!(%error, "a commit of the catalog is durable, but damage to it would go unnoticed");
        }
        Ok(())
    }

    fn sync_marks(&self, change: impl FnOnce(&mut Marks)) -> Result<(), CatalogError> {
        let mut marks = self.marks.lock();
        let mut next = Marks { syncs: marks.syncs + 1, ..*marks };
        change(&mut next);
        let written = self.marks_file.write(0, &next.encode()).and_then(|()| self.marks_file.sync_data());
        written.map_err(|error| Fault::Io(error).at(&self.directory.join(MARKS_FILE)))?;
        *marks = next;
        Ok(())
    }
}

impl Stored {
    fn of(state: CatalogState) -> Self {
        Self { state, stands: HashMap::new(), nodes: HashMap::new(), runs: HashMap::new() }
    }
}

impl Counter {
    fn of(self, marks: &mut Marks) -> &mut u64 {
        match self {
            Self::Oracle => &mut marks.oracle,
            Self::Ids => &mut marks.ids,
            Self::Sessions => &mut marks.sessions,
        }
    }
}

/// What is wrong with a file, before its name is known.
#[derive(Debug)]
enum Fault {
    Io(io::Error),
    /// A commit failed so late that it may be on the disk.
    Uncertain(io::Error),
    Damaged(String),
    Format(u64),
}

impl Fault {
    fn damaged(what: impl Display) -> Self {
        Self::Damaged(what.to_string())
    }

    fn at(self, path: &Path) -> CatalogError {
        let path = path.display().to_string();
        match self {
            Self::Io(source) => CatalogError::Io { path, source },
            Self::Uncertain(source) => CatalogError::Uncertain { path, source },
            Self::Damaged(what) => CatalogError::Damaged { path, what },
            Self::Format(found) => CatalogError::Format { path, found, expected: FORMAT },
        }
    }
}

impl<E: Into<redb::Error>> From<E> for Fault {
    fn from(error: E) -> Self {
        match error.into() {
            redb::Error::Io(error) => Self::Io(error),
            error @ redb::Error::PreviousIo => Self::Io(io::Error::other(error.to_string())),
            error => Self::damaged(error),
        }
    }
}

fn read(directory: &Path) -> Result<Loaded, CatalogError> {
    let contents = |name| match std::fs::read(directory.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(|error| Fault::Io(error).at(&directory.join(name))),
    };
    load(directory, contents(ENTRIES_FILE)?, &contents(MARKS_FILE)?)
}

fn entry(kind: &str, id: impl Display, value: &impl Serialize) -> Entry {
    Entry { key: format!("{kind}/{id}"), value: Some(pack(value)) }
}

fn pack(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("plain data always serialises").into()
}

fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Fault> {
    rmp_serde::from_slice(bytes).map_err(Fault::damaged)
}
