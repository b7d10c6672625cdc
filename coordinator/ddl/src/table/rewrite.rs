//! Table rewrites, for changes that affect the stored rows: a new column type, a new column whose
//! value differs by row, a dropped primary key.
//!
//! The table is locked until the end of the transaction. A transient table gets the new definition
//! and the new rows. The two then exchange their key spaces, and the transient table is dropped
//! with the old rows. All of this stays among the transaction's pending catalog changes, so others
//! see the old rows until it commits.
//!
//! The rows are those of an INSERT … SELECT. Where that needs no session, the groups of the table
//! make them in its place, all at once ([`copy_in_groups`]). If they refuse a row, the statement
//! runs after all, so errors are raised and worded in one place.

use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{
    Enforcement, Index, IndexScope, IndexState, Partition, PartitionMap, Partitioning, Table,
};
use catalog::placement;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use catalog::state::pending::own_name;
use common::datum::Datum;
use common::error::{Report, Violation};
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::definer::{AsOwner, prepare_as_server};
use functions::context::SessionSettings;
use partition::key::{KeyColumn, KeySchema};
use schema::privileges::{check_routine, refused_function};
use syntax::ast::{Expr, Ident, ObjectName, Overriding, Query, Select, Source};
use syntax::parse::ParsedStatement;
use types::format_settings::FormatSettings;
use types::value::{text_input, text_output};

use crate::change::ids::Ids;
use crate::change::overtaken_snapshot;
use crate::change::proposal::propose_now;
use crate::change::table_locks::locked;
use crate::definition::index_keys::with_current_keys;
use crate::definition::vector_index;
use crate::dependency::column_dependents::reads;
use crate::expression::index_expression::{bound_again, retype_unique_classes};
use crate::index::transactional_build;
use crate::table::{conversion, copy_in_groups};

/// What becomes of a table.
pub(crate) struct Rewrite {
    /// The new definition; its storage and its indexes are still the old ones.
    pub(crate) table: Table,
    /// Values over the old row for columns that do not stay as they are, by attnum.
    pub(crate) values: Vec<(i16, Expr)>,
    /// Generated columns that are computed again, by attnum.
    pub(crate) fresh: Vec<i16>,
    /// Indexes that go.
    pub(crate) dropped: Vec<Oid>,
    /// What else changes with it.
    pub(crate) more: Vec<Change>,
    /// The query whose rows replace the old ones.
    pub(crate) source: Option<Select>,
}

/// The hidden table and its indexes, each paired with the one that it replaces.
pub(super) struct Hidden {
    pub(super) table: Table,
    pub(super) indexes: Vec<(Arc<Index>, Index)>,
    pub(super) maps: Vec<PartitionMap>,
}

/// Gives a table another definition and its rows another form, or other rows; answers how many
/// there are.
pub(crate) async fn rewrite(
    session: &mut SessionState,
    oid: Oid,
    plan: impl FnOnce(&Arc<CatalogState>, &Table) -> Result<Rewrite, Report>,
) -> Result<u64, Report> {
    rewrite_into(session, oid, None, plan).await
}

