//! The workload: clients append numbers to lists, move money, take and give up names that are
//! unique over all workers, lock rows in any order, go back to savepoints, and go away.

use std::sync::Arc;
use std::time::Duration;

use common::sqlstate::SqlState;
use common::{error::Report, ids::TransactionId};

use crate::cluster::Cluster;
use crate::history::{Event, History, Level, Outcome, Record};
use crate::random::{FaultProfile, RandomSource};
use crate::session::{Connection, Table};

/// The keys of lists and accounts: each worker owns some.
pub(crate) const KEYS: [u32; 6] = [1, 2, 11, 12, 21, 22];
/// The same, with keys of different workers first.
const HOT_FIRST: [u32; 6] = [1, 11, 21, 2, 12, 22];
/// What each account begins with.
pub(crate) const BALANCE: i64 = 100;
/// Names are below.
pub(crate) const CODES: u32 = 12;
/// Before a client whose coordinator is away looks again.
const AWAY_PAUSE: Duration = Duration::from_millis(300);

/// The tables, and what is in them at first.
pub(crate) fn tables() -> Vec<String> {
    let mut statements = vec![
        "create table lists (id int primary key, v text) partition by range (id) split at values \
         ((10), (20))"
            .to_owned(),
        "create table accounts (id int primary key, balance int) partition by range (id) split at \
         values ((10), (20))"
            .to_owned(),
        "create table owners (id int primary key, code int) partition by range (id) split at \
         values ((10), (20))"
            .to_owned(),
        "create unique index owners_code on owners (code) partition by range (code) split at \
         values ((4), (8))"
            .to_owned(),
    ];
    for key in KEYS {
        statements.push(format!("insert into lists values ({key}, '')"));
        statements.push(format!("insert into accounts values ({key}, {BALANCE})"));
    }
    statements
}

/// What leaves each coordinator with the plans that clients need.
pub(crate) const WARM_UP: [&str; 12] = [
    "begin isolation level serializable",
    "update lists set v = v || '' where id = 1",
    "select v from lists where id = 1",
    "select v from lists where id = 1 for update",
    "update accounts set balance = balance + 0 where id = 1",
    "select balance from accounts where id = 1",
    "insert into owners values (1, 1)",
    "update owners set code = 2 where id = 1",
    "select id from owners where code = 2",
    "select code from owners where id = 1",
    "delete from owners where id = 1",
    "rollback",
];

/// How much the clients do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) clients: u64,
    pub(crate) transactions: u64,
    /// Before each transaction.
    pub(crate) pause_ms_max: u64,
    /// After each step of a transaction.
    pub(crate) think_ms_max: Option<u64>,
    /// `None`: each transaction has its own.
    pub(crate) level: Option<Level>,
    /// Whether there are statements whose plan is made each time, which takes longer than all the
    /// rest.
    pub(crate) has_plans: bool,
    /// Whether the [`crate::counters`] are incremented and observed, which takes plans too.
    pub(crate) has_counters: bool,
    /// How many of the keys are in use: few make many conflicts.
    pub(crate) keys: u64,
}

impl Plan {
    pub(crate) fn choose(random: &RandomSource, fault_profile: FaultProfile) -> Self {
        let any = Self {
            clients: 2 + random.below(4),
            transactions: 2 + random.below(5),
            pause_ms_max: 200,
            think_ms_max: (fault_profile == FaultProfile::Thinking).then_some(3_000),
            has_plans: random.permille(100),
            has_counters: random.permille(100),
            keys: *random.pick(&[2, 3, 6]),
            level: *random.pick(&[
                None,
                Some(Level::ReadCommitted),
                Some(Level::RepeatableRead),
                Some(Level::Serializable),
                Some(Level::Serializable),
            ]),
        };
        // Who goes away is to be met by others.
        if fault_profile == FaultProfile::Vanishing {
            Self {
                clients: 6,
                transactions: 6,
                keys: 3,
                has_plans: false,
                has_counters: false,
                ..any
            }
        } else {
            any
        }
    }
}

