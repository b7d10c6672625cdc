//! Clients that record histories.
//!
//! Each level has its own lists and accounts, so that its transactions meet no others. Lists are
//! kept in two ways: as one row that grows (table `lists`, found by its key, by a global unique
//! index or by a condition), and as one row for each element (table `elements`, whose positions are
//! computed by the statement that inserts; its rows lie in different partitions, so that a read is
//! a scan over workers, and an append depends on a condition).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{History, Level, Operation, Outcome, Transaction};
use crate::client::{Address, Client, ClientError, Report};
use crate::wait;

/// Lists that are in use at the same time; after [`RETIRED_AFTER`] appends each, others replace
/// them.
const LISTS: u64 = 6;
const RETIRED_AFTER: u64 = 60;
const ACCOUNTS: i64 = 20;
const BALANCE: i64 = 100;
const OPERATIONS_MAX: u32 = 4;
/// How long a client waits for an answer before it takes the connection for broken.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// How long a cluster may take to be all right again.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
/// A server that says one of these does not know whether the change was made.
const UNKNOWN_OUTCOMES: [&str; 3] = ["40003", "08007", "08006"];

/// Creates the tables, with the accounts of all levels. `worded` adapts a statement to the server
/// under test.
pub fn create_tables(
    client: &mut Client,
    worded: impl Fn(&str) -> String,
) -> Result<(), ClientError> {
    for sql in [
        "CREATE TABLE lists (id int PRIMARY KEY, alias text NOT NULL, items text NOT NULL) \
         PARTITION BY HASH (id) WITH (partitions = 9)",
        "CREATE UNIQUE INDEX lists_alias ON lists (alias) WITH (scope = global, maintenance = \
         sync)",
        "CREATE TABLE elements (list int, place int, item bigint NOT NULL, PRIMARY KEY (list, \
         place)) PARTITION BY HASH (list, place) WITH (partitions = 9)",
        "CREATE TABLE accounts (level int, id int, balance bigint NOT NULL, PRIMARY KEY (level, \
         id)) PARTITION BY HASH (level, id) WITH (partitions = 9)",
    ] {
        client.execute(&worded(sql))?;
    }
    client.execute(&format!(
        "INSERT INTO accounts SELECT l, g, {BALANCE} FROM generate_series(0, 2) l, \
         generate_series(1, {ACCOUNTS}) g"
    ))?;
    Ok(())
}

/// What the clients of one level share.
pub struct Shared<'a> {
    pub level: Level,
    pub clock: &'a SystemClock,
    pub stop: &'a AtomicBool,
    /// The next value to append.
    next: AtomicU64,
}

impl<'a> Shared<'a> {
    /// For the clients of a level.
    pub fn new(level: Level, clock: &'a SystemClock, stop: &'a AtomicBool) -> Self {
        Self { level, clock, stop, next: AtomicU64::new(1) }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.clock.monotonic().as_micros()).unwrap()
    }

    fn number(&self) -> u32 {
        self.level as u32
    }

    /// A list; whose number is even is one row.
    fn list(&self, random: &mut StdRng) -> u32 {
        let window = self.next.load(Ordering::Relaxed) / (LISTS * RETIRED_AFTER);
        let list = window * LISTS + random.random_range(0..LISTS);
        u32::try_from(list).unwrap() * 3 + self.number()
    }
}

/// How a statement, or a transaction, ended.
enum Failure {
    /// The server refused it; the connection goes on.
    Refused,
    /// Whether it happened is not known; the connection goes on.
    Unknown,
    /// The connection is gone, with or without a word.
    Gone,
}

impl Failure {
    fn of(error: &ClientError) -> Self {
        match error {
            ClientError::Connection(_) => Self::Gone,
            ClientError::Server(report) if report.severity == "FATAL" => Self::Gone,
            ClientError::Server(report) if is_unknown(report) => Self::Unknown,
            ClientError::Server(_) => Self::Refused,
        }
    }

    fn outcome(&self) -> Outcome {
        match self {
            Self::Refused => Outcome::Aborted,
            Self::Unknown | Self::Gone => Outcome::Unknown,
        }
    }
}

fn is_unknown(report: &Report) -> bool {
    UNKNOWN_OUTCOMES.contains(&report.code.as_str())
}

