//! The session's own schema, and what ends with the session or with a transaction.
//!
//! Temporary objects are in a schema that belongs to the session ([`catalog::temporary`]); names are looked up there first
//! ([`functions::context::SessionSettings::relation_schemas`]). What ON COMMIT says is done right behind the commit, in a step of its own: nobody else
//! sees these tables.

use catalog::changes::Change;
use catalog::objects::Schema;
use catalog::privileges::{ObjectClass, Privileges};
use catalog::state::CatalogState;
use catalog::temporary::{OnCommit, SchemaOwner};
use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use executor::session::temporary_tables::tables_of_commit;
use functions::context::{SessionSettings, TEMPORARY_SCHEMA};
use schema::names::split_name;
use schema::privileges::allowed;
use sqlparser::ast::ObjectName;

use crate::{ATTEMPTS_MAX, DdlContext, Ids, propose, too_many_attempts, truncate};

/// Makes the session's schema when something new goes there; answers whether it does.
pub(super) async fn prepare_place(session: &mut SessionState, name: &ObjectName, temporary: bool) -> Result<bool, Report> {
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
            Ok(path.find(|s| *s == TEMPORARY_SCHEMA || state.schema_named(s).is_some()).is_some_and(|s| s == TEMPORARY_SCHEMA))
        }
    }
}

/// 42501 unless the current role may make temporary objects in the database.
fn may_be_temporary(session: &SessionState, state: &CatalogState) -> Result<(), Report> {
    let database = state.own_database();
    if !allowed(state, session.role(), ObjectClass::Database, database, Privileges::TEMPORARY).is_empty() {
        return Ok(());
    }
    let message = format!("permission denied to create temporary tables in database \"{}\"", session.settings.database());
    Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

async fn make_schema(session: &mut SessionState) -> Result<(), Report> {
    let name = format!("pg_temp_{}", session.connected.pid);
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        if state.schema_named(&name).is_none() {
            may_be_temporary(session, &state)?;
            let oid = Ids::take(session, 1).await?.oid()?;
            let owner = SchemaOwner { node: session.coordinator.options.name.clone(), session: session.connected.pid };
            let schema = Schema { oid, name: name.clone(), owner: Some(owner), database: state.own_database() };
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

/// 42P16 for a temporary object elsewhere than in the session's own schema, or for anything in another session's.
pub(super) fn check_place(schema: &Schema, temporary: bool, settings: &SessionSettings) -> Result<(), Report> {
    let refused = |message: &str| Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message));
    match &schema.owner {
        None if temporary => refused("cannot create temporary relation in non-temporary schema"),
        Some(_) if settings.temporary_schema.as_deref() != Some(&schema.name) => {
            refused("cannot create relations in temporary schemas of other sessions")
        }
        _ => Ok(()),
    }
}

/// Does what ON COMMIT says, when a transaction has ended.
pub async fn after_commit(session: &mut SessionState) -> Result<(), Report> {
    if !std::mem::take(&mut session.temporary_work) {
        return Ok(());
    }
    for _ in 0..ATTEMPTS_MAX {
        let tables = tables_of_commit(session);
        let around = DdlContext::of(session);
        let mut ids = Ids::take(session, tables.iter().map(|table| 2 + truncate::storages(&around.state, table)).sum()).await?;
        let mut changes = Vec::new();
        for table in &tables {
            match table.on_commit {
                Some(OnCommit::DeleteRows) => truncate::renewed(&around.state, table, &mut ids, &mut changes)?,
                Some(OnCommit::Drop) => {
                    let mut heirs = crate::inherits::heirs(&around, &[table.oid]);
                    heirs.retain(|heir| !tables.iter().any(|other| other.oid == *heir && other.on_commit == Some(OnCommit::Drop)));
                    crate::view::drop_dependents(&around, session, (&[table.oid], &heirs), true, &mut changes)?;
                    changes.push(Change::DropTable(table.oid));
                }
                None => {}
            }
        }
        if changes.is_empty() || propose(session, around.state.version(), &changes).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// DISCARD TEMP.
pub async fn discard(session: &mut SessionState) -> Result<(), Report> {
    let Some(name) = session.temporary_schema.clone() else { return Ok(()) };
    session.begin_schema_changes().await?;
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let Some(schema) = state.schema_named(&name) else { return Ok(()) };
        let changes = state.emptied(schema.oid);
        if changes.is_empty() || propose(session, state.version(), &changes).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}
