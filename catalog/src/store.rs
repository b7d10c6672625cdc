//! The catalog node's disk, format 2: `catalog.redb` ([`entries`]) and `MARKS` ([`marks`]). Both
//! are verified and read at the start ([`load`]), and only written from then on.
//!
//! | key of an entry | value (MessagePack with named fields) |
//! | --- | --- |
//! | kind and id, as `table/16384` | the object ([`crate::state::delta`]) |
//! | `sequence_state/OID` | the state of a sequence |
//! | `node/WORKER` | [`NodeRecord`] |
//! | `proposal/SLOT` | the id and the version of a recent proposal |
//! | `revision/VERSION` | a [`crate::backup::Revision`], while a backup holds it |
//! | `run/ID` | the last version of an earlier run of the catalog |
//!
//! A directory of format 1 ([`legacy`]) is migrated when it is opened: `MARKS` is written first,
//! then one commit replaces the tables.

mod entries;
mod file;
mod legacy;
mod load;
mod marks;
pub mod replicated;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use common::ids::{CatalogVersion, LogPosition, Oid, Timestamp, WorkerId};
use common::msgpack;
use parking_lot::Mutex;
use redb::StorageBackend;
use rpc::identity::{ClusterId, NodeId, RunId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::entries::{Header, Writer};
use self::file::DiskFile;
use self::load::{Loaded, load};
use self::marks::Marks;
use crate::error::CatalogError;
use crate::sequences::SequenceState;
use crate::state::CatalogState;
use crate::state::delta::{Delta, Entry};

const FORMAT: u64 = 2;
const ENTRIES_FILE: &str = "catalog.redb";
const MARKS_FILE: &str = "MARKS";

/// So many proposals are remembered, for those that are sent again.
pub(crate) const PROPOSALS_KEPT: u64 = 1_024;

/// What a catalog writes to. Two implementations: [`Store`], and a Raft log ([`replicated`]).
pub(crate) trait Backend: Send + Sync + std::fmt::Debug {
    fn cluster(&self) -> ClusterId;

    fn run(&self) -> RunId;

    /// Writes entries as a whole, with the version that they lead to if they change the state.
    fn write(&self, head: Option<Head>, entries: Vec<Entry>) -> Result<(), CatalogError>;

    /// Takes back what a failed write may have left.
    fn repair(&self) -> Result<(), CatalogError>;

    fn mark(&self, counter: Counter) -> u64;

    fn set_mark(&self, counter: Counter, mark: u64) -> Result<(), CatalogError>;

    /// Makes the step from one state to the next durable: writes what differs, the id of the
    /// proposal, unless it is 0, and `more`.
    fn save(
        &self,
        from: &CatalogState,
        to: &CatalogState,
        proposal: u64,
        more: Vec<Entry>,
    ) -> Result<(), CatalogError> {
        let delta = to.delta_from(from);
        let head = Head::of(&delta);
        // A coordinator that shares the catalog's process ends with it.
        let is_transient = |name: &str| {
            to.coordinators().any(|known| known.name == name && known.address.is_empty())
        };
        let dropped = delta
            .entries
            .iter()
            .filter(|entry| entry.value.is_none())
            .filter_map(|entry| entry.key.strip_prefix("sequence/"));
        let sequence_states: Vec<Entry> =
            dropped.map(|oid| Entry { key: format!("stand/{oid}"), value: None }).collect();
        let objects = delta
            .entries
            .into_iter()
            .filter(|entry| !entry.key.strip_prefix("coordinator/").is_some_and(is_transient));
        let proposal = (proposal != 0)
            .then(|| entry("proposal", head.version.0 % PROPOSALS_KEPT, &(proposal, head.version)));
        self.write(Some(head), objects.chain(sequence_states).chain(proposal).chain(more).collect())
    }

    fn set_sequence_state(
        &self,
        sequence: Oid,
        sequence_state: SequenceState,
    ) -> Result<(), CatalogError> {
        self.write(None, vec![entry("stand", sequence, &sequence_state)])
    }

    fn set_nodes(&self, nodes: &[(WorkerId, NodeRecord)]) -> Result<(), CatalogError> {
        self.write(None, nodes.iter().map(|(id, record)| entry("node", id, record)).collect())
    }
}

/// What a state has beside its objects.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Head {
    version: CatalogVersion,
    schema_version: CatalogVersion,
    made_at: Timestamp,
}

impl Head {
    fn of(delta: &Delta) -> Self {
        Self {
            version: delta.version,
            schema_version: delta.schema_version,
            made_at: delta.made_at,
        }
    }
}

/// The disk of a catalog that is not replicated.
#[derive(Debug)]
pub struct Store {
    directory: PathBuf,
    cluster: ClusterId,
    run: RunId,
    /// Locked before `marks`.
    writer: Mutex<Writer>,
    marks: Mutex<Marks>,
    marks_file: Box<dyn StorageBackend>,
    /// Nothing is written any more.
    is_retired: AtomicBool,
}

