//! REINDEX.
//!
//! A copy of each index is built from the table's rows in a new key space, as CREATE INDEX builds
//! one. Then the two exchange their key spaces and the copy is dropped with the old entries, so the
//! index keeps its oid, and readers use the old entries until then.
//!
//! Each table has a transaction of its own, unless a block is open, and writers wait for it. With
//! CONCURRENTLY they go on and maintain both indexes; if the statement is interrupted, the copy
//! stays as `name_ccnew` and can be dropped. A primary key by which the rows are stored has no
//! entries to rebuild.

use std::sync::Arc;

use catalog::objects::{Index, IndexState, PartitionMap, Table};
use catalog::placement;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::newest_rows::NewestRows;
use executor::session::{SessionState, temporary_tables};
use futures::future::BoxFuture;
use rpc::worker_api::LockMode;
use schema::built_in::lookup;
use schema::names::{generated_name, split_name};
use syntax::ast::{Ident, ObjectName};
use syntax::statement::maintenance::ReindexTarget;

use crate::change::ids::Ids;
use crate::change::proposal::{propose_now, with_next_epochs};
use crate::change::table_locks::locked_in;
use crate::change::transaction::{end_alone, refuse_in_block};
use crate::definition::index_builder::{IndexDraft, copied_index};
use crate::definition::index_keys::with_current_keys;
use crate::definition::inverted::with_tokens;
use crate::definition::storage_parameters::index_partitions_max;
use crate::definition::table_builder::TableBuilder;
use crate::expression::index_expression::bound_again;
use crate::expression::legacy::has_outdated_code;
use crate::index::build::build_unused;
use crate::index::partition_indexes;
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::is_name_taken;
use crate::lookup::relations::{Relation, find_relation, key_constraint, no_table};
use crate::permissions::privileges::{must_maintain, must_own};

/// A table, and one of its indexes or all.
type Work = (Oid, Option<Oid>);

/// Rebuilds the indexes that a REINDEX names.
pub(crate) async fn execute(
    session: &mut SessionState,
    target: &ReindexTarget,
    concurrently: bool,
) -> Result<(), Report> {
    if concurrently {
        refuse_in_block(session, "REINDEX CONCURRENTLY")?;
    }
    let context = DdlContext::of(session);
    let work = match target {
        ReindexTarget::Index(name) => of_index(session, &context, name)?,
        ReindexTarget::Table(name) => of_table(session, &context, name)?,
        ReindexTarget::Schema(name) => of_schema(session, &context, name)?,
        ReindexTarget::Database(name) => {
            check_database(session, &context, name, "REINDEX DATABASE")?;
            all_tables(session, &context.state, None)
        }
        ReindexTarget::System(name) => {
            check_database(session, &context, name, "REINDEX SYSTEM")?;
            if concurrently {
                return Err(Report::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot reindex system catalogs concurrently",
                ));
            }
            Vec::new()
        }
    };
    rebuild_all(session, work, concurrently).await
}

/// The indexes that lack the entries which this release would give them.
pub fn unfilled_indexes(state: &CatalogState) -> Vec<Arc<Index>> {
    let is_shared = |table: &&Arc<Table>| {
        !table.is_declaratively_partitioned()
            && !table.is_mirror()
            && state.schema(table.schema).is_some_and(|schema| schema.owner.is_none())
    };
    let of_table = |table: &Arc<Table>| {
        let is_unfilled = |index: &&Arc<Index>| {
            index.state == IndexState::Ready
                && (can_become_global(index)
                    || has_outdated_code(index)
                    || with_tokens(table, index).is_some_and(|new| {
                        index.is_ordered || new.key.columns.len() > index.key.columns.len()
                    }))
        };
        state.indexes_of(table).filter(is_unfilled).cloned().collect::<Vec<_>>()
    };
    state.tables().filter(is_shared).flat_map(of_table).collect()
}

/// Gives one of them its entries while writers go on, in a session that has no transaction.
pub fn fill_index<'a>(
    session: &'a mut SessionState,
    index: &'a Index,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(rebuild_all(session, vec![(index.table, Some(index.oid))], true))
}

async fn rebuild_all(
    session: &mut SessionState,
    work: Vec<Work>,
    concurrently: bool,
) -> Result<(), Report> {
    for (table, index) in work {
        // The table before may have been committed.
        txn::commit_phase::end();
        let is_alone = session.open_block(true);
        let rebuilding = async {
            rebuild_table(NewestRows::of(session).await?.session(), table, index, concurrently)
                .await
        };
        let done = rebuilding.await;
        end_alone(session, is_alone, done.map(|()| StatementResult::Empty)).await?;
    }
    Ok(())
}

