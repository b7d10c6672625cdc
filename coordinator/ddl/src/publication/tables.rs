//! The tables and schemas of a publication.

use std::sync::Arc;

use catalog::objects::streams::{Publication, Published};
use catalog::objects::{Generated, Table};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::version::PostgresVersion;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::names::split_name;
use syntax::ast::{Expr, ObjectName};
use syntax::statement::publication::Object;

use crate::change::ids::Ids;
use crate::change::proposal::propose_now;
use crate::change::table_locks::locked_as;
use crate::expression::built_in::over_row;
use crate::lookup::context::DdlContext;
use crate::permissions::privileges::must_own;

fn invalid(message: String, detail: &str) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail(detail)
}

fn schema_of(context: &DdlContext, name: Option<&String>) -> Result<(Oid, String), Report> {
    let path = &context.settings.search_path;
    let name = name.or_else(|| path.iter().find(|it| context.state.schema_named(it).is_some()));
    let missing = |message| Report::new(SqlState::INVALID_SCHEMA_NAME, message);
    let name =
        name.ok_or_else(|| missing("no schema has been selected for CURRENT_SCHEMA".into()))?;
    if name.starts_with("pg_") {
        let message = format!("cannot add schema \"{name}\" to publication");
        return Err(invalid(message, "This operation is not supported for system schemas."));
    }
    let schema = context.state.schema_named(name);
    let schema = schema.ok_or_else(|| missing(format!("schema \"{name}\" does not exist")))?;
    Ok((schema.oid, name.clone()))
}

/// A table, and without ONLY those that inherit from it. Partitions belong to their table anyway.
fn tables_of(
    context: &DdlContext,
    name: &ObjectName,
    is_only: bool,
) -> Result<Vec<Arc<Table>>, Report> {
    let refused = |kind: &str| {
        let message = format!("cannot add relation \"{}\" to publication", split_name(name)?.1);
        Err(invalid(message, &format!("This operation is not supported for {kind}.")))
    };
    let table = match context.table(name)? {
        Some(table) if context.state.is_publishable(&table) => table,
        Some(table) if table.materialized.is_some() => return refused("materialized views"),
        Some(table) if table.hints.is_unlogged => return refused("unlogged tables"),
        Some(_) => return refused("temporary tables"),
        None if context.view(name)?.is_some() => return refused("views"),
        None if context.sequence(name)?.is_some() => return refused("sequences"),
        None => return Err(context.missing(name)),
    };
    let has_heirs = !is_only && !table.is_declaratively_partitioned();
    let heirs = if has_heirs { context.state.descendants(table.oid) } else { Vec::new() };
    Ok(std::iter::once(table).chain(heirs).collect())
}

/// Locks a table, and changes its entries.
async fn change(
    session: &mut SessionState,
    table: Oid,
    edit: impl FnOnce(&mut Table, &DdlContext) -> Result<(), Report>,
) -> Result<(), Report> {
    let mut table =
        Table::clone(&*locked_as(session, table, LockMode::ShareUpdateExclusive).await?);
    edit(&mut table, &DdlContext::of(session))?;
    propose_now(session, &[Change::AlterTable(table)]).await
}

pub(super) async fn add(
    session: &mut SessionState,
    publication: &mut Publication,
    objects: &[Object],
) -> Result<(), Report> {
    let (earlier, mut added) = (publication.schemas.clone(), Vec::new());
    let whole = publication.name.clone();
    let duplicate = |kind: &str, name: &str| {
        let message = format!("{kind} \"{name}\" is already member of publication \"{whole}\"");
        Report::new(SqlState::DUPLICATE_OBJECT, message)
    };
    for object in objects {
        let context = DdlContext::of(session);
        let (name, is_only, columns, filter) = match object {
            Object::Table { name, is_only, columns, filter } => (name, *is_only, columns, filter),
            Object::Schema(name) => {
                let (schema, name) = schema_of(&context, name.as_ref())?;
                if earlier.iter().any(|(known, _)| *known == schema) {
                    return Err(duplicate("schema", &name));
                }
                publication.schemas.retain(|(known, _)| *known != schema);
                publication.schemas.push((schema, Ids::take(session, 1).await?.oid()?));
                continue;
            }
        };
        for table in tables_of(&context, name, is_only)? {
            must_own(&context.state, session.role(), table.oid, "table", &table.name)?;
            let (oid, is_plain) =
                (Ids::take(session, 1).await?.oid()?, columns.is_none() && filter.is_none());
            if is_plain && added.contains(&table.oid) {
                continue;
            }
            added.extend(is_plain.then_some(table.oid));
            let edit = |table: &mut Table, context: &DdlContext| {
                if table.published.iter().any(|entry| entry.publication == publication.oid) {
                    return Err(duplicate("relation", &table.name));
                }
                let columns = columns.as_ref().map(|it| attnums(context, table, it)).transpose()?;
                let filter =
                    filter.as_ref().map(|it| row_filter(context, table, it)).transpose()?;
                table.published.push(Published {
                    oid,
                    publication: publication.oid,
                    columns,
                    filter,
                });
                Ok(())
            };
            change(session, table.oid, edit).await?;
        }
    }
    Ok(())
}

