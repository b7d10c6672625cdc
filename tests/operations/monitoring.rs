//! Metrics, probes, statistics, the log of slow statements, and `partita status`.

use std::process::Command;

use regex::Regex;
use tests::client::Client;
use tests::nodes::{Nodes, Role, client_port};
use tests::partita::Partita;
use tests::wait;

use super::{curl, operator, outcome};
use crate::cluster::replication::{SOON, await_rows, directory, refusal, run};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, v int, w int) WITH (partitions = 6); \
                     CREATE INDEX by_v ON t (v) WITH (scope = global, maintenance = async); \
                     CREATE INDEX by_w ON t (w)";

const OPEN_METRICS: [&str; 2] = ["--header", "Accept: application/openmetrics-text"];

/// The sum of the series that begin so.
pub(crate) fn metric(port: u16, series: &str) -> f64 {
    let (status, text) = curl(&format!("http://127.0.0.1:{port}/metrics"), &[]);
    assert!(status == 200 && text.ends_with("# EOF\n"), "{status} {text}");
    text.lines()
        .filter(|line| line.starts_with(series))
        .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
        .sum()
}

/// Every series that the manual names is served.
fn assert_serves_documented_series(port: u16) {
    let (manual, served) = (
        std::fs::read_to_string(tests::workspace_directory().join("docs/operate/monitoring.md"))
            .unwrap(),
        curl(&format!("http://127.0.0.1:{port}/metrics"), &OPEN_METRICS).1,
    );
    for name in Regex::new(r"partita_(\w+?)(_total|_bucket|_count)?\b")
        .unwrap()
        .captures_iter(&manual)
        .map(|found| found[1].to_owned())
    {
        assert!(served.contains(&format!("# TYPE partita_{name} ")), "{name}");
    }
}

fn promtool(arguments: &[&str], input: &str) {
    let folder = directory();
    let path = folder.path().join("input");
    std::fs::write(&path, input).unwrap();
    let mut promtool = Command::new(tests::installed("apps/prometheus/usr", "promtool"));
    outcome(promtool.args(arguments).stdin(std::fs::File::open(path).unwrap())).unwrap();
}

fn assert_prometheus_accepts(port: u16) {
    let url = format!("http://127.0.0.1:{port}/metrics");
    let texts = [curl(&url, &[]).1, curl(&url, &OPEN_METRICS).1];
    promtool(&["check", "metrics"], &texts[0]);
    // promtool does not notice a histogram without its last bucket.
    for text in texts {
        let histograms = text.matches("_seconds_count").count();
        assert!(histograms > 0 && text.matches("le=\"+Inf\"").count() == histograms, "{text}");
    }
}

#[test]
fn prometheus_accepts_the_metrics_of_each_role_and_the_alert_rules() {
    let folder = directory();
    let mut nodes = Nodes::new(folder.path());
    for role in [Role::Catalog, Role::Worker, Role::Coordinator] {
        let port = client_port();
        nodes.add(role, &["--http", &port.to_string()]);
        assert_prometheus_accepts(port);
    }
    let manual =
        std::fs::read_to_string(tests::workspace_directory().join("docs/operate/monitoring.md"))
            .unwrap();
    let rules = manual.split("```").find_map(|block| block.strip_prefix("yaml")).unwrap();
    promtool(&["check", "rules", "/dev/stdin"], rules);
}

#[test]
fn status_counts_the_partitions_of_all_databases() {
    let folder = directory();
    let partita = Partita::start(folder.path(), 1).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, "CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 2)");
    run(&mut client, "CREATE DATABASE shop");
    let mut shop = partita.address().clone();
    shop.database = "shop".to_owned();
    run(
        &mut Client::connect(&shop).unwrap(),
        "CREATE TABLE t (id int PRIMARY KEY, v text) WITH (partitions = 8); INSERT INTO t SELECT \
         g, repeat('x', 500) FROM generate_series(1, 100) g",
    );
    let counts = "SELECT partitions, bytes, total_partitions FROM partita.workers";
    assert_eq!(run(&mut client, counts), "2|0|10");
    let printed = outcome(&mut operator(partita.address(), &["status"])).unwrap();
    assert!(Regex::new(r" 10 +\d+ kB").unwrap().is_match(&printed), "{printed}");
}

