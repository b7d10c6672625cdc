//! The state machine: an engine, and how far it has applied the log.
//!
//! | key in the metadata of shard 0 | value (MessagePack) |
//! | --- | --- |
//! | `raft/applied` | the id of the last entry; written in each entry's frame |
//! | `raft/members` | the last membership |
//! | `raft/group` | the group, so that an engine in another replica's directory is refused |
//!
//! To Raft a snapshot is only the promise that the engine is durable up to an entry. Its data is
//! read when a replica needs it ([`crate::snapshots`]).

use openraft::type_config::alias;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use common::error::{Report, SqlError};
use common::ids::{GroupId, LogPosition, ShardId};
use common::sqlstate::SqlState;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder, Snapshot};
use parking_lot::Mutex;
use storage::{Engine, Frame, StorageError};

use crate::journal::{is_transient, put};
use crate::log_store::{LogStore, size};
use crate::raft::{Entry, LogId, Membership, Peer, SnapshotMeta, Types, blocking, pack, unpack};
use crate::store::{ReplicaKey, Store, Stored};

pub(crate) const APPLIED: &str = "raft/applied";
pub(crate) const MEMBERS: &str = "raft/members";
const GROUP: &str = "raft/group";
/// Between attempts to apply an entry to a full disk.
const FULL_PAUSE: Duration = Duration::from_millis(200);
/// Entries share a write up to this size, which the engine takes without a change of thread.
const APPLY_BYTES: usize = 16 << 10;

/// Where the data of a snapshot is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Data {
    /// In the running engine.
    Live,
    /// In the directory of that generation.
    Received(u64),
}

/// A replica's engine.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) store: Arc<Store>,
    pub(crate) stored: Mutex<Stored>,
    memory_bytes: usize,
    pub(crate) engine: ArcSwapOption<Engine>,
    applied: Mutex<SnapshotMeta>,
    /// What the engine has durably.
    durable: Mutex<SnapshotMeta>,
    /// Why the next entry waits.
    pub(crate) problem: Mutex<Option<String>>,
}

/// What an engine says of the log, by a function that reads its metadata.
pub(crate) fn position<B: AsRef<[u8]>>(
    metadata: impl Fn(&[u8]) -> Option<B>,
) -> Result<SnapshotMeta, Report> {
    Ok(SnapshotMeta {
        last_log_id: metadata(APPLIED.as_bytes())
            .map(|bytes| unpack(bytes.as_ref()))
            .transpose()?,
        last_membership: metadata(MEMBERS.as_bytes())
            .map(|bytes| unpack(bytes.as_ref()))
            .transpose()?
            .unwrap_or_default(),
    })
}

/// Whether an engine belongs to a Raft group.
pub fn is_replica(engine: &Engine) -> bool {
    engine.metadata(ShardId(0), APPLIED.as_bytes()).is_some()
}

impl Machine {
    /// Opens the engine of a replica, if it has one and it is not open yet.
    pub(crate) async fn open(
        store: Arc<Store>,
        stored: Stored,
        open: Option<Arc<Engine>>,
        memory_bytes: usize,
    ) -> Result<Arc<Self>, Report> {
        let (engine, applied, durable, problem) = Default::default();
        let machine = Self {
            store,
            stored: Mutex::new(stored),
            memory_bytes,
            engine,
            applied,
            durable,
            problem,
        };
        let engine = match open {
            Some(engine) => Some(engine),
            None => machine.store.open_copy(stored, memory_bytes).await?,
        };
        if let Some(engine) = engine {
            machine.require_own(&engine, stored)?;
            machine.adopt(engine)?;
        }
        Ok(Arc::new(machine))
    }

    /// Refuses the engine of another group.
    fn require_own(&self, engine: &Engine, stored: Stored) -> Result<(), Report> {
        let group: Option<GroupId> = engine
            .metadata(ShardId(0), GROUP.as_bytes())
            .map(|bytes| unpack(&bytes))
            .transpose()?;
        let Some(group) = group.filter(|group| *group != stored.key.group) else { return Ok(()) };
        let path = stored.path(self.store.root()).unwrap_or_default();
        Err(StorageError::Foreign { path, what: format!("it holds group {group}") }.report())
    }

