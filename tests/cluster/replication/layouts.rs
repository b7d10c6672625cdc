//! The cluster proposes partition keys from what its clients do, applies them, and undoes that.

use std::time::Duration;

use tests::client::{Address, Client};
use tests::nodes::Nodes;
use tests::partita::{Cluster, Partita};
use tests::process::PROCESS_LIMIT;
use tests::wait;

use super::load::under_load;
use super::saas::{Billing, SCHEMA, TENANTS, digest};
use super::{await_rows, directory, refusal, run};
use crate::operations::{operator, outcome};

/// What no layout may change.
const DEFINITIONS: &str = "SELECT format('%s.%s %s', table_name, column_name, data_type) FROM \
                           information_schema.columns WHERE table_schema = 'public' UNION ALL \
                           SELECT conname || pg_get_constraintdef(oid) FROM pg_constraint WHERE \
                           connamespace = 'public'::regnamespace ORDER BY 1";
/// What undoing one must bring back.
const LAYOUT: &str = "SELECT relname, reloptions, (SELECT array_agg(group_id ORDER BY position) \
                      FROM partita.partitions WHERE relation = c.oid) FROM pg_class c WHERE \
                      relnamespace = 'public'::regnamespace ORDER BY 1";

fn server_with(directory: &tempfile::TempDir, schema: &str) -> (Partita, Client) {
    let server = Partita::start(directory.path(), 3).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    run(&mut client, schema);
    (server, client)
}

/// Bills each tenant twice.
fn bill_all(billing: &Billing, client: &mut Client) {
    TENANTS.chain(TENANTS).for_each(|tenant| billing.bill(client, tenant).unwrap());
}

fn propose(client: &mut Client) -> String {
    run(client, "SELECT partita.plan_layout()")
}

fn steps(client: &mut Client, plan: &str) -> String {
    let all = "string_agg(format('%s (%s)', what, reason), E'\\n' ORDER BY step)";
    run(client, &format!("SELECT {all} FROM partita.rebalance_steps WHERE plan = {plan}"))
}

fn of_plan(columns: &str, plan: &str) -> String {
    format!("SELECT {columns} FROM partita.rebalance_plans WHERE plan = {plan}")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} is not all in\n{text}");
}

