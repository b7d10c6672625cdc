//! SELECT through a plan, and the context that the plans of a statement share.

use std::borrow::Cow;
use std::sync::Arc;

use batch::context::StatementContext;
use common::datum::Datum;
use common::error::Report;
use common::ids::CatalogVersion;
use common::types::{Scalar, SqlType};
use compiler::bound::BoundQuery;
use datafusion::logical_expr::Expr;
use logical::LogicalQuery;
use rpc::worker_api::{ReadAt, Reading};
use schema::schema_view::SchemaView;
use txn::snapshots::Snapshot;

use crate::footprint::Footprint;
use crate::prepared::Prepared;
use crate::read::by_rows::{self, ByRows, Wanted};
use crate::read::local_rows::PlanInputs;
use crate::read::parts::Parts;
use crate::read::source::Source;
use crate::result::stream::ResultStream;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;

/// Runs a query; rows come as the client takes them.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    bound: &BoundQuery,
    parameters: &[Datum],
    wanted: Wanted,
) -> Result<StatementResult, Report> {
    let result = |rows| StatementResult::Rows {
        columns: Arc::clone(prepared.columns()),
        rows,
        tag: RowsTag::Select,
    };
    if !parameters.is_empty()
        && let Some(value) = asked(session, prepared, &bound.plan, parameters).await?
    {
        return Ok(result(Rows::Values(vec![vec![value]])));
    }
    let plan = with_transition_tables(session, &bound.plan);
    let mut by_rows =
        ByRows::of(session, prepared, &plan, (&prepared.bound.parameters, parameters), wanted);
    if let Some(rows) = by_rows.run_alone(session).await? {
        return Ok(result(rows));
    }
    Ok(result(Box::pin(in_context(session, prepared, by_rows)).await?))
}

/// The value of a query that only calls a function that waits, with parameters as its arguments. A
/// plan would cost more than most such calls.
async fn asked(
    session: &SessionState,
    prepared: &Prepared,
    plan: &LogicalQuery,
    parameters: &[Datum],
) -> Result<Option<Datum>, Report> {
    let row = plan.only_row();
    let Some([Expr::ScalarFunction(call)]) = row.as_deref() else {
        return Ok(None);
    };
    let Some((name, result)) = functions::resolve::registry::asking_function(&call.func) else {
        return Ok(None);
    };
    let value = |arg: &Expr| {
        let Expr::Placeholder(placeholder) = arg else { return None };
        parameters
            .get(placeholder.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?)
            .filter(|value| !value.is_null())
            .cloned()
    };
    let Some(args) =
        call.args.iter().map(value).collect::<Option<Vec<_>>>().filter(|args| !args.is_empty())
    else {
        return Ok(None);
    };
    let answer = session.catalog_lookup(&prepared.view).ask(name, &args).await?;
    Ok(Some(if answer.is_null() && result.scalar == Scalar::Void { Datum::VOID } else { answer }))
}

/// Runs a query with all that a statement's context has.
async fn in_context(
    session: &mut SessionState,
    prepared: &Prepared,
    by_rows: ByRows<'_>,
) -> Result<Rows, Report> {
    let context = match prepared.footprint() {
        Footprint::NoRows => context_at(
            session,
            &prepared.view,
            None,
            session.reading(prepared.view.state().version(), ReadAt::Newest),
        ),
        Footprint::Reads | Footprint::Other => statement_context(session, &prepared.view).await?,
    };
    if context.kept.is_some() && !context.read.may_follow {
        session.coordinator.require_routes(prepared.view.state().version()).await?;
    }
    Ok(by_rows.run(session, &context).await?.0)
}

/// The plan with the rows that the session was given in place of their names.
pub(crate) fn with_transition_tables<'p>(
    session: &SessionState,
    plan: &'p LogicalQuery,
) -> Cow<'p, LogicalQuery> {
    let tables = &session.transition_tables.sources;
    if tables.is_empty() { Cow::Borrowed(plan) } else { Cow::Owned(plan.with_rows(tables)) }
}

/// What the plans of one statement share: a snapshot, the catalog state, the settings.
pub(crate) async fn statement_context(
    session: &SessionState,
    view: &Arc<SchemaView>,
) -> Result<Arc<StatementContext>, Report> {
    let (snapshot, read) = read_context(session, view.state().version()).await?;
    Ok(context_at(session, view, Some(snapshot), read))
}