fn attnums(context: &DdlContext, table: &Table, names: &[String]) -> Result<Vec<i16>, Report> {
    let mut found = Vec::new();
    for name in names {
        let column = table.column_named(name).ok_or_else(|| {
            let message =
                format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
            Report::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        if column.generated == Some(Generated::Stored) {
            let refused = |kind: &str| {
                let message =
                    format!("cannot use {kind} column \"{name}\" in publication column list");
                Err(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message))
            };
            if context.settings.version != PostgresVersion::V18 {
                return refused("generated");
            }
            if column.is_virtual {
                return refused("virtual generated");
            }
            super::require_generated_columns(&context.state)?;
        }
        if found.contains(&column.attnum) {
            let message = format!("duplicate column \"{name}\" in publication column list");
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        found.push(column.attnum);
    }
    found.sort_unstable();
    Ok(found)
}

fn row_filter(context: &DdlContext, table: &Table, filter: &Expr) -> Result<Stored, Report> {
    let clause = "publication WHERE expressions";
    let bound = over_row(context, table, (filter, Scalar::Bool.into()), clause)?;
    let has_own_type = bound.columns.iter().any(|column| column.ty.oid() >= FIRST_USER_OID);
    if bound.is_immutable && !bound.calls_routines && !has_own_type {
        return Ok(bound.stored);
    }
    let detail = match has_own_type {
        true => "User-defined types are not allowed.",
        false => "User-defined or built-in mutable functions are not allowed.",
    };
    Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid publication WHERE expression")
        .with_detail(detail))
}

pub(super) async fn remove(
    session: &mut SessionState,
    publication: &mut Publication,
    objects: &[Object],
) -> Result<(), Report> {
    let missing = |message| Report::new(SqlState::UNDEFINED_OBJECT, message);
    for object in objects {
        let context = DdlContext::of(session);
        match object {
            Object::Schema(name) => {
                let (schema, name) = schema_of(&context, name.as_ref())?;
                let at = publication.schemas.iter().position(|(known, _)| *known == schema);
                let message =
                    format!("tables from schema \"{name}\" are not part of the publication");
                publication.schemas.remove(at.ok_or_else(|| missing(message))?);
            }
            Object::Table { name, is_only, columns: None, filter: None } => {
                for table in tables_of(&context, name, *is_only)? {
                    if table.published.iter().all(|entry| entry.publication != publication.oid) {
                        let name = &table.name;
                        return Err(missing(format!(
                            "relation \"{name}\" is not part of the publication"
                        )));
                    }
                    remove_entry(session, table.oid, publication.oid).await?;
                }
            }
            Object::Table { .. } => {
                let message = "cannot use a column list or a WHERE clause when removing a table \
                               from a publication";
                return Err(Report::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    Ok(())
}

async fn remove_entry(
    session: &mut SessionState,
    table: Oid,
    publication: Oid,
) -> Result<(), Report> {
    change(session, table, |table, _| {
        table.published.retain(|entry| entry.publication != publication);
        Ok(())
    })
    .await
}

pub(super) async fn remove_all(session: &mut SessionState, publication: Oid) -> Result<(), Report> {
    let named: Vec<Oid> = session.state().published_tables(publication).map(|it| it.oid).collect();
    for table in named {
        remove_entry(session, table, publication).await?;
    }
    Ok(())
}

/// Refuses column lists and row filters that would not be followed.
pub(super) fn check_entries(state: &CatalogState, publication: &Publication) -> Result<(), Report> {
    for table in state.published_tables(publication.oid) {
        let Some(entry) = table.published.iter().find(|it| it.publication == publication.oid)
        else {
            continue;
        };
        let what = if entry.filter.is_some() { "publication WHERE clause" } else { "column list" };
        let refused = |detail| {
            Err(invalid(format!("cannot use {what} for relation \"{}\"", table.name), detail))
        };
        let has_either = entry.filter.is_some() || entry.columns.is_some();
        if has_either && table.is_declaratively_partitioned() && !publication.is_via_root {
            return refused(if entry.filter.is_some() {
                "WHERE clause cannot be used for a partitioned table when publish_via_partition_root is false."
            } else {
                "Column lists cannot be specified for partitioned tables when publish_via_partition_root is false."
            });
        }
        if entry.columns.is_some() && !publication.schemas.is_empty() {
            return refused(
                "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA \
                 elements.",
            );
        }
    }
    Ok(())
}
