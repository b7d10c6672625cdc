//! The replicas of a process on disk.
//!
//! | path in the data directory | what |
//! | --- | --- |
//! | `journal` | the shared log; its key `replica/GROUP-ID` says which replicas there are ([`Stored`]) |
//! | `worker` | the engine of the group that this worker has founded, until a snapshot replaces it |
//! | `replicas/GROUP-ID-GENERATION` | the engine of any other replica; each snapshot that is installed begins the next generation |
//!
//! A directory under `replicas` that the journal does not name is left over from a crash, and is
//! removed at the start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use common::error::{Report, SqlError};
use common::ids::{GroupId, LogPosition};
use parking_lot::Mutex;
use rpc::host_api::Obstacle;
use serde::{Deserialize, Serialize};
use storage::disk::Disk;
use storage::{Engine, EngineOptions, StorageError};
use tokio::sync::Semaphore;

use crate::journal::{Journal, put};
use crate::log_store::{self, Entries, LogStore};
pub use crate::raft::ReplicaKey;
use crate::raft::blocking;
use crate::scrub::Scrubber;
use crate::watched_disk::{Activity, Watched};

/// The directories in a data directory.
pub const JOURNAL: &str = "journal";
pub const FOUNDED: &str = "worker";
pub const REPLICAS: &str = "replicas";
/// The journal's segments are a quarter of an engine's, and it has little metadata to cache.
const JOURNAL_SEGMENT_PART: u64 = 4;
const SMALL_MEMORY_BYTES: usize = 16 << 20;
/// A snapshot that is being sent keeps about one core busy.
const CORES_PER_SNAPSHOT: usize = 4;

/// What the journal has of a replica beside its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stored {
    pub key: ReplicaKey,
    pub shards: u32,
    /// Of its engine: 0 is the founded group's own directory. `None` until its first snapshot.
    pub generation: Option<u64>,
}

impl Stored {
    /// The replica as it is after its next snapshot.
    pub(crate) fn next(self) -> Self {
        Self { generation: Some(self.generation.unwrap_or(0) + 1), ..self }
    }

    /// Its directory, and that of a snapshot which it may have received in part.
    fn paths(self, root: &Path) -> impl Iterator<Item = PathBuf> {
        [self, self.next()].into_iter().filter_map(|stored| stored.path(root))
    }

    /// The directory of its engine in a data directory.
    pub fn path(&self, root: &Path) -> Option<PathBuf> {
        self.generation.map(|generation| match generation {
            0 => root.join(FOUNDED),
            _ => root.join(REPLICAS).join(format!("{}-{generation}", self.key)),
        })
    }
}

/// The replicas of a process.
#[derive(Debug)]
pub struct Store {
    /// What engines are opened with; `dir` is the data directory.
    template: EngineOptions,
    journal: Arc<Journal>,
    /// Each replica's part of the journal.
    logs: Mutex<BTreeMap<ReplicaKey, LogStore>>,
    /// Has a permit for each snapshot that may be sent at a time.
    pub(crate) sending: Arc<Semaphore>,
    pub scrubber: Scrubber,
    /// Of the open engines, by their directories.
    activities: Mutex<BTreeMap<PathBuf, Weak<Activity>>>,
    isolation: Mutex<Isolation>,
}

/// What the network denies this process, whichever group it leads.
#[derive(Debug, Default)]
pub struct Isolation {
    /// The catalog does not answer it.
    pub lacks_catalog: bool,
    /// Why the other nodes cannot call it.
    pub not_callable: Option<String>,
}

impl Store {
    /// Opens or creates the journal in the data directory `template.dir`.
    pub async fn open(template: EngineOptions) -> Result<Arc<Self>, Report> {
        let segment_bytes = template.segment_bytes / JOURNAL_SEGMENT_PART;
        let options = EngineOptions {
            dir: template.dir.join(JOURNAL),
            shards: 1,
            segment_bytes,
            ..template.clone()
        };
        let journal = Journal::open(options.within(SMALL_MEMORY_BYTES)).await?;
        let mut entries = log_store::replay(&journal).await?;
        let store = Self {
            template,
            journal,
            logs: Mutex::default(),
            sending: Arc::new(Semaphore::new(
                common::tasks::threads().div_ceil(CORES_PER_SNAPSHOT),
            )),
            scrubber: Scrubber::default(),
            activities: Mutex::default(),
            isolation: Mutex::default(),
        };
        let stored = store.replicas()?;
        for Stored { key, .. } in &stored {
            let log = LogStore::new(
                Arc::clone(&store.journal),
                *key,
                entries.remove(key).unwrap_or_default(),
            )?;
            store.logs.lock().insert(*key, log);
        }
        let (root, disk) = (store.root(), store.disk());
        let known: Vec<PathBuf> = stored.iter().flat_map(|stored| stored.paths(root)).collect();
        for name in disk.list(&root.join(REPLICAS)).unwrap_or_default() {
            let path = root.join(REPLICAS).join(name);
            if !known.contains(&path) {
                store.discard(path).await;
            }
        }
        Ok(Arc::new(store))
    }

    /// The shared log.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// The data directory.
    pub fn root(&self) -> &Path {
        &self.template.dir
    }