/// Runs one client until it is stopped. It goes from coordinator to coordinator as connections
/// break.
pub fn run_client(
    shared: &Shared<'_>,
    addresses: &[Address],
    number: usize,
    seed: u64,
) -> Vec<Transaction> {
    let mut random = StdRng::seed_from_u64(
        seed ^ ((number as u64 + 1) << 32) ^ (u64::from(shared.number()) << 48),
    );
    let mut done = Vec::new();
    let mut attempts = number;
    while !shared.stop.load(Ordering::Relaxed) {
        attempts += 1;
        let Ok(mut client) = Client::connect(&addresses[attempts % addresses.len()]) else {
            _ = wait::until(Duration::from_millis(20), || {
                shared.stop.load(Ordering::Relaxed).then_some(())
            });
            continue;
        };
        client.set_limit(ANSWER_LIMIT);
        while !shared.stop.load(Ordering::Relaxed) {
            let mut running = ActiveTransaction {
                shared,
                client: &mut client,
                random: &mut random,
                operations: Vec::new(),
            };
            let began = shared.now();
            let failure = running.transaction();
            let (operations, ended) = (running.operations, shared.now());
            let outcome =
                failure.as_ref().map_or_else(|(outcome, _)| *outcome, |()| Outcome::Committed);
            done.push(Transaction { client: number, began, ended, outcome, operations });
            if matches!(failure, Err((_, Failure::Gone))) {
                break;
            }
        }
    }
    done
}

/// A transaction that runs.
struct ActiveTransaction<'a> {
    shared: &'a Shared<'a>,
    client: &'a mut Client,
    random: &'a mut StdRng,
    operations: Vec<Operation>,
}

impl ActiveTransaction<'_> {
    /// Runs one to its end, as a block or as a statement by itself.
    fn transaction(&mut self) -> Result<(), (Outcome, Failure)> {
        if self.random.random_bool(0.2) {
            let level = format!(
                "SET default_transaction_isolation = '{}'",
                self.shared.level.name().to_lowercase()
            );
            self.send(&level).map_err(|failure| (Outcome::Aborted, failure))?;
            return self.operation(false).map_err(|failure| (failure.outcome(), failure));
        }
        match self.block() {
            Ok(()) => {}
            Err(failure @ Failure::Gone) => return Err((Outcome::Aborted, failure)),
            Err(_) => return self.roll_back(),
        }
        if self.random.random_bool(0.05) {
            return self.roll_back();
        }
        match self.client.execute("COMMIT") {
            Ok(answer) if answer.tag == "COMMIT" => Ok(()),
            Ok(_) => Err((Outcome::Aborted, Failure::Refused)),
            Err(error) => {
                let failure = Failure::of(&error);
                Err((failure.outcome(), failure))
            }
        }
    }

    fn roll_back(&mut self) -> Result<(), (Outcome, Failure)> {
        let failure =
            self.send("ROLLBACK").err().filter(|failure| matches!(failure, Failure::Gone));
        Err((Outcome::Aborted, failure.unwrap_or(Failure::Refused)))
    }

    fn block(&mut self) -> Result<(), Failure> {
        self.send(&format!("BEGIN ISOLATION LEVEL {}", self.shared.level.name()))?;
        for _ in 0..self.random.random_range(1..=OPERATIONS_MAX) {
            self.operation(true)?;
        }
        Ok(())
    }

    fn operation(&mut self, in_block: bool) -> Result<(), Failure> {
        let list = self.shared.list(self.random);
        match self.random.random_range(0..20) {
            0..9 => self.append(list, in_block),
            9..17 => self.read(list),
            17..19 if in_block => self.transfer(),
            _ => self.total(),
        }
    }

    fn send(&mut self, sql: &str) -> Result<Vec<Vec<Option<String>>>, Failure> {
        self.client.execute(sql).map(|answer| answer.rows).map_err(|error| Failure::of(&error))
    }

    fn append(&mut self, list: u32, in_block: bool) -> Result<(), Failure> {
        let value = self.shared.next.fetch_add(1, Ordering::Relaxed);
        self.operations.push(Operation::Append { list, value });
        if is_one_row(list) {
            let upsert = format!(
                "INSERT INTO lists VALUES ({list}, 'list {list}', '{value}') ON CONFLICT (id) DO \
                 UPDATE SET items = lists.items || ',{value}'"
            );
            // An update alone is shorter, and needs the row.
            if in_block && self.random.random_bool(0.5) {
                let condition = match self.random.random_range(0..3) {
                    0 => format!("id = {list}"),
                    1 => format!("alias = 'list {list}'"),
                    _ => format!("id + 0 = {list}"),
                };
                let updated = self.client.execute(&format!(
                    "UPDATE lists SET items = items || ',{value}' WHERE {condition}"
                ));
                if updated.map_err(|error| Failure::of(&error))?.count() > 0 {
                    return Ok(());
                }
            }
            return self.send(&upsert).map(|_| ());
        }
        self.send(&format!(
            "INSERT INTO elements SELECT {list}, coalesce(max(place), 0) + 1, {value} FROM \
             elements WHERE list = {list}"
        ))
        .map(|_| ())
    }

    fn read(&mut self, list: u32) -> Result<(), Failure> {
        let rows = if is_one_row(list) {
            let condition = match self.random.random_range(0..4) {
                0 | 1 => format!("id = {list}"),
                2 => format!("alias = 'list {list}'"),
                _ => format!("items <> '' AND id + 0 = {list}"),
            };
            self.send(&format!("SELECT items FROM lists WHERE {condition}"))?
        } else {
            self.send(&format!("SELECT item FROM elements WHERE list = {list} ORDER BY place"))?
        };
        self.operations.push(Operation::Read { list, values: values(&rows) });
        Ok(())
    }

    fn transfer(&mut self) -> Result<(), Failure> {
        let (from, to) =
            (self.random.random_range(1..=ACCOUNTS), self.random.random_range(1..=ACCOUNTS));
        let (level, amount) = (self.shared.number(), self.random.random_range(1..10));
        self.send(&format!(
            "UPDATE accounts SET balance = balance - {amount} WHERE level = {level} AND id = \
             {from}"
        ))?;
        self.send(&format!(
            "UPDATE accounts SET balance = balance + {amount} WHERE level = {level} AND id = {to}"
        ))?;
        Ok(())
    }

    fn total(&mut self) -> Result<(), Failure> {
        let rows = self.send(&format!(
            "SELECT sum(balance) FROM accounts WHERE level = {}",
            self.shared.number()
        ))?;
        let total = rows[0][0].as_deref().and_then(|text| text.parse().ok()).unwrap();
        self.operations.push(Operation::Total(total));
        Ok(())
    }
}

