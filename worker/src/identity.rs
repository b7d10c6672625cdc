//! Which worker of which cluster a directory is, its registration at the catalog
//! ([`rpc::identity`]), and its heartbeats.
//!
//! | key in the metadata of shard 0 | value |
//! | --- | --- |
//! | `worker_id` | u32, big-endian; all that format 1 had |
//! | `identity` | [`Identity`], MessagePack with named fields |
//!
//! They are kept in the engine of the group that the worker has founded. Only Raft may write to a
//! replica, so they move to the node's journal before that group is replicated. A node that only
//! runs the catalog has them there from the start.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::client::CatalogCache;
use catalog::error::MISMATCH;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, GroupId, LogPosition, ShardId, WorkerId};
use common::msgpack;
use common::sqlstate::SqlState;
use rpc::beat::{REPORT, beat, before_beat};
use rpc::catalog_api::{CatalogApi, CatalogRole, Heartbeat, RegisterRequest};
use rpc::identity::{CatalogPosition, ClusterId, NodeId, RunId};
use rpc::route::Locality;
use serde::{Deserialize, Serialize};
use storage::{Engine, Frame, Record};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::error::WorkerError;

const ID_KEY: &[u8] = b"worker_id";
const IDENTITY_KEY: &[u8] = b"identity";
/// Between signs of life; the catalog waits for three of them.
const HEARTBEAT: Duration = REPORT.saturating_mul(2);
/// Between signs of life while the log grows.
const PROGRESS: Duration = REPORT;
/// How long the last one may take.
const LAST_WAIT: Duration = Duration::from_millis(250);

/// What a directory says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    node: NodeId,
    /// `None` until the first registration.
    pub cluster: Option<ClusterId>,
    /// The newest catalog state that was noted.
    pub seen: Option<CatalogPosition>,
    /// In a journal: where the log of the founded group ended when the identity moved.
    #[serde(default)]
    log_base: LogPosition,
}

impl Identity {
    /// What an engine holds, if anything.
    pub fn read(engine: &Engine) -> Result<Option<Self>, Report> {
        let read = engine
            .metadata(ShardId(0), IDENTITY_KEY)
            .map(|stored| msgpack::decode(&stored))
            .transpose();
        read.map_err(|error| {
            Report::new(
                SqlState::DATA_CORRUPTED,
                format!("the worker's identity cannot be read: {error}"),
            )
        })
    }

    /// The frame that stores it.
    pub fn frame(&self, id: Option<WorkerId>) -> Frame {
        let id = id.map(|id| metadata(ID_KEY, id.0.to_be_bytes().to_vec()));
        [metadata(
            IDENTITY_KEY,
            rmp_serde::to_vec_named(self).expect("plain data always serialises"),
        )]
        .into_iter()
        .chain(id)
        .collect()
    }
}

/// The id that an engine holds, if its worker has registered.
pub fn stored_id(engine: &Engine) -> Option<WorkerId> {
    engine
        .metadata(ShardId(0), ID_KEY)
        .and_then(|bytes| Some(WorkerId(u32::from_be_bytes(bytes.as_ref().try_into().ok()?))))
}

/// What a node says of itself beside its identity; see [`RegisterRequest`].
#[derive(Clone, Debug, Default)]
pub struct Description {
    pub address: String,
    pub sql_address: String,
    pub locality: Locality,
    pub shards: u32,
    pub catalog_role: CatalogRole,
    pub lost: Vec<WorkerId>,
    pub adopted: Vec<GroupId>,
}

/// The engines that make a directory's age.
#[derive(Clone, Debug)]
pub struct Keepers {
    /// The one with the identity.
    pub keeper: Arc<Engine>,
    /// The journal, if there is one and it is not the keeper.
    pub journal: Option<Arc<Engine>>,
}

impl Keepers {
    /// A position that only grows in the life of the directory.
    fn log_end(&self, identity: &Identity) -> LogPosition {
        LogPosition(
            identity.log_base.0
                + self.keeper.log_end().0
                + self.journal.as_ref().map_or(0, |journal| journal.log_end().0),
        )
    }
}

/// A registered worker.
#[derive(Debug)]
pub struct Registered {
    id: WorkerId,
    run: RunId,
    version: CatalogVersion,
    stored: parking_lot::Mutex<(Keepers, Identity)>,
    /// Held while the identity is written.
    writing: tokio::sync::Mutex<()>,
}

impl Registered {
    /// Registers as what the directory says. A new directory's node id is on disk first, so a
    /// registration that is interrupted can be repeated.
    pub async fn register(
        keepers: Keepers,
        catalog: &dyn CatalogApi,
        description: Description,
    ) -> Result<Arc<Self>, Report> {
        let keeper = &keepers.keeper;
        let known = match Identity::read(keeper)? {
            Some(identity) => identity,
            None => {
                let identity = Identity {
                    node: NodeId::random(),
                    cluster: None,
                    seen: None,
                    log_base: LogPosition(0),
                };
                append(keeper, identity.frame(None)).await?;
                identity
            }
        };
        let (
            Identity { node, cluster, seen, .. },
            Description { address, sql_address, locality, shards, catalog_role, lost, adopted },
        ) = (known, description);
        let (id, log_end, last_timestamp) =
            (stored_id(keeper), keepers.log_end(&known), keeper.last_timestamp());
        let request = RegisterRequest {
            protocol: Some(rpc::PROTOCOL),
            id,
            node,
            cluster,
            seen,
            log_end,
            address,
            sql_address,
            zone: locality.zone,
            region: locality.region,
            shards,
            catalog_role,
            lost,
            adopted,
            last_timestamp,
        };
        let answer = catalog.register(Box::new(request)).await?;
        let identity =
            Identity { cluster: Some(answer.cluster), seen: Some(answer.position), ..known };
        match append(keeper, identity.frame(Some(answer.id))).await {
            // A known worker serves reads from a full disk too.
            Err(error) if cluster.is_some() && error.sqlstate == SqlState::DISK_FULL => {
                tracing::warn!(%error, "the start was not logged")
            }
            appended => appended?,
        }
        let registered = Self {
            id: answer.id,
            run: answer.run,
            version: answer.position.version,
            stored: (keepers, identity).into(),
            writing: tokio::sync::Mutex::default(),
        };
        catalog.heartbeat(registered.heartbeat()).await?;
        Ok(Arc::new(registered))
    }

