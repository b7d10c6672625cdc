//! One of three nodes is killed, paused or restarted, and the clients of the others go on.

use tests::client::Client;
use tests::nodes::Nodes;
use tests::process::Signal;

use super::load::under_load;
use super::transfers::Transfers;
use super::{
    ATTEMPTS, SERIALIZATION_FAILURE, await_rows, cluster, define, directory, extend_items,
    is_serialization_failure, others, refusal, run,
};

/// Runs `meanwhile` while a node is killed or paused, and waits until the cluster is whole again.
fn without<T>(
    nodes: &mut Nodes,
    node: usize,
    signal: Signal,
    meanwhile: impl FnOnce(&Nodes) -> T,
) -> T {
    if signal == Signal::Kill {
        nodes.kill(node);
    } else {
        nodes.process(node).signal(signal);
    }
    let result = meanwhile(nodes);
    if signal == Signal::Kill {
        nodes.start(node);
    } else {
        nodes.process(node).signal(Signal::Continue);
    }
    nodes.await_health();
    result
}

/// Calls `scenario` for each node once, and first for the one that leads the catalog.
fn for_each_node(nodes: &mut Nodes, mut scenario: impl FnMut(&mut Nodes, usize)) {
    let leader = nodes.leader(0);
    (0..3).for_each(|step| scenario(nodes, (leader + step) % 3));
}

#[test]
fn statements_outside_a_block_take_effect_exactly_once_and_give_no_error() {
    // A client's statement, and how to count its effects: one row; rows in all groups; a row with a
    // key from a sequence.
    const KINDS: [(&str, &str); 3] = [
        (
            "UPDATE counters SET n = n + 1 WHERE client = $ AND id = 1",
            "SELECT max(n) FROM counters WHERE client = $",
        ),
        (
            "UPDATE counters SET n = n + 1 WHERE client = $",
            "SELECT DISTINCT n FROM counters WHERE client = $",
        ),
        ("INSERT INTO events (client) VALUES ($)", "SELECT count(*) FROM events WHERE client = $"),
    ];
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(
        &nodes,
        "CREATE TABLE counters (client int, id int, n int, PRIMARY KEY (client, id)) PARTITION BY \
         HASH (client, id) WITH (partitions = 6); CREATE TABLE events (id serial PRIMARY KEY, \
         client int) WITH (partitions = 6); INSERT INTO counters SELECT c, i, 0 FROM \
         generate_series(0, 35) c, generate_series(1, 12) i",
    );
    let mut first = 0;
    for signal in [Signal::Kill, Signal::Stop] {
        for_each_node(&mut nodes, |nodes, node| {
            let clients: Vec<Client> =
                (0..6).map(|at| nodes.client(others(node)[at % 2])).collect();
            let worded = |sql: &str, at: usize| sql.replace('$', &(first + at).to_string());
            let statement = |client: &mut Client, at: usize| {
                client.execute(&worded(KINDS[at % 3].0, at)).map(drop)
            };
            let tallies = under_load(clients, statement, |load| {
                without(nodes, node, signal, |_| load.await_progress())
            });
            let mut returned = nodes.client(node);
            for (at, tally) in tallies.iter().enumerate() {
                let (statement, count) = KINDS[at % 3];
                assert!(tally.error.is_none(), "{signal:?} of node {node}: {statement}: {tally:?}");
                assert_eq!(
                    run(&mut returned, &worded(count, at)),
                    tally.acknowledged.to_string(),
                    "{signal:?} of node {node}: {statement}"
                );
            }
            first += tallies.len();
        });
    }
}

#[test]
fn a_block_that_has_lost_its_locks_fails_with_40001_and_leaves_nothing() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    for (signal, holding) in [
        (Signal::Kill, "UPDATE items SET v = -1"),
        (Signal::Stop, "SELECT id FROM items FOR UPDATE"),
    ] {
        let node = nodes.leader(2);
        let [mut holder, mut other] = others(node).map(|at| nodes.client(at));
        run(&mut holder, &format!("BEGIN; {holding}"));
        without(&mut nodes, node, signal, |_| {
            let failure = ["UPDATE items SET v = -2 WHERE id = 1", "COMMIT"]
                .into_iter()
                .find_map(|sql| holder.execute(sql).err());
            assert!(
                failure.as_ref().is_some_and(is_serialization_failure),
                "{signal:?} after {holding}: {failure:?}"
            );
            run(&mut holder, "ROLLBACK");
            assert_eq!(
                run(
                    &mut other,
                    "WITH u AS (UPDATE items SET v = v RETURNING v) SELECT sum(v) FROM u"
                ),
                "5050"
            );
        });
    }
}

