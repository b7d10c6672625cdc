//! Liveness on slow networks and disks: groups keep their leaders when everything becomes slow,
//! elect new ones while it is, and fail over quickly again afterwards.

use std::sync::Arc;
use std::time::Duration;

use common::ids::GroupId;
use tokio::time::Instant;

use super::{copies, eventually, grow};
use crate::cluster::Cluster;
use crate::network::Address;
use crate::nodes;
use crate::random::FaultRates;
use crate::scenario::Probe;
use crate::workload::KEYS;

/// By then the timeouts have followed a change, and leaders have returned to their founders.
const SETTLE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(20);
/// A failover may take this long, and so many round trips and syncs more.
const FAILOVER: Duration = Duration::from_secs(1);
const FAILOVER_ROUND_TRIPS: u64 = 8;
const FAILOVER_SYNCS: u64 = 12;

/// Runs the checks with these delays, and no other fault.
pub(super) async fn check(cluster: &Arc<Cluster>, slow: FaultRates) -> Result<(), String> {
    grow(cluster).await?;
    tokio::time::sleep(SETTLE).await;
    let before = leaders(cluster)?;
    cluster.network.random.set_fault_rates(slow);
    tokio::time::sleep(SETTLE).await;
    let probe = Probe::new(cluster)?;
    let writes = async {
        for key in KEYS.into_iter().take(4) {
            probe
                .run(&format!("update accounts set balance = balance + 0 where id = {key}"))
                .await?;
        }
        Ok::<(), String>(())
    };
    let mut writes = Box::pin(writes);
    loop {
        let now = leaders(cluster)?;
        if now != before {
            return Err(format!("without a failure, the leaders {before:?} became {now:?}"));
        }
        if let Ok(written) = tokio::time::timeout(LOOK, &mut writes).await {
            break written?;
        }
    }
    let allowed = FAILOVER_ROUND_TRIPS * 2 * slow.distance_ms + FAILOVER_SYNCS * slow.sync_ms;
    fail_over(cluster, FAILOVER + Duration::from_millis(allowed)).await?;
    eventually(async || copies::are_placed(cluster)).await?;
    cluster.network.random.set_fault_rates(FaultRates { distance_ms: 0, sync_ms: 0, ..slow });
    tokio::time::sleep(2 * SETTLE).await;
    fail_over(cluster, FAILOVER).await
}

/// The holders of each group's lease.
fn leaders(cluster: &Cluster) -> Result<Vec<(GroupId, Vec<Address>)>, String> {
    let state = cluster.nodes.state()?;
    Ok(state
        .all_groups()
        .map(|group| (group.id, nodes::lease_holders(cluster, group.id)))
        .collect())
}

/// Pauses a node until others lead all groups.
async fn fail_over(cluster: &Cluster, limit: Duration) -> Result<(), String> {
    let (victim, began) = (*cluster.network.random.pick(&cluster.addresses()), Instant::now());
    cluster.network.pause(victim);
    loop {
        let now = leaders(cluster)?;
        if now.iter().all(|(_, holders)| holders.iter().any(|holder| *holder != victim)) {
            cluster.network.trace.note("failover", [0; 3], || format!("{:?}", began.elapsed()));
            cluster.network.heal();
            return Ok(());
        }
        if began.elapsed() > limit {
            return Err(format!("{limit:?} after {victim:?} has failed, the leaders are {now:?}"));
        }
        tokio::time::sleep(LOOK).await;
    }
}
