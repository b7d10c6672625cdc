//! The plans of one statement, and which of them an execution runs.
//!
//! A plan is made for the parameters of the execution that first needs it, and records what it has
//! assumed of them: which are NULL, whether a value is common, the size of a limit. An execution
//! for which no plan's assumptions hold adds a variant. A variant is dropped when the statistics of
//! its tables change, and when it reads ten times the rows that were estimated.

use std::cell::RefCell;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use arrow::array::RecordBatch;
use batch::context::Reader;
use batch::direct::needs_session;
use batch::row_expression::execution_props;
use batch::statistics::{Statistics, Urgency};
use catalog::objects::{Index, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::CatalogVersion;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::Expr;
use functions::context::SessionSettings;
use futures::future::BoxFuture;
use logical::LogicalQuery;
use rpc::worker_api::ReadAt;
use schema::settings::planning::Executor;

use crate::access::estimate::{Basis, Estimator, ReadId};
use crate::expression::is_awaited;
use crate::operand::Arguments;
use crate::planner::{Options, plan};
use crate::run::few::FewPlan;
use crate::run::{Execution, OVERRUN_FACTOR, Output, Routines, Running, Stop};
use crate::steps::{RowPlan, Step};
use crate::{cost, explain};

const VARIANTS_MAX: usize = 8;
/// After an attempt with few rows was given up, the next is made so many executions later.
const EXECUTIONS_IN_FRAMES: u64 = 32;
/// How long a plan with scans waits for pending statistics, and EXPLAIN for new ones.
const STATISTICS_WAIT: Duration = Duration::from_millis(250);
const EXPLAIN_WAIT: Duration = Duration::from_secs(2);
/// After so many executions, a plan that was corrected by observed rows is estimated afresh.
const CORRECTED_EXECUTIONS: u64 = 1_024;

/// The plans of a statement.
pub struct Plans {
    options: Options,
    props: ExecutionProps,
    reads_session: bool,
    /// The newest first.
    variants: ArcSwap<Vec<Arc<Plan>>>,
}

/// What choosing a plan takes, besides the execution.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    pub statistics: &'a Statistics,
    /// Distinguishes the states of one catalog version that transactions have changed.
    pub view: u64,
    pub is_explained: bool,
}

/// The variant that an execution runs.
pub enum Chosen {
    /// One of the kept variants. Holding it changes no reference count that other threads share.
    Known(Guard<Arc<Vec<Arc<Plan>>>>, usize),
    New(Arc<Plan>),
}

impl Deref for Chosen {
    type Target = Arc<Plan>;

    fn deref(&self) -> &Arc<Plan> {
        match self {
            Self::Known(variants, at) => &variants[*at],
            Self::New(plan) => plan,
        }
    }
}

/// A counter that all threads write, in a cache line apart from what they only read.
#[derive(Default)]
#[repr(align(64))]
struct Counter(AtomicU64);

/// One variant.
pub struct Plan {
    steps: RowPlan,
    few: Option<FewPlan>,
    /// So many executions run in frames, because an attempt with few rows was given up.
    in_frames: AtomicU64,
    basis: Basis,
    view: (CatalogVersion, u64),
    is_costly: bool,
    /// See [`cost`].
    cost: f64,
    /// What its row plan reads.
    reads: Vec<(Arc<Table>, Option<Arc<Index>>)>,
    scans: bool,
    calls_routines: bool,
    needs_snapshot: AtomicBool,
    needs_context: AtomicBool,
    /// What it was corrected by, and what its successor will be.
    observed: Vec<(ReadId, f64)>,
    overrun: std::sync::OnceLock<Vec<(ReadId, f64)>>,
    /// Since the last one that overran an estimate.
    executions: Counter,
}

impl Plans {
    pub fn new(bound: &LogicalQuery, settings: &SessionSettings, options: Options) -> Self {
        let reads = |part: &Expr| match part {
            Expr::ScalarFunction(call) => needs_session(&call.func) || is_awaited(part),
            _ => false,
        };
        Self {
            options,
            props: execution_props(settings, None),
            reads_session: bound.query().has_part(reads),
            variants: ArcSwap::default(),
        }
    }

    /// Whether [`Arguments::session`] is needed.
    pub fn reads_session(&self) -> bool {
        self.reads_session
    }

