//! A measure instead of a seed: the messages that each node of a large cluster handles for one
//! transaction of its own clients. Work that asks everybody, or one node, makes this grow with the
//! cluster.
//!
//! There are no faults. All clients transfer between random rows of a hash table, without a pause.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::network::Address;
use crate::random::FaultRates;
use crate::scenario::{self, Probe};
use crate::session::Connection;
use crate::{nodes, replicated};

const CLIENTS_PER_NODE: usize = 8;
const PARTITIONS_PER_NODE: u32 = 4;
const ROWS_PER_NODE: u32 = 500;
/// Before the load, so that the nodes know the rate of the oracle's clock.
const REST: Duration = Duration::from_secs(6);
const WARM_UP: Duration = Duration::from_millis(300);
const MEASURED: Duration = Duration::from_millis(800);

/// Grows a replicated cluster to so many nodes, and describes its traffic.
pub(crate) async fn measure(cluster: &Arc<Cluster>, size: u32) -> Result<String, String> {
    prepare(cluster, size).await?;
    let rates = FaultRates { delay_ms_max: 1, disk_ms_max: 1, ..FaultRates::default() };
    cluster.network.random.set_fault_rates(rates);
    tokio::time::sleep(REST).await;
    let counters: Vec<_> = cluster.addresses().into_iter().map(|it| (it, Arc::default())).collect();
    for (address, committed) in &counters {
        for _ in 0..CLIENTS_PER_NODE {
            let (cluster, address, committed) =
                (Arc::clone(cluster), *address, Arc::clone(committed));
            common::tasks::spawn("client", async move {
                let Err(why) = transfer(&cluster, address, size * ROWS_PER_NODE, &committed).await;
                cluster.nodes.violate(why);
            });
        }
    }
    // The messages and the transactions of each node since the last call.
    let take = || {
        let of = |(address, committed): &(Address, Arc<AtomicU64>)| {
            (cluster.network.take_messages(*address), committed.swap(0, Ordering::Relaxed))
        };
        counters.iter().map(of).collect::<Vec<_>>()
    };
    let measured = async {
        tokio::time::sleep(WARM_UP).await;
        take();
        tokio::time::sleep(MEASURED).await;
        take()
    };
    let counts = tokio::select! {
        biased;
        why = cluster.nodes.violated() => return Err(why),
        counts = measured => counts,
    };
    let (messages, committed) =
        counts.iter().fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    let (most, own) = counts.into_iter().max().unwrap_or_default();
    Ok(format!(
        "{size} nodes, {:.0} transactions a second each; messages for one: mean {:.1}, busiest {:.1}",
        committed as f64 / f64::from(size) / MEASURED.as_secs_f64(),
        messages as f64 / committed as f64,
        most as f64 / own as f64
    ))
}

async fn prepare(cluster: &Arc<Cluster>, size: u32) -> Result<(), String> {
    while nodes::add_up_to(cluster, size) {
        scenario::whole(cluster).await?;
    }
    let (probe, rows) = (Probe::new(cluster)?, size * ROWS_PER_NODE);
    let clause = format!("with (partitions = {})", size * PARTITIONS_PER_NODE);
    for text in [
        format!("create table accounts (id int primary key, balance int) {clause}"),
        format!(
            "create table transfers (id bigint generated always as identity (cache 1000) primary \
             key, source int, target int) {clause}"
        ),
        format!("insert into accounts select i, 0 from generate_series(0, {rows} - 1) i"),
    ] {
        probe.run(&text).await?;
    }
    replicated::grow(cluster).await
}

/// One client. It ends only with an error.
async fn transfer(
    cluster: &Arc<Cluster>,
    address: Address,
    rows: u32,
    committed: &AtomicU64,
) -> Result<!, String> {
    let connection = Connection::open(cluster, address, &[]).map_err(|error| error.to_string())?;
    loop {
        let mut ids = [(); 2].map(|()| cluster.network.random.below(rows.into()));
        ids.sort_unstable();
        let [low, high] = ids;
        for text in [
            "begin",
            &format!("update accounts set balance = balance - 1 where id = {low}"),
            &format!("update accounts set balance = balance + 1 where id = {high}"),
            &format!("insert into transfers (source, target) values ({low}, {high})"),
            "commit",
        ] {
            let answer = connection.run(text).await.ok_or("a connection has broken")?;
            answer.map_err(|error| format!("{text}: {error}"))?;
        }
        committed.fetch_add(1, Ordering::Relaxed);
    }
}
