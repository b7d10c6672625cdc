//! The simulated cluster, each node of which can die at any step and begin another life: a catalog,
//! some workers and some coordinators, or the [`nodes`](crate::nodes) of a replicated cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use catalog::client::CatalogCache;
use catalog::service::CatalogService;
use catalog::store::Store;
use clap::ValueEnum;
use common::clock::{Clock, SystemClock};
use common::error::Report;
use common::simulation::{SimulatedNode, in_node};
use coordinator::dispatcher::Dispatcher;
use parking_lot::Mutex;
use rpc::catalog_api::CatalogApi;
use rpc::worker_api::WorkerApi;
use storage::EngineOptions;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use txn::advisory_locks::keep_sessions;
use txn::coordinator::CoordinatorOptions;
use txn::keep_alive::keep_transactions_alive;
use txn::schema_changes::tend_schema_changes;
use txn::schema_lease::keep_schema_lease;
use txn::snapshots::report_oldest_snapshot;
use worker::{Environment, Worker};

use crate::catalog_client::{CatalogClient, CatalogFile};
use crate::clocks::SuspendableClock;
use crate::disk::{DiskOwner, SimulatedDisk};
use crate::injected_bugs::InjectedBug;
use crate::network::{Address, Link, Network, Restart};
use crate::nodes::{self, Nodes};
use crate::registry::{Listener, Registry};
use crate::worker_client::Directory;

/// How many workers and coordinators there are.
pub(crate) const WORKERS: u32 = 3;
const COORDINATORS: u32 = 2;
/// Small, so that logs and memtables are full often.
const SEGMENT_BYTES: u64 = 32 << 10;
const MEMTABLE_BYTES_MAX: usize = 12 << 10;
/// Table files have a few rows, so that every level of merges is reached.
const FILE_BYTES: usize = 1 << 10;
const CACHE_BYTES: usize = 1 << 20;
/// Before a node whose start failed tries again.
const START_PAUSE: Duration = Duration::from_millis(500);
/// After a failed sync, until the node is restarted.
const BROKEN_PAUSE_MS: u64 = 3_000;

/// What a seed begins with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Topology {
    /// A catalog, three workers and two coordinators, with one copy of everything.
    Unreplicated,
    /// Three nodes with three copies of everything.
    Replicated,
    /// Three nodes with one copy of everything, which are asked for more while things go wrong.
    Growing,
    /// Six nodes in three regions, with placed rows. Whole regions fail.
    Regions,
}

/// The cluster.
pub(crate) struct Cluster {
    pub(crate) topology: Topology,
    /// Whether the nodes' clocks are, and the cluster relies on that.
    pub(crate) is_synchronized: bool,
    pub(crate) nodes: Nodes,
    pub(crate) network: Arc<Network>,
    pub(crate) registry: Arc<Registry>,
    clock: Arc<dyn Clock>,
    /// Those of the separate coordinators.
    pub(crate) suspendable: Mutex<BTreeMap<Address, Arc<SuspendableClock>>>,
    pub(crate) catalog_files: [CatalogFile; 2],
    coordinators: Mutex<BTreeMap<Address, (SimulatedNode, Arc<Dispatcher>)>>,
}

/// A worker's disk notifies the network when its node dies.
struct Owner {
    network: Arc<Network>,
    address: Address,
}

impl DiskOwner for Owner {
    fn dies(&self) {
        self.network.kill(self.address);
    }

    fn is_broken(&self) {
        let (network, address, node) =
            (Arc::clone(&self.network), self.address, self.network.at(self.address));
        let pause = network.random.millis(BROKEN_PAUSE_MS);
        network.note_broken(address);
        network.trace.note("broken", [0; 3], || format!("{address:?}"));
        common::simulation::as_node(None, || {
            common::tasks::spawn("restart_broken", async move {
                tokio::time::sleep(pause).await;
                if network.at(address) == node {
                    network.kill(address);
                }
            })
        });
    }

    fn sync_lies(&self) -> bool {
        self.network.bug() == Some(InjectedBug::SyncLies)
    }
}

