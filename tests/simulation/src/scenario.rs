//! The scenario of one seed: clients work while faults occur; then the faults stop, and the cluster
//! must recover within a limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rpc::worker_api::WorkerApi;

use crate::cluster::{Cluster, WORKERS};
use crate::counters;
use crate::history::History;
use crate::moves;
use crate::network::Address;
use crate::random::{FaultProfile, FaultRates};
use crate::session::{Connection, Table};
use crate::streams::Streams;
use crate::workload::{self, BALANCE, CODES, Client, KEYS, Plan};

/// How long things go wrong at most.
const TROUBLE_MS_MAX: u64 = 20_000;
/// From then on, how long clients may take.
pub(crate) const CLIENTS_LIMIT: Duration = Duration::from_secs(90);
/// And how long nodes may take to be back.
const WHOLE_LIMIT: Duration = Duration::from_secs(60);
/// Until then every transaction must have its outcome everywhere.
const SETTLED: Duration = Duration::from_secs(15);
/// How long nodes do not hear each other, at most.
const CUT_MS_MAX: u64 = 6_000;
/// A probe for a lock waits for this long.
const PROBE_LOCK_TIMEOUT: &str = "500ms";

/// The summary of a seed that passed.
pub(crate) struct SeedSummary {
    pub(crate) transactions: usize,
}

/// Runs the seed for which the random source was prepared. An error describes the violation.
pub(crate) async fn run(
    cluster: &Arc<Cluster>,
    fault_profile: FaultProfile,
) -> Result<SeedSummary, String> {
    let random = &cluster.network.random;
    let (plan, fault_rates) =
        (Plan::choose(random, fault_profile), random.choose_fault_rates(fault_profile));
    cluster
        .network
        .trace
        .note("plan", [0; 3], || format!("{plan:?} {fault_rates:?} {:?}", cluster.network.bug()));
    let history = Arc::<History>::default();
    let streams = Streams::start(cluster, fault_profile).await?;
    let increments = plan.has_counters.then(|| counters::watch(cluster)).transpose()?;
    random.set_fault_rates(fault_rates);
    let kept = common::tasks::spawn("kept", workload::keep_alive_forever(Arc::clone(cluster)));
    let nemesis = [
        common::tasks::spawn("crashes", crashes(Arc::clone(cluster))),
        common::tasks::spawn("cuts", cuts(Arc::clone(cluster))),
    ];
    let clients = (1..=plan.clients).map(|number| {
        let client =
            Client { cluster: Arc::clone(cluster), history: Arc::clone(&history), number, plan };
        common::tasks::spawn("client", client.run())
    });
    let mut clients: Vec<_> = clients.collect();
    clients.extend(increments.map(|statements| {
        common::tasks::spawn("counters", counters::increment(Arc::clone(cluster), statements))
    }));
    let operator = moves::start(cluster, fault_profile);
    let mut working = Box::pin(futures::future::join_all(clients));
    let trouble = Duration::from_millis(1_000) + random.millis(TROUBLE_MS_MAX);
    let mut ended = tokio::time::timeout(trouble, &mut working).await.ok();
    nemesis.iter().for_each(tokio::task::JoinHandle::abort);
    random.set_fault_rates(FaultRates { delay_ms_max: 1, ..FaultRates::default() });
    cluster.network.heal();
    cluster.network.trace.note("calm", [0; 3], String::new);
    if ended.is_none() {
        ended = tokio::time::timeout(CLIENTS_LIMIT, &mut working).await.ok();
    }
    let Some(ended) = ended else {
        return Err(format!("clients still wait {CLIENTS_LIMIT:?} after the last fault"));
    };
    if let Some(error) = ended.into_iter().find_map(Result::err) {
        return Err(format!("a client failed: {error}"));
    }
    whole(cluster).await?;
    moves::end(cluster, operator).await?;
    tokio::time::sleep(SETTLED).await;
    kept.abort();
    cluster.network.observer.check()?;
    nothing_remains(cluster).await?;
    let lists = final_state(cluster, plan.has_plans).await?;
    history.check(&lists)?;
    Streams::check(streams).await?;
    Ok(SeedSummary { transactions: history.committed() })
}

