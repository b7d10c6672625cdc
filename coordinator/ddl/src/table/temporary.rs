//! The end of temporary objects: ON COMMIT actions and DISCARD TEMP.
//!
//! ON COMMIT actions run as a separate step just after the commit, which is safe because no other
//! session sees these tables.

use catalog::objects::OnCommit;
use catalog::state::changes::Change;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::temporary_tables::tables_of_commit;

use crate::change::consequences::Consequences;
use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::transaction::end_alone;
use crate::database::drop_schema;
use crate::dependency::relation_dependents::{drop_dependents, heirs};
use crate::lookup::context::DdlContext;
use crate::table::truncate;

/// Does what ON COMMIT says, when a transaction has ended. If that fails, the next commit does it.
pub async fn after_commit(session: &mut SessionState) -> Result<(), Report> {
    if !std::mem::take(&mut session.temporary_work) {
        return Ok(());
    }
    let Err(cause) = run_actions(session).await else { return Ok(()) };
    session.temporary_work = true;
    // Any other code would tell the client that the transaction has had no effect.
    let message = "the transaction has committed, but its ON COMMIT actions have failed";
    Err(Report::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message).with_detail(cause.to_string()))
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
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// DISCARD TEMP, and the end of a session: drops its temporary objects, and the objects elsewhere
/// that depend on them.
pub async fn discard(session: &mut SessionState) -> Result<(), Report> {
    let Some(name) = session.temporary_schema.clone() else { return Ok(()) };
    let is_alone = session.open_block(true);
    let notices = session.notices.len();
    let done = Box::pin(empty(session, &name)).await;
    // PostgreSQL does not report these dependents.
    session.notices.truncate(notices);
    let done = done.map(|()| StatementResult::Command(String::new()));
    end_alone(session, is_alone, done).await.map(drop)
}

async fn empty(session: &mut SessionState, schema: &str) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(schema) = context.state.schema_named(schema) else { return Ok(()) };
        let changes = drop_schema::emptied(&context, schema)?;
        if changes.is_empty() {
            return Ok(());
        }
        session.begin_schema_changes().await?;
        let consequences = Consequences::begin(session);
        if propose(session, context.state.version(), &changes).await?.is_some() {
            return Box::pin(consequences.carry_out(session, true)).await;
        }
    }
    Err(too_many_attempts())
}
