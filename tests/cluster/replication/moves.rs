//! Partitions move, split and merge without clients noticing. The workers have one copy
//! each, so no failover can interfere.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests::client::{Client, ClientError};
use tests::partita::{Cluster, Partita};
use tests::wait;

use super::load::under_load;
use super::{await_rows, directory, refusal, run};

/// Co-located tables with every kind of index.
pub(super) const BANK: &str = "\
     CREATE TABLE accounts (id int PRIMARY KEY, balance int, code int UNIQUE, tag int, color int) \
     WITH (partitions = 4); CREATE INDEX accounts_tag ON accounts (tag); CREATE INDEX \
     accounts_color ON accounts (color) WITH (scope = global, maintenance = async); CREATE TABLE \
     entries (account int REFERENCES accounts, n bigserial, amount int, PRIMARY KEY (account, n)) \
     WITH (colocate_with = 'accounts'); INSERT INTO accounts SELECT g, 0, g, g % 5, g % 5 FROM \
     generate_series(1, 400) g";

/// Three workers with [`BANK`], an operator on one coordinator, and four clients on another.
pub(super) fn bank(directory: &Path) -> (Cluster, Client, Vec<Client>) {
    let mut cluster = Cluster::start(directory, 3).unwrap();
    let other = cluster.add_coordinator().unwrap();
    let mut operator = Client::connect(cluster.address()).unwrap();
    run(&mut operator, BANK);
    let connect = || Client::connect(cluster.address_of(other)).unwrap();
    await_rows(&mut connect(), "SELECT count(*) FROM accounts", "400");
    let clients = (0..4).map(|_| connect()).collect();
    (cluster, operator, clients)
}

/// Asserts that the money adds up, and that each index finds what a scan finds.
#[track_caller]
pub(super) fn check_bank(client: &mut Client) {
    assert_eq!(run(client, "SELECT count(*), sum(balance) FROM accounts"), "400|0");
    let booked = "SELECT account, sum(amount) AS total FROM entries GROUP BY 1";
    assert_eq!(
        run(
            client,
            &format!(
                "SELECT id FROM accounts LEFT JOIN ({booked}) e ON account = id WHERE balance <> \
                 coalesce(total, 0)"
            )
        ),
        ""
    );
    for (column, values) in [("tag", 0..5), ("color", 0..5), ("code", 397..402)] {
        for value in values {
            let mut ids = |condition: &str| {
                run(
                    client,
                    &format!("SELECT id FROM accounts WHERE {condition} = {value} ORDER BY id"),
                )
            };
            assert_eq!(ids(column), ids(&format!("{column} + 0")), "{column} = {value}");
        }
    }
    assert_eq!(refusal(client, "INSERT INTO accounts VALUES (0, 0, 7)").code, "23505");
}

/// Moves money between two accounts, of which each client has its own, and changes their index
/// entries.
pub(super) fn transfer(client: &mut Client, at: usize) -> Result<(), ClientError> {
    let first = 1 + 100 * at + rand::random_range(0..50);
    client.execute(if at == 0 { "BEGIN ISOLATION LEVEL REPEATABLE READ" } else { "BEGIN" })?;
    for (id, amount) in [(first, -3), (first + 50, 3)] {
        client.execute(&format!(
            "UPDATE accounts SET balance = balance + {amount}, tag = (tag + 1) % 5, color = \
             (color + 2) % 5 WHERE id = {id}"
        ))?;
        client
            .execute(&format!("INSERT INTO entries (account, amount) VALUES ({id}, {amount})"))?;
    }
    client.execute("COMMIT").map(drop)
}

/// The partition of a relation at an index in the order of their ids, and its worker.
pub(super) fn partition(client: &mut Client, relation: &str, index: usize) -> (u64, u32) {
    let all = run(
        client,
        &format!(
            "SELECT partition_id, worker FROM partita.partitions WHERE relation = \
             '{relation}'::regclass ORDER BY 1"
        ),
    );
    let all: Vec<&str> = all.split(' ').collect();
    let (id, worker) = all[index % all.len()].split_once('|').unwrap();
    (id.parse().unwrap(), worker.parse().unwrap())
}

