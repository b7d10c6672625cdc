//! Statements that cross nodes: those that a row's owner runs, distant inserts and joins, and local
//! commit timestamps.

use std::collections::HashSet;
use std::time::Duration;

use tests::client::{Client, ClientError};
use tests::nodes::{Nodes, Role, client_port};
use tests::wait;

use super::load::under_load;
use super::{ATTEMPTS, SOON, await_rows, define, directory, run};
use crate::operations::monitoring::metric;

const TABLE: &str = "
    CREATE TABLE t (gone int, id int PRIMARY KEY, n int NOT NULL CHECK (n < 100), m numeric(5, 2),
        s varchar(8), j jsonb, tags text[], at timestamptz, mood mood, p positive, code int);
    CREATE UNIQUE INDEX ON t (id, lower(s));
    CREATE INDEX ON t (m);
    INSERT INTO t SELECT 0, g, g, g, 's' || g, '{}', '{a}', NULL, 'sad', g, g
        FROM generate_series(1, 9) g;
    ALTER TABLE t DROP gone, ADD late int DEFAULT 7";

/// Each with whether the owner commits it.
const STATEMENTS: [(&str, bool); 24] = [
    ("UPDATE t SET n = n + 1 WHERE id = 1", true),
    ("UPDATE t SET n = code, code = n RETURNING 1", false),
    ("UPDATE t SET n = code, code = n WHERE id = 1 RETURNING n, code, id", true),
    ("UPDATE t SET m = m / 3, s = s || 'é' WHERE id = 2 AND n > 1 RETURNING *", true),
    ("UPDATE t SET late = late * 2 WHERE id = 3 RETURNING late", true),
    ("UPDATE t SET j = j || '{\"a\": [1.50]}', tags = tags || 'b'::text WHERE id = 3", true),
    ("UPDATE t SET at = now() - (now() - '2020-01-01'), s = NULL WHERE id = 4 RETURNING s", true),
    ("UPDATE t SET mood = 'glad' WHERE id = 4 RETURNING mood", true),
    ("UPDATE t SET n = CASE WHEN n > 4 THEN 0 ELSE 1 / 1 END WHERE id = 5", true),
    ("UPDATE t SET n = 1 WHERE id = 6 AND s LIKE 's%'", true),
    ("DELETE FROM t WHERE id = 7 AND m = 7 RETURNING s, late", true),
    ("DELETE FROM t WHERE id = 8", true),
    ("DELETE FROM t WHERE id = 8", false),
    ("UPDATE t SET n = 0 WHERE id = 9 AND n = 0", false),
    ("UPDATE t SET n = n / (id - 9) WHERE id = 9", false),
    ("UPDATE t SET n = n + 100 WHERE id = 9", false),
    ("UPDATE t SET n = nullif(n, n) WHERE id = 9", false),
    ("UPDATE t SET m = m * 1000 WHERE id = 9", false),
    ("UPDATE t SET s = s || 'too long' WHERE id = 9", false),
    ("UPDATE t SET p = p - 9 WHERE id = 9", false),
    ("UPDATE t SET n = 2 WHERE id = 9 RETURNING 1 / (n - 2)", false),
    ("UPDATE t SET id = 1 WHERE id = 9", false),
    ("UPDATE t SET n = 3 WHERE id = 9 RETURNING n + 1", false),
    ("SELECT id, n, m, s, j, tags, at IS NULL, mood, p, code, late FROM t ORDER BY m, id", false),
];

/// Three nodes with their HTTP ports.
fn observed(nodes: &mut Nodes) -> [u16; 3] {
    let ports = [(); 3].map(|()| client_port());
    ports.iter().for_each(|port| _ = nodes.add(Role::Node, &["--http", &port.to_string()]));
    nodes.await_health();
    ports
}

/// Gives a table to a worker, and waits until that leads its group.
fn place(client: &mut Client, table: &str, worker: u32) {
    run(client, "ALTER SYSTEM SET partita.rebalance = manual");
    let id =
        format!("SELECT partition_id FROM partita.partitions WHERE relation::text = '{table}'");
    let id = run(client, &id);
    let plan = run(client, &format!("SELECT partita.move_partition({id}, {worker})"));
    run(client, &format!("SELECT partita.wait_plan({plan})"));
    let leader = format!(
        "SELECT worker FROM partita.replicas WHERE group_id = {worker} AND role = 'leader'"
    );
    await_rows(client, &leader, &worker.to_string());
}

