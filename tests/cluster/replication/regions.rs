//! Rows with a home region, in a cluster of real processes. The simulation has longer distances.

use tests::client::{Address, Client};
use tests::nodes::{Nodes, Role};

use super::load::under_load;
use super::saas::{Billing, create_by_tenant};
use super::{await_rows, directory, refusal, run};
use crate::operations::{operator, outcome};

const UNMET: &str = "SELECT count(*) > 0 FROM partita.health WHERE kind = 'unmet_placement'";
const PLACEMENTS: &str = "SELECT * FROM partita.placements ORDER BY kind, relation::text, key";

fn cluster_in(directory: &tempfile::TempDir, regions: &[&str]) -> Nodes {
    let mut nodes = Nodes::new(directory.path());
    regions.iter().for_each(|region| _ = nodes.add(Role::Node, &["--region", region]));
    nodes.await_health();
    nodes
}

/// The leader's region and those of all copies, for each group with such partitions.
fn copies(partitions: &str) -> String {
    format!(
        "SELECT DISTINCT max(region) FILTER (WHERE role = 'leader'), string_agg(region, ',' ORDER \
         BY region) FROM partita.replicas JOIN partita.workers USING (worker) WHERE group_id IN \
         (SELECT group_id FROM partita.partitions WHERE {partitions}) GROUP BY group_id"
    )
}

/// Only an isolated account has a partition to itself.
const OF_TENANT: &str = "relation = 'accounts'::regclass AND rows = 1";

#[test]
fn a_placement_that_cannot_be_met_is_refused_with_the_reason() {
    let directory = directory();
    let nodes = cluster_in(&directory, &["eu", "eu", "us"]);
    let mut client = nodes.client(0);
    create_by_tenant(&mut client);
    for (call, code, reason) in [
        ("place_key('accounts', '7', region => 'mars')", "55000", "no node"),
        ("place_table('prices', 'eu')", "55000", "\"eu\" has them in 2"),
        ("place_database('us', survive => 'region')", "55000", "the cluster has them in 2"),
        ("place_table('prices', 'eu', 'flood')", "22023", "a 'zone' or a 'region'"),
        ("place_key('accounts', 'seven', 'eu')", "22P02", "seven"),
    ] {
        let error = refusal(&mut client, &format!("SELECT partita.{call}"));
        assert!(error.code == code && error.message.contains(reason), "{call}: {error}");
    }
    assert_eq!(run(&mut client, PLACEMENTS), "");
}

#[test]
fn a_placement_names_the_setting_that_keeps_commits_at_home() {
    let directory = directory();
    let nodes = cluster_in(&directory, &["eu", "us", "asia"]);
    let mut client = nodes.client(0);
    create_by_tenant(&mut client);
    let mut is_named = |sql: &str| {
        client.take_notices();
        run(&mut client, sql);
        format!("{:?}", client.take_notices()).contains("partita.max_clock_offset")
    };
    assert!(is_named("SELECT partita.place_key('accounts', '7', 'us', 'region')"));
    assert!(is_named("SELECT partita.place_table('prices', 'us', 'region')"));
    assert!(!is_named("SELECT partita.place_table('prices', '')"));
    assert!(!is_named("ALTER SYSTEM SET partita.max_clock_offset = '2ms'"));
    assert!(!is_named("SELECT partita.place_table('prices', 'us', 'region')"));
}

#[test]
fn placed_rows_stay_at_home_and_survive_what_they_should() {
    let (directory, billing) = (directory(), Billing::default());
    let mut nodes = cluster_in(&directory, &["eu", "eu", "eu", "us", "asia"]);
    let mut client = nodes.client(4);
    create_by_tenant(&mut client);
    let addresses: Vec<Address> = vec![nodes.address(4).clone()];
    let work = |client: &mut Client, _| {
        billing.bill_through(client, rand::random_range(6..=8), &addresses)
    };
    let tallies = under_load(vec![nodes.client(4)], work, |load| {
        run(&mut client, "SELECT partita.place_database('eu')");
        run(&mut client, "CREATE TABLE later (id int PRIMARY KEY) WITH (partitions = 3)");
        await_rows(&mut client, &copies("true"), "eu|eu,eu,eu");
        run(&mut client, "SELECT partita.place_key('invoices', '7', 'us', survive => 'region')");
        await_rows(&mut client, &copies(OF_TENANT), "us|asia,eu,us");
        let tenant = "SELECT * FROM partita.placements WHERE kind = 'tenant'";
        assert_eq!(run(&mut client, tenant), "tenant|accounts|7|us|region");
        let of_stranger = format!("CREATE ROLE stranger; SET LOCAL ROLE stranger; {tenant}");
        assert_eq!(run(&mut client, &of_stranger), "", "keys are confidential");
        assert_eq!(run(&mut client, UNMET), "f");
        let drain = format!("SELECT partita.drain_worker({})", nodes.worker(0));
        assert!(refusal(&mut client, &drain).message.contains("without it, surviving a zone"));

        nodes.kill(3);
        load.await_progress();
        await_rows(&mut client, UNMET, "t");
        nodes.start(3);
        await_rows(&mut client, &copies(OF_TENANT), "us|asia,eu,us");
        await_rows(&mut client, UNMET, "f");
    });
    assert!(tallies[0].error.is_none(), "{tallies:?}");
    billing.check(&mut client);

    // The tenant outlasts the region that has all other rows.
    (0..3).for_each(|node| nodes.kill(node));
    let update = "UPDATE accounts SET balance = balance WHERE id = 7 RETURNING id";
    await_rows(&mut client, update, "7");
}

#[test]
fn a_restored_cluster_brings_placed_rows_home_when_it_can() {
    let (first, second) = (directory(), directory());
    let location = first.path().join("backups");
    let placements = {
        let nodes = cluster_in(&first, &["eu", "eu", "eu"]);
        let mut client = nodes.client(0);
        create_by_tenant(&mut client);
        run(&mut client, "SELECT partita.place_key('accounts', '7', 'eu')");
        outcome(operator(nodes.address(0), &["backup", "--to"]).arg(&location)).unwrap();
        run(&mut client, PLACEMENTS)
    };
    let mut nodes = cluster_in(&second, &["us"]);
    outcome(operator(nodes.address(0), &["restore", "--from"]).arg(&location)).unwrap();
    let mut client = nodes.client(0);
    assert_eq!((run(&mut client, PLACEMENTS), run(&mut client, UNMET)), (placements, "t".into()));
    (0..3).for_each(|_| _ = nodes.add(Role::Node, &["--region", "eu"]));
    await_rows(&mut client, &copies(OF_TENANT), "eu|eu,eu,eu");
    await_rows(&mut client, UNMET, "f");
    Billing::default().check(&mut client);
}

#[test]
fn leaders_without_a_home_follow_their_clients() {
    let directory = directory();
    let nodes = cluster_in(&directory, &["eu", "us", "asia"]);
    super::define(&nodes, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let read = |client: &mut Client, _| client.execute("SELECT * FROM t WHERE id = 1").map(drop);
    let leaders = "SELECT DISTINCT region FROM partita.replicas JOIN partita.workers USING \
                   (worker) WHERE role = 'leader' AND group_id <= 1";
    let tallies = under_load(vec![nodes.client(2)], read, |_| {
        await_rows(&mut nodes.client(2), leaders, "asia");
    });
    assert!(tallies[0].error.is_none(), "{tallies:?}");
}
