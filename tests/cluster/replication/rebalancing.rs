//! A replicated cluster grows and shrinks: proposals, approval, the policy `per_node`, and drains.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tests::client::Client;
use tests::nodes::{Nodes, Role};
use tests::partita::{Partita, command};
use tests::process::Signal;
use tests::wait;

use super::{await_rows, cluster, define, directory, extend_items, refusal, run, text};

/// The least and the most partitions of a relation that a worker leads, and how many workers lead
/// any.
fn spread(relation: &str) -> String {
    let counts = format!(
        "SELECT count(*) AS n FROM partita.partitions WHERE relation = '{relation}'::regclass \
         GROUP BY worker"
    );
    format!("SELECT min(n), max(n), count(*) FROM ({counts}) counts")
}

#[test]
fn a_fourth_node_takes_its_share_and_gives_it_back() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(
        &nodes,
        "CREATE TABLE tokens (id int PRIMARY KEY) WITH (policy = per_node, partitions_per_node = \
         2)",
    );
    let mut client = nodes.client(0);
    run(&mut client, "INSERT INTO tokens SELECT generate_series(1, 200)");
    assert_eq!(refusal(&mut client, "SELECT partita.drain_worker(3)").code, "55006");
    let early = run(&mut client, "SELECT count(*) FROM partita.rebalance_plans");
    assert_eq!(early, "0");

    nodes.add(Role::Node, &[]);
    nodes.await_health();
    await_rows(&mut client, &spread("tokens"), "2|2|4");
    await_rows(&mut client, "SELECT kind FROM partita.health", "uneven");
    await_rows(&mut client, &spread("items"), "4|4|3");
    let plan =
        run(&mut client, "SELECT plan FROM partita.rebalance_plans WHERE state = 'proposed'");
    let steps = format!(
        "SELECT count(*), min(to_worker), max(to_worker) FROM partita.rebalance_steps WHERE plan \
         = {plan}"
    );
    assert_eq!(run(&mut client, &steps), "6|4|4");
    run(&mut client, &format!("SELECT partita.approve_plan({plan})"));
    // The next leader of the catalog goes on with it.
    let leader = nodes.leader(0);
    nodes.kill(leader);
    nodes.start(leader);
    let mut client = nodes.client(1);
    run(&mut client, &format!("SELECT partita.wait_plan({plan})"));
    await_rows(&mut client, &spread("items"), "3|3|4");
    run(&mut client, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    extend_items(&mut client, 101);
    let unread = "SELECT * FROM pg_logical_slot_peek_changes('s', NULL, NULL)";
    let changes = run(&mut client, unread);

    let plan = run(&mut client, "SELECT partita.drain_worker(4)");
    run(&mut client, &format!("SELECT partita.wait_plan({plan})"));
    assert_eq!(run(&mut client, "SELECT count(*) FROM partita.replicas WHERE worker = 4"), "0");
    nodes.await_end(3);
    await_rows(&mut client, &spread("items"), "4|4|3");
    await_rows(&mut client, &spread("tokens"), "2|2|3");
    assert_eq!(run(&mut client, "SELECT count(*) FROM tokens"), "200");
    assert_eq!((changes.matches("UPDATE").count(), run(&mut client, unread)), (101, changes));
    extend_items(&mut client, 102);
}

#[test]
fn copies_are_evened_out_only_when_the_cluster_may_rebalance() {
    let directory = directory();
    let nodes = cluster(&directory, 5);
    let mut client = nodes.client(0);
    let copies = "SELECT min(n), max(n) FROM (SELECT count(*) AS n FROM partita.replicas GROUP BY \
                  worker) counts";
    assert_eq!(run(&mut client, copies), "1|5");
    run(&mut client, "ALTER SYSTEM SET partita.rebalance = 'auto'");
    await_rows(&mut client, copies, "3|4");
    nodes.await_health();
    extend_items(&mut client, 101);
}

/// Keeps the first node busy until the plan that the cluster proposes for that has run.
fn run_plan_under(nodes: &mut Nodes, transaction: impl Fn(&mut Client) + Sync) -> String {
    // With one core, a few clients keep the node busy on any machine. It must get more than half of
    // that core, so two such nodes cannot share it.
    static CORE: Mutex<()> = Mutex::new(());
    let _core = CORE.lock().unwrap_or_else(PoisonError::into_inner);
    let node = nodes.process(0).id().to_string();
    // The command fails if one of the node's threads ends meanwhile.
    let pin = || Command::new("taskset").args(["-apc", "0", &node]).output().unwrap();
    let pinned = (0..10).map(|_| pin()).find(|it| it.status.success()).unwrap_or_else(pin);
    assert!(pinned.status.success(), "{pinned:?}");
    let mut client = nodes.client(1);
    let proposed = "SELECT plan FROM partita.rebalance_plans WHERE state = 'proposed'";
    let is_over = AtomicBool::new(false);
    let spread_by = std::thread::scope(|scope| {
        for mut busy in (0..4).map(|_| nodes.client(0)) {
            let (is_over, transaction) = (&is_over, &transaction);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    transaction(&mut busy);
                }
            });
        }
        let mut ask = |sql: &str| client.execute(sql).ok().map(|answer| text(&answer.rows));
        let plan =
            wait::until(Duration::from_secs(90), || ask(proposed).filter(|it| !it.is_empty()));
        let done = plan.filter(|plan| {
            ask(&format!("SELECT partita.approve_plan({plan})")).is_some()
                && ask(&format!("SELECT partita.wait_plan({plan})")).is_some()
        });
        is_over.store(true, Ordering::Relaxed);
        done
    });
    spread_by.unwrap_or_else(|| panic!("no plan has run: {}", nodes.log_end()))
}

