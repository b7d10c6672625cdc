//! What a sampled transaction has asked of tables: the evidence from which a layout is proposed.
//! It has hashes of values, and never a value.

use serde::{Deserialize, Serialize};

use crate::tally;

/// A transaction's further accesses are left out.
const ACCESSES_MAX: usize = 256;
/// So are the further rows that one statement inserts.
const INSERTED_MAX: usize = 16;

/// What is done with the rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Kind {
    Read,
    Lock,
    Update,
    Delete,
    Insert,
}

/// What is known of a column's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Origin {
    /// The statement gives it. The hash is the one by which a partition would be chosen.
    Value,
    /// The statement computes it. Equal expressions have equal hashes within a transaction.
    Computed,
    /// A join brings it from a row that was found before. The hash is made up, and the same on both
    /// sides.
    Joined,
    /// The other side of such a join: the row has the value, and cannot be found by it.
    Found,
}

/// A column by its attnum, and the upper half of its value's hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Known(pub i16, pub Origin, pub u32);

/// One lookup in a table, or one inserted row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Access {
    pub table: u32,
    pub kind: Kind,
    /// Counts from 1 within the transaction.
    pub statement: u16,
    pub rows: u32,
    pub values: Vec<Known>,
    /// The columns that an update sets.
    pub assigned: Vec<i16>,
}

/// One transaction.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sample {
    /// How many transactions it stands for.
    pub weight: u32,
    /// Makes its made-up hashes differ from those of other transactions.
    pub seed: u32,
    /// How long ago it ended, when it was handed out.
    pub age_ms: u64,
    pub statements: u16,
    pub accesses: Vec<Access>,
    /// The groups at which it has read, locked or written.
    pub groups: Vec<u32>,
}

impl Sample {
    /// Notes an access, unless there are enough.
    pub fn add(&mut self, access: Access) {
        if self.accesses.len() < ACCESSES_MAX {
            self.accesses.push(access);
        }
    }

    /// Whether another inserted row of the running statement is of interest.
    pub fn wants_insert(&self) -> bool {
        let own = self.accesses.iter().rev().take_while(|it| it.statement == self.statements);
        self.accesses.len() < ACCESSES_MAX && own.count() < INSERTED_MAX
    }
}

/// Gives this task's next transaction a sample or none, and returns that of the last one.
pub fn exchange(next: Option<Sample>) -> Option<Sample> {
    tally::with(|tally| std::mem::replace(&mut tally.sample, next.map(Box::new)))?.map(|it| *it)
}

/// Works on the sample of this task's transaction, if it has one.
pub fn with<T>(work: impl FnOnce(&mut Sample) -> T) -> Option<T> {
    tally::with(|tally| tally.sample.as_deref_mut().map(work))?
}

/// Notes groups that are called.
pub fn reach(groups: impl IntoIterator<Item = u32>) {
    with(|sample| {
        for group in groups {
            if let Err(at) = sample.groups.binary_search(&group) {
                sample.groups.insert(at, group);
            }
        }
    });
}
