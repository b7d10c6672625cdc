//! Each change applies once, whatever fails.

use std::time::Duration;

use tests::client::Client;
use tests::nodes::Nodes;
use tests::partita::Partita;
use tests::postgres::{self, Postgres};
use tests::process::Signal;
use tests::wait;

use super::{
    IS_BALANCED, LOGICAL, PGBENCH_TABLES, Pair, assert_equal, catch_up, create_pgbench_tables,
    start_pgbench, subscribe,
};
use crate::cluster::replication::{SOON, await_rows, directory, run};

#[test]
fn nodes_die_and_pause_and_a_key_changes_under_pgbench() {
    let (directory, postgres) = (directory(), Postgres::start_with(postgres::program, &LOGICAL));
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    create_pgbench_tables(postgres.address(), "dtgp");
    create_pgbench_tables(nodes.address(0), "dtp");
    let mut source = Client::connect(postgres.address()).unwrap();
    run(&mut source, "CREATE PUBLICATION p FOR ALL TABLES");
    let load = start_pgbench(postgres.address(), &directory);
    subscribe(&mut nodes.client(0), postgres.address(), "p");
    // The first death interrupts the copy.
    for victim in [0, 1, 2, 0] {
        let mut survivor = nodes.client((victim + 1) % 3);
        nodes.kill(victim);
        catch_up(&mut source, &mut survivor);
        await_rows(&mut survivor, IS_BALANCED, "t");
        nodes.start(victim);
        nodes.await_health();
    }
    let repartition = "ALTER TABLE pgbench_tellers PARTITION BY HASH (tid) WITH (partitions = 6)";
    run(&mut nodes.client(0), repartition);
    run(&mut source, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication");
    // The node that applies wakes up with changes that another one has applied meanwhile.
    for paused in 0..3 {
        let mut other = nodes.client((paused + 1) % 3);
        nodes.process(paused).signal(Signal::Stop);
        catch_up(&mut source, &mut other);
        nodes.process(paused).signal(Signal::Continue);
        nodes.await_health();
    }
    drop(load);
    await_rows(
        &mut source,
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'",
        "0",
    );
    let mut target = nodes.client(0);
    catch_up(&mut source, &mut target);
    assert_equal(&mut source, &mut target, &PGBENCH_TABLES);
}

#[test]
fn a_commit_that_the_publisher_has_not_heard_of_is_not_repeated() {
    let mut pair = Pair::new("CREATE TABLE log (n int)");
    pair.subscribe("p");
    pair.catch_up();
    pair.partita.stop();
    run(&mut pair.source, "INSERT INTO log VALUES (1)");
    let confirmed = "SELECT confirmed_flush_lsn FROM pg_replication_slots";
    let before = run(&mut pair.source, "SELECT pg_current_wal_lsn()");
    let dies = [("PARTITA_FAIL_POINT", "subscription.committed")];
    if let Ok(mut dying) = Partita::start_with(pair.directory.path(), &["--workers", "2"], &dies) {
        assert!(wait::until(SOON, || (!dying.process.is_running()).then_some(())).is_some());
    }
    wait::pass(Duration::from_millis(100));
    assert_eq!(run(&mut pair.source, &format!("SELECT ({confirmed}) < '{before}'")), "t");
    pair.partita = Partita::start(pair.directory.path(), 2).unwrap();
    pair.target = Client::connect(pair.partita.address()).unwrap();
    run(&mut pair.source, "INSERT INTO log VALUES (2)");
    pair.assert_equal(&["log"]);
}
