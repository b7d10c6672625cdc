//! Faults that last longer than leases, and than the time for which a silent node is remembered.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::ids::GroupId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::network::Address;
use crate::nodes;

/// Between two faults, at most.
const PAUSE_MS_MAX: u64 = 3_000;
/// How long a fault lasts at most: a short one, and a long one.
const LENGTHS_MS: [u64; 3] = [2_500, 20_000, 20_000];
/// After this time the catalog has forgotten a silent coordinator.
const FORGOTTEN: Duration = Duration::from_secs(13);

/// The faults of one seed.
pub(super) struct Faults {
    cluster: Arc<Cluster>,
    suspensions: Mutex<Vec<Range<Instant>>>,
}

impl Faults {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self { cluster: Arc::clone(cluster), suspensions: Mutex::default() }
    }

    /// When a coordinator's monotonic clock has stood still.
    pub(super) fn suspensions(&self) -> Vec<Range<Instant>> {
        self.suspensions.lock().clone()
    }

    /// Causes one fault after another, for ever.
    pub(super) async fn cause(&self) {
        let (network, random) = (&self.cluster.network, &self.cluster.network.random);
        loop {
            sleep(random.millis(PAUSE_MS_MAX)).await;
            let mut others = self.cluster.addresses();
            let victim = *random.pick(&others);
            others.retain(|address| *address != victim);
            let length = random.millis(*random.pick(&LENGTHS_MS));
            match random.below(11) {
                0 => network.kill(victim),
                1 => match nodes::life(&self.cluster, victim) {
                    Some(life) => life.leave.cancel(),
                    None => network.kill_for(victim, Duration::ZERO),
                },
                2 | 3 => self.pause(victim, length).await,
                4 => network.at(victim).into_iter().for_each(|node| network.hang(node, length)),
                5 => self.cut(victim, &others, length).await,
                6 => self.cut(victim, &[*random.pick(&others)], length).await,
                7 => self.forget_a_coordinator().await,
                _ => {
                    // A node restarts when the link has been down for a while.
                    let cut = [others.swap_remove(random.below(others.len() as u64) as usize)];
                    let restart = async {
                        sleep(length * 3 / 4).await;
                        network.kill_for(*random.pick(&others), Duration::ZERO);
                    };
                    futures::future::join(self.cut(victim, &cut, length), restart).await;
                }
            }
        }
    }

    /// The catalog does not hear a coordinator until it has forgotten it. The keeper of advisory
    /// locks restarts shortly before that ends.
    async fn forget_a_coordinator(&self) {
        let (cluster, network) = (&self.cluster, &self.cluster.network);
        let leader = |group, alone| nodes::lease_holders(cluster, group).pop().unwrap_or(alone);
        let victim = *network.random.pick(&cluster.entrances());
        let restart = async {
            sleep(FORGOTTEN).await;
            network.kill_for(leader(GroupId(1), Address::Worker(1)), Duration::ZERO);
        };
        let catalog = [leader(GroupId::CATALOG, Address::Catalog)];
        let length = FORGOTTEN + network.random.millis(PAUSE_MS_MAX);
        futures::future::join(self.cut(victim, &catalog, length), restart).await;
    }

    /// Cuts links of a node in both directions, or only towards it.
    async fn cut(&self, victim: Address, others: &[Address], length: Duration) {
        let network = &self.cluster.network;
        let is_one_way = network.random.permille(250);
        for other in others {
            network.cut_one_way(*other, victim, true);
            network.cut_one_way(victim, *other, !is_one_way);
        }
        sleep(length).await;
        others.iter().for_each(|other| network.cut(victim, *other, false));
    }

    /// Pauses a node, and sometimes its clock with it. A replicated node's monotonic clock goes on,
    /// because the leases of leaders depend on that.
    async fn pause(&self, victim: Address, length: Duration) {
        let (cluster, network) = (&self.cluster, &self.cluster.network);
        let Some(node) = network.at(victim).filter(|node| !network.is_paused(*node)) else {
            return;
        };
        let began = Instant::now();
        network.pause(victim);
        sleep(length).await;
        if !network.is_dead(node) && !cluster.is_synchronized && network.random.permille(500) {
            network.trace.note("clock stood", [0; 3], || format!("{victim:?} for {length:?}"));
            if let Some(life) = nodes::life(cluster, victim) {
                life.clock.fall_behind(length);
            } else if let Some(clock) = cluster.suspendable.lock().get(&victim) {
                clock.lose(length);
                self.suspensions.lock().push(began..Instant::now());
            }
        }
        network.resume(node);
    }
}
