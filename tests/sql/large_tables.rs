//! Scans and sizes of a table whose files are too large to be read whole.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use tests::client::Client;
use tests::partita::Partita;
use tests::wait;

const LIMIT: Duration = Duration::from_secs(60);
const ROWS: u32 = 300_000;
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, at timestamp, price numeric(9, 2), n \
                     int) WITH (partitions = 1)";

/// Each condition holds for the rows 100,000 to 100,099 as they are loaded.
const CONDITIONS: [&str; 3] = [
    "at >= '2024-01-02 03:46:40' AND at < '2024-01-02 03:48:20'",
    "price > 999.995 AND price <= 1000.99",
    "n BETWEEN -100099 AND -100000",
];

fn values_of(id: &str) -> String {
    format!("timestamp '2024-01-01' + {id} * interval '1 s', {id} / 100.0, -{id}")
}

/// The count and the sum of the keys that each condition finds.
fn found(client: &mut Client) -> [String; 3] {
    CONDITIONS.map(|condition| {
        let sql = format!("SELECT count(*) || ' ' || sum(id) FROM t WHERE {condition}");
        client.value(&sql).unwrap().unwrap()
    })
}

fn number(client: &mut Client, sql: &str) -> f64 {
    client.value(sql).unwrap().unwrap().parse().unwrap()
}

fn bytes_of_table_files(directory: &Path) -> u64 {
    let files =
        std::fs::read_dir(directory.join("data/worker-1/base")).unwrap().map(Result::unwrap);
    let tables = files.filter(|file| file.path().extension().is_some_and(|it| it == "table"));
    tables.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

#[test]
fn sizes_and_scans_by_bounds_follow_the_changes() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        let partita = Partita::start(directory.path(), 1).unwrap();
        (Client::connect(partita.address()).unwrap(), partita)
    };
    let (mut client, partita) = start();
    let rows = format!("SELECT i, {} FROM generate_series(1, {ROWS}) i", values_of("i"));
    client.execute(&format!("{TABLE}; INSERT INTO t {rows}")).unwrap();
    client.execute("CHECKPOINT").unwrap();
    client.execute("VACUUM FULL t").unwrap();
    partita.stop();

    let (mut client, partita) = start();
    assert_eq!(found(&mut client), ["100 10004950"; 3]);
    let counted = "SELECT reltuples FROM pg_class WHERE relname = 't'";
    assert_eq!(number(&mut client, counted), f64::from(ROWS));
    client.execute("ANALYZE t").unwrap();
    let distinct = number(&mut client, "SELECT n_distinct FROM pg_stats WHERE attname = 'price'");
    assert!(distinct < -0.95, "{distinct}");
    // While the rows are being rewritten as columns, the disk has both files.
    let agrees = wait::until(LIMIT, || {
        let size = number(&mut client, "SELECT pg_relation_size('t')");
        let on_disk = bytes_of_table_files(directory.path()) as f64;
        ((size / on_disk - 1.0).abs() < 0.1).then_some(())
    });
    assert!(agrees.is_some(), "the size is not that of the files");

    // One row leaves the range and one enters it, both in blocks whose bounds do not change.
    let set = |id: u32, like| format!("UPDATE t SET (at, price, n) = ({like}) WHERE id = {id}");
    let mut earlier = Client::connect(partita.address()).unwrap();
    earlier.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t LIMIT 1").unwrap();
    client.execute(&set(100_000, values_of("5"))).unwrap();
    client.execute(&set(250_000, values_of("100050"))).unwrap();
    client.execute("DELETE FROM t WHERE id = 100001 OR id <= 60000").unwrap();
    let changed = ["99 10054949"; 3];
    assert_eq!(found(&mut client), changed);
    client.execute("CHECKPOINT").unwrap();
    assert_eq!(found(&mut client), changed);
    assert_eq!(found(&mut earlier), ["100 10004950"; 3]);
    drop(earlier);
    partita.stop();

    let (mut client, _partita) = start();
    assert_eq!(found(&mut client), changed);
    let rows = number(&mut client, counted);
    assert!((rows / 240_000.0 - 1.0).abs() < 0.1, "{rows} rows");
}

#[test]
fn a_sampled_count_is_corrected_when_the_dead_versions_have_gone() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start(directory.path(), 1).unwrap();
    let [mut client, mut earlier] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    let rows = format!("SELECT i, {} FROM generate_series(1, {ROWS}) i", values_of("i"));
    client.execute(&format!("{TABLE}; INSERT INTO t {rows}")).unwrap();
    earlier.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t LIMIT 1").unwrap();
    client.execute("DELETE FROM t WHERE id % 1000 <> 0").unwrap();
    client.execute("CHECKPOINT").unwrap();
    drop(partita);

    let partita = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    let is_corrected = wait::until(LIMIT, || {
        let count = number(&mut client, "SELECT reltuples FROM pg_class WHERE relname = 't'");
        client.execute("VACUUM FULL t").unwrap();
        (count == 300.0).then_some(())
    });
    assert!(is_corrected.is_some(), "the count stays wrong");
}
