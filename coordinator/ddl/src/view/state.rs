//! Creates and drops the tables that have the state of incremental views.

use catalog::objects::Schema;
use catalog::objects::roles::{BOOTSTRAP, ObjectPrivileges};
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::ids::Oid;
use executor::inner_queries::{drop_table, run};
use executor::result::StatementResult;
use executor::session::SessionState;
use futures::future::BoxFuture;
use syntax::ast::ObjectName;
use syntax::parse::parse_table;
use views::{STATE_COLUMNS, STATE_SCHEMA, state_name};

use crate::change::ids::Ids;
use crate::change::proposal::propose_now;
use crate::change::transaction::end_alone;

/// Creates that of a view, unless it exists. The session is a superuser's, and in no block.
pub fn provide_view_state(
    session: &mut SessionState,
    view: Oid,
) -> BoxFuture<'_, Result<(), Report>> {
    Box::pin(async move {
        if session.state().schema_named(STATE_SCHEMA).is_none() {
            session.open_block(true);
            let done = create_schema(session).await.map(|()| StatementResult::Empty);
            end_alone(session, true, done).await?;
        }
        if session.state().table_named(STATE_SCHEMA, &state_name(view)).is_some() {
            return Ok(());
        }
        run(
            session,
            parse_table(ObjectName::new([STATE_SCHEMA, &state_name(view)]), STATE_COLUMNS)?,
        )
        .await
    })
}

/// Drops it.
pub fn drop_view_state(session: &mut SessionState, view: Oid) -> BoxFuture<'_, Result<(), Report>> {
    Box::pin(async move {
        drop_table(session, ObjectName::new([STATE_SCHEMA, &state_name(view)])).await
    })
}

async fn create_schema(session: &mut SessionState) -> Result<(), Report> {
    let (oid, database) = (Ids::take(session, 1).await?.oid()?, session.connected.database_oid());
    let changes = [
        Change::CreateSchema(Schema { oid, name: STATE_SCHEMA.to_owned(), owner: None, database }),
        RoleChange::PutPrivileges(ObjectPrivileges::of_owner(oid, BOOTSTRAP)).into(),
    ];
    propose_now(session, &changes).await
}
