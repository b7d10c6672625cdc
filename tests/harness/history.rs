//! Histories of concurrent transactions, and the search for what their isolation level forbids.
//!
//! Clients append numbers that are never used twice to lists, and read whole lists (Elle's
//! list-append: Kingsbury and Alvaro, VLDB 2020). A read of a list shows in which
//! order its appends were committed, so that the history gives its own dependencies, as Adya
//! defines them:
//!
//! - *ww*: the next element of a list was appended by another transaction. *wr*: a list was read
//!   that ends with another transaction's element. *rw*: a list was read without an element that
//!   came next.
//! - *real time*: a transaction began after another one's commit was acknowledged.
//!
//! [`check::check`] is a pure function from a history to its anomalies. What a level forbids:
//!
//! | level | forbidden |
//! | --- | --- |
//! | READ COMMITTED | aborted reads (G1a), intermediate reads (G1b), cycles of ww, wr and real time (G0, G1c) |
//! | REPEATABLE READ | also cycles in which no two rw edges follow one another (G-single and its like; lost updates are among them): snapshot isolation |
//! | SERIALIZABLE | every cycle (G2) |
//!
//! At every level: a list never loses what was acknowledged, nothing is appended twice, a read that
//! begins after an acknowledged commit sees it, so does a read that begins after any part of that
//! commit was read, and a transaction sees its own writes. Real time counts everywhere, because
//! every snapshot is taken from one oracle.
//!
//! A transaction whose commit got no answer counts as committed if any read has seen one of
//! its appends, and is left out otherwise.
//!
//! [`run`] and [`wide`] make histories with real clients. Where money moves between accounts while
//! the lists grow, [`Operation::Total`] is what a statement found in all accounts together.

pub mod anomaly;
pub mod chaos;
pub mod check;
mod dependencies;
pub mod faults;
mod graph;
pub mod moves;
pub mod run;
pub mod wide;

use std::fmt;

/// An isolation level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Level {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

impl Level {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::ReadCommitted, Self::RepeatableRead, Self::Serializable];

    /// As SQL names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadCommitted => "READ COMMITTED",
            Self::RepeatableRead => "REPEATABLE READ",
            Self::Serializable => "SERIALIZABLE",
        }
    }
}

/// How a transaction ended, as far as its client knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Committed,
    Aborted,
    /// COMMIT was sent, and no response came.
    Unknown,
}

/// One step that was answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    Append {
        list: u32,
        value: u64,
    },
    Read {
        list: u32,
        values: Vec<u64>,
    },
    /// The sum over all accounts.
    Total(i64),
}

/// One transaction as its client saw it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transaction {
    pub client: usize,
    /// Before its first message was sent, and after its last answer had come, on one clock for all.
    pub began: u64,
    pub ended: u64,
    pub outcome: Outcome,
    /// An append whose statement was sent is recorded even without a response.
    pub operations: Vec<Operation>,
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 12;
        write!(f, "client {} {}..{} {:?}:", self.client, self.began, self.ended, self.outcome)?;
        for operation in &self.operations {
            match operation {
                Operation::Append { list, value } => write!(f, " append({list}, {value})")?,
                Operation::Read { list, values } if values.len() > SHOWN => {
                    write!(
                        f,
                        " read({list}) = [{} more, {:?}]",
                        values.len() - SHOWN,
                        &values[values.len() - SHOWN..]
                    )?;
                }
                Operation::Read { list, values } => write!(f, " read({list}) = {values:?}")?,
                Operation::Total(total) => write!(f, " total = {total}")?,
            }
        }
        Ok(())
    }
}

/// What clients saw.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct History {
    pub level: Level,
    pub transactions: Vec<Transaction>,
    /// What the accounts hold together, where there are some.
    pub total: Option<i64>,
}
