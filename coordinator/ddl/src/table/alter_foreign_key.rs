//! ALTER TABLE … ADD FOREIGN KEY, VALIDATE CONSTRAINT, ALTER CONSTRAINT.
//!
//! When a key is added, both tables are locked against writers until the constraint is there, so
//! that nobody has written rows that were not checked. Writers that planned before are refused,
//! because the epochs of both tables rise.

use std::sync::Arc;

use binder::expr::type_name::name_of;
use catalog::objects::{ForeignKey, Table};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, column_reference};
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::constraints::foreign_keys::{periods, violation_of_existing};
use executor::inner_queries::{is_present, rows_of};
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use schema::counterparts::Counterparts;
use schema::foreign_keys::{attnums_in_partition, is_cast};
use schema::names::collation_name;
use syntax::ast::{
    Expr, FromItem, Join, JoinCondition, JoinKind, ObjectName, Query, Select, Source, Test,
};
use syntax::table::constraint::Attributes;

use crate::change::ids::Ids;
use crate::change::proposal::{redefine, with_next_epochs};
use crate::change::table_locks::{lock_against_writers, members};
use crate::definition::foreign_key::ForeignDraft;
use crate::definition::table_builder::{NewTable, TableBuilder};
use crate::lookup::context::DdlContext;
use crate::table::alter_constraints::{other_constraint, with_counterparts};
use crate::table::alteration::{Alteration, current};
use crate::table::only::Propagated;

/// Adds a foreign key to the named table, without its partitions.
pub(super) async fn add(
    alteration: &mut Alteration,
    session: &mut SessionState,
    draft: &ForeignDraft,
    is_validated: bool,
) -> Result<(), Report> {
    let table = alteration.table(session)?;
    let mut ids = Ids::take(session, 2).await?;
    let (indexes, maps, sequences) = Default::default();
    let new = NewTable { table: Table::clone(&table), indexes, maps, sequences };
    let mut resolved =
        |context: DdlContext| TableBuilder::of(&context, &table, &mut ids).foreign_key(&new, draft);
    let parent = current(session, resolved(DdlContext::of(session))?.referenced)?;
    alteration.check_only(session, Propagated::AddForeignKey(&parent.name))?;
    // Whoever held the referenced table may have changed its keys.
    lock_against_writers(session, parent.oid).await?;
    let mut key = resolved(DdlContext::of(session))?;
    key.is_validated &= is_validated;
    put(alteration, session, table.oid, key).await
}

/// Gives one table a foreign key, which the end of the statement validates.
pub(super) async fn put(
    alteration: &mut Alteration,
    session: &mut SessionState,
    table: Oid,
    key: ForeignKey,
) -> Result<(), Report> {
    lock_against_writers(session, key.referenced).await?;
    alteration.foreign_keys.insert((table, key.oid));
    redefine(session, table, |table, context| {
        table.foreign_keys.push(key.clone());
        referenced_changes(&context.state, key.referenced, table.oid)
    })
    .await
}

/// What refuses the writers of a referenced table that have planned without the key.
fn referenced_changes(
    state: &CatalogState,
    parent: Oid,
    child: Oid,
) -> Result<Vec<Change>, Report> {
    let mut changes = Vec::new();
    for member in members(state, parent).iter().filter(|member| member.oid != child) {
        changes.extend([
            Change::PutPartitionMap(with_next_epochs(state, member)?),
            Change::AlterTable(Table::clone(member)),
        ]);
    }
    Ok(changes)
}

/// VALIDATE CONSTRAINT. New rows are checked already, so writers need not wait.
pub(super) async fn validate(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
) -> Result<(), Report> {
    for (table, name) in with_counterparts(alteration, session, name).await? {
        redefine(session, table, |table, _| {
            for key in
                table.foreign_keys.iter_mut().filter(|it| it.name == name && !it.is_validated)
            {
                key.is_validated = true;
                alteration.foreign_keys.insert((table.oid, key.oid));
            }
            Ok(Vec::new())
        })
        .await?;
    }
    Ok(())
}