/// Starts to move such a partition to the next of three workers; returns the plan.
pub(super) fn start_move(client: &mut Client, relation: &str, index: usize) -> String {
    let (id, worker) = partition(client, relation, index);
    run(client, &format!("SELECT partita.move_partition({id}, {})", worker % 3 + 1))
}

fn move_on(client: &mut Client, relation: &str, index: usize) {
    let ((id, worker), plan) =
        (partition(client, relation, index), start_move(client, relation, index));
    run(client, &format!("SELECT partita.wait_plan({plan})"));
    assert_eq!(partition(client, relation, index), (id, worker % 3 + 1));
}

/// Splits a partition; returns the statement that merges it again.
pub(super) fn split(client: &mut Client, relation: &str, index: usize) -> String {
    let (id, _) = partition(client, relation, index);
    run(client, &format!("SELECT partita.split_partition({id})"));
    let right = run(
        client,
        &format!(
            "SELECT max(partition_id) FROM partita.partitions WHERE relation = \
             '{relation}'::regclass"
        ),
    );
    format!("SELECT partita.merge_partitions({right}, {id})")
}

#[test]
fn clients_get_no_error_and_no_wrong_answer() {
    let directory = directory();
    let (cluster, mut operator, clients) = bank(directory.path());
    let work = |client: &mut Client, at| match at {
        0 | 1 => transfer(client, at),
        2 => client
            .execute("UPDATE accounts SET tag = (tag + 1) % 5 WHERE id IN (301, 302, 303)")
            .map(drop),
        _ => {
            let indexed = "(SELECT count(*) FROM accounts WHERE color = 1) - (SELECT count(*) \
                           FROM accounts WHERE color + 0 = 1)";
            assert_eq!(
                client
                    .value(&format!("SELECT sum(balance) + count(*) + {indexed} FROM accounts"))?
                    .unwrap(),
                "400"
            );
            assert_eq!(client.execute("SELECT id FROM accounts")?.rows.len(), 400);
            Ok(())
        }
    };
    let tallies = under_load(clients, work, |load| {
        for (index, relation) in
            ["accounts", "accounts_color", "accounts_code_key", "entries"].into_iter().enumerate()
        {
            move_on(&mut operator, relation, index);
            let merge = split(&mut operator, relation, index);
            load.await_progress();
            move_on(&mut operator, relation, 4);
            run(&mut operator, &merge);
        }
    });
    assert!(
        tallies.iter().all(|tally| tally.error.is_none()),
        "{tallies:?}\n{}",
        cluster.log_end()
    );
    check_bank(&mut operator);
    assert_eq!(
        run(&mut operator, "SELECT count(*) FROM entries"),
        (2 * (tallies[0].acknowledged + tallies[1].acknowledged)).to_string()
    );
    let mut layout = |relation| {
        run(
            &mut operator,
            &format!(
                "SELECT lower_bound, worker FROM partita.partitions WHERE relation = \
                 '{relation}'::regclass"
            ),
        )
    };
    assert_eq!(layout("accounts"), layout("entries"));
}

