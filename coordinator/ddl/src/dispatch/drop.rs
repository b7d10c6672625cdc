//! DROP of relations, types, collations and schemas. CREATE SCHEMA is routed through here as well.

use std::collections::BTreeSet;
use std::collections::HashSet;
use std::sync::Arc;

use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use common::user_types::UserType;
use executor::locks::lock_table::lock_where_live;
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::ast::ObjectName;
use syntax::clause::object_kind::ObjectKind;
use syntax::statement::object::{DropObjects, ObjectType};

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts, with_next_epochs};
use crate::change::transaction::{refuse_pending, refuse_pending_drops};
use crate::database::drop_schema;
use crate::dependency::constant_dependents::drop_naming;
use crate::dependency::key_dependents::{cascade_to_foreign_keys, referencing_keys};
use crate::dependency::relation_dependents::{
    add_partitions, defaults_using, drop_dependents, heirs,
};
use crate::index::partition_indexes;
use crate::lookup::built_in_objects;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{cascades_to, describe_relation, skipped_object};
use crate::lookup::relations::key_constraint;
use crate::lookup::type_names::missing_type;
use crate::sequence;
use crate::user_type::type_statements;

pub(super) async fn execute(
    session: &mut SessionState,
    statement: &DropObjects,
) -> Result<StatementResult, Report> {
    let DropObjects { kind, if_exists, names, cascade } = statement;
    if matches!(kind, ObjectType::Relation(ObjectKind::Index)) {
        lock_indexed_tables(session, names).await?;
    }
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (mut changes, mut gone, mut types) = (Vec::new(), Vec::new(), Vec::new());
        for name in names {
            drop_one(
                &context,
                session,
                (*kind, name),
                (*if_exists, *cascade),
                (&mut gone, &mut types),
                &mut changes,
            )?;
        }
        changes.extend(type_statements::drop_types(&context, session, &types, *cascade)?);
        add_partitions(&context, &mut gone);
        let heirs = heirs(&context, &gone);
        if !are_locked(session, &context, &gone).await?
            || !are_locked(session, &context, &heirs).await?
        {
            continue;
        }
        drop_dependents(&context, session, (&gone, &heirs), *cascade, &mut changes)?;
        used_rows(&context, session, &gone, *cascade, &mut changes)?;
        used_sequences(&context, session, (&gone, &heirs), *cascade, &mut changes)?;
        changes.extend(gone.iter().map(|oid| match kind {
            ObjectType::Relation(ObjectKind::View) => Change::DropView(*oid),
            _ => Change::DropTable(*oid),
        }));
        drop_naming(&context, session, *cascade, &mut changes)?;
        // A view or a cast may depend on several of the objects.
        let mut dropped = HashSet::new();
        changes.retain(|it| match it {
            Change::DropView(oid) | Change::DropTable(oid) | Change::DropCast(oid) => {
                dropped.insert(*oid)
            }
            _ => true,
        });
        // A schema or a type takes tables along that are in neither list.
        refuse_pending_drops(session, &context.state, &changes).await?;
        changes.extend(partitioned_tables(&context.state, &gone)?);
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            return Ok(StatementResult::Command(format!("DROP {}", kind.keyword())));
        }
    }
    Err(too_many_attempts())
}

/// Locks the tables of those indexes that a partitioned table's uniqueness may come to rely on, and
/// of those that have counterparts. No claim says which index stands for which
/// ([`schema::counterparts`]), so a statement that waited later would not look again.
async fn lock_indexed_tables(
    session: &mut SessionState,
    names: &[ObjectName],
) -> Result<(), Report> {
    for name in names {
        let context = DdlContext::of(session);
        let Some(index) = context.index(name)? else { continue };
        let table = context.state.table_ref(index.table);
        if !index.unique && !table.is_some_and(|table| table.is_declaratively_partitioned()) {
            continue;
        }
        let mut pending = vec![index.table];
        while let Some(table) = pending.pop() {
            lock_where_live(session, table, LockMode::ShareUpdateExclusive).await?;
            let state = session.state();
            let partitions = state.children(table).filter(|it| it.partition_bound.is_some());
            pending.extend(partitions.map(|partition| partition.oid));
        }
    }
    Ok(())
}