/// The same, with the bounds and groups of another map in place of the table's own.
pub(crate) async fn rewrite_into(
    session: &mut SessionState,
    oid: Oid,
    layout: Option<&PartitionMap>,
    plan: impl FnOnce(&Arc<CatalogState>, &Table) -> Result<Rewrite, Report>,
) -> Result<u64, Report> {
    let old = locked(session, oid).await?;
    let state = session.state();
    let rewrite = plan(&state, &old)?;
    if rewrite.source.is_none() {
        let computes = !rewrite.values.is_empty() || !rewrite.fresh.is_empty();
        overtaken_snapshot::note(session, &old, computes).await?;
    }
    // The lock on the table has begun the transaction's work, which will note the filled table.
    let mut is_for_groups = rewrite.source.is_none()
        && session.transaction.has_work()
        && copy_in_groups::is_possible(session, &state, &old);
    loop {
        let hidden = hidden(session, &state, &old, &rewrite, layout).await?;
        let mut changes = vec![Change::CreateTable(while_filled(&old, &hidden.table, &rewrite))];
        changes.extend(hidden.indexes.iter().map(|(_, index)| Change::CreateIndex(index.clone())));
        changes.extend(hidden.maps.iter().cloned().map(Change::PutPartitionMap));
        propose_now(session, &changes).await?;
        // An unpopulated view has no rows, and its query may not be able to run yet.
        let count = match rewrite.table.materialized.as_ref().is_some_and(|it| !it.is_populated) {
            true => Some(0),
            false => fill(session, (&old, &hidden.table), &rewrite, is_for_groups)
                .await
                .map_err(|error| named_as(error, &hidden, &old.name))?,
        };
        if let Some(count) = count {
            propose_now(session, &exchange(&old, &hidden, rewrite)).await?;
            return Ok(count);
        }
        propose_now(session, &[Change::DropTable(hidden.table.oid)]).await?;
        is_for_groups = false;
    }
}

/// The definition of the hidden table. It computes and checks only what has to do with new values,
/// because the other values must stay even if a function or a domain has changed since they were
/// stored.
fn while_filled(old: &Table, hidden: &Table, rewrite: &Rewrite) -> Table {
    let given = rewrite.values.iter().map(|(attnum, _)| attnum);
    let changed: Vec<i16> = given.chain(&rewrite.fresh).copied().collect();
    let mut table = Table { indexes: Vec::new(), ..hidden.clone() };
    for column in &mut table.columns {
        if !rewrite.fresh.contains(&column.attnum) {
            (column.generated, column.default) = (None, None);
        }
        if !changed.contains(&column.attnum) && rewrite.source.is_none() {
            column.domain = None;
        }
    }
    table.checks.retain(|check| {
        old.checks.iter().all(|known| known.oid != check.oid)
            || changed.iter().any(|attnum| reads(&check.expression, hidden, *attnum))
    });
    table
}

/// The table and the indexes that get the rows.
pub(super) async fn hidden(
    session: &SessionState,
    state: &CatalogState,
    old: &Table,
    rewrite: &Rewrite,
    layout: Option<&PartitionMap>,
) -> Result<Hidden, Report> {
    let no_map = || Report::internal("a table has no partition map");
    let before = state.partition_map(old.storage).ok_or_else(no_map)?;
    let map = layout
        .cloned()
        .unwrap_or_else(|| recut(&before, &old.partitioning.key, &rewrite.table.partitioning.key));
    require_pins((old, &before), (&rewrite.table, &map))?;
    let kept: Vec<Arc<Index>> =
        state.indexes_of(old).filter(|i| !rewrite.dropped.contains(&i.oid)).cloned().collect();
    let parts: usize = kept
        .iter()
        .map(|i| 2 + state.partition_map(i.storage).map_or(0, |m| m.partitions.len()))
        .sum();
    let mut ids = Ids::take(session, 2 + map.partitions.len() + parts).await?;
    let oid = ids.oid()?;
    let storage = ids.relation()?;
    let mut maps = vec![placement::colocate(&map, storage, ids.run(map.partitions.len())?)];
    let name = format!("\u{1}rewrite of {}", old.oid);
    // The rows reference what they have referenced before, may go on violating what was not
    // validated, and no trigger fires for them.
    let mut table = Table {
        oid,
        storage,
        name: name.clone(),
        foreign_keys: Vec::new(),
        triggers: Vec::new(),
        materialized: None,
        parents: Vec::new(),
        partition_key: None,
        partition_bound: None,
        mirroring: None,
        published: Vec::new(),
        checks: rewrite.table.checks.iter().filter(|check| !check.not_valid).cloned().collect(),
        ..rewrite.table.clone()
    };
    let mut indexes = Vec::with_capacity(kept.len());
    for (at, index) in kept.into_iter().enumerate() {
        let mut new = retyped(state, &session.expression_settings(), &index, &table)?;
        new.oid = ids.oid()?;
        new.storage = ids.relation()?;
        new.table = oid;
        new.name = format!("{name} {at}");
        new.state = IndexState::Ready;
        if let (
            Some(map),
            IndexScope::Global { partitioning: before, .. },
            IndexScope::Global { partitioning: after, .. },
        ) = (state.partition_map(index.storage), &index.scope, &new.scope)
        {
            let map = recut(&map, &before.key, &after.key);
            maps.push(placement::colocate(&map, new.storage, ids.run(map.partitions.len())?));
        }
        for unique in &mut table.uniques {
            if unique.enforced_by == Enforcement::Index(index.oid) {
                unique.enforced_by = Enforcement::Index(new.oid);
            }
        }
        indexes.push((index, new));
    }
    Ok(Hidden { table, indexes, maps })
}

