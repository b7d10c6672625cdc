//! One execution of a bound plan: chooses its plan ([`planner`]), and runs it.

pub(crate) mod paced;

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::SchemaRef;
use batch::context::{Reader, StatementContext};
use batch::memory::Spool;
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use compiler::bound::{BoundStatement, WRITTEN_ROWS};
use futures::{StreamExt, stream};
use logical::LogicalQuery;
use parking_lot::Mutex;
use planner::{
    Arguments, Chosen, Execution, Options, Output, Plan, Plans, Running, Stop, Surroundings,
};
use rpc::worker_api::ReadAt;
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

/// A plan's schema, whether it may be paced, and its variants.
type Entry = ((SchemaRef, bool), Arc<Plans>);

/// The row plans of a statement's bound plans, made at first use.
///
/// A plan is known by the address of its schema, which stays the same when it is given rows.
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
    /// As batches, for a statement that writes them.
    Written,
    /// As batches, for a cursor: a costly plan starts only when they are asked for.
    Deferred,
    /// As batches, with the plan as text.
    Analysis,
    /// Not at all: only the plan as text, with its estimates.
    Estimates,
}

/// One execution of a plan of a prepared statement.
pub(crate) struct ByRows<'a> {
    plans: Cow<'a, Arc<Plans>>,
    /// The variant that [`Self::run_alone`] has chosen.
    chosen: Option<Chosen>,
    prepared: &'a Prepared,
    bound: &'a LogicalQuery,
    types: &'a [SqlType],
    parameters: &'a [Datum],
    wanted: Wanted,
    /// See [`Self::or_values`].
    value_types: Option<&'a [SqlType]>,
}

impl<'a> ByRows<'a> {
    pub(crate) fn of(
        session: &SessionState,
        prepared: &'a Prepared,
        bound: &'a LogicalQuery,
        (types, parameters): (&'a [SqlType], &'a [Datum]),
        wanted: Wanted,
    ) -> Self {
        let planning = session.settings.planning();
        let make = || {
            let is_result = matches!(&prepared.bound.statement, BoundStatement::Query { query, .. }
                if Arc::ptr_eq(query.plan.schema(), bound.schema()));
            let options = Options {
                shown: is_result
                    .then(|| prepared.columns().iter().map(|column| column.ty).collect()),
                uses_indexes: planning.index_scans,
                uses_entries: planning.index_only_scans,
                uses_hash_joins: planning.hash_joins,
                reorders_joins: planning.joins().reorders,
                executor: planning.executor,
                vectors: planning.vectors,
                feeds_writes: wanted == Wanted::Written,
                is_repeated: bound.reads(WRITTEN_ROWS),
            };
            (
                (Arc::clone(bound.schema()), wanted == Wanted::Written),
                Arc::new(Plans::new(bound, &session.expression_settings(), options)),
            )
        };
        let cache = &prepared.row_plans;
        let is_it = |((schema, is_written), _): &&Entry| {
            Arc::ptr_eq(schema, bound.schema()) && *is_written == (wanted == Wanted::Written)
        };
        let known = cache.first.get().filter(is_it).map(|(_, plans)| Cow::Borrowed(plans));
        let known = known.or_else(|| {
            cache.others.lock().iter().find(is_it).map(|(_, plans)| Cow::Owned(Arc::clone(plans)))
        });
        let plans = known.unwrap_or_else(|| {
            let entry = make();
            if let Err(entry) = cache.first.set(entry.clone()) {
                let mut others = cache.others.lock();
                others.truncate(PLANS_MAX - 1);
                others.insert(0, entry);
            }
            Cow::Owned(entry.1)
        });
        Self { plans, chosen: None, prepared, bound, types, parameters, wanted, value_types: None }
    }

    /// A plan that runs over single values gives those, as these types, instead of a batch.
    pub(crate) fn or_values(self, value_types: Option<&'a [SqlType]>) -> Self {
        Self { value_types, ..self }
    }