    /// Whether, with any parameters, it looks up rows of tables or catalogs, and scans no table.
    pub fn looks_rows_up(
        &self,
        bound: &LogicalQuery,
        catalog: &CatalogState,
        arguments: &Arguments<'_>,
    ) -> bool {
        let options = Options { executor: Executor::Row, ..self.options.clone() };
        let planned = Plan::new(bound, self.estimator(catalog, arguments, &[]), &options, 0);
        planned.is_ok_and(|plan| {
            let mut looks_up = !plan.reads.is_empty();
            plan.steps.for_each_stage(|stage| {
                looks_up |= matches!(&stage.step, Step::System(read) if !read.probes.is_empty())
            });
            looks_up && !plan.scans
        })
    }

    fn estimator<'a>(
        &'a self,
        catalog: &'a CatalogState,
        arguments: &'a Arguments<'a>,
        observed: &'a [(ReadId, f64)],
    ) -> Estimator<'a> {
        Estimator {
            catalog,
            props: &self.props,
            source: None,
            arguments,
            observed,
            basis: RefCell::default(),
            sampled: RefCell::default(),
        }
    }

    /// The variant that serves an execution, if there is one already.
    pub fn known(&self, execution: &Execution<'_>, view: u64) -> Option<Chosen> {
        let serves = |plan: &Arc<Plan>| {
            plan.overrun.get().is_none()
                && plan.is_current(execution, view)
                && plan.suits(execution)
        };
        let variants = self.variants.load();
        variants.iter().position(serves).map(|at| Chosen::Known(variants, at))
    }

    /// A new variant for an execution.
    pub fn add<'a>(
        &'a self,
        execution: &'a Execution<'a>,
        around: Surroundings<'a>,
    ) -> BoxFuture<'a, Result<Arc<Plan>, Report>> {
        Box::pin(self.add_variant(execution, around))
    }

    async fn add_variant(
        &self,
        execution: &Execution<'_>,
        around: Surroundings<'_>,
    ) -> Result<Arc<Plan>, Report> {
        let mut plan = self.plan(execution, around)?;
        if around.is_explained {
            let tables: Vec<_> =
                plan.basis.tables.values().map(|seen| Arc::clone(&seen.table)).collect();
            let _late = tokio::time::timeout(
                EXPLAIN_WAIT,
                around.statistics.refresh(&tables, Urgency::Shown),
            )
            .await;
        } else if plan.scans || plan.is_costly {
            // How to read all of one large table does not depend on its sample, which is slow.
            let needs_samples = plan.basis.has_conditions || plan.basis.tables.len() > 1;
            let tracked = plan.basis.tables.values().map(|seen| &seen.tracked);
            let pending: Vec<_> = tracked.map(|it| it.settled_or_large(!needs_samples)).collect();
            let _late =
                tokio::time::timeout(STATISTICS_WAIT, futures::future::join_all(pending)).await;
        }
        if around.is_explained || !plan.is_current(execution, around.view) {
            plan = self.plan(execution, around)?;
        }
        let plan = Arc::new(plan);
        // Other values may need a far cheaper plan, and this one costs more than planning does.
        let is_kept = !(plan.is_costly && plan.basis.is_specific && plan.observed.is_empty());
        if is_kept && !plan.basis.has_large_constant {
            let others = self.variants.load_full();
            let others = others.iter().filter(|other| {
                other.is_current(execution, around.view) && !other.suits(execution)
            });
            self.variants.store(Arc::new(
                [&plan].into_iter().chain(others).take(VARIANTS_MAX).cloned().collect(),
            ));
        }
        Ok(plan)
    }

    /// For one execution whose lookups cannot be served: the batch executor reads all tables.
    pub fn without_lookups(
        &self,
        execution: &Execution<'_>,
        around: Surroundings<'_>,
    ) -> Result<Arc<Plan>, Report> {
        let estimator = Estimator {
            source: Some((around.statistics, execution.reader)),
            ..self.estimator(execution.reader.catalog, &execution.arguments, &[])
        };
        let options = Options { executor: Executor::Batch, ..self.options.clone() };
        Plan::new(execution.bound, estimator, &options, around.view).map(Arc::new)
    }

    fn plan(&self, execution: &Execution<'_>, around: Surroundings<'_>) -> Result<Plan, Report> {
        let variants = self.variants.load_full();
        let before = variants
            .iter()
            .find(|plan| plan.is_current(execution, around.view) && plan.suits(execution));
        let observed = before.map_or(&[][..], |plan| plan.overrun.get().unwrap_or(&plan.observed));
        let estimator = Estimator {
            source: Some((around.statistics, execution.reader)),
            ..self.estimator(execution.reader.catalog, &execution.arguments, observed)
        };
        Plan::new(execution.bound, estimator, &self.options, around.view)
    }
}

