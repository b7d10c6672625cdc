//! One seed of a replicated cluster: real [`cluster::Host`]s with their Raft groups, each with a
//! coordinator, as `partita node` runs them.
//!
//! | module | contents |
//! | --- | --- |
//! | [`nemesis`] | failures of nodes and links, and changes of the membership |
//! | [`relations`] | clients with foreign keys, an asynchronous index and DDL |
//! | [`latency`] | leaders stay, and are replaced in time, on slow networks and disks |
//! | [`regions`] | placed rows stay in their region, and outlast the loss of one if they are to |
//! | [`copies`] | at the end, all replicas of a group are the same |
//! | [`traffic`] | instead of a seed, counts the messages of a large cluster |
//!
//! Heartbeats make idle time expensive, so the end of a seed waits for conditions, and not for a
//! fixed time.

mod copies;
mod latency;
mod nemesis;
pub(crate) mod regions;
pub(crate) mod relations;
pub(crate) mod traffic;

use crate::nodes;
use crate::streams::Streams;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::ClusterSettings;
use futures::FutureExt;
use tokio::time::Instant;

use self::relations::Relations;
use crate::cluster::{Cluster, Topology};
use crate::history::History;
use crate::moves;
use crate::random::{FaultProfile, FaultRates, RandomSource};
use crate::scenario::{self, CLIENTS_LIMIT, SeedSummary};
use crate::workload::{Client, Plan};

/// How long things go wrong: at least, and at most so much longer.
const TROUBLE: Duration = Duration::from_secs(2);
const TROUBLE_MS_MORE: u64 = 5_000;
/// How long each condition of the end may take to hold, and the time between looks at it.
const SETTLE_LIMIT: Duration = Duration::from_secs(40);
const SETTLE_POLL: Duration = Duration::from_millis(300);
/// Raft has this many times the messages and writes of one copy, and each is an opportunity to
/// crash.
const STEPS_FACTOR: u32 = 8;

/// Runs the seed for which the random source was prepared. An error describes the violation.
pub(crate) async fn run(
    cluster: &Arc<Cluster>,
    fault_profile: FaultProfile,
) -> Result<SeedSummary, String> {
    tokio::select! {
        biased;
        why = cluster.nodes.violated() => Err(why),
        passed = Box::pin(seed(cluster, fault_profile)) => passed,
    }
}

fn choose_plan(random: &RandomSource, fault_profile: FaultProfile) -> Plan {
    // A wrong timestamp shows only to a transaction that begins within milliseconds.
    let is_dense = fault_profile == FaultProfile::Clocks;
    Plan {
        clients: 2 + random.below(3),
        transactions: if is_dense { 20 } else { 4 + random.below(6) },
        pause_ms_max: if is_dense { 150 } else { 800 },
        ..Plan::choose(random, fault_profile)
    }
}

/// The faults that are drawn for each step, for a cluster that takes many more steps.
fn rarer(mut rates: FaultRates) -> FaultRates {
    for often in [
        &mut rates.crash_per_million,
        &mut rates.disk_death_per_million,
        &mut rates.sync_error_per_million,
    ] {
        *often /= STEPS_FACTOR;
    }
    rates
}

async fn seed(cluster: &Arc<Cluster>, fault_profile: FaultProfile) -> Result<SeedSummary, String> {
    let (network, random) = (&cluster.network, &cluster.network.random);
    let plan = choose_plan(random, fault_profile);
    let fault_rates = rarer(random.choose_fault_rates(fault_profile));
    network.trace.note("plan", [0; 3], || format!("{plan:?} {fault_rates:?} {:?}", network.bug()));
    let latency = Duration::from_millis(2 * fault_rates.distance_ms + fault_rates.sync_ms);
    if !latency.is_zero() {
        Box::pin(latency::check(cluster, fault_rates)).await?;
    }
    let has_regions = cluster.topology == Topology::Regions;
    if has_regions {
        Box::pin(regions::survive_a_loss(cluster)).await?;
    }
    let streams = Streams::start(cluster, fault_profile).await?;
    random.set_fault_rates(fault_rates);
    nodes::drift(cluster);
    let (history, relations) = (Arc::<History>::default(), Arc::new(Relations::new(cluster)));
    let client = |number| Client {
        cluster: Arc::clone(cluster),
        history: Arc::clone(&history),
        number,
        plan,
    };
    let mut clients: Vec<_> = (1..=plan.clients)
        .map(|number| common::tasks::spawn("client", client(number).run()))
        .collect();
    let has_relations = !fault_profile.is_of_failovers()
        && random.permille(if fault_profile == FaultProfile::Moves { 700 } else { 300 });
    if has_relations {
        clients.extend(relations.start());
    }
    let operator = moves::start(cluster, fault_profile);
    let changes = match has_regions {
        true => regions::changes(cluster).boxed_local(),
        false => nemesis::changes(cluster, fault_profile).boxed_local(),
    };
    let trouble =
        futures::future::join3(nemesis::failures(cluster), changes, nemesis::set_clocks(cluster));
    let time = TROUBLE + random.millis(TROUBLE_MS_MORE) + 20 * latency;
    _ = tokio::time::timeout(time, Box::pin(trouble)).await;
    random.set_fault_rates(FaultRates { delay_ms_max: 1, ..FaultRates::default() });
    network.heal();
    network.trace.note("calm", [0; 3], String::new);
    let ended = tokio::time::timeout(CLIENTS_LIMIT, futures::future::try_join_all(clients)).await;
    ended
        .map_err(|_| format!("clients still wait {CLIENTS_LIMIT:?} after the last fault"))?
        .map_err(|error| error.to_string())?;
    if cluster.topology == Topology::Growing
        && cluster.nodes.state()?.cluster_settings().replicas == 1
    {
        grow(cluster).await?;
    }
    eventually(async || copies::are_placed(cluster)).await?;
    moves::end(cluster, operator).await?;
    eventually(async || regions::are_met(cluster)).await?;
    eventually(async || scenario::no_lock_remains(cluster).await).await?;
    history
        .check(&eventually(async || scenario::final_state(cluster, plan.has_plans).await).await?)?;
    if has_relations {
        eventually(async || relations.check().await).await?;
    }
    Streams::check(streams).await?;
    compare_copies(cluster).await?;
    Ok(SeedSummary { transactions: history.committed() })
}

/// Gives every group three replicas, without faults.
pub(crate) async fn grow(cluster: &Arc<Cluster>) -> Result<(), String> {
    eventually(async || nemesis::set_replicas(cluster, ClusterSettings::REPLICAS).await).await?;
    eventually(async || copies::are_placed(cluster)).await
}

/// Waits until every group has its replicas, and compares them.
pub(crate) async fn compare_copies(cluster: &Cluster) -> Result<(), String> {
    eventually(async || copies::are_level(cluster)).await?.compare()
}

/// The first success of a check, or its last error.
pub(crate) async fn eventually<T>(check: impl AsyncFn() -> Result<T, String>) -> Result<T, String> {
    let deadline = Instant::now() + SETTLE_LIMIT;
    loop {
        match check().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(SETTLE_POLL).await,
            result => return result,
        }
    }
}
