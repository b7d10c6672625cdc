//! Deterministic simulation: a whole cluster (a catalog, workers, coordinators, their network,
//! disks and clocks, and their clients) on one thread, from one seed.
//!
//! What runs is the code of the real nodes: sessions, the coordinator's side of transactions, the
//! workers' commit pipeline, prepares, recovery, locks, deadlock finder and validation, the storage
//! engine, the catalog and its oracle. What is simulated is what lies around: the clock and
//! everything random ([`interposed`]), the [`network`] (as an implementation of `rpc`'s traits),
//! the workers' [`disk`]s. [`random`] decides how long each message and each sync takes, what gets
//! lost, and who dies at which step; [`workload`] is what clients do, [`scenario`] one seed from
//! beginning to end, [`history`] what must hold of what the clients saw, [`counters`] of what is
//! read in the middle of a commit. [`injected_bugs`] show that the simulation finds bugs.
//! [`replicated`] runs the same clients against nodes that replicate by Raft. In both, [`moves`]
//! moves, splits and merges partitions, and [`streams`] checks the change stream and views.
//! [`wide`] adds schema changes, locks, backups, long faults and shrunk limits.
//!
//! It is a crate of its own, above all others, because it needs the insides of all kinds of nodes
//! at once (`tests` sees only the finished binary), and because it is the one crate that replaces
//! functions of the C library, which takes unsafe code.
//!
//! ```text
//! simulation --seeds 100000 --from 1 --jobs 2      many seeds
//! simulation --from 4711 --seeds 1 --trace         one again, with all that happens
//! simulation --seeds 500 --plant sync-lies         with an injected bug
//! simulation --seeds 500 --cluster replicated      with Raft
//! simulation --traffic 100                         messages of 100 nodes
//! ```
#![allow(clippy::print_stdout, reason = "this is a program for a terminal")]
// The proof that a session's future is `Send` goes deeper than the default limit.
#![recursion_limit = "256"]

mod catalog_client;
mod clocks;
mod cluster;
mod consumer;
mod counters;
mod disk;
mod driver;
mod history;
mod host_client;
mod injected_bugs;
mod interposed;
mod moves;
mod network;
mod nodes;
mod random;
mod registry;
mod replicated;
mod scenario;
mod session;
mod streams;
mod trace;
mod wide;
mod worker_client;
mod workload;

use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;

use clap::Parser;

use crate::cluster::{Cluster, Topology};
use crate::injected_bugs::InjectedBug;
use crate::network::{Hooks, Network};
use crate::random::{FaultProfile, RandomSource};
use crate::replicated::traffic;
use crate::session::Connection;
use crate::trace::Trace;

/// Simulates a cluster from seeds, and says which of them go wrong.
#[derive(Parser, Debug)]
pub(crate) struct Arguments {
    /// How many seeds.
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// How many at once.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Ends after this many seconds, even if there are seeds left.
    #[arg(long)]
    seconds: Option<u64>,
    /// Ends when this many seeds have gone wrong.
    #[arg(long, default_value_t = 1)]
    failures: u64,
    /// Prints all that happens.
    #[arg(long)]
    trace: bool,
    /// Runs each seed twice, and compares what has happened.
    #[arg(long)]
    twice: bool,
    /// What each seed begins with.
    #[arg(long, value_enum, default_value_t = Topology::Unreplicated)]
    cluster: Topology,
    /// Which kinds of faults occur.
    #[arg(long = "climate", value_name = "CLIMATE", value_enum)]
    #[arg(default_value_t = FaultProfile::Any)]
    fault_profile: FaultProfile,
    /// The bug to inject.
    #[arg(long = "plant", value_name = "PLANT", value_enum)]
    bug: Option<InjectedBug>,
    /// Runs no seeds, but counts the messages of so many nodes under load.
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u32).range(3..))]
    traffic: Option<u32>,
}

fn main() -> ExitCode {
    // All nodes run on this thread, whose stack is smaller than that of theirs.
    common::tasks::stack::guarded(simulate_as_asked)
}

fn simulate_as_asked() -> ExitCode {
    let arguments = Arguments::parse();
    trace::log(&std::env::var("RUST_LOG").unwrap_or_default());
    interposed::seed(0);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error.to_string()),
    };
    let (network, restarts) = Network::new(RandomSource::new(0), Trace::new());
    common::simulation::install(Rc::new(Hooks(Arc::clone(&network))));
    if let Some(size) = arguments.traffic {
        let measured = runtime.block_on(async {
            let cluster = Cluster::start(Topology::Replicated, network, restarts).await;
            Box::pin(traffic::measure(&cluster.map_err(|error| error.to_string())?, size)).await
        });
        let (Ok(text) | Err(text)) = &measured;
        println!("{text}");
        // As at the end of a seed, nothing is shut down.
        interposed::exit_at_once(measured.is_err().into());
    }
    let cluster = runtime.block_on(async {
        let cluster = Cluster::start(arguments.cluster, network, restarts)
            .await
            .map_err(|error| error.to_string())?;
        prepare(&cluster).await?;
        Ok::<_, String>(cluster)
    });
    match cluster.and_then(|cluster| driver::run(&arguments, &runtime, &cluster)) {
        Ok(code) => code,
        Err(error) => failed(&error),
    }
}

fn failed(why: &str) -> ExitCode {
    println!("the simulation does not start: {why}");
    ExitCode::from(2)
}

/// Makes the tables, and lets each coordinator plan each kind of statement, so that seeds find it
/// done.
async fn prepare(cluster: &Arc<Cluster>) -> Result<(), String> {
    let own = if cluster.topology == Topology::Unreplicated {
        counters::tables()
    } else {
        replicated::relations::tables()
    };
    let mut statements = [workload::tables(), own].concat();
    for address in cluster.entrances() {
        let connection =
            Connection::open(cluster, address, &[]).map_err(|error| error.to_string())?;
        for text in
            std::mem::take(&mut statements).iter().map(String::as_str).chain(workload::WARM_UP)
        {
            match connection.run(text).await {
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(format!("{text}: {error} {:?}", error.detail)),
                None => return Err(format!("{text}: no answer")),
            }
        }
    }
    match cluster.topology {
        Topology::Unreplicated | Topology::Growing => Ok(()),
        Topology::Replicated => replicated::grow(cluster).await,
        Topology::Regions => replicated::regions::prepare(cluster).await,
    }
}
