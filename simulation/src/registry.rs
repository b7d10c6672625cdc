//! Which objects serve at which places.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::service::CatalogService;
use common::ids::{GroupId, TransactionId};
use parking_lot::Mutex;
use rpc::worker_api::WorkerApi;

use crate::network::Place;

#[derive(Default)]
struct State {
    catalog: Option<Arc<CatalogService>>,
    workers: BTreeMap<Place, Arc<dyn WorkerApi>>,
    places: BTreeMap<GroupId, Place>,
    kept_alive: BTreeSet<(Place, TransactionId)>,
}

/// The registry.
#[derive(Default)]
pub(crate) struct Registry(Mutex<State>);

impl Registry {
    pub(crate) fn catalog(&self) -> Option<Arc<CatalogService>> {
        self.0.lock().catalog.clone()
    }

    pub(crate) fn set_catalog(&self, catalog: Option<Arc<CatalogService>>) {
        self.0.lock().catalog = catalog;
    }

    pub(crate) fn worker(&self, place: Place) -> Option<Arc<dyn WorkerApi>> {
        self.0.lock().workers.get(&place).cloned()
    }

    pub(crate) fn set_worker(&self, place: Place, id: GroupId, worker: Arc<dyn WorkerApi>) {
        let mut state = self.0.lock();
        state.workers.insert(place, worker);
        state.places.insert(id, place);
    }

    pub(crate) fn remove_worker(&self, place: Place) {
        let removed = self.0.lock().workers.remove(&place);
        // Its end is not to be met with the registry locked.
        drop(removed);
    }

    /// The places of workers by their ids.
    pub(crate) fn place(&self, id: GroupId) -> Option<Place> {
        self.0.lock().places.get(&id).copied()
    }

    /// A planted fault: somebody keeps this transaction's participant alive.
    pub(crate) fn keep_alive_forever(&self, place: Place, transaction: TransactionId) {
        self.0.lock().kept_alive.insert((place, transaction));
    }

    pub(crate) fn kept_alive(&self) -> Vec<(Place, TransactionId)> {
        self.0.lock().kept_alive.iter().copied().collect()
    }
}
