//! Damage of a running replica: [`crate::scrub`] finds it, and [`crate::rebuild`] repairs it.

use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use openraft::Instant as _;

use super::Replica;
use crate::clock::Instant;
use crate::raft::LogId;
use crate::rebuild::{Fetched, Outgoing};

impl Replica {
    /// The first damage that its engine has met.
    pub fn damage(&self) -> Option<String> {
        self.engine()?.damage().map(str::to_owned)
    }

    /// Fetches another engine from the node at an address, and goes on working meanwhile. After a
    /// success it has stopped, and must be closed.
    pub async fn fetch_replacement(
        &self,
        source: String,
        memory_bytes: usize,
    ) -> Result<Fetched, Report> {
        let mut incoming = self.incoming.lock().await;
        *incoming = None;
        let (store, transport) = (&self.machine.store, Arc::clone(&self.links.transport));
        // No later entry is purged while `incoming` is held.
        let needed = self.machine.durable();
        let fetched =
            Fetched::fetch(store, transport, self.stored(), needed, source, memory_bytes).await;
        *self.received.lock() = Some(Instant::now());
        let fetched = fetched?;
        self.stop.cancel();
        Ok(fetched)
    }

    /// One replica at a time may fetch a snapshot.
    pub(super) async fn answer_fetch(
        &self,
        transfer: u64,
        number: u64,
        needed: Option<LogId>,
        held: &[u8],
    ) -> Result<Option<Bytes>, Report> {
        let mut outgoing = self.outgoing.lock().await;
        let current = match outgoing.take_if(|known| known.expects(transfer, number)) {
            Some(known) => known,
            None if number == 0 && outgoing.is_none() => {
                Outgoing::begin(self.machine.require_engine()?, transfer, needed, held).await?
            }
            None => return Err(Report::internal("this copy is busy with another snapshot")),
        };
        let (chunk, rest) = current.advance().await?.unzip();
        *outgoing = rest;
        Ok(chunk)
    }

    /// Frees the pages that an abandoned snapshot holds.
    pub(super) fn drop_idle_export(&self) {
        if let Ok(mut outgoing) = self.outgoing.try_lock() {
            drop(outgoing.take_if(|outgoing| outgoing.is_idle()));
        }
    }
}
