//! A plan's rows from the row executor ([`row_plan`]), unless the planner leaves all of it to the
//! batch executor.

use std::sync::{Arc, OnceLock};

use binder::bound::BoundStatement;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::LogicalPlan;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use query::context::{Reader, StatementContext};
use query::memory::Spool;
use row_plan::{Arguments, Execution, Options, Output, Plan, Plans, Running, Stop, Surroundings};
use rpc::worker_api::ReadAt;
use schema::settings::planning::Executor;
use telemetry::metrics::METRICS;
use telemetry::tally;

use crate::prepared::Prepared;
use crate::read::in_context::InContext;
use crate::read::select::read_context;
use crate::result::stream::ResultStream;
use crate::result::{Rows, StoredRows};
use crate::routine_calls::SessionRoutines;
use crate::session::SessionState;

/// Plans of one statement that are kept.
const PLANS_MAX: usize = 64;

type Entry = (DFSchemaRef, Arc<Plans>);

/// The row plans of a statement's bound plans, made at first use.
///
/// A plan is known by the address of its schema: that stays the same when rows are filled in, and
/// each plan of a statement ends with a projection of its own.
#[derive(Default)]
pub(crate) struct RowPlanCache {
    first: OnceLock<Entry>,
    others: Mutex<Vec<Entry>>,
}

/// How the rows are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wanted {
    /// In whatever form costs least.
    Rows,
    Batches,
    /// As batches, with the plan as text.
    Analysis,
    /// Not at all: only the plan as text, with its estimates.
    Estimates,
}

/// What the row executor has made of a plan.
pub(crate) enum Answer {
    /// With the plan as text, if the session observes it.
    Rows(Rows, Option<Vec<String>>),
    /// The batch executor runs it, without these indexes.
    Declined(Vec<Oid>),
}

/// One execution of a plan of a prepared statement.
pub(crate) struct ByRows<'a> {
    plans: Arc<Plans>,
    /// The variant that [`Self::run_alone`] has chosen.
    chosen: Option<Arc<Plan>>,
    prepared: &'a Prepared,
    bound: &'a LogicalPlan,
    types: &'a [SqlType],
    parameters: &'a [Datum],
    wanted: Wanted,
}

impl<'a> ByRows<'a> {
    /// `None` if the batch executor is forced.
    pub(crate) fn of(
        session: &SessionState,
        prepared: &'a Prepared,
        bound: &'a LogicalPlan,
        (types, parameters): (&'a [SqlType], &'a [Datum]),
        wanted: Wanted,
    ) -> Option<Self> {
        let planning = session.settings.planning();
        if planning.executor == Executor::Batch {
            return None;
        }
        let make = || {
            let is_result = matches!(&prepared.bound.statement, BoundStatement::Query { query, .. }
                if Arc::ptr_eq(query.plan.schema(), bound.schema()));
            let options = Options {
                shown: is_result
                    .then(|| prepared.columns().iter().map(|column| column.ty).collect()),
                uses_indexes: planning.index_scans,
                uses_entries: planning.index_only_scans,
                uses_hash_joins: planning.hash_joins,
                uses_batches: planning.executor == Executor::Auto,
            };
            (
                Arc::clone(bound.schema()),
                Arc::new(Plans::new(bound, &session.expression_settings(), options)),
            )
        };
        let (cache, is_it) =
            (&prepared.row_plans, |(schema, _): &&Entry| Arc::ptr_eq(schema, bound.schema()));
        let known = cache.first.get().filter(is_it).map(|(_, plans)| Arc::clone(plans));
        let known = known
            .or_else(|| cache.others.lock().iter().find(is_it).map(|(_, plans)| Arc::clone(plans)));
        let plans = known.unwrap_or_else(|| {
            let entry = make();
            if let Err(entry) = cache.first.set(entry.clone()) {
                let mut others = cache.others.lock();
                others.truncate(PLANS_MAX - 1);
                others.insert(0, entry);
            }
            entry.1
        });
        Some(Self { plans, chosen: None, prepared, bound, types, parameters, wanted })
    }

