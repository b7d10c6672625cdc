//! The nemesis of a replicated cluster: on top of the random faults, it causes one failure after
//! another, and meanwhile changes the membership.
//!
//! Any number of nodes may be away at once, but a disk is wiped only while every group can lose a
//! copy.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::{ClusterSettings, TimestampSource};
use catalog::state::CatalogState;
use catalog::state::changes::{self, Change};
use common::ids::{GroupId, WorkerId};
use rpc::catalog_api::CatalogApi;
use rpc::worker_api::Answer;
use tokio::sync::oneshot;

use super::copies;
use crate::cluster::{Cluster, Topology};
use crate::network::Network;
use crate::nodes;
use crate::random::FaultProfile;

/// Between failures, and between changes, at most.
const FAILURE_PAUSE_MS_MAX: u64 = 1_200;
const CHANGE_PAUSE_MS_MAX: u64 = 2_500;
/// How long a cut or a pause lasts, at most.
const FAILURE_MS_MAX: u64 = 2_500;
/// By then a follower that does not hear its leader campaigns.
const CAMPAIGN: Duration = Duration::from_millis(700);

/// Makes nodes and links fail, for ever.
pub(super) async fn failures(cluster: &Arc<Cluster>) {
    let (network, random) = (&cluster.network, &cluster.network.random);
    loop {
        tokio::time::sleep(random.millis(FAILURE_PAUSE_MS_MAX)).await;
        let mut others = cluster.addresses();
        let leader =
            nodes::lease_holders(cluster, GroupId::CATALOG).pop().filter(|_| random.permille(300));
        let victim = leader.unwrap_or_else(|| *random.pick(&others));
        others.retain(|address| *address != victim);
        match random.below(10) {
            0 => network.kill(victim),
            1 => cluster
                .addresses()
                .into_iter()
                .filter(|_| random.permille(700))
                .for_each(|address| network.kill_for(address, random.millis(200))),
            2 => nodes::life(cluster, victim).into_iter().for_each(|life| life.leave.cancel()),
            3 => network.pause(victim),
            4 | 5 => others.iter().for_each(|other| network.cut(victim, *other, true)),
            6 => others.iter().for_each(|other| network.cut_one_way(*other, victim, true)),
            7 => others
                .iter()
                .filter(|_| random.permille(700))
                .for_each(|other| network.cut_one_way(victim, *other, true)),
            8 => network.cut(victim, *random.pick(&others), true),
            _ => restart_a_promiser(cluster).await,
        }
        tokio::time::sleep(random.millis(FAILURE_MS_MAX)).await;
        network.heal();
    }
}

/// In some seeds, makes snapshots and all commits use the nodes' clocks; in some, sets their times
/// of day, for ever.
pub(super) async fn set_clocks(cluster: &Cluster) {
    let random = &cluster.network.random;
    if let Some(state) = cluster.nodes.state().ok().filter(|_| random.permille(500)) {
        let local =
            ClusterSettings { timestamps: TimestampSource::Local, ..state.cluster_settings() };
        _ = configure(cluster, &state, local).await;
    }
    if random.permille(500) {
        return;
    }
    loop {
        tokio::time::sleep(random.millis(FAILURE_PAUSE_MS_MAX)).await;
        if let Some(life) = nodes::life(cluster, *random.pick(&cluster.addresses())) {
            life.clock.set(random);
        }
    }
}

/// The lease of the catalog's leader rests on one follower alone, which restarts at once and then
/// hears only the others, who campaign.
async fn restart_a_promiser(cluster: &Cluster) {
    let (network, mut others) = (&cluster.network, cluster.addresses());
    let Some(leader) = nodes::lease_holders(cluster, GroupId::CATALOG).pop() else { return };
    others.retain(|address| *address != leader);
    let promiser = *network.random.pick(&others);
    others
        .iter()
        .filter(|other| **other != promiser)
        .for_each(|other| network.cut(leader, *other, true));
    tokio::time::sleep(CAMPAIGN + network.random.millis(100)).await;
    network.kill_for(promiser, Duration::ZERO);
    network.cut(leader, promiser, true);
}

