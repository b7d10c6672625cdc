//! Crossings: random scenarios in which features and sessions meet.
//!
//! A seed and the grammar in `tests/transactions/crossings` give a [`script::Script`]: a small
//! schema, and the steps of up to three sessions in a fixed order. A trial runs the script, records
//! what happened, and judges that history in two ways:
//!
//! - PostgreSQL repeats the steps in the order in which they ended, and must give the same answers
//!   and final contents. This says nothing where the two servers wait for different things.
//! - Invariants hold whatever the order was: constraints, indexes, a ledger of the acknowledged
//!   writes, sequences, snapshots and dumps.
//!
//! [`search`] runs many seeds, and shrinks each failure to a short script.

mod catalog_checks;
mod comparison;
pub mod grammar;
mod history;
mod invariants;
mod messages;
mod quirks;
mod refusals;
mod schedule;
pub mod script;
pub mod search;
pub mod servers;
mod sessions;
mod shrink;
pub mod trial;

use std::path::PathBuf;

/// Something that a trial has found wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind of failure, without names and values. Shrinking preserves it.
    pub class: String,
    pub detail: String,
}

impl Failure {
    fn new(class: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { class: class.into(), detail: detail.into() }
    }
}

/// The folder of the grammar, the checks and the lists of seeds.
fn data_directory() -> PathBuf {
    crate::crate_directory().join("transactions/crossings")
}