    pub(crate) fn looks_rows_up(&self, session: &SessionState) -> bool {
        self.plans.looks_rows_up(self.bound, self.prepared.view.state(), &self.arguments(session))
    }

    fn arguments(&self, session: &SessionState) -> Arguments<'a> {
        Arguments {
            types: self.types,
            parameters: self.parameters,
            session: None,
            zone: session.settings.format().time_zone,
        }
    }

    fn is_traced(&self, session: &SessionState) -> bool {
        self.wanted == Wanted::Analysis
            || session.observed_plan.is_some()
            || tally::wants_plan(self.prepared.tally_id())
    }

    async fn choose(
        &mut self,
        session: &SessionState,
        execution: &Execution<'_>,
    ) -> Result<Arc<Plan>, Report> {
        let (view, is_explained) = (self.prepared.view.number(), self.wanted == Wanted::Estimates);
        let known = self
            .chosen
            .take()
            .filter(|plan| plan.suits(execution))
            .or_else(|| self.plans.known(execution, view));
        if let Some(plan) = known.filter(|_| !is_explained) {
            return Ok(plan);
        }
        let statistics = &session.coordinator.planner.statistics;
        self.plans.add(execution, Surroundings { statistics, view, is_explained }).await
    }

    /// Runs it as a statement by itself; `None` if it needs a [`StatementContext`]. One call to one
    /// group needs no snapshot.
    pub(crate) async fn run_alone(
        &mut self,
        session: &SessionState,
    ) -> Result<Option<Rows>, Report> {
        if self.plans.reads_session() {
            return Ok(None);
        }
        let (catalog, coordinator) = (self.prepared.view.state(), &session.coordinator);
        let committed = session
            .schema_changes
            .as_ref()
            .and(session.transaction.snapshot())
            .map(|_| coordinator.state());
        let read = &session.reading(catalog.version(), session.transaction.read_at());
        let reader = Reader {
            catalog,
            committed: committed.as_deref(),
            directory: &coordinator.directory,
            read,
            reads: session.transaction.reads().map(AsRef::as_ref),
            freshness: session.settings.index_freshness(session.last_commit),
        };
        let execution = Execution {
            reader,
            bound: self.bound,
            arguments: self.arguments(session),
            batches: None,
        };
        let plan = self.choose(session, &execution).await?;
        let mut outcome =
            Err(if plan.needs_context() { Stop::NeedsContext } else { Stop::NeedsSnapshot });
        if !plan.needs_context() && (read.at != ReadAt::Newest || !plan.needs_snapshot()) {
            outcome = self.attempt(session, &plan, &execution).await;
        }
        if matches!(outcome, Err(Stop::NeedsSnapshot)) {
            let (_kept, read) = read_context(session, catalog.version()).await?;
            let execution = Execution { reader: Reader { read: &read, ..reader }, ..execution };
            if plan.may_read(&execution.reader) {
                outcome = self.attempt(session, &plan, &execution).await;
            }
        }
        self.chosen = Some(plan);
        match outcome {
            Err(Stop::Failed(report)) => Err(*report),
            other => Ok(other.ok()),
        }
    }

    async fn attempt(
        &self,
        session: &SessionState,
        plan: &Plan,
        execution: &Execution<'_>,
    ) -> Result<Rows, Stop> {
        crate::stale_map::require_indexes(
            &session.coordinator,
            self.prepared,
            execution.reader.read,
        )
        .await?;
        let mut running =
            plan.start(&execution.reader, self.is_traced(session)).ok_or(Stop::NeedsContext)?;
        let output = plan.first(&mut running, execution, self.wanted == Wanted::Rows).await?;
        self.finish(session, plan, &running, execution);
        Ok(rows_of(output))
    }

    /// Returns the plan as text, if it was traced.
    fn finish(
        &self,
        session: &SessionState,
        plan: &Plan,
        running: &Running,
        execution: &Execution<'_>,
    ) -> Option<Vec<String>> {
        plan.finish(running, &execution.reader, &session.coordinator.planner.statistics);
        plan.analysis(running, execution)
            .inspect(|lines| tally::offer_plan(self.prepared.tally_id(), || lines.clone()))
    }

    /// Runs it in a statement's context. Many rows come as they are asked for, unless they need the
    /// session.
    pub(crate) async fn run(
        mut self,
        session: &mut SessionState,
        context: &Arc<StatementContext>,
    ) -> Result<Answer, Report> {
        crate::stale_map::require_indexes(&session.coordinator, self.prepared, &context.read)
            .await?;
        let mut statement = InContext::new(
            session,
            context,
            self.bound,
            self.arguments(session),
            self.plans.reads_session(),
        );
        let plan = self.choose(session, &statement.execution()).await?;
        statement.avoided = plan.avoided_indexes().to_vec();
        let execution = statement.execution();
        let declined = |reason: Option<&str>| {
            if let Some(reason) = reason {
                METRICS.plan_fallbacks.inc();
                tracing::debug!(reason, "a statement has no row plan");
            }
            Ok(Answer::Declined(plan.avoided_indexes().to_vec()))
        };
        let Some(mut running) = plan.start(&execution.reader, self.is_traced(session)) else {
            return declined(plan.uncovered());
        };
        if self.wanted == Wanted::Estimates {
            return Ok(Answer::Rows(
                Rows::Batches(stream::empty().boxed()),
                plan.explain(&execution).await?,
            ));
        }
        let rows = if plan.calls_routines()
            || self.wanted == Wanted::Analysis
            || session.observed_plan.is_some()
        {
            whole(&mut SessionRoutines::new(session, context), &plan, &mut running, &execution)
                .await
        } else {
            plan.first(&mut running, &execution, self.wanted == Wanted::Rows).await.map(rows_of)
        };
        let rows = match rows {
            Err(Stop::Unsuited) if !running.has_effects() => {
                return declined(Some("a lookup that no key serves"));
            }
            rows => rows.map_err(Stop::report)?,
        };
        let lines = self.finish(session, &plan, &running, &execution);
        if running.is_done() {
            return Ok(Answer::Rows(rows, lines));
        }
        Ok(Answer::Rows(
            Rows::Batches(batches(rows)?.chain(statement.rest(plan, running)).boxed()),
            lines,
        ))
    }
}