#[test]
fn a_block_without_rows_fails_with_40001_after_any_change_of_its_leader() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(&nodes, "CREATE TABLE locked AS SELECT 0 AS n; CREATE TABLE altered AS SELECT 0 AS n");
    let group = "SELECT group_id FROM partita.partitions WHERE relation = '$'::regclass";
    for (table, holding) in [
        ("locked", "SELECT * FROM locked FOR SHARE"),
        ("altered", "ALTER TABLE altered ADD CHECK (n = 0)"),
    ] {
        let group = run(&mut nodes.client(0), &group.replace('$', table));
        let node = nodes.leader(group.parse().unwrap());
        let [mut holder, mut other] = others(node).map(|at| nodes.client(at));
        run(&mut holder, &format!("BEGIN; {holding}"));
        // A leader that is asked to stop does not wait for an idle transaction for long.
        nodes.stop(node);
        run(&mut other, &format!("UPDATE {table} SET n = n + 1"));
        assert_eq!(refusal(&mut holder, "COMMIT").code, SERIALIZATION_FAILURE, "{holding}");
        assert_eq!(run(&mut other, &format!("UPDATE {table} SET n = n + 1 RETURNING n")), "2");
        nodes.start(node);
        nodes.await_health();
    }
}

#[test]
fn the_locks_of_a_paused_nodes_session_do_not_keep_others_waiting() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    // A row in a group that stays where it is, so that only the session's node is lost.
    define(&nodes, "CREATE TABLE single AS SELECT 0 AS n");
    let group = run(
        &mut nodes.client(0),
        "SELECT group_id FROM partita.partitions WHERE relation = 'single'::regclass",
    );
    let [node, staying] = others(nodes.leader(group.parse().unwrap()));
    let (mut holder, mut other) = (nodes.client(node), nodes.client(staying));
    run(&mut holder, "BEGIN; UPDATE single SET n = n + 100");
    // Shorter than the time after which any silent transaction is given up.
    run(&mut other, "SET lock_timeout = '8s'");
    without(&mut nodes, node, Signal::Stop, |_| run(&mut other, "UPDATE single SET n = n + 1"));
    assert_eq!(refusal(&mut holder, "COMMIT").code, SERIALIZATION_FAILURE);
    assert_eq!(run(&mut other, "SELECT n FROM single"), "1");
}

/// Sessions on the two nodes that stay, and what they have done before a failover.
struct Sessions {
    first: Client,
    second: Client,
    round: usize,
}

impl Sessions {
    fn before(nodes: &Nodes, node: usize, drawn: &mut Vec<String>) -> Self {
        let ([mut first, mut second], round) = (others(node).map(|at| nodes.client(at)), node);
        run(&mut first, &format!("SELECT pg_advisory_lock({round})"));
        run(&mut second, "LISTEN news");
        run(
            &mut first,
            &format!(
                "CREATE TABLE before_{round} (id int PRIMARY KEY REFERENCES items) WITH \
                 (partitions = 3)"
            ),
        );
        run(&mut first, &format!("INSERT INTO before_{round} SELECT generate_series(1, 20)"));
        drawn.extend((0..3).map(|at| run(&mut nodes.client(at), "SELECT nextval('tickets')")));
        // The index has these only if its feed survives.
        run(
            &mut nodes.client(node),
            &format!("UPDATE tagged SET tag = 'before {round}' WHERE id <= 40"),
        );
        Self { first, second, round }
    }

