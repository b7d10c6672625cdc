//! RENAME TO and SET SCHEMA of relations.

use catalog::objects::{Index, Sequence, Table, View};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use sqlparser::ast::ObjectName;
use syntax::statement::object::ObjectKind;

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts, with_next_epochs};
use crate::change::table_locks::locked;
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::{is_name_taken, refuse_taken_name};
use crate::lookup::relations::{key_constraint, skipped_relation, wrong_kind};

/// What becomes of a relation.
pub(crate) enum To {
    Name(String),
    Schema(String),
}

pub(super) async fn execute(
    session: &mut SessionState,
    kind: ObjectKind,
    if_exists: bool,
    name: &ObjectName,
    to: &To,
) -> Result<(), Report> {
    if let Some(table) = DdlContext::of(session).table(name)? {
        locked(session, table.oid).await?;
    }
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let Some(changes) = relation(&around, kind, name, to)? else {
            if !if_exists {
                return Err(around.missing(name));
            }
            session.notices.push(skipped_relation(name));
            return Ok(());
        };
        if changes.is_empty() || propose(session, around.state.version(), &changes).await?.is_some()
        {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// The changes of a relation; `None` when there is none of the name.
fn relation(
    around: &DdlContext,
    kind: ObjectKind,
    name: &ObjectName,
    to: &To,
) -> Result<Option<Vec<Change>>, Report> {
    // PostgreSQL lets ALTER INDEX give a new name to anything.
    let renames = kind == ObjectKind::Index && matches!(to, To::Name(_));
    let must_be = |kinds: &[ObjectKind]| {
        if renames || kinds.contains(&kind) { Ok(()) } else { Err(wrong_kind(name, kind)) }
    };
    if let Some(sequence) = around.sequence(name)? {
        must_be(&[ObjectKind::Sequence, ObjectKind::Table])?;
        return Ok(Some(sequence_changes(around, &sequence, to)?));
    }
    if let Some(view) = around.view(name)? {
        must_be(&[ObjectKind::View, ObjectKind::Table])?;
        return Ok(Some(view_changes(around, &view, to)?));
    }
    if let Some(index) = around.index(name)? {
        must_be(&[ObjectKind::Index, ObjectKind::Table])?;
        return match (kind, to) {
            (ObjectKind::Index, To::Schema(_)) => Err(wrong_kind(name, ObjectKind::Table)),
            _ => Ok(Some(index_changes(around, &index, to)?)),
        };
    }
    if let Some(table) = around.table(name)? {
        must_be(if table.materialized.is_some() {
            &[ObjectKind::Table, ObjectKind::MaterializedView]
        } else {
            &[ObjectKind::Table]
        })?;
        return Ok(Some(table_changes(around, &table, to)?));
    }
    match key_constraint(around, name)? {
        Some((table, oid)) if kind == ObjectKind::Index => {
            Ok(Some(key_changes(around, &table, oid, to)?))
        }
        Some(_) => Err(wrong_kind(name, kind)),
        None => Ok(None),
    }
}

/// A schema that something moves to, in which its name must be free.
fn target_schema(
    around: &DdlContext,
    schema: &str,
    name: &str,
    from: Oid,
) -> Result<Option<Oid>, Report> {
    let missing = || {
        Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
    };
    let found = around.state.schema_named(schema).ok_or_else(missing)?.oid;
    if found == from {
        return Ok(None);
    }
    let is_temporary =
        |oid: Oid| around.state.schema(oid).is_some_and(|schema| schema.owner.is_some());
    if is_temporary(found) || is_temporary(from) {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    refuse_taken_there(around, found, name)?;
    if let Some(ty) = around.state.user_types().named(schema, name) {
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

fn refuse_taken_there(around: &DdlContext, schema: Oid, name: &str) -> Result<(), Report> {
    if !is_name_taken(&around.state, schema, name) {
        return Ok(());
    }
    let schema = around.state.schema(schema).map(|schema| schema.name.clone()).unwrap_or_default();
    Err(Report::new(
        SqlState::DUPLICATE_TABLE,
        format!("relation \"{name}\" already exists in schema \"{schema}\""),
    ))
}

fn sequence_changes(
    around: &DdlContext,
    sequence: &Sequence,
    to: &To,
) -> Result<Vec<Change>, Report> {
    let mut changed = sequence.clone();
    match to {
        To::Name(name) => {
            refuse_taken_name(around, sequence.schema, name)?;
            changed.name.clone_from(name);
        }
        To::Schema(schema) => {
            if sequence.owner.is_some() {
                let table = sequence
                    .owner
                    .and_then(|o| around.state.table(o.table))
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
            match target_schema(around, schema, &sequence.name, sequence.schema)? {
                Some(schema) => changed.schema = schema,
                None => return Ok(Vec::new()),
            }
        }
    }
    Ok(vec![Change::PutSequence(changed)])
}

fn view_changes(around: &DdlContext, view: &View, to: &To) -> Result<Vec<Change>, Report> {
    let mut changed = view.clone();
    match to {
        To::Name(name) => {
            refuse_taken_name(around, view.schema, name)?;
            changed.name.clone_from(name);
        }
        To::Schema(schema) => match target_schema(around, schema, &view.name, view.schema)? {
            Some(schema) => changed.schema = schema,
            None => return Ok(Vec::new()),
        },
    }
    Ok(vec![Change::PutView(changed)])
}

/// An index has the name of its constraint.
fn index_changes(around: &DdlContext, index: &Index, to: &To) -> Result<Vec<Change>, Report> {
    let To::Name(name) = to else { return Ok(Vec::new()) };
    refuse_taken_name(around, index.schema, name)?;
    let mut changes = vec![Change::AlterIndex(Index { name: name.clone(), ..index.clone() })];
    if let Some(table) = around.state.table(index.table) {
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
    around: &DdlContext,
    table: &Table,
    constraint: Oid,
    to: &To,
) -> Result<Vec<Change>, Report> {
    let To::Name(name) = to else { return Ok(Vec::new()) };
    refuse_taken_name(around, table.schema, name)?;
    let mut table = table.clone();
    if let Some(unique) = table.uniques.iter_mut().find(|u| u.oid == constraint) {
        unique.name.clone_from(name);
    }
    Ok(vec![Change::AlterTable(table)])
}

/// A table takes its indexes and sequences along to another schema. Who has planned to write it by
/// its old name plans again.
fn table_changes(around: &DdlContext, table: &Table, to: &To) -> Result<Vec<Change>, Report> {
    let mut changed = table.clone();
    let epochs = Change::PutPartitionMap(with_next_epochs(&around.state, table)?);
    let schema = match to {
        To::Name(name) => {
            refuse_taken_name(around, table.schema, name)?;
            changed.name.clone_from(name);
            return Ok(vec![Change::AlterTable(changed), epochs]);
        }
        To::Schema(schema) => match target_schema(around, schema, &table.name, table.schema)? {
            Some(schema) => schema,
            None => return Ok(Vec::new()),
        },
    };
    let (indexes, sequences) =
        (around.state.indexes_of(table), around.state.sequences_of(table.oid));
    let names =
        table.uniques.iter().map(|unique| &unique.name).chain(indexes.map(|index| &index.name));
    names
        .chain(sequences.map(|sequence| &sequence.name))
        .try_for_each(|name| refuse_taken_there(around, schema, name))?;
    changed.schema = schema;
    let mut changes = vec![Change::AlterTable(changed), epochs];
    changes.extend(
        around
            .state
            .indexes_of(table)
            .map(|i| Change::AlterIndex(Index { schema, ..Index::clone(i) })),
    );
    changes.extend(
        around
            .state
            .sequences_of(table.oid)
            .map(|s| Change::PutSequence(Sequence { schema, ..Sequence::clone(s) })),
    );
    Ok(changes)
}
