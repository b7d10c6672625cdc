//! From a worker's id to something that can be called.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use common::ids::WorkerId;
use parking_lot::Mutex;

use crate::error::RpcError;
use crate::grpc::{CoordinatorClient, Membership, WorkerClient};
use crate::worker_api::{Answer, WorkerApi};

/// Finds workers. An unknown or unreachable one is an error of class 08.
pub trait WorkerDirectory: Send + Sync {
    /// The worker with that id.
    fn worker(&self, id: WorkerId) -> Answer<Arc<dyn WorkerApi>>;
    /// Whether the worker runs in this process, so that plans and batches pass without a copy.
    fn is_local(&self, id: WorkerId) -> bool;
    /// A directory of the coordinators of the same cluster.
    fn coordinators(&self) -> CoordinatorDirectory {
        CoordinatorDirectory::default()
    }
}

#[derive(Clone)]
enum Entry {
    Local(Arc<dyn WorkerApi>),
    Remote(Arc<WorkerClient>),
}

/// A directory that is kept up to date from outside: the workers of this process, and those that the catalog tells of. Reads take no lock.
#[derive(Default)]
pub struct DynamicDirectory {
    entries: ArcSwap<HashMap<WorkerId, Entry>>,
    membership: Membership,
}

impl DynamicDirectory {
    /// A directory of nothing.
    pub fn new(membership: Membership) -> Self {
        Self { entries: ArcSwap::default(), membership }
    }

    /// From now on the worker is this object, whatever the catalog says of its address.
    pub fn set_local(&self, id: WorkerId, worker: Arc<dyn WorkerApi>) {
        self.entries.rcu(|entries| {
            let mut entries = HashMap::clone(entries);
            entries.insert(id, Entry::Local(Arc::clone(&worker)));
            entries
        });
    }

    /// These are the workers now, with their addresses. Who is at the same address keeps the connection; an address that cannot be one is
    /// left out, as is the empty one of a worker inside another process.
    pub fn update(&self, workers: &[(WorkerId, String)]) {
        self.entries.rcu(|old| {
            let local = old.iter().filter(|(_, entry)| matches!(entry, Entry::Local(_)));
            let mut entries: HashMap<WorkerId, Entry> = local.map(|(id, entry)| (*id, entry.clone())).collect();
            for (id, address) in workers {
                if entries.contains_key(id) || address.is_empty() {
                    continue;
                }
                let client = match old.get(id) {
                    Some(Entry::Remote(client)) if client.address() == address => Ok(Arc::clone(client)),
                    _ => WorkerClient::new(*id, address, &self.membership).map(Arc::new),
                };
                match client {
                    Ok(client) => _ = entries.insert(*id, Entry::Remote(client)),
                    Err(error) => tracing::warn!(%error, "a worker cannot be called"),
                }
            }
            entries
        });
    }
}

/// Connections to coordinators, by name.
#[derive(Debug, Default)]
pub struct CoordinatorDirectory {
    clients: Mutex<HashMap<String, Arc<CoordinatorClient>>>,
    membership: Membership,
}

impl CoordinatorDirectory {
    /// Those of these (names with addresses) that can be called; connections to others are forgotten. One without an address is inside another process.
    pub fn clients<'a>(&self, known: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<Arc<CoordinatorClient>> {
        let mut clients = self.clients.lock();
        let old = std::mem::take(&mut *clients);
        for (name, address) in known.filter(|(_, address)| !address.is_empty()) {
            let client = match old.get(name).filter(|client| client.address() == address) {
                Some(client) => Ok(Arc::clone(client)),
                None => CoordinatorClient::new(name, address, &self.membership).map(Arc::new),
            };
            match client {
                Ok(client) => _ = clients.insert(name.to_owned(), client),
                Err(error) => tracing::warn!(%error, "a coordinator cannot be called"),
            }
        }
        clients.values().cloned().collect()
    }
}

impl WorkerDirectory for DynamicDirectory {
    fn worker(&self, id: WorkerId) -> Answer<Arc<dyn WorkerApi>> {
        match self.entries.load().get(&id) {
            Some(Entry::Local(worker)) => Ok(Arc::clone(worker)),
            Some(Entry::Remote(client)) => Ok(Arc::clone(client) as Arc<dyn WorkerApi>),
            None => Err(RpcError::UnknownWorker(id).into()),
        }
    }

    fn is_local(&self, id: WorkerId) -> bool {
        matches!(self.entries.load().get(&id), Some(Entry::Local(_)))
    }

    fn coordinators(&self) -> CoordinatorDirectory {
        CoordinatorDirectory { clients: Mutex::default(), membership: self.membership.clone() }
    }
}

impl fmt::Debug for DynamicDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |entry: &Entry| match entry {
            Entry::Local(_) => "local".to_owned(),
            Entry::Remote(client) => client.address().to_owned(),
        };
        f.debug_map().entries(self.entries.load().iter().map(|(id, entry)| (id.0, names(entry)))).finish()
    }
}
