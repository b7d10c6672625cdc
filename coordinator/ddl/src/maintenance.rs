//! VACUUM, ANALYZE, CLUSTER, CHECKPOINT and LOAD.
//!
//! Workers remove old row versions by themselves, and rows are always in the order of their key. So
//! VACUUM and CLUSTER check what they name; VACUUM and ANALYZE also make this coordinator take new
//! samples of it, and wait for them. VACUUM FULL compacts the workers' files,
//! which all tables share.

use std::sync::Arc;

use batch::statistics::Urgency;
use catalog::objects::Table;
use catalog::objects::privileges::Members;
use catalog::objects::roles::CHECKPOINT;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::names::split_name;
use schema::privileges::may_maintain;
use schema::settings::auto_explain::is_built_in_library;
use syntax::ast::{Ident, ObjectName};
use syntax::statement::maintenance::{MaintenanceStatement, TableColumns};

use crate::change::transaction::refuse_in_block;
use crate::cluster_settings;
use crate::definition::ignored_options;
use crate::index::reindex;
use crate::lookup::columns::column_index;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{Relation, find_relation, no_table};
use crate::permissions::privileges::must_maintain;

/// Runs a maintenance command.
pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &MaintenanceStatement,
) -> Result<StatementResult, Report> {
    match statement {
        MaintenanceStatement::Vacuum { is_full, analyzes, tables } => {
            refuse_in_block(session, "VACUUM")?;
            let urgency = if *analyzes { Urgency::Analyze } else { Urgency::Vacuum };
            if analyze(session, tables, "vacuum", urgency).await? && *is_full {
                session.coordinator.compact_storage().await?;
            }
        }
        MaintenanceStatement::Analyze(tables) => {
            _ = analyze(session, tables, "analyze", Urgency::Analyze).await?
        }
        MaintenanceStatement::Cluster { table: None, .. } => refuse_in_block(session, "CLUSTER")?,
        MaintenanceStatement::Cluster { table: Some(table), index } => {
            cluster(session, table, index.as_ref())?
        }
        MaintenanceStatement::Reindex { target, concurrently } => {
            reindex::execute(session, target, *concurrently).await?
        }
        MaintenanceStatement::AlterSystem(change) => {
            cluster_settings::alter(session, change).await?
        }
        MaintenanceStatement::Load(library) => load(session, library)?,
        MaintenanceStatement::Checkpoint => {
            if !session.has_privileges_of(CHECKPOINT) {
                let message =
                    "must be superuser or have privileges of pg_checkpoint to do CHECKPOINT";
                return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
            }
            session.coordinator.checkpoint_storage().await?;
        }
    }
    Ok(StatementResult::Command(statement.tag().to_owned()))
}

/// The libraries that can be named are built in, so there is nothing to do.
fn load(session: &SessionState, library: &str) -> Result<(), Report> {
    if !session.is_superuser() {
        let message = format!("access to library \"{library}\" is not allowed");
        return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    if !is_built_in_library(library) {
        return Err(Report::unsupported(format!("loading the library \"{library}\"")));
    }
    Ok(())
}

/// Renews the estimates of tables; answers whether one was not skipped.
async fn analyze(
    session: &mut SessionState,
    tables: &[TableColumns],
    verb: &str,
    urgency: Urgency,
) -> Result<bool, Report> {
    let mut found = Vec::new();
    let is_any_left = check_tables(session, tables, verb, &mut found)?;
    session.coordinator.planner.statistics.refresh(&found, urgency).await;
    Ok(is_any_left)
}

/// Checks the tables of a VACUUM or an ANALYZE, and warns of those that it skips; answers whether
/// one is left. Adds the others to `found`.
fn check_tables(
    session: &mut SessionState,
    tables: &[TableColumns],
    verb: &str,
    found: &mut Vec<Arc<Table>>,
) -> Result<bool, Report> {
    let (context, role) = (DdlContext::of(session), session.role());
    let state = &context.state;
    let owns = |object: Oid| state.has_privileges_of(role, state.owner(object));
    let may = |table: Oid| owns(state.own_database()) || may_maintain(state, role, table);
    if tables.is_empty() {
        found.extend(state.tables().filter(|table| may(table.oid)).cloned());
        return Ok(owns(state.own_database()) || state.tables().any(|table| may(table.oid)));
    }
    let mut is_any_left = false;
    for TableColumns { table: name, columns } in tables {
        let reason = match find_relation(&context, name)? {
            Relation::Table(table) if may(table.oid) => {
                found.extend(state.table(table.oid));
                found.extend(state.descendants(table.oid));
                check_columns(&table, columns).map(|()| None)?
            }
            Relation::Catalog(oid) if may(oid) => None,
            Relation::Table(_) => Some(format!("only table or database owner can {verb} it")),
            Relation::Catalog(_) => Some(format!("only superuser or database owner can {verb} it")),
            Relation::Other => Some(format!("cannot {verb} non-tables or special system tables")),
        };
        match reason {
            Some(reason) => session.notices.push(Report::new(
                SqlState::WARNING,
                format!("skipping \"{}\" --- {reason}", split_name(name)?.1),
            )),
            None => is_any_left = true,
        }
    }
    Ok(is_any_left)
}

fn check_columns(table: &Table, columns: &[Ident]) -> Result<(), Report> {
    let mut seen = Vec::with_capacity(columns.len());
    for name in columns.iter().map(|it| it.name.clone()) {
        let at = column_index(table, &name)?;
        if seen.contains(&at) {
            let message =
                format!("column \"{name}\" of relation \"{}\" appears more than once", table.name);
            return Err(Report::new(SqlState::DUPLICATE_COLUMN, message));
        }
        seen.push(at);
    }
    Ok(())
}

fn cluster(session: &SessionState, name: &ObjectName, index: Option<&Ident>) -> Result<(), Report> {
    let (context, bare) = (DdlContext::of(session), split_name(name)?.1);
    match find_relation(&context, name)? {
        Relation::Table(table) => {
            must_maintain(&context.state, session.role(), table.oid, "table", &bare)?;
            index.map_or(Ok(()), |index| {
                ignored_options::check_cluster_index(&context.state, &table, index)
            })
        }
        Relation::Catalog(oid) => {
            must_maintain(&context.state, session.role(), oid, "table", &bare)
        }
        Relation::Other => Err(no_table(&bare)),
    }
}
