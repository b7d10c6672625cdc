//! Recovery from the loss of a majority, in a process that runs no Raft: one surviving replica
//! becomes the only member of its group.
//!
//! It applies every entry that it has, committed or not, since any of them may have been
//! acknowledged. Entries that only the lost replicas had are gone.

use std::sync::Arc;

use common::error::Report;
use futures::TryStreamExt;
use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader};
use rpc::host_api::Members;
use storage::{Engine, Frame};

use crate::log_store::LogStore;
use crate::machine::Machine;
use crate::raft::{Membership, Peer, blocking};
use crate::replica::members::members_of;
use crate::store::{Store, Stored};

/// The new term is this far ahead, so that it is above any that the lost replicas may have reached.
const TERMS_SKIPPED: u64 = 1 << 20;

/// A replica that is open without Raft.
#[derive(Debug)]
pub struct Survivor {
    machine: Arc<Machine>,
    log: LogStore,
    membership: Membership,
}

impl Survivor {
    /// Opens a replica, and changes nothing of its data.
    pub async fn open(
        store: &Arc<Store>,
        stored: Stored,
        memory_bytes: usize,
    ) -> Result<Self, Report> {
        let (machine, mut log) = (
            Machine::open(Arc::clone(store), stored, None, memory_bytes).await?,
            store.log(stored.key)?,
        );
        let mut membership = machine.membership();
        if let Some(applied) = machine.applied() {
            log.continue_from(applied)
                .await
                .map_err(|error| Report::internal(error.to_string()))?;
        }
        let mut entries =
            std::pin::pin!(log.stream(machine.applied().next_index()..log.last_id().next_index()));
        while let Some(entry) =
            entries.try_next().await.map_err(|error| Report::internal(error.to_string()))?
        {
            if let EntryPayload::Membership(members) = entry.payload {
                membership = Membership::new(Some(entry.log_id), members);
            }
        }
        Ok(Self { machine, log, membership })
    }

    /// The newest membership that it knows; empty if it has no data.
    pub fn members(&self) -> Members {
        members_of(&self.membership)
    }

    /// Applies the rest of its log. Returns its engine.
    pub async fn apply_all(&self) -> Result<Arc<Engine>, Report> {
        let mut entries = std::pin::pin!(
            self.log.stream(self.machine.applied().next_index()..self.log.last_id().next_index())
        );
        while let Some(entry) =
            entries.try_next().await.map_err(|error| Report::internal(error.to_string()))?
        {
            self.machine.apply(vec![entry]).await?;
        }
        self.machine.require_engine()
    }

    /// After [`Self::apply_all`]: appends a last frame, and makes this replica the only member.
    pub async fn take_over(&mut self, frame: Frame) -> Result<(), Report> {
        let vote =
            self.log.read_vote().await.map_err(|error| Report::internal(error.to_string()))?;
        let peer: Peer =
            self.membership.get_node(&self.machine.key().id.0).cloned().unwrap_or_default();
        let term = vote.map_or(0, |vote| vote.leader_id.term) + TERMS_SKIPPED;
        self.machine.seed(peer, term, self.log.last_id().next_index(), frame).await
    }

    /// Closes its engine.
    pub async fn close(self) -> Result<(), Report> {
        let Some(engine) = self.machine.engine.load_full() else { return Ok(()) };
        blocking(move || engine.shut_down()).await
    }
}
