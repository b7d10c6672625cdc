//! Receives and installs the [snapshots](crate::snapshots) that a leader sends.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use openraft::{Instant as _, Snapshot};
use rpc::error::RpcError;

use super::{Replica, stopped};
use crate::clock::Instant;
use crate::machine::Data;
use crate::network::Message;
use crate::raft::{SnapshotMeta, Vote, pack};
use crate::snapshots::{Incoming, pace};
use crate::store::Stored;

/// How long the files of an interrupted snapshot wait for the next attempt.
const IMPORT_KEPT: Duration = Duration::from_secs(10 * 60);

impl Replica {
    pub(super) async fn receive(self: Arc<Self>, message: Message) -> Result<Bytes, Report> {
        let mut incoming = Arc::clone(&self.incoming).lock_owned().await;
        *self.received.lock() = Some(Instant::now());
        match message {
            _ if self.stop.is_cancelled() => Err(RpcError::Stopping.into()),
            Message::HeldFiles => {
                Ok(pack(&Incoming::held(&self.machine.store, self.stored()).await?))
            }
            Message::Chunk { transfer, number, bytes } => {
                // The answer does not wait for the disk, so the next chunk travels while this one
                // is written. The transfer's next message waits for the lock, and gets any error.
                let known = incoming.take().filter(|_| number > 0).transpose()?;
                common::tasks::spawn("snapshot", async move {
                    let (began, store) = (tokio::time::Instant::now(), &self.machine.store);
                    let added = Incoming::add(known, store, self.stored(), transfer, number, bytes);
                    *incoming = Some(added.await.inspect_err(|error| {
                        tracing::warn!(replica = %self.key, %error, "a snapshot was not stored");
                    }));
                    pace(began).await;
                });
                Ok(pack(&()))
            }
            Message::Install { transfer, vote, meta } => {
                let received = Incoming::finish(incoming.take().transpose()?, transfer).await?;
                self.install(received, vote, meta).await
            }
            _ => Err(Report::internal("no part of a snapshot")),
        }
    }

    async fn install(
        &self,
        received: Stored,
        vote: Vote,
        meta: SnapshotMeta,
    ) -> Result<Bytes, Report> {
        let snapshot =
            Snapshot { meta, snapshot: Data::Received(received.generation.unwrap_or_default()) };
        self.follow(vote.leader_id)?;
        let answer = self.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        if let Some(unused) =
            received.path(self.machine.store.root()).filter(|_| self.stored() != received)
        {
            self.machine.store.discard(unused).await;
        }
        Ok(pack(&answer))
    }

    /// Removes what has come of a snapshot that nobody has gone on with.
    pub(super) fn drop_idle_import(&self) {
        let Ok(mut incoming) = Arc::clone(&self.incoming).try_lock_owned() else { return };
        let is_idle = |at: &mut Instant| at.elapsed() > IMPORT_KEPT;
        if self.stop.is_cancelled() || self.received.lock().take_if(is_idle).is_none() {
            return;
        }
        let store = Arc::clone(&self.machine.store);
        let path = self.stored().next().path(store.root()).unwrap_or_default();
        // The task keeps the next transfer out, also if this replica is closed meanwhile.
        common::tasks::spawn("snapshot", async move {
            *incoming = None;
            store.discard(path).await;
        });
    }
}