#[test]
fn open_transactions_keep_what_they_have() {
    let directory = directory();
    let server = Partita::start(directory.path(), 3).unwrap();
    let [mut operator, mut reader, mut checked, mut refused, mut writer] =
        [(); 5].map(|()| Client::connect(server.address()).unwrap());
    run(
        &mut operator,
        "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE INDEX ON t (v); INSERT INTO t SELECT \
         g, g FROM generate_series(1, 30000) g",
    );
    run(
        &mut reader,
        "BEGIN ISOLATION LEVEL REPEATABLE READ; DECLARE c CURSOR FOR SELECT id FROM t ORDER BY \
         id; FETCH 1 FROM c",
    );
    run(
        &mut checked,
        "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT id FROM t WHERE v = 5; SELECT v FROM t WHERE \
         id = 6",
    );
    run(&mut refused, "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT id FROM t WHERE v = 29000");

    // A writer delays the move, and others go on meanwhile.
    run(&mut writer, "BEGIN; UPDATE t SET v = 0 WHERE id = 1");
    let plan = start_move(&mut operator, "t", 0);
    wait::pass(Duration::from_secs(1));
    run(&mut operator, "UPDATE t SET v = 0 WHERE id = 2");
    assert_eq!(
        run(
            &mut operator,
            &format!("SELECT state FROM partita.rebalance_plans WHERE plan = {plan}")
        ),
        "running"
    );
    writer.execute("UPDATE t SET v = 0 WHERE id = 3; COMMIT").unwrap();
    run(&mut operator, &format!("SELECT partita.wait_plan({plan})"));

    // The rows come back to where the first of them still lie.
    run(&mut operator, "DELETE FROM t WHERE id > 20000");
    split(&mut operator, "t", 0);
    (0..2).for_each(|_| move_on(&mut operator, "t", 1));
    assert_eq!(
        run(&mut operator, "SELECT count(*), count(*) FILTER (WHERE v = 0) FROM t"),
        "20000|3"
    );

    assert_eq!(reader.execute("FETCH ALL FROM c").unwrap().rows.len(), 29_999);
    assert_eq!(
        reader
            .value("SELECT (SELECT sum(v) FROM t) + (SELECT id FROM t WHERE v = 25000)")
            .unwrap()
            .unwrap(),
        "450040000"
    );
    checked.execute("UPDATE t SET v = -1 WHERE id = 7; COMMIT").unwrap();
    assert_eq!(refusal(&mut refused, "UPDATE t SET v = -1 WHERE id = 8; COMMIT").code, "40001");

    // A cancelled move leaves the partition where it was.
    run(&mut writer, "BEGIN; LOCK TABLE t IN SHARE MODE");
    let (before, plan) = (partition(&mut operator, "t", 0), start_move(&mut operator, "t", 0));
    wait::pass(Duration::from_millis(700));
    run(&mut operator, &format!("SELECT partita.cancel_plan({plan})"));
    assert_eq!(refusal(&mut operator, &format!("SELECT partita.wait_plan({plan})")).code, "55000");
    run(&mut writer, "COMMIT; DELETE FROM t WHERE id <= 100");
    assert_eq!(partition(&mut operator, "t", 0), before);
    move_on(&mut operator, "t", 0);
    assert_eq!(run(&mut operator, "SELECT count(*), min(id) FROM t"), "19900|101");
}

#[test]
fn a_dynamic_table_splits_as_it_grows_and_merges_as_it_shrinks() {
    let directory = directory();
    let server = Partita::start(directory.path(), 2).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    let partitioning = "PARTITION BY RANGE (id) SPLIT AT VALUES ((3000)) WITH (policy = dynamic, \
                        split_size = '64kB')";
    run(&mut client, &format!("CREATE TABLE t (id int PRIMARY KEY, v text) {partitioning}"));
    run(&mut client, "INSERT INTO t SELECT g, repeat('x', 100) FROM generate_series(1, 2000) g");
    await_rows(
        &mut client,
        "SELECT count(*) BETWEEN 5 AND 9, max(bytes) <= 65536, sum(rows) FROM partita.partitions",
        "t|t|2000",
    );
    run(&mut client, "DELETE FROM t WHERE id > 10");
    await_rows(
        &mut client,
        "SELECT count(*) < 5, count(*) FILTER (WHERE lower_bound = '(3000)') FROM \
         partita.partitions",
        "t|1",
    );
    assert_eq!(run(&mut client, "SELECT count(*) FROM t"), "10");
}

