//! The coordinators that may have holders of advisory locks.
//!
//! The catalog forgets a coordinator that it does not hear, although the keeper may still hear it
//! and renew its locks. So the keeper stores each coordinator in its group before it serves it, and
//! the next keeper collects the locks of those too.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use common::ids::ShardId;
use common::msgpack;
use parking_lot::Mutex;
use storage::{Engine, Frame, Record};

use crate::error::{Result, WorkerError};
use crate::locks::advisory_holders::SILENCE_MAX;

/// Of the stored addresses by name.
const KEY: &[u8] = b"advisory_clients";

#[derive(Debug)]
struct Client {
    address: String,
    heard: Duration,
}

/// The coordinators that are stored.
#[derive(Debug)]
pub(crate) struct AdvisoryClients {
    by_name: Mutex<BTreeMap<String, Client>>,
    /// Held while the list is changed and stored.
    pub(super) storing: tokio::sync::Mutex<()>,
}

impl AdvisoryClients {
    /// Those of the earlier keepers, which count as heard `now`.
    pub(crate) fn load(engine: &Engine, now: Duration) -> Result<Self> {
        let stored: BTreeMap<String, String> = match engine.metadata(ShardId(0), KEY) {
            Some(stored) => msgpack::decode(&stored).map_err(|error| {
                WorkerError::Background(format!(
                    "the clients of advisory locks cannot be read: {error}"
                ))
            })?,
            None => BTreeMap::new(),
        };
        let clients =
            stored.into_iter().map(|(name, address)| (name, Client { address, heard: now }));
        Ok(Self { by_name: Mutex::new(clients.collect()), storing: tokio::sync::Mutex::default() })
    }

    /// What stores these addresses.
    pub(super) fn frame(addresses: &BTreeMap<String, String>) -> Result<Frame> {
        let value = rmp_serde::to_vec_named(addresses)
            .map_err(|error| WorkerError::Background(error.to_string()))?;
        let record = Record::Metadata { key: Bytes::from_static(KEY), value: Some(value.into()) };
        Ok(vec![(ShardId(0), record)])
    }

    /// Adds one that has been stored.
    pub(super) fn add(&self, name: String, address: String, now: Duration) {
        self.by_name.lock().insert(name, Client { address, heard: now });
    }

    /// Removes those whose leases have run out, unless they are to stay. Returns their number.
    pub(super) fn remove_silent(&self, now: Duration, stays: impl Fn(&str) -> bool) -> usize {
        let mut clients = self.by_name.lock();
        let before = clients.len();
        clients.retain(|name, it| now.saturating_sub(it.heard) <= SILENCE_MAX || stays(name));
        before - clients.len()
    }

    pub(super) fn addresses(&self) -> BTreeMap<String, String> {
        self.by_name.lock().iter().map(|(name, it)| (name.clone(), it.address.clone())).collect()
    }

    /// Notes a sign of life. Returns whether the coordinator is stored with that address.
    pub(super) fn hear(&self, name: &str, address: &str, now: Duration) -> bool {
        let mut clients = self.by_name.lock();
        let known = clients.get_mut(name).filter(|client| client.address == address);
        known.map(|client| client.heard = now).is_some()
    }
}