/// One client.
pub(crate) struct Client {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) history: Arc<History>,
    pub(crate) number: u64,
    pub(crate) plan: Plan,
}

/// What one step of a transaction is.
enum Step {
    Append(u32),
    Read(u32),
    Lock(u32, &'static str),
    Transfer,
    Sum,
    Take,
    GiveUp,
    Savepoint,
    RollBack,
}

/// The outcome of one statement of a transaction.
enum StatementOutcome {
    Succeeded(Table),
    Failed(Report),
    Broken,
}

impl Client {
    fn random(&self) -> &RandomSource {
        &self.cluster.network.random
    }

    fn key(&self) -> u32 {
        HOT_FIRST[index(self.random().below(self.plan.keys))]
    }

    /// Does its transactions.
    pub(crate) async fn run(self) {
        let mut connection = None;
        for _ in 0..self.plan.transactions {
            tokio::time::sleep(self.random().millis(self.plan.pause_ms_max)).await;
            let current = match connection.take() {
                Some(current) => current,
                None => self.connect().await,
            };
            let level = self.plan.level.unwrap_or_else(|| {
                *self.random().pick(&[
                    Level::ReadCommitted,
                    Level::RepeatableRead,
                    Level::Serializable,
                ])
            });
            let mut record = self.history.begin(level);
            connection = Box::pin(self.transaction(current, &mut record)).await;
            self.history.end(record);
        }
    }

    async fn connect(&self) -> Connection {
        let deadlock = *self.random().pick(&["50ms", "1s"]);
        let lock = *self.random().pick(&["0", "0", "300ms"]);
        let level = self.plan.level.unwrap_or(Level::ReadCommitted).sql();
        let settings = [
            ("deadlock_timeout", deadlock),
            ("lock_timeout", lock),
            ("default_transaction_isolation", level),
        ];
        loop {
            let address = *self.random().pick(&self.cluster.entrances());
            if let Ok(connection) = Connection::open(&self.cluster, address, &settings) {
                return connection;
            }
            tokio::time::sleep(AWAY_PAUSE).await;
        }
    }

    /// One transaction; the connection if it still is one.
    async fn transaction(&self, connection: Connection, record: &mut Record) -> Option<Connection> {
        if self.random().permille(250) {
            return self.alone(connection, record).await;
        }
        let begin = format!("begin isolation level {}", record.level.sql());
        if !matches!(self.run_one(&connection, &begin).await, StatementOutcome::Succeeded(_)) {
            return None;
        }
        let mut savepoints = 0;
        for _ in 0..1 + self.random().below(5) {
            if self.random().permille(self.random().fault_rates().vanish_permille) {
                let text = format!("update lists set v = v || '' where id = {}", self.key());
                connection.run_and_vanish(&text).await;
                return None;
            }
            let step = self.step();
            match self.do_step(&connection, record, step, &mut savepoints).await {
                StatementOutcome::Succeeded(_) => {}
                StatementOutcome::Broken => return None,
                StatementOutcome::Failed(_) => {
                    if savepoints == 0 || self.random().permille(400) {
                        record.outcome = Outcome::Aborted;
                        return self.run_to_end(connection, "rollback").await;
                    }
                    match self.do_step(&connection, record, Step::RollBack, &mut savepoints).await {
                        StatementOutcome::Succeeded(_) => {}
                        StatementOutcome::Failed(_) => {
                            return self.run_to_end(connection, "rollback").await;
                        }
                        StatementOutcome::Broken => return None,
                    }
                }
            }
            if let Some(think_ms_max) = self.plan.think_ms_max {
                tokio::time::sleep(self.random().millis(think_ms_max)).await;
            }
        }
        self.finish(connection, record).await
    }