#[test]
fn merges_of_table_files_are_counted() {
    let (folder, port) = (directory(), client_port());
    let partita = Partita::start_with(folder.path(), &["--http", &port.to_string()], &[]).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, "CREATE TABLE t (id int PRIMARY KEY)");
    assert_eq!(metric(port, "partita_merged_bytes_total"), 0.0);
    for first in 0..4 {
        run(&mut client, &format!("INSERT INTO t SELECT generate_series({first}, 999, 4)"));
        run(&mut client, "CHECKPOINT");
    }
    let has_ended = || {
        metric(port, "partita_merged_bytes_total") > 0.0
            && metric(port, "partita_pending_merges") == 0.0
    };
    wait::until(SOON, || has_ended().then_some(())).unwrap();
}

#[test]
fn three_nodes_show_their_work_and_their_troubles() {
    let (folder, ports) = (directory(), [(); 3].map(|()| client_port()));
    let mut nodes = Nodes::new(folder.path());
    ports.iter().for_each(|port| _ = nodes.add(Role::Node, &["--http", &port.to_string()]));
    nodes.await_health();
    let mut clients = [0, 1].map(|node| nodes.client(node));
    run(&mut clients[0], "ALTER SYSTEM SET partita.rebalance = manual");
    run(&mut clients[0], TABLE);
    run(&mut clients[0], "INSERT INTO t SELECT g, g, g FROM generate_series(1, 600) g");
    (1..=10)
        .for_each(|id| _ = run(&mut clients[id % 2], &format!("SELECT v FROM t WHERE id = {id}")));
    (1..=4).for_each(|least| {
        _ = run(&mut clients[least % 2], &format!("SELECT sum(v) FROM t WHERE v + w > {least}"))
    });
    refusal(&mut clients[0], "INSERT INTO t VALUES (1)");
    run(
        &mut clients[0],
        "SELECT partita.wait_plan(partita.move_partition(partition_id, worker % 3 + 1)) FROM \
         partita.partitions WHERE relation = 't'::regclass LIMIT 1",
    );
    let calls = "SELECT calls, rows, mean_partitions, plan LIKE 'Route: %' FROM \
                 pg_stat_statements WHERE query LIKE 'SELECT %v% FROM t WHERE %$1' ORDER BY 1";
    assert_eq!(run(&mut nodes.client(2), calls), "4|4|6|t 10|10|1|t");
    await_rows(
        &mut clients[1],
        "SELECT count(DISTINCT coordinator), sum(statements_per_s) > 0 FROM partita.throughput",
        "3|t",
    );

    assert_eq!(metric(ports[1], "partita_statement_seconds_count{route=\"single\"}"), 5.0);
    assert_eq!(metric(ports[0], "partita_errors_total{class=\"23\"}"), 1.0);
    for counted in [
        "two_phase_commits_total",
        "log_sync_seconds_count",
        "raft_commit_seconds_count",
        "moved_bytes_total",
        "resident_memory",
        "disk_available",
    ] {
        assert!(
            ports.iter().map(|port| metric(*port, &format!("partita_{counted}"))).sum::<f64>()
                > 0.0,
            "{counted}"
        );
    }
    assert_eq!(metric(ports[2], "partita_raft_replicas"), 4.0);
    let printed =
        wait::until(SOON, || outcome(&mut operator(nodes.address(0), &["status"])).ok()).unwrap();
    assert!(
        printed.contains(nodes.rpc_address(2)) && printed.contains("The cluster is healthy"),
        "{printed}"
    );

    let probe = |path: &str| curl(&format!("http://127.0.0.1:{}/{path}", ports[0]), &[]).0;
    run(&mut clients[0], "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    nodes.kill(2);
    wait::until(SOON, || {
        (probe("ready") == 200
            && metric(ports[0], "partita_health_problems{kind=\"worker_down\"}") == 1.0)
            .then_some(())
    })
    .unwrap();
    let output = operator(nodes.address(0), &["status"]).output().unwrap();
    assert!(
        output.status.code() == Some(2)
            && String::from_utf8_lossy(&output.stdout).contains("worker_down"),
        "{output:?}"
    );
    assert_serves_documented_series(ports[0]);
    assert_prometheus_accepts(ports[0]);
    nodes.kill(1);
    wait::until(SOON, || (probe("ready") == 503).then_some(())).unwrap();
    assert_eq!(probe("health"), 200);
}

#[test]
fn uses_of_tables_and_indexes_are_counted() {
    let folder = directory();
    let partita = Partita::start(folder.path(), 2).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(
        &mut client,
        &format!(
            "{TABLE}; INSERT INTO t SELECT g, g, g % 1000 FROM generate_series(1, 3000) g; CREATE \
             ROLE plain"
        ),
    );
    let tables = "SELECT seq_scan, seq_tup_read, idx_scan, idx_tup_fetch, n_tup_ins, n_tup_upd, \
                  n_tup_del FROM pg_stat_user_tables";
    assert_eq!(run(&mut client, tables), "0|0|0|0|3000|0|0");
    for sql in [
        "SELECT * FROM t WHERE id = 1",
        "SELECT * FROM t WHERE w = 5",
        "UPDATE t SET v = 0 WHERE id = 2",
        "DELETE FROM t WHERE id = 3",
        "SELECT sum(v + w) FROM t",
    ] {
        run(&mut client, sql);
    }
    assert_eq!(run(&mut client, tables), "1|2999|4|6|3000|1|1");
    assert_eq!(
        run(
            &mut client,
            "SELECT indexrelname, idx_scan, idx_tup_read FROM pg_stat_user_indexes ORDER BY 1"
        ),
        "by_v|0|0 by_w|1|3 t_pkey|3|3"
    );

    run(
        &mut client,
        "CREATE EXTENSION pg_stat_statements; ALTER ROLE plain PASSWORD 'hidden'; SET ROLE plain",
    );
    assert_eq!(
        run(
            &mut client,
            "SELECT DISTINCT query, queryid, plan FROM pg_stat_statements WHERE userid = 10"
        ),
        "<insufficient privilege>|NULL|NULL"
    );
    for reset in ["pg_stat_reset", "pg_stat_statements_reset"] {
        assert_eq!(refusal(&mut client, &format!("SELECT {reset}()")).code, "42501");
    }
    assert_eq!(
        run(
            &mut client,
            "RESET ROLE; SELECT query FROM pg_stat_statements WHERE query LIKE 'ALTER ROLE%'"
        ),
        "ALTER ROLE plain PASSWORD $1"
    );
    run(&mut client, "SELECT pg_stat_reset(), pg_stat_statements_reset()");
    assert_eq!(run(&mut client, "SELECT count(*) FROM pg_stat_statements"), "1");
    assert_eq!(run(&mut client, tables), "0|0|0|0|0|0|0");
}

#[test]
fn plans_are_logged_with_the_rows_read() {
    let folder = directory();
    let partita = Partita::start_with(folder.path(), &["--log-format", "json"], &[]).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, "CREATE TABLE t AS SELECT n, 'x' AS password FROM generate_series(1, 70) n");
    run(&mut client, "LOAD 'auto_explain'; SET auto_explain.log_min_duration = 0");
    for executor in ["row", "batch"] {
        run(&mut client, &format!("SET partita.executor = {executor}"));
        run(&mut client, "SELECT n FROM t WHERE n < 4");
    }
    run(&mut client, "SELECT n FROM t WHERE password = 'hidden'");
    let log = std::fs::read_to_string(folder.path().join("log")).unwrap();
    let parts = ["Query Text: SELECT n FROM t WHERE n < 4", "Route: ", "Rows Read: 70", "Rows: 3"];
    let plans = log.lines().filter(|line| parts.iter().all(|part| line.contains(part)));
    assert_eq!(plans.count(), 2, "{log}");
    assert!(log.contains("password = $1") && !log.contains("hidden"), "{log}");
}