#[test]
fn a_statement_that_its_rows_owner_runs_ends_as_it_does_in_a_block() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    let ports = observed(&mut nodes);
    let types = "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN positive int CHECK \
                 (VALUE > 0)";
    define(&nodes, &format!("{types}; {TABLE}"));
    let mut client = nodes.client(0);
    place(&mut client, "t", 3);
    let outcome = |client: &mut Client, sql| match client.execute(sql) {
        Err(ClientError::Server(report)) => Err(report),
        answer => Ok(answer.unwrap()),
    };
    for (sql, is_sent) in STATEMENTS {
        let rows = "SELECT t::text FROM t ORDER BY id";
        run(&mut client, "BEGIN");
        let expected = outcome(&mut client, sql);
        let mut changed = expected.is_ok().then(|| run(&mut client, rows));
        run(&mut client, "ROLLBACK");
        let changed = changed.get_or_insert_with(|| run(&mut client, rows));
        let before = metric(ports[0], "partita_owner_commits");
        assert_eq!(outcome(&mut client, sql), expected, "{sql}");
        assert_eq!(metric(ports[0], "partita_owner_commits") > before, is_sent, "{sql}");
        assert_eq!(&run(&mut client, rows), changed, "{sql}");
    }
}

#[test]
fn a_statement_that_waits_at_its_rows_owner_can_be_cancelled() {
    let directory = directory();
    let nodes = super::cluster(&directory, 3);
    define(&nodes, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)");
    let [mut holder, mut client] = [1, 0].map(|node| nodes.client(node));
    place(&mut client, "t", 3);
    run(&mut holder, "BEGIN; UPDATE t SET n = 10 WHERE id = 1");
    for (limit, code) in [("statement_timeout", "57014"), ("lock_timeout", "55P03")] {
        run(&mut client, &format!("RESET ALL; SET {limit} = 300"));
        assert_eq!(super::refusal(&mut client, "UPDATE t SET n = n + 1 WHERE id = 1").code, code);
    }
    run(&mut client, "RESET ALL");
    run(&mut holder, "COMMIT");
    assert_eq!(run(&mut client, "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n"), "11");
}

#[test]
fn a_row_is_returned_although_its_owner_dies_before_it_answers() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(2);
    let owner = nodes.declare(Role::Node, "owner", &[]);
    let relay = nodes.delay(owner);
    nodes.start(owner);
    nodes.await_health();
    define(
        &nodes,
        "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 5)",
    );
    place(&mut nodes.client(0), "t", 3);
    let statements = [
        "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n",
        "DELETE FROM t WHERE id = 2 RETURNING n",
    ];
    let mut clients = statements.map(|_| nodes.client(0));
    clients.iter_mut().for_each(|client| _ = run(client, "SELECT n FROM t WHERE id = 1"));
    relay.set_millis(2 * SOON.as_millis() as u64);
    let returned = std::thread::scope(|scope| {
        let running = clients.iter_mut().zip(statements);
        let running: Vec<_> =
            running.map(|(client, sql)| scope.spawn(move || run(client, sql))).collect();
        await_rows(&mut nodes.client(owner), "TABLE t", "1|1");
        nodes.kill(owner);
        drop(relay);
        running.into_iter().map(|thread| thread.join().unwrap()).collect::<Vec<_>>()
    });
    assert_eq!(returned, ["1", "5"]);
    await_rows(&mut clients[0], "TABLE t", "1|1");
}

/// Changes a table in every way while blocks insert into it from a distance. Returns their errors.
fn change_under_distant_inserts(nodes: &Nodes, table: &str, delay: Duration) -> Vec<ClientError> {
    define(nodes, &format!("CREATE TABLE {table} (n int)"));
    let mut admin = nodes.client(1);
    place(&mut admin, table, 3);
    let insert = |client: &mut Client, at: usize| {
        client.execute("BEGIN")?;
        client.execute(&format!("INSERT INTO {table} (n) VALUES ({at})"))?;
        if at == 0 {
            client.execute(&format!("SAVEPOINT s; INSERT INTO {table} (n) VALUES (-1)"))?;
            client.execute("ROLLBACK TO s")?;
        }
        client.execute("COMMIT").map(drop)
    };
    let count = format!("SELECT count(*) FROM {table}");
    let changes = [
        format!("ALTER TABLE {table} ADD late int DEFAULT 7"),
        format!("ALTER TABLE {table} ALTER late TYPE bigint"),
        format!("CREATE INDEX CONCURRENTLY ON {table} (n) WITH (scope = global)"),
    ];
    let tallies = under_load((0..3).map(|_| nodes.client(0)).collect(), insert, |load| {
        let locked = run(&mut admin, &format!("BEGIN; LOCK {table} IN SHARE MODE; {count}"));
        wait::pass(20 * delay);
        assert_eq!(run(&mut admin, &count), locked);
        run(&mut admin, "COMMIT");
        load.await_progress();
        place(&mut admin, table, 2);
        place(&mut admin, table, 3);
        for change in &changes {
            load.await_progress();
            run(&mut admin, change);
        }
    });
    let rows = tallies.iter().map(|tally| tally.acknowledged).sum::<u64>().to_string();
    assert_eq!(run(&mut admin, &count), rows);
    assert_eq!(run(&mut admin, &format!("{count} WHERE n IN (0, 1, 2) AND late = 7")), rows);
    tallies.into_iter().filter_map(|tally| tally.error).collect()
}

