//! Schema changes cost memory in proportion to what they change, and leave unrelated statements in
//! the cache.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use tests::client::Client;
use tests::partita::{Cluster, Partita};
use tests::wait;

/// Long enough for a machine that does much else.
const SOON: Duration = Duration::from_secs(60);

fn directory() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("partita-schema-size-").tempdir().unwrap()
}

fn run(client: &mut Client, sql: &str) {
    client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
}

/// The memory that a process has allocated and touched, in megabytes.
fn memory_mb(server: &Partita) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.process.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

fn cache_misses(directory: &Path) -> usize {
    std::fs::read_to_string(directory.join("log")).unwrap().matches("statement cache miss").count()
}

/// Each round leaves a cached statement behind. One that kept its catalog would cost about a
/// megabyte.
#[test]
fn cached_statements_keep_no_catalog_alive() {
    let directory = directory();
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    run(&mut client, "begin");
    for n in 0..300 {
        run(
            &mut client,
            &format!(
                "create table t{n} (id serial primary key, a text unique, b int check (b > 0))"
            ),
        );
    }
    run(&mut client, "commit");
    let mut round = |n: usize| {
        run(&mut client, "create temp table x (a int)");
        run(&mut client, &format!("insert into t{n} (a, b) values ('a', 1)"));
        run(&mut client, "drop table x");
    };
    (0..20).for_each(&mut round);
    let before = memory_mb(&server);
    (20..170).for_each(&mut round);
    let after = memory_mb(&server);
    assert!(after < before + 40, "{before} MB before, {after} MB after");
}

#[test]
fn changes_of_other_tables_leave_statements_cached() {
    let directory = directory();
    let server = Partita::start_with(
        directory.path(),
        &[],
        &[("RUST_LOG", "coordinator::statement_cache=debug")],
    )
    .unwrap();
    let (mut user, mut other) =
        (Client::connect(server.address()).unwrap(), Client::connect(server.address()).unwrap());
    run(
        &mut user,
        "create table t (id serial primary key, v int); create view v as select * from t",
    );
    let mut misses_of_statements = || {
        let before = cache_misses(directory.path());
        for sql in [
            "insert into t (v) values (1)",
            "select v from t where id = 1",
            "update t set v = v + 1",
            "select count(*) from v",
        ] {
            run(&mut user, sql);
        }
        cache_misses(directory.path()) - before
    };
    assert!(misses_of_statements() >= 4);
    for change in [
        "create table u (id serial primary key, v int)",
        "create index on u (v)",
        "alter table u add column w int",
        "grant select on u to public",
        "create view of_u as select * from u",
        "truncate u",
        "drop table u cascade",
        "create temp table t (a int)",
        "drop table t",
    ] {
        run(&mut other, change);
        assert_eq!(misses_of_statements(), 0, "after {change}");
    }
    run(&mut other, "create index on t (v)");
    assert!(misses_of_statements() >= 4);
}

/// The steps of an open transaction add up on every node, also over a restart of the catalog, and
/// other sessions see none of them.
#[test]
fn a_long_transaction_in_a_cluster() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 2).unwrap();
    let second = cluster.add_coordinator().unwrap();
    let (mut long, mut other) = (
        Client::connect(cluster.address()).unwrap(),
        Client::connect(cluster.address_of(second)).unwrap(),
    );
    let tables = |client: &mut Client| {
        client
            .value("select count(*) from pg_tables where tablename like 'long%'")
            .unwrap()
            .unwrap()
    };
    run(&mut long, "begin");
    for n in 0..12 {
        run(
            &mut long,
            &format!(
                "create table long{n} (id serial primary key, a int unique); insert into long{n} \
                 (a) values ({n})"
            ),
        );
        run(
            &mut long,
            &format!(
                "savepoint s; drop table long{n}; create table long{n} (b int); rollback to s"
            ),
        );
        run(&mut other, &format!("create table short{n} (id int primary key)"));
        if n == 5 {
            cluster.restart_catalog().unwrap();
            for client in [&mut other, &mut Client::connect(cluster.address()).unwrap()] {
                wait::until(SOON, || {
                    client.execute("create temp table if not exists probe (a int)").ok()
                })
                .unwrap();
            }
        }
    }
    assert_eq!((tables(&mut long), tables(&mut other)), ("12".to_owned(), "0".to_owned()));
    run(&mut long, "commit");
    wait::until(SOON, || (tables(&mut other) == "12").then_some(())).unwrap();
    assert_eq!(other.value("select a from long3 where a = 3").unwrap().as_deref(), Some("3"));
}