impl Plan {
    fn new(
        bound: &LogicalQuery,
        estimator: Estimator<'_>,
        options: &Options,
        view: u64,
    ) -> Result<Self, Report> {
        let (steps, estimate) =
            plan(bound, &estimator, options).map_err(|error| batch::errors::report(&error))?;
        let (mut reads, mut calls, mut scans, mut calls_routines, mut needs_context) =
            (Vec::new(), 0, false, false, false);
        steps.for_each_stage(|stage| match &stage.step {
            Step::Read(read) => {
                for path in &read.paths {
                    let structure = &path.structure;
                    calls += 1 + usize::from(structure.is_global() && !structure.is_beside_rows);
                    scans |= path.is_whole() && !read.stops_early;
                }
            }
            Step::Batch(_) => (scans, needs_context) = (true, true),
            Step::System(_) => needs_context = true,
            Step::Shared(scan) => needs_context |= scan.spans_plans,
            Step::Call(call) => {
                let waits =
                    matches!(&call.call, Expr::ScalarFunction(it) if it.func.as_async().is_some());
                calls_routines |= !waits;
            }
            _ => {}
        });
        steps.walk(true, |stage| {
            let Step::Read(read) = &stage.step else { return };
            let indexes = read.paths.iter().map(|path| path.structure.index.clone());
            let nearest = read.nearest.as_ref().map(|it| Some(Arc::clone(&it.by.index)));
            reads.extend(indexes.chain(nearest).map(|index| (Arc::clone(&read.item.table), index)));
        });
        let may_be_few = options.executor == Executor::Auto && !needs_context;
        Ok(Self {
            few: may_be_few.then(|| FewPlan::compile(&steps, estimator.arguments.types)).flatten(),
            in_frames: AtomicU64::new(0),
            steps,
            view: (estimator.catalog.version(), view),
            observed: estimator.observed.to_vec(),
            basis: estimator.basis.into_inner(),
            cost: estimate.total(),
            is_costly: estimate.total() > cost::BATCH_SETUP + cost::BATCH_SCAN,
            reads,
            scans,
            calls_routines,
            needs_snapshot: AtomicBool::new(calls > 1),
            needs_context: AtomicBool::new(needs_context),
            overrun: Default::default(),
            executions: Counter::default(),
        })
    }

    fn is_current(&self, execution: &Execution<'_>, view: u64) -> bool {
        (!self.basis.has_trees || self.view == (execution.reader.catalog.version(), view))
            && self.basis.tables.values().all(|seen| seen.tracked.generation() == seen.generation)
            && (self.observed.is_empty() || self.executions.0.load(Relaxed) < CORRECTED_EXECUTIONS)
    }

    /// Whether its assumptions hold for an execution.
    pub fn suits(&self, Execution { reader, arguments, .. }: &Execution<'_>) -> bool {
        self.basis.assumptions.iter().all(|assumption| assumption.holds(arguments, reader.catalog))
            && self.may_read(reader)
            && !self.basis.unusable.iter().any(|(table, index)| reader.may_use(index, table))
    }

    /// Whether a snapshot can use all of its indexes.
    pub fn may_read(&self, reader: &Reader<'_>) -> bool {
        self.reads
            .iter()
            .all(|(table, index)| index.as_ref().is_none_or(|index| reader.may_use(index, table)))
    }

    /// Whether it is no use to try without a snapshot.
    pub fn needs_snapshot(&self) -> bool {
        self.needs_snapshot.load(Relaxed)
    }

    /// Whether it is no use to try without [`Execution::batches`].
    pub fn needs_context(&self) -> bool {
        self.needs_context.load(Relaxed)
    }

    /// Whether it costs more than starting the batch executor does.
    pub fn is_costly(&self) -> bool {
        self.is_costly
    }

