//! ALTER TABLE … ADD FOREIGN KEY, VALIDATE CONSTRAINT, ALTER CONSTRAINT.
//!
//! When a key is added, both tables are locked against writers until the constraint is there, so
//! that nobody has written rows that were not checked. Writers that planned before are refused,
//! because the epochs of both tables rise.

use std::sync::Arc;

use catalog::objects::{ForeignKey, Table};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::constraints::foreign_keys::{periods, violation_of_existing};
use executor::inner_queries::rows_of;
use executor::locks::lock_table::lock_table;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use rpc::worker_api::LockMode;
use schema::foreign_keys::same_key;
use schema::names::collation_name;
use syntax::ast::{
    Expr, FromItem, Join, JoinCondition, JoinKind, ObjectName, Query, Select, Source, Test,
};
use syntax::table::constraint::Attributes;

use crate::change::ids::Ids;
use crate::change::proposal::{
    ATTEMPTS_MAX, propose, redefine, too_many_attempts, with_next_epochs,
};
use crate::change::table_locks::locked;
use crate::definition::foreign_key::ForeignDraft;
use crate::definition::table_builder::{NewTable, TableBuilder};
use crate::lookup::context::DdlContext;
use crate::table::alter_table;

fn gone() -> Report {
    Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile")
}

/// ADD FOREIGN KEY.
pub(super) async fn add(
    session: &mut SessionState,
    oid: Oid,
    draft: &ForeignDraft,
    is_validated: bool,
) -> Result<(), Report> {
    let mut locked = None;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let table = context.state.table(oid).ok_or_else(gone)?;
        let mut ids = Ids::take(session, 1).await?;
        let new = NewTable {
            table: Table::clone(&table),
            indexes: Vec::new(),
            maps: Vec::new(),
            sequences: Vec::new(),
        };
        let mut key = TableBuilder::of(&context, &table, &mut ids).foreign_key(&new, draft)?;
        let is_validated = is_validated && !key.not_enforced;
        key.is_validated = is_validated;
        let parent = context.state.table(key.referenced).ok_or_else(gone)?;
        // What has been locked stays locked.
        if locked != Some(parent.storage) {
            locked = Some(parent.storage);
            lock_referenced(session, &context, &parent).await?;
        }
        let mut changes = vec![Change::PutPartitionMap(with_next_epochs(&context.state, &table)?)];
        changes.extend(referenced_changes(&context, &parent, oid)?);
        let mut table = new.table;
        table.foreign_keys.push(key.clone());
        changes.push(Change::AlterTable(table));
        if propose(session, context.state.version(), &changes).await?.is_some() {
            return if is_validated { validate_rows(session, oid, &key).await } else { Ok(()) };
        }
    }
    Err(too_many_attempts())
}

/// Adds the copy of a partitioned table's foreign key to a table that becomes a partition.
pub(super) async fn add_copy(
    session: &mut SessionState,
    table: Oid,
    key: ForeignKey,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let parent = context.state.table(key.referenced).ok_or_else(gone)?;
    lock_referenced(session, &context, &parent).await?;
    redefine(session, table, |table, context| {
        table.foreign_keys.push(key.clone());
        referenced_changes(
            context,
            &context.state.table(key.referenced).ok_or_else(gone)?,
            table.oid,
        )
    })
    .await?;
    validate_rows(session, table, &key).await
}

/// A referenced table and its partitions.
fn members(context: &DdlContext, parent: &Arc<Table>) -> Vec<Arc<Table>> {
    let partitions = if parent.is_declaratively_partitioned() {
        context.state.descendants(parent.oid)
    } else {
        Vec::new()
    };
    std::iter::once(Arc::clone(parent)).chain(partitions).collect()
}

async fn lock_referenced(
    session: &mut SessionState,
    context: &DdlContext,
    parent: &Arc<Table>,
) -> Result<(), Report> {
    for member in members(context, parent) {
        lock_table(session, &context.state, &member, LockMode::ShareRowExclusive).await?;
    }
    Ok(())
}

