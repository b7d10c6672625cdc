//! Replaces the damaged engine of a replica by a snapshot that it fetches from another copy.
//!
//! The replica keeps its id, its vote and its log, so Raft sees no more than a restart. Any copy
//! will do whose engine the log can continue, and no leader is needed. The damaged files are
//! removed only after the new ones are complete, durable and open.

use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::ReplicaId;
use rpc::host_api::Transport;
use rpc::identity::RunId;
use storage::{Engine, Export};
use tokio::time::Instant;

use crate::machine::position;
use crate::network::{Links, Message};
use crate::raft::{LogId, Peer, blocking};
use crate::snapshots::{Incoming, PROBE_WAIT, WRITE_WAIT, pace};
use crate::store::{Store, Stored};

/// Addresses whichever replica of the group a node has. The ids of the members are in the engine,
/// which may not open.
pub const ANY_REPLICA: ReplicaId = ReplicaId(0);

/// An engine that is ready to replace a damaged one.
#[derive(Debug)]
pub struct Fetched {
    damaged: Stored,
    engine: Option<Arc<Engine>>,
}

impl Fetched {
    /// Fetches it from the node at an address, for a replica that does not run.
    pub async fn for_closed(
        store: &Store,
        transport: Arc<dyn Transport>,
        damaged: Stored,
        source: String,
        memory_bytes: usize,
    ) -> Result<Self, Report> {
        let needed = store.log(damaged.key)?.purged();
        Self::fetch(store, transport, damaged, needed, source, memory_bytes).await
    }

    pub(crate) async fn fetch(
        store: &Store,
        transport: Arc<dyn Transport>,
        damaged: Stored,
        needed: Option<LogId>,
        source: String,
        memory_bytes: usize,
    ) -> Result<Self, Report> {
        let links = Links::new(damaged.key.group, transport);
        let source = Peer { address: source, ..Peer::default() };
        // A silent node must not hold up the attempt with the next one.
        links.send::<bool>(ANY_REPLICA.0, &source, &Message::MayLead, PROBE_WAIT).await?;
        let transfer = RunId::random().0 as u64;
        let receive = async {
            let (mut incoming, held) = (None, Incoming::held(store, damaged).await?);
            let ask = async |message| -> Result<Option<Bytes>, Report> {
                links.send(ANY_REPLICA.0, &source, &message, WRITE_WAIT).await
            };
            let fetch = |number| Message::Fetch { transfer, number, needed };
            // A node of an earlier release refuses to resume.
            let mut chunk = if !held.is_empty()
                && let Ok(first) = ask(Message::Resume { transfer, needed, held }).await
            {
                first
            } else {
                ask(fetch(0)).await?
            };
            for number in 0.. {
                let Some(bytes) = chunk else { break };
                let began = Instant::now();
                // A failed request must not leave a write running, so both are awaited.
                let add = Incoming::add(incoming, store, damaged, transfer, number, bytes);
                let (added, next) = futures::future::join(add, ask(fetch(number + 1))).await;
                (incoming, chunk) = (Some(added?), next?);
                pace(began).await;
            }
            Incoming::finish(incoming, transfer).await
        };
        let received = Box::pin(receive).await?;
        let opened = store.open_copy(received, memory_bytes).await;
        if let Some(unusable) = received.path(store.root()).filter(|_| opened.is_err()) {
            store.discard(unusable).await;
        }
        Ok(Self { damaged, engine: opened? })
    }

    /// Gives it to the replica, which is closed. Returns what the replica is to be opened with.
    pub async fn install(self, store: &Store) -> Result<(Stored, Option<Arc<Engine>>), Report> {
        let stored = self.damaged.next();
        store.put(stored).await?;
        if let Some(path) = self.damaged.path(store.root()) {
            store.discard(path).await;
        }
        tracing::warn!(replica = %stored.key, "a damaged copy was rebuilt from another one");
        Ok((stored, self.engine))
    }
}

/// A snapshot that another replica is fetching.
#[derive(Debug)]
pub(crate) struct Outgoing {
    transfer: u64,
    next: u64,
    export: Export,
    used: Instant,
}

impl Outgoing {
    pub(crate) async fn begin(
        engine: Arc<Engine>,
        transfer: u64,
        needed: Option<LogId>,
        held: &[u8],
    ) -> Result<Self, Report> {
        let mut export = blocking(move || Export::begin(&engine)).await?;
        export.omit(held);
        let last = position(|key| export.metadata(key))?.last_log_id;
        if last.is_none() || last < needed {
            return Err(Report::internal("this copy is older than the damaged one"));
        }
        Ok(Self { transfer, next: 0, export, used: Instant::now() })
    }

    pub(crate) fn expects(&self, transfer: u64, number: u64) -> bool {
        (self.transfer, self.next) == (transfer, number)
    }

    /// Whether its receiver seems to be gone.
    pub(crate) fn is_idle(&self) -> bool {
        self.used.elapsed() > WRITE_WAIT / 2
    }

    /// The next chunk and the rest; `None` after the last.
    pub(crate) async fn advance(self) -> Result<Option<(Bytes, Self)>, Report> {
        let Self { transfer, next, mut export, .. } = self;
        let read =
            blocking(move || export.next_chunk().map(|chunk| chunk.zip(Some(export)))).await?;
        let rest = |export| Self { transfer, next: next + 1, export, used: Instant::now() };
        Ok(read.map(|(chunk, export)| (chunk, rest(export))))
    }
}