/// Refuses a key or partitions under which rows would leave their region or their isolation.
fn require_pins(old: (&Table, &PartitionMap), new: (&Table, &PartitionMap)) -> Result<(), Report> {
    let tenants = |(table, map): (&Table, &PartitionMap)| {
        let Partitioning { columns, key, .. } = &table.partitioning;
        let types: Vec<_> =
            key.columns.iter().take(columns.len()).map(|it| it.ty.arrow()).collect();
        let isolated = map.partitions.iter().filter(|partition| partition.is_isolated);
        let tenant = |own: &Partition| {
            let (keys, is_salted) = (own.lower.clone(), key.salt_of(&own.lower).is_some());
            (
                columns.clone(),
                types.clone(),
                key.hash_buckets,
                keys,
                is_salted,
                own.placement.clone(),
            )
        };
        isolated.map(tenant).collect::<Vec<_>>()
    };
    let refused = |what: &str, hint: &str| {
        let message = format!("this change of \"{}\" would move {what}", old.0.name);
        Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint))
    };
    let kept = tenants(new);
    if !tenants(old).iter().all(|tenant| kept.contains(tenant)) {
        return refused("an isolated or placed tenant", "Call partita.release_key first.");
    }
    if old.1.placement().is_some_and(|home| new.1.placement() != Some(home)) {
        return refused("its rows out of their region", "Give both tables one placement first.");
    }
    Ok(())
}

/// A map for keys of other types. A bound keeps its values where the new types have them, and goes
/// where they have not. Nor can a bound inside a hash bucket stay, since its values hash
/// differently.
pub(super) fn recut(map: &PartitionMap, old: &KeySchema, new: &KeySchema) -> PartitionMap {
    let format = FormatSettings::default();
    let converted = |lower: &Bytes| {
        let (values, _) = old.decode(lower);
        if values.is_empty()
            || (old.hash_columns == new.hash_columns
                && old.columns.get(..values.len()) == new.columns.get(..values.len()))
        {
            return Some(lower.clone());
        }
        let cast = |((value, from), to): ((&Datum, &KeyColumn), &KeyColumn)| match value {
            Datum::Null => Some(Datum::Null),
            value => {
                text_input::parse(&text_output::to_text(value, from.ty, &format), to.ty, &format)
                    .ok()
            }
        };
        let values: Vec<Datum> =
            values.iter().zip(&old.columns).zip(&new.columns).map(cast).collect::<Option<_>>()?;
        new.key(&values).ok().filter(|_| new.hash_columns == 0).map(Bytes::from)
    };
    let mut partitions: Vec<_> = map
        .partitions
        .iter()
        .filter_map(|p| Some(Partition { lower: converted(&p.lower)?, ..p.clone() }))
        .collect();
    partitions.sort_by(|one, other| one.lower.cmp(&other.lower));
    partitions.dedup_by(|one, other| one.lower == other.lower);
    PartitionMap::new(map.relation, partitions)
}