impl Cluster {
    /// Starts all nodes, without faults.
    pub(crate) async fn start(
        topology: Topology,
        network: Arc<Network>,
        restarts: mpsc::UnboundedReceiver<Restart>,
    ) -> Result<Arc<Self>, Report> {
        let cluster = Arc::new(Self {
            topology,
            is_synchronized: topology == Topology::Regions && network.random.permille(500),
            nodes: Nodes::default(),
            network,
            registry: Arc::default(),
            clock: Arc::new(SystemClock::new()),
            suspendable: Mutex::default(),
            catalog_files: Default::default(),
            coordinators: Mutex::default(),
        });
        common::tasks::spawn("restarts", Arc::clone(&cluster).restart(restarts));
        if topology != Topology::Unreplicated {
            return nodes::found(&cluster).await.map(|()| cluster);
        }
        for address in cluster.addresses() {
            if let Address::Worker(_) = address {
                cluster.add_disk(address);
            }
            cluster.begin(address).await?;
        }
        Ok(cluster)
    }

    /// Gives an address an empty disk.
    pub(crate) fn add_disk(&self, address: Address) {
        let owner = Owner { network: Arc::clone(&self.network), address };
        self.network
            .add_disk(address, SimulatedDisk::new(self.network.random.clone(), Arc::new(owner)));
    }

