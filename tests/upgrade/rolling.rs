//! Three nodes of the last release, which `PARTITA_OLD_BIN` names, are upgraded one at a time.
//! After each step, clients use every node.

use std::path::PathBuf;

use tests::nodes::{Nodes, Role};
use tests::partita::binary;

use crate::cluster::replication::transfers::Transfers;
use crate::cluster::replication::{
    ITEMS, await_rows, define, directory, extend_items, refusal, run,
};

const OLD_MARK: &str = "partita node 14";
const NEW_MARK: &str = "partita node 15";
/// The last release cannot read what this statement stores.
const NEW_FEATURE: &str = "CREATE EXTENSION tsm_system_rows";
/// The last release would write other keys into these tables, or route their rows elsewhere.
const NEW_KEYS: [&str; 3] = [
    "CREATE TABLE keyed (k labelled PRIMARY KEY)",
    "CREATE TABLE hashed (k text COLLATE loose) PARTITION BY HASH (k);
    CREATE TABLE hashed_0 PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 0)",
    "CREATE TABLE listed (k text COLLATE loose) PARTITION BY LIST (k);
    CREATE TABLE listed_a PARTITION OF listed FOR VALUES IN ('a')",
];
const DEFINITIONS: &str = "
    CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    CREATE TYPE labelled AS (label text COLLATE loose);
    CREATE INDEX lagging ON items (id, v) WITH (scope = global, maintenance = async);
    ALTER TABLE items ADD CHECK (id > -9);
    CREATE INDEX doubled ON items ((2 * id));
    CREATE VIEW first AS SELECT id FROM items WHERE 2 * id = 2";

#[test]
fn a_rolling_upgrade_loses_nothing() {
    let Some(old) = std::env::var_os("PARTITA_OLD_BIN").map(PathBuf::from) else {
        return tests::skip("the rolling upgrade, since PARTITA_OLD_BIN is not set");
    };
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    nodes.use_program(old.clone());
    let founder = nodes.declare(Role::Node, "founder", &[]);
    let relay = nodes.delay(founder);
    nodes.start(founder);
    let mut nodes = nodes.grown_to(3);
    let mark = std::fs::read_to_string(nodes.data(0).join("PARTITA")).unwrap();
    assert!(mark.starts_with(OLD_MARK), "PARTITA_OLD_BIN is not the last release: {mark}");
    define(&nodes, &format!("{ITEMS}; {DEFINITIONS}"));
    let transfers = Transfers::create(&nodes);

    nodes.use_program(binary().into());
    let mut items = 100;
    for step in 0..3 {
        assert_new_feature_is_refused(&nodes, step);
        transfers.during_restart(&mut nodes, step);
        // The last release asks a distant node for leases on the table without a key.
        relay.set_millis(5);
        transfers.through_all(&nodes);
        relay.set_millis(0);
        for node in 0..3 {
            let mut client = nodes.client(node);
            items += 1;
            extend_items(&mut client, items);
            change_schema(&nodes, node, &format!("table_{step}_{node}"));
            // The batch executor sends parts of its plan to the other nodes.
            for executor in ["row", "batch"] {
                run(&mut client, &format!("SET partita.executor = {executor}"));
                transfers.assert_sums(&mut client);
            }
        }
    }

    assert_new_feature_works(&nodes);
    assert_old_release_refuses(&mut nodes, old.clone());
    let mut client = nodes.client(0);
    transfers.assert_sums(&mut client);
    assert_eq!(run(&mut client, "CREATE VIEW second AS TABLE first; TABLE second"), "1");
    for index in ["lagging", "doubled"] {
        let faults = format!("SELECT count(*) FROM partita.verify_index('{index}')");
        await_rows(&mut client, &faults, "0");
    }
    assert_old_release_cannot_join(&mut nodes, old);
}

fn assert_old_release_cannot_join(nodes: &mut Nodes, old: PathBuf) {
    // With the extension, the node would fail to read the catalog before it registers.
    define(nodes, "DROP EXTENSION tsm_system_rows");
    let member = nodes.rpc_address(1).to_owned();
    let late = nodes.declare(Role::Node, "late", &["--join", &member]);
    nodes.use_program(old);
    nodes.spawn(late);
    assert_ne!(nodes.await_end(late), Some(0));
    assert!(nodes.log(late).contains("runs a later release"), "{}", nodes.log(late));
    assert_eq!(run(&mut nodes.client(0), "SELECT count(*) FROM partita.workers"), "3");
}

fn assert_new_feature_is_refused(nodes: &Nodes, upgraded_count: usize) {
    for node in 0..3 {
        let report = refusal(&mut nodes.client(node), NEW_FEATURE);
        let expected = if node < upgraded_count { "55000" } else { "0A000" };
        assert_eq!(report.code, expected, "node {node}: {report:?}");
    }
    for node in 0..upgraded_count {
        for creation in NEW_KEYS {
            assert_eq!(refusal(&mut nodes.client(node), creation).code, "55000", "{creation}");
        }
    }
}

fn assert_new_feature_works(nodes: &Nodes) {
    await_rows(&mut nodes.client(0), NEW_FEATURE, "");
    let sample = "SELECT count(*) FROM items TABLESAMPLE system_rows(5)";
    for node in 0..3 {
        assert_eq!(run(&mut nodes.client(node), sample), "5");
    }
    define(nodes, &NEW_KEYS.join(";"));
    let duplicate = "INSERT INTO keyed VALUES (ROW('a')), (ROW('A'))";
    assert_eq!(refusal(&mut nodes.client(1), duplicate).code, "23505");
}

/// One node creates and alters a table without a key, and all nodes write to it in between.
fn change_schema(nodes: &Nodes, author: usize, table: &str) {
    let mut clients = [0, 1, 2].map(|node| nodes.client(node));
    let creation = format!(
        "CREATE TABLE {table} (id serial, n int CHECK (n > 0)) WITH (partitions = 3);
        CREATE VIEW {table}_sums AS SELECT count(DISTINCT id), sum(n) FROM {table}"
    );
    for change in [
        creation,
        format!("CREATE INDEX {table}_index ON {table} ((id + n))"),
        format!("ALTER TABLE {table} ADD note text DEFAULT 'new'"),
    ] {
        run(&mut clients[author], &change);
        for client in &mut clients {
            run(client, &format!("BEGIN; INSERT INTO {table} (n) VALUES (1); COMMIT"));
            run(client, &format!("INSERT INTO {table} (n) VALUES (2)"));
        }
    }
    let faults = format!("SELECT count(*) FROM partita.verify_index('{table}_index')");
    for client in &mut clients {
        assert_eq!(refusal(client, &format!("INSERT INTO {table} (n) VALUES (0)")).code, "23514");
        assert_eq!(run(client, &format!("TABLE {table}_sums")), "18|27");
        assert_eq!(run(client, &format!("SELECT DISTINCT note FROM {table}")), "new");
        await_rows(client, &faults, "0");
    }
}

/// The last release does not start in an upgraded directory, and leaves it usable.
fn assert_old_release_refuses(nodes: &mut Nodes, old: PathBuf) {
    nodes.stop(0);
    nodes.use_program(old);
    nodes.spawn(0);
    assert_ne!(nodes.await_end(0), Some(0));
    assert!(nodes.log(0).contains(NEW_MARK), "{}", nodes.log(0));
    nodes.use_program(binary().into());
    nodes.start(0);
    nodes.await_health();
}