    async fn finish(&self, connection: Connection, record: &mut Record) -> Option<Connection> {
        if self.random().permille(100) {
            return self.run_to_end(connection, "rollback").await;
        }
        record.outcome = Outcome::Unknown;
        if self.random().permille(self.random().fault_rates().vanish_permille) {
            connection.run_and_vanish("commit").await;
            return None;
        }
        match self.run_one(&connection, "commit").await {
            StatementOutcome::Succeeded(tag) => {
                // A block that has failed answers ROLLBACK.
                record.outcome =
                    if tag == [["COMMIT"]] { Outcome::Committed } else { Outcome::Aborted };
                Some(connection)
            }
            StatementOutcome::Failed(error) => {
                record.outcome =
                    if is_unknown(&error) { Outcome::Unknown } else { Outcome::Aborted };
                Some(connection)
            }
            StatementOutcome::Broken => None,
        }
    }

    /// A statement by itself.
    async fn alone(&self, connection: Connection, record: &mut Record) -> Option<Connection> {
        record.level = self.plan.level.unwrap_or(Level::ReadCommitted);
        let (key, value) = (self.key(), self.history.next_value());
        let append = format!("update lists set v = v || ',{value}' where id = {key}");
        record.outcome = Outcome::Unknown;
        if self.random().permille(300) {
            return self.read(&connection, record, key).await.then_some(connection);
        }
        record.events.push(Event::Append { key, value, is_undone: false });
        if self.random().permille(self.random().fault_rates().vanish_permille) {
            connection.run_and_vanish(&append).await;
            return None;
        }
        match self.run_one(&connection, &append).await {
            StatementOutcome::Succeeded(_) => record.outcome = Outcome::Committed,
            StatementOutcome::Failed(error) if !is_unknown(&error) => {
                record.outcome = Outcome::Aborted
            }
            StatementOutcome::Failed(_) => {}
            StatementOutcome::Broken => return None,
        }
        Some(connection)
    }

    /// Whether the connection is still open.
    async fn read(&self, connection: &Connection, record: &mut Record, key: u32) -> bool {
        record.outcome = Outcome::Aborted;
        match self.do_step(connection, record, Step::Read(key), &mut 0).await {
            StatementOutcome::Succeeded(_) => record.outcome = Outcome::Committed,
            StatementOutcome::Failed(_) => {}
            StatementOutcome::Broken => return false,
        }
        true
    }

    fn step(&self) -> Step {
        let key = self.key();
        match self.random().below(20) {
            0..=5 => Step::Append(key),
            6..=10 => Step::Read(key),
            11 | 12 if self.plan.has_plans => Step::Lock(
                key,
                self.random().pick::<&str>(&[
                    "for update",
                    "for no key update",
                    "for share",
                    "for key share",
                ]),
            ),
            11..=13 => Step::Transfer,
            14 => Step::Sum,
            15 | 16 => Step::Take,
            17 => Step::GiveUp,
            18 => Step::Savepoint,
            _ => Step::RollBack,
        }
    }

    async fn do_step(
        &self,
        connection: &Connection,
        record: &mut Record,
        step: Step,
        savepoints: &mut u32,
    ) -> StatementOutcome {
        match step {
            Step::Append(key) => {
                let value = self.history.next_value();
                record.events.push(Event::Append { key, value, is_undone: false });
                self.run_one(
                    connection,
                    &format!("update lists set v = v || ',{value}' where id = {key}"),
                )
                .await
            }
            Step::Read(key) => {
                let began = self.history.now();
                let next = self
                    .run_one(connection, &format!("select v from lists where id = {key}"))
                    .await;
                if let StatementOutcome::Succeeded(table) = &next {
                    record.events.push(Event::Read { key, began, values: values(table) });
                }
                next
            }
            Step::Lock(key, mode) => {
                let began = self.history.now();
                let next = self
                    .run_one(connection, &format!("select v from lists where id = {key} {mode}"))
                    .await;
                if let StatementOutcome::Succeeded(table) = &next {
                    record.events.push(Event::Read { key, began, values: values(table) });
                }
                next
            }
            Step::Transfer => self.transfer(connection).await,
            Step::Sum => self.sum(connection, record).await,
            Step::Take => {
                let (id, code) = (self.key(), self.random().below(u64::from(CODES)));
                let text = match self.random().below(2) {
                    0 => format!("insert into owners values ({id}, {code})"),
                    _ => format!("update owners set code = {code} where id = {id}"),
                };
                self.run_one(connection, &text).await
            }
            Step::GiveUp => {
                self.run_one(connection, &format!("delete from owners where id = {}", self.key()))
                    .await
            }
            Step::Savepoint => {
                // It can fail, because it sends the buffered writes. Then the savepoint does not
                // exist.
                let next = self.run_one(connection, "savepoint s").await;
                if matches!(next, StatementOutcome::Succeeded(_)) {
                    *savepoints += 1;
                    record.events.push(Event::Savepoint);
                }
                next
            }
            Step::RollBack if *savepoints == 0 => StatementOutcome::Succeeded(Vec::new()),
            Step::RollBack => {
                record.undo();
                self.run_one(connection, "rollback to savepoint s").await
            }
        }
    }

