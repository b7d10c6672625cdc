//! The memory budget: statements that handle many times the budget give their answer or 53200, and
//! no process grows with their data.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod constraints;
mod extremes;
mod indexes;
mod locks;

use std::time::Duration;

use tests::client::{Client, ClientError};
use tests::partita::{Cluster, Partita};
use tests::process::Process;

const BUDGET_MB: &str = "64";
/// How far a process may grow beyond its size before a test's statements: the budget, and what the
/// allocator and batches in flight take beside it. Each of the statements handles more than this.
const GROWTH_MB_MAX: u64 = 200;

/// A debug build takes seconds to sort so many bytes.
const STATEMENT_LIMIT: Duration = Duration::from_secs(300);

/// The allocator neither keeps freed pages for a while nor rounds up to huge ones, so that a peak
/// is what was in use.
const ENVIRONMENT: [(&str, &str); 3] =
    [("PARTITA_MEMORY_MB", BUDGET_MB), ("MIMALLOC_PURGE_DELAY", "0"), ("MIMALLOC_ALLOW_THP", "0")];

const TABLES: [&str; 6] = [
    "CREATE TABLE item (id int PRIMARY KEY, v text)",
    "INSERT INTO item SELECT i, lpad(i::text, 10, '0') FROM generate_series(1, 3000) i",
    "CREATE TABLE doc (id int PRIMARY KEY, body text)",
    "INSERT INTO doc VALUES (1, repeat('x', 100000)), (2, 'unread')",
    "CREATE TABLE hit (id int PRIMARY KEY, doc int)",
    "INSERT INTO hit SELECT i, CASE WHEN i <= 3000 THEN 1 ELSE 3 END FROM generate_series(1, \
     3002) i",
];

/// Each makes 3,000 values of 100 kB, and must never have all of them at once.
const STREAMED: [(&str, &str); 15] = [
    (
        "SELECT sum(octet_length(w)) FROM (SELECT string_agg(repeat(v, 7), '') OVER (ORDER BY id) \
         AS w FROM item) x",
        "315105000",
    ),
    (
        "SELECT sum(octet_length(w)) FROM (SELECT string_agg(repeat(v, 100), '') OVER (PARTITION \
         BY id % 30) AS w FROM item) x",
        "300000000",
    ),
    ("SELECT sum(octet_length(repeat(v, 10000))) FROM item", "300000000"),
    ("SELECT count(*) FROM item WHERE octet_length(repeat(v, 10000)) > id", "3000"),
    ("SELECT octet_length(max(repeat(v, 10000))) FROM item", "100000"),
    ("SELECT sum(octet_length(repeat(v || (random() >= 0)::int, 10000))) FROM item", "330000000"),
    (
        "SELECT sum(octet_length(w)) FROM (SELECT (SELECT body FROM doc WHERE id = 1) AS w FROM \
         item OFFSET 1) x",
        "299900000",
    ),
    (
        "SELECT sum(octet_length(body) + hit.id - hit.id) FROM doc JOIN hit ON hit.doc = doc.id",
        "300000000",
    ),
    (
        "SELECT sum(octet_length(body) + hit.id - hit.id) FROM hit JOIN doc ON hit.doc = doc.id",
        "300000000",
    ),
    (
        "SELECT count(*), count(hit.id), sum(octet_length(body)) FROM doc FULL JOIN hit ON \
         hit.doc = doc.id",
        "3003|3002|300000006",
    ),
    (
        "SELECT count(*), count(hit.id), sum(octet_length(body)) FROM hit FULL JOIN doc ON \
         hit.doc = doc.id",
        "3003|3002|300000006",
    ),
    (
        "SELECT count(*), count(hit.id), sum(octet_length(body)) FROM doc LEFT JOIN hit ON \
         hit.doc + doc.id < 3",
        "3001|3000|300000006",
    ),
    ("SELECT sum(octet_length(body) + item.id - item.id) FROM doc, item", "300018000"),
    (
        "SELECT sum(n), sum(octet_length(body)) FROM (SELECT body, generate_series(1, 3000) AS n \
         FROM doc) x",
        "9003000|300018000",
    ),
    (
        "SELECT sum(octet_length(d.body)) FROM hit, LATERAL (SELECT body FROM doc WHERE doc.id <= \
         hit.doc ORDER BY doc.id LIMIT 1) d",
        "300200000",
    ),
];