    fn after(mut self, drawn: &mut Vec<String>) {
        let Self { first, second, round } = &mut self;
        let tagged =
            |when: &str| format!("SELECT count(*) FROM tagged WHERE tag = '{when} {round}'");
        assert_eq!(run(second, &tagged("before")), "40");
        run(first, &format!("UPDATE tagged SET tag = 'after {round}' WHERE id > 25"));
        assert_eq!([run(second, &tagged("before")), run(second, &tagged("after"))], ["25", "35"]);

        assert_eq!(run(second, &format!("SELECT pg_try_advisory_lock({round})")), "f");
        assert_eq!(run(first, &format!("SELECT pg_advisory_unlock({round})")), "t");
        await_rows(second, &format!("SELECT pg_try_advisory_lock({round})"), "t");

        drawn.extend([
            run(first, "SELECT nextval('tickets')"),
            run(second, "SELECT nextval('tickets')"),
        ]);

        run(second, &format!("ALTER TABLE before_{round} ADD COLUMN note text DEFAULT 'new'"));
        run(
            second,
            &format!(
                "CREATE TABLE after_{round} WITH (partitions = 3) AS SELECT * FROM before_{round}"
            ),
        );
        assert_eq!(run(first, &format!("SELECT count(*), min(note) FROM after_{round}")), "20|new");

        for violation in [
            format!("INSERT INTO before_{round} VALUES (101)"),
            "DELETE FROM items WHERE id = 20".to_owned(),
        ] {
            let code = (0..ATTEMPTS)
                .map(|_| refusal(first, &violation).code)
                .find(|code| code != SERIALIZATION_FAILURE);
            assert_eq!(code.as_deref(), Some("23503"), "{violation}");
        }

        for payload in ["one", "two"] {
            run(first, &format!("UPDATE items SET v = id; NOTIFY news, '{payload}'"));
        }
        assert_eq!([(); 2].map(|()| second.notification().unwrap().payload), ["one", "two"]);
    }
}

#[test]
fn sequences_advisory_locks_schemas_foreign_keys_notifications_and_indexes_stay_right() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    let mut client = nodes.client(0);
    run(
        &mut client,
        "CREATE SEQUENCE tickets; CREATE TABLE tagged (id int PRIMARY KEY, tag text) WITH \
         (partitions = 6)",
    );
    run(&mut client, "INSERT INTO tagged SELECT generate_series(1, 60), 'none'");
    define(
        &nodes,
        "CREATE INDEX by_tag ON tagged (tag) WITH (scope = global, maintenance = async)",
    );
    let mut drawn = Vec::new();
    let mut signals = [Signal::Kill, Signal::Stop, Signal::Kill].into_iter();
    for_each_node(&mut nodes, |nodes, node| {
        let sessions = Sessions::before(nodes, node, &mut drawn);
        without(nodes, node, signals.next().unwrap(), |_| sessions.after(&mut drawn));
    });
    let distinct: std::collections::BTreeSet<&String> = drawn.iter().collect();
    assert_eq!(distinct.len(), drawn.len(), "{drawn:?}");

    // The index itself has caught up, and is what such a query reads.
    let mut client = nodes.client(0);
    run(
        &mut client,
        "UPDATE tagged SET tag = 'last' WHERE id <= 30; SET partita.index_freshness = 'any'",
    );
    assert!(
        run(&mut client, "EXPLAIN SELECT id FROM tagged WHERE tag = 'last'").contains("by_tag")
    );
    await_rows(&mut client, "SELECT count(*) FROM tagged WHERE tag = 'last'", "30");
}

#[test]
fn a_rolling_restart_gives_no_error_to_the_clients_of_other_nodes() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    let transfers = Transfers::create(&nodes);
    for_each_node(&mut nodes, |nodes, node| transfers.during_restart(nodes, node));
    transfers.assert_sums(&mut nodes.client(0));
}

/// An idle group sends its restarted followers no entries. If the successor waits for one, only
/// the third node can begin an election.
#[test]
fn a_node_hands_idle_groups_over_to_nodes_that_have_just_restarted() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    for (leader, count) in (0..3).zip(101..) {
        for follower in others(leader) {
            nodes.stop(follower);
            nodes.start(follower);
        }
        nodes.stop(leader);
        assert!(!nodes.log(leader).contains("was not taken over"), "{}", nodes.log_end());
        extend_items(&mut nodes.client(others(leader)[0]), count);
        nodes.start(leader);
        nodes.await_health();
    }
}

#[test]
fn a_database_is_created_right_after_a_node_has_restarted_at_its_address() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    without(&mut nodes, 2, Signal::Kill, |_| ());
    let mut client = nodes.client(0);
    run(&mut client, "CREATE DATABASE later");
    assert_eq!(run(&mut client, "SELECT count(*) FROM pg_database WHERE datname = 'later'"), "1");
}