    /// Whether it calls a function that is not immutable.
    pub(crate) fn reads_session(&self) -> bool {
        self.plans.reads_session()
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
            temporary_schema: session.temporary_schema.clone(),
        }
    }

    fn defers(&self, plan: &Plan) -> bool {
        self.wanted == Wanted::Deferred && plan.is_costly()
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
    ) -> Result<Chosen, Report> {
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
        let around = Surroundings { statistics, view, is_explained };
        self.plans.add(execution, around).await.map(Chosen::New)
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
        let read = &session.statement_reading(catalog.version());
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
        let needs_context = plan.needs_context() || self.defers(&plan);
        let mut outcome = Err(if needs_context { Stop::NeedsContext } else { Stop::NeedsSnapshot });
        if !needs_context && (read.at != ReadAt::Newest || !plan.needs_snapshot()) {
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
            Err(Stop::Failed(report)) => Err(report),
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
        self.rows_of(output, true)
    }

    /// The first rows of a plan as they are wanted.
    fn rows_of(&self, output: Output<'_>, is_done: bool) -> Result<Rows, Stop> {
        let may_be_any = self.wanted == Wanted::Rows && is_done;
        Ok(match output {
            Output::Batch(batch) if may_be_any => Rows::Batch(batch),
            Output::Batch(batch) => Rows::Batch(batch).streamed(),
            Output::Few(rows) if may_be_any => Rows::Values(
                rows.into_values(self.prepared.columns().iter().map(|column| column.ty))?,
            ),
            Output::Few(rows) => match self.value_types {
                Some(types) => Rows::Values(rows.into_values(types.iter().copied())?),
                None => Rows::Batch(rows.into_batch()?).streamed(),
            },
            Output::Stored(columns, rows) => {
                Rows::Stored(StoredRows { columns: Arc::clone(columns), rows })
            }
        })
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
    /// session. Also returns the plan as text, if that is wanted.
    pub(crate) async fn run(
        mut self,
        session: &mut SessionState,
        context: &Arc<StatementContext>,
    ) -> Result<(Rows, Option<Vec<String>>), Report> {
        crate::stale_map::require_indexes(&session.coordinator, self.prepared, &context.read)
            .await?;
        let statement = InContext::new(
            session,
            context,
            self.bound,
            self.arguments(session),
            self.plans.reads_session(),
        );
        let execution = statement.execution();
        let mut plan = self.choose(session, &execution).await?;
        if self.wanted == Wanted::Estimates {
            let lines = plan.explain(&execution).await.map_err(Stop::report)?;
            return Ok((Rows::Batches(stream::empty().boxed()), Some(lines)));
        }
        let mut begun = self.begin(session, context, &plan, &execution).await;
        if matches!(begun, Err(Stop::Unsuited)) {
            METRICS.plan_fallbacks.inc();
            tracing::debug!(target: "plan_fallback", "a statement is planned without lookups");
            let (statistics, view) =
                (&session.coordinator.planner.statistics, self.prepared.view.number());
            let around = Surroundings { statistics, view, is_explained: false };
            plan = Chosen::New(self.plans.without_lookups(&execution, around)?);
            begun = self.begin(session, context, &plan, &execution).await;
        }
        let (rows, running) = begun.map_err(Stop::report)?;
        let lines = self.finish(session, &plan, &running, &execution);
        if running.is_done() {
            return Ok((rows, lines));
        }
        let rest = statement.rest(Arc::clone(&plan), running);
        Ok((Rows::Batches(batches(rows)?.chain(rest).boxed()), lines))
    }

    /// The first rows, or all. It is [`Stop::Unsuited`] only if it may begin again.
    async fn begin(
        &self,
        session: &mut SessionState,
        context: &StatementContext,
        plan: &Plan,
        execution: &Execution<'_>,
    ) -> Result<(Rows, Running), Stop> {
        let mut running =
            plan.start(&execution.reader, self.is_traced(session)).ok_or(Stop::Unsuited)?;
        let rows = if plan.calls_routines()
            || self.wanted == Wanted::Analysis
            || session.observed_plan.is_some()
        {
            Box::pin(whole(
                &mut SessionRoutines { session, context },
                plan,
                &mut running,
                execution,
            ))
            .await
        } else if self.defers(plan) {
            Ok(Rows::Batches(stream::empty().boxed()))
        } else {
            plan.first(&mut running, execution, self.wanted == Wanted::Rows)
                .await
                .and_then(|output| self.rows_of(output, running.is_done()))
        };
        match rows {
            Err(stop) if running.has_effects() => Err(stop.report().into()),
            rows => Ok((rows?, running)),
        }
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
                return Ok(Rows::Batch(only).streamed());
            }
            batch if batch.num_rows() > 0 => spool.get_or_insert_default().push(batch)?,
            _ => {}
        }
    }
    Ok(Rows::Batches(spool.unwrap_or_default().into_stream()))
}

/// The rows for a caller that asked for batches.
pub(crate) fn batches(rows: Rows) -> Result<ResultStream, Report> {
    match rows {
        Rows::Batches(batches) => Ok(batches),
        Rows::Stored(_) | Rows::Values(_) | Rows::Batch(_) => {
            Err(Report::internal("a row plan gives other rows than batches"))
        }
    }
}
