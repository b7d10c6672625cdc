//! Schema changes that stay open while others try to write rows that the change forbids.
//!
//! In the end a change is there exactly if it has committed, and so is each row. No row breaks a
//! constraint, and an index has all its entries.

use std::collections::BTreeMap;

use common::sqlstate::SqlState;
use futures::future::{join, join_all};
use txn::maintenance::index_check::Pace;

use super::user::{Done, SPLIT, User};
use crate::random::RandomSource;

const START_MS_MAX: u64 = 15_000;
const OPEN_MS_MAX: u64 = 12_000;
/// The rows that are written at any time, with values that every change allows.
const HARMLESS: [(u32, &str); 3] = [(3, "5"), (13, "6"), (23, "8")];
/// The rows that are written while the change is open.
const RIVALS: [u32; 3] = [5, 15, 25];
/// The row that some changes write themselves.
const OWN: u32 = 12;

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// The words after ALTER TABLE, and a value that is forbidden then.
    Constraint(&'static str, &'static str),
    Index,
    WiderType,
}

const KINDS: [Kind; 6] = [
    Kind::Constraint("alter v set not null", "null"),
    Kind::Constraint("add check (v > 0)", "-5"),
    Kind::Constraint("add foreign key (v) references allowed", "999"),
    Kind::Constraint("add unique (v)", "1"),
    Kind::Index,
    Kind::WiderType,
];

/// One change of a table of its own.
#[derive(Debug)]
pub(super) struct Migration {
    table: String,
    kind: Kind,
    writes_row: bool,
}

/// What the clients have learned: whether the change and each row took effect, if that is known.
#[derive(Debug)]
pub(super) struct Answers {
    change: Option<bool>,
    rows: BTreeMap<u32, Option<bool>>,
}

/// What is there in the end.
#[derive(Debug)]
pub(super) struct Found {
    is_made: bool,
    rows: Vec<u32>,
    wrong_entries: bool,
}

pub(super) fn tables(migrations: &[Migration]) -> Vec<String> {
    let mut statements = vec![
        format!("create table allowed (id int primary key) {SPLIT}"),
        "insert into allowed values (1), (4), (5), (6), (8)".to_owned(),
    ];
    for Migration { table, .. } in migrations {
        statements.push(format!("create table {table} (id int primary key, v int) {SPLIT}"));
        statements.push(format!("insert into {table} values (1, 1)"));
    }
    statements
}

impl Migration {
    pub(super) fn choose(random: &RandomSource, number: u32) -> Self {
        let table = format!("migrated_{number}");
        Self { table, kind: *random.pick(&KINDS), writes_row: random.permille(300) }
    }

    fn insert(&self, id: u32, value: &str) -> String {
        format!("insert into {} values ({id}, {value})", self.table)
    }

    /// Runs the change and its writers.
    pub(super) async fn run(&self, user: &User) -> Answers {
        let harmless = HARMLESS.map(|(id, value)| async move {
            user.think(START_MS_MAX + OPEN_MS_MAX).await;
            (id, user.run_alone(&self.insert(id, value)).await.effect())
        });
        let (mut answers, rows) = join(self.change(user), join_all(harmless)).await;
        answers.rows.extend(rows);
        answers
    }

    async fn change(&self, user: &User) -> Answers {
        let table = &self.table;
        let (change, value) = match self.kind {
            Kind::Constraint(action, value) => (format!("alter table {table} {action}"), value),
            Kind::Index => (format!("create index {table}_v on {table} (v)"), "7"),
            Kind::WiderType => (format!("alter table {table} alter v type bigint"), "7"),
        };
        let own = self.insert(OWN, "4");
        let statements = ["begin", &change, &own];
        user.think(START_MS_MAX).await;
        let connection = user.connect().await;
        if !user.run_all(&connection, &statements[..2 + usize::from(self.writes_row)]).await {
            return Answers { change: Some(false), rows: BTreeMap::new() };
        }
        let rivals = RIVALS.map(|id| async move {
            user.think(OPEN_MS_MAX).await;
            (id, user.run_alone(&self.insert(id, value)).await.effect())
        });
        let committing = async {
            user.think(OPEN_MS_MAX).await;
            user.run(&connection, "commit").await.effect()
        };
        let (change, rows) = join(committing, join_all(rivals)).await;
        Answers { change, rows: rows.into_iter().collect() }
    }

    /// Reads the table, and finds out from its behaviour whether the change is made. An error says
    /// that this is not possible yet.
    pub(super) async fn inspect(&self, user: &User) -> Result<Found, String> {
        let (table, connection) = (&self.table, user.connect().await);
        // The lock waits for a change that is not decided yet.
        let lock = format!("lock table {table} in share mode");
        if !user.run_all(&connection, &["set lock_timeout = '1s'", "begin", &lock]).await {
            return Err(format!("{table} stays locked"));
        }
        let Done::Yes(rows) = user.run(&connection, &format!("select id from {table}")).await
        else {
            return Err(format!("{table} cannot be read"));
        };
        let rows = rows.iter().filter_map(|row| row.first()?.parse().ok()).collect();
        let test = match self.kind {
            Kind::Constraint(_, value) => self.insert(29, value),
            Kind::WiderType => self.insert(29, "5000000000"),
            Kind::Index => {
                let faults = self.index_faults(user).await?;
                let wrong_entries = faults.is_some_and(|count| count > 0);
                return Ok(Found { is_made: faults.is_some(), rows, wrong_entries });
            }
        };
        let is_made = match user.run(&connection, &test).await {
            Done::Yes(_) => matches!(self.kind, Kind::WiderType),
            Done::No(error) if error.sqlstate.as_str().starts_with("23") => true,
            Done::No(error) if error.sqlstate == SqlState::NUMERIC_VALUE_OUT_OF_RANGE => false,
            other => return Err(format!("{test}: {other:?}")),
        };
        Ok(Found { is_made, rows, wrong_entries: false })
    }

    /// How many entries of the index are wrong; `None` if there is no index.
    async fn index_faults(&self, user: &User) -> Result<Option<usize>, String> {
        let name = format!("{}_v", self.table);
        user.at_coordinator(|coordinator| async move {
            coordinator.catch_up().await?;
            let state = coordinator.state();
            let index = state.indexes().find(|index| index.name == name).map(|index| index.oid);
            let Some(index) = index else { return Ok(None) };
            coordinator.check_index(index, Pace::AtOnce).await.map(|it| Some(it.faults.len()))
        })
        .await
    }

    /// Compares what the clients have learned with what is there.
    pub(super) fn check(&self, answers: &Answers, found: &Found) -> Result<(), String> {
        let has = |id: &u32| found.rows.contains(id);
        let is_constrained = found.is_made && matches!(self.kind, Kind::Constraint(..));
        let why = if answers.change.is_some_and(|is_made| is_made != found.is_made) {
            "a schema change has another outcome than was reported"
        } else if self.writes_row && has(&OWN) != found.is_made {
            "a schema change has another outcome than its rows"
        } else if !has(&1) || answers.rows.iter().any(|(id, it)| it.is_some_and(|it| it != has(id)))
        {
            "a row beside a schema change has another outcome than was reported"
        } else if is_constrained && RIVALS.iter().any(has) {
            "a row beside a schema change breaks its constraint"
        } else if found.wrong_entries {
            "a row beside a schema change is missing from its index"
        } else {
            return Ok(());
        };
        Err(format!("{why}: {self:?} {answers:?} {found:?}"))
    }
}
