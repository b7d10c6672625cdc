//! Which worker of which cluster a directory is, and its registration at the catalog ([`rpc::identity`]).
//!
//! | key in group 0's metadata | value |
//! | --- | --- |
//! | `worker_id` | u32, big-endian; all that format 1 had |
//! | `identity` | [`Identity`], MessagePack with named fields |

use std::sync::Arc;

use bytes::Bytes;
use common::error::{Report, SqlError};
use common::ids::{GroupId, WorkerId};
use common::sqlstate::SqlState;
use rpc::catalog_api::{CatalogApi, Heartbeat, RegisterRequest};
use rpc::identity::{CatalogPosition, ClusterId, NodeId, RunId};
use serde::{Deserialize, Serialize};
use storage::{Engine, Frame, Record};

use crate::error::WorkerError;

const ID_KEY: &[u8] = b"worker_id";
const IDENTITY_KEY: &[u8] = b"identity";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Identity {
    node: NodeId,
    /// `None` until the first registration.
    cluster: Option<ClusterId>,
    /// The newest catalog state that was noted.
    seen: Option<CatalogPosition>,
}

impl Identity {
    fn frame(&self) -> Frame {
        vec![metadata(IDENTITY_KEY, rmp_serde::to_vec_named(self).expect("plain data always serialises"))]
    }
}

/// A registered worker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Registered {
    pub(crate) id: WorkerId,
    run: RunId,
    identity: Identity,
}

impl Registered {
    /// Registers as what the directory says. A new directory's node id is on disk first, so a registration that is cut short can be repeated.
    pub(crate) async fn register(engine: &Arc<Engine>, catalog: &dyn CatalogApi, address: String, groups: u32) -> Result<Self, Report> {
        let id = engine.metadata(GroupId(0), ID_KEY).and_then(|bytes| Some(WorkerId(u32::from_be_bytes(bytes.as_ref().try_into().ok()?))));
        let Identity { node, cluster, seen } = match engine.metadata(GroupId(0), IDENTITY_KEY) {
            Some(stored) => rmp_serde::from_slice(&stored)
                .map_err(|error| Report::new(SqlState::DATA_CORRUPTED, format!("the worker's identity cannot be read: {error}")))?,
            None => {
                let identity = Identity { node: NodeId::random(), cluster: None, seen: None };
                append(engine, identity.frame()).await?;
                identity
            }
        };
        let (log_end, last_timestamp) = (engine.log_end(), engine.last_timestamp());
        let answer = catalog.register(RegisterRequest { id, node, cluster, seen, log_end, address, groups, last_timestamp }).await?;
        let identity = Identity { node, cluster: Some(answer.cluster), seen: Some(answer.position) };
        let mut frame = identity.frame();
        frame.push(metadata(ID_KEY, answer.id.0.to_be_bytes().to_vec()));
        match append(engine, frame).await {
            // A known worker serves reads from a full disk too.
            Err(error) if cluster.is_some() && error.sqlstate == SqlState::DISK_FULL => tracing::warn!(%error, "the start was not logged"),
            appended => appended?,
        }
        let registered = Self { id: answer.id, run: answer.run, identity };
        catalog.heartbeat(registered.heartbeat(engine)).await?;
        Ok(registered)
    }

    /// Its sign of life.
    pub(crate) fn heartbeat(&self, engine: &Engine) -> Heartbeat {
        Heartbeat { worker: self.id, run: self.run, log_end: engine.log_end() }
    }

    /// Notes a later catalog state on disk, so that a catalog from before it is refused after a restart too.
    pub(crate) async fn note_seen(&mut self, engine: &Arc<Engine>, position: CatalogPosition) -> Result<(), Report> {
        if self.identity.seen.is_none_or(|seen| seen.version < position.version) {
            let identity = Identity { seen: Some(position), ..self.identity };
            append(engine, identity.frame()).await?;
            self.identity = identity;
        }
        Ok(())
    }
}

fn metadata(key: &'static [u8], value: Vec<u8>) -> (GroupId, Record) {
    (GroupId(0), Record::Metadata { key: Bytes::from_static(key), value: Some(value.into()) })
}

async fn append(engine: &Arc<Engine>, frame: Frame) -> Result<(), Report> {
    let engine = Arc::clone(engine);
    let appended = common::tasks::blocking(move || engine.append(&[frame])).await;
    appended.map_err(|error| WorkerError::Background(error.to_string()))?.map(drop).map_err(|error| error.report())
}
