//! Scans of large tables: their division among cores, and the rows that they leave in the files.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use tests::client::Client;
use tests::partita::Partita;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;
use tests::wait;

const TABLES: &str = "
    CREATE TABLE facts (id int PRIMARY KEY, thing smallint, big bigint, day date, price numeric(8, 2),
        note text);
    CREATE TABLE heads (id int PRIMARY KEY, kind int) PARTITION BY HASH (id) WITH (partitions = 3);
    CREATE TABLE lines (id int, line int, n int, PRIMARY KEY (id, line)) PARTITION BY HASH (id)
        WITH (colocate_with = 'heads');
    CREATE TABLE twin (id int PRIMARY KEY, note text);
    CREATE TABLE things (id smallint, big bigint, day date)";
const ROWS: &str = "
    INSERT INTO facts SELECT i, nullif(i * 7 % 1000 - 500, 3), (i % 300 - 150)::bigint << 50,
        date '1999-06-01' + i % 700, nullif(i % 900, 5) - 450.25, nullif(md5(i::text) || md5(i || 'x'), md5('8') || md5('8x'))
        FROM generate_series(1, 30000) i;
    INSERT INTO twin SELECT id, note FROM facts WHERE id > 12000;
    INSERT INTO heads SELECT i, i % 50 FROM generate_series(1, 4000) i;
    INSERT INTO lines SELECT i / 4, i % 4, i FROM generate_series(1, 15000) i;
    INSERT INTO things VALUES (-500, -150::bigint << 50, '1999-06-02'), (0, 0, '2001-01-01'),
        (3, 149::bigint << 50, NULL), (499, NULL, '2000-01-01'), (NULL, 1, '1990-01-01');
    ANALYZE";
/// Each is followed by all queries: with the changed rows in memory, and then in files.
const CHANGES: [&str; 2] = [
    "UPDATE facts SET thing = 0, price = 1 WHERE id % 997 = 0; DELETE FROM facts WHERE id % 2000 = 0;
     UPDATE facts SET thing = 1, price = 100 WHERE id % 3000 = 500; UPDATE lines SET n = 0 WHERE id % 500 = 7",
    "ALTER TABLE facts ADD extra int DEFAULT 499; UPDATE facts SET extra = 1, thing = 499 WHERE id > 29000",
];
const JOINED: &str =
    "SELECT count(*), sum(f.id), max(note) FROM facts f JOIN things t ON t.id = thing";
const BOUNDED: &str = "SELECT count(*), sum(id), min(note) FROM facts WHERE price BETWEEN -3 AND 2";
const COLOCATED: &str = "SELECT count(*), sum(n) FROM heads JOIN lines USING (id) WHERE kind = 7";
const QUERIES: [&str; 15] = [
    "SELECT count(*), sum(a.thing) FROM facts a JOIN twin b USING (id)",
    "SELECT count(*), sum(n) FROM heads JOIN (SELECT * FROM lines TABLESAMPLE SYSTEM (100)) l USING (id)",
    JOINED,
    BOUNDED,
    COLOCATED,
    "SELECT count(*), sum(id), count(thing) FROM facts",
    "SELECT md5(string_agg(id::text, '')) FROM (SELECT id FROM facts ORDER BY id DESC OFFSET 1) f",
    "SELECT count(*), sum(f.id) FROM facts f JOIN things t USING (big) WHERE f.day < '2000-01-01'",
    "SELECT count(*), sum(f.id) FROM facts f JOIN things t ON t.day = f.day AND t.id <> thing",
    "SELECT t.id, count(f.id) FROM things t LEFT JOIN facts f ON t.id = thing GROUP BY 1 ORDER BY 1",
    "SELECT count(*), count(t.id) FROM facts f LEFT JOIN things t ON t.id = thing",
    "SELECT count(*) FROM facts WHERE NOT EXISTS (SELECT FROM things t WHERE t.id = thing)",
    "SELECT count(*) FROM things WHERE id NOT IN (SELECT thing FROM facts WHERE id > 1)",
    "SELECT count(*) FROM facts f JOIN things t ON t.id IS NOT DISTINCT FROM thing",
    "SELECT count(*), sum(f.id) FROM things t JOIN (SELECT * FROM facts ORDER BY id LIMIT 5000) f
         ON t.id = thing",
];

fn explained(client: &mut Client, sql: &str) -> String {
    let rows = client.execute(&format!("EXPLAIN (ANALYZE) {sql}")).unwrap().rows;
    Vec::from_iter(rows.into_iter().flatten().flatten()).join("\n")
}

