//! The nodes of a replicated cluster. Each life opens a [`Host`], joins, and serves until it is
//! killed, is asked to leave, or fails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::cluster::{Host, HostOptions, View};
use catalog::state::CatalogState;
use catalog::store::Store;
use common::error::Report;
use common::ids::{GroupId, WorkerId};
use common::simulation::{SimulatedNode, as_node};
use parking_lot::Mutex;
use rpc::identity::Membership;
use rpc::route::Locality;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;
use txn::peers::send_heartbeats;
use worker::Environment;

use crate::catalog_client::CatalogFile;
use crate::clocks::FaultyClock;
use crate::cluster::{Cluster, Topology};
use crate::host_client::{SimulatedTransport, rpc_address};
use crate::injected_bugs::InjectedBug;
use crate::network::{Address, Link};
use crate::scenario;

/// The nodes that a cluster begins with, and the most that it gets.
const NODES_FIRST: u32 = 3;
const NODES_MAX: u32 = 5;
/// That of each node, in a cluster with regions.
const REGIONS: [&str; 6] = ["eu", "eu", "eu", "us", "us", "asia"];
/// Small, so that a replica that was away needs a snapshot, and the journal is trimmed.
const SEGMENT_BYTES: u64 = 4 << 10;
const MEMORY_BYTES: usize = 256 << 20;
/// The rates that leases count by: the slowest has a little more than four fifths of the fastest.
const RATES: [f64; 3] = [0.9, 1.0, 1.1];
const DIVERGING_RATES: [f64; 2] = [0.35, 1.1];

/// The state of a node that survives its restarts.
#[derive(Clone, Default)]
struct Directory {
    /// It has the files of the catalog's first copy.
    is_founder: bool,
    /// Once it has joined.
    id: Option<WorkerId>,
}

/// A life whose host is open.
#[derive(Clone)]
pub(crate) struct Life {
    pub(crate) node: SimulatedNode,
    pub(crate) host: Arc<Host>,
    pub(crate) clock: Arc<FaultyClock>,
    /// Once it has joined.
    pub(crate) view: Option<View>,
    /// Signals it to hand over and stop.
    pub(crate) leave: CancellationToken,
}

/// The nodes.
#[derive(Default)]
pub(crate) struct Nodes {
    directories: Mutex<BTreeMap<Address, Directory>>,
    /// The last life at each address; it may have ended.
    lives: Mutex<BTreeMap<Address, Life>>,
    /// The newest catalog state that was found at any node.
    newest: Mutex<Option<Arc<CatalogState>>>,
    violation: SetOnce<String>,
}

impl Nodes {
    pub(crate) fn addresses(&self) -> Vec<Address> {
        self.directories.lock().keys().copied().collect()
    }

    /// The worker that the directory at an address is, once it has joined.
    pub(crate) fn id(&self, address: Address) -> Option<WorkerId> {
        self.directories.lock().get(&address)?.id
    }

    /// The newest catalog state that any node has seen.
    pub(crate) fn state(&self) -> Result<Arc<CatalogState>, String> {
        let mut newest = self.newest.lock();
        let seen: Vec<_> = self
            .lives
            .lock()
            .values()
            .filter_map(|life| Some(life.view.as_ref()?.cache.current()))
            .collect();
        *newest = seen.into_iter().chain(newest.take()).max_by_key(|state| state.version());
        newest.clone().ok_or_else(|| "no node has seen the catalog".to_owned())
    }

    /// Ends the seed: this must never be.
    pub(crate) fn violate(&self, why: String) {
        _ = self.violation.set(why);
    }

    /// Waits for the first call of [`Self::violate`].
    pub(crate) async fn violated(&self) -> String {
        self.violation.wait().await.clone()
    }
}

/// The life at an address, if it goes on.
pub(crate) fn life(cluster: &Cluster, address: Address) -> Option<Life> {
    let last = cluster.nodes.lives.lock().get(&address).cloned();
    last.filter(|life| cluster.network.at(address) == Some(life.node))
}

/// The addresses that hold the lease of a group, each by its own clock.
pub(crate) fn lease_holders(cluster: &Cluster, group: GroupId) -> Vec<Address> {
    let holds = |address: &Address, life: &Life| {
        as_node(Some(life.node), || life.host.leads(group))
            && cluster.network.at(*address) == Some(life.node)
    };
    cluster
        .nodes
        .lives
        .lock()
        .iter()
        .filter(|(address, life)| holds(address, life))
        .map(|(address, _)| *address)
        .collect()
}

/// Starts the first nodes, one after another, with one copy of everything.
pub(crate) async fn found(cluster: &Arc<Cluster>) -> Result<(), Report> {
    let size =
        if cluster.topology == Topology::Regions { REGIONS.len() as u32 } else { NODES_FIRST };
    for _ in 0..size {
        add_up_to(cluster, size);
        scenario::whole(cluster).await.map_err(Report::internal)?;
    }
    Ok(())
}

/// Where the node at an address is.
pub(crate) fn locality(cluster: &Cluster, address: Address) -> Locality {
    match (cluster.topology, address) {
        (Topology::Regions, Address::Node(number)) => {
            Locality { region: REGIONS[number as usize - 1].to_owned(), zone: number.to_string() }
        }
        _ => Locality::default(),
    }
}

/// Starts one more node, unless there are enough.
pub(crate) fn add(cluster: &Arc<Cluster>) {
    add_up_to(cluster, NODES_MAX);
}

