//! The schema and the clients of an application with tenants, for the tests of layouts, tenants and
//! regions.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Mutex;

use tests::client::{Address, Client, ClientError};

use super::key_changes::check_indexes;
use super::run;

pub(crate) const TENANTS: RangeInclusive<u32> = 1..=40;
/// Without any partition clause. `notes` lacks the tenant's column, and `audit` a key.
pub(crate) const SCHEMA: &str = "
    CREATE TABLE prices (id int PRIMARY KEY, amount int NOT NULL);
    CREATE TABLE accounts (id int PRIMARY KEY, name text UNIQUE, balance bigint DEFAULT 0);
    CREATE TABLE invoices (account_id int REFERENCES accounts ON DELETE CASCADE, id bigserial,
        amount int CHECK (amount > 0), PRIMARY KEY (account_id, id));
    CREATE INDEX by_amount ON invoices (account_id, amount);
    CREATE TABLE audit (account_id int, what text);
    CREATE TABLE notes (id serial PRIMARY KEY, account int REFERENCES accounts, body text);
    INSERT INTO prices SELECT g, g FROM generate_series(1, 20) g;
    INSERT INTO accounts SELECT g, 'account ' || g, 55 FROM generate_series(1, 40) g;
    INSERT INTO invoices (account_id, amount) SELECT id, g FROM accounts, generate_series(1, 10) g;
    INSERT INTO audit SELECT account_id, 'billed' FROM invoices";
/// Co-locates them by tenant.
pub(crate) const BY_TENANT: [&str; 3] = [
    "ALTER TABLE accounts PARTITION BY HASH (id) WITH (partitions = 4)",
    "ALTER TABLE invoices PARTITION BY HASH (account_id) WITH (colocate_with = 'accounts')",
    "ALTER TABLE audit PARTITION BY HASH (account_id) WITH (colocate_with = 'accounts')",
];
/// Whether an account agrees with its invoices and its audit trail.
const IS_RIGHT: &str = "balance = (SELECT sum(amount) FROM invoices WHERE account_id = a.id) AND \
                        (SELECT count(*) FROM invoices WHERE account_id = a.id) = (SELECT \
                        count(*) FROM audit WHERE account_id = a.id)";

/// Creates the tables co-located by tenant.
pub(crate) fn create_by_tenant(client: &mut Client) {
    for statements in [SCHEMA].into_iter().chain(BY_TENANT) {
        run(client, statements);
    }
}

/// A digest of the rows of those accounts for which a condition on `id` holds.
pub(crate) fn digest(client: &mut Client, accounts: &str) -> String {
    let rows = "SELECT id, a::text AS own FROM accounts a UNION ALL SELECT account_id, i::text \
                FROM invoices i UNION ALL SELECT account_id, t::text FROM audit t";
    let digest = "count(*), md5(string_agg(own, ' ' ORDER BY own))";
    run(client, &format!("SELECT {digest} FROM ({rows}) r WHERE {accounts}"))
}

/// Bills tenants, and remembers the invoices that were acknowledged.
#[derive(Default)]
pub(crate) struct Billing {
    acknowledged: Mutex<BTreeSet<String>>,
}

impl Billing {
    /// One transaction that writes a tenant's rows, and one that checks them.
    pub(crate) fn bill(&self, client: &mut Client, tenant: u32) -> Result<(), ClientError> {
        let price = format!("(SELECT amount FROM prices WHERE id = {})", tenant % 20 + 1);
        let invoice = client.value(&format!(
            "UPDATE accounts SET balance = balance + {price} WHERE id = {tenant}; INSERT INTO \
             audit VALUES ({tenant}, 'billed'); INSERT INTO invoices (account_id, amount) VALUES \
             ({tenant}, {price}) RETURNING id"
        ))?;
        self.acknowledged.lock().unwrap().extend(invoice);
        let is_right =
            client.value(&format!("SELECT {IS_RIGHT} FROM accounts a WHERE id = {tenant}"))?;
        assert_eq!(is_right.as_deref(), Some("t"), "account {tenant}");
        Ok(())
    }

    /// The same as an application does it while nodes fail: it goes on, through any of them.
    pub(crate) fn bill_through(
        &self,
        client: &mut Client,
        tenant: u32,
        nodes: &[Address],
    ) -> Result<(), ClientError> {
        match self.bill(client, tenant) {
            Err(ClientError::Server(it)) if matches!(&it.code[..2], "40" | "08") => {}
            Err(ClientError::Connection(_)) => {
                let others = nodes.iter().filter_map(|node| Client::connect(node).ok());
                others.take(1).for_each(|other| *client = other);
            }
            other => return other,
        }
        Ok(())
    }

    /// Asserts that no acknowledged invoice is lost, and that accounts and indexes are right.
    #[track_caller]
    pub(crate) fn check(&self, client: &mut Client) {
        let stored = run(client, "SELECT id FROM invoices");
        let stored: BTreeSet<String> = stored.split(' ').map(str::to_owned).collect();
        assert_eq!(&*self.acknowledged.lock().unwrap() - &stored, BTreeSet::new(), "are lost");
        let accounts = format!("SELECT count(*) FILTER (WHERE {IS_RIGHT}) FROM accounts a");
        assert_eq!(run(client, &accounts), TENANTS.end().to_string());
        check_indexes(client);
    }
}