    /// Goes on with an engine, all of which is durable. Returns the one before.
    fn adopt(&self, engine: Arc<Engine>) -> Result<Option<Arc<Engine>>, Report> {
        let position = position(|key| engine.metadata(ShardId(0), key))?;
        let before = self.engine.swap(Some(engine));
        *self.durable.lock() = position.clone();
        *self.applied.lock() = position;
        Ok(before)
    }

    pub(crate) fn key(&self) -> ReplicaKey {
        self.stored.lock().key
    }

    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied.lock().last_log_id
    }

    pub(crate) fn durable(&self) -> Option<LogId> {
        self.durable.lock().last_log_id
    }

    pub(crate) fn membership(&self) -> Membership {
        self.applied.lock().last_membership.clone()
    }

    pub(crate) fn require_engine(&self) -> Result<Arc<Engine>, Report> {
        self.engine
            .load_full()
            .ok_or_else(|| Report::internal(format!("replica {} has no data", self.key())))
    }

    /// Makes this replica the only member of its group, as if an entry of that term after `index`
    /// had said so.
    pub(crate) async fn seed(
        &self,
        peer: Peer,
        term: u64,
        index: u64,
        mut frame: Frame,
    ) -> Result<(), Report> {
        let (key, engine) = (self.key(), self.require_engine()?);
        let id =
            LogId::new(alias::CommittedLeaderIdOf::<Types> { term, node_id: key.id.0 }, index + 1);
        let members =
            openraft::Membership::new(vec![[key.id.0].into()], BTreeMap::from([(key.id.0, peer)]));
        let members = Membership::new(
            Some(id),
            members.map_err(|error| Report::internal(error.to_string()))?,
        );
        frame.extend([
            put(GROUP, Some(pack(&key.group))),
            put(MEMBERS, Some(pack(&members))),
            put(APPLIED, Some(pack(&id))),
        ]);
        let written = Arc::clone(&engine);
        blocking(move || written.append(&[frame])).await?;
        self.adopt(engine).map(drop)
    }

    /// For a follower: keeps what it applies until the leader announces what is needed. A former
    /// leader holds nothing if it had no readers of its log, and its successor may have one.
    pub(crate) fn hold_new_log(&self) {
        if let Some(engine) = self.engine.load().as_ref()
            && engine.log_held() == LogPosition(u64::MAX)
            && self.key().group != GroupId::CATALOG
        {
            engine.hold_log(engine.log_end());
        }
    }

    /// Applies consecutive entries with one write.
    pub(crate) async fn apply(&self, entries: Vec<Entry>) -> Result<(), Report> {
        let (mut last, mut last_members) = (self.applied(), None);
        let mut frames = Vec::with_capacity(entries.len());
        for Entry { log_id, payload } in entries {
            self.store.journal().assert_invariant(
                last.replace(log_id).is_none_or(|before| before.index + 1 == log_id.index),
                "Raft entries are applied in order, once, and without a gap",
            );
            let mut frame = match payload {
                EntryPayload::Blank => Frame::new(),
                EntryPayload::Normal(body) => storage::decode_body(&body.0).ok_or_else(|| {
                    let message = format!("entry {log_id} of replica {} is no frame", self.key());
                    Report::new(SqlState::DATA_CORRUPTED, message)
                })?,
                EntryPayload::Membership(members) => {
                    let members = last_members.insert(Membership::new(Some(log_id), members));
                    vec![put(MEMBERS, Some(pack(members)))]
                }
            };
            frame.push(put(
                APPLIED,
                Some(rmp_serde::to_vec(&log_id).expect("plain data always serialises").into()),
            ));
            frames.push(frame);
        }
        self.append(self.require_engine()?, frames.into()).await?;
        let mut applied = self.applied.lock();
        applied.last_log_id = last;
        if let Some(members) = last_members {
            applied.last_membership = members;
        }
        Ok(())
    }

    /// Appends frames, however long the disk is full.
    async fn append(&self, engine: Arc<Engine>, frames: Arc<[Frame]>) -> Result<(), Report> {
        if let Ok(Some(_)) = engine.append_committed_at_once(&frames) {
            return Ok(());
        }
        loop {
            let (engine, frames) = (Arc::clone(&engine), Arc::clone(&frames));
            match blocking(move || engine.append_committed(&frames)).await {
                Err(error) if is_transient(&error) => {
                    if self.problem.lock().replace(error.message.clone()).is_none() {
                        tracing::error!(
                            replica = %self.key(),
                            %error,
                            "an entry cannot be applied, and waits"
                        );
                    }
                    tokio::time::sleep(FULL_PAUSE).await;
                }
                appended => {
                    *self.problem.lock() = None;
                    return appended.map(drop);
                }
            }
        }
    }

    async fn install(&self, generation: u64) -> Result<(), Report> {
        let before = *self.stored.lock();
        let stored = Stored { generation: Some(generation), ..before };
        let engine = self
            .store
            .open_copy(stored, self.memory_bytes)
            .await?
            .ok_or_else(|| Report::internal("a generation without a directory"))?;
        self.require_own(&engine, stored)?;
        self.store.put(stored).await?;
        *self.stored.lock() = stored;
        if let Some((old, path)) = self.adopt(engine)?.zip(before.path(self.store.root())) {
            _ = common::tasks::blocking(move || old.stop()).await;
            self.store.discard(path).await;
        }
        tracing::info!(replica = %stored.key, "a snapshot is installed");
        Ok(())
    }
}

