//! Many clients update a few rows, so locks are released early and snapshots are taken while
//! commits wait for the log.

use std::sync::atomic::{AtomicU64, Ordering};

use tests::client::Client;
use tests::partita::Partita;

const CLIENTS: u64 = 8;
const ROUNDS: u64 = 120;
const TABLE: &str = "CREATE TABLE hot (id int PRIMARY KEY, n int) WITH (partitions = 4);
    CREATE INDEX ON hot (n) WITH (scope = local);
    INSERT INTO hot SELECT generate_series(0, 3), 0";
const TOTAL: &str = "SELECT sum(a.n) FROM hot a JOIN hot b ON b.id = 3 - a.id";

fn number(client: &mut Client, sql: &str) -> u64 {
    client.value(sql).unwrap().unwrap().parse().unwrap()
}

#[test]
fn no_update_is_lost_and_no_snapshot_misses_a_commit() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start(directory.path(), 2).unwrap();
    let (mut admin, acknowledged) =
        (Client::connect(partita.address()).unwrap(), AtomicU64::new(0));
    admin.execute(TABLE).unwrap();
    let work = || {
        let mut client = Client::connect(partita.address()).unwrap();
        for round in 0..ROUNDS {
            let update = format!("UPDATE hot SET n = n + 1 WHERE id = {}", round / 12 % 4);
            let sql = match round % 3 {
                0 => update,
                1 => format!("BEGIN; {update}; END"),
                _ => format!("BEGIN; SAVEPOINT s; {update}; ROLLBACK TO s; {update}; END"),
            };
            client.execute(&sql).unwrap();
            let least = acknowledged.fetch_add(1, Ordering::SeqCst) + 1;
            assert!(number(&mut client, TOTAL) >= least);
        }
    };
    std::thread::scope(|scope| (0..CLIENTS).for_each(|_| _ = scope.spawn(work)));
    assert_eq!(number(&mut admin, TOTAL), CLIENTS * ROUNDS);
    assert_eq!(number(&mut admin, "SELECT count(*) FROM partita.verify_index('hot_n_idx')"), 0);
}