fn rows_read(plan: &str) -> u64 {
    let count = plan.lines().find_map(|line| line.trim().strip_prefix("Rows Read: "));
    count.unwrap_or_else(|| panic!("{plan}")).parse().unwrap()
}

#[test]
fn large_scans_use_all_cores_and_leave_out_only_rows_that_do_not_count() {
    let (postgres, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    let arguments = ["--threads", "6", "--memory-mb", "1024"];
    let partita = Partita::start_with(directory.path(), &arguments, &[]).unwrap();
    let mut expected = Client::connect(postgres.address()).unwrap();
    let mut found = Client::connect(partita.address()).unwrap();
    for sql in TABLES.split(';').chain(ROWS.split(';')) {
        expected.execute(&without_partita_clauses(sql)).unwrap();
        found.execute(sql).unwrap();
    }
    found.execute("SET partita.executor = batch; SET partita.large_join_rows = 0").unwrap();

    // Files get their columns a moment after the first flush, and a scan may begin before its join
    // has all keys.
    for (sql, rows_max) in [(BOUNDED, 2_000), (JOINED, 2_000), (COLOCATED, 8_000)] {
        let mut plan = String::new();
        let is_lean = wait::until(Duration::from_secs(60), || {
            found.execute("CHECKPOINT").unwrap();
            plan = explained(&mut found, sql);
            let streams = ["Scatter: 5 streams", "Scatter: 6 streams"];
            (rows_read(&plan) < rows_max && streams.iter().any(|it| plan.contains(it)))
                .then_some(())
        });
        assert!(is_lean.is_some(), "{plan}");
    }
    let sample = "SELECT count(*) FROM lines TABLESAMPLE SYSTEM (10) REPEATABLE (1)";
    let divided = found.execute(sample).unwrap().rows;
    found.execute("RESET partita.large_join_rows").unwrap();
    assert_eq!(found.execute(sample).unwrap().rows, divided);
    found.execute("SET partita.large_join_rows = 0").unwrap();

    let barrier =
        "CREATE VIEW few WITH (security_barrier) AS SELECT * FROM facts WHERE note < '01'";
    found.execute(barrier).unwrap();
    let [one, other] = ["thing = 3", "thing = 4"].map(|it| {
        rows_read(&explained(&mut found, &format!("SELECT count(*) FROM few WHERE {it}")))
    });
    assert_eq!(one, other, "the count of rows reveals nothing of hidden ones");

    let steps = CHANGES.into_iter().flat_map(|changes| [changes, "CHECKPOINT"]);
    for step in ["SELECT"].into_iter().chain(steps) {
        expected.execute(step).and_then(|_| found.execute(step)).unwrap();
        for sql in QUERIES {
            let rows = [&mut expected, &mut found].map(|client| client.execute(sql).unwrap().rows);
            assert_eq!(rows[0], rows[1], "{sql} after {step}");
        }
    }
}

#[test]
fn a_scan_whose_columns_fit_the_cache_fills_it_when_it_is_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let partita =
        Partita::start_with(directory.path(), &["--memory-mb", "64", "--threads", "1"], &[])
            .unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    // Each of these columns takes 1 MB of about 35 in the cache.
    let names = Vec::from_iter((0..16).map(|number| format!("n{number}")));
    let list = |form: &str| Vec::from_iter(names.iter().map(|it| form.replace('@', it))).join(", ");
    let (columns, values) = (list("@ numeric(8, 2)"), list("i % 100"));
    for sql in [
        format!("CREATE TABLE wide (id int PRIMARY KEY, {columns})"),
        format!("INSERT INTO wide SELECT i, {values} FROM generate_series(1, 65000) i"),
        "ANALYZE; SET partita.executor = batch; SET partita.large_join_rows = 0".to_owned(),
    ] {
        client.execute(&sql).unwrap();
    }
    let query = format!("SELECT {} FROM wide WHERE n0 = 7", list("sum(@)"));
    let is_sieved = wait::until(Duration::from_secs(60), || {
        client.execute("CHECKPOINT").unwrap();
        (rows_read(&explained(&mut client, &query)) == 650).then_some(())
    });
    assert!(is_sieved.is_some(), "the files have not got their columns");
    client.execute("SET partita.large_join_rows = 1000").unwrap();
    assert_eq!([(); 2].map(|()| rows_read(&explained(&mut client, &query))), [650, 65_000]);
}