/// A [`Machine`] as Raft owns it, and the log that it reads the frames from.
#[derive(Debug)]
pub(crate) struct Handle(pub(crate) Arc<Machine>, pub(crate) LogStore);

pub(crate) type Raft = openraft::Raft<Types, Handle>;
type Taken = alias::SnapshotOf<Types, Data>;

impl RaftStateMachine<Types> for Handle {
    type SnapshotData = Data;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.0.applied(), self.0.membership()))
    }

    async fn apply<S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send>(
        &mut self,
        entries: S,
    ) -> io::Result<()> {
        let mut entries = std::pin::pin!(self.1.with_frames(entries.try_collect().await?));
        let mut next = entries.try_next().await?;
        while next.is_some() {
            let (mut batch, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some((entry, responder)) = next.take_if(|(entry, _)| {
                bytes += size(entry);
                batch.is_empty() || bytes <= APPLY_BYTES
            }) {
                batch.push(entry);
                responders.extend(responder);
                next = entries.try_next().await?;
            }
            self.0.apply(batch).await.map_err(io::Error::other)?;
            responders.into_iter().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            machine: Arc::clone(&self.0),
            engine: self.0.engine.load_full(),
            meta: self.0.applied.lock().clone(),
        }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, data: Data) -> io::Result<()> {
        match data {
            Data::Received(generation) => {
                self.0.install(generation).await.map_err(io::Error::other)
            }
            Data::Live => Ok(()),
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Taken>> {
        let meta = self.0.durable.lock().clone();
        Ok(meta.last_log_id.is_some().then_some(Snapshot { meta, snapshot: Data::Live }))
    }
}

/// Makes what was applied durable.
#[derive(Debug)]
pub(crate) struct Builder {
    machine: Arc<Machine>,
    engine: Option<Arc<Engine>>,
    meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Data;

    async fn build_snapshot(&mut self) -> io::Result<Taken> {
        let synced = match self.engine.clone() {
            Some(engine) => blocking(move || engine.append(&[])).await.map(drop),
            None => Ok(()),
        };
        let mut durable = self.machine.durable.lock();
        // A snapshot that was installed meanwhile has closed that engine, and is ahead of it.
        if durable.last_log_id < self.meta.last_log_id {
            synced.map_err(io::Error::other)?;
            *durable = self.meta.clone();
        }
        Ok(Snapshot { meta: self.meta.clone(), snapshot: Data::Live })
    }
}