fn of_index(
    session: &SessionState,
    context: &DdlContext,
    name: &ObjectName,
) -> Result<Vec<Work>, Report> {
    let (state, bare) = (&context.state, split_name(name)?.1);
    let Some(index) = context.index(name)? else {
        if let Some((table, _)) = key_constraint(context, name)? {
            return must_maintain(state, session.role(), table.oid, "index", &bare)
                .map(|()| Vec::new());
        }
        find_relation(context, name)?;
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{bare}\" is not an index"),
        ));
    };
    must_maintain(state, session.role(), index.table, "index", &bare)?;
    // Some partitions may lack their part of it.
    if state.table_ref(index.table).is_some_and(Table::is_declaratively_partitioned) {
        super::build::require_valid(&index)?;
    }
    let parts = state
        .table(index.table)
        .map(|table| partition_indexes::parts(context, &table, &index))
        .unwrap_or_default();
    let indexes =
        std::iter::once(index).chain(parts.into_iter().filter_map(|part| state.index(part)));
    Ok(indexes.map(|index| (index.table, Some(index.oid))).collect())
}

fn of_table(
    session: &mut SessionState,
    context: &DdlContext,
    name: &ObjectName,
) -> Result<Vec<Work>, Report> {
    let (state, bare) = (&context.state, split_name(name)?.1);
    let table = match find_relation(context, name)? {
        Relation::Table(table) => table,
        Relation::Catalog(oid) => {
            return must_maintain(state, session.role(), oid, "table", &bare).map(|()| Vec::new());
        }
        Relation::Other => return Err(no_table(&bare)),
    };
    must_maintain(state, session.role(), table.oid, "table", &bare)?;
    if table.indexes.is_empty() && table.uniques.is_empty() && !table.is_declaratively_partitioned()
    {
        session.notices.push(Report::new(
            SqlState::SUCCESSFUL_COMPLETION,
            format!("table \"{bare}\" has no indexes to reindex"),
        ));
    }
    let partitions = if table.is_declaratively_partitioned() {
        state.descendants(table.oid)
    } else {
        Vec::new()
    };
    Ok(std::iter::once(table).chain(partitions).map(|table| (table.oid, None)).collect())
}

fn of_schema(
    session: &SessionState,
    context: &DdlContext,
    name: &Ident,
) -> Result<Vec<Work>, Report> {
    refuse_in_block(session, "REINDEX SCHEMA")?;
    let (state, name) = (&context.state, name.name.clone());
    match state.schema_named(context.settings.schema_meant(&name)) {
        Some(schema) => {
            must_own(state, session.role(), schema.oid, "schema", &name)?;
            Ok(all_tables(session, state, Some(schema.oid)))
        }
        None if lookup::schema_exists(&name) => Ok(Vec::new()),
        None => Err(Report::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{name}\" does not exist"),
        )),
    }
}

fn check_database(
    session: &SessionState,
    context: &DdlContext,
    name: &Ident,
    command: &str,
) -> Result<(), Report> {
    refuse_in_block(session, command)?;
    let name = name.name.clone();
    if *name != *context.settings.database {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "can only reindex the currently open database",
        ));
    }
    must_own(&context.state, session.role(), context.state.own_database(), "database", &name)
}

/// The tables with indexes in a schema or in the database, except the temporary ones of other
/// sessions.
fn all_tables(session: &SessionState, state: &CatalogState, schema: Option<Oid>) -> Vec<Work> {
    let is_shared =
        |table: &Table| state.schema(table.schema).is_some_and(|schema| schema.owner.is_none());
    let tables = state.tables().filter(|table| {
        !table.indexes.is_empty() && schema.is_none_or(|schema| table.schema == schema)
    });
    tables
        .filter(|table| is_shared(table) || temporary_tables::is_own(session, table.oid))
        .map(|table| (table.oid, None))
        .collect()
}

async fn rebuild_table(
    session: &mut SessionState,
    table: Oid,
    only: Option<Oid>,
    concurrently: bool,
) -> Result<(), Report> {
    if !concurrently {
        session.begin_schema_changes().await?;
    }
    let mode = if concurrently { LockMode::ShareUpdateExclusive } else { LockMode::Share };
    // A table that was dropped meanwhile has nothing to rebuild.
    let Some(table) = locked_in(session, table, mode).await? else { return Ok(()) };
    let state = session.state();
    // The rows of a partitioned table are in its partitions, which have indexes of their own.
    let is_wanted = |index: &Index| {
        !table.is_declaratively_partitioned() && only.is_none_or(|only| index.oid == only)
    };
    let as_built = |index: &Arc<Index>| {
        with_tokens(&table, index).or_else(|| {
            (index.has_entries() || can_become_global(index)).then(|| Index::clone(index))
        })
    };
    let wanted: Vec<Index> =
        state.indexes_of(&table).filter(|index| is_wanted(index)).filter_map(as_built).collect();
    for mut index in wanted {
        if has_inlined_routines(&state, &index) {
            index = bound_again(&index, &table.columns, &session.expression_settings())?;
        }
        let (map, index) = if can_become_global(&index) {
            Box::pin(as_global(session, &table, index)).await?
        } else {
            (state.partition_map(index.storage), index)
        };
        rebuild(
            session,
            &table,
            (&index, map.as_deref()),
            if concurrently { "REINDEX CONCURRENTLY" } else { "REINDEX" },
        )
        .await?;
    }
    Ok(())
}

