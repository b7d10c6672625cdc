//! A worker is gone: what it held can be dropped, the rest goes on, and nothing of it returns with
//! the worker.

use std::process::Command;

use tests::client::Client;
use tests::partita::Cluster;
use tests::process::PROCESS_LIMIT;
use tests::{postgres, wait};

fn run(client: &mut Client, sql: &str) {
    client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
}

fn value(client: &mut Client, sql: &str) -> String {
    client.value(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).unwrap()
}

fn wait_for_workers(client: &mut Client, up: &str) {
    let counted = wait::until(PROCESS_LIMIT, || {
        (value(client, "SELECT count(*) FROM partita.workers WHERE state = 'up'") == up)
            .then_some(())
    });
    assert!(counted.is_some(), "there are never {up} workers up");
}

/// The first worker is the harder one to lose: it also keeps the locks on names.
#[test]
fn the_tables_of_a_lost_worker_can_be_dropped() {
    let directory = tempfile::Builder::new().prefix("partita-lost-worker-").tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 2).unwrap();
    let mut client = Client::connect(cluster.address()).unwrap();
    let spread = |name: &str| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, v int UNIQUE) WITH (partitions = 8); INSERT \
             INTO {name} SELECT g, g FROM generate_series(1, 50) g"
        )
    };
    run(
        &mut client,
        &format!(
            "CREATE SCHEMA s; {}; {}; CREATE INDEX by_v ON t (v) WITH (scope = global)",
            spread("t"),
            spread("s.t")
        ),
    );
    run(&mut client, "CREATE VIEW over_t AS SELECT * FROM t");
    run(&mut client, "CREATE DATABASE other");
    let other =
        tests::client::Address { database: "other".to_owned(), ..cluster.address().clone() };
    run(&mut Client::connect(&other).unwrap(), &spread("t"));

    cluster.workers[0].process.kill();
    wait_for_workers(&mut client, "1");
    client.execute("SELECT count(*) FROM t").unwrap_err();
    for sql in [
        "DROP INDEX by_v",
        "BEGIN; DROP TABLE t CASCADE; ROLLBACK",
        "DROP TABLE t CASCADE",
        "DROP SCHEMA s CASCADE",
        "DROP DATABASE other",
    ] {
        run(&mut client, sql);
    }
    run(&mut client, &spread("t"));
    run(&mut client, "DELETE FROM t WHERE id > 7");
    let dump = Command::new(postgres::program("pg_dump"))
        .args(["--inserts", &cluster.address().dsn()])
        .output()
        .unwrap();
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    assert_eq!(String::from_utf8_lossy(&dump.stdout).matches("INSERT INTO").count(), 7);

    cluster.restart_worker(0).unwrap();
    wait_for_workers(&mut client, "2");
    run(&mut client, &format!("CREATE SCHEMA s; {}", spread("s.t")));
    assert_eq!(
        value(&mut client, "SELECT (SELECT count(*) FROM t) || ' ' || (SELECT count(*) FROM s.t)"),
        "7 50"
    );
}
