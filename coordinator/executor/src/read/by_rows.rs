//! A plan's rows from its row plan ([`row_plan`]), if it has one and they are few.

use std::sync::{Arc, OnceLock};
use telemetry::tally;

use binder::bound::BoundStatement;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::LogicalPlan;
use futures::StreamExt;
use parking_lot::Mutex;
use query::context::{Reader, StatementContext};
use query::row_expression::execution_props;
use row_plan::choice::{Outcome, RowPlans};
use row_plan::{Execution, Options, Output};
use rpc::worker_api::ReadAt;
use schema::settings::planning::Executor;

use crate::prepared::Prepared;
use crate::read::select::read_context;
use crate::result::stream::ResultStream;
use crate::result::{Rows, StoredRows};
use crate::session::SessionState;

/// Plans of one statement that are kept.
const PLANS_MAX: usize = 64;

type Entry = (DFSchemaRef, Option<Arc<RowPlans>>);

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
    /// Not at all: EXPLAIN only tries the plan.
    Trial,
}

/// What the row executor has made of a plan.
pub(crate) enum Answer {
    /// With the plan as text, if the session observes it.
    Rows(Rows, Option<Vec<String>>),
    /// DataFusion takes it, without these indexes.
    Declined(Vec<Oid>),
}

/// A plan of a prepared statement that has row plans.
pub(crate) struct ByRows<'a> {
    plans: Arc<RowPlans>,
    prepared: &'a Prepared,
    bound: &'a LogicalPlan,
    types: &'a [SqlType],
    parameters: &'a [Datum],
    wanted: Wanted,
}

impl<'a> ByRows<'a> {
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
            };
            (
                Arc::clone(bound.schema()),
                RowPlans::new(
                    bound,
                    prepared.view.state(),
                    &session.expression_settings(),
                    options,
                )
                .map(Arc::new),
            )
        };
        let (cache, is_it) =
            (&prepared.row_plans, |(schema, _): &&Entry| Arc::ptr_eq(schema, bound.schema()));
        // Planning may be interrupted, so nobody waits for it.
        let known = cache.first.get().filter(is_it).map(|(_, plans)| plans.clone());
        let known = known
            .or_else(|| cache.others.lock().iter().find(is_it).map(|(_, plans)| plans.clone()));
        let plans = known.unwrap_or_else(|| {
            let entry = make();
            if let Err(entry) = cache.first.set(entry.clone()) {
                let mut others = cache.others.lock();
                others.truncate(PLANS_MAX - 1);
                others.insert(0, entry);
            }
            entry.1
        });
        Some(Self { plans: plans?, prepared, bound, types, parameters, wanted })
    }

    /// Whether it needs all of a [`StatementContext`].
    pub(crate) fn reads_session(&self) -> bool {
        self.plans.reads_session()
    }

    pub(crate) fn looks_rows_up(&self) -> bool {
        self.plans.looks_rows_up()
    }

    /// Runs it in a statement's context.
    pub(crate) async fn run(
        &self,
        session: &SessionState,
        context: &StatementContext,
    ) -> Result<Answer, Report> {
        Ok(self
            .attempt(session, context.reader(), Some(context))
            .await?
            .unwrap_or(Answer::Declined(Vec::new())))
    }

    /// Runs a plan that does not read the session, as a statement by itself. One call to one group
    /// needs no snapshot.
    pub(crate) async fn run_alone(&self, session: &SessionState) -> Result<Answer, Report> {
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
        if (read.at != ReadAt::Newest || !self.plans.needs_snapshot())
            && let Some(answer) = self.attempt(session, reader, None).await?
        {
            return Ok(answer);
        }
        let (_kept, read) = read_context(session, catalog.version()).await?;
        Ok(self
            .attempt(session, Reader { read: &read, ..reader }, None)
            .await?
            .unwrap_or(Answer::Declined(Vec::new())))
    }

    /// `None`: it needs a snapshot.
    async fn attempt(
        &self,
        session: &SessionState,
        reader: Reader<'_>,
        context: Option<&StatementContext>,
    ) -> Result<Option<Answer>, Report> {
        crate::stale_map::require_indexes(&session.coordinator, self.prepared, reader.read).await?;
        let context = context.filter(|_| self.reads_session());
        let execution = Execution {
            reader,
            bound: self.bound,
            types: self.types,
            parameters: self.parameters,
            session: context.and_then(|context| {
                execution_props(&context.settings, context.lookup.clone()).config_options
            }),
            statement: context,
            zone: session.settings.format().time_zone,
            may_store: self.wanted == Wanted::Rows,
            is_forced: session.settings.planning().executor == Executor::Row,
            explains: matches!(self.wanted, Wanted::Analysis | Wanted::Trial)
                || session.observed_plan.is_some()
                || tally::wants_plan(self.prepared.tally_id()),
            is_trial: self.wanted == Wanted::Trial,
        };
        let outcome =
            self.plans.run(&execution, &session.coordinator.planner.statistics.sizes).await?;
        if let Outcome::Done(_, Some(lines)) = &outcome {
            tally::offer_plan(self.prepared.tally_id(), || lines.clone());
        }
        Ok(match outcome {
            Outcome::Done(Output::Batch(batch), lines) => {
                let batches = futures::stream::iter((batch.num_rows() > 0).then_some(Ok(batch)));
                Some(Answer::Rows(Rows::Batches(batches.boxed()), lines))
            }
            Outcome::Done(Output::Stored { types, missing, outputs, rows }, lines) => Some(
                Answer::Rows(Rows::Stored(StoredRows { types, missing, outputs, rows }), lines),
            ),
            Outcome::NeedsSnapshot => None,
            Outcome::GivenUp(avoided) => Some(Answer::Declined(avoided)),
        })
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
