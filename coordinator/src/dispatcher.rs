//! The dispatcher, which passes a bound statement to the crate that runs it.
//!
//! [`execute`] is what every statement goes through, whether a client or a function sends it: it
//! binds the statement again if the schema has changed, opens a transaction where one is needed,
//! and hands it to the executor. The executor runs queries and DML itself, and returns all others
//! through [`StatementRunner`].

use std::borrow::Cow;
use std::future::ready;
use std::sync::Arc;

use catalog::client::CatalogCache;
use common::clock::Clock;
use common::datum::Datum;
use common::error::Report;
use common::ids::FIRST_USER_OID;
use common::types::SqlType;
use compiler::bound::{BoundStatement, OutputColumn};
use executor::execute::Origin;
use executor::footprint::Footprint;
use executor::hosts::{Running, SaltChange, StatementRunner};
use executor::prepared::{Prepared, changed_result_type};
use executor::result::StatementResult;
use executor::session::definer::{AsOwner, is_superuser_job};
use executor::session::{SessionState, temporary_tables};
use executor::usage::auto_explain;
use executor::{read_only, transaction_control};
use pg_catalog::host::PgCatalog;
use rpc::catalog_api::CatalogApi;
use rpc::directory::WorkerDirectory;
use schema::privileges::refused_function;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use txn::coordinator::{Coordinator, CoordinatorOptions};
use views::programs::Programs;

use crate::statement_cache::StatementCache;
use crate::utility;

/// A coordinator with the statements that its sessions have bound.
pub struct Dispatcher {
    pub coordinator: Arc<Coordinator>,
    pub statements: StatementCache,
    pub(crate) views: Programs,
}

impl Dispatcher {
    /// A coordinator over a catalog and the workers that it knows.
    pub fn new(
        options: CoordinatorOptions,
        catalog: Arc<dyn CatalogApi>,
        cache: Arc<CatalogCache>,
        directory: Arc<dyn WorkerDirectory>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, Report> {
        let coordinator = Coordinator::new(options, catalog, cache, directory, clock, &PgCatalog)?;
        Ok(Arc::new(Self {
            coordinator,
            statements: StatementCache::default(),
            views: Programs::default(),
        }))
    }
}

impl StatementRunner for Dispatcher {
    fn parse(&self, text: &str) -> Result<Arc<[ParsedStatement]>, Report> {
        self.statements.get_or_parse(text)
    }

    fn prepare(
        &self,
        session: &SessionState,
        statement: &ParsedStatement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>, Report> {
        self.statements.get_or_bind(session, statement, declared)
    }

    fn execute<'a>(
        &self,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Running<'a, StatementResult> {
        Box::pin(execute(session, prepared, parameters, Origin::Nested))
    }

    fn execute_utility<'a>(
        &self,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        statement: &'a BoundStatement,
        parameters: &'a [Datum],
    ) -> Running<'a, StatementResult> {
        match statement {
            BoundStatement::Call(call) => {
                let host = Arc::clone(&session.hosts.routines);
                Box::pin(
                    async move { host.call_procedure(session, prepared, call, parameters).await },
                )
            }
            BoundStatement::Utility(tree) => {
                Box::pin(utility::execute(session, prepared, tree, parameters))
            }
            _ => Box::pin(ready(Err(Report::internal(
                "a query or DML statement was dispatched as a utility statement",
            )))),
        }
    }

    fn salt(self: Arc<Self>, change: SaltChange) -> Running<'static, ()> {
        Box::pin(crate::salting::change(self, change))
    }

    fn execute_over_views<'a>(
        self: Arc<Self>,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Running<'a, StatementResult> {
        Box::pin(async move {
            let mut session = views::Scoped::new(session);
            let chosen =
                views::read::choose(&self.views, &mut session, prepared, &parameters).await?;
            run_bound(&mut session, &chosen, parameters, Origin::Nested).await
        })
    }

    fn after_commit<'a>(&self, session: &'a mut SessionState) -> Running<'a, ()> {
        ddl::run_on_commit_actions(session)
    }
}

