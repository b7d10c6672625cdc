//! What the statement that runs in this task has touched. A client's task has one tally for its
//! whole life; elsewhere these functions do nothing.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

use crate::sample::Sample;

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

/// Counts the rows that scans read for a statement, in whichever task. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct RowsRead(Arc<AtomicU64>);

impl RowsRead {
    /// Counts more rows.
    pub fn add(&self, rows: u64) {
        self.0.fetch_add(rows, Ordering::Relaxed);
    }

    /// The count so far.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// The count so far, which begins again at 0.
    pub fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// That of one statement.
#[derive(Debug, Default)]
pub struct Tally {
    partitions: Vec<u64>,
    /// So many of them were different at the last look.
    distinct: usize,
    pub uses: Vec<Uses>,
    /// What the batch executor has read, which is not in `uses`.
    pub scanned: RowsRead,
    /// The statement whose plan is wanted, by a number that its executor knows it by.
    pub wants_plan_of: Option<usize>,
    pub plan: Option<Vec<String>>,
    /// Of the transaction, if that is sampled. It outlasts the statement.
    pub(crate) sample: Option<Box<Sample>>,
}

impl Tally {
    /// The rows and index entries that both executors have read so far.
    pub fn rows_read(&self) -> u64 {
        let rows = |((_, kind), count): &Uses| match kind {
            Use::Scan | Use::Key | Use::Index(_) => count.rows,
            Use::Insert | Use::Update | Use::Delete => 0,
        };
        self.scanned.get() + self.uses.iter().map(rows).sum::<u64>()
    }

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
    /// Boxed, because the value is swapped in and out at every poll of the task.
    static TALLY: Box<RefCell<Tally>>;
}

/// Gives a task its tally.
pub fn keep<F: Future>(task: F) -> impl Future<Output = F::Output> {
    TALLY.scope(Box::default(), task)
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

/// This task's [`Tally::scanned`], for the tasks that work for it.
pub fn scanned() -> RowsRead {
    with(|tally| tally.scanned.clone()).unwrap_or_default()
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