    /// Where the files are.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.template.disk
    }

    /// The replicas that there are.
    pub fn replicas(&self) -> Result<Vec<Stored>, Report> {
        self.journal.values("replica/")
    }

    /// Adds a replica, or changes its generation.
    pub async fn put(&self, stored: Stored) -> Result<(), Report> {
        self.journal.set(&format!("replica/{}", stored.key), &stored).await
    }

    /// Makes the empty engine that a new group begins with, before its replica is [put](Self::put).
    pub async fn create(&self, stored: Stored) -> Result<(), Report> {
        let path = stored.path(self.root()).unwrap_or_default();
        if self.exists(&path) {
            self.discard(path.clone()).await;
        }
        let (group, disk) = (stored.key.group, Arc::clone(self.disk()));
        let engine =
            self.open_engine(group, path.clone(), stored.shards, SMALL_MEMORY_BYTES).await?;
        blocking(move || {
            engine.shut_down()?;
            let synced = path.ancestors().skip(1).take(2).try_for_each(|dir| disk.sync_dir(dir));
            synced.map_err(|source| StorageError::Io { action: "sync", path, source })
        })
        .await
    }

    /// Removes a replica that is closed, with its log and its engine.
    pub async fn remove(&self, stored: Stored) -> Result<(), Report> {
        let mut frame = LogStore::removal(stored.key);
        frame.push(put(&format!("replica/{}", stored.key), None));
        self.journal.write(frame).await?;
        self.logs.lock().remove(&stored.key);
        self.journal.hold(&stored.key.to_string(), None);
        for path in stored.paths(self.root()) {
            self.discard(path).await;
        }
        Ok(())
    }

    /// Opens the engine in a directory, with a memory budget. The catalog's needs little.
    pub async fn open_engine(
        &self,
        group: GroupId,
        dir: PathBuf,
        shards: u32,
        memory_bytes: usize,
    ) -> Result<Arc<Engine>, Report> {
        let memory_bytes =
            if group == GroupId::CATALOG { SMALL_MEMORY_BYTES } else { memory_bytes };
        let activity = Arc::<Activity>::default();
        let (inner, watched) = (Arc::clone(self.disk()), Arc::downgrade(&activity));
        let disk: Arc<dyn Disk> = Arc::new(Watched { inner, activity });
        let options = EngineOptions { dir: dir.clone(), shards, disk, ..self.template.clone() };
        let engine = blocking(move || Engine::open(options.within(memory_bytes))).await?;
        let mut activities = self.activities.lock();
        activities.retain(|_, activity| activity.strong_count() > 0);
        activities.insert(dir, watched);
        if group == GroupId::CATALOG {
            engine.hold_log(LogPosition(u64::MAX));
        }
        Ok(engine)
    }

    /// For how long a read, and a write, of a replica's files have been running.
    pub(crate) fn longest_calls(&self, stored: Stored) -> (Duration, Duration) {
        let (path, now) = (stored.path(self.root()), tokio::time::Instant::now());
        let activity = path.and_then(|path| self.activities.lock().get(&path)?.upgrade());
        activity.map(|it| (it.reads.longest(now), it.writes.longest(now))).unwrap_or_default()
    }

    /// Notes what the host has found out about the network.
    pub fn note_isolation(&self, note: impl FnOnce(&mut Isolation)) {
        note(&mut self.isolation.lock());
    }

    /// What that means for a leader of a group. The catalog's own leader needs no other.
    pub(crate) fn isolation(&self, group: GroupId) -> Option<Obstacle> {
        let isolation = self.isolation.lock();
        let lacks_catalog = isolation.lacks_catalog && group != GroupId::CATALOG;
        let not_callable = isolation.not_callable.clone().map(Obstacle::NotCallable);
        not_callable.or(lacks_catalog.then_some(Obstacle::NoCatalog))
    }

    pub(crate) fn set_memory(&self, engine: &Engine, bytes: usize) {
        let options = EngineOptions { shards: engine.shards(), ..self.template.clone() };
        engine.set_memory(&options.within(bytes));
    }

    /// Opens the engine of a replica, if it has one.
    pub async fn open_copy(
        &self,
        stored: Stored,
        memory_bytes: usize,
    ) -> Result<Option<Arc<Engine>>, Report> {
        let Some(path) = stored.path(self.root()) else { return Ok(None) };
        if !self.exists(&path) {
            return Err(StorageError::Missing { path }.report());
        }
        self.open_engine(stored.key.group, path, stored.shards, memory_bytes).await.map(Some)
    }

    /// Whether a directory has any file.
    pub fn exists(&self, path: &Path) -> bool {
        self.disk().list(path).is_ok_and(|names| !names.is_empty())
    }

    /// Removes a directory that nothing needs.
    pub async fn discard(&self, path: PathBuf) {
        let disk = Arc::clone(self.disk());
        let remove = move || {
            disk.remove_dir(&path).map_err(|source| StorageError::Io {
                action: "remove",
                path,
                source,
            })
        };
        if let Err(error) = blocking(remove).await {
            tracing::warn!(%error, "a directory that is not needed could not be removed");
        }
    }

    /// Lets go of the part of the journal that no replica needs. Called about every second.
    pub async fn trim(&self) -> Result<(), Report> {
        self.journal.release().await
    }

    /// Closes the journal so that the next opening has nothing to recover.
    pub async fn shut_down(&self) -> Result<(), Report> {
        self.journal.write(Vec::new()).await?;
        let engine = Arc::clone(self.journal.engine());
        blocking(move || engine.shut_down()).await
    }

    /// A replica's log.
    pub(crate) fn log(&self, key: ReplicaKey) -> Result<LogStore, Report> {
        let mut logs = self.logs.lock();
        if let Some(log) = logs.get(&key) {
            return Ok(log.clone());
        }
        let log = LogStore::new(Arc::clone(&self.journal), key, Entries::default())?;
        logs.insert(key, log.clone());
        Ok(log)
    }
}