#[test]
fn a_table_whose_serial_key_keeps_one_node_busy_is_hashed() {
    hash_busy_table("bigserial");
}

#[test]
fn a_table_is_hashed_although_each_session_has_its_own_run_of_keys() {
    hash_busy_table("bigint GENERATED ALWAYS AS IDENTITY (CACHE 1000000)");
}

fn hash_busy_table(key: &str) {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(&nodes, &format!("CREATE TABLE events (id {key} PRIMARY KEY, n bigint)"));
    // Most of its time goes into the value, so that the table stays small, and the node stays busy
    // however long a commit waits for the disks.
    let insert = "INSERT INTO events (n) SELECT sum(length(md5(g::text))) FROM \
                  generate_series(1, 4000) g";
    let inserted = AtomicU64::new(0);
    let plan = run_plan_under(&mut nodes, |client| {
        run(client, insert);
        inserted.fetch_add(1, Ordering::Relaxed);
    });
    let mut client = nodes.client(1);
    let steps = format!("SELECT what FROM partita.rebalance_steps WHERE plan = {plan}");
    assert_eq!(run(&mut client, &steps), "hash events into 6 partitions");
    assert_eq!(run(&mut client, &spread("events")), "2|2|3");
    let counts = "SELECT count(*), count(DISTINCT id) FROM events";
    assert_eq!(run(&mut client, counts), format!("{0}|{0}", inserted.into_inner()));
}

#[test]
fn a_busy_table_without_a_partition_clause_is_spread_by_one_plan() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(
        &nodes,
        "CREATE TABLE busy (id serial PRIMARY KEY, n int); CREATE TABLE idle (id int PRIMARY KEY); \
         INSERT INTO busy (n) SELECT 1 FROM generate_series(1, 9000); INSERT INTO idle VALUES (1)",
    );
    let reads = "SELECT sum((SELECT n FROM busy WHERE id = wanted)) FROM (SELECT 1 + \
                 floor(random() * 9000)::int AS wanted FROM generate_series(1, 50) OFFSET 0) keys";
    run_plan_under(&mut nodes, |client| assert_eq!(run(client, reads), "50"));
    let mut client = nodes.client(1);
    assert_eq!(run(&mut client, &spread("idle")), "1|1|1");
    // Small neighbours would merge once the horizon has passed them.
    wait::pass(Duration::from_secs(20));
    assert_eq!(run(&mut client, &spread("busy")), "1|1|3");
    let is_even = "SELECT bool_and(rows BETWEEN 2000 AND 4000), sum(rows) FROM partita.partitions \
                   WHERE relation = 'busy'::regclass";
    assert_eq!(run(&mut client, is_even), "t|9000");
}

#[test]
fn a_slow_node_loses_no_data() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    let mut client = nodes.client(0);
    run(&mut client, "ALTER SYSTEM SET partita.rebalance = 'auto'");
    let placement = "SELECT (SELECT array_agg((partition_id, group_id, epoch) ORDER BY \
                     partition_id) FROM partita.partitions)::text, (SELECT array_agg((group_id, \
                     worker) ORDER BY group_id, worker) FROM partita.replicas)::text";
    let before = run(&mut client, placement);
    // It is paused most of the time, and once for long enough to be marked down.
    for stop_ms in [400, 400, 400, 9_000] {
        nodes.process(2).signal(Signal::Stop);
        wait::pass(Duration::from_millis(stop_ms));
        nodes.process(2).signal(Signal::Continue);
        wait::pass(Duration::from_millis(100));
    }
    nodes.await_health();
    extend_items(&mut client, 101);
    wait::pass(Duration::from_secs(4));
    assert_eq!(run(&mut client, placement), before);
    assert_eq!(run(&mut client, "SELECT count(*) FROM partita.rebalance_plans"), "0");
}

#[test]
fn the_commands_drain_and_rebalance() {
    let directory = directory();
    let server = Partita::start(directory.path(), 3).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    run(
        &mut client,
        "CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 6); INSERT INTO t SELECT \
         generate_series(1, 600)",
    );
    let partita = |arguments: &[&str]| {
        let output = command(arguments)
            .args(["--url", &server.address().dsn()])
            .stdin(Stdio::null())
            .output()
            .unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };
    let mut expect = |arguments: &[&str], end: &str, spread_after: &str| {
        let (is_success, printed) = partita(arguments);
        assert!(is_success && printed.ends_with(end), "{printed}");
        assert_eq!(run(&mut client, &spread("t")), spread_after, "{printed}");
    };
    expect(&["rebalance"], "more even.\n", "2|2|3");
    expect(&["drain", "3"], "Nothing was changed.\n", "2|2|3");
    expect(&["drain", "3", "--yes"], "is done.\n", "3|3|2");
    expect(&["rebalance"], "Nothing was changed.\n", "3|3|2");
    expect(&["rebalance", "--yes"], "is done.\n", "2|2|3");
    let (is_success, printed) = partita(&["drain", "9"]);
    assert!(!is_success && printed.contains("worker 9"), "{printed}");
}