/// A table whose rows and index entries are worth table files.
const LARGE: &str = "\
    CREATE TABLE t (id int PRIMARY KEY, v text) WITH (partitions = 1); \
    INSERT INTO t SELECT g, (SELECT string_agg(md5(g || ' ' || i), '') FROM generate_series(1, 8) i) \
    FROM generate_series(1, 30000) g; CREATE INDEX t_v ON t (v); CHECKPOINT";

#[test]
fn a_large_partition_goes_as_files_and_keeps_the_writes_meanwhile() {
    let directory = directory();
    let cluster = Cluster::start(directory.path(), 3).unwrap();
    let [mut operator, mut writer] = [(); 2].map(|()| Client::connect(cluster.address()).unwrap());
    run(&mut operator, LARGE);
    let is_done = AtomicBool::new(false);
    let deleted = std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let mut deleted = 0;
            while !is_done.load(Ordering::Relaxed) && deleted < 10_000 {
                deleted += 1;
                let id = deleted * 7_919 % 15_000 + 1;
                run(&mut writer, &format!("DELETE FROM t WHERE id = {id}"));
                run(&mut writer, &format!("UPDATE t SET v = 'new' WHERE id = {id} + 15000"));
            }
            deleted
        });
        move_on(&mut operator, "t", 0);
        let merge = split(&mut operator, "t", 0);
        run(&mut operator, &merge);
        move_on(&mut operator, "t", 0);
        is_done.store(true, Ordering::Relaxed);
        writing.join().unwrap()
    });
    let counts = run(&mut operator, "SELECT count(*), count(*) FILTER (WHERE v = 'new') FROM t");
    assert_eq!(counts, format!("{}|{deleted}", 30_000 - deleted));
    assert_eq!(run(&mut operator, "SELECT * FROM partita.verify_index('t_v')"), "");
}

#[test]
fn moves_between_other_workers_run_at_once_and_survive_a_restart_of_the_catalog() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 4).unwrap();
    let connect = |cluster: &Cluster| Client::connect(cluster.address()).unwrap();
    let (mut operator, mut holder) = (connect(&cluster), connect(&cluster));
    run(&mut operator, "ALTER SYSTEM SET partita.rebalance = manual");
    run(&mut operator, BANK);
    run(
        &mut operator,
        "SELECT partita.wait_plan(partita.move_partition(partition_id, worker - 2)) \
         FROM partita.partitions WHERE worker > 2",
    );
    let plan = run(&mut operator, "SELECT partita.plan_rebalance()");
    // This transaction keeps each move from its switch.
    run(&mut holder, "BEGIN; UPDATE accounts SET tag = (tag + 1) % 5, color = 0, code = code + 0");
    run(&mut operator, &format!("SELECT partita.approve_plan({plan})"));
    let running = format!(
        "SELECT count(*), count(DISTINCT from_worker), count(DISTINCT to_worker) \
         FROM partita.rebalance_steps WHERE plan = {plan} AND state = 'running'"
    );
    await_rows(&mut operator, &running, "2|2|2");
    cluster.restart_catalog().unwrap();
    await_rows(&mut operator, &running, "2|2|2");
    let clients = (0..2).map(|_| connect(&cluster)).collect();
    run(&mut holder, "COMMIT");
    let wait = format!("SELECT partita.wait_plan({plan})");
    let tallies = under_load(clients, transfer, |_| _ = run(&mut operator, &wait));
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    let spread = "SELECT count(DISTINCT worker) FROM partita.partitions WHERE relation = \
                  'accounts'::regclass";
    assert_eq!(run(&mut operator, spread), "4");
    check_bank(&mut operator);
    run(&mut operator, &format!("SELECT partita.wait_plan(partita.undo_plan({plan}))"));
    assert_eq!(run(&mut operator, spread), "2");
    check_bank(&mut operator);
}
