//! SELECT through a plan: one snapshot, fragments at the owners, the rest here.

use std::sync::Arc;

use binder::bound::BoundQuery;
use binder::given_rows::fill_in;
use common::datum::Datum;
use common::error::Report;
use common::ids::CatalogVersion;
use common::types::SqlType;
use datafusion::logical_expr::LogicalPlan;
use futures::StreamExt;
use query::context::StatementContext;
use query::planner::is_cacheable;
use rpc::worker_api::{ReadAt, Reading};
use schema::schema_view::SchemaView;
use txn::snapshots::Snapshot;

use crate::footprint::Footprint;
use crate::prepared::Prepared;
use crate::result::stream::ResultStream;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::routine_calls;
use crate::session::SessionState;

/// Runs a query; rows come as the client takes them.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    bound: &BoundQuery,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if prepared.bound.calls_routines
        && let Some(row) = routine_calls::expression::row(session, prepared, bound, parameters).await?
    {
        return Ok(StatementResult::Rows { columns: Arc::clone(prepared.columns()), rows: Rows::Values(vec![row]), tag: RowsTag::Select });
    }
    let context = match prepared.footprint() {
        Footprint::NoRows => context_at(session, &prepared.view, None, session.reading(prepared.view.state().version(), ReadAt::Newest)),
        Footprint::Reads | Footprint::Other => statement_context(session, &prepared.view).await?,
    };
    if context.kept.is_some() && !context.read.may_follow {
        session.coordinator.require_routes(prepared.view.state().version()).await?;
    }
    let optimised = match prepared.optimised.get() {
        Some(plan) => plan.clone(),
        None => {
            let cacheable = is_cacheable(&bound.plan);
            if !cacheable {
                session.hosts.catalog.prefetch(&bound.plan, &context).await;
            }
            let plan = session.coordinator.planner.optimise(&bound.plan, &context)?;
            if cacheable { prepared.optimised.get_or_init(|| plan).clone() } else { plan }
        }
    };
    let stream = run_optimised(session, &context, optimised, &prepared.bound.parameters, parameters).await?;
    Ok(StatementResult::Rows { columns: Arc::clone(prepared.columns()), rows: Rows::Batches(stream), tag: RowsTag::Select })
}

/// What the plans of one statement share: a snapshot (the block's, or a new one), the catalog state, the settings.
pub(crate) async fn statement_context(session: &SessionState, view: &Arc<SchemaView>) -> Result<Arc<StatementContext>, Report> {
    let (snapshot, read) = read_context(session, view.state().version()).await?;
    Ok(context_at(session, view, Some(snapshot), read))
}

fn context_at(session: &SessionState, view: &Arc<SchemaView>, snapshot: Option<Arc<Snapshot>>, read: Reading) -> Arc<StatementContext> {
    let coordinator = &session.coordinator;
    Arc::new(StatementContext {
        catalog: Arc::clone(view.state()),
        committed: session.schema_changes.as_ref().and(session.transaction.snapshot()).map(|_| coordinator.state()),
        directory: Arc::clone(&coordinator.directory),
        read,
        settings: session.expression_settings(),
        reads: session.transaction.reads().cloned(),
        kept: snapshot.map(|snapshot| snapshot as _),
        freshness: session.settings.index_freshness(session.last_commit),
        lookup: Some(session.catalog_lookup(view)),
    })
}

/// The snapshot that a statement reads at (the block's, or a new one), and how requests name it.
pub(crate) async fn read_context(session: &SessionState, catalog_version: CatalogVersion) -> Result<(Arc<Snapshot>, Reading), Report> {
    let coordinator = &session.coordinator;
    let snapshot = match session.transaction.snapshot() {
        Some(kept) => Arc::clone(kept),
        None => coordinator.snapshots.keep(coordinator.timestamp().await?),
    };
    let at = ReadAt::Snapshot(snapshot.at());
    Ok((snapshot, session.reading(catalog_version, at)))
}

/// Optimises and runs a plan in a statement's context.
pub(crate) async fn run_plan(
    session: &mut SessionState,
    context: &Arc<StatementContext>,
    plan: &LogicalPlan,
    types: &[SqlType],
    parameters: &[Datum],
) -> Result<ResultStream, Report> {
    let optimised = session.coordinator.planner.optimise(plan, context)?;
    run_optimised(session, context, optimised, types, parameters).await
}

async fn run_optimised(
    session: &mut SessionState,
    context: &Arc<StatementContext>,
    optimised: LogicalPlan,
    types: &[SqlType],
    parameters: &[Datum],
) -> Result<ResultStream, Report> {
    let coordinator = Arc::clone(&session.coordinator);
    let planner = &coordinator.planner;
    let tables = &session.transition_tables.sources;
    let optimised =
        if tables.is_empty() { optimised } else { fill_in(&optimised, tables).map_err(|error| query::errors::report(&error))? };
    let plan = if types.is_empty() { optimised } else { planner.bind_parameters(optimised, types, parameters, context)? };
    let physical = planner.physical(&plan, context).await?;
    if let Some(slot) = &session.observed_plan {
        *slot.lock() = Some(Arc::clone(&physical));
    }
    // The snapshot is kept as long as somebody reads.
    let kept = Arc::clone(context);
    let calls = if session.state().routines().next().is_some() { routine_calls::expected(session, &plan, context) } else { None };
    let batches: ResultStream = Box::pin(planner.execute(physical, context)?.inspect(move |_| _ = &kept));
    match calls {
        Some(calls) => routine_calls::serve(session, batches, calls).await,
        None => Ok(batches),
    }
}