/// Handles one name of a DROP. A table or view is added to `gone`, because it must be locked first.
/// A type is added to `types`, which may share dependents. The removal of any other object is added
/// to `changes`.
fn drop_one(
    context: &DdlContext,
    session: &mut SessionState,
    (object_type, name): (ObjectType, &ObjectName),
    (if_exists, cascade): (bool, bool),
    (gone, types): (&mut Vec<Oid>, &mut Vec<Arc<UserType>>),
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    match object_type {
        ObjectType::Type | ObjectType::Domain => {
            let is_domain = matches!(object_type, ObjectType::Domain);
            let found = found_type(context, name, is_domain, if_exists, session)?;
            types.extend(found.filter(|new| types.iter().all(|known| known.oid != new.oid)));
        }
        ObjectType::Relation(ObjectKind::Sequence) => {
            sequence(context, name, if_exists, cascade, session, changes)?
        }
        ObjectType::Relation(ObjectKind::Table) => {
            gone.extend(found_table(context, name, false, if_exists, session)?)
        }
        ObjectType::Relation(ObjectKind::MaterializedView) => {
            gone.extend(found_table(context, name, true, if_exists, session)?)
        }
        ObjectType::Relation(ObjectKind::View) => {
            gone.extend(found_view(context, name, if_exists, session)?)
        }
        ObjectType::Collation => match context.drop_collation(name, cascade)? {
            Some(change) => changes.push(change),
            None if if_exists => session.notices.push(skipped_object("collation", &name.dotted())),
            None => {
                let message =
                    format!("collation \"{}\" for encoding \"UTF8\" does not exist", name.dotted());
                return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
            }
        },
        ObjectType::Relation(ObjectKind::Index) => {
            drop_index(context, name, (if_exists, cascade), session, changes)?
        }
        _ => drop_schema::drop_schema(context, name, if_exists, cascade, session, changes)?,
    }
    Ok(())
}

/// The tables that lose partitions and stay: a snapshot from before has the partitions' rows in
/// them ([`batch::access::table_tree`]).
fn partitioned_tables(state: &CatalogState, gone: &[Oid]) -> Result<Vec<Change>, Report> {
    let of_partition = |oid: &Oid| {
        state.table(*oid).filter(|table| table.partition_bound.is_some())?.parents.first().copied()
    };
    let whole: BTreeSet<Oid> =
        gone.iter().filter_map(of_partition).filter(|whole| !gone.contains(whole)).collect();
    let tables = whole.into_iter().filter_map(|whole| state.table(whole));
    tables.map(|table| with_next_epochs(state, &table).map(Change::PutPartitionMap)).collect()
}

/// Locks the tables that go; `false` when they have changed before they were locked.
async fn are_locked(
    session: &mut SessionState,
    context: &DdlContext,
    gone: &[Oid],
) -> Result<bool, Report> {
    for table in gone.iter().filter_map(|oid| context.state.table(*oid)) {
        refuse_pending(session, &table, "DROP TABLE").await?;
        if !session.schema_changes.as_ref().is_some_and(|changes| changes.has_made(&table)) {
            lock_where_live(session, table.oid, LockMode::AccessExclusive).await?;
        }
        if session.state().table(table.oid).is_none_or(|now| now != table) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A table does not go while columns of others have its row type, unless they go too.
fn used_rows(
    context: &DdlContext,
    session: &mut SessionState,
    gone: &[Oid],
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    for (relation, ty) in
        gone.iter().filter_map(|oid| Some((oid, context.state.user_types().of_relation(*oid)?)))
    {
        let dropped = changes.iter().filter_map(|change| match change {
            Change::DropView(oid) | Change::DropTable(oid) => Some(oid),
            _ => None,
        });
        let used = context.dependents(ty, &dropped.chain(gone).copied().collect::<Vec<_>>());
        if used.is_empty() {
            continue;
        }
        if !cascade {
            let kind = if context.state.view(*relation).is_some() { "view" } else { "table" };
            let message =
                format!("cannot drop {kind} {} because other objects depend on it", ty.name);
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(used.lines().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        session.notices.push(cascades_to(&used.names()));
        changes.extend(used.dropped(context)?);
    }
    Ok(())
}

/// A table does not go while a default elsewhere asks one of its sequences, unless that goes too.
fn used_sequences(
    context: &DdlContext,
    session: &mut SessionState,
    (gone, heirs): (&[Oid], &[Oid]),
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let all = [gone, heirs].concat();
    let (mut names, mut lines) = (Vec::new(), Vec::new());
    for sequence in all.iter().flat_map(|table| context.state.sequences_of(*table)) {
        for (table, defaults) in defaults_using(context, sequence.oid, &all) {
            let on = describe_relation(context, sequence.oid);
            lines.extend(defaults.iter().map(|name| format!("{name} depends on {on}")));
            names.extend(defaults);
            changes.push(Change::AlterTable(table));
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    if !cascade {
        let what = if let [only] = gone {
            describe_relation(context, *only)
        } else {
            "desired object(s)".to_owned()
        };
        let message = format!(
            "cannot drop {what} because other objects depend on {}",
            if gone.len() == 1 { "it" } else { "them" }
        );
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    session.notices.push(cascades_to(&names));
    Ok(())
}

/// The type that DROP TYPE or DROP DOMAIN names.
fn found_type(
    context: &DdlContext,
    name: &ObjectName,
    is_domain: bool,
    if_exists: bool,
    session: &mut SessionState,
) -> Result<Option<Arc<UserType>>, Report> {
    match context.user_type(name)? {
        Some(ty) if is_domain && ty.domain().is_none() => Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not a domain", name.dotted()),
        )),
        Some(ty) => Ok(Some(ty)),
        None if if_exists => {
            session.notices.push(skipped_object("type", &name.dotted()));
            Ok(None)
        }
        None => {
            let own = built_in_objects::own_type(name).and_then(SqlType::from_oid);
            Err(own.map_or_else(
                || missing_type(name),
                |ty| built_in_objects::required(&format!("type {}", ty.plain_name())),
            ))
        }
    }
}

fn sequence(
    context: &DdlContext,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    match context.sequence(name)? {
        Some(sequence) => sequence::drop_sequence(context, &sequence, cascade, session, changes),
        None => not_found(context, name, ("sequence", "a"), if_exists, session).map(|_| ()),
    }
}

fn found_table(
    context: &DdlContext,
    name: &ObjectName,
    materialized: bool,
    if_exists: bool,
    session: &mut SessionState,
) -> Result<Option<Oid>, Report> {
    let kind = if materialized { "materialized view" } else { "table" };
    match context.table(name)? {
        Some(table) if table.materialized.is_some() == materialized => Ok(Some(table.oid)),
        _ => not_found(context, name, (kind, "a"), if_exists, session),
    }
}

fn found_view(
    context: &DdlContext,
    name: &ObjectName,
    if_exists: bool,
    session: &mut SessionState,
) -> Result<Option<Oid>, Report> {
    match context.view(name)? {
        Some(view) => Ok(Some(view.oid)),
        None => not_found(context, name, ("view", "a"), if_exists, session),
    }
}

/// What exists instead of the object to drop: an object of another kind, or nothing.
fn not_found(
    context: &DdlContext,
    name: &ObjectName,
    (kind, article): (&str, &str),
    if_exists: bool,
    session: &mut SessionState,
) -> Result<Option<Oid>, Report> {
    let (schema, bare) = split_name(name)?;
    let other = if context.table(name)?.is_some_and(|table| table.materialized.is_some()) {
        Some(("MATERIALIZED VIEW", "a materialized view"))
    } else if context.table(name)?.is_some() {
        Some(("TABLE", "a table"))
    } else if context.view(name)?.is_some() {
        Some(("VIEW", "a view"))
    } else if context.sequence(name)?.is_some() {
        Some(("SEQUENCE", "a sequence"))
    } else if context.index(name)?.is_some() {
        Some(("INDEX", "an index"))
    } else {
        None
    };
    if let Some((verb, what)) = other {
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{bare}\" is not {article} {kind}"),
        )
        .with_hint(format!("Use DROP {verb} to remove {what}.")));
    }
    let schema = schema.map(|schema| context.settings.schema_meant(&schema).to_owned());
    if let Some(schema) =
        schema.filter(|s| context.state.schema_named(s).is_none() && !lookup::schema_exists(s))
    {
        if if_exists {
            session.notices.push(skipped_object("schema", &schema));
            return Ok(None);
        }
        return Err(Report::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{schema}\" does not exist"),
        ));
    }
    if if_exists {
        session.notices.push(skipped_object(kind, &bare));
        return Ok(None);
    }
    if built_in_objects::relation(name).is_some() {
        return Err(built_in_objects::refused_relation(name));
    }
    Err(Report::new(SqlState::UNDEFINED_TABLE, format!("{kind} \"{bare}\" does not exist")))
}