/// Runs a bound statement with its parameters' values.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
) -> Result<StatementResult, Report> {
    session.take_over_settings();
    session.refuse_in_failed_block(&prepared.statement)?;
    session.locks.require_held()?;
    // A TRUNCATE that was cancelled leaves it set.
    session.statement.ignores_row_events = false;
    let lacks_lease = session.coordinator.has_lost_schema_lease();
    let mut current = refreshed(session, prepared)?;
    let kind = transaction_control::StatementKind::of(&current.bound.statement, session);
    let may_be_stale = kind.queries() && session.settings.read_staleness().is_some();
    let is_stale_alone = may_be_stale && session.begin_stale_read(&current).await;
    if lacks_lease && needs_schema_lease(session, &current, kind) {
        Box::pin(session.coordinator.renew_schema_lease()).await?;
        session.renew_roles();
        current = Cow::Owned(refreshed(session, &current)?.into_owned());
    }
    temporary_tables::require_schema(session)?;
    if session.temporary_schema.is_some()
        && let Some(written) = current.bound.statement.written_tables()
    {
        temporary_tables::note_work(session, written.as_deref());
    }
    // A statement by itself that keeps a snapshot, or whose reads are validated, is a block of one
    // statement. So is one whose functions run statements of their own, or that reads an
    // incremental view.
    let keeps_together = current.bound.calls_routines
        || views::read::applies(&current)
        || session.settings.default_modes().isolation.keeps_snapshot();
    let is_alone = is_stale_alone || (kind.queries() && keeps_together && session.open_block(true));
    let result = match read_only::check(session, &current.bound) {
        Ok(()) if is_superuser_job(session) => {
            Box::pin(run_for_owner(session, &current, parameters, kind, origin)).await
        }
        Ok(()) => run(session, &current, parameters, kind, origin).await,
        Err(refused) => Err(refused),
    };
    match result {
        Ok(result) if is_alone && !result.goes_on() => {
            transaction_control::end_implicit(session, true).await?;
            Ok(result)
        }
        Ok(result) => {
            if session.temporary_work && !session.transaction.is_open() {
                // The statement has committed, whatever becomes of these.
                session.connected.effects.note();
                ddl::run_on_commit_actions(session).await?;
            }
            Ok(result)
        }
        Err(error) => {
            session.statement_failed();
            Err(error)
        }
    }
}

/// A node that cannot reach the catalog still serves stale reads, system views, and statements
/// that concern only the session.
fn needs_schema_lease(
    session: &SessionState,
    prepared: &Prepared,
    kind: transaction_control::StatementKind,
) -> bool {
    let is_control = !kind.queries()
        && match &prepared.bound.statement {
            BoundStatement::Utility(tree) => !matches!(
                **tree,
                Statement::Database(_) | Statement::Maintenance(_) | Statement::Routine(_)
            ),
            other => matches!(other, BoundStatement::Empty | BoundStatement::Cursor(_)),
        };
    let is_of_system = prepared.footprint() == Footprint::NoRows
        && prepared.bound.accesses.relations.iter().all(|used| used.relation < FIRST_USER_OID);
    let version = prepared.view.state().version();
    let is_stale = session.reading(version, session.transaction.read_at()).may_follow;
    !(is_control || is_of_system || is_stale)
}

/// Runs a job's statement. A change keeps the privileges on tables that it was bound with, but the
/// defaults, checks, triggers and rules of its table run as that table's owner.
async fn run_for_owner(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: Vec<Datum>,
    kind: transaction_control::StatementKind,
    origin: Origin,
) -> Result<StatementResult, Report> {
    let table = match &prepared.bound.statement {
        BoundStatement::Rules(rules) => Some(rules.relation),
        other => other.written_tables().flatten().and_then(|mut tables| tables.pop()),
    };
    let Some(table) = table else {
        return run(session, prepared, parameters, kind, origin).await;
    };
    let session = &mut *AsOwner::in_job(session, table)?;
    match refused_function(prepared.view.state(), session.role(), &prepared.bound) {
        Some(refused) => Err(refused),
        None => run(session, prepared, parameters, kind, origin).await,
    }
}

async fn run(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: Vec<Datum>,
    kind: transaction_control::StatementKind,
    origin: Origin,
) -> Result<StatementResult, Report> {
    if kind.queries() {
        session.transaction.begin_query(&session.coordinator).await?;
    }
    let _in_use = session.cursors.use_tables(prepared);
    if views::read::applies(prepared) {
        return Arc::clone(&session.hosts.statements)
            .execute_over_views(session, prepared, parameters)
            .await;
    }
    run_bound(session, prepared, parameters, origin).await
}

async fn run_bound(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
) -> Result<StatementResult, Report> {
    if session.settings.auto_explain().min_duration.is_some() {
        return auto_explain::execute(session, prepared, parameters, origin).await;
    }
    executor::execute::execute(session, prepared, parameters, origin).await
}

/// The statement as the newest catalog version understands it: bound again when the schema has
/// changed since.
fn refreshed<'a>(
    session: &SessionState,
    prepared: &'a Arc<Prepared>,
) -> Result<Cow<'a, Arc<Prepared>>, Report> {
    if prepared.is_current(session) {
        return Ok(Cow::Borrowed(prepared));
    }
    let declared =
        session.current_types(&prepared.bound.parameters).iter().copied().map(Some).collect();
    let fresh = session.prepare(&prepared.as_prepared(), declared)?;
    // Where a column comes from may change.
    let without_origin = |column: &OutputColumn| OutputColumn { origin: None, ..column.clone() };
    if !fresh.columns().iter().map(without_origin).eq(prepared.columns().iter().map(without_origin))
    {
        return Err(changed_result_type());
    }
    session.prepared.renew(prepared, &fresh);
    Ok(Cow::Owned(fresh))
}
