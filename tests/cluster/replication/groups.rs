//! Groups that the catalog creates when a worker's data grows, and drops when they are empty.

use tests::client::{Client, ClientError};

use super::load::under_load;
use super::{await_copies, await_rows, cluster, define, directory, extend_items, run};

const CREATED: &str =
    "SELECT count(DISTINCT group_id) FROM partita.replicas WHERE group_id > 1000000";

fn add_one(client: &mut Client, _: usize) -> Result<(), ClientError> {
    let id = rand::random_range(1..=3_999);
    client.execute(&format!("UPDATE notes SET n = n + 1 WHERE id IN ({id}, {id} + 1)")).map(drop)
}

#[test]
fn a_workers_data_is_divided_among_groups_that_go_when_they_are_empty() {
    let directory = directory();
    let mut nodes = cluster(&directory, 4);
    define(
        &nodes,
        "CREATE TABLE notes (id int PRIMARY KEY, n int, note text) WITH (partitions = 8); INSERT \
         INTO notes SELECT g, 0, repeat(md5(g::text), 8) FROM generate_series(1, 4000) g",
    );
    let mut client = nodes.client(0);
    run(&mut client, "ALTER SYSTEM SET partita.rebalance = manual");
    let rebalance = |client: &mut Client| {
        let plan = run(client, "SELECT partita.plan_rebalance()");
        run(client, &format!("SELECT partita.approve_plan({plan})"));
        let state = format!("SELECT state FROM partita.rebalance_plans WHERE plan = {plan}");
        await_rows(client, &state, "done");
        plan
    };
    run(&mut client, "ALTER SYSTEM SET partita.group_size = '100kB'");
    let tallies = under_load(vec![nodes.client(1), nodes.client(2)], add_one, |_| {
        let plan = rebalance(&mut client);
        let stays = format!(
            "SELECT bool_and(from_worker = to_worker) FROM partita.rebalance_steps WHERE plan = \
             {plan}"
        );
        assert_eq!(run(&mut client, &stays), "t");
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    let updates: u64 = tallies.iter().map(|tally| 2 * tally.acknowledged).sum();
    let (sums, expected) = ("SELECT count(*), sum(n) FROM notes", format!("4000|{updates}"));
    let groups = "SELECT count(DISTINCT group_id) FROM partita.partitions WHERE relation = \
                  'notes'::regclass";
    assert_eq!([CREATED, groups].map(|sql| run(&mut client, sql)), ["4", "8"]);
    await_copies(&mut client, 3);

    nodes.kill(3);
    assert_eq!(run(&mut client, sums), expected);
    nodes.start(3);
    nodes.await_health();

    run(&mut client, "DROP TABLE notes");
    await_rows(&mut client, CREATED, "0");
    nodes.await_health();
    extend_items(&mut client, 101);
}
