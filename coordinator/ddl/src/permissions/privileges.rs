//! Checks of ownership, and of the CREATE and TRUNCATE privileges.

use catalog::objects::Table;
use catalog::objects::privileges::{Members, ObjectClass, Privileges};
use catalog::state::CatalogState;
use common::error::{ErrorKind, Report};
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::lookup;
use schema::privileges::{allowed, denied};
use schema::settings::Settings;

use crate::lookup::context::DdlContext;

/// 42501 unless a role has the privileges of an object's owner.
pub(crate) fn must_own(
    state: &CatalogState,
    role: Oid,
    object: Oid,
    kind: &str,
    name: &str,
) -> Result<(), Report> {
    if state.has_privileges_of(role, state.owner(object)) {
        return Ok(());
    }
    Err(not_owned(kind, name))
}

/// 42501 unless a role may make objects in a schema.
pub(crate) fn may_create_in(state: &CatalogState, role: Oid, schema: Oid) -> Result<(), Report> {
    if !allowed(state, role, ObjectClass::Schema, schema, Privileges::CREATE).is_empty() {
        return Ok(());
    }
    let name = state.schema(schema).map(|schema| schema.name.clone()).unwrap_or_default();
    Err(denied("schema", &name).with_kind(ErrorKind::SchemaDenied))
}

/// 42501 unless a role may make schemas in the database.
pub(crate) fn may_create_schemas(
    state: &CatalogState,
    role: Oid,
    settings: &Settings,
) -> Result<(), Report> {
    let database = lookup::database_named(state, settings.database()).unwrap_or_default();
    if !allowed(state, role, ObjectClass::Database, database, Privileges::CREATE).is_empty() {
        return Ok(());
    }
    Err(denied("database", settings.database()))
}

/// 42501 for a table that TRUNCATE takes along and the current role may not truncate.
pub(crate) fn may_truncate(context: &DdlContext, table: &Table) -> Result<(), Report> {
    if !allowed(
        &context.state,
        context.settings.role,
        ObjectClass::Table,
        table.oid,
        Privileges::TRUNCATE,
    )
    .is_empty()
    {
        return Ok(());
    }
    Err(denied("table", &table.name))
}

pub(super) fn not_owned(kind: &str, name: &str) -> Report {
    Report::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of {kind} {name}"))
}

/// 42501 unless a role may maintain a table.
pub(crate) fn must_maintain(
    state: &CatalogState,
    role: Oid,
    table: Oid,
    kind: &str,
    name: &str,
) -> Result<(), Report> {
    if schema::privileges::may_maintain(state, role, table) {
        Ok(())
    } else {
        Err(not_owned(kind, name))
    }
}
