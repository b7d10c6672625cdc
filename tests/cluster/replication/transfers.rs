//! A load like pgbench's TPC-B on three nodes, whose sums show a lost or repeated write.

use std::sync::atomic::{AtomicI64, Ordering};

use rand::RngExt;
use tests::client::{Client, ClientError};
use tests::nodes::Nodes;

use super::load::{Load, under_load};
use super::{ATTEMPTS, define, is_serialization_failure, others, run};

const TABLES: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, balance int) WITH (partitions = 6);
    INSERT INTO accounts SELECT generate_series(1, 100), 0;
    CREATE TABLE tellers (id int PRIMARY KEY, balance int) WITH (partitions = 6);
    INSERT INTO tellers SELECT generate_series(1, 10), 0;
    CREATE TABLE history (delta int) WITH (partitions = 6)";

/// Each transfer adds one amount to two tables with a key and to one without.
pub(crate) struct Transfers {
    acknowledged_sum: AtomicI64,
}

impl Transfers {
    /// Creates the tables.
    pub(crate) fn create(nodes: &Nodes) -> Self {
        define(nodes, TABLES);
        Self { acknowledged_sum: AtomicI64::new(0) }
    }

    /// Restarts a node while the clients of the others transfer. They must get no error.
    pub(crate) fn during_restart(&self, nodes: &mut Nodes, node: usize) {
        let has_succeeded = (0..ATTEMPTS).any(|_| {
            let clients = (0..4).map(|at| nodes.client(others(node)[at % 2])).collect();
            self.all_commit(clients, |load| {
                nodes.stop(node);
                load.await_progress();
                nodes.start(node);
                nodes.await_health();
            })
        });
        assert!(has_succeeded, "each restart of node {node} has failed a transaction");
    }

    /// Transfers through all nodes at once, often enough for each to write to every group.
    pub(crate) fn through_all(&self, nodes: &Nodes) {
        let has_succeeded = (0..ATTEMPTS).any(|_| {
            let clients = (0..6).map(|at| nodes.client(at % 3)).collect();
            self.all_commit(clients, |load| (0..10).for_each(|_| load.await_progress()))
        });
        assert!(has_succeeded, "each attempt has failed a transaction");
    }

    /// Asserts that each table has exactly the acknowledged transfers.
    #[track_caller]
    pub(crate) fn assert_sums(&self, client: &mut Client) {
        let sums = "SELECT (SELECT sum(balance) FROM accounts), (SELECT sum(balance) FROM tellers),
            (SELECT sum(delta) FROM history)";
        let sum = self.acknowledged_sum.load(Ordering::SeqCst);
        assert_eq!(run(client, sums), format!("{sum}|{sum}|{sum}"));
    }

    /// Returns false after a 40001, which an unplanned election causes. Other errors fail the test.
    fn all_commit(&self, clients: Vec<Client>, scenario: impl FnOnce(&Load)) -> bool {
        let tallies = under_load(clients, |client, _| self.transfer(client), scenario);
        let errors: Vec<ClientError> =
            tallies.into_iter().filter_map(|tally| tally.error).collect();
        assert!(errors.iter().all(is_serialization_failure), "{errors:?}");
        errors.iter().for_each(|error| eprintln!("the scenario is repeated after {error}"));
        errors.is_empty()
    }

    fn transfer(&self, client: &mut Client) -> Result<(), ClientError> {
        let mut random = rand::rng();
        let account: i32 = random.random_range(1..=100);
        let teller: i32 = random.random_range(1..=10);
        let delta: i64 = random.random_range(1..100);
        for sql in [
            "BEGIN".to_owned(),
            format!("UPDATE accounts SET balance = balance + {delta} WHERE id = {account}"),
            format!("SELECT balance FROM accounts WHERE id = {account}"),
            format!("UPDATE tellers SET balance = balance + {delta} WHERE id = {teller}"),
            format!("INSERT INTO history VALUES ({delta})"),
            "COMMIT".to_owned(),
        ] {
            client.execute(&sql)?;
        }
        self.acknowledged_sum.fetch_add(delta, Ordering::SeqCst);
        Ok(())
    }
}
