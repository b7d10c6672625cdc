//! Sequences as the sessions of several nodes see them.

use std::sync::atomic::{AtomicI64, Ordering};

use tests::client::Client;
use tests::nodes::Nodes;

use super::{define, directory, others, run};

fn next(client: &mut Client) -> i64 {
    run(client, "SELECT nextval('events_id_seq')").parse().unwrap()
}

/// Sessions of these nodes draw concurrently. Each value must exceed all that had been returned
/// when it was asked for, and none may be repeated.
fn draw_concurrently(nodes: &Nodes, through: &[usize], highest: &AtomicI64) {
    let draw = |mut client: Client| -> Vec<i64> {
        let one = |_| {
            let (before, value) = (highest.load(Ordering::SeqCst), next(&mut client));
            assert!(value > before, "{value} follows {before}");
            highest.fetch_max(value, Ordering::SeqCst);
            value
        };
        (0..30).map(one).collect()
    };
    let mut values: Vec<i64> = std::thread::scope(|scope| {
        let clients = through.repeat(3).into_iter().map(|node| nodes.client(node));
        let sessions: Vec<_> = clients.map(|client| scope.spawn(|| draw(client))).collect();
        sessions.into_iter().flat_map(|session| session.join().unwrap()).collect()
    });
    values.sort_unstable();
    assert!(values.is_sorted_by(|a, b| a < b), "{values:?}");
}

#[test]
fn values_ascend_across_nodes_and_failovers() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    define(
        &nodes,
        "CREATE TABLE events (id serial PRIMARY KEY, step int); CREATE SEQUENCE c CACHE 100",
    );
    let mut clients = [0, 1, 2].map(|node| nodes.client(node));
    for step in 0..12 {
        let rows =
            ["VALUES ($)", "VALUES ($), ($)", "SELECT $ FROM generate_series(1, 40)", "SELECT $"];
        let rows = rows[step % 4].replace('$', &step.to_string());
        run(&mut clients[step % 3], &format!("INSERT INTO events (step) {rows}"));
    }
    let ascends = "SELECT array_agg(step ORDER BY id) = array_agg(step ORDER BY step) FROM events";
    assert_eq!(run(&mut clients[0], ascends), "t");

    let cached = [0, 1, 0].map(|node| run(&mut clients[node], "SELECT nextval('c')"));
    let [first, other, second] = cached.map(|value| value.parse::<i64>().unwrap());
    assert!(second == first + 1 && other >= first + 100, "{first} {other} {second}");

    let highest = AtomicI64::new(0);
    draw_concurrently(&nodes, &[0, 1, 2], &highest);
    let owner = nodes.leader(0);
    nodes.kill(owner);
    draw_concurrently(&nodes, &others(owner), &highest);
}