/// All rows of a plan. They wait in a file if they do not fit into memory.
async fn whole(
    routines: &mut SessionRoutines<'_>,
    plan: &Plan,
    running: &mut Running,
    execution: &Execution<'_>,
) -> Result<Rows, Stop> {
    let mut spool: Option<Spool> = None;
    while !running.is_done() {
        match plan.next(running, execution, Some(&mut *routines)).await? {
            only if running.is_done() && spool.is_none() => {
                return Ok(rows_of(Output::Batch(only)));
            }
            batch if batch.num_rows() > 0 => spool.get_or_insert_default().push(batch)?,
            _ => {}
        }
    }
    Ok(Rows::Batches(spool.unwrap_or_default().into_stream()))
}

fn rows_of(output: Output) -> Rows {
    match output {
        Output::Batch(batch) => {
            Rows::Batches(stream::iter((batch.num_rows() > 0).then_some(Ok(batch))).boxed())
        }
        Output::Stored { types, missing, outputs, rows } => {
            Rows::Stored(StoredRows { types, missing, outputs, rows })
        }
    }
}

/// The rows for a caller that asked for batches.
pub(crate) fn batches(rows: Rows) -> Result<ResultStream, Report> {
    match rows {
        Rows::Batches(batches) => Ok(batches),
        Rows::Stored(_) | Rows::Values(_) => {
            Err(Report::internal("a row plan gives other rows than batches"))
        }
    }
}
