//! Each recipe of docs/use/recipes.md, exactly as written, has the property for which its
//! system is known.

use tests::client::Client;
use tests::nodes::{Nodes, Role};
use tests::workspace_directory;

use super::{await_rows, directory, refusal, run};

/// Runs all recipes on three nodes.
fn prepared(nodes: Nodes) -> Nodes {
    let (nodes, page) = (
        nodes.grown_to(3),
        std::fs::read_to_string(workspace_directory().join("docs/use/recipes.md")).unwrap(),
    );
    let blocks: Vec<&str> =
        page.split("```sql\n").skip(1).map(|block| block.split_once("```").unwrap().0).collect();
    assert_eq!(blocks.len(), 9, "each recipe needs its check");
    let mut client = nodes.client(0);
    blocks
        .iter()
        .flat_map(|block| block.split_terminator(";\n"))
        .for_each(|statement| _ = run(&mut client, statement));
    nodes
}

fn of(relation: &str, columns: &str) -> String {
    format!("SELECT {columns} FROM partita.partitions WHERE relation = '{relation}'::regclass")
}

#[track_caller]
fn plan_has(client: &mut Client, sql: &str, part: &str) {
    let plan = run(client, &format!("EXPLAIN {sql}"));
    assert!(plan.contains(part), "{plan}");
}

fn keys_and_indexes(nodes: &Nodes) {
    let client = &mut nodes.client(0);
    // Cassandra
    run(client, "INSERT INTO timeline SELECT g % 50, g FROM generate_series(1, 1000) g");
    let newest = "SELECT posted FROM timeline WHERE author = 7 ORDER BY posted DESC LIMIT 2";
    (0..3).for_each(|node| await_rows(&mut nodes.client(node), newest, "957 907"));
    plan_has(client, newest, "(1 of 12 partitions");
    await_rows(
        client,
        "SELECT count(*) FROM partita.workers WHERE health = 'live' AND requests_per_s IS NOT NULL",
        "3",
    );
    // DynamoDB
    run(
        client,
        "INSERT INTO scores SELECT g, 'game ' || g % 100, g FROM generate_series(1, 1000) g",
    );
    await_rows(client, "SELECT count(*), max(lag_changes) FROM partita.index_lag", "6|0");
    plan_has(client, "SELECT points FROM scores WHERE game = 'game 7'", "1 of 6, global index");
    assert_eq!(run(client, "SELECT sum(points) FROM scores WHERE game = 'game 7'"), "4570");
    // Elasticsearch
    run(
        client,
        "INSERT INTO articles SELECT g, jsonb_build_object('topic', g % 500) FROM \
         generate_series(1, 2000) g",
    );
    plan_has(
        client,
        "SELECT id FROM articles WHERE source @> '{\"topic\": 7}'",
        "5 of 5, local index",
    );
    // RethinkDB
    run(client, "INSERT INTO heroes VALUES ('ant'), ('bat'), ('owl')");
    run(client, "ALTER TABLE heroes SPLIT AT VALUES (('b'))");
    await_rows(client, &of("heroes", "rows"), "1 1 1 0");
    // Oracle
    run(client, "INSERT INTO invoices SELECT g, g FROM generate_series(1, 3000) g");
    assert_eq!(refusal(client, "INSERT INTO invoices VALUES (0, 1500)").code, "23505");
    plan_has(
        client,
        "SELECT id FROM invoices WHERE number BETWEEN 1500 AND 1505",
        "1 of 3, global index",
    );
}

fn splits(nodes: &mut Nodes) {
    let router = nodes.add(Role::Coordinator, &[]);
    let client = &mut nodes.client(router);
    // MongoDB
    for table in ["hashed_documents", "ranged_documents"] {
        let before = run(client, &of(table, "count(*)"));
        run(
            client,
            &format!(
                "INSERT INTO {table} SELECT g, to_jsonb(repeat('x', 200)) FROM generate_series(1, \
                 1200) g"
            ),
        );
        await_rows(
            client,
            &of(table, &format!("count(*) > {before}, max(bytes) <= 65536, sum(rows)")),
            "t|t|1200",
        );
    }
    // HBase and Bigtable
    assert_eq!(run(client, &of("pages", "count(DISTINCT group_id)")), "3");
    let scan = "SELECT url FROM pages WHERE url >= 'h' AND url < 'k' ORDER BY url";
    plan_has(client, scan, "(1 of 3 partitions");
    run(&mut nodes.client(0), "ALTER TABLE pages SPLIT AT VALUES (('j'))");
    await_rows(client, &of("pages", "count(*)"), "4");
    plan_has(client, scan, "(2 of 4 partitions");
}

fn growth(nodes: &mut Nodes) {
    let client = &mut nodes.client(0);
    run(client, "INSERT INTO objects SELECT g FROM generate_series(1, 640) g");
    let ring = of("objects", "array_agg((partition_id, lower_bound, rows) ORDER BY partition_id)");
    await_rows(client, &of("objects", "sum(rows)"), "640");
    let before = run(client, &ring);
    // Couchbase. Moving a quarter of its partitions would take long, so the plan is only made.
    nodes.add(Role::Node, &[]);
    nodes.await_health();
    assert_eq!(run(client, &of("bucket", "count(*), count(DISTINCT group_id)")), "1024|3");
    let plan = run(client, "SELECT partita.plan_rebalance()");
    assert_eq!(
        run(
            client,
            &format!(
                "SELECT count(*) >= 256 FROM partita.rebalance_steps WHERE plan = {plan} AND \
                 to_worker = 4"
            )
        ),
        "t"
    );
    run(
        client,
        "DROP TABLE bucket, scores, articles, heroes, invoices, hashed_documents, \
         ranged_documents, pages",
    );
    // Cassandra
    await_rows(client, &of("timeline", "count(*), count(DISTINCT group_id)"), "16|4");
    await_rows(client, "SELECT count(*) FROM partita.rebalance_plans WHERE state = 'running'", "0");
    // Riak
    let plan = run(client, "SELECT partita.plan_rebalance()");
    run(client, &format!("SELECT partita.approve_plan({plan}); SELECT partita.wait_plan({plan})"));
    assert_eq!(
        run(client, &format!("{} GROUP BY group_id", of("objects", "count(*)"))),
        "16 16 16 16"
    );
    await_rows(client, &ring, &before);
}

#[test]
fn each_has_its_defining_property() {
    let directory = directory();
    let mut nodes = prepared(Nodes::new(directory.path()));
    keys_and_indexes(&nodes);
    splits(&mut nodes);
    growth(&mut nodes);
}
