//! Creates the session's temporary schema when the first object needs it.
//!
//! Names are looked up there first ([`functions::context::SessionSettings::relation_schemas`]).

use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::{Schema, SchemaOwner};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use functions::context::TEMPORARY_SCHEMA;
use schema::names::split_name;
use schema::privileges::allowed;
use syntax::ast::ObjectName;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};

/// Makes the session's schema when something new goes there; answers whether it does.
pub(crate) async fn prepare_temporary_schema(
    session: &mut SessionState,
    name: &ObjectName,
    temporary: bool,
) -> Result<bool, Report> {
    let goes_there = temporary || is_named(session, name)?;
    if goes_there {
        session.settings.roles().refuse_restricted("create temporary table")?;
        make_schema(session).await?;
    }
    Ok(goes_there)
}

/// Whether the name, or the search path, says that something new is temporary.
fn is_named(session: &SessionState, name: &ObjectName) -> Result<bool, Report> {
    match split_name(name)?.0 {
        Some(schema) => Ok(schema == TEMPORARY_SCHEMA),
        None => {
            let state = session.state();
            let mut path = session.settings.search_path().iter();
            Ok(path
                .find(|s| *s == TEMPORARY_SCHEMA || state.schema_named(s).is_some())
                .is_some_and(|s| s == TEMPORARY_SCHEMA))
        }
    }
}

/// 42501 unless the current role may make temporary objects in the database.
fn may_be_temporary(session: &SessionState, state: &CatalogState) -> Result<(), Report> {
    let database = state.own_database();
    if !allowed(state, session.role(), ObjectClass::Database, database, Privileges::TEMPORARY)
        .is_empty()
    {
        return Ok(());
    }
    let message = format!(
        "permission denied to create temporary tables in database \"{}\"",
        session.settings.database()
    );
    Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

async fn make_schema(session: &mut SessionState) -> Result<(), Report> {
    let name = format!("pg_temp_{}", session.connected.pid);
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        if state.schema_named(&name).is_none() {
            may_be_temporary(session, &state)?;
            let oid = Ids::take(session, 1).await?.oid()?;
            let owner = SchemaOwner {
                node: session.coordinator.options.name.clone(),
                session: session.connected.pid,
            };
            let schema = Schema {
                oid,
                name: name.clone(),
                owner: Some(owner),
                database: state.own_database(),
            };
            if propose(session, state.version(), &[Change::CreateSchema(schema)]).await?.is_none() {
                continue;
            }
        }
        if session.temporary_schema.is_none() {
            session.temporary_schema = Some(name.into());
        }
        return Ok(());
    }
    Err(too_many_attempts())
}