fn is_one_row(list: u32) -> bool {
    (list / 3).is_multiple_of(2)
}

pub(super) fn values(rows: &[Vec<Option<String>>]) -> Vec<u64> {
    let texts = rows.iter().flat_map(|row| row[0].as_deref().unwrap_or_default().split(','));
    texts
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{text:?} was read from a list")))
        .collect()
}

/// Reads everything, once the cluster answers; completes the histories.
pub fn finish(
    mut histories: Vec<History>,
    address: &Address,
    clock: &SystemClock,
) -> Result<Vec<History>, String> {
    let now = || u64::try_from(clock.monotonic().as_micros()).unwrap();
    let mut last_error = String::new();
    let read = wait::until(RECOVERY_LIMIT, || {
        let began = now();
        match read_all(address) {
            Ok((lists, totals)) => Some((began, lists, totals)),
            Err(error) => {
                last_error = error.to_string();
                None
            }
        }
    });
    let (began, lists, totals) =
        read.ok_or_else(|| format!("the cluster does not answer: {last_error}"))?;
    for history in &mut histories {
        let level = history.level as u32;
        let used =
            history.transactions.iter().flat_map(|t| &t.operations).filter_map(|operation| {
                match operation {
                    Operation::Append { list, .. } => Some(*list),
                    Operation::Read { .. } | Operation::Total(_) => None,
                }
            });
        let used: std::collections::BTreeSet<u32> = used.collect();
        let reads = used.into_iter().map(|list| Operation::Read {
            list,
            values: lists.get(&list).cloned().unwrap_or_default(),
        });
        let operations = reads.chain([Operation::Total(totals[level as usize])]).collect();
        history.transactions.push(Transaction {
            client: usize::MAX,
            began,
            ended: now(),
            outcome: Outcome::Committed,
            operations,
        });
        history.total = Some(ACCOUNTS * BALANCE);
    }
    Ok(histories)
}

type Lists = std::collections::HashMap<u32, Vec<u64>>;

fn read_all(address: &Address) -> Result<(Lists, Vec<i64>), ClientError> {
    let mut client = Client::connect(address)?;
    client.set_limit(ANSWER_LIMIT);
    let mut lists = Lists::new();
    for sql in
        ["SELECT id, items FROM lists", "SELECT list, item FROM elements ORDER BY list, place"]
    {
        for row in client.execute(sql)?.rows {
            let list = row[0].as_deref().unwrap_or_default().parse().unwrap();
            lists.entry(list).or_default().extend(values(&[vec![row[1].clone()]]));
        }
    }
    let totals =
        client.execute("SELECT sum(balance) FROM accounts GROUP BY level ORDER BY level")?.rows;
    // Nobody holds a lock any more.
    client.execute("BEGIN")?;
    client.execute("SELECT id FROM lists FOR UPDATE NOWAIT")?;
    client.execute("SELECT place FROM elements FOR UPDATE NOWAIT")?;
    client.execute("SELECT id FROM accounts FOR UPDATE NOWAIT")?;
    client.execute("ROLLBACK")?;
    Ok((
        lists,
        totals.iter().map(|row| row[0].as_deref().unwrap_or_default().parse().unwrap()).collect(),
    ))
}