/// Starts one more node if there are fewer than `size`, and returns whether it has.
pub(crate) fn add_up_to(cluster: &Arc<Cluster>, size: u32) -> bool {
    let addresses = cluster.nodes.addresses();
    let Some(address) = (1..=size).map(Address::Node).find(|address| !addresses.contains(address))
    else {
        return false;
    };
    cluster
        .nodes
        .directories
        .lock()
        .insert(address, Directory { is_founder: addresses.is_empty(), id: None });
    cluster.add_disk(address);
    cluster.network.begin_life(address);
    cluster.network.kill_for(address, Duration::ZERO);
    true
}

/// Kills a node, and replaces its disk by an empty one.
pub(crate) fn wipe(cluster: &Cluster, address: Address) {
    cluster.network.trace.note("wiped", [0; 3], || format!("{address:?}"));
    cluster.network.kill(address);
    cluster.add_disk(address);
    cluster.nodes.directories.lock().insert(address, Directory::default());
}

/// Gives the clock of each node that runs a new rate.
pub(crate) fn drift(cluster: &Cluster) {
    cluster
        .nodes
        .addresses()
        .into_iter()
        .filter_map(|address| cluster.network.at(address))
        .for_each(|node| choose_rate(cluster, node));
}

fn choose_rate(cluster: &Cluster, node: SimulatedNode) {
    let network = &cluster.network;
    let rates: &[f64] =
        if network.bug() == Some(InjectedBug::ClocksDiverge) { &DIVERGING_RATES } else { &RATES };
    network.set_rate(node, *network.random.pick(rates));
}

/// Opens the host of a life, and lets it join.
pub(crate) async fn begin(
    cluster: &Arc<Cluster>,
    address: Address,
    node: SimulatedNode,
) -> Result<(), Report> {
    choose_rate(cluster, node);
    let directory = cluster.nodes.directories.lock().get(&address).cloned().unwrap_or_default();
    let options = HostOptions {
        storage: storage::EngineOptions {
            segment_bytes: SEGMENT_BYTES,
            ..cluster.storage(address)?
        },
        memory_bytes: MEMORY_BYTES,
        address: rpc_address(address),
        sql_address: String::new(),
        locality: locality(cluster, address),
        join: (1..=NODES_FIRST).map(|number| rpc_address(Address::Node(number))).collect(),
        runs_catalog: true,
        is_complete: directory.id.is_some(),
        replicas: 1,
        adopt: Vec::new(),
    };
    let own_catalog = || {
        let files = directory
            .is_founder
            .then(|| cluster.catalog_files.each_ref().map(CatalogFile::next_life));
        files
            .map(|[entries, marks]| Store::open_backends(entries, marks).map_err(Report::from))
            .transpose()
    };
    let transport = Arc::new(SimulatedTransport {
        cluster: Arc::clone(cluster) as _,
        from: Link { from: address, caller: node, to: address },
    });
    let clock = Arc::new(FaultyClock::new(&cluster.network.random, cluster.is_synchronized));
    let opened = Box::pin(Host::open(
        options,
        transport,
        Membership::default(),
        Arc::clone(&clock) as _,
        own_catalog,
    ))
    .await;
    let host = opened.inspect_err(|error| note_failure(cluster, address, node, error))?;
    let life = Life { node, host, clock, view: None, leave: CancellationToken::new() };
    let before = cluster.nodes.lives.lock().insert(address, life.clone());
    drop(before);
    common::tasks::spawn("node", live(Arc::clone(cluster), address, life));
    Ok(())
}

/// A host whose storage fails without a fault of the disk has a bug.
fn note_failure(cluster: &Cluster, address: Address, node: SimulatedNode, error: &Report) {
    if cluster.network.is_sound(node) {
        cluster.nodes.violate(format!("{address:?} has failed: {error} {:?}", error.detail));
    }
}

async fn live(cluster: Arc<Cluster>, address: Address, life: Life) {
    let ended = tokio::select! {
        biased;
        error = life.host.failed() => {
            note_failure(&cluster, address, life.node, &error);
            Err(error)
        }
        ended = Box::pin(serve(&cluster, address, &life)) => ended,
    };
    if cluster.network.is_dead(life.node) {
        return;
    }
    cluster.network.trace.note("stops", [0; 3], || format!("{address:?}: {ended:?}"));
    let has_left = |id| {
        cluster.nodes.state().is_ok_and(|state| {
            state.worker(id).is_some() && state.hosts().all(|host| host.id != id)
        })
    };
    if cluster.nodes.id(address).is_some_and(has_left) {
        wipe(&cluster, address)
    } else {
        cluster.network.kill(address)
    }
}

/// Ends as the process would.
async fn serve(cluster: &Arc<Cluster>, address: Address, life: &Life) -> Result<(), Report> {
    let view = Box::pin(life.host.join()).await?;
    if cluster.network.is_dead(life.node) {
        return Ok(());
    }
    cluster.nodes.directories.lock().entry(address).or_default().id = life.host.id();
    cluster.nodes.lives.lock().insert(address, Life { view: Some(view.clone()), ..life.clone() });
    let (cache, directory) = (Arc::clone(&view.cache), Arc::clone(&view.directory));
    let dispatcher = cluster.serve_clients(
        (address, life.node),
        Environment::new(view.catalog(), cache, directory, Arc::clone(&life.clock) as _),
    )?;
    common::tasks::spawn(
        "alive",
        send_heartbeats(Arc::clone(&dispatcher.coordinator), life.leave.clone()),
    );
    if let Some(error) = life.leave.run_until_cancelled(view.cache.failed()).await {
        return Err(error);
    }
    life.host.leave().await;
    life.host.shut_down().await;
    Ok(())
}
