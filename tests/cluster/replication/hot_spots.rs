//! Skewed load is named and spread, and a slow node does not slow everything down.

use tests::client::Client;
use tests::nodes::{Nodes, Role};
use tests::partita::Partita;

use super::load::under_load;
use super::{ITEMS, await_rows, cluster, define, directory, refusal, run};

const POSTS: &str = "CREATE TABLE posts (author int, id bigserial, PRIMARY KEY (author, id)) \
                     PARTITION BY HASH (author)";
/// Four of five rows are of one author.
const POST: &str = "INSERT INTO posts SELECT CASE WHEN g % 5 > 0 THEN 4242 ELSE (random() * \
                    1000)::int END FROM generate_series(1, 10) g";

#[test]
fn hot_keys_are_named_with_advice_that_runs() {
    let directory = directory();
    let server = Partita::start(directory.path(), 3).unwrap();
    let connect = || Client::connect(server.address()).unwrap();
    let mut client = connect();
    run(&mut client, &format!("{POSTS} WITH (partitions = 16); {ITEMS}; CREATE ROLE stranger"));
    run(
        &mut client,
        "CREATE TABLE events (id bigserial PRIMARY KEY) PARTITION BY RANGE (id) SPLIT AT VALUES \
         ((5))",
    );
    let statements =
        [POST, "SELECT v FROM items WHERE id = 7", "INSERT INTO events DEFAULT VALUES"];
    let work = |client: &mut Client, at: usize| client.execute(statements[at]).map(drop);
    let tallies = under_load((0..3).map(|_| connect()).collect(), work, |_| {
        let hot = "SELECT relation::text, kind, CASE WHEN kind <> 'tail' THEN key END, share > \
                   0.5 FROM partita.hot_keys ORDER BY 1";
        await_rows(&mut client, hot, "events|tail|NULL|t items|row|7|t posts|key|4242|t");
        let busiest = "SELECT partition_id FROM partita.partitions WHERE relation = \
                       'posts'::regclass ORDER BY writes_per_s DESC LIMIT 1";
        assert_eq!(
            run(&mut client, busiest),
            run(&mut client, "SELECT partition_id FROM partita.hot_keys WHERE kind = 'key'")
        );
        assert_eq!(
            run(&mut connect(), "SET ROLE stranger; SELECT count(*) FROM partita.hot_keys"),
            "0"
        );
        for row in client.execute("SELECT advice FROM partita.hot_keys").unwrap().rows {
            run(&mut connect(), row[0].as_deref().unwrap());
        }
        await_rows(&mut client, "SELECT relation::text FROM partita.hot_keys", "items");
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    assert_eq!(
        run(
            &mut client,
            "SELECT relation::text, key, partitions, is_automatic FROM partita.salted_keys"
        ),
        "posts|4242|8|f"
    );
    assert_eq!(
        run(&mut client, "SELECT count(*) FROM posts WHERE author = 4242"),
        (8 * tallies[0].acknowledged).to_string()
    );
}

#[test]
fn a_table_salts_its_hot_key_itself() {
    let directory = directory();
    let server = Partita::start(directory.path(), 3).unwrap();
    let connect = || Client::connect(server.address()).unwrap();
    let mut client = connect();
    run(&mut client, &format!("{POSTS} WITH (partitions = 16, auto_salt = on)"));
    let work = |client: &mut Client, _| client.execute(POST).map(drop);
    let tallies = under_load(vec![connect()], work, |_| {
        await_rows(&mut client, "SELECT key, is_automatic FROM partita.salted_keys", "4242|t");
        let even = "SELECT max(writes_per_s) < 0.2 * sum(writes_per_s) FROM partita.partitions \
                    WHERE relation = 'posts'::regclass";
        await_rows(&mut client, even, "t");
    });
    assert!(tallies[0].error.is_none(), "{tallies:?}");
    assert_eq!(
        run(&mut client, "SELECT count(*) FROM posts"),
        (10 * tallies[0].acknowledged).to_string()
    );
}

/// A number from the line `Traffic:` of EXPLAIN ANALYZE.
pub(super) fn traffic(client: &mut Client, sql: &str, name: &str) -> u64 {
    let plan = run(client, &format!("EXPLAIN (ANALYZE) {sql}"));
    let number = plan
        .split_once(&format!(" {name}="))
        .and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
    number.unwrap_or_else(|| panic!("no {name} in {plan}"))
}

#[test]
fn a_read_replica_comes_and_goes_and_fresh_reads_stay_fresh() {
    let directory = directory();
    let nodes = cluster(&directory, 4);
    let mut client = nodes.client(0);
    let [partition, group] = ["partition_id", "group_id"].map(|column| {
        run(
            &mut client,
            &format!(
                "SELECT {column} FROM partita.partitions WHERE relation = 'items'::regclass LIMIT \
                 1"
            ),
        )
    });
    let copies = format!("SELECT worker FROM partita.replicas WHERE group_id = {group}");
    await_rows(&mut client, &format!("SELECT count(*) FROM ({copies}) c"), "3");
    let worker = run(&mut client, &format!("SELECT worker FROM partita.workers EXCEPT {copies}"));
    let voter = run(&mut client, &format!("{copies} LIMIT 1"));
    for (call, code) in [
        (format!("add_read_replica({partition}, 99)"), "42704"),
        (format!("drop_read_replica({partition}, {voter})"), "42704"),
    ] {
        assert_eq!(refusal(&mut client, &format!("SELECT partita.{call}")).code, code, "{call}");
    }
    run(&mut client, &format!("SELECT partita.add_read_replica({partition}, {worker})"));
    let role =
        format!("SELECT role FROM partita.replicas WHERE group_id = {group} AND worker = {worker}");
    await_rows(&mut client, &role, "reader");

    let mut reader =
        nodes.client((0..4).find(|node| nodes.worker(*node).to_string() == worker).unwrap());
    let mut stale =
        nodes.client((0..4).find(|node| nodes.worker(*node).to_string() == worker).unwrap());
    run(&mut stale, "SET partita.read_staleness = '3s'");
    await_rows(&mut stale, "SELECT count(*) FROM items", "100");
    for value in 1_001..1_004 {
        run(&mut client, &format!("UPDATE items SET v = {value}"));
        assert_eq!(run(&mut reader, "SELECT v FROM items WHERE id = 7"), value.to_string());
        run(&mut stale, "SELECT v FROM items WHERE id = 7");
    }
    await_rows(&mut stale, "SELECT v FROM items WHERE id = 7", "1003");
    await_rows(&mut stale, "SELECT DISTINCT v FROM items", "1003");

    run(&mut client, &format!("SELECT partita.drop_read_replica({partition}, {worker})"));
    await_rows(&mut client, &role, "");
}

#[test]
fn a_slow_node_is_hedged_and_loses_its_leaderships() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(2);
    let slow = nodes.declare(Role::Node, "slow", &[]);
    let delay = nodes.delay(slow);
    nodes.start(slow);
    nodes.await_health();
    define(&nodes, ITEMS);
    let (mut client, worker) = (nodes.client(0), nodes.worker(slow));
    let leads = format!("SELECT count(*) > 0 FROM partita.partitions WHERE worker = {worker}");
    await_rows(&mut client, &leads, "t");
    let placement = "SELECT array_agg((partition_id, group_id, epoch) ORDER BY partition_id) FROM \
                     partita.partitions";
    let before = run(&mut client, placement);

    delay.set_millis(200);
    assert!((0..5).any(|_| traffic(&mut client, "SELECT sum(v) FROM items", "hedges") > 0));
    assert_eq!(run(&mut client, "SELECT sum(v) FROM items"), "5050");
    await_rows(
        &mut client,
        "SELECT worker FROM partita.workers WHERE health = 'slow'",
        &worker.to_string(),
    );
    await_rows(&mut client, "SELECT count(*) FROM partita.health WHERE kind = 'slow_worker'", "1");
    await_rows(&mut client, &leads, "f");

    delay.set_millis(0);
    await_rows(&mut client, "SELECT DISTINCT health FROM partita.workers", "live");
    await_rows(&mut client, &leads, "t");
    assert_eq!(run(&mut client, placement), before);
}