/// The index over the types and collations that the table's columns have now.
fn retyped(
    state: &CatalogState,
    settings: &SessionSettings,
    old: &Index,
    table: &Table,
) -> Result<Index, Report> {
    let mut index = bound_again(old, &table.columns, settings)?;
    if let Some(before) = state.table(old.table).filter(|_| old.unique) {
        let types = old.columns.iter().map(|column| column.ty(&before));
        retype_unique_classes(&mut index.columns, types, table)?;
    }
    vector_index::check_column(table, &index)?;
    with_current_keys(state, settings, table, index)
}

/// INSERT INTO hidden SELECT … FROM old. It answers `None` if groups have refused a row, and left
/// others behind.
async fn fill(
    session: &mut SessionState,
    (old, hidden): (&Table, &Table),
    rewrite: &Rewrite,
    is_for_groups: bool,
) -> Result<Option<u64>, Report> {
    let (mut names, mut values) = (Vec::new(), Vec::new());
    for column in hidden.visible_columns() {
        if rewrite.fresh.contains(&column.attnum) {
            continue;
        }
        names.push(Ident::new(&column.name));
        let value = rewrite
            .values
            .iter()
            .find(|(attnum, _)| *attnum == column.attnum)
            .map(|(_, value)| value.clone());
        values.extend(value.or_else(|| Some(Expr::column([&old.column(column.attnum)?.name]))));
    }
    let own = || Select::of(values).reading(Source::only(ObjectName::of_oid(old.oid)));
    let source = Query::from(rewrite.source.clone().unwrap_or_else(own));
    let parsed = ParsedStatement::built(source.inserted(
        ObjectName::of_oid(hidden.oid),
        names,
        Some(Overriding::System),
    ));
    let caller = session.role();
    let session = &mut *AsOwner::of(session, old.oid)?;
    // The table's own rows are all there, whatever its owner may see of them.
    let insert = match rewrite.source {
        Some(_) => session.prepare(&parsed, Vec::new())?,
        None => prepare_as_server(session, &parsed, Vec::new())?,
    };
    if rewrite.source.is_none() {
        check_calls(caller, &insert)?;
    }
    // The rows would get the owner's name in place of the caller's.
    if caller != session.role() && rewrite.source.is_none() && names_current_user(&insert) {
        let refused = "current_user in the rewrite of a table by another role than its owner";
        return Err(Report::unsupported(refused)
            .with_hint("Write the name as a constant, or take on the owner with SET ROLE."));
    }
    let state = session.state();
    let filled =
        state.table(hidden.oid).ok_or_else(|| Report::internal("a rewrite has no table"))?;
    // The body of a function is bound with the privileges of its statement.
    if is_for_groups
        && insert.bound.accesses.routines.is_empty()
        && let Some(conversion) = conversion::of_rewrite(
            &state,
            (old, &filled),
            &rewrite.values,
            &session.expression_settings(),
        )
    {
        return match Box::pin(fill_in_groups(session, (old, &filled), conversion)).await {
            Err(error) if is_about_rows(&error) => {
                // The message may quote a row.
                let code = error.sqlstate.as_str();
                tracing::debug!(code, "groups have refused a rewrite, which the session repeats");
                Ok(None)
            }
            ended => ended.map(Some),
        };
    }
    Ok(Some(match executor::execute::execute_inside(session, &insert).await? {
        StatementResult::Command(tag) => {
            tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)
        }
        _ => 0,
    }))
}

/// Has the groups make the rows, and adds what only a session can do for their indexes.
async fn fill_in_groups(
    session: &mut SessionState,
    (old, hidden): (&Table, &Arc<Table>),
    conversion: Bytes,
) -> Result<u64, Report> {
    let state = session.state();
    let rows = copy_in_groups::copy(session, (&state, old), (&state, hidden), Some(conversion));
    let rows = rows.await?;
    for index in state.indexes_of(hidden).filter(|it| it.has_entries() && it.calls_routines()) {
        transactional_build::write_entries(session, &state, hidden, index).await?;
    }
    session.transaction.note_filled(hidden.storage);
    Ok(rows)
}

