//! A coordinator's statistics counters, as others request them
//! ([`crate::coordinator_api::CoordinatorApi::statistics`]).

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, Oid, RelationId};
use serde::{Deserialize, Serialize};
use telemetry::sample::Sample;
use telemetry::tally::Uses;

/// Which part of [`Statistics`] is wanted, or is to be forgotten.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum StatisticsCall {
    Statements,
    Uses,
    Throughput,
    Load,
    /// Those with that role, database and id; 0 stands for any.
    ResetStatements(StatementKey),
    /// Those of the tables of that database.
    ResetUses(Oid),
    /// The latest sampled transactions of a database that ended under a later version of the
    /// catalog than `after`. They have so many accesses at most; with 0 they come without them.
    /// Since protocol 13, as is the next.
    Samples {
        database: Oid,
        after: CatalogVersion,
        accesses_max: usize,
    },
    Demand,
    Expiry,
}

/// The parts that were not asked for are empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Statistics {
    pub statements: Vec<(StatementKey, StatementTotals)>,
    pub uses: Vec<Uses>,
    pub throughput: Vec<Throughput>,
    pub load: Vec<LoadCell>,
    /// By table; they come with the uses.
    #[serde(default)]
    pub analyses: Vec<(Oid, Analyses)>,
    #[serde(default)]
    pub samples: Vec<Sample>,
    #[serde(default)]
    pub demand: Vec<Demand>,
    /// The tables of which some expired rows could not be found or deleted.
    #[serde(default)]
    pub failing_expiry: Vec<Oid>,
}

/// How much the clients in a region have lately used a group. All their transactions count for the
/// catalog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Demand {
    pub group: GroupId,
    pub region: String,
    pub transactions_per_s: f64,
}

/// How often a table was sampled by ANALYZE and in the background, and when last (as
/// [`Throughput::at`]).
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Analyses {
    pub manual: u64,
    pub last_manual: Option<i64>,
    pub automatic: u64,
    pub last_automatic: Option<i64>,
}

impl std::ops::AddAssign for Analyses {
    fn add_assign(&mut self, more: Self) {
        self.manual += more.manual;
        self.automatic += more.automatic;
        self.last_manual = self.last_manual.max(more.last_manual);
        self.last_automatic = self.last_automatic.max(more.last_automatic);
    }
}

/// What makes calls those of one statement.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct StatementKey {
    pub role: Oid,
    pub database: Oid,
    /// The hash of its text without constants.
    pub id: i64,
}

/// The calls of a statement that have succeeded. Times are in milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StatementTotals {
    pub text: Arc<str>,
    /// Of a recent call; empty for a statement without one.
    pub plan: Option<Arc<str>>,
    pub calls: u64,
    pub rows: u64,
    #[serde(default)]
    pub rows_read: u64,
    pub partitions: u64,
    pub partitions_max: u64,
    pub time: f64,
    pub time_squared: f64,
    pub time_min: f64,
    pub time_max: f64,
}

impl StatementTotals {
    /// Adds other calls of the same statement.
    pub fn add(&mut self, more: &Self) {
        self.time_min =
            if self.calls == 0 { more.time_min } else { self.time_min.min(more.time_min) };
        (self.time_max, self.partitions_max) =
            (self.time_max.max(more.time_max), self.partitions_max.max(more.partitions_max));
        (self.time, self.time_squared) =
            (self.time + more.time, self.time_squared + more.time_squared);
        (self.calls, self.rows, self.partitions) =
            (self.calls + more.calls, self.rows + more.rows, self.partitions + more.partitions);
        self.rows_read += more.rows_read;
        if more.plan.is_some() {
            self.plan.clone_from(&more.plan);
        }
    }
}

/// One coordinator's statements in one period.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Throughput {
    /// The end of the period, in microseconds since 1970 UTC.
    pub at: i64,
    pub coordinator: Arc<str>,
    pub statements_per_s: f64,
    pub errors_per_s: f64,
    /// In seconds.
    pub median: Option<f64>,
    pub p99: Option<f64>,
}

/// The load on some neighbouring keys at one time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoadCell {
    /// As [`Throughput::at`].
    pub at: i64,
    pub relation: RelationId,
    /// The first and the last key that were sampled.
    pub first: Bytes,
    pub last: Bytes,
    pub reads_per_s: f64,
    pub writes_per_s: f64,
}
