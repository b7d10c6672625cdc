//! A cluster gets its copies as nodes join, and puts them where the settings say.

use tests::nodes::{Nodes, Role};
use tests::partita;

use super::load::under_load;
use super::{ITEMS, await_copies, await_rows, directory, extend_items, refusal, run};

#[test]
fn copies_grow_under_load_and_follow_zones_and_settings() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    nodes.add(Role::Node, &["--zone", "a"]);
    let mut client = nodes.client(0);
    run(&mut client, ITEMS);
    run(&mut client, "CREATE TABLE counter AS SELECT 0 AS n");
    assert_eq!(run(&mut client, "SHOW partita.replicas"), "3");
    let tallies = under_load(
        vec![nodes.client(0)],
        |client, _| client.execute("UPDATE counter SET n = n + 1").map(drop),
        |_| {
            nodes.add(Role::Node, &["--zone", "a"]);
            nodes.await_health();
            await_copies(&mut client, 1);
            nodes.add(Role::Node, &["--zone", "b"]);
            nodes.await_health();
        },
    );
    assert!(tallies[0].error.is_none(), "{tallies:?}");
    assert_eq!(
        run(&mut nodes.client(2), "SELECT n FROM counter"),
        tallies[0].acknowledged.to_string()
    );
    assert_eq!(
        run(
            &mut client,
            "SELECT group_id, count(DISTINCT worker) FROM partita.replicas GROUP BY 1 ORDER BY 1"
        ),
        "0|3 1|3 2|3 3|3"
    );
    let described =
        run(&mut client, "SELECT zone, sql_address FROM partita.workers WHERE worker = 3");
    assert_eq!(described, format!("b|127.0.0.1:{}", nodes.address(2).port));

    nodes.add(Role::Node, &["--zone", "c"]);
    let copies = "partita.replicas JOIN partita.workers USING (worker)";
    await_rows(
        &mut client,
        &format!(
            "SELECT DISTINCT string_agg(zone, '' ORDER BY zone) FROM {copies} GROUP BY group_id"
        ),
        "abc",
    );
    run(&mut client, "ALTER SYSTEM SET partita.preferred_zone = 'c'");
    await_rows(
        &mut client,
        &format!("SELECT zone, count(*) FROM {copies} WHERE role = 'leader' GROUP BY 1"),
        "c|5",
    );
    await_rows(&mut client, "SELECT DISTINCT group_id, worker FROM partita.partitions", "1|4");
    extend_items(&mut nodes.client(3), 101);

    run(&mut client, "ALTER SYSTEM SET partita.replicas = 1");
    await_copies(&mut client, 1);
    extend_items(&mut nodes.client(1), 102);
    run(&mut client, "ALTER SYSTEM SET partita.replicas = 5");
    await_copies(&mut client, 3);
    nodes.await_health();
    nodes.kill(3);
    extend_items(&mut client, 103);

    run(&mut client, "CREATE ROLE plain; SET ROLE plain");
    for sql in ["ALTER SYSTEM SET partita.replicas = 1", "SELECT partita.remove_worker(4)"] {
        assert_eq!(refusal(&mut client, sql).code, "42501", "{sql}");
    }
}

#[test]
fn processes_with_one_role_each_survive_the_loss_of_a_catalog_and_a_worker() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    let catalogs = [(); 3].map(|()| nodes.add(Role::Catalog, &[]));
    let workers = [(); 3].map(|()| nodes.add(Role::Worker, &[]));
    let coordinator = nodes.add(Role::Coordinator, &[]);
    let mut client = nodes.client(coordinator);
    await_copies(&mut client, 3);
    nodes.await_health();
    run(&mut client, ITEMS);
    for (round, (catalog, worker)) in (0..2).zip(catalogs.into_iter().zip(workers)) {
        nodes.kill(catalog);
        nodes.kill(worker);
        extend_items(&mut client, 101 + round);
        run(&mut client, &format!("CREATE TABLE made_{round} AS SELECT * FROM items"));
        nodes.start_all(&[catalog, worker]);
        nodes.await_health();
    }
    nodes.stop(coordinator);
    nodes.start(coordinator);
    assert_eq!(
        run(
            &mut nodes.client(coordinator),
            "SELECT count(*) FROM made_0 UNION ALL SELECT count(*) FROM made_1 ORDER BY 1"
        ),
        "101 102"
    );
}

#[test]
fn beyond_loopback_a_node_needs_authentication_and_cluster_tls_or_insecure() {
    let directory = directory();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (data, certs, log) = (path("data"), path("certs"), directory.path().join("log"));
    assert!(partita::command(&["certs", &certs, "127.0.0.1"]).output().unwrap().status.success());
    let start = |more: &[&str]| {
        _ = std::fs::remove_file(&log);
        partita::start(
            &[&["node", "--data", &data, "--advertise", "127.0.0.1"], more].concat(),
            &[("PARTITA_PASSWORD", "")],
            &log,
        )
        .map(drop)
    };
    let (clients_open, nodes_open) = (
        ["--listen", "0.0.0.0:0", "--rpc", "127.0.0.1:0"],
        ["--listen", "127.0.0.1:0", "--rpc", "0.0.0.0:0"],
    );
    let (password, tls) = (["--auth", "password"], ["--cluster-tls", &certs]);
    for (arguments, missing) in [
        (
            clients_open.to_vec(),
            "needs authentication (--auth password, or PARTITA_PASSWORD) and --cluster-tls; \
             --insecure",
        ),
        ([&nodes_open[..], &password].concat(), "needs --cluster-tls; --insecure"),
        (
            [&clients_open[..], &tls].concat(),
            "needs authentication (--auth password, or PARTITA_PASSWORD); --insecure",
        ),
    ] {
        let error = start(&arguments).unwrap_err();
        assert!(error.contains(missing), "{error}");
        assert!(!directory.path().join("data").exists());
    }
    start(&[&clients_open[..], &password, &tls].concat()).unwrap();
    start(&[&clients_open[..], &password, &["--insecure"]].concat()).unwrap();
}