/// Adds, removes and wipes nodes, and changes the number of copies, in some seeds; for ever.
pub(super) async fn changes(cluster: &Arc<Cluster>, fault_profile: FaultProfile) {
    let random = &cluster.network.random;
    while cluster.topology == Topology::Growing
        && set_replicas(cluster, ClusterSettings::REPLICAS).await.is_err()
    {
        tokio::time::sleep(random.millis(FAILURE_PAUSE_MS_MAX)).await;
    }
    if fault_profile == FaultProfile::Damage {
        return damage(cluster).await;
    }
    if fault_profile.is_of_failovers() || random.permille(400) {
        return;
    }
    // A request whose answer was lost may take effect at any later time.
    let (mut may_shrink, mut leaving) = (false, Vec::new());
    loop {
        tokio::time::sleep(random.millis(CHANGE_PAUSE_MS_MAX)).await;
        let address = *random.pick(&cluster.addresses());
        let is_ready = |id: &WorkerId| {
            cluster.nodes.state().is_ok_and(|state| can_lose(&state, *id, &leaving))
        };
        match (random.below(8), cluster.nodes.id(address).filter(is_ready)) {
            (0 | 1, Some(id)) if !may_shrink => {
                leaving.push(id);
                nodes::wipe(cluster, address);
            }
            (2 | 3, Some(id)) => {
                leaving.push(id);
                cluster
                    .network
                    .trace
                    .note("removes", [u64::from(id.0), 0, 0], || format!("worker {id}"));
                _ = ask(cluster, move |catalog| async move { catalog.remove_worker(id).await })
                    .await;
            }
            (4 | 5, _) => {
                // The one copy that is kept must not be one that is lost already.
                let is_whole = cluster
                    .nodes
                    .state()
                    .is_ok_and(|state| state.hosts().all(|host| !leaving.contains(&host.id)));
                let replicas = *random.pick(&[if is_whole { 1 } else { 3 }, 3, 5]);
                may_shrink |= replicas == 1;
                _ = set_replicas(cluster, replicas).await;
            }
            _ => nodes::add(cluster),
        }
    }
}

/// Damages the bases and checkpoints of one node's copies, and restarts it; for ever.
async fn damage(cluster: &Cluster) {
    let (network, random) = (&cluster.network, &cluster.network.random);
    let victim = *random.pick(&cluster.addresses());
    loop {
        tokio::time::sleep(random.millis(CHANGE_PAUSE_MS_MAX)).await;
        let is_safe = cluster.nodes.state().is_ok_and(|state| {
            cluster.nodes.id(victim).is_some_and(|id| can_lose(&state, id, &[]))
        });
        let Some(disk) = network.disk(victim).filter(|_| is_safe) else { continue };
        network.trace.note("damaged", [0; 3], || format!("{victim:?}"));
        disk.damage(|path| {
            path.iter().all(|part| part != "journal")
                && (path.ends_with("CHECKPOINT") || path.iter().any(|part| part == "base"))
        });
        network.kill(victim);
    }
}

/// Whether the workers that were to leave have left, and all groups have three voters or more.
fn can_lose(state: &CatalogState, id: WorkerId, leaving: &[WorkerId]) -> bool {
    state.worker(id).is_some()
        && state.hosts().all(|host| !leaving.contains(&host.id))
        && state.all_groups().all(|group| copies::is_settled(group) && group.wanted.len() >= 3)
}

/// Sets the number of copies. It succeeds once some node has seen the setting.
pub(super) async fn set_replicas(cluster: &Arc<Cluster>, replicas: u32) -> Result<(), String> {
    let state = cluster.nodes.state()?;
    if state.cluster_settings().replicas == replicas {
        return Ok(());
    }
    cluster.network.trace.note("replicas", [u64::from(replicas), 0, 0], || replicas.to_string());
    configure(cluster, &state, ClusterSettings { replicas, ..state.cluster_settings() }).await?;
    Err(format!("no node has seen the setting of {replicas} copies"))
}

async fn configure(
    cluster: &Cluster,
    state: &CatalogState,
    settings: ClusterSettings,
) -> Result<(), String> {
    let (version, change) =
        (state.version(), changes::serialize(&[Change::PutClusterSettings(settings)]));
    ask(cluster, move |catalog| async move { catalog.propose(version, change).await })
        .await
        .map(drop)
}

/// Calls the catalog from some node.
async fn ask<T, W>(
    cluster: &Cluster,
    call: impl FnOnce(Arc<dyn CatalogApi>) -> W,
) -> Result<T, String>
where
    T: Send + 'static,
    W: Future<Output = Answer<T>> + Send + 'static,
{
    let life = nodes::life(cluster, *cluster.network.random.pick(&cluster.addresses()));
    let (node, view) =
        life.and_then(|life| Some((life.node, life.view?))).ok_or("the node is away")?;
    let (asked, (answer, answered)) = (call(view.catalog()), oneshot::channel());
    Network::start(node, "operator", async move { _ = answer.send(asked.await) });
    answered.await.map_err(|_| "the node has died")?.map_err(|error| error.to_string())
}