    /// The id that the catalog gave.
    pub fn id(&self) -> WorkerId {
        self.id
    }

    /// The version of the catalog that has the registration.
    pub fn version(&self) -> CatalogVersion {
        self.version
    }

    /// Moves the identity to the journal, unless it is there. Nothing else may write to the keeper
    /// meanwhile.
    pub async fn move_to_journal(&self) -> Result<(), Report> {
        let _writing = self.writing.lock().await;
        let (Keepers { keeper, journal }, identity) = self.stored.lock().clone();
        let Some(journal) = journal else { return Ok(()) };
        let identity = Identity { log_base: keeper.log_end(), ..identity };
        append(&journal, identity.frame(Some(self.id))).await?;
        *self.stored.lock() = (Keepers { keeper: journal, journal: None }, identity);
        Ok(())
    }

    /// Starts the heartbeats, and the notes of the catalog's position. If the catalog rejects the
    /// worker, the cache fails, and the node stops.
    pub fn start(
        self: &Arc<Self>,
        catalog: &Arc<dyn CatalogApi>,
        cache: &Arc<CatalogCache>,
        stop: &CancellationToken,
    ) -> [JoinHandle<()>; 2] {
        [
            common::tasks::spawn(
                "heartbeat",
                Arc::clone(self).beat(Arc::clone(catalog), Arc::clone(cache), stop.clone()),
            ),
            common::tasks::spawn(
                "catalog_position",
                Arc::clone(self).note_catalog(Arc::clone(cache), stop.clone()),
            ),
        ]
    }

    fn heartbeat(&self) -> Heartbeat {
        let (keepers, identity) = &*self.stored.lock();
        Heartbeat {
            worker: self.id,
            run: self.run,
            log_end: keepers.log_end(identity),
            protocol: rpc::PROTOCOL,
        }
    }

    /// Reports to the catalog that this worker is there and how far its log has come, until `stop`.
    async fn beat(
        self: Arc<Self>,
        catalog: Arc<dyn CatalogApi>,
        cache: Arc<CatalogCache>,
        stop: CancellationToken,
    ) {
        let (mut sent, mut due) = (self.heartbeat(), Instant::now() + HEARTBEAT);
        while stop.run_until_cancelled(before_beat(PROGRESS)).await.is_some() {
            if Instant::now() + PROGRESS / 2 >= due {
                due = Instant::now() + HEARTBEAT;
            } else if self.heartbeat() == sent {
                continue;
            }
            sent = self.heartbeat();
            match stop.run_until_cancelled(catalog.heartbeat(sent)).await {
                Some(Err(error)) if error.sqlstate == MISMATCH => return cache.fail(error),
                Some(Err(error)) => {
                    tracing::debug!(%error, "the catalog does not hear this worker")
                }
                Some(Ok(())) | None => {}
            }
        }
        if let Ok(Err(error)) =
            tokio::time::timeout(LAST_WAIT, catalog.heartbeat(self.heartbeat())).await
        {
            tracing::debug!(%error, "the catalog does not hear where this worker has stopped");
        }
    }

    /// Notes the catalog's position on disk from time to time, and at `stop`. It is apart from
    /// [`Self::beat`], since an append may have to wait.
    async fn note_catalog(self: Arc<Self>, cache: Arc<CatalogCache>, stop: CancellationToken) {
        while !stop.is_cancelled() {
            stop.run_until_cancelled(beat(HEARTBEAT)).await;
            if let Err(error) = self.note_seen(cache.position()).await {
                tracing::debug!(%error, "the catalog's position was not noted");
            }
        }
    }

    /// Notes a later catalog state on disk, so that a catalog from before it is refused after a
    /// restart too.
    async fn note_seen(&self, position: CatalogPosition) -> Result<(), Report> {
        let _writing = self.writing.lock().await;
        let (keepers, identity) = self.stored.lock().clone();
        if identity.seen.is_none_or(|seen| seen.version < position.version) {
            let identity = Identity { seen: Some(position), ..identity };
            append(&keepers.keeper, identity.frame(None)).await?;
            self.stored.lock().1 = identity;
        }
        Ok(())
    }
}

fn metadata(key: &'static [u8], value: Vec<u8>) -> (ShardId, Record) {
    (ShardId(0), Record::Metadata { key: Bytes::from_static(key), value: Some(value.into()) })
}

async fn append(engine: &Arc<Engine>, frame: Frame) -> Result<(), Report> {
    let engine = Arc::clone(engine);
    let appended = common::tasks::blocking(move || engine.append(&[frame])).await;
    appended
        .map_err(|error| WorkerError::Background(error.to_string()))?
        .map(drop)
        .map_err(|error| error.report())
}