    /// Whether it needs [`Routines`].
    pub fn calls_routines(&self) -> bool {
        self.calls_routines
    }

    /// Whether its rows are written, and it calls volatile user-defined functions. Then rows reach
    /// the calls one by one, and [`Self::next`] returns each before the next one's calls are made.
    pub fn is_paced(&self) -> bool {
        self.steps.is_paced
    }

    /// `None` if it looks up rows in a table that was repartitioned after the snapshot.
    pub fn start(&self, reader: &Reader<'_>, is_traced: bool) -> Option<Running> {
        let is_retired = reader.read.at != ReadAt::Newest
            && self.reads.iter().any(|(table, _)| reader.is_before_repartition(table));
        (!is_retired).then(|| Running::new(&self.steps, is_traced))
    }

    /// The first rows of an execution without user-defined functions. Without a context it must
    /// have no others.
    pub async fn first(
        &self,
        running: &mut Running,
        execution: &Execution<'_>,
        may_store: bool,
    ) -> Result<Output<'_>, Stop> {
        let stored = match may_store && self.steps.stored.is_some() {
            true => running.stored(&self.steps, execution).await,
            false => self.few(running, execution).await,
        }
        .transpose();
        let mut output = match stored {
            Some(output) => output,
            None => running.next(&self.steps, execution, None).await.map(Output::Batch),
        };
        if output.is_ok() && !running.is_done() && execution.batches.is_none() {
            output = Err(Stop::NeedsContext);
        }
        match output {
            Err(Stop::NeedsSnapshot) => self.needs_snapshot.store(true, Relaxed),
            Err(Stop::NeedsContext) => self.needs_context.store(true, Relaxed),
            _ => {}
        }
        output
    }

    async fn few(
        &self,
        running: &mut Running,
        execution: &Execution<'_>,
    ) -> Result<Option<Output<'_>>, Stop> {
        let is_due = |_: &&FewPlan| {
            self.in_frames.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_err()
        };
        let Some(few) = self.few.as_ref().filter(is_due) else { return Ok(None) };
        let rows = running.few((&self.steps, few), execution).await?;
        if rows.is_none() {
            self.in_frames.store(EXECUTIONS_IN_FRAMES, Relaxed);
        }
        Ok(rows.map(Output::Few))
    }

    /// The next rows, until [`Running::is_done`].
    pub async fn next<'a>(
        &'a self,
        running: &'a mut Running,
        execution: &'a Execution<'a>,
        routines: Option<&'a mut (dyn Routines + 'a)>,
    ) -> Result<RecordBatch, Stop> {
        running.next(&self.steps, execution, routines).await
    }

    /// Learns from an execution that has ended. An overrun counts as spread over the executions
    /// since the last one, so a rare outlier does not change the plan of all.
    pub fn finish(&self, running: &Running, reader: &Reader<'_>, statistics: &Statistics) {
        if self.reads.is_empty() && self.observed.is_empty() {
            return;
        }
        let executions = (self.executions.0.fetch_add(1, Relaxed) + 1) as f64;
        if running.shared.overruns.is_empty() {
            return;
        }
        self.executions.0.store(0, Relaxed);
        self.basis.tables.values().for_each(|seen| statistics.suspect(reader, &seen.table));
        let mut observed = self.observed.clone();
        for overrun in running
            .shared
            .overruns
            .iter()
            .filter(|one| one.rows / executions > OVERRUN_FACTOR * one.estimated)
        {
            observed.retain(|(read, _)| *read != overrun.read);
            observed.push((overrun.read, overrun.rows / executions));
        }
        if observed != self.observed {
            self.overrun.get_or_init(|| observed);
        }
    }

    /// The plan as text, with the rows of an execution that was traced.
    pub fn analysis(&self, running: &Running, execution: &Execution<'_>) -> Option<Vec<String>> {
        Some(explain::analysis(&self.steps, running.shared.trace.as_ref()?, execution))
    }

    /// The same with its estimates.
    pub async fn explain(&self, execution: &Execution<'_>) -> Result<Vec<String>, Stop> {
        let mut lines = explain::estimates(&self.steps, execution).await?;
        let costs = explain::costs::Costs::of_plan(&self.steps, self.cost).to_string();
        lines.iter_mut().take(1).for_each(|route| route.push_str(&costs));
        Ok(lines)
    }
}