/// These need all their rows at once, in a file.
const SPILLED: [(&str, &str); 4] = [
    (
        "SELECT count(*) FROM (SELECT repeat(v, 10000) AS w FROM item OFFSET 1) a JOIN (SELECT \
         repeat(v, 10000) AS w FROM item OFFSET 2) b USING (w)",
        "2998",
    ),
    (
        "SELECT count(*), left(min(w), 10) FROM (SELECT repeat(v, 10000) AS w FROM item ORDER BY \
         1 OFFSET 1) x",
        "2999|0000000002",
    ),
    (
        "SELECT count(*), sum(octet_length(w)) FROM (SELECT repeat(v, 10000) AS w FROM item GROUP \
         BY 1) x",
        "3000|300000000",
    ),
    (
        "SELECT min(n), max(n), sum(octet_length(w)) FROM (SELECT w, count(*) OVER (PARTITION BY \
         (id - 1) / 10) AS n
           FROM (SELECT id, repeat(v, 10000) AS w FROM item LIMIT 3000) y) x",
        "10|10|300000000",
    ),
];

/// These need all their rows at once, in memory.
const REFUSED: [&str; 7] = [
    "SELECT sum(octet_length(w)) FROM (SELECT string_agg(repeat(v, 100), '') OVER () AS w FROM \
     item) x",
    "SELECT octet_length(string_agg(repeat(v, 10000), '')) FROM item",
    "SELECT cardinality(array_agg(repeat(v, 10000))) FROM item",
    "SELECT cardinality(array_agg(repeat(v, 10000) ORDER BY id)) FROM item",
    "SELECT max(w), max(n) FROM (SELECT w, count(*) OVER () AS n FROM (SELECT repeat(v, 10000) AS \
     w FROM item GROUP BY 1) y) x",
    "WITH RECURSIVE r (n, w) AS (SELECT id, repeat(v, 10000) FROM item UNION SELECT n + 1, w FROM \
     r WHERE n < 0) SELECT count(*) FROM r",
    "SELECT count(*) FROM (SELECT generate_series(1, 40000000 + id) FROM doc) x",
];

fn peak_mb(process: &Process) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<u64>().unwrap() / 1024
}

/// A session, and the processes that must not grow while it runs statements.
struct MonitoredSession<'a> {
    client: Client,
    /// Each with its peak before the statements.
    processes: Vec<(&'a Process, u64)>,
}

impl<'a> MonitoredSession<'a> {
    fn new(mut client: Client, processes: &[&'a Process]) -> Self {
        client.set_limit(STATEMENT_LIMIT);
        for sql in TABLES {
            client.execute(sql).unwrap();
        }
        Self {
            client,
            processes: processes.iter().map(|process| (*process, peak_mb(process))).collect(),
        }
    }

    /// The rows with `|` between their values, the tag of a statement without rows, or the
    /// SQLSTATE.
    fn run(&mut self, sql: &str) -> String {
        let shown = match self.client.execute(sql) {
            Ok(answer) if answer.columns.is_none() => answer.tag,
            Ok(answer) => {
                let row = |row: Vec<Option<String>>| {
                    row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|")
                };
                answer.rows.into_iter().map(row).collect::<Vec<_>>().join("\n")
            }
            Err(ClientError::Server(report)) => {
                eprintln!("{sql}: {report} {:?}", report.detail);
                report.code
            }
            Err(error) => panic!("{sql}: {error}"),
        };
        for (process, before) in &self.processes {
            let peak = peak_mb(process);
            assert!(
                peak <= before + GROWTH_MB_MAX,
                "{sql}: a process grew from {before} MB to {peak} MB"
            );
        }
        shown
    }

    fn expect(&mut self, statements: &[(&str, &str)]) {
        for (sql, expected) in statements {
            assert_eq!(self.run(sql), *expected, "{sql}");
        }
    }
}

fn with_one_process(test: impl FnOnce(&mut MonitoredSession<'_>)) {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &["--workers", "2"], &ENVIRONMENT).unwrap();
    test(&mut MonitoredSession::new(
        Client::connect(partita.address()).unwrap(),
        &[&partita.process],
    ));
}

#[test]
fn wide_rows_pass_in_small_batches() {
    with_one_process(|watched| watched.expect(&STREAMED));
}

#[test]
fn the_rows_of_a_large_load_stay_locked_without_a_lock_each() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &[], &ENVIRONMENT).unwrap();
    let [mut loader, mut other] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    let rows = |from: u32, to: u32| {
        format!("INSERT INTO t SELECT i, i FROM generate_series({from}, {to}) i")
    };
    loader.set_limit(STATEMENT_LIMIT);
    loader.execute("CREATE TABLE t (id int PRIMARY KEY, code int UNIQUE)").unwrap();
    // The first statement takes more locks than this budget keeps in the table.
    let load = [&rows(1, 40_000), &rows(40_001, 40_010), "SAVEPOINT s", &rows(40_011, 40_020)];
    loader.execute(&format!("BEGIN; {}; DELETE FROM t WHERE id = 40003", load.join(";"))).unwrap();
    other.execute("SET lock_timeout = '50ms'").unwrap();
    let mut insert =
        |id: i32, code: i32| match other.execute(&format!("INSERT INTO t VALUES ({id}, {code})")) {
            Ok(answer) => answer.tag,
            Err(ClientError::Server(report)) => report.code,
            Err(error) => panic!("{error}"),
        };
    for (id, code) in [(1, 0), (40_001, 0), (0, 40_002), (40_003, 0), (40_011, 0)] {
        assert_eq!(insert(id, code), "55P03", "{id} {code}");
    }
    assert_eq!(insert(50_000, 50_000), "INSERT 0 1");
    loader.execute("ROLLBACK TO s").unwrap();
    assert_eq!(insert(40_011, 40_012), "INSERT 0 1");
    assert_eq!([insert(40_003, 0), insert(40_004, 0)], ["55P03"; 2]);
    loader.execute("COMMIT").unwrap();
    assert_eq!([insert(40_003, 0), insert(40_005, 0), insert(0, 40_002)], ["23505"; 3]);
}