/// Whether an index's code has the body of a function, which may have been replaced since.
fn has_inlined_routines(state: &CatalogState, index: &Index) -> bool {
    index
        .computations()
        .filter(|it| !it.calls_routines && !it.definition.is_text())
        .flat_map(|it| it.definition.named())
        .any(|oid| state.routine(oid).is_some() || state.operator(oid).is_some())
}

/// Whether an index lacks entries only because it is local and calls user-defined functions.
fn can_become_global(index: &Index) -> bool {
    !index.has_entries() && Index::has_entries_by(index.method.as_deref())
}

/// Such an index with the scope and the partitions of a new one.
async fn as_global(
    session: &SessionState,
    table: &Table,
    old: Index,
) -> Result<(Option<Arc<PartitionMap>>, Index), Report> {
    let context = DdlContext::of(session);
    let partitions = index_partitions_max(&context.state, table, None, &old.options)?;
    let mut ids = Ids::take(session, 2 + partitions).await?;
    let mut builder = TableBuilder::of(&context, table, &mut ids);
    let draft = IndexDraft { local: false, ..copied_index(&old, table, table, &mut builder)? };
    let (Index { scope, .. }, map) = builder.index(table, draft)?;
    Ok((map.map(Arc::new), Index { scope, ..old }))
}

/// Makes the entries of an index again, as `old` defines it; a global one with the bounds of `map`.
pub(super) async fn rebuild(
    session: &mut SessionState,
    table: &Table,
    (old, map): (&Index, Option<&PartitionMap>),
    command: &str,
) -> Result<(), Report> {
    let state = session.state();
    let settings = session.expression_settings();
    let old = if has_outdated_code(old) {
        bound_again(old, &table.columns, &settings)?
    } else {
        old.clone()
    };
    let old = with_current_keys(&state, &settings, table, old)?;
    let mut ids = Ids::take(session, 2 + map.map_or(0, |map| map.partitions.len())).await?;
    let (oid, storage) = (ids.oid()?, ids.relation()?);
    let mut name = generated_name(&old.name, "", "ccnew");
    if is_name_taken(&state, old.schema, &name) {
        name = generated_name(&old.name, "", &format!("ccnew{oid}"));
    }
    let mut changes = vec![Change::CreateIndex(Index {
        oid,
        storage,
        name,
        state: IndexState::Building,
        ..old.clone()
    })];
    if let Some(map) = map {
        // The same split points, on the workers that are up.
        let lowers: Vec<_> =
            map.partitions.iter().map(|partition| partition.lower.clone()).collect();
        let position = if lowers.len() == 1 && table.partitioning.is_unasked() {
            placement::place_at_home
        } else {
            placement::place
        };
        changes.push(Change::PutPartitionMap(position(
            &state,
            state.placement_of(table),
            storage,
            &lowers,
            ids.run(lowers.len())?,
        )?));
    }
    changes.push(Change::PutPartitionMap(with_next_epochs(&state, table)?));
    propose_now(session, &changes).await?;
    let version = session.state().version();
    build_unused(session, version, oid, command).await?;
    let state = session.state();
    let mut changes =
        vec![Change::DropIndex(oid), Change::PutPartitionMap(with_next_epochs(&state, table)?)];
    // A failover may have released the table's lock.
    if let Some(now) = state.index(old.oid) {
        // The copy's key has followed the changes of its types.
        let key = state.index(oid).map_or_else(|| old.key.clone(), |copy| copy.key.clone());
        let exchange = Change::ExchangeStorage {
            tables: (table.oid, table.oid),
            indexes: vec![(old.oid, oid)],
        };
        let (scope, options) = (old.scope.clone(), old.options.clone());
        let mut built = Index {
            storage,
            key,
            scope,
            options,
            is_ordered: old.is_ordered,
            state: IndexState::Ready,
            ..Index::clone(&now)
        };
        take_encoding(&mut built, &old);
        changes.splice(0..0, [exchange, Change::AlterIndex(built)]);
    }
    propose_now(session, &changes).await
}

/// Makes an index compute its keys as the copy did whose entries it has taken.
fn take_encoding(built: &mut Index, model: &Index) {
    for (column, copy) in built.columns.iter_mut().zip(&model.columns) {
        (column.classes, column.collator_version) = (copy.classes, copy.collator_version);
    }
    for (own, copy) in built.computations_mut().zip(model.computations()) {
        own.code.clone_from(&copy.code);
    }
}