    /// All addresses.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        match self.topology {
            Topology::Unreplicated => [Address::Catalog]
                .into_iter()
                .chain((1..=WORKERS).map(Address::Worker))
                .chain(self.entrances())
                .collect(),
            Topology::Replicated | Topology::Growing | Topology::Regions => self.nodes.addresses(),
        }
    }

    /// The addresses that serve clients.
    pub(crate) fn entrances(&self) -> Vec<Address> {
        match self.topology {
            Topology::Unreplicated => (1..=COORDINATORS).map(Address::Coordinator).collect(),
            Topology::Replicated | Topology::Growing | Topology::Regions => self.nodes.addresses(),
        }
    }

    /// A coordinator that is there, and its life.
    pub(crate) fn coordinator(&self, address: Address) -> Option<(SimulatedNode, Arc<Dispatcher>)> {
        let found = self.coordinators.lock().get(&address).cloned();
        found.filter(|(node, _)| self.network.at(address) == Some(*node))
    }

    /// Whether all nodes are there.
    pub(crate) fn is_whole(&self) -> bool {
        self.addresses().into_iter().all(|address| self.network.is_serving(address))
            && self.entrances().into_iter().all(|address| self.coordinator(address).is_some())
    }

    async fn restart(self: Arc<Self>, mut restarts: mpsc::UnboundedReceiver<Restart>) {
        while let Some(Restart { address, after }) = restarts.recv().await {
            let cluster = Arc::clone(&self);
            common::tasks::spawn("restart", async move {
                tokio::time::sleep(after).await;
                if let Err(error) = cluster.begin(address).await {
                    cluster.network.trace.note("start failed", [0; 3], || {
                        format!("{address:?}: {error} {:?}", error.detail)
                    });
                    tokio::time::sleep(START_PAUSE).await;
                    cluster.network.kill(address);
                }
            });
        }
    }

    /// Begins a life, and waits until it serves; not so for a node of a replicated cluster, which
    /// may have to wait for others.
    pub(crate) async fn begin(self: &Arc<Self>, address: Address) -> Result<(), Report> {
        let node = self.network.begin_life(address);
        let (started, starting) = tokio::sync::oneshot::channel();
        let cluster = Arc::clone(self);
        Network::start(node, "start", async move {
            let begun = in_node(Some(node), async {
                match address {
                    Address::Catalog => cluster.begin_catalog(node),
                    Address::Worker(number) => Box::pin(cluster.begin_worker(number, node)).await,
                    Address::Coordinator(_) => cluster.begin_coordinator(address, node).await,
                    Address::Node(_) => nodes::begin(&cluster, address, node).await,
                }
            });
            let begun = begun.await;
            if begun.is_ok() {
                cluster.network.serve(node);
            }
            let _gone = started.send(begun);
        });
        // When it dies while it starts, its end has asked for another start.
        starting.await.unwrap_or(Ok(()))
    }

    fn begin_catalog(&self, node: SimulatedNode) -> Result<(), Report> {
        self.registry.set_catalog(None);
        let [entries, marks] = self.catalog_files.each_ref().map(CatalogFile::next_life);
        let (store, stored) = Store::open_backends(entries, marks)?;
        let service = CatalogService::over(Arc::new(store), stored, Arc::clone(&self.clock));
        common::tasks::spawn(
            "watch_workers",
            Arc::clone(&service).watch_workers(CancellationToken::new()),
        );
        let directory =
            self.directory_of(Link { from: Address::Catalog, caller: node, to: Address::Catalog });
        common::tasks::spawn(
            "rebalance",
            catalog::rebalance::run(Arc::clone(&service), directory, CancellationToken::new()),
        );
        self.registry.set_catalog(Some(service));
        Ok(())
    }

    fn catalog_of(&self, link: Link) -> Arc<dyn CatalogApi> {
        let link = Link { to: Address::Catalog, ..link };
        Arc::new(CatalogClient {
            network: Arc::clone(&self.network),
            registry: Arc::clone(&self.registry),
            link,
        })
    }

    fn directory_of(&self, from: Link) -> Arc<Directory> {
        Arc::new(Directory {
            network: Arc::clone(&self.network),
            registry: Arc::clone(&self.registry),
            from,
        })
    }

    /// The disk at an address, as a new life finds it.
    pub(crate) fn storage(&self, address: Address) -> Result<EngineOptions, Report> {
        let disk = self
            .network
            .disk(address)
            .ok_or_else(|| Report::internal("a worker without a disk"))?;
        Ok(EngineOptions {
            shards: 2,
            segment_bytes: SEGMENT_BYTES,
            memtable_bytes_max: MEMTABLE_BYTES_MAX,
            flush_threads: 1,
            apply_threads: 1,
            base_cache_bytes: CACHE_BYTES,
            column_cache_bytes: CACHE_BYTES,
            file_bytes: FILE_BYTES,
            disk: Arc::new(disk.after_crash()),
            ..EngineOptions::new(PathBuf::from("/data"))
        })
    }

    async fn begin_worker(&self, number: u32, node: SimulatedNode) -> Result<(), Report> {
        let address = Address::Worker(number);
        self.registry.remove_worker(address);
        let link = Link { from: address, caller: node, to: address };
        let catalog = self.catalog_of(link);
        let cache = CatalogCache::start(Arc::clone(&catalog), CancellationToken::new()).await?;
        let options = self.storage(address)?;
        let directory = self.directory_of(link);
        let opened = Worker::open(
            options,
            format!("worker-{number}"),
            Environment::new(catalog, cache, directory, Arc::clone(&self.clock)),
        );
        let worker = opened.await?;
        self.registry.set_worker(
            address,
            worker.group(),
            Arc::clone(&worker) as Arc<dyn WorkerApi>,
        );
        Ok(())
    }

    async fn begin_coordinator(&self, address: Address, node: SimulatedNode) -> Result<(), Report> {
        self.coordinators.lock().remove(&address);
        let link = Link { from: address, caller: node, to: address };
        let catalog = self.catalog_of(link);
        let cache = CatalogCache::start(Arc::clone(&catalog), CancellationToken::new()).await?;
        let directory = self.directory_of(link);
        let clock = Arc::new(SuspendableClock::new());
        self.suspendable.lock().insert(address, Arc::clone(&clock));
        self.serve_clients((address, node), Environment::new(catalog, cache, directory, clock))
            .map(drop)
    }

    /// Starts the coordinator of a life.
    pub(crate) fn serve_clients(
        &self,
        (address, node): (Address, SimulatedNode),
        environment: Environment,
    ) -> Result<Arc<Dispatcher>, Report> {
        let Environment { catalog, cache, directory, clock, .. } = environment;
        let options = CoordinatorOptions {
            name: format!("coordinator-{}", node.0),
            address: format!("{address:?}"),
            ..CoordinatorOptions::default()
        };
        let dispatcher = Dispatcher::new(options, catalog, cache, directory, clock)?;
        let coordinator = &dispatcher.coordinator;
        let (name, api) = (coordinator.options.name.clone(), Arc::clone(coordinator));
        self.registry
            .set_coordinator(format!("{address:?}"), Listener { name, address, node, api });
        let stop = CancellationToken::new();
        common::tasks::spawn("keep_sessions", keep_sessions(Arc::clone(coordinator), stop.clone()));
        common::tasks::spawn(
            "keep_alive",
            keep_transactions_alive(Arc::clone(coordinator), stop.clone()),
        );
        common::tasks::spawn(
            "schema_lease",
            keep_schema_lease(Arc::clone(coordinator), stop.clone()),
        );
        common::tasks::spawn(
            "schema_changes",
            tend_schema_changes(Arc::clone(coordinator), stop.clone()),
        );
        common::tasks::spawn(
            "oldest_snapshot",
            report_oldest_snapshot(Arc::clone(coordinator), stop),
        );
        self.coordinators.lock().insert(address, (node, Arc::clone(&dispatcher)));
        Ok(dispatcher)
    }
}
