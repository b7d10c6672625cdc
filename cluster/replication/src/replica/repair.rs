//! Damage of a running replica: scrubbing finds it, and [`crate::rebuild`] repairs it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;

use super::Replica;
use crate::raft::{LogId, blocking};
use crate::rebuild::{Fetched, Outgoing};

/// Before the first scrub after the start, and between scrubs.
const SCRUB_DELAY: Duration = Duration::from_secs(2);
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// A scrub reads so many bytes, and then pauses for so long: 8 MiB a second.
const SCRUB_BYTES: usize = 512 << 10;
const SCRUB_PAUSE: Duration = Duration::from_micros(62_500);
/// A restart repeats at most so many steps of a scrub: 256 MiB.
const SCRUB_STEPS_PER_SAVE: u64 = 512;

impl Replica {
    /// The first damage that its engine has met.
    pub fn damage(&self) -> Option<String> {
        self.engine()?.damage().map(str::to_owned)
    }

    /// Reads all rows now and then. A follower reads few of its pages otherwise, and its damage
    /// would come to light only when it is needed.
    pub(super) async fn scrub(&self) {
        tokio::time::sleep(SCRUB_DELAY).await;
        loop {
            let mut position = None;
            for step in 1_u64.. {
                let _turn = self.machine.store.scrubbing.lock().await;
                let Some(engine) = self.engine() else { break };
                let scrub = move || {
                    let from = position.unwrap_or_else(|| engine.saved_scrub());
                    let next = engine.scrub(from, SCRUB_BYTES)?;
                    if next.is_none() || step.is_multiple_of(SCRUB_STEPS_PER_SAVE) {
                        engine.save_scrub(next);
                    }
                    Ok::<_, storage::StorageError>(next)
                };
                // The engine remembers the damage that ends a scrub.
                position = blocking(scrub).await.ok().flatten();
                tokio::time::sleep(SCRUB_PAUSE).await;
                if position.is_none() {
                    break;
                }
            }
            tokio::time::sleep(SCRUB_INTERVAL).await;
        }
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
            Fetched::fetch(store, transport, self.stored(), needed, source, memory_bytes).await?;
        self.stop.cancel();
        Ok(fetched)
    }

    /// One replica at a time may fetch a snapshot.
    pub(super) async fn answer_fetch(
        &self,
        transfer: u64,
        number: u64,
        needed: Option<LogId>,
    ) -> Result<Option<Bytes>, Report> {
        let mut outgoing = self.outgoing.lock().await;
        let current = match outgoing.take_if(|known| known.expects(transfer, number)) {
            Some(known) => known,
            None if number == 0 && outgoing.is_none() => {
                Outgoing::begin(self.machine.require_engine()?, transfer, needed).await?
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
