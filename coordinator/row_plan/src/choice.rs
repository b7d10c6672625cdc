//! Plan choice: which of a statement's row plans runs, if any.
//!
//! The plans take turns with a budget of rows that grows from round to round, and the first that
//! ends within it has answered. So a plan that was thought best and is not, for these parameters
//! and this data, wastes about as much as the right one needs. The next execution begins with the
//! plan and the budget that have answered last.
//!
//! The last round is that in which the budget reaches a share of the rows of the statement's
//! tables: from there on DataFusion's scans are cheaper.
//!
//! Example: `WHERE status = $1 AND owner = $2` with an index on each. The first plan meets 128
//! entries of the status and stops; the second finds 7 of the owner, and is the first from now on.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::LogicalPlan;
use functions::context::SessionSettings;
use functions::effects::plan_has_part;
use query::row_expression::execution_props;
use query::table_sizes::TableSizes;

use crate::explain;
use crate::expression::reads_session;
use crate::planner::{Options, Variation, plan};
use crate::run::{Execution, Output, Run, Stop};
use crate::steps::RowPlan;

/// The plans of one statement.
const PLANS_MAX: usize = 5;
/// The first budget where there are several plans.
const RACE_ROWS: usize = 128;
/// So many rows cost no more than it does to set DataFusion up.
const SMALL_ROWS: usize = 1_024;
/// Of a plan with several reads: DataFusion may set a subquery up for each row.
const SMALL_JOIN_ROWS: usize = 8_192;
/// No budget is larger.
const ROWS_MAX: usize = 65_536;
/// Unless the row executor is forced.
const FORCED_ROWS_MAX: usize = 1 << 20;
const GROWTH: usize = 8;
/// A row that is looked up costs as much as so many that are scanned, or scanned and joined.
const SCANNED_PER_ROW: usize = 50;
const JOINED_PER_ROW: usize = 16;
/// After large rounds in vain, at most so many executions go without them.
const PAUSE_MAX: usize = 32;

/// The row plans of a statement.
pub struct RowPlans {
    best: RowPlan,
    /// Made when they are first tried.
    others: Vec<(Variation, OnceLock<Option<RowPlan>>)>,
    options: Options,
    props: ExecutionProps,
    reads_session: bool,
    needs_snapshot: AtomicBool,
    /// The plan and the budget to begin with.
    favourite: AtomicUsize,
    budget: AtomicUsize,
    /// Executions in a row that were given up.
    failures: AtomicUsize,
}

/// What became of an execution.
pub enum Outcome {
    /// With the plan as text, if that was asked for.
    Done(Output, Option<Vec<String>>),
    /// It takes more than one call, and must be run again at a snapshot.
    NeedsSnapshot,
    /// It has had no effect, and is left to DataFusion, which should not read these indexes.
    GivenUp(Vec<Oid>),
}

impl RowPlans {
    /// `None` for a statement that no row plan covers.
    pub fn new(
        bound: &LogicalPlan,
        catalog: &CatalogState,
        settings: &SessionSettings,
        options: Options,
    ) -> Option<Self> {
        let props = execution_props(settings, None);
        let planned = plan(bound, (catalog, &props), &options, None);
        let (best, variations) = planned
            .inspect_err(|reason| tracing::debug!(%reason, "a statement has no row plan"))
            .ok()?;
        let others: Vec<_> = variations
            .into_iter()
            .take(PLANS_MAX - 1)
            .map(|variation| (variation, OnceLock::new()))
            .collect();
        Some(Self {
            reads_session: best.system_reads > 0 || plan_has_part(bound, reads_session),
            needs_snapshot: AtomicBool::new(!best.may_call_once),
            favourite: AtomicUsize::new(0),
            budget: AtomicUsize::new(0),
            failures: AtomicUsize::new(0),
            best,
            others,
            options,
            props,
        })
    }

    /// Whether [`Execution::session`] and [`Execution::statement`] are needed.
    pub fn reads_session(&self) -> bool {
        self.reads_session
    }

    /// Whether it is no use to try without a snapshot.
    pub fn needs_snapshot(&self) -> bool {
        self.needs_snapshot.load(Relaxed)
    }

    /// Whether it reads tables, and scans none.
    pub fn looks_rows_up(&self) -> bool {
        !self.best.tables.is_empty() && self.best.tables.iter().all(|(_, is_scanned)| !is_scanned)
    }

    fn plan(&self, at: usize, execution: &Execution<'_>) -> Option<&RowPlan> {
        let Some((variation, made)) = at.checked_sub(1).map(|at| &self.others[at]) else {
            return Some(&self.best);
        };
        let make = || {
            plan(
                execution.bound,
                (execution.reader.catalog, &self.props),
                &self.options,
                Some(*variation),
            )
            .ok()
            .map(|(plan, _)| plan)
        };
        made.get_or_init(make).as_ref()
    }