    async fn transfer(&self, connection: &Connection) -> StatementOutcome {
        let (from, to, amount) = (self.key(), self.key(), 1 + self.random().below(20));
        match self
            .run_one(
                connection,
                &format!("update accounts set balance = balance - {amount} where id = {from}"),
            )
            .await
        {
            StatementOutcome::Succeeded(_) => {
                self.run_one(
                    connection,
                    &format!("update accounts set balance = balance + {amount} where id = {to}"),
                )
                .await
            }
            other => other,
        }
    }

    async fn sum(&self, connection: &Connection, record: &mut Record) -> StatementOutcome {
        let mut sum = 0;
        for key in KEYS {
            match self
                .run_one(connection, &format!("select balance from accounts where id = {key}"))
                .await
            {
                StatementOutcome::Succeeded(table) => sum += number(&table),
                other => return other,
            }
        }
        record.events.push(Event::Sum(sum));
        StatementOutcome::Succeeded(Vec::new())
    }

    async fn run_to_end(&self, connection: Connection, text: &str) -> Option<Connection> {
        match self.run_one(&connection, text).await {
            StatementOutcome::Succeeded(_) | StatementOutcome::Failed(_) => Some(connection),
            StatementOutcome::Broken => None,
        }
    }

    async fn run_one(&self, connection: &Connection, text: &str) -> StatementOutcome {
        let trace = &self.cluster.network.trace;
        trace.note("client", [self.number, 0, 0], || format!("{} {text}", self.number));
        let next = match connection.run(text).await {
            Some(Ok(table)) => StatementOutcome::Succeeded(table),
            Some(Err(error)) => StatementOutcome::Failed(error),
            None => StatementOutcome::Broken,
        };
        trace.note("client gets", [self.number, 0, 0], || match &next {
            StatementOutcome::Succeeded(table) => format!("{} {table:?}", self.number),
            StatementOutcome::Failed(error) => {
                format!("{} {}: {error} {:?}", self.number, error.sqlstate, error.detail)
            }
            StatementOutcome::Broken => format!("{} a broken connection", self.number),
        });
        next
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// Whether a commit that failed so may have happened.
pub(crate) fn is_unknown(error: &Report) -> bool {
    error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN
        || error.sqlstate.as_str().starts_with("08")
        || error.sqlstate.as_str().starts_with("57P")
        || error.sqlstate.as_str().starts_with("XX")
}

/// The numbers in a list.
pub(crate) fn values(table: &Table) -> Vec<u32> {
    let text = table.first().and_then(|row| row.first()).map_or("", String::as_str);
    text.split(',')
        .filter(|part| !part.is_empty())
        .map(|part| part.parse().unwrap_or(u32::MAX))
        .collect()
}

/// The one number in a table.
pub(crate) fn number(table: &Table) -> i64 {
    table
        .first()
        .and_then(|row| row.first())
        .and_then(|text| text.parse().ok())
        .unwrap_or(i64::MIN / 100)
}

/// Keeps alive the participant that an injected bug names.
pub(crate) async fn keep_alive_forever(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        for (address, transaction) in cluster.registry.kept_alive() {
            if let Some(worker) = cluster.registry.worker(address) {
                let kept: Vec<TransactionId> = vec![transaction];
                let _away = worker.keep_alive(kept).await;
            }
        }
    }
}
