//! Locks on the names that open transactions create or remove. Another transaction that wants such
//! a name waits for the outcome.
//!
//! A name is locked like a table, under a number that no table has, on the worker that keeps the
//! advisory locks. Two names may map to the same number, which only causes a needless wait. If the
//! name already exists, the statement fails at once, as in PostgreSQL.

use common::error::Report;
use common::ids::RelationId;
use executor::locks::lock_table::lock_at;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::names::split_name;
use sqlparser::ast::{ObjectName, Statement};
use syntax::statement::alter_table::TableAction;
use syntax::statement::object::ObjectStatement;
use txn::advisory_locks::keeper_id;

use crate::lookup::context::DdlContext;

/// Above the numbers of all relations.
const NAMES: u32 = 1 << 31;

/// Claims what a statement makes or drops.
pub(crate) async fn of_statement(
    session: &mut SessionState,
    tree: &Statement,
) -> Result<(), Report> {
    match tree {
        Statement::CreateTable(create) if !create.temporary => {
            new_object(session, &create.name).await
        }
        Statement::CreateView(create) if !create.temporary => {
            new_object(session, &create.name).await
        }
        Statement::CreateType { name, .. } => new_object(session, name).await,
        Statement::Drop { names, .. } => old_objects(session, names).await,
        _ => Ok(()),
    }
}

/// The same for a statement that the parser does not know.
pub(crate) async fn of_object(
    session: &mut SessionState,
    statement: &ObjectStatement,
) -> Result<(), Report> {
    match statement {
        ObjectStatement::CreateSequence { temporary: false, name, .. } => {
            new_object(session, name).await
        }
        ObjectStatement::AlterTable(alter) => match alter.actions.as_slice() {
            [TableAction::Rename(to)] => {
                old_objects(session, std::slice::from_ref(&alter.name)).await?;
                new_object(session, &ObjectName::from(vec![to.clone()])).await
            }
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

async fn new_object(session: &mut SessionState, name: &ObjectName) -> Result<(), Report> {
    let context = DdlContext::of(session);
    // The code that creates the object reports an invalid name.
    let Ok((schema, name)) = context.new_name(name, false) else { return Ok(()) };
    if context.state.relation_named(&schema.name, &name).is_some() || schema.owner.is_some() {
        return Ok(());
    }
    claim(session, &schema.name, &name).await
}

async fn old_objects(session: &mut SessionState, names: &[ObjectName]) -> Result<(), Report> {
    for name in names {
        let Ok((_, bare)) = split_name(name) else { continue };
        let found = DdlContext::of(session).named(name, |state, schema, name| {
            state.relation_named(schema, name).map(|_| schema.to_owned())
        });
        if let Ok(Some(schema)) = found {
            claim(session, &schema, &bare).await?;
        }
    }
    Ok(())
}

/// Waits until no other open transaction has to do with the name, and keeps others from it until
/// the end of this one.
pub(crate) async fn claim(
    session: &mut SessionState,
    schema: &str,
    name: &str,
) -> Result<(), Report> {
    // FNV-1a: every coordinator must come to the same number.
    let database = session.connected.database_oid().0.to_be_bytes();
    let bytes = database.into_iter().chain(schema.bytes()).chain([0]).chain(name.bytes());
    let hash = bytes
        .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    let worker = keeper_id(&session.coordinator)?;
    lock_at(session, worker, RelationId(hash | NAMES), LockMode::AccessExclusive).await
}