fn drop_index(
    context: &DdlContext,
    name: &ObjectName,
    (if_exists, cascade): (bool, bool),
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    match context.index(name)? {
        Some(index) => {
            let owner = context.state.table(index.table);
            let constraint = owner.as_ref().and_then(|t| {
                t.uniques
                    .iter()
                    .find(|u| u.enforced_by == catalog::objects::Enforcement::Index(index.oid))
            });
            if let (Some(table), Some(constraint)) = (&owner, constraint) {
                let message = format!(
                    "cannot drop index {} because constraint {} on table {} requires it",
                    index.name, constraint.name, table.name
                );
                return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!(
                        "You can drop constraint {} on table {} instead.",
                        constraint.name, table.name
                    )));
            }
            if let Some(table) = &owner {
                partition_indexes::refuse_part(context, table, &index)?;
                changes.extend(
                    partition_indexes::parts(context, table, &index)
                        .into_iter()
                        .map(Change::DropIndex),
                );
                let what = format!("index {}", index.name);
                let keys =
                    referencing_keys(context, table, &what, |_, key| key.unique == index.oid);
                changes.extend(cascade_to_foreign_keys(context, session, &what, &keys, cascade)?);
            }
            changes.push(Change::DropIndex(index.oid));
        }
        None => {
            if let Some((table, _)) = key_constraint(context, name)? {
                let index = split_name(name)?.1;
                let message = format!(
                    "cannot drop index {index} because constraint {index} on table {} requires it",
                    table.name
                );
                return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!(
                        "You can drop constraint {index} on table {} instead.",
                        table.name
                    )));
            }
            not_found(context, name, ("index", "an"), if_exists, session).map_err(|error| {
                match error.sqlstate {
                    SqlState::UNDEFINED_TABLE => {
                        error.with(|error| error.sqlstate = SqlState::UNDEFINED_OBJECT)
                    }
                    _ => error,
                }
            })?;
        }
    }
    Ok(())
}
