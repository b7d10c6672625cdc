//! The cost model. Its unit is about a microsecond of CPU time.

/// One round of calls to the groups.
pub(crate) const ROUND: f64 = 8.0;
/// Finding the first key of a span.
pub(crate) const SEEK: f64 = 3.5;
/// The next row of a table, and a row that an index entry refers to.
pub(crate) const TABLE_ROW: f64 = 0.4;
pub(crate) const INDEX_ROW: f64 = 2.5;
/// A row that the search of a vector index ranks.
pub(crate) const NEAREST_ROW: f64 = 12.0;
/// Added to a scan, whose table may have grown since it was counted.
pub(crate) const SCAN_RISK: f64 = 40.0;
/// For each row: a step over columns, a call of a built-in function, and of a user-defined one.
pub(crate) const STEP_ROW: f64 = 0.05;
pub(crate) const FUNCTION: f64 = 0.3;
pub(crate) const ROUTINE: f64 = 3.0;
/// For each row on either side of a hash join, and for each group of an aggregate or a window.
pub(crate) const HASH_ROW: f64 = 0.3;
pub(crate) const GROUP: f64 = 1.0;
/// A correlated subquery or an outer join for one row, while it has no plan yet.
pub(crate) const SUBQUERY: f64 = 5.0;
/// A read of a shared query, with which a plan cannot run over single values.
pub(crate) const SHARED_SCAN: f64 = 15.0;

/// Planning and starting the batch executor, and each of its scans.
pub(crate) const BATCH_SETUP: f64 = 500.0;
pub(crate) const BATCH_SCAN: f64 = 400.0;
/// A row that it scans or sorts; that it probes with or groups; that a window function gets.
pub(crate) const BATCH_ROW: f64 = 0.02;
pub(crate) const BATCH_STEP: f64 = 0.005;
pub(crate) const BATCH_WINDOW_ROW: f64 = 0.2;
/// A row that it passes to the row executor.
pub(crate) const BATCH_OUTPUT_ROW: f64 = 0.1;

pub(crate) fn sort(rows: f64) -> f64 {
    rows * 0.03 * (rows + 2.0).log2()
}

/// A join of the batch executor, which holds its smaller side. Without keys it compares all pairs.
pub(crate) fn batch_join([left, right]: [f64; 2], made: f64, has_keys: bool) -> f64 {
    let compared =
        if has_keys { 3.0 * left.min(right) + left.max(right) } else { 6.0 * left * right };
    (compared + 2.0 * made) * BATCH_STEP
}

/// Of a pipeline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    /// For each seed.
    pub(crate) rows: f64,
    pub(crate) cost: f64,
    /// The cost that does not depend on the number of seeds.
    pub(crate) once: f64,
}

impl Estimate {
    /// Of a pipeline without steps.
    pub(crate) const UNIT: Self = Self { rows: 1.0, cost: 0.0, once: 0.0 };

    /// For one seed.
    pub(crate) fn total(self) -> f64 {
        self.cost + self.once
    }

    /// Adds the cost of a body that runs for each row.
    pub(crate) fn add_for_each_row(&mut self, body: Self) {
        self.cost += self.rows * body.cost;
        self.once += body.once;
    }

    /// Adds the cost of a body that runs once.
    pub(crate) fn add_once(&mut self, body: Self) {
        self.once += body.total();
    }
}
