//! An acknowledged schema change holds on every node.

use tests::client::Client;
use tests::nodes::Nodes;
use tests::partita::Cluster;
use tests::process::Signal;

use crate::cluster::replication::{await_rows, directory, refusal, run};

const SETUP: &str = "CREATE ROLE guest; CREATE TABLE t (id int PRIMARY KEY); \
                     INSERT INTO t VALUES (1); GRANT SELECT ON t TO guest";
const READ: &str = "SELECT * FROM t WHERE id = 1";
const REVOKE: &str = "REVOKE SELECT ON t FROM guest";

fn assert_changes_hold(owner: &mut Client, guest: &mut Client) {
    for _ in 0..20 {
        run(owner, REVOKE);
        assert_eq!(refusal(guest, READ).code, "42501");
        run(owner, "GRANT SELECT ON t TO guest; CREATE VIEW v AS SELECT 1; UPDATE t SET id = 1");
        assert_eq!(run(guest, READ), "1");
        run(owner, "DROP VIEW v");
        assert_eq!(run(guest, "SELECT to_regclass('v')"), "NULL");
    }
}

#[test]
fn changes_hold_at_once_before_and_after_a_failover_of_the_catalog() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    let leader = nodes.leader(0);
    let [mut owner, mut guest] = [1, 2].map(|step| nodes.client((leader + step) % 3));
    run(&mut owner, SETUP);
    run(&mut guest, "SET ROLE guest");
    assert_changes_hold(&mut nodes.client(leader), &mut guest);
    nodes.kill(leader);
    await_rows(&mut owner, "UPDATE t SET id = 1 RETURNING id", "1");
    assert_changes_hold(&mut owner, &mut guest);
}

#[test]
fn a_node_that_was_paused_and_cannot_reach_the_catalog_serves_no_table() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    let other = cluster.add_coordinator().unwrap();
    let [mut owner, mut guest] =
        [0, other].map(|at| Client::connect(cluster.address_of(at)).unwrap());
    run(&mut owner, SETUP);
    run(&mut guest, "SET ROLE guest");
    assert_eq!(run(&mut guest, READ), "1");
    cluster.coordinators[other].process.signal(Signal::Stop);
    // The restart ends the paused node's watch, so that the change does not wait in its socket.
    cluster.restart_catalog().unwrap();
    await_rows(&mut owner, &format!("{REVOKE}; SELECT 1"), "1");
    cluster.catalog.kill();
    cluster.coordinators[other].process.signal(Signal::Continue);
    assert_eq!(refusal(&mut guest, READ).code, "08006");
    assert_eq!(run(&mut guest, "SELECT count(*) FROM pg_class WHERE relname = 't'"), "1");
    cluster.restart_catalog().unwrap();
    await_rows(&mut guest, "SELECT has_table_privilege('t', 'SELECT')", "f");
}

#[test]
fn a_revoke_needs_no_worker() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    let mut owner = Client::connect(cluster.address()).unwrap();
    run(&mut owner, SETUP);
    cluster.workers[0].process.kill();
    run(&mut owner, REVOKE);
    assert_eq!(run(&mut owner, "SELECT has_table_privilege('guest', 't', 'SELECT')"), "f");
}
