//! The end of temporary objects: ON COMMIT actions and DISCARD TEMP.
//!
//! ON COMMIT actions run as a separate step just after the commit, which is safe because no other
//! session sees these tables.

use catalog::objects::OnCommit;
use catalog::state::changes::Change;
use common::composites::row_type_oids;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::temporary_tables::tables_of_commit;
use futures::future::BoxFuture;

use crate::change::consequences::Consequences;
use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::transaction::{end_alone, refuse_pending_drops};
use crate::database::drop_schema;
use crate::dependency::relation_dependents::{drop_dependents, heirs};
use crate::lookup::context::DdlContext;
use crate::table::truncate;

/// Does what ON COMMIT says, when a transaction has ended. If that fails, the next commit does it.
pub fn after_commit(session: &mut SessionState) -> BoxFuture<'_, Result<(), Report>> {
    Box::pin(async move {
        if !std::mem::take(&mut session.temporary_work) {
            return Ok(());
        }
        let Err(cause) = run_actions(session).await else { return Ok(()) };
        session.temporary_work = true;
        // Any other code would tell the client that the transaction has had no effect.
        let message = "the transaction has committed, but its ON COMMIT actions have failed";
        Err(Report::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
            .with_detail(cause.to_string()))
    })
}

async fn run_actions(session: &mut SessionState) -> Result<(), Report> {
    if common::fail_point::is_due("coordinator.on_commit_fails") {
        return Err(too_many_attempts());
    }
    for _ in 0..ATTEMPTS_MAX {
        let tables = tables_of_commit(session);
        let context = DdlContext::of(session);
        let mut ids = Ids::take(
            session,
            tables.iter().map(|table| 2 + truncate::storages(&context.state, table)).sum(),
        )
        .await?;
        let mut changes = Vec::new();
        for table in &tables {
            match table.on_commit {
                Some(OnCommit::DeleteRows) => {
                    truncate::renewed(&context.state, table, &mut ids, &mut changes)?
                }
                Some(OnCommit::Drop) => {
                    let mut heirs = heirs(&context, &[table.oid]);
                    heirs.retain(|heir| {
                        !tables.iter().any(|other| {
                            other.oid == *heir && other.on_commit == Some(OnCommit::Drop)
                        })
                    });
                    drop_dependents(&context, session, (&[table.oid], &heirs), true, &mut changes)?;
                    changes.push(Change::DropTable(table.oid));
                }
                None => {}
            }
        }
        let version = context.state.version();
        let is_done = if changes.iter().any(|it| may_leave_dependents(&context, it)) {
            Box::pin(drop_in_transaction(session, version, &changes)).await?
        } else {
            changes.is_empty() || propose(session, version, &changes).await?.is_some()
        };
        if is_done {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// Whether a change drops a relation whose row type or sequence another object mentions.
fn may_leave_dependents(context: &DdlContext, change: &Change) -> bool {
    let (Change::DropTable(relation) | Change::DropView(relation)) = *change else { return false };
    let state = &context.state;
    let sequences = state.sequences_of(relation).map(|it| it.oid);
    sequences.chain(<[Oid; 2]>::from(row_type_oids(relation))).any(|oid| {
        state.tables_mentioning(oid).any(|it| it.oid != relation)
            || state.views_mentioning(oid).any(|it| it.oid != relation)
            || state.types_mentioning(oid).next().is_some()
            || state.routines_mentioning(oid).next().is_some()
            || state.policies_mentioning(oid).next().is_some()
            || state.rules_mentioning(oid).next().is_some()
    })
}

/// Runs [`drop_with_dependents`] in a transaction that leaves the session's settings and cursors
/// alone, since the client's block has not finished ending.
async fn drop_in_transaction(
    session: &mut SessionState,
    version: CatalogVersion,
    changes: &[Change],
) -> Result<bool, Report> {
    let now = session.coordinator.clock.unix_micros();
    session.transaction.open(now, true, session.settings.default_modes());
    let done = match drop_with_dependents(session, version, changes).await {
        Ok(true) => end_alone(session, false, Ok(StatementResult::Empty)).await.map(|_| true),
        other => other,
    };
    match done {
        Ok(true) => drop(session.commit().await?),
        _ => session.rollback().await,
    }
    done.or_else(|error| if error.retryable { Ok(false) } else { Err(error) })
}

/// Makes the changes with CASCADE. Returns false if the catalog is no longer at `version`.
async fn drop_with_dependents(
    session: &mut SessionState,
    version: CatalogVersion,
    changes: &[Change],
) -> Result<bool, Report> {
    session.begin_schema_changes().await?;
    let consequences = Consequences::begin(session);
    if propose(session, version, changes).await?.is_none() {
        return Ok(false);
    }
    let notices = session.notices.len();
    let done = Box::pin(consequences.carry_out(session, true)).await;
    // PostgreSQL does not report these dependents.
    session.notices.truncate(notices);
    done.map(|()| true)
}

/// DISCARD TEMP, and the end of a session: drops its temporary objects, and the objects elsewhere
/// that depend on them.
pub fn discard(session: &mut SessionState) -> BoxFuture<'_, Result<(), Report>> {
    Box::pin(drop_objects(session, false))
}

/// Drops a temporary schema that the session has taken over, with its objects and their dependents.
/// By the missing schema its owner learns of the loss, should it come back.
pub fn drop_abandoned_schema(session: &mut SessionState) -> BoxFuture<'_, Result<(), Report>> {
    Box::pin(drop_objects(session, true))
}

async fn drop_objects(session: &mut SessionState, with_schema: bool) -> Result<(), Report> {
    let Some(name) = session.temporary_schema.clone() else { return Ok(()) };
    let is_alone = session.open_block(true);
    let done = Box::pin(empty(session, &name, with_schema, is_alone)).await;
    let done = done.map(|()| StatementResult::Command(String::new()));
    end_alone(session, is_alone, done).await.map(drop)
}

async fn empty(
    session: &mut SessionState,
    schema: &str,
    with_schema: bool,
    is_alone: bool,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(schema) = context.state.schema_named(schema) else { return Ok(()) };
        let mut changes = drop_schema::emptied(&context, schema)?;
        if !is_alone {
            refuse_pending_drops(session, &context.state, &changes).await?;
        }
        changes.extend(with_schema.then_some(Change::DropSchema(schema.oid)));
        if changes.is_empty()
            || drop_with_dependents(session, context.state.version(), &changes).await?
        {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}