/// The keys alone are larger than the budget.
#[test]
fn a_statement_changes_any_number_of_rows() {
    let rows = "SELECT lpad(i::text, 500, '0') AS id, i FROM generate_series(1, 100000) i";
    with_one_process(|watched| {
        watched.expect(&[
            ("CREATE TABLE t (id text PRIMARY KEY, n int)", "CREATE TABLE"),
            (&format!("INSERT INTO t {rows}"), "INSERT 0 100000"),
            ("UPDATE t SET n = n - id::int", "UPDATE 100000"),
            (
                &format!("INSERT INTO t {rows} ON CONFLICT (id) DO UPDATE SET n = t.n + 1"),
                "INSERT 0 100000",
            ),
            (
                &format!(
                    "MERGE INTO t USING ({rows}) s ON t.id = s.id WHEN MATCHED AND i % 2 = 0 THEN \
                     DELETE WHEN MATCHED THEN UPDATE SET n = n + i"
                ),
                "MERGE 100000",
            ),
            ("SELECT count(*), min(n - id::int), max(n - id::int) FROM t", "50000|1|1"),
        ]);
    });
}

#[test]
fn the_rows_of_a_large_update_stay_locked_in_their_modes() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &[], &ENVIRONMENT).unwrap();
    let [mut writer, mut other] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    writer.set_limit(STATEMENT_LIMIT);
    writer.execute("CREATE TABLE t (id int PRIMARY KEY, n int)").unwrap();
    writer.execute("INSERT INTO t SELECT i, 0 FROM generate_series(1, 100001) i").unwrap();
    // This budget spills at 81,920 locks.
    let update = |ids: &str| format!("UPDATE t SET n = 1 WHERE id BETWEEN {ids}");
    let (first, second) = (update("1 AND 30000"), update("30001 AND 100000"));
    writer.execute(&format!("BEGIN; {first}; SAVEPOINT s; {second}")).unwrap();
    let mut is_free = |id: i32, mode: &str| {
        let sql = format!("SELECT FROM t WHERE id = {id} FOR {mode} SKIP LOCKED");
        other.execute(&sql).unwrap().rows.len() == 1
    };
    let shared = [1, 30_001, 100_000, 100_001].map(|id| is_free(id, "SHARE"));
    assert_eq!(shared, [false, false, false, true]);
    assert_eq!([2, 30_002].map(|id| is_free(id, "KEY SHARE")), [true; 2]);
    writer.execute("ROLLBACK TO s").unwrap();
    let exclusive = [1, 3, 30_001, 30_003].map(|id| is_free(id, "UPDATE"));
    assert_eq!(exclusive, [false, false, true, true]);
    writer.execute("COMMIT").unwrap();
    assert_eq!([1, 4].map(|id| is_free(id, "UPDATE")), [true; 2]);
}

#[test]
fn short_fields_of_large_values_are_not_all_parsed_ahead() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("rows");
    let rows: String = (1..=24_000).map(|id| format!("{id}\tx\n")).collect();
    std::fs::write(&file, rows).unwrap();
    with_one_process(|watched| {
        watched.expect(&[
            ("CREATE TABLE t (id int PRIMARY KEY, c char(100000))", "CREATE TABLE"),
            (&format!("COPY t FROM '{}' WHERE id % 1000 = 0", file.display()), "COPY 24"),
        ]);
    });
}

