//! Exact reads through an asynchronous index that gets no changes.

use tests::client::Client;
use tests::partita::Partita;

use crate::cluster::replication::{await_rows, directory, run};

#[test]
fn an_index_whose_feed_stands_still_is_read_exactly() {
    let (directory, paused) = (directory(), [("PARTITA_FAIL_POINT", "index.feed_paused")]);
    let partita = Partita::start_with(directory.path(), &["--workers", "2"], &paused).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(
        &mut client,
        "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, i FROM generate_series(1, 3000) i",
    );
    run(
        &mut client,
        "CREATE INDEX by_n ON t (n) WITH (scope = global, maintenance = async, partition_by = 'range (n)'); ANALYZE t",
    );
    let read = "SELECT id FROM t WHERE n BETWEEN 5 AND 8 ORDER BY n, id";
    let stale = format!("SET LOCAL partita.index_freshness = 'any'; {read}");
    await_rows(
        &mut client,
        "SELECT count(*) FROM partita.index_lag WHERE watermark IS NOT NULL",
        "1",
    );
    run(&mut client, "UPDATE t SET n = 6 WHERE id = 100; UPDATE t SET n = 0 WHERE id = 5");
    run(&mut client, "DELETE FROM t WHERE id = 7; INSERT INTO t VALUES (0, 8)");
    assert_eq!(run(&mut client, read), "6 100 0 8");
    let plan = run(&mut client, &format!("EXPLAIN ANALYZE {read}"));
    assert!(plan.contains("by_n") && !plan.contains("Seq Scan"), "{plan}");
    assert_eq!(run(&mut client, &stale), "6 8");
}