/// What refuses the writers of a referenced table that have planned without the key.
fn referenced_changes(
    context: &DdlContext,
    parent: &Arc<Table>,
    child: Oid,
) -> Result<Vec<Change>, Report> {
    let mut changes = Vec::new();
    for member in members(context, parent).iter().filter(|member| member.oid != child) {
        changes.extend([
            Change::PutPartitionMap(with_next_epochs(&context.state, member)?),
            Change::AlterTable(Table::clone(member)),
        ]);
    }
    Ok(changes)
}

async fn set_validated(session: &SessionState, table: Oid, key: Oid) -> Result<(), Report> {
    redefine(session, table, |table, _| {
        table
            .foreign_keys
            .iter_mut()
            .filter(|other| other.oid == key)
            .for_each(|key| key.is_validated = true);
        Ok(Vec::new())
    })
    .await
}

/// VALIDATE CONSTRAINT: what is written is checked already, so that the rows that were there are
/// looked at.
pub(super) async fn validate(
    session: &mut SessionState,
    table: Oid,
    name: &str,
) -> Result<(), Report> {
    let found = session.state().table(table).ok_or_else(gone)?;
    let unenforced = found.checks.iter().any(|it| it.name == name && it.not_enforced)
        || found.foreign_keys.iter().any(|it| it.name == name && it.not_enforced);
    if unenforced {
        return Err(Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "cannot validate NOT ENFORCED constraint",
        ));
    }
    let Some(key) = found.foreign_keys.iter().find(|key| key.name == name) else {
        if let Some(check) = found.checks.iter().find(|check| check.name == name) {
            if check.not_valid {
                alter_table::validate_check(session, &found, check).await?;
                redefine(session, table, |table, _| {
                    table
                        .checks
                        .iter_mut()
                        .filter(|other| other.oid == check.oid)
                        .for_each(|check| check.not_valid = false);
                    Ok(Vec::new())
                })
                .await?;
            }
            return Ok(());
        }
        if found.uniques.iter().any(|unique| unique.name == name) {
            let message = format!(
                "constraint \"{name}\" of relation \"{}\" is not a foreign key or check constraint",
                found.name
            );
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        return Err(alter_table::missing_constraint(&found, name));
    };
    if key.is_validated {
        return Ok(());
    }
    validate_rows(session, table, key).await?;
    set_validated(session, table, key.oid).await
}