/// ALTER CONSTRAINT: when it is checked, and whether.
pub(super) async fn alter(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
    Attributes { timing, has_timing, is_enforced, .. }: Attributes,
) -> Result<(), Report> {
    let table = alteration.table(session)?;
    let Some(old) = table.foreign_keys.iter().find(|key| key.name == name) else {
        return Err(other_constraint(&table, name, "foreign key"));
    };
    refuse_counterpart(&session.state(), &table, name)?;
    let is_switched = is_enforced == Some(old.not_enforced);
    if is_switched {
        lock_against_writers(session, old.referenced).await?;
    }
    for (member, name) in with_counterparts(alteration, session, name).await? {
        redefine(session, member, |table, context| {
            for key in table.foreign_keys.iter_mut().filter(|key| key.name == name) {
                if has_timing || is_enforced.is_none() {
                    key.is_deferrable = timing.is_deferrable;
                    key.initially_deferred = timing.is_deferred;
                }
                if is_switched {
                    (key.not_enforced, key.is_validated) = (!old.not_enforced, old.not_enforced);
                    alteration.foreign_keys.insert((member, key.oid));
                }
            }
            match is_switched {
                true => referenced_changes(&context.state, old.referenced, member),
                false => Ok(Vec::new()),
            }
        })
        .await?;
    }
    Ok(())
}

/// 55000 for a partition's foreign key that must stay the same as the partitioned table's.
fn refuse_counterpart(state: &CatalogState, table: &Table, name: &str) -> Result<(), Report> {
    let above = |table: &Table, name: &str| {
        let pairs = Counterparts::with_parent(state, table)?;
        Some((pairs.whole().oid, pairs.name_in_whole(name)?.to_owned()))
    };
    let next = |(whole, name): &(Oid, String)| above(state.table_ref(*whole)?, name);
    let top = std::iter::successors(above(table, name), next).last();
    let Some((whole, model)) = top.and_then(|(oid, name)| Some((state.table(oid)?, name))) else {
        return Ok(());
    };
    let message = format!("cannot alter constraint \"{name}\" on relation \"{}\"", table.name);
    Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(format!(
            "Constraint \"{name}\" is derived from constraint \"{model}\" of relation \"{}\".",
            whole.name
        ))
        .with_hint("You may alter the constraint it derives from instead."))
}

/// The foreign keys of a column and to it, with their referencing tables.
pub(super) fn keys_of_column(
    state: &CatalogState,
    table: &Arc<Table>,
    attnum: i16,
) -> Vec<(Arc<Table>, ForeignKey)> {
    let own = table.foreign_keys.iter().filter(|key| key.columns.contains(&attnum));
    let mut found: Vec<_> = own.map(|key| (Arc::clone(table), key.clone())).collect();
    for (named, child) in state.referencing_rows_of(table) {
        // A key names the columns of the partitioned table, which may be at other positions.
        let column = table.column(attnum).zip(state.table_ref(named));
        let Some(column) = column.and_then(|(own, whole)| whole.column_named(&own.name)) else {
            continue;
        };
        let keys = child.foreign_keys.iter().filter(|key| key.referenced == named);
        let keys = keys.filter(|key| key.referenced_columns.contains(&column.attnum));
        found.extend(keys.map(|key| (Arc::clone(child), key.clone())));
    }
    found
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
    let child = &current(session, table)?;
    let parent = current(session, key.referenced)?;
    if key.has_period {
        let session = &mut *AsOwner::of(session, child.oid)?;
        return periods::validate(session, child, key, (source_of(child), source_of(&parent)))
            .await;
    }
    match find_key(session, (child, key), &parent, false).await? {
        Some(values) => Err(violation_of_existing(&session.state(), child, key, &values, session)?),
        None => Ok(()),
    }
}