#[test]
fn inserts_at_a_distant_owner_survive_schema_changes_and_moves() {
    let (directory, delay) = (directory(), Duration::from_millis(12));
    let mut nodes = Nodes::new(directory.path()).grown_to(2);
    let owner = nodes.declare(Role::Node, "owner", &[]);
    let relay = nodes.delay(owner);
    nodes.start(owner);
    nodes.await_health();
    relay.set_millis(delay.as_millis() as u64);
    let mut errors = Vec::new();
    let is_clean = (0..ATTEMPTS).any(|attempt| {
        errors = change_under_distant_inserts(&nodes, &format!("log_{attempt}"), delay);
        errors.is_empty()
    });
    assert!(is_clean, "{errors:?}");
}

#[test]
fn a_distant_join_reads_both_tables_at_one_snapshot() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    // The reader is far from the catalog, whichever node leads it.
    let relays = ["first", "second", "third"].map(|name| {
        let node = nodes.declare(Role::Node, name, &[]);
        let relay = nodes.delay(node);
        nodes.start(node);
        relay
    });
    let coordinator = nodes.add(Role::Coordinator, &["--join", &relays[0].address]);
    nodes.await_health();
    define(
        &nodes,
        "CREATE TABLE heads (id int PRIMARY KEY, item int); INSERT INTO heads VALUES (1, 1); \
         CREATE TABLE chain (id int PRIMARY KEY, is_head bool); \
         INSERT INTO chain SELECT g, g = 1 FROM generate_series(1, 2000) g; ANALYZE",
    );
    let mut reader = nodes.client(coordinator);
    place(&mut reader, "heads", 2);
    place(&mut reader, "chain", 3);
    relays.iter().for_each(|relay| relay.set_millis(10));
    let join = "SELECT is_head, item FROM heads JOIN chain ON chain.id = item WHERE heads.id = 1";
    let advance = "BEGIN; UPDATE heads SET item = item % 2000 + 1 WHERE id = 1; UPDATE chain SET \
                   is_head = NOT is_head WHERE is_head OR id = (SELECT item FROM heads); COMMIT";
    let writer = |client: &mut Client, _| client.execute(advance).map(drop);
    under_load(vec![nodes.client(2)], writer, |_| {
        let mut heads = HashSet::new();
        let has_moved = wait::until(3 * SOON, || {
            let head = run(&mut reader, join);
            assert!(head.starts_with("t|"), "{head}");
            heads.insert(head);
            (heads.len() >= 10).then_some(())
        });
        assert!(has_moved.is_some(), "the reader has seen only {heads:?}");
    });
}

#[test]
fn a_commit_with_a_local_timestamp_is_in_every_later_snapshot() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    let catalog = nodes.declare(Role::Node, "first", &[]);
    let relay = nodes.delay(catalog);
    nodes.start(catalog);
    let ports = [(); 2].map(|()| client_port());
    ports.iter().for_each(|port| _ = nodes.add(Role::Node, &["--http", &port.to_string()]));
    nodes.await_health();
    define(&nodes, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)");
    let [mut reader, mut writer] = [catalog, 2].map(|node| nodes.client(node));
    place(&mut writer, "t", 3);
    relay.set_millis(5);
    let enough = wait::until(SOON + Duration::from_secs(15), || {
        let written = run(&mut writer, "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n");
        let read = run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT sum(n) FROM t");
        run(&mut reader, "COMMIT");
        assert_eq!(read, written);
        (metric(ports[1], "partita_local_timestamps") >= 20.0).then_some(())
    });
    assert!(enough.is_some(), "no commit was stamped locally");
}

#[test]
fn snapshots_from_the_clocks_of_other_nodes_have_every_acknowledged_commit() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    let ports = observed(&mut nodes);
    define(&nodes, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)");
    let [mut reader, mut writer] = [1, 2].map(|node| nodes.client(node));
    place(&mut writer, "t", 3);
    let mut stamped_locally = |source: &str, commits: usize| {
        run(&mut writer, &format!("ALTER SYSTEM SET partita.timestamps = {source}"));
        // Until the promises of the last readings have ended.
        wait::pass(Duration::from_secs(1));
        let before = metric(ports[2], "partita_local_timestamps");
        for _ in 0..commits {
            let written = run(&mut writer, "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n");
            let read = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT sum(n) FROM t";
            assert_eq!(run(&mut reader, read), written);
            run(&mut reader, "COMMIT");
        }
        metric(ports[2], "partita_local_timestamps") - before
    };
    let most = || (stamped_locally("local", 200) > 100.0).then_some(());
    assert!(wait::until(SOON, most).is_some(), "most commits call the oracle");
    assert_eq!(stamped_locally("oracle", 50), 0.0);
}
