//! What the statement that runs in this task has touched. A client's task has one tally for its
//! whole life; elsewhere these functions do nothing.

use std::cell::RefCell;

use serde::{Deserialize, Serialize};

/// Partitions are noted with repetitions; at so many more, those are removed.
const REPEATS_MAX: usize = 1_024;

/// How a table is used.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Use {
    /// Read from end to end.
    Scan,
    /// Read by the key that its rows are stored by.
    Key,
    /// Read through the index with that oid.
    Index(u32),
    Insert,
    Update,
    Delete,
}

/// How often, and how many rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Count {
    pub times: u64,
    pub rows: u64,
}

impl std::ops::AddAssign for Count {
    fn add_assign(&mut self, more: Self) {
        (self.times, self.rows) = (self.times + more.times, self.rows + more.rows);
    }
}

/// The uses of a table, which is named by its oid.
pub type Uses = ((u32, Use), Count);

/// That of one statement.
#[derive(Debug, Default)]
pub struct Tally {
    partitions: Vec<u64>,
    /// So many of them were different at the last look.
    distinct: usize,
    pub uses: Vec<Uses>,
    /// The statement whose plan is wanted, by a number that its executor knows it by.
    pub wants_plan_of: Option<usize>,
    pub plan: Option<Vec<String>>,
}

impl Tally {
    /// How many partitions were touched; they are forgotten.
    pub fn take_partitions(&mut self) -> usize {
        self.remove_repeats();
        self.partitions.clear();
        self.partitions.shrink_to(REPEATS_MAX);
        std::mem::take(&mut self.distinct)
    }

    fn remove_repeats(&mut self) {
        self.partitions.sort_unstable();
        self.partitions.dedup();
        self.distinct = self.partitions.len();
    }
}

tokio::task_local! {
    static TALLY: RefCell<Tally>;
}

/// Gives a task its tally.
pub fn keep<F: Future>(task: F) -> impl Future<Output = F::Output> {
    TALLY.scope(RefCell::default(), task)
}

/// Works on this task's tally, if it has one.
pub fn with<T>(work: impl FnOnce(&mut Tally) -> T) -> Option<T> {
    TALLY.try_with(|tally| work(&mut tally.borrow_mut())).ok()
}

/// Notes partitions that are read, locked or written.
pub fn touch(partitions: impl IntoIterator<Item = u64>) {
    with(|tally| {
        tally.partitions.extend(partitions);
        if tally.partitions.len() > 2 * tally.distinct + REPEATS_MAX {
            tally.remove_repeats();
        }
    });
}

/// Counts uses of a table.
pub fn count(table: u32, kind: Use, times: usize, rows: usize) {
    let more = Count { times: times as u64, rows: rows as u64 };
    with(|tally| match tally.uses.iter_mut().rev().find(|(known, _)| *known == (table, kind)) {
        Some((_, count)) => *count += more,
        None => tally.uses.push(((table, kind), more)),
    });
}

/// Whether the plan of that statement is wanted.
pub fn wants_plan(statement: usize) -> bool {
    with(|tally| tally.wants_plan_of == Some(statement)) == Some(true)
}

/// Keeps the first plan of that statement, if it is wanted.
pub fn offer_plan(statement: usize, lines: impl FnOnce() -> Vec<String>) {
    if wants_plan(statement) {
        let lines = lines();
        with(|tally| (tally.wants_plan_of, tally.plan) = (None, Some(lines)));
    }
}