/// Waits until all nodes are back.
pub(crate) async fn whole(cluster: &Arc<Cluster>) -> Result<(), String> {
    let back = async {
        while !cluster.is_whole() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(WHOLE_LIMIT, back)
        .await
        .map_err(|_| "a node does not come back".to_owned())
}

async fn crashes(cluster: Arc<Cluster>) {
    let network = &cluster.network;
    let every = network.random.fault_rates().crash_every_ms;
    if every == 0 {
        return;
    }
    loop {
        tokio::time::sleep(network.random.millis(2 * every)).await;
        let addresses = cluster.addresses();
        network.kill(*network.random.pick(&addresses));
    }
}

async fn cuts(cluster: Arc<Cluster>) {
    let network = &cluster.network;
    let every = network.random.fault_rates().cut_every_ms;
    if every == 0 {
        return;
    }
    loop {
        tokio::time::sleep(network.random.millis(2 * every)).await;
        let addresses = cluster.addresses();
        let (a, b) = (*network.random.pick(&addresses), *network.random.pick(&addresses));
        network.cut(a, b, true);
        tokio::time::sleep(network.random.millis(CUT_MS_MAX)).await;
        network.cut(a, b, false);
    }
}

/// A client that no fault disturbs.
pub(crate) struct Probe(pub(crate) Connection);

impl Probe {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Result<Self, String> {
        let settings = [("lock_timeout", PROBE_LOCK_TIMEOUT)];
        Connection::open(cluster, cluster.entrances()[0], &settings)
            .map(Self)
            .map_err(|error| format!("no connection at the end: {error}"))
    }

    pub(crate) async fn run(&self, text: &str) -> Result<Table, String> {
        match self.0.run(text).await {
            Some(Ok(table)) => Ok(table),
            Some(Err(error)) => Err(format!("{text}: {}: {error}", error.sqlstate)),
            None => Err(format!("{text}: the connection has broken")),
        }
    }
}

/// No lock, no wait, no prepared transaction without its decision.
async fn nothing_remains(cluster: &Arc<Cluster>) -> Result<(), String> {
    for number in 1..=WORKERS {
        let Some(worker) = cluster.registry.worker(Address::Worker(number)) else {
            return Err("a worker is away".to_owned());
        };
        let waits =
            WorkerApi::lock_waits(worker.as_ref()).await.map_err(|error| error.to_string())?;
        if !waits.is_empty() {
            return Err(format!("somebody still waits for a lock: {waits:?}"));
        }
    }
    no_lock_remains(cluster).await
}

/// Every row of the workload can be written.
pub(crate) async fn no_lock_remains(cluster: &Arc<Cluster>) -> Result<(), String> {
    let probe = Probe::new(cluster)?;
    probe.run("begin").await?;
    for key in KEYS {
        for change in ["lists set v = v || ''", "accounts set balance = balance + 0"] {
            probe
                .run(&format!("update {change} where id = {key}"))
                .await
                .map_err(|error| format!("a lock remains: {error}"))?;
        }
        probe
            .run(&format!("delete from owners where id = {key}"))
            .await
            .map_err(|error| format!("a lock remains: {error}"))?;
    }
    for code in 0..CODES {
        let inserted =
            probe.run(&format!("insert into owners values ({}, {code})", 1_000 + code)).await;
        inserted.map_err(|error| format!("a lock remains: {error}"))?;
    }
    probe.run("rollback").await?;
    Ok(())
}

/// The lists, once everything else has been looked at.
pub(crate) async fn final_state(
    cluster: &Arc<Cluster>,
    has_plans: bool,
) -> Result<BTreeMap<u32, Vec<u32>>, String> {
    let probe = Probe::new(cluster)?;
    probe.run("begin isolation level repeatable read").await?;
    let (mut lists, mut sum, mut owners) = (BTreeMap::new(), 0, BTreeMap::new());
    for key in KEYS {
        lists.insert(
            key,
            workload::values(&probe.run(&format!("select v from lists where id = {key}")).await?),
        );
        sum += workload::number(
            &probe.run(&format!("select balance from accounts where id = {key}")).await?,
        );
        if let Some(row) =
            probe.run(&format!("select code from owners where id = {key}")).await?.pop()
            && let Some(other) = owners.insert(row[0].clone(), key)
        {
            return Err(format!("code {} belongs to {other} and to {key}", row[0]));
        }
    }
    if sum != BALANCE * KEYS.len() as i64 {
        return Err(format!("the sum of all balances is {sum}"));
    }
    for code in (0..CODES).filter(|_| has_plans) {
        let found = probe.run(&format!("select id from owners where code = {code}")).await?;
        let expected: Table =
            owners.get(&code.to_string()).map(|key| vec![key.to_string()]).into_iter().collect();
        if found != expected {
            return Err(format!(
                "the index on code has {found:?} for {code}, the table {expected:?}"
            ));
        }
    }
    probe.run("commit").await?;
    Ok(lists)
}