    /// Runs the statement, unless it touches too many rows.
    pub async fn run(
        &self,
        execution: &Execution<'_>,
        sizes: &Arc<TableSizes>,
    ) -> Result<Outcome, Report> {
        let (count, favourite) = (self.others.len() + 1, self.favourite.load(Relaxed));
        let first = if count > 1 { RACE_ROWS } else { SMALL_ROWS };
        let (mut budget, mut ceiling) = (self.budget.load(Relaxed).max(first), None);
        let (mut is_unsuited, mut refused) = ([false; PLANS_MAX], [None; PLANS_MAX]);
        loop {
            for at in (0..count).map(|turn| {
                if turn == 0 { favourite } else { turn - usize::from(turn <= favourite) }
            }) {
                let Some(plan) = self.plan(at, execution).filter(|_| !is_unsuited[at]) else {
                    continue;
                };
                let scanned = plan
                    .tables
                    .iter()
                    .filter(|(_, is_scanned)| *is_scanned && !execution.is_forced);
                if scanned
                    .filter_map(|(table, _)| sizes.known(*table))
                    .any(|rows| rows > budget as u64)
                {
                    continue;
                }
                let mut run = Run::new(plan, execution, budget);
                match run.output().await {
                    Ok(output) => {
                        self.remember(
                            at,
                            std::iter::successors(Some(first), |rows| Some(rows * GROWTH))
                                .find(|rows| *rows >= budget.saturating_sub(run.rows_left)),
                        );
                        return Ok(Outcome::Done(
                            output,
                            run.trace.map(|trace| explain::lines(plan, &trace, execution)),
                        ));
                    }
                    Err(Stop::TooLarge) => {}
                    Err(Stop::Unsuited) => is_unsuited[at] = true,
                    Err(Stop::NeedsSnapshot) => {
                        self.needs_snapshot.store(true, Relaxed);
                        return Ok(Outcome::NeedsSnapshot);
                    }
                    Err(Stop::Computing(report)) if is_final(&report, &run, execution) => {
                        return Err(*report);
                    }
                    Err(Stop::Computing(_)) => return Ok(Outcome::GivenUp(Vec::new())),
                    Err(Stop::Failed(report)) => return Err(*report),
                }
                refused[at] = run.refused_index;
            }
            if is_unsuited[..count].iter().all(|is| *is) {
                return Ok(Outcome::GivenUp(refused.into_iter().flatten().collect()));
            }
            if budget >= SMALL_ROWS && ceiling.is_none() {
                ceiling = Some(Box::pin(self.ceiling(execution, sizes)).await);
            }
            match ceiling {
                Some((rows, is_share)) if budget >= rows => {
                    let avoided = (0..count)
                        .filter(|at| is_share || is_unsuited[*at])
                        .filter_map(|at| refused[at]);
                    self.failures.fetch_add(1, Relaxed);
                    return Ok(Outcome::GivenUp(avoided.collect()));
                }
                _ => budget = (budget * GROWTH).min(ceiling.map_or(usize::MAX, |(rows, _)| rows)),
            }
        }
    }

    /// Writes only what has changed: all sessions share these.
    fn remember(&self, favourite: usize, budget: Option<usize>) {
        for (known, value) in [
            (&self.favourite, favourite),
            (&self.budget, budget.unwrap_or(0).min(SMALL_JOIN_ROWS)),
            (&self.failures, 0),
        ] {
            if known.load(Relaxed) != value {
                known.store(value, Relaxed);
            }
        }
    }

    /// The last budget, and whether it is so large a share of the tables that a scan is better than
    /// an index which exceeds it.
    async fn ceiling(&self, execution: &Execution<'_>, sizes: &Arc<TableSizes>) -> (usize, bool) {
        if execution.is_forced {
            return (FORCED_ROWS_MAX, false);
        }
        let is_join = self.best.tables.len() > 1;
        let (least, per_row) = if is_join || self.best.system_reads > 0 {
            (SMALL_JOIN_ROWS, JOINED_PER_ROW)
        } else {
            (SMALL_ROWS, SCANNED_PER_ROW)
        };
        let mut rows = 0_usize;
        for (table, _) in &self.best.tables {
            // In doubt, lookups are better than a scan.
            let known = sizes
                .rows(&execution.reader, *table)
                .await
                .and_then(|rows| usize::try_from(rows).ok());
            rows = rows.saturating_add(known.unwrap_or(usize::MAX));
        }
        let failures = self.failures.load(Relaxed);
        let is_paused =
            failures > 2 && !failures.is_power_of_two() && !failures.is_multiple_of(PAUSE_MAX);
        let share = rows / per_row;
        (if is_paused { least } else { share.clamp(least, ROWS_MAX) }, share <= ROWS_MAX)
    }
}

/// Whether the error of an expression is the statement's. With the row executor forced, so is one
/// that shows a fault of ours.
fn is_final(report: &Report, run: &Run<'_>, execution: &Execution<'_>) -> bool {
    run.has_effects || (execution.is_forced && report.sqlstate == SqlState::INTERNAL_ERROR)
}
