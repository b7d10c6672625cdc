//! RENAME TO and SET SCHEMA of relations.

use catalog::objects::{Index, Sequence, Table, View};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use syntax::ast::ObjectName;
use syntax::clause::object_kind::ObjectKind;

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts, with_next_epochs};
use crate::change::table_locks::{locked, locked_as};
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::{is_name_taken, refuse_taken_name};
use crate::lookup::relations::{key_constraint, skipped_relation, wrong_kind};

/// What becomes of a relation.
pub(crate) enum Destination {
    Name(String),
    Schema(String),
}

pub(super) async fn execute(
    session: &mut SessionState,
    kind: ObjectKind,
    if_exists: bool,
    name: &ObjectName,
    to: &Destination,
) -> Result<(), Report> {
    if let Some(table) = DdlContext::of(session).table(name)? {
        locked(session, table.oid).await?;
    } else if let Some(index) = DdlContext::of(session).index(name)? {
        // A rebuild in progress would bring the old name back.
        locked_as(session, index.table, LockMode::ShareUpdateExclusive).await?;
    }
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(changes) = relation(&context, kind, name, to)? else {
            if !if_exists {
                return Err(context.missing(name));
            }
            session.notices.push(skipped_relation(name));
            return Ok(());
        };
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// The changes of a relation; `None` when there is none of the name.
fn relation(
    context: &DdlContext,
    kind: ObjectKind,
    name: &ObjectName,
    to: &Destination,
) -> Result<Option<Vec<Change>>, Report> {
    // PostgreSQL lets ALTER INDEX give a new name to anything.
    let renames = kind == ObjectKind::Index && matches!(to, Destination::Name(_));
    let must_be = |kinds: &[ObjectKind]| {
        if renames || kinds.contains(&kind) { Ok(()) } else { Err(wrong_kind(name, kind)) }
    };
    if let Some(sequence) = context.sequence(name)? {
        must_be(&[ObjectKind::Sequence, ObjectKind::Table])?;
        return Ok(Some(sequence_changes(context, &sequence, to)?));
    }
    if let Some(view) = context.view(name)? {
        must_be(&[ObjectKind::View, ObjectKind::Table])?;
        return Ok(Some(view_changes(context, &view, to)?));
    }
    if let Some(index) = context.index(name)? {
        must_be(&[ObjectKind::Index, ObjectKind::Table])?;
        return match (kind, to) {
            (ObjectKind::Index, Destination::Schema(_)) => Err(wrong_kind(name, ObjectKind::Table)),
            _ => Ok(Some(index_changes(context, &index, to)?)),
        };
    }
    if let Some(table) = context.table(name)? {
        must_be(if table.materialized.is_some() {
            &[ObjectKind::Table, ObjectKind::MaterializedView]
        } else {
            &[ObjectKind::Table]
        })?;
        return Ok(Some(table_changes(context, &table, to)?));
    }
    match key_constraint(context, name)? {
        Some((table, oid)) if kind == ObjectKind::Index => {
            Ok(Some(key_changes(context, &table, oid, to)?))
        }
        Some(_) => Err(wrong_kind(name, kind)),
        None => Ok(None),
    }
}

/// A schema that something moves to, in which its name must be free.
fn target_schema(
    context: &DdlContext,
    schema: &str,
    name: &str,
    from: Oid,
) -> Result<Option<Oid>, Report> {
    let missing = || {
        Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
    };
    let found = context.state.schema_named(schema).ok_or_else(missing)?.oid;
    if found == from {
        return Ok(None);
    }
    let is_temporary =
        |oid: Oid| context.state.schema(oid).is_some_and(|schema| schema.owner.is_some());
    if is_temporary(found) || is_temporary(from) {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    refuse_taken_there(context, found, name)?;
    if let Some(ty) = context.state.user_types().named(schema, name) {
        // Types of rows are relations to PostgreSQL.
        let (what, code) = match ty.rows() {
            Some(_) => ("relation", SqlState::DUPLICATE_TABLE),
            None => ("type", SqlState::DUPLICATE_OBJECT),
        };
        return Err(Report::new(
            code,
            format!("{what} \"{name}\" already exists in schema \"{schema}\""),
        ));
    }
    Ok(Some(found))
}

fn refuse_taken_there(context: &DdlContext, schema: Oid, name: &str) -> Result<(), Report> {
    if !is_name_taken(&context.state, schema, name) {
        return Ok(());
    }
    let schema = context.state.schema(schema).map(|schema| schema.name.clone()).unwrap_or_default();
    Err(Report::new(
        SqlState::DUPLICATE_TABLE,
        format!("relation \"{name}\" already exists in schema \"{schema}\""),
    ))
}

fn sequence_changes(
    context: &DdlContext,
    sequence: &Sequence,
    to: &Destination,
) -> Result<Vec<Change>, Report> {
    let mut changed = sequence.clone();
    match to {
        Destination::Name(name) => {
            refuse_taken_name(context, sequence.schema, name)?;
            changed.name.clone_from(name);
        }
        Destination::Schema(schema) => {
            if sequence.owner.is_some() {
                let table = sequence
                    .owner
                    .and_then(|o| context.state.table(o.table))
                    .map(|t| t.name.clone())
                    .unwrap_or_default();
                return Err(Report::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot move an owned sequence into another schema",
                )
                .with_detail(format!(
                    "Sequence \"{}\" is linked to table \"{table}\".",
                    sequence.name
                )));
            }
            match target_schema(context, schema, &sequence.name, sequence.schema)? {
                Some(schema) => changed.schema = schema,
                None => return Ok(Vec::new()),
            }
        }
    }
    Ok(vec![Change::PutSequence(changed)])
}

fn view_changes(
    context: &DdlContext,
    view: &View,
    to: &Destination,
) -> Result<Vec<Change>, Report> {
    let mut changed = view.clone();
    match to {
        Destination::Name(name) => {
            refuse_taken_name(context, view.schema, name)?;
            changed.name.clone_from(name);
        }
        Destination::Schema(schema) => {
            match target_schema(context, schema, &view.name, view.schema)? {
                Some(schema) => changed.schema = schema,
                None => return Ok(Vec::new()),
            }
        }
    }
    Ok(vec![Change::PutView(changed)])
}

/// An index has the name of its constraint.
fn index_changes(
    context: &DdlContext,
    index: &Index,
    to: &Destination,
) -> Result<Vec<Change>, Report> {
    let Destination::Name(name) = to else { return Ok(Vec::new()) };
    refuse_taken_name(context, index.schema, name)?;
    let mut changes = vec![Change::AlterIndex(Index { name: name.clone(), ..index.clone() })];
    if let Some(table) = context.state.table(index.table) {
        let mut table = Table::clone(&table);
        let by = catalog::objects::Enforcement::Index(index.oid);
        if let Some(unique) = table.uniques.iter_mut().find(|u| u.enforced_by == by) {
            unique.name.clone_from(name);
            changes.push(Change::AlterTable(table));
        }
    }
    Ok(changes)
}

fn key_changes(
    context: &DdlContext,
    table: &Table,
    constraint: Oid,
    to: &Destination,
) -> Result<Vec<Change>, Report> {
    let Destination::Name(name) = to else { return Ok(Vec::new()) };
    refuse_taken_name(context, table.schema, name)?;
    let mut table = table.clone();
    if let Some(unique) = table.uniques.iter_mut().find(|u| u.oid == constraint) {
        unique.name.clone_from(name);
    }
    Ok(vec![Change::AlterTable(table)])
}

/// A table takes its indexes and sequences along to another schema. Who has planned to write it by
/// its old name plans again.
fn table_changes(
    context: &DdlContext,
    table: &Table,
    to: &Destination,
) -> Result<Vec<Change>, Report> {
    let mut changed = table.clone();
    let epochs = Change::PutPartitionMap(with_next_epochs(&context.state, table)?);
    let schema = match to {
        Destination::Name(name) => {
            refuse_taken_name(context, table.schema, name)?;
            changed.name.clone_from(name);
            return Ok(vec![Change::AlterTable(changed), epochs]);
        }
        Destination::Schema(schema) => {
            match target_schema(context, schema, &table.name, table.schema)? {
                Some(schema) => schema,
                None => return Ok(Vec::new()),
            }
        }
    };
    let (indexes, sequences) =
        (context.state.indexes_of(table), context.state.sequences_of(table.oid));
    let names =
        table.uniques.iter().map(|unique| &unique.name).chain(indexes.map(|index| &index.name));
    names
        .chain(sequences.map(|sequence| &sequence.name))
        .try_for_each(|name| refuse_taken_there(context, schema, name))?;
    changed.schema = schema;
    let mut changes = vec![Change::AlterTable(changed), epochs];
    changes.extend(
        context
            .state
            .indexes_of(table)
            .map(|i| Change::AlterIndex(Index { schema, ..Index::clone(i) })),
    );
    changes.extend(
        context
            .state
            .sequences_of(table.oid)
            .map(|s| Change::PutSequence(Sequence { schema, ..Sequence::clone(s) })),
    );
    Ok(changes)
}