/// 23503 if a row references one in a partition that leaves the referenced table. That also holds
/// for a key that is not validated, whose other rows may have no parent.
pub(super) async fn refuse_references(
    session: &mut SessionState,
    (child, key): (&Arc<Table>, &ForeignKey),
    partition: &Table,
) -> Result<(), Report> {
    let Some(values) = find_key(session, (child, key), partition, true).await? else {
        return Ok(());
    };
    let message = format!(
        "removing partition \"{}\" violates foreign key constraint \"{}\"",
        partition.name, key.name
    );
    let violation = violation_of_existing(&session.state(), child, key, &values, session)?;
    Err(violation.with(|violation| violation.message = message))
}

/// The key of some referencing row that has a parent in `among`, or of one that has none there.
/// That is the referenced table or a partition of it.
async fn find_key(
    session: &mut SessionState,
    (child, key): (&Arc<Table>, &ForeignKey),
    among: &Table,
    has_parent: bool,
) -> Result<Option<Vec<Datum>>, Report> {
    let (state, parent) = (session.state(), current(session, key.referenced)?);
    let (mut own, mut not_null, mut pairs) = (Vec::new(), Vec::new(), Vec::new());
    let mut is_wanted = None;
    for (from, to) in key.columns.iter().zip(&key.referenced_columns) {
        let (Some(from), Some(to)) = (child.column(*from), parent.column(*to)) else { continue };
        let mut value = Expr::column(["fk", &column_reference(from.attnum)]);
        let referenced = attnums_in_partition(among, [&to.name])?;
        let other = Expr::column(["pk", &column_reference(referenced[0])]);
        own.push(value.clone());
        not_null.push(presence(value.clone(), from.ty, true));
        is_wanted.get_or_insert_with(|| presence(other.clone(), to.ty, has_parent));
        // The referenced column's collation decides, also if it is the default one.
        if to.collation.is_none()
            && from.collation.is_some_and(|it| !it.definition().compares_bytes())
        {
            value = value.collated(Some(ObjectName::new(["pg_catalog", "default"])));
        }
        // The operator between the two types may take other values for equal than the key does.
        if is_cast(from.ty, to.ty) {
            value = value.cast(name_of(to.ty.without_alias().without_typmod())?);
        }
        let other = other.collated(to.collation.map(|it| collation_name(&state, it)));
        pairs.push(value.by_built_in("=", other));
    }
    let condition = JoinCondition::On(Expr::all(pairs));
    let joins = vec![Join { kind: JoinKind::Left, right: source_of(among).named("pk"), condition }];
    let has_key = if key.is_full { Expr::any(not_null) } else { Expr::all(not_null) };
    let rows = Select::of(own).reading(FromItem { first: source_of(child).named("fk"), joins });
    let query =
        Query::from(rows.filtered(Expr::all(is_wanted.into_iter().chain([has_key])))).limited(1);
    let types: Vec<_> =
        key.columns.iter().filter_map(|attnum| child.column(*attnum)).map(|c| c.ty).collect();
    let rows = rows_of(&mut *AsOwner::of(session, child.oid)?, query, &types).await?;
    Ok(rows.into_iter().next())
}

/// Tests whether a value is there, or is NULL. IS NULL would test the fields of a composite one.
fn presence(value: Expr, ty: SqlType, is_there: bool) -> Expr {
    match (ty.scalar.is_row(), is_there) {
        (true, true) => is_present(value),
        (true, false) => !is_present(value),
        (false, true) => value.is_not(Test::Null),
        (false, false) => value.is(Test::Null),
    }
}

/// The rows of a table that a foreign key covers: those of its partitions, but not of its children.
fn source_of(table: &Table) -> Source {
    let name = ObjectName::of_oid(table.oid);
    if table.is_declaratively_partitioned() { Source::table(name) } else { Source::only(name) }
}