#[test]
fn sorts_and_groups_spill() {
    with_one_process(|watched| watched.expect(&SPILLED));
}

#[test]
fn with_queries_that_run_once_spill() {
    let wide = "id, repeat(v, 10000) AS w, random() AS r";
    let twice = "SELECT count(*), sum(octet_length(w)) FROM x WHERE r <= (SELECT max(r) FROM x)";
    let delete = "DELETE FROM hit WHERE id IN (SELECT -id FROM x)";
    with_one_process(|watched| {
        for with in [
            format!("x AS (SELECT {wide} FROM item)"),
            format!("x AS (SELECT {wide} FROM item), d AS ({delete})"),
            format!("x AS (UPDATE item SET v = v RETURNING {wide})"),
        ] {
            watched.expect(&[(&format!("WITH {with} {twice}"), "3000|300000000")]);
        }
    });
}

#[test]
fn what_cannot_spill_is_refused_and_gives_its_memory_back() {
    with_one_process(|watched| {
        for sql in REFUSED {
            watched.expect(&[
                (sql, "53200"),
                ("SELECT octet_length(string_agg(repeat(v, 500), '')) FROM item", "15000000"),
            ]);
        }
    });
}

/// The probe side becomes wide and narrow again, so that a join changes its batch size as it runs.
#[test]
fn a_join_keeps_its_rows_when_their_width_changes() {
    let probe = "(SELECT i, CASE WHEN i % 9000 = 0 THEN repeat('y', i * 20) ELSE '' END AS w FROM \
                 generate_series(1, 30000) i OFFSET 1) p";
    let build = "(SELECT id * 20 AS k, v FROM item) b";
    with_one_process(|watched| {
        for (kind, expected) in [
            ("", "1500|1500|1500"),
            ("LEFT", "3000|3000|1500"),
            ("RIGHT", "29999|1500|29999"),
            ("FULL", "31499|3000|29999"),
        ] {
            watched.expect(&[(
                &format!(
                    "SELECT count(*), count(v), count(w) FROM {build} {kind} JOIN {probe} ON k = i"
                ),
                expected,
            )]);
        }
    });
}

#[test]
fn cursors_and_results_that_are_computed_ahead_spill() {
    with_one_process(|watched| {
        watched.expect(&[
            (
                "CREATE FUNCTION same(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN n; END'",
                "CREATE FUNCTION",
            ),
            ("BEGIN", "BEGIN"),
            (
                "DECLARE calls CURSOR FOR SELECT same(id), repeat(v, 10000) FROM item",
                "DECLARE CURSOR",
            ),
            ("MOVE ALL IN calls", "MOVE 3000"),
            ("CLOSE calls", "CLOSE CURSOR"),
        ]);
        // Each is within what one cursor may keep in memory.
        for n in 0..20 {
            watched.expect(&[
                (
                    &format!(
                        "DECLARE c{n} SCROLL CURSOR FOR SELECT id, repeat(v, 10000) FROM item \
                         WHERE id <= 150"
                    ),
                    "DECLARE CURSOR",
                ),
                (&format!("MOVE ALL IN c{n}"), "MOVE 150"),
            ]);
        }
        let first = watched.run("FETCH FIRST FROM c19");
        let (id, value) = first.split_once('|').unwrap();
        assert!(value == format!("{id:0>10}").repeat(10_000), "row {id} has another value");
    });
}

#[test]
fn the_spill_directory_is_cleared_at_start() {
    let directory = tempfile::tempdir().unwrap();
    Partita::start(directory.path(), 1).unwrap().stop();
    let left = directory.path().join("data/spill/left");
    std::fs::write(&left, "of a statement that was killed").unwrap();
    let _partita = Partita::start(directory.path(), 1).unwrap();
    assert!(!left.exists());
}