/// What a store held when it was opened.
#[derive(Debug)]
pub struct Stored {
    pub(crate) state: CatalogState,
    pub(crate) sequence_states: HashMap<Oid, SequenceState>,
    pub(crate) nodes: HashMap<WorkerId, NodeRecord>,
    /// The last version of each earlier run.
    pub(crate) runs: HashMap<RunId, CatalogVersion>,
    /// The ids of recent proposals, with the versions that they made.
    pub(crate) proposals: Vec<(u64, CatalogVersion)>,
    pub(crate) revisions: BTreeMap<CatalogVersion, Bytes>,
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
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(|error| failed(directory, error))?;
        let open = |name| {
            DiskFile::open(&directory.join(name))
                .map_err(|error| failed(&directory.join(name), error))
        };
        let (entries, marks) = (open(ENTRIES_FILE)?, open(MARKS_FILE)?);
        for created in directory.ancestors().take(2).filter(|path| path.is_dir()) {
            std::fs::File::open(created)
                .and_then(|opened| opened.sync_all())
                .map_err(|error| failed(created, error))?;
        }
        Self::start(directory, Arc::new(entries), Box::new(marks), loaded)
    }

    /// Opens or creates the catalog in two files that are somewhere else.
    pub fn open_backends(
        entries: impl StorageBackend,
        marks: impl StorageBackend,
    ) -> Result<(Self, Stored), CatalogError> {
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
        if path.metadata().is_ok_and(|file| file.len() > 0) {
            Ok(())
        } else {
            Err(Fault::damaged("it is missing or empty").at(&path))
        }
    }

    /// Begins a run. Each file records it, so that a copy of one of them from an earlier run does
    /// not fit the other.
    fn start(
        directory: &Path,
        entries_file: Arc<dyn StorageBackend>,
        marks_file: Box<dyn StorageBackend>,
        Loaded { stored, marks, header }: Loaded,
    ) -> Result<(Self, Stored), CatalogError> {
        let (cluster, run, state) = (marks.cluster, RunId::random(), &stored.state);
        let entries = match header {
            Some(last) => vec![entry("run", last.run.0, &last.version)],
            None => state
                .snapshot()
                .entries
                .into_iter()
                .chain(
                    stored
                        .sequence_states
                        .iter()
                        .map(|(oid, sequence_state)| entry("stand", oid, sequence_state)),
                )
                .collect(),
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
        let store = Self {
            directory: directory.to_path_buf(),
            cluster,
            run,
            writer,
            marks: Mutex::new(marks),
            marks_file,
            is_retired: AtomicBool::new(false),
        };
        store.sync_marks(|_| {})?;
        store.commit(|header| header, entries.iter())?;
        store.sync_marks(|_| {})?;
        Ok((store, stored))
    }

    /// Waits for the writes that are under way, and refuses all later ones, or takes them again.
    pub fn set_retired(&self, is_retired: bool) {
        self.is_retired.store(is_retired, Ordering::SeqCst);
        drop((self.writer.lock(), self.marks.lock()));
    }

    fn require_active(&self) -> Result<(), CatalogError> {
        if self.is_retired.load(Ordering::SeqCst) { Err(CatalogError::Moved) } else { Ok(()) }
    }

    fn commit<'a>(
        &self,
        next: impl FnOnce(Header) -> Header,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), CatalogError> {
        let mut writer = self.writer.lock();
        self.require_active()?;
        let header = Header { marks_syncs: self.marks.lock().syncs, ..next(writer.header) };
        writer
            .commit(header, entries)
            .map_err(|fault| fault.at(&self.directory.join(ENTRIES_FILE)))?;
        let mut marks = self.marks.lock();
        marks.commits = writer.header.commits;
        if let Err(error) = self.marks_file.write(0, &marks.encode()) {
            tracing::warn!(
                %error,
                "a commit of the catalog is durable, but damage to it would go unnoticed"
            );
        }
        Ok(())
    }

    fn sync_marks(&self, change: impl FnOnce(&mut Marks)) -> Result<(), CatalogError> {
        let mut marks = self.marks.lock();
        self.require_active()?;
        let mut next = Marks { syncs: marks.syncs + 1, ..*marks };
        change(&mut next);
        let written =
            self.marks_file.write(0, &next.encode()).and_then(|()| self.marks_file.sync_data());
        written.map_err(|error| Fault::Io(error.into()).at(&self.directory.join(MARKS_FILE)))?;
        *marks = next;
        Ok(())
    }
}

impl Backend for Store {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn run(&self) -> RunId {
        self.run
    }

    fn write(&self, head: Option<Head>, entries: Vec<Entry>) -> Result<(), CatalogError> {
        let next = |last| {
            head.map_or(last, |Head { version, schema_version, made_at }| Header {
                version,
                schema_version,
                made_at,
                ..last
            })
        };
        self.commit(next, entries.iter())
    }

    fn repair(&self) -> Result<(), CatalogError> {
        let has_undo = self.writer.lock().has_undo();
        if has_undo { self.write(None, Vec::new()) } else { Ok(()) }
    }

    fn mark(&self, counter: Counter) -> u64 {
        *counter.of(&mut self.marks.lock())
    }

    fn set_mark(&self, counter: Counter, mark: u64) -> Result<(), CatalogError> {
        self.sync_marks(|marks| *counter.of(marks) = mark)
    }
}

impl Stored {
    fn of(state: CatalogState) -> Self {
        Self {
            state,
            sequence_states: HashMap::new(),
            nodes: HashMap::new(),
            runs: HashMap::new(),
            proposals: Vec::new(),
            revisions: BTreeMap::new(),
        }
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

/// The entry that stores a revision, or removes it.
pub(crate) fn revision_entry(version: CatalogVersion, value: Option<Bytes>) -> Entry {
    Entry { key: format!("revision/{version}"), value }
}

fn entry(kind: &str, id: impl Display, value: &impl Serialize) -> Entry {
    Entry { key: format!("{kind}/{id}"), value: Some(pack(value)) }
}

fn pack(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("plain data always serialises").into()
}

fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Fault> {
    msgpack::decode(bytes).map_err(Fault::damaged)
}