fn context_at(
    session: &SessionState,
    view: &Arc<SchemaView>,
    snapshot: Option<Arc<Snapshot>>,
    read: Reading,
) -> Arc<StatementContext> {
    let coordinator = &session.coordinator;
    Arc::new(StatementContext {
        catalog: Arc::clone(view.state()),
        committed: session
            .schema_changes
            .as_ref()
            .and(session.transaction.snapshot())
            .map(|_| coordinator.state()),
        directory: Arc::clone(&coordinator.directory),
        read,
        settings: session.expression_settings(),
        reads: session.transaction.reads().cloned(),
        kept: snapshot.map(|snapshot| snapshot as _),
        freshness: session.settings.index_freshness(session.last_commit),
        lookup: Some(session.catalog_lookup(view)),

        joins: session.settings.planning().joins(),
    })
}

/// The snapshot that a statement reads at (a held one, or a new one), and how requests name it.
pub(crate) async fn read_context(
    session: &SessionState,
    catalog_version: CatalogVersion,
) -> Result<(Arc<Snapshot>, Reading), Report> {
    if let Some(held) = session.held_snapshot() {
        return Ok((held, session.statement_reading(catalog_version)));
    }
    let coordinator = &session.coordinator;
    // The timestamps of its own schema changes are in no published state.
    let at = match session.schema_changes {
        Some(_) => coordinator.timestamp().await?,
        None => coordinator.statement_timestamp().await?,
    };
    session.statement.attempt.read_at.get_or_init(|| at);
    Ok((coordinator.snapshots.keep(at), session.reading(catalog_version, ReadAt::Snapshot(at))))
}

/// Runs one of a statement's plans in its context.
pub(crate) async fn run_plan(
    session: &mut SessionState,
    context: &Arc<StatementContext>,
    prepared: &Prepared,
    plan: &LogicalQuery,
    parameters: &[Datum],
) -> Result<ResultStream, Report> {
    let filled = with_transition_tables(session, plan);
    let arguments = (prepared.bound.parameters.as_slice(), parameters);
    let by_rows = ByRows::of(session, prepared, &filled, arguments, Wanted::Batches);
    by_rows::batches(observed(session, context, by_rows).await?)
}

/// The same for a plan whose rows are written. The caller may also take values, of `value_types`.
pub(super) async fn run_source(
    session: &mut SessionState,
    given: &PlanInputs<'_>,
    plan: &LogicalQuery,
    value_types: Option<&[SqlType]>,
    locks_rows: bool,
) -> Result<Source, Report> {
    let (prepared, filled) = (given.prepared, with_transition_tables(session, plan));
    let arguments = (prepared.bound.parameters.as_slice(), given.parameters);
    let mut by_rows =
        ByRows::of(session, prepared, &filled, arguments, Wanted::Written).or_values(value_types);
    if prepared.bound.calls_routines
        && let Some(run) = Box::pin(by_rows.paced(session, &given.context)).await?
    {
        return Ok(Source::paced(session, run, locks_rows));
    }
    Parts::of(observed(session, &given.context, by_rows).await?).map(Source::Plain)
}

/// Runs a plan in a context of its own. It may have more parameters than its statement.
pub(crate) async fn run_anew(
    session: &mut SessionState,
    prepared: &Prepared,
    plan: &LogicalQuery,
    arguments: (&[SqlType], &[Datum]),
    value_types: Option<&[SqlType]>,
) -> Result<Parts, Report> {
    let filled = with_transition_tables(session, plan);
    let mut by_rows =
        ByRows::of(session, prepared, &filled, arguments, Wanted::Batches).or_values(value_types);
    if session.observed_plan.is_none()
        && let Some(rows) = Box::pin(by_rows.run_alone(session)).await?
    {
        return Parts::of(rows);
    }
    let context = statement_context(session, &prepared.view).await?;
    Parts::of(observed(session, &context, by_rows).await?)
}

/// Runs a plan, and leaves its lines to an EXPLAIN ANALYZE that waits for them.
async fn observed(
    session: &mut SessionState,
    context: &Arc<StatementContext>,
    by_rows: ByRows<'_>,
) -> Result<Rows, Report> {
    let (rows, lines) = Box::pin(by_rows.run(session, context)).await?;
    if let Some(slot) = &session.observed_plan {
        *slot.lock() = lines;
    }
    Ok(rows)
}