#[test]
fn a_layout_is_proposed_applied_and_undone_while_clients_go_on() {
    let (directory, billing) = (directory(), Billing::default());
    let (server, mut client) = server_with(&directory, SCHEMA);
    let [definitions, layout] = [DEFINITIONS, LAYOUT].map(|sql| run(&mut client, sql));
    // Rows that were loaded before the application ran do not count as its writes.
    (21..40).for_each(|id| drop(run(&mut client, &format!("INSERT INTO prices VALUES ({id}, 1)"))));
    bill_all(&billing, &mut client);
    let (idle, outdated) = (digest(&mut client, "id > 30"), propose(&mut client));
    let plan = propose(&mut client);
    assert_has(
        &steps(&mut client, &plan),
        &[
            "hash accounts by id into",
            "hash invoices by account_id, co-located with accounts",
            "hash audit by account_id, co-located with accounts",
            "make prices a reference table",
            "accounts_name_key global",
        ],
    );
    assert_eq!(run(&mut client, &of_plan("state", &outdated)), "outdated");
    assert_eq!(refusal(&mut client, &format!("SELECT partita.undo_plan({plan})")).code, "55000");
    assert_eq!(run(&mut client, LAYOUT), layout, "nothing changes without approval");

    let clients = (0..2).map(|_| Client::connect(server.address()).unwrap()).collect();
    let work = |client: &mut Client, _| billing.bill(client, rand::random_range(1..=30));
    let tallies = under_load(clients, work, |load| {
        run(
            &mut client,
            &format!("SELECT partita.approve_plan({plan}), partita.wait_plan({plan})"),
        );
        assert_ne!(run(&mut client, LAYOUT), layout);
        assert_eq!(run(&mut client, DEFINITIONS), definitions);
        let error = "abs(single_group_measured - single_group_predicted) < 0.15";
        let sql = format!("SELECT {error} FROM partita.layout_plans WHERE plan = {plan}");
        await_rows(&mut client, &sql, "t");
        let again = propose(&mut client);
        assert_has(&run(&mut client, &of_plan("reason", &again)), &["there is no gain"]);
        load.await_progress();
        let undo = format!("SELECT partita.wait_plan(partita.undo_plan({plan}))");
        run(&mut client, "SELECT partita.isolate_key('accounts', '7')");
        assert_has(&refusal(&mut client, &undo).message, &["has isolated or placed rows"]);
        run(&mut client, "SELECT partita.release_key('accounts', '7')");
        run(&mut client, &undo);
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    assert_eq!([DEFINITIONS, LAYOUT].map(|sql| run(&mut client, sql)), [definitions, layout]);
    assert_eq!(digest(&mut client, "id > 30"), idle);
    billing.check(&mut client);
}

#[test]
fn a_layout_and_its_undoing_survive_the_death_of_each_node() {
    let (directory, billing) = (directory(), Billing::default());
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    super::define(&nodes, SCHEMA);
    let layout = run(&mut nodes.client(0), LAYOUT);
    bill_all(&billing, &mut nodes.client(0));
    let (idle, plan) = (digest(&mut nodes.client(0), "id > 30"), propose(&mut nodes.client(1)));
    // So slow that the kills meet the copies.
    run(&mut nodes.client(0), "ALTER SYSTEM SET partita.rebalance_rate = '16kB'");
    let addresses: Vec<Address> = (0..3).map(|node| nodes.address(node).clone()).collect();
    let work = |client: &mut Client, _| {
        billing.bill_through(client, rand::random_range(1..=30), &addresses)
    };
    let tallies = under_load(vec![nodes.client(0), nodes.client(2)], work, |load| {
        let approval = format!("SELECT {plan} FROM partita.approve_plan({plan})");
        for start in [approval, format!("SELECT partita.undo_plan({plan})")] {
            let running = run(&mut nodes.client(0), &start);
            assert_eq!(run(&mut nodes.client(0), &of_plan("state", &running)), "running");
            for node in 0..3 {
                wait::pass(Duration::from_millis(rand::random_range(100..600)));
                nodes.kill(node);
                load.await_progress();
                nodes.start(node);
                nodes.await_health();
            }
            let mut client = nodes.client(0);
            client.set_limit(Duration::from_secs(300));
            run(&mut client, &format!("SELECT partita.wait_plan({running})"));
            assert_eq!(run(&mut client, LAYOUT) == layout, running != plan);
        }
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    assert_eq!(digest(&mut nodes.client(1), "id > 30"), idle);
    billing.check(&mut nodes.client(1));
}

#[test]
fn a_step_goes_on_after_its_coordinator_dies_before_or_after_the_exchange() {
    let (directory, billing) = (directory(), Billing::default());
    let mut cluster = Cluster::start(directory.path(), 3).unwrap();
    let connect = |cluster: &Cluster| Client::connect(cluster.address()).unwrap();
    run(&mut connect(&cluster), SCHEMA);
    let layout = run(&mut connect(&cluster), LAYOUT);
    bill_all(&billing, &mut connect(&cluster));
    let plan = propose(&mut connect(&cluster));
    let starts = [format!("approve_plan({plan})"), format!("undo_plan({plan})")];
    for (stage, start) in ["mirror.filled", "mirror.exchanged"].into_iter().zip(starts) {
        cluster.coordinators[0].process.kill();
        cluster.restart_coordinator_with(0, &[("PARTITA_FAIL_POINT", stage)]).unwrap();
        drop(connect(&cluster).execute(&format!("SELECT partita.{start}")));
        assert_eq!(cluster.coordinators[0].process.wait(PROCESS_LIMIT), None, "{stage}");
        cluster.restart_coordinator(0).unwrap();
        let mut client = connect(&cluster);
        client.set_limit(Duration::from_secs(300));
        run(&mut client, "SELECT partita.wait_plan(max(plan)) FROM partita.rebalance_plans");
        assert_eq!(run(&mut client, LAYOUT) == layout, stage == "mirror.exchanged");
        billing.check(&mut client);
    }
}

#[test]
fn nothing_is_proposed_without_evidence_or_without_a_gain() {
    let directory = directory();
    let (server, mut client) =
        server_with(&directory, "CREATE TABLE settings (id int PRIMARY KEY, v int)");
    let lay_out = || outcome(&mut operator(server.address(), &["layout", "--yes"])).unwrap();
    assert_has(&lay_out(), &["there is too little evidence"]);
    run(&mut client, "SET partita.sample_transactions = off");
    let read = |client: &mut Client| drop(run(client, "SELECT v FROM settings WHERE id = 1"));
    (0..100).for_each(|_| read(&mut client));
    assert_has(&lay_out(), &["there is too little evidence"]);
    // One row is in one group under every layout.
    run(&mut client, "RESET partita.sample_transactions");
    (0..100).for_each(|_| read(&mut client));
    assert_has(&lay_out(), &["there is no gain"]);
    assert_eq!(run(&mut client, "SELECT count(*) FROM partita.partitions"), "1");
}

#[test]
fn keys_follow_the_statements_and_not_the_names() {
    let directory = directory();
    let (server, mut client) = server_with(
        &directory,
        "CREATE TABLE a (site int, k text, v int, PRIMARY KEY (site, k));
         CREATE TABLE b (site int, owner text, n serial, PRIMARY KEY (owner, n));
         CREATE TABLE parents (id int PRIMARY KEY, owner text);
         CREATE TABLE children (parent int REFERENCES parents, n int, PRIMARY KEY (parent, n));
         CREATE INDEX ON parents (owner);
         INSERT INTO a SELECT 1, 'k' || g, 0 FROM generate_series(1, 150) g",
    );
    for n in 1..=150 {
        let own = format!("'k{n}'");
        run(
            &mut client,
            &format!(
                "UPDATE a SET v = v + 1 WHERE site = 1 AND k = {own}; INSERT INTO b VALUES (1, \
                 {own}); SELECT * FROM b WHERE site = 1 AND owner = {own}"
            ),
        );
        run(&mut client, &format!("INSERT INTO parents VALUES ({n}, {own})"));
        run(&mut client, &format!("INSERT INTO children VALUES ({n}, 1)"));
        run(
            &mut client,
            &format!("SELECT * FROM parents JOIN children ON parent = id WHERE id = {n}"),
        );
    }
    let printed = outcome(&mut operator(server.address(), &["layout", "--yes"])).unwrap();
    assert_has(
        &printed,
        &["hash a by k", "hash b by owner", "hash children by parent, co-located with parents"],
    );
    assert_has(&printed, &["Cost: ", "Gain: ", "partita.undo_plan("]);
    let route = run(&mut client, "EXPLAIN SELECT v FROM a WHERE site = 1 AND k = 'k7'");
    assert_has(&route, &["Route: point (1 of "]);
    assert_eq!(run(&mut client, "SELECT sum(v) FROM a JOIN b ON owner = k"), "150");
}

/// Clients that are near today's data run faster than the others, so samples are rarely even.
#[test]
fn an_uneven_sample_does_not_tear_a_tenant_apart() {
    for orders in [[1, 1, 1, 1, 1, 1], [4, 1, 1, 4, 1, 1], [1, 1, 6, 1, 1, 1], [1, 3, 1, 1, 2, 4]] {
        let directory = directory();
        let (_server, mut client) = server_with(
            &directory,
            "CREATE TABLE stock (shop int, item int, n int, PRIMARY KEY (shop, item));
             CREATE TABLE tills (shop int, till int, n int, PRIMARY KEY (shop, till));
             CREATE TABLE lines (shop int, till int, n int, PRIMARY KEY (shop, till, n),
                 FOREIGN KEY (shop, till) REFERENCES tills);
             INSERT INTO stock SELECT g / 50, g % 50, 0 FROM generate_series(0, 299) g;
             INSERT INTO tills SELECT g / 10, g % 10, 0 FROM generate_series(0, 59) g",
        );
        let shops = (0..6).flat_map(|shop| std::iter::repeat_n(shop, orders[shop]));
        for (n, shop) in shops.cycle().take(90).enumerate() {
            let till = n * 7 / 3 % 10;
            let line = |at: usize| {
                let (own, item) = (format!("shop = {shop}"), (n * 11 + at * 7) % 50);
                format!(
                    "UPDATE stock SET n = n + 1 WHERE {own} AND item = {item};
                     INSERT INTO lines VALUES ({shop}, {till}, {n} * 10 + {at});"
                )
            };
            let lines: String = (0..8).map(line).collect();
            run(
                &mut client,
                &format!(
                    "{lines} UPDATE tills SET n = n + 1 WHERE shop = {shop} AND till = {till}"
                ),
            );
        }
        let plan = propose(&mut client);
        let expected = ["hash stock by shop", "hash tills by shop", "hash lines by shop"];
        assert_has(&steps(&mut client, &plan), &expected);
    }
}

/// Its own key would spare it a global index, and cost its readers about as much.
#[test]
fn a_table_follows_its_tenant_where_its_own_key_is_no_better() {
    let directory = directory();
    let (_server, mut client) = server_with(
        &directory,
        "CREATE TABLE teams (id int PRIMARY KEY, n int);
         CREATE TABLE notes (team int REFERENCES teams, n int, PRIMARY KEY (team, n));
         CREATE TABLE events (id int PRIMARY KEY, team int REFERENCES teams);
         CREATE INDEX ON events (team);
         INSERT INTO teams SELECT g, 0 FROM generate_series(0, 149) g",
    );
    // The two keys are close, so the pause keeps to a rate at which every transaction is sampled.
    for n in 0..150 {
        let (id, reads) = (1_000 + n, format!("SELECT n FROM notes WHERE team = {n};").repeat(20));
        run(
            &mut client,
            &format!(
                "UPDATE teams SET n = n + 1 WHERE id = {n}; INSERT INTO notes VALUES ({n}, 1);
                 {reads} INSERT INTO events VALUES ({id}, {n}); SELECT pg_sleep(0.03)"
            ),
        );
        if n % 10 == 0 {
            run(&mut client, &format!("SELECT id FROM events WHERE team = {n}"));
        }
    }
    let plan = propose(&mut client);
    assert_has(&steps(&mut client, &plan), &["hash events by team, co-located with teams"]);
}

#[test]
fn reads_through_a_parent_count_for_the_partitions_that_they_reach() {
    let directory = directory();
    let (_server, mut client) = server_with(
        &directory,
        "CREATE TABLE log (year int, device int, v int) PARTITION BY LIST (year);
         CREATE TABLE log_1 PARTITION OF log FOR VALUES IN (1);
         CREATE TABLE log_2 (v int, device int, year int);
         ALTER TABLE log ATTACH PARTITION log_2 FOR VALUES IN (2)",
    );
    for n in 0..100 {
        run(&mut client, &format!("SELECT v FROM log WHERE year = 2 AND device = {n}"));
    }
    let plan = propose(&mut client);
    assert_has(&steps(&mut client, &plan), &["hash log_2 by device"]);
}

#[test]
fn a_foreign_key_that_no_statement_gives_is_no_partition_key() {
    // On three workers, two-phase commits would take the whole gain.
    let directory = directory();
    let server = Partita::start(directory.path(), 8).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    run(
        &mut client,
        "CREATE TABLE branches (id int PRIMARY KEY, total int);
         CREATE TABLE clients (id int PRIMARY KEY, branch int REFERENCES branches, total int);
         CREATE TABLE history (branch int REFERENCES branches, client int REFERENCES clients);
         INSERT INTO branches SELECT g, 0 FROM generate_series(0, 29) g;
         INSERT INTO clients SELECT g, g / 10, 0 FROM generate_series(0, 299) g",
    );
    for (id, branch) in (0..200).map(|n| (n, n * 7 % 30)) {
        let sql = format!(
            "UPDATE clients SET total = total + 1 WHERE id = {id}; UPDATE branches SET total = \
             total + 1 WHERE id = {branch}; INSERT INTO history VALUES ({branch}, {id})"
        );
        run(&mut client, &sql);
        run(&mut client, &format!("SELECT total FROM clients WHERE id = {id}"));
    }
    let plan = propose(&mut client);
    assert_has(&steps(&mut client, &plan), &["hash clients by id"]);
}