#[test]
fn slow_statements_are_logged_as_json() {
    let folder = directory();
    let partita = Partita::start_with(folder.path(), &["--log-format", "json"], &[]).unwrap();
    let [mut client, mut other] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    run(&mut client, "SELECT pg_sleep(0.3), 'before'");
    run(&mut other, "ALTER SYSTEM SET log_min_duration_statement = '250ms'");
    assert_eq!(run(&mut client, "SHOW log_min_duration_statement"), "250ms");
    run(&mut client, "SELECT pg_sleep(0.3), 'first \"line\"\nsecond'");
    run(&mut client, "SET log_min_duration_statement = -1; SELECT pg_sleep(0.3), 'excused'");
    run(&mut client, "SET log_min_duration_statement = 0; CREATE ROLE r PASSWORD 'hidden'");
    run(&mut client, "RESET log_min_duration_statement; SELECT pg_sleep(0.3), 'again'");
    let log = std::fs::read_to_string(folder.path().join("log")).unwrap();
    let slow = format!(
        "SELECT j->>'statement' FROM string_to_table($log${}$log$, E'\\n') line, CAST(line AS \
         jsonb) j WHERE (j->>'duration_ms')::float8 > 0",
        log.trim()
    );
    let logged = run(&mut other, &slow);
    for (text, is_there) in [
        ("before", false),
        ("'first \"line\"\nsecond'", true),
        ("excused", false),
        ("PASSWORD $1", true),
        ("hidden", false),
        ("again", true),
    ] {
        assert_eq!(logged.contains(text), is_there, "{text}: {log}");
    }
}
