//! Moves beside transactions that write more keys than a move remembers.

use std::ops::Range;
use std::time::Duration;

use tests::client::Client;
use tests::nodes::client_port;
use tests::partita::{Cluster, Partita};
use tests::process::PROCESS_LIMIT;
use tests::wait;

use super::{SOON, await_rows, directory, run};
use crate::operations::monitoring::metric;

const LOADS: u32 = 4;
/// The keys of one load take 9 MB.
const ROWS_EACH: u32 = 9_000;
/// A row has its key of 1 KB twice. Its index entry travels in a compressed file.
const ROW_BYTES: Range<f64> = 2000.0..4000.0;
/// These rows hardly compress, so at a low rate they keep the move busy.
const FIRST_ROWS: &str = "INSERT INTO t SELECT string_agg(md5(i || ' ' || part), ''), -i FROM \
                          generate_series(1, 3000) i, generate_series(1, 32) part GROUP BY i";

/// Creates a table of one partition, and sets a rate at which its move takes minutes.
fn create_slow_table(client: &mut Client) {
    run(client, "CREATE TABLE t (id text PRIMARY KEY, n int) WITH (partitions = 1)");
    run(client, "CREATE INDEX by_n ON t (n)");
    run(client, FIRST_ROWS);
    run(client, "ALTER SYSTEM SET partita.rebalance_rate = '32kB'");
}

fn move_to(worker: u32, table: &str) -> String {
    format!(
        "SELECT partita.move_partition(partition_id, {worker}) FROM partita.partitions WHERE \
         relation = '{table}'::regclass AND worker <> {worker}"
    )
}

fn finish(client: &mut Client, plan: &str) {
    run(client, "ALTER SYSTEM SET partita.rebalance_rate = 0");
    run(client, &format!("SELECT partita.wait_plan({plan})"));
    assert_eq!(run(client, "SELECT count(*) FROM partita.verify_index('by_n')"), "0");
}

/// Runs `writes` while a move is between the table's rows and its index. Returns the bytes that
/// the move has sent.
fn bytes_moved_beside(writes: impl FnOnce(&Partita, &mut Client)) -> f64 {
    let (folder, port) = (directory(), client_port());
    let arguments = ["--workers", "2", "--http", &port.to_string()];
    let partita = Partita::start_with(folder.path(), &arguments, &[]).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    create_slow_table(&mut client);
    let moving = "SELECT partita.move_partition(partition_id, 3 - worker) FROM partita.partitions";
    let plan = run(&mut client, moving);
    // The table's scan has ended when its file is being sent.
    let moved = || metric(port, "partita_moved_bytes_total");
    wait::until(SOON, || (moved() > 0.0).then_some(())).unwrap();

    writes(&partita, &mut client);
    let contents = "SELECT count(*), sum(n), sum(hashtext(id)) FROM t";
    let before = run(&mut client, contents);
    finish(&mut client, &plan);

    assert_eq!(run(&mut client, contents), before);
    moved()
}

fn insert(numbers: &str) -> String {
    format!("INSERT INTO t SELECT repeat(md5(i::text), 32), i FROM generate_series({numbers}) i")
}

#[test]
fn a_move_sends_the_rows_of_consecutive_loads_once() {
    let moved = bytes_moved_beside(|_, client| {
        for load in 0..LOADS {
            let rows = insert(&format!("{load}, {}, {LOADS}", LOADS * ROWS_EACH - 1));
            run(client, &format!("{rows}; DELETE FROM t WHERE n < 0 AND n % 10 = -{load}"));
            run(client, "CHECKPOINT");
        }
    });
    let each = moved / f64::from(LOADS * ROWS_EACH);
    assert!(ROW_BYTES.contains(&each), "{each} bytes for each row");
}

/// A rescan for the load would send the other client's rows a second time.
#[test]
fn a_move_sends_nothing_again_for_a_load_that_was_rolled_back() {
    let moved = bytes_moved_beside(|partita, client| {
        let mut loader = Client::connect(partita.address()).unwrap();
        run(&mut loader, &format!("BEGIN; {}", insert(&format!("1, {ROWS_EACH}"))));
        for first in (ROWS_EACH + 1..2 * ROWS_EACH).step_by(100) {
            run(client, &insert(&format!("{first}, {first} + 99")));
        }
        run(&mut loader, "ROLLBACK");
    });
    // A small commit goes out with its index entries, which makes 4 KB. The files add about 1 KB.
    let each = moved / f64::from(ROWS_EACH);
    assert!((4000.0..6400.0).contains(&each), "{each} bytes for each row");
}

#[test]
fn rows_stay_deleted_if_that_is_decided_during_their_move() {
    let folder = directory();
    let mut cluster = Cluster::start(folder.path(), 3).unwrap();
    let [mut client, mut deleter] = [(); 2].map(|()| Client::connect(cluster.address()).unwrap());
    run(&mut client, "ALTER SYSTEM SET partita.rebalance = manual");
    create_slow_table(&mut client);
    run(&mut client, &insert(&format!("1, {ROWS_EACH}")));
    run(&mut client, "CREATE TABLE other (id int PRIMARY KEY) WITH (partitions = 1)");
    let placing = format!("SELECT partita.wait_plan(({}))", move_to(3, "other"));
    run(&mut client, &placing);

    // The third worker dies once it has prepared, which leaves the first in doubt.
    cluster.restart_worker_with(2, &[("PARTITA_FAIL_POINT", "worker.voted")]).unwrap();
    await_rows(&mut client, "SELECT count(*) FROM other", "0");
    run(&mut deleter, "BEGIN; DELETE FROM t WHERE n > 0; INSERT INTO other VALUES (1)");
    let commit = std::thread::spawn(move || drop(deleter.execute("COMMIT")));
    assert_eq!(cluster.workers[2].process.wait(PROCESS_LIMIT), None);
    wait::pass(Duration::from_secs(1));
    let plan = run(&mut client, &move_to(2, "t"));
    wait::pass(Duration::from_secs(3));

    cluster.restart_worker(2).unwrap();
    commit.join().unwrap();
    await_rows(&mut client, "SELECT count(*) FROM other", "1");
    // This removes the deletions, which are older than the move, from the source.
    run(&mut client, "VACUUM FULL t");
    finish(&mut client, &plan);
    assert_eq!(run(&mut client, "SELECT count(*) FROM t WHERE n + 0 > 0"), "0");
}