/// Whether an error says something about a row, and not about the cluster or the session.
fn is_about_rows(error: &Report) -> bool {
    const OTHER_CLASSES: [&str; 8] = ["08", "40", "53", "55", "57", "58", "72", "XX"];
    !OTHER_CLASSES.iter().any(|class| error.sqlstate.as_str().starts_with(class))
}

/// 42501 for a function of the new values that the caller may not execute. The statement was bound
/// as the server, which has checked nothing.
fn check_calls(caller: Oid, insert: &Prepared) -> Result<(), Report> {
    let (state, bound) = (insert.view.state(), &insert.bound);
    bound.accesses.routines.iter().try_for_each(|it| check_routine(state, caller, *it))?;
    refused_function(state, caller, bound).map_or(Ok(()), Err)
}

fn names_current_user(insert: &Prepared) -> bool {
    const NAMES: [&str; 4] = ["current_user", "current_role", "user", "getpgusername"];
    let BoundStatement::Insert(insert) = &insert.bound.statement else { return false };
    let rows = insert.source.query();
    rows.has_part(|part| functions::described_call(part).is_some_and(|it| NAMES.contains(&it.name)))
}

/// The two tables exchange their key spaces; the old one takes the new definition.
fn exchange(old: &Table, hidden: &Hidden, rewrite: Rewrite) -> Vec<Change> {
    let pairs = hidden.indexes.iter().map(|(old, new)| (old.oid, new.oid)).collect();
    let mut changes: Vec<Change> =
        rewrite.dropped.iter().map(|oid| Change::DropIndex(*oid)).collect();
    changes.push(Change::ExchangeStorage { tables: (old.oid, hidden.table.oid), indexes: pairs });
    for (index, new) in &hidden.indexes {
        let taken =
            Index { oid: index.oid, table: old.oid, name: index.name.clone(), ..new.clone() };
        changes.push(Change::AlterIndex(taken));
    }
    let mut table = Table { storage: hidden.table.storage, ..rewrite.table };
    table.indexes.retain(|oid| !rewrite.dropped.contains(oid));
    if !rewrite.values.is_empty() || !rewrite.fresh.is_empty() {
        table.hints.count_unnoted_change();
    }
    changes.push(Change::AlterTable(table));
    changes.push(Change::DropTable(hidden.table.oid));
    changes.extend(rewrite.more);
    changes
}

/// An error of filling the hidden table, as PostgreSQL reports it for a rewrite.
fn named_as(mut report: Report, hidden: &Hidden, name: &str) -> Report {
    let mut constraint = report.constraint.clone().unwrap_or_default();
    if let Some((index, _)) =
        hidden.indexes.iter().find(|(_, new)| own_name(&new.name) == constraint)
    {
        constraint.clone_from(&index.name);
    }
    match report.sqlstate {
        SqlState::NOT_NULL_VIOLATION if let Some(column) = report.column.clone() => {
            report.message =
                format!("column \"{column}\" of relation \"{name}\" contains null values");
            report.detail = None;
        }
        SqlState::CHECK_VIOLATION if report.table.is_some() => {
            report.message = format!(
                "check constraint \"{constraint}\" of relation \"{name}\" is violated by some row"
            );
            report.detail = None;
        }
        SqlState::UNIQUE_VIOLATION => {
            report.message = format!("could not create unique index \"{constraint}\"");
            if let Some(Violation::Duplicate { key, .. }) = report.violation().cloned() {
                report = report.with_violation(Violation::Duplicate { key, is_new: false });
            }
        }
        _ => {}
    }
    if report.table.is_some() {
        report.table = Some(name.to_owned());
    }
    report
}
