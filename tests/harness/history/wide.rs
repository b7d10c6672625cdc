//! Histories of commits that take long to apply.
//!
//! One client changes every row of a table in each transaction, and appends to the lists in a few
//! rows that lie far apart. Others read those rows one at a time, as fast as they can, so that many
//! of their reads fall into the middle of a commit.

use std::sync::atomic::{AtomicBool, Ordering};

use common::clock::{Clock, SystemClock};

use super::run::values;
use super::{History, Level, Operation, Outcome, Transaction};
use crate::client::{Address, Client, ClientError};

const ROWS: u32 = 4_000;
/// The rows that hold lists.
const LISTS: [u32; 4] = [1, ROWS, ROWS / 3, 2 * ROWS / 3];
/// What follows the condition, for each reader.
const READERS: [&str; 2] = ["", "FOR KEY SHARE"];

/// Makes the table with the clause that partitions it, and runs so many commits on it: every third
/// in a block.
pub fn history(
    address: &Address,
    table: &str,
    partitioning: &str,
    commits: u64,
) -> Result<History, ClientError> {
    let mut client = Client::connect(address)?;
    client.execute(&format!(
        "CREATE TABLE {table} (id int PRIMARY KEY, v int NOT NULL, items text) {partitioning}"
    ))?;
    client.execute(&format!(
        "INSERT INTO {table} SELECT g, 0, NULL FROM generate_series(1, {ROWS}) g"
    ))?;
    let (clock, stop) = (SystemClock::new(), AtomicBool::new(false));
    let run = Run { table, clock: &clock, stop: &stop };
    std::thread::scope(|scope| {
        let readers: Vec<_> = (1..)
            .zip(READERS)
            .map(|(number, clause)| scope.spawn(move || run.read(address, number, clause)))
            .collect();
        let written: Result<Vec<_>, _> =
            (1..=commits).map(|value| run.append(&mut client, value)).collect();
        stop.store(true, Ordering::Relaxed);
        let mut transactions = written?;
        for reader in readers {
            transactions.extend(reader.join().unwrap()?);
        }
        Ok(History { level: Level::ReadCommitted, transactions, total: None })
    })
}

#[derive(Clone, Copy)]
struct Run<'a> {
    table: &'a str,
    clock: &'a SystemClock,
    stop: &'a AtomicBool,
}

impl Run<'_> {
    fn now(self) -> u64 {
        u64::try_from(self.clock.monotonic().as_nanos()).unwrap()
    }

    fn append(self, client: &mut Client, value: u64) -> Result<Transaction, ClientError> {
        let lists = LISTS.map(|list| list.to_string()).join(", ");
        let update = format!(
            "UPDATE {} SET v = v + 1, items = CASE WHEN id IN ({lists}) THEN concat_ws(',', \
             items, {value}) END",
            self.table
        );
        let began = self.now();
        client.execute_all(&if value.is_multiple_of(3) {
            format!("BEGIN; {update}; COMMIT")
        } else {
            update
        })?;
        let operations = LISTS.map(|list| Operation::Append { list, value }).to_vec();
        Ok(Transaction {
            client: 0,
            began,
            ended: self.now(),
            outcome: Outcome::Committed,
            operations,
        })
    }

    fn read(
        self,
        address: &Address,
        number: usize,
        clause: &str,
    ) -> Result<Vec<Transaction>, ClientError> {
        let mut client = Client::connect(address)?;
        let mut done = Vec::new();
        for list in LISTS.into_iter().cycle().take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            let began = self.now();
            let mut rows = client
                .execute(&format!("SELECT items FROM {} WHERE id = {list} {clause}", self.table))?
                .rows;
            assert_eq!(rows.len(), 1, "row {list} is always there");
            rows.retain(|row| row[0].is_some());
            let operations = vec![Operation::Read { list, values: values(&rows) }];
            done.push(Transaction {
                client: number,
                began,
                ended: self.now(),
                outcome: Outcome::Committed,
                operations,
            });
        }
        Ok(done)
    }
}
