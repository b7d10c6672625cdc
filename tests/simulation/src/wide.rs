//! One seed of the climate `wide`, in any kind of cluster. Its faults outlast the nodes' timeouts,
//! and it shrinks their limits at random, so that a short run reaches them.
//!
//! | module | contents |
//! | --- | --- |
//! | [`faults`] | long pauses and cuts, stopped clocks and hung files |
//! | [`user`] | a client, and what it knows of a statement's outcome |
//! | [`migrations`] | schema changes beside writers; constraints and indexes hold in the end |
//! | [`lockers`] | a transaction that only locks does not commit after it has lost its lock |
//! | [`outcomes`] | a commit that a group has forgotten is not reported as an abort |
//! | [`deletions`] | a deleted row does not come back |
//! | [`advisory`] | an advisory lock has one holder, and ends with its scope |
//! | [`backups`] | a backup's hold keeps one consistent moment |
//!
//! The usual [clients](crate::workload) run too.

mod advisory;
mod backups;
mod deletions;
mod faults;
mod lockers;
mod migrations;
mod outcomes;
mod user;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all, join3, join5};
use tokio::time::timeout;

use self::advisory::Holdings;
use self::faults::Faults;
use self::migrations::Migration;
use self::user::User;
use crate::cluster::{Cluster, Topology};
use crate::history::History;
use crate::random::{FaultProfile, FaultRates};
use crate::replicated::{compare_copies, eventually};
use crate::scenario::{self, CLIENTS_LIMIT, Probe, SeedSummary};
use crate::workload::{Client, Plan};

/// How long things go wrong.
const TROUBLE: Duration = Duration::from_secs(30);
const MIGRATIONS: u32 = 3;

/// Runs the seed for which the random source was prepared. An error describes the violation.
pub(crate) async fn run(cluster: &Arc<Cluster>) -> Result<SeedSummary, String> {
    tokio::select! {
        biased;
        why = cluster.nodes.violated() => Err(why),
        passed = Box::pin(seed(cluster)) => passed,
    }
}

async fn seed(cluster: &Arc<Cluster>) -> Result<SeedSummary, String> {
    let (network, random) = (&cluster.network, &cluster.network.random);
    let user = User(Arc::clone(cluster));
    let migrations: Vec<_> = (0..MIGRATIONS).map(|it| Migration::choose(random, it)).collect();
    create_tables(cluster, &migrations).await?;
    let plan = Plan {
        clients: 3,
        transactions: 8,
        pause_ms_max: 4_000,
        has_plans: false,
        ..Plan::choose(random, FaultProfile::Wide)
    };
    let rates = random.choose_fault_rates(FaultProfile::Wide);
    network.trace.note("plan", [0; 3], || format!("{plan:?} {rates:?} {:?}", network.bug()));
    network.shrink_limits(|_| true);
    random.set_fault_rates(rates);

    // The clients go on after the faults have ended, for a limited time.
    let (history, holdings) = (Arc::<History>::default(), Holdings::default());
    let faults = Faults::new(cluster);
    let client = |number| {
        Client { cluster: Arc::clone(cluster), history: Arc::clone(&history), number, plan }.run()
    };
    let working = Box::pin(join5(
        join_all((1..=plan.clients).map(client)),
        join_all(migrations.iter().map(|migration| migration.run(&user))),
        lockers::run(&user),
        holdings.run(&user),
        join3(backups::take(&user), outcomes::run(&user), deletions::run(&user)),
    ));
    let trouble = Box::pin(async {
        _ = timeout(TROUBLE, Box::pin(join(faults.cause(), faults.cause()))).await;
        random.set_fault_rates(FaultRates { delay_ms_max: 1, ..FaultRates::default() });
        network.heal();
        network.trace.note("calm", [0; 3], String::new);
    });
    let (worked, ()) = join(timeout(TROUBLE + CLIENTS_LIMIT, working), trouble).await;
    let (_, reports, (), pool, (backup, commits, notes)) =
        worked.map_err(|_| format!("clients still wait {CLIENTS_LIMIT:?} after the last fault"))?;

    scenario::whole(cluster).await?;
    holdings.check(&faults.suspensions())?;
    eventually(async || advisory::are_free(cluster).await).await?;
    drop(pool);
    eventually(async || scenario::no_lock_remains(cluster).await).await?;
    outcomes::check(&commits, &eventually(async || outcomes::rows(cluster).await).await?)?;
    eventually(async || notes.check(&user).await).await?;
    history.check(&eventually(async || scenario::final_state(cluster, false).await).await?)?;
    for (migration, report) in migrations.iter().zip(&reports) {
        migration.check(report, &eventually(async || migration.inspect(&user).await).await?)?;
    }
    if let Some(backup) = backup {
        eventually(async || backup.check(&user).await).await?;
    }
    if cluster.topology != Topology::Unreplicated {
        compare_copies(cluster).await?;
    }
    Ok(SeedSummary { transactions: history.committed() })
}

async fn create_tables(cluster: &Arc<Cluster>, migrations: &[Migration]) -> Result<(), String> {
    let mut statements = vec![outcomes::table()];
    statements.extend(lockers::tables());
    statements.extend(deletions::tables());
    statements.extend(migrations::tables(migrations));
    let probe = Probe::new(cluster)?;
    for statement in statements {
        probe.run(&statement).await?;
    }
    Ok(())
}