/// ALTER CONSTRAINT: when it is checked, and whether.
pub(super) async fn alter(
    session: &mut SessionState,
    table: Oid,
    name: &str,
    Attributes { timing, has_timing, is_enforced, .. }: Attributes,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let keys = context.state.table_ref(table).map_or(&[][..], |table| &table.foreign_keys);
    let switched =
        keys.iter().find(|key| key.name == name && is_enforced == Some(key.not_enforced));
    let parent = switched.and_then(|key| context.state.table(key.referenced));
    if let Some(parent) = &parent {
        lock_referenced(session, &context, parent).await?;
    }
    redefine(session, table, |table, context| {
        let others = table
            .checks
            .iter()
            .map(|c| &c.name)
            .chain(table.uniques.iter().map(|u| &u.name))
            .any(|other| other == name);
        if others {
            let message = format!(
                "constraint \"{name}\" of relation \"{}\" is not a foreign key constraint",
                table.name
            );
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let missing = alter_table::missing_constraint(table, name);
        let key = table.foreign_keys.iter_mut().find(|key| key.name == name).ok_or(missing)?;
        if has_timing || is_enforced.is_none() {
            (key.is_deferrable, key.initially_deferred) =
                (timing.is_deferrable, timing.is_deferred);
        }
        let Some(parent) = &parent else { return Ok(Vec::new()) };
        (key.not_enforced, key.is_validated) = (!key.not_enforced, false);
        referenced_changes(context, &context.state.table(parent.oid).ok_or_else(gone)?, table.oid)
    })
    .await?;
    if switched.is_some_and(|key| key.not_enforced) {
        validate(session, table, name).await?;
    }
    Ok(())
}

/// The same for a partitioned table, whose partitions have copies of the key.
pub(super) async fn alter_with_partitions(
    session: &mut SessionState,
    table: &Table,
    name: &str,
    attributes: Attributes,
) -> Result<(), Report> {
    alter(session, table.oid, name, attributes).await?;
    for partition in session.state().descendants(table.oid) {
        let Some(own) = same_key(table, name, &partition) else { continue };
        locked(session, partition.oid).await?;
        alter(session, partition.oid, own, attributes).await?;
    }
    Ok(())
}

/// The violation of a row that is there, if there is one.
pub(super) async fn validate_rows(
    session: &mut SessionState,
    table: Oid,
    key: &ForeignKey,
) -> Result<(), Report> {
    if key.not_enforced {
        return Ok(());
    }
    let state = session.state();
    let child = state.table(table).ok_or_else(gone)?;
    let parent = state.table(key.referenced).ok_or_else(gone)?;
    check_rows(session, key, (&child, source_of(&child, None)), (&parent, source_of(&parent, None)))
        .await
}

/// A table in FROM; one column may have another value there.
pub(super) fn source_of(table: &Table, changed: Option<(&str, &Expr)>) -> Source {
    let name = ObjectName::of_oid(table.oid);
    let rows =
        if table.is_declaratively_partitioned() { Source::table(name) } else { Source::only(name) };
    let Some((column, value)) = changed else { return rows };
    let columns = table.visible_columns().map(|c| {
        if c.name == column { value.clone() } else { Expr::column([&c.name]) }.named(&c.name)
    });
    Source::query(Select::of(columns).reading(rows))
}

/// Looks for a row of the referencing table that violates a foreign key.
pub(super) async fn check_rows(
    session: &mut SessionState,
    key: &ForeignKey,
    (child, child_source): (&Arc<Table>, Source),
    (parent, parent_source): (&Arc<Table>, Source),
) -> Result<(), Report> {
    if key.has_period {
        let session = &mut *AsOwner::of(session, child.oid)?;
        return periods::validate(session, child, key, (child_source, parent_source)).await;
    }
    let state = session.state();
    let own = key.columns.iter().filter_map(|attnum| child.column(*attnum));
    let own: Vec<Expr> = own.map(|column| Expr::column(["fk", &column.name])).collect();
    let referenced = key.referenced_columns.iter().filter_map(|attnum| parent.column(*attnum));
    let referenced =
        referenced.map(|column| (Expr::column(["pk", &column.name]), column.collation));
    let is_missing = Expr::all(referenced.clone().take(1).map(|(column, _)| column.is(Test::Null)));
    let pairs = own.iter().zip(referenced).map(|(own, (other, collation))| {
        own.clone().binary("=", other.collated(collation.map(|it| collation_name(&state, it))))
    });
    let condition = JoinCondition::On(Expr::all(pairs));
    let joins = vec![Join { kind: JoinKind::Left, right: parent_source.named("pk"), condition }];
    let not_null = own.iter().map(|column| column.clone().is_not(Test::Null));
    let has_key = if key.is_full { Expr::any(not_null) } else { Expr::all(not_null) };
    let rows = Select::of(own).reading(FromItem { first: child_source.named("fk"), joins });
    let query = Query::from(rows.filtered(Expr::all([is_missing, has_key]))).limited(1);
    let types: Vec<_> =
        key.columns.iter().filter_map(|attnum| child.column(*attnum)).map(|c| c.ty).collect();
    let rows = rows_of(&mut *AsOwner::of(session, child.oid)?, query, &types).await?;
    match rows.into_iter().next() {
        Some(values) => Err(violation_of_existing(&session.state(), child, key, &values, session)?),
        None => Ok(()),
    }
}