/// The worker has a budget of its own. The writes are of several pieces each, and no larger: a
/// debug build stores only a few MB a second.
#[test]
fn a_cluster_reads_and_writes_in_pieces() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    cluster.restart_worker_with(0, &ENVIRONMENT).unwrap();
    cluster.restart_coordinator_with(0, &ENVIRONMENT).unwrap();
    let client = Client::connect(cluster.address()).unwrap();
    let mut watched = MonitoredSession::new(
        client,
        &[&cluster.coordinators[0].process, &cluster.workers[0].process],
    );
    watched.expect(&STREAMED[2..5]);
    watched.expect(&SPILLED[..1]);
    // What storage takes for written rows is not the subject here.
    watched.processes.truncate(1);
    watched.expect(&[
        ("CREATE TABLE big (id int PRIMARY KEY, w text) WITH (partitions = 1)", "CREATE TABLE"),
        (
            "INSERT INTO big SELECT id, repeat(v, 10000) FROM item WHERE id <= 200 ON CONFLICT DO \
             NOTHING",
            "INSERT 0 200",
        ),
        ("UPDATE big SET w = w || id % 10", "UPDATE 200"),
        (
            "SELECT sum(octet_length(w)), sum(right(w, 1)::int), sum(left(w, 10)::int - id) FROM \
             big",
            "20000200|900|0",
        ),
        ("SELECT count(*) FROM (SELECT id FROM big FOR UPDATE) x", "200"),
        (
            "MERGE INTO big USING (SELECT id FROM hit WHERE id <= 202) hit ON big.id = hit.id \
             WHEN MATCHED AND big.id % 2 = 0 THEN DELETE
               WHEN MATCHED THEN UPDATE SET w = left(w, 10) WHEN NOT MATCHED THEN INSERT VALUES \
             (hit.id, hit.id::text)",
            "MERGE 202",
        ),
        ("SELECT count(*), sum(w::int - id) FROM big", "102|0"),
    ]);
}

/// More rows than are locked or returned at a time, so that pieces meet each other's rows.
#[test]
fn pieces_of_a_statement_agree() {
    with_one_process(|watched| {
        let proposed = "INSERT INTO big SELECT i % 3000, repeat('x', 1000) FROM \
                        generate_series(1, 6000) i ON CONFLICT (id) DO";
        watched.expect(&[
            ("CREATE TABLE big (id int PRIMARY KEY, w text)", "CREATE TABLE"),
            (&format!("{proposed} UPDATE SET w = ''"), "21000"),
            (&format!("{proposed} NOTHING"), "INSERT 0 3000"),
            (
                "WITH changed AS (UPDATE big SET w = w || id RETURNING id, w, (SELECT \
                 max(octet_length(w)) FROM big) AS before)
                   SELECT count(*), sum(substr(w, 1001)::int - id), max(before) FROM changed",
                "3000|0|1000",
            ),
        ]);
        assert_eq!(watched.run("DELETE FROM big RETURNING id, w").lines().count(), 3000);
    });
}

/// Each side has 80 MB, and is joined by a column that it is not partitioned by.
#[test]
fn large_tables_join_at_the_workers_and_not_at_the_coordinator() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 3).unwrap();
    let mut client = Client::connect(cluster.address()).unwrap();
    client.set_limit(STATEMENT_LIMIT);
    for (table, key) in [("sent", "i"), ("received", "40001 - i")] {
        client
            .execute(&format!(
                "CREATE TABLE {table} (id int PRIMARY KEY, k int, body text) WITH (partitions = 6)"
            ))
            .unwrap();
        client
            .execute(&format!(
                "INSERT INTO {table} SELECT i, {key}, lpad(i::text, 2000) FROM generate_series(1, \
                 40000) i"
            ))
            .unwrap();
    }
    (0..3).for_each(|at| cluster.restart_worker_with(at, &ENVIRONMENT).unwrap());
    cluster.restart_coordinator_with(0, &ENVIRONMENT).unwrap();
    let coordinator = &cluster.coordinators[0].process;
    let processes: Vec<&Process> = cluster.workers.iter().map(|worker| &worker.process).collect();
    let mut watched =
        MonitoredSession::new(Client::connect(cluster.address()).unwrap(), &processes);
    let join = "SELECT count(*), count(*) FILTER (WHERE s.body < r.body) FROM sent s JOIN \
                received r USING (k)";
    // A peak also counts the pages of the program, which this brings in.
    watched.expect(&[
        ("SET partita.executor = batch", "SET"),
        (&format!("{join} WHERE s.id % 1000 = 0 AND r.id < 0"), "0|0"),
    ]);
    let before = peak_mb(coordinator);
    watched.expect(&[(join, "40000|20000")]);
    let plan = watched.run(&format!("EXPLAIN (ANALYZE) {join}"));
    let bytes = plan
        .split_once(" bytes=")
        .and_then(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok());
    assert!(
        plan.matches("Shuffle").count() == 2 && bytes.is_some_and(|bytes| bytes < 100_000),
        "{plan}"
    );
    assert!(
        peak_mb(coordinator) < before + 40,
        "the coordinator grew from {before} MB to {} MB",
        peak_mb(coordinator)
    );
}
