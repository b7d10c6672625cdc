//! How clients and nodes find the node that they need.

use partita_client::Router;
use tests::nodes::{Nodes, Role};
use tokio_postgres::NoTls;

use super::hot_spots::traffic;
use super::{ITEMS, SOON, await_rows, cluster, define, directory, run};

/// The index of the node that serves clients at an address.
fn node_at(nodes: &Nodes, address: &str) -> usize {
    (0..3)
        .find(|node| address.ends_with(&format!(":{}", nodes.address(*node).port)))
        .unwrap_or_else(|| panic!("no node is at {address}"))
}

#[test]
fn the_partition_aware_client_follows_moves_and_failures() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    let (mut operator, runtime) = (nodes.client(0), tokio::runtime::Runtime::new().unwrap());
    await_rows(
        &mut operator,
        "SELECT count(DISTINCT partita.route('items', g::text)) FROM generate_series(1, 30) g",
        "3",
    );
    let mut router =
        runtime.block_on(Router::connect(nodes.address(0).dsn().parse().unwrap(), NoTls)).unwrap();
    // Reads a row, and answers where the next read would go.
    let mut read = |id: i32| {
        runtime.block_on(async {
            let key = id.to_string();
            let row = router
                .client("items", &[&key])
                .await?
                .query_one("SELECT v FROM items WHERE id = $1", &[&id])
                .await?;
            assert_eq!(row.get::<_, i32>(0), id);
            router.address("items", &[&key]).await
        })
    };
    let mut await_agreement = |operator: &mut tests::client::Client| {
        for id in 1..=30 {
            let mut agrees = || {
                read(id).unwrap()
                    == Some(run(operator, &format!("SELECT partita.route('items', '{id}')")))
            };
            assert!(tests::wait::until(SOON, || agrees().then_some(())).is_some(), "{id}");
        }
    };
    await_agreement(&mut operator);
    let leader = node_at(&nodes, &run(&mut operator, "SELECT partita.route('items', '7')"));
    let remote =
        |node| traffic(&mut nodes.client(node), "SELECT v FROM items WHERE id = 7", "remote");
    assert!(remote(leader) < remote((leader + 1) % 3));

    run(&mut operator, "ALTER TABLE items PARTITION BY RANGE (id) SPLIT AT VALUES ((10), (20))");
    await_agreement(&mut operator);
    nodes.kill(2);
    await_rows(
        &mut operator,
        "SELECT count(DISTINCT partita.route('items', g::text)) FROM generate_series(1, 30) g",
        "2",
    );
    await_agreement(&mut operator);
}

#[test]
fn a_node_finds_its_cluster_when_its_join_address_is_gone() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    define(&nodes, ITEMS);
    let seed = nodes.rpc_address(0).to_owned();
    let late = nodes.add(Role::Node, &["--join", &seed]);
    await_rows(
        &mut nodes.client(late),
        "SELECT count(*) FROM partita.workers WHERE health = 'live'",
        "4",
    );
    nodes.stop(late);
    nodes.stop(0);
    nodes.start(late);
    await_rows(&mut nodes.client(late), "SELECT count(*) FROM items", "100");
}
