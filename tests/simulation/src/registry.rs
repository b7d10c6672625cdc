//! The registry of the objects that serve at each address.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::service::CatalogService;
use common::ids::{GroupId, TransactionId};
use common::simulation::SimulatedNode;
use parking_lot::Mutex;
use rpc::coordinator_api::CoordinatorApi;
use rpc::worker_api::WorkerApi;

use crate::network::Address;

/// The last coordinator at an address; its life may have ended.
#[derive(Clone)]
pub(crate) struct Listener {
    pub(crate) name: String,
    pub(crate) address: Address,
    pub(crate) node: SimulatedNode,
    pub(crate) api: Arc<dyn CoordinatorApi>,
}

#[derive(Default)]
struct State {
    /// By the address that the catalog has of them.
    coordinators: BTreeMap<String, Listener>,
    /// The [`CatalogService`]. With its own type, the compiler would prove for each method of the
    /// clients that the whole catalog is `Sync`.
    catalog: Option<Arc<dyn Any + Send + Sync>>,
    workers: BTreeMap<Address, Arc<dyn WorkerApi>>,
    addresses: BTreeMap<GroupId, Address>,
    kept_alive: BTreeSet<(Address, TransactionId)>,
}

/// The registry.
#[derive(Default)]
pub(crate) struct Registry(Mutex<State>);

impl Registry {
    pub(crate) fn catalog(&self) -> Option<Arc<CatalogService>> {
        self.0.lock().catalog.clone()?.downcast().ok()
    }

    pub(crate) fn set_catalog(&self, catalog: Option<Arc<CatalogService>>) {
        self.0.lock().catalog = catalog.map(|catalog| catalog as _);
    }

    pub(crate) fn coordinator(&self, address: &str) -> Option<Listener> {
        self.0.lock().coordinators.get(address).cloned()
    }

    pub(crate) fn set_coordinator(&self, address: String, listener: Listener) {
        let replaced = self.0.lock().coordinators.insert(address, listener);
        // Its end is not to be met with the registry locked.
        drop(replaced);
    }

    pub(crate) fn worker(&self, address: Address) -> Option<Arc<dyn WorkerApi>> {
        self.0.lock().workers.get(&address).cloned()
    }

    pub(crate) fn set_worker(&self, address: Address, id: GroupId, worker: Arc<dyn WorkerApi>) {
        let mut state = self.0.lock();
        state.workers.insert(address, worker);
        state.addresses.insert(id, address);
    }

    pub(crate) fn remove_worker(&self, address: Address) {
        let removed = self.0.lock().workers.remove(&address);
        // Its end is not to be met with the registry locked.
        drop(removed);
    }

    /// The addresses of workers by their ids.
    pub(crate) fn address(&self, id: GroupId) -> Option<Address> {
        self.0.lock().addresses.get(&id).copied()
    }

    /// For an injected bug: this transaction's participant is kept alive.
    pub(crate) fn keep_alive_forever(&self, address: Address, transaction: TransactionId) {
        self.0.lock().kept_alive.insert((address, transaction));
    }

    pub(crate) fn kept_alive(&self) -> Vec<(Address, TransactionId)> {
        self.0.lock().kept_alive.iter().copied().collect()
    }
}
