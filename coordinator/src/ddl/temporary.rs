//! The session's own schema, and what ends with the session or with a transaction.
//!
//! Temporary objects are in a schema that belongs to the session ([`catalog::temporary`]); names are looked up there first
//! ([`functions::context::SessionSettings::relation_schemas`]). What ON COMMIT says is done right behind the commit, in a step of its own: nobody else
//! sees these tables.

use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::{Schema, Table};
use catalog::privileges::{ObjectClass, Privileges};
use catalog::state::CatalogState;
use catalog::temporary::{OnCommit, SchemaOwner};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use functions::context::{SessionSettings, TEMPORARY_SCHEMA};
use sqlparser::ast::ObjectName;

use super::{ATTEMPTS_MAX, Ids, Surroundings, propose, split_name, too_many_attempts, truncate};
use crate::coordinator::Coordinator;
use crate::privileges::allowed;
use crate::session::Session;

/// Makes the session's schema when something new goes there; answers whether it does.
pub(super) async fn prepare_place(session: &mut Session, name: &ObjectName, temporary: bool) -> Result<bool, Report> {
    let goes_there = temporary || is_named(session, name)?;
    if goes_there {
        session.settings.authority().refuse_restricted("create temporary table")?;
        make_schema(session).await?;
    }
    Ok(goes_there)
}

/// Whether the name, or the search path, says that something new is temporary.
fn is_named(session: &Session, name: &ObjectName) -> Result<bool, Report> {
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
fn may_be_temporary(session: &Session, state: &CatalogState) -> Result<(), Report> {
    let database = state.own_database();
    if !allowed(state, session.role(), ObjectClass::Database, database, Privileges::TEMPORARY).is_empty() {
        return Ok(());
    }
    let message = format!("permission denied to create temporary tables in database \"{}\"", session.settings.database());
    Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

async fn make_schema(session: &mut Session) -> Result<(), Report> {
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

/// Whether a relation is one of the session's temporary ones.
pub(crate) fn is_own(session: &Session, relation: Oid) -> bool {
    let Some(name) = &session.temporary_schema else { return false };
    let state = session.state();
    let schema = state.table(relation).map(|t| t.schema).or_else(|| state.view(relation).map(|v| v.schema));
    schema.is_some() && schema == state.schema_named(name).map(|s| s.oid)
}

/// The session's temporary tables that do something at the end of a transaction.
fn tables_of_commit(session: &Session) -> Vec<Arc<Table>> {
    let Some(name) = &session.temporary_schema else { return Vec::new() };
    let state = session.state();
    let Some(schema) = state.schema_named(name) else { return Vec::new() };
    state.tables_in(schema.oid).filter(|table| table.on_commit.is_some()).cloned().collect()
}

/// Notes that the transaction has something to do behind its commit, when one of the tables that a statement writes says so; `None`: any.
pub(crate) fn note_work(session: &mut Session, written: Option<&[Oid]>) {
    session.temporary_work |= match written {
        Some(written) => {
            let state = session.state();
            written.iter().any(|oid| state.table(*oid).is_some_and(|table| table.on_commit.is_some()) && is_own(session, *oid))
        }
        None => !tables_of_commit(session).is_empty(),
    };
}

/// Does what ON COMMIT says, when a transaction has ended.
pub(crate) async fn after_commit(session: &mut Session) -> Result<(), Report> {
    if !std::mem::take(&mut session.temporary_work) {
        return Ok(());
    }
    for _ in 0..ATTEMPTS_MAX {
        let tables = tables_of_commit(session);
        let around = Surroundings::of(session);
        let mut ids = Ids::take(session, tables.iter().map(|table| 2 + truncate::storages(&around.state, table)).sum()).await?;
        let mut changes = Vec::new();
        for table in &tables {
            match table.on_commit {
                Some(OnCommit::DeleteRows) => truncate::renewed(&around.state, table, &mut ids, &mut changes)?,
                Some(OnCommit::Drop) => {
                    let mut heirs = super::inherits::heirs(&around, &[table.oid]);
                    heirs.retain(|heir| !tables.iter().any(|other| other.oid == *heir && other.on_commit == Some(OnCommit::Drop)));
                    super::view::drop_dependents(&around, session, (&[table.oid], &heirs), true, &mut changes)?;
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
pub(crate) async fn discard(session: &mut Session) -> Result<(), Report> {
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

/// Drops the temporary objects of this coordinator's sessions that have ended.
pub(crate) async fn drop_abandoned(coordinator: &Coordinator) {
    for _ in 0..ATTEMPTS_MAX {
        let state = coordinator.state();
        let name = &coordinator.options.name;
        let changes = state.abandoned(|owner| owner.node != *name || coordinator.is_connected(owner.session));
        if changes.is_empty() {
            return;
        }
        match coordinator.propose(state.version(), &changes).await {
            Ok(_) => return,
            Err(error) if error.retryable => {}
            Err(error) => {
                tracing::warn!(%error, "temporary objects of sessions that have ended could not be dropped yet");
                return;
            }
        }
        let next = common::ids::CatalogVersion(state.version().0 + 1);
        if coordinator.cache.wait_for(next, crate::coordinator::CATALOG_WAIT).await.is_err() {
            return;
        }
    }
}
