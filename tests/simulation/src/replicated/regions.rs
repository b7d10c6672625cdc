//! A cluster of three regions. `lists` survives a region, from its home in `us`. `owners` survives
//! a zone of `eu`, and so never has a copy elsewhere. The tenants of `accounts` change their homes
//! while regions are lost.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::placements::Survival;
use catalog::objects::rebalancing::PlanState;
use tokio::time::Instant;

use super::{copies, eventually, grow};
use crate::clocks::OFFSET_MS_MAX;
use crate::cluster::Cluster;
use crate::network::Address;
use crate::nodes;
use crate::random::FaultRates;
use crate::scenario::Probe;
use crate::session::Connection;
use crate::workload::KEYS;

/// Half a round trip, here between any two nodes.
const DISTANCE_MS: u64 = 40;
/// By then the timeouts have followed that distance.
const SETTLE: Duration = Duration::from_secs(2);
/// Writes must resume so soon after the loss of a region.
const RESUMED: Duration = Duration::from_secs(5);
/// Between changes, and the time for which a region is lost, at most.
const PAUSE_MS_MAX: u64 = 1_500;
const LOSS_MS_MAX: u64 = 3_000;
const HOMES: [&str; 3] = ["'eu', 'zone'", "'eu', 'region'", "'us', 'region'"];

/// Places the tables, without faults.
pub(crate) async fn prepare(cluster: &Arc<Cluster>) -> Result<(), String> {
    grow(cluster).await?;
    let probe = Probe::new(cluster)?;
    if cluster.is_synchronized {
        probe.run(&format!("alter system set partita.max_clock_offset = {OFFSET_MS_MAX}")).await?;
    }
    probe.run("select partita.place_table('lists', 'us', 'region')").await?;
    probe.run("select partita.place_table('owners', 'eu')").await?;
    eventually(async || copies::are_placed(cluster).and_then(|()| are_met(cluster))).await
}

/// The nodes of some region, and the others.
fn some_region(cluster: &Cluster) -> (Vec<Address>, Vec<Address>) {
    let region = |address: &Address| nodes::locality(cluster, *address).region;
    let lost = region(cluster.network.random.pick(&cluster.addresses()));
    cluster.addresses().into_iter().partition(|address| region(address) == lost)
}

/// Kills, pauses or cuts off the nodes of a region, and returns the others.
fn lose_region(cluster: &Cluster, time: Duration) -> Vec<Address> {
    let (network, (lost, others)) = (&cluster.network, some_region(cluster));
    let how = network.random.below(3);
    network.trace.note("region", [how, 0, 0], || format!("{lost:?}"));
    for address in lost {
        match how {
            0 => network.kill_for(address, time),
            1 => network.pause(address),
            _ => others.iter().for_each(|other| network.cut(address, *other, true)),
        }
    }
    others
}

/// Loses a region, with no other fault: a client elsewhere soon writes `lists` again.
pub(super) async fn survive_a_loss(cluster: &Arc<Cluster>) -> Result<(), String> {
    let random = &cluster.network.random;
    random.set_fault_rates(FaultRates { distance_ms: DISTANCE_MS, ..FaultRates::default() });
    tokio::time::sleep(SETTLE).await;
    let (others, began) = (lose_region(cluster, RESUMED), Instant::now());
    let connection = Connection::open(cluster, *random.pick(&others), &[]);
    let probe = Probe(connection.map_err(|error| error.to_string())?);
    let write = format!("update lists set v = v || '' where id = {}", random.pick(&KEYS));
    // In a server, the wire protocol's layer repeats the statement.
    while let Err(error) = probe.run(&write).await {
        if began.elapsed() > RESUMED {
            return Err(format!("after the loss of a region: {error}"));
        }
    }
    let took = began.elapsed();
    cluster.network.trace.note("resumed", [0; 3], || format!("{took:?}"));
    if took > RESUMED {
        return Err(format!("writes have resumed only {took:?} after the loss of a region"));
    }
    random.set_fault_rates(FaultRates::default());
    cluster.network.heal();
    eventually(async || copies::are_placed(cluster)).await
}

/// Loses regions, and places, isolates and releases tenants; for ever.
pub(super) async fn changes(cluster: &Arc<Cluster>) {
    let random = &cluster.network.random;
    let losses = async {
        loop {
            tokio::time::sleep(random.millis(PAUSE_MS_MAX)).await;
            let time = random.millis(LOSS_MS_MAX);
            lose_region(cluster, time);
            tokio::time::sleep(time).await;
            cluster.network.heal();
            stay_inside(cluster).err().into_iter().for_each(|why| cluster.nodes.violate(why));
        }
    };
    let pins = async {
        loop {
            let tenant = format!("'accounts', '{}'", random.pick(&KEYS));
            let call = match random.below(4) {
                0 => format!("isolate_key({tenant}, {})", 1 + random.below(3)),
                1 => format!("release_key({tenant})"),
                _ => format!("place_key({tenant}, {})", random.pick(&HOMES)),
            };
            if let Ok(connection) =
                Connection::open(cluster, *random.pick(&cluster.addresses()), &[])
            {
                let text = format!("select partita.{call}");
                _ = tokio::time::timeout(random.millis(LOSS_MS_MAX), connection.run(&text)).await;
            }
            tokio::time::sleep(random.millis(PAUSE_MS_MAX / 3)).await;
        }
    };
    futures::future::join::<_, _>(losses, pins).await.0
}

/// Placed rows are in groups with their placement, and those of one region have no copy outside.
fn stay_inside(cluster: &Cluster) -> Result<(), String> {
    let state = cluster.nodes.state()?;
    let mut partitions = state.partition_maps().flat_map(|map| &map.partitions);
    if let Some(wrong) = partitions.find(|partition| state.is_misplaced(partition)) {
        return Err(format!("a partition is in a group with another placement: {wrong:?}"));
    }
    for group in state.groups() {
        let Some(home) = group.placement.as_ref().filter(|it| it.survives == Survival::Zone) else {
            continue;
        };
        let mut holders = group.replicas().filter_map(|replica| state.worker(replica.worker));
        if holders.any(|worker| worker.region != home.region) {
            return Err(format!("a group has a copy outside of its region: {group:?}"));
        }
    }
    Ok(())
}

/// The plans have ended, and each placed group has its copies, and its leader at home.
pub(super) fn are_met(cluster: &Cluster) -> Result<(), String> {
    stay_inside(cluster)?;
    let state = cluster.nodes.state()?;
    let placed: Vec<_> =
        state.groups().filter_map(|it| Some((it, it.placement.as_ref()?))).collect();
    if !placed.is_empty() && state.plans().any(|plan| plan.state == PlanState::Running) {
        return Err(format!("plans still run: {:?}", Vec::from_iter(state.plans())));
    }
    for (group, home) in placed {
        let leaders = nodes::lease_holders(cluster, group.id);
        let is_at_home =
            leaders.iter().any(|it| nodes::locality(cluster, *it).region == home.region);
        if !is_at_home || state.shortfall_of(group).is_some() {
            return Err(format!("a placement is not met, under {leaders:?}: {group:?}"));
        }
    }
    Ok(())
}
