//! CREATE INDEX.
//!
//! An index over a table that may have rows comes in three steps. It is proposed as *building*, and
//! the epochs of the table's partitions rise with it, so that every write planned without the index
//! is refused and planned again. Then its entries are made: a local index's by the workers, a
//! synchronous global one's here (each row locked while its entry is written), an asynchronous
//! one's by its feed. At last it is *ready*.

use common::user_types::extensions::Extension;
use executor::routine_calls::answering;
use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::{
    Enforcement, Index, IndexScope, IndexState, Maintenance, PartitionMap, Table,
};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, PartitionId};
use common::sqlstate::SqlState;
use executor::constraints::unique_keys::duplicated;
use executor::locks::lock_rows::try_lock_keys;
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::worker_api::{
    FoundRow, GetRequest, LockMode, LockWait, LockedRow, PartitionRef, Precondition, ReadAt,
    ReadContext, WaitLimit,
};
use schema::names::folded;
use schema::storage_parameters::IndexShape;
use schema::sync_index::SyncIndex;
use schema::target_table::TargetTable;
use schema::write_set::{RefusalKind, WriteSet};
use sqlparser::ast::{CreateIndex, Expr, Ident, ObjectName};
use syntax::ident::{is_only, without_only};
use syntax::statement::partition_clause::PartitionClause;
use txn::transaction::{Committed, Transaction};

use crate::change::ids::Ids;
use crate::change::name_locks;
use crate::change::proposal::{
    ATTEMPTS_MAX, propose, propose_now, too_many_attempts, with_next_epochs,
};
use crate::change::table_locks::locked_in;
use crate::change::transaction::end_alone;
use crate::definition::inverted::with_tokens;
use crate::definition::partition_key::refuse_unique_index;
use crate::definition::storage_parameters::{self, option_value};
use crate::definition::table_builder::{IndexDraft, TableBuilder, copied_index};
use crate::expression::index_expression;
use crate::index::partition_indexes;
use crate::index::progress::{self, Progress};
use crate::index::transactional_build::{self, RowBatches};
use crate::lookup::collation_names::refuse_loose_key;
use crate::lookup::columns::folded_names;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use txn::maintenance::owners;

/// How long the owners of an asynchronous index are asked to wait at a time.
const FRESH_WAIT_MS: u32 = 10_000;

/// How often they are asked.
const FRESH_ATTEMPTS: usize = 360;

pub(crate) async fn execute(
    session: &mut SessionState,
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
) -> Result<StatementResult, Report> {
    if clause.is_some_and(PartitionClause::is_declarative) {
        return Err(Report::unsupported("PARTITION BY a list or an expression of an index"));
    }
    let is_alone = is_only(&create.table_name);
    let create = &CreateIndex { table_name: without_only(&create.table_name), ..create.clone() };
    let found = DdlContext::of(session).table(&create.table_name)?.filter(|_| !is_alone);
    let done = execute_alone(session, create, clause).await?;
    let partitions = found
        .filter(|table| table.is_declaratively_partitioned())
        .map(|table| session.state().descendants(table.oid))
        .unwrap_or_default();
    for partition in partitions {
        let around = DdlContext::of(session);
        let whole = around.table(&create.table_name)?;
        // One that is there already becomes a part of it.
        let new = whole.as_ref().and_then(|whole| {
            around.state.indexes_of(whole).max_by_key(|index| index.oid).zip(Some(whole))
        });
        if new.is_some_and(|(index, whole)| {
            partition_indexes::has_all(&around, &partition, whole, index)
        }) {
            continue;
        }
        let schema = session
            .state()
            .schema(partition.schema)
            .map(|schema| schema.name.clone())
            .unwrap_or_default();
        let name = [schema, partition.name.clone()].map(|part| Ident::with_quote('"', part));
        let create = CreateIndex {
            name: None,
            table_name: ObjectName::from(name.to_vec()),
            ..create.clone()
        };
        execute_alone(session, &create, clause).await?;
    }
    Ok(done)
}

async fn execute_alone(
    session: &mut SessionState,
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
) -> Result<StatementResult, Report> {
    // By itself it has a transaction for its lock alone: the others write meanwhile, and the table
    // stays what it is.
    let is_alone = session.open_block(true);
    let mode = if is_alone { LockMode::ShareUpdateExclusive } else { LockMode::Share };
    let done = execute_locking(session, create, clause, mode).await;
    end_alone(session, is_alone, done).await
}

async fn execute_locking(
    session: &mut SessionState,
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
    mode: LockMode,
) -> Result<StatementResult, Report> {
    let done = || StatementResult::Command("CREATE INDEX".into());
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let table = around
            .table(&create.table_name)?
            .ok_or_else(|| missing_relation(&create.table_name))?;
        let schema_name =
            around.state.schema(table.schema).map(|s| s.name.clone()).unwrap_or_default();
        let given = create
            .name
            .as_ref()
            .map(|n| schema::names::split_name(n).map(|(_, name)| name))
            .transpose()?;
        if let Some(name) = &given
            && around.state.relation_named(&schema_name, name).is_some()
        {
            let report = Report::new(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists"),
            );
            if create.if_not_exists {
                session
                    .notices
                    .push(Report { message: format!("{}, skipping", report.message), ..report });
                return Ok(done());
            }
            return Err(report);
        }
        if let Some(name) = &given {
            name_locks::claim(session, &schema_name, name).await?;
        }
        let is_moved = locked_in(session, table.oid, mode).await?.is_none_or(|now| now != table);
        if is_moved
            || given
                .as_ref()
                .is_some_and(|name| session.state().relation_named(&schema_name, name).is_some())
        {
            continue;
        }
        let partitions = storage_parameters::index_partitions_max(
            &around.state,
            &table,
            clause,
            &options(create),
        )?;
        let mut ids = Ids::take(session, 4 + partitions).await?;
        let (index, map) = define(create, clause, &around, &table, given, &mut ids)?;
        if index.unique {
            refuse_unique_index(&table, &index.columns)?;
        }
        let (oid, is_built) = (index.oid, index.state == IndexState::Ready);
        let mut changes = vec![Change::CreateIndex(index)];
        changes.extend(map.map(Change::PutPartitionMap));
        changes.push(Change::PutPartitionMap(with_next_epochs(&around.state, &table)?));
        let effects = session.connected.effects.count();
        if let Some(version) = propose(session, around.state.version(), &changes).await? {
            let command =
                if create.concurrently { "CREATE INDEX CONCURRENTLY" } else { "CREATE INDEX" };
            if !is_built && let Err(error) = build(session, version, oid, command).await {
                if session.state().index(oid).is_none() {
                    session.connected.effects.take_back_to(effects);
                }
                return Err(error);
            }
            return Ok(done());
        }
    }
    Err(too_many_attempts())
}

/// Gives a table that becomes a partition those indexes of the partitioned table that it lacks,
/// apart from those of constraints.
pub(crate) async fn add_missing(
    session: &mut SessionState,
    whole: &Table,
    table: Oid,
) -> Result<(), Report> {
    let state = session.state();
    let of_constraint = |index: &Index| {
        whole.uniques.iter().any(|unique| unique.enforced_by == Enforcement::Index(index.oid))
    };
    for model in state.indexes_of(whole).filter(|index| !of_constraint(index)) {
        let around = DdlContext::of(session);
        let Some(table) = around
            .state
            .table(table)
            .filter(|table| !partition_indexes::has_all(&around, table, whole, model))
        else {
            continue;
        };
        let mut ids = Ids::take(
            session,
            4 + storage_parameters::index_partitions_max(
                &around.state,
                &table,
                None,
                &model.options,
            )?,
        )
        .await?;
        let mut builder = TableBuilder::of(&around, &table, &mut ids);
        let draft = copied_index(model, whole, &table, &mut builder)?;
        let (index, map) = builder.index(&table, draft)?;
        let plain = Index {
            state: if index.has_entries() { IndexState::Building } else { IndexState::Ready },
            ..index
        };
        let index = with_tokens(&around.state, &table, &plain).unwrap_or(plain);
        let (oid, is_built) = (index.oid, index.state == IndexState::Ready);
        let maps = map
            .into_iter()
            .chain([with_next_epochs(&around.state, &table)?])
            .map(Change::PutPartitionMap);
        propose_now(
            session,
            &std::iter::once(Change::CreateIndex(index)).chain(maps).collect::<Vec<_>>(),
        )
        .await?;
        if !is_built {
            build(session, session.state().version(), oid, "ALTER TABLE").await?;
        }
    }
    Ok(())
}

/// The options of `WITH (name = value, …)`.
fn options(create: &CreateIndex) -> Vec<(String, String)> {
    let pair = |expr: &Expr| match expr {
        Expr::BinaryOp { left, right, .. } => {
            Some((left.to_string().to_lowercase(), option_value(right)))
        }
        Expr::Identifier(name) => Some((folded(name), "true".to_owned())),
        _ => None,
    };
    create.with.iter().filter_map(pair).collect()
}

fn define(
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
    around: &DdlContext,
    table: &Table,
    given: Option<String>,
    ids: &mut Ids,
) -> Result<(Index, Option<PartitionMap>), Report> {
    let method = access_method(create, around)?;
    let (columns, shown) =
        index_expression::elements(&create.columns, table, &around.settings, method.as_deref())?;
    for column in columns.iter().filter(|_| create.unique) {
        refuse_loose_key(
            column.collation.or(table.column(column.attnum).and_then(|column| column.collation)),
        )?;
    }
    let predicate = create
        .predicate
        .as_ref()
        .map(|tree| index_expression::predicate(tree, table, &around.settings))
        .transpose()?;
    let calls_routines = columns
        .iter()
        .filter_map(|column| column.expression.as_ref())
        .chain(&predicate)
        .any(|part| part.calls_routines);
    let has_entries =
        Index::has_entries_by(method.as_deref()) && (create.unique || !calls_routines);
    let include: Result<Vec<i16>, Report> =
        folded_names(&create.include).iter().map(|name| column_of(table, name)).collect();
    let shape = IndexShape { columns: &columns, unique: create.unique, has_entries };
    let placement = storage_parameters::index_placement(table, shape, clause, &options(create))?;
    let mut builder = TableBuilder::of(around, table, ids);
    let name = builder.constraint_name(
        given,
        &shown.iter().map(String::as_str).collect::<Vec<_>>(),
        "idx",
    );
    let draft = IndexDraft {
        name,
        columns,
        include: include?,
        unique: create.unique,
        local: placement.local && !(calls_routines && create.unique),
        maintenance: placement.maintenance,
        partitions: placement.partitions,
        clause: placement.clause.as_ref(),
        state: if has_entries { IndexState::Building } else { IndexState::Ready },
        options: options(create),
        predicate,
        nulls_not_distinct: create.nulls_distinct == Some(false),
        method,
        is_ordered: false,
    };
    let (index, map) = builder.index(table, draft)?;
    Ok((with_tokens(&around.state, table, &index).unwrap_or(index), map))
}

/// The access method, if it is none but the usual one. Those whose indexes find no more than
/// ordinary ones do are taken for these; those that look into values are known
/// ([`Index::has_entries`]).
fn access_method(create: &CreateIndex, around: &DdlContext) -> Result<Option<String>, Report> {
    let Some(using) = &create.using else { return Ok(None) };
    let name = using.to_string().to_lowercase();
    let refused = |what: &str| {
        Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("access method \"{name}\" does not support {what}"),
        ))
    };
    match name.as_str() {
        "btree" => return Ok(None),
        "hash" | "brin" | "gin" | "gist" | "spgist" => {}
        "bloom" if around.settings.types.extensions().has(Some(Extension::Bloom)) => {}
        _ => {
            return Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("access method \"{name}\" does not exist"),
            ));
        }
    }
    if create.unique {
        return refused("unique indexes");
    }
    if !create.include.is_empty() && !matches!(name.as_str(), "gist" | "spgist") {
        return refused("included columns");
    }
    if matches!(name.as_str(), "hash" | "spgist") && create.columns.len() > 1 {
        return refused("multicolumn indexes");
    }
    if create.columns.iter().any(|c| c.column.options.sort.is_some()) {
        return refused("ASC/DESC options");
    }
    if create.columns.iter().any(|c| c.column.options.nulls_first.is_some()) {
        return refused("NULLS FIRST/LAST options");
    }
    Ok(Some(name))
}

fn column_of(table: &Table, name: &str) -> Result<i16, Report> {
    let column = table.column_named(name).ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
    })?;
    Ok(column.attnum)
}

/// Makes the entries of a proposed index and lets readers use it; drops it when that fails.
pub(crate) async fn build(
    session: &mut SessionState,
    version: CatalogVersion,
    index: Oid,
    command: &str,
) -> Result<(), Report> {
    let _shown =
        session.state().index(index).map(|index| Progress::begin(session, &index, command));
    if session.schema_changes.is_some() {
        // A failure ends the transaction, and the index with it.
        own_entries(session, version, index).await?;
        return set_ready(session, index, None).await.map(drop);
    }
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let before = partitions(&state, index);
        let Err(error) = entries(session, version.max(state.version()), index).await else {
            if set_ready(session, index, Some(&before)).await? {
                return Ok(());
            }
            continue;
        };
        // Without the catalog, the first error is the one to report.
        _ = session.coordinator.catch_up().await;
        let state = session.state();
        if state.index(index).is_some() {
            if partitions(&state, index) != before {
                continue;
            }
            if let Err(second) =
                session.coordinator.propose(state.version(), &[Change::DropIndex(index)]).await
            {
                tracing::warn!(error = %second, "an index that could not be built could not be dropped");
            }
        }
        return Err(error);
    }
    Err(too_many_attempts())
}

/// The partitions of an index and of its table. A move, a split and a merge change them.
fn partitions(state: &CatalogState, oid: Oid) -> Vec<PartitionId> {
    let Some(index) = state.index(oid) else { return Vec::new() };
    let relations =
        state.table(index.table).map(|table| table.storage).into_iter().chain([index.storage]);
    let maps: Vec<_> = relations.filter_map(|relation| state.partition_map(relation)).collect();
    maps.iter().flat_map(|map| &map.partitions).map(|partition| partition.id).collect()
}

/// Makes the entries of an index that the open transaction has made, while nobody else writes to
/// the table.
async fn own_entries(
    session: &mut SessionState,
    version: CatalogVersion,
    oid: Oid,
) -> Result<(), Report> {
    let state = session.state();
    let index = state.index(oid).ok_or_else(|| Report::internal("the new index has gone"))?;
    let table = state
        .table(index.table)
        .ok_or_else(|| Report::internal("the table of the new index has gone"))?;
    let is_own = session.schema_changes.as_ref().is_some_and(|changes| changes.has_made(&table));
    let is_written = session.transaction.has_written(table.storage);
    match &index.scope {
        _ if is_own && !is_written => Ok(()),
        // Its feed begins when the transaction has committed; until it is complete, the table is
        // read instead.
        IndexScope::Global { maintenance: Maintenance::Async, .. } => Ok(()),
        IndexScope::Global { maintenance: Maintenance::Sync, .. } => {
            transactional_build::write_entries(session, &state, &table, &index).await
        }
        _ if is_written => {
            transactional_build::write_again(session, &state, &table, &index).await?;
            // Rewriting goes piece by piece, and misses a duplicate in another piece.
            if index.unique { refuse_duplicates(session, oid).await } else { Ok(()) }
        }
        _ => entries(session, version, oid).await,
    }
}

/// Answers false, and changes nothing, if the entries were made in other [`partitions`] than there
/// are now.
async fn set_ready(
    session: &SessionState,
    oid: Oid,
    built_in: Option<&[PartitionId]>,
) -> Result<bool, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let Some(index) = state.index(oid) else {
            return Err(Report::internal("the index has gone while it was built"));
        };
        if built_in.is_some_and(|built_in| built_in != partitions(&state, oid)) {
            return Ok(false);
        }
        let ready = Index { state: IndexState::Ready, ..Index::clone(&index) };
        let table = state
            .table(index.table)
            .ok_or_else(|| Report::internal("the table of the new index has gone"))?;
        // Older snapshots must not read through the index.
        let changes =
            [Change::AlterIndex(ready), Change::PutPartitionMap(with_next_epochs(&state, &table)?)];
        if propose(session, state.version(), &changes).await?.is_some() {
            return Ok(true);
        }
    }
    Err(too_many_attempts())
}

async fn entries(
    session: &mut SessionState,
    version: CatalogVersion,
    oid: Oid,
) -> Result<(), Report> {
    let state = session.state();
    let index = state.index(oid).ok_or_else(|| Report::internal("the new index has gone"))?;
    let table = state
        .table(index.table)
        .ok_or_else(|| Report::internal("the table of the new index has gone"))?;
    if session.schema_changes.is_none() && !index.is_asynchronous() {
        // What they have inserted would be missed.
        progress::advance(session, progress::WAITING, 0);
        session.coordinator.await_users(&state, table.storage).await?;
        progress::advance(session, progress::BUILDING, 0);
    }
    match &index.scope {
        IndexScope::Local => {
            for group in owners(&state, [table.storage]) {
                match session.coordinator.leader(group)?.build_index(version, oid).await? {
                    Ok(rows) => progress::advance(session, progress::BUILDING, rows),
                    Err(_) => return Err(not_unique(session, &state, &table, &index).await),
                }
            }
            Ok(())
        }
        IndexScope::Global { maintenance: Maintenance::Sync, .. } => {
            sync_entries(session, &state, &table, &index).await
        }
        IndexScope::Global { maintenance: Maintenance::Async, .. } => {
            async_entries(session, &state, &index).await
        }
    }
}

/// Names a key that is there twice, as PostgreSQL does; which one is for the rows to tell.
async fn not_unique(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    index: &Index,
) -> Report {
    let detail = match duplicated(session, state, table, index, "true").await {
        Ok(Some(key)) => format!("{key} is duplicated."),
        Ok(None) | Err(_) => "The rows of the table have the same key twice.".to_owned(),
    };
    let mut report = Report::new(
        SqlState::UNIQUE_VIOLATION,
        format!("could not create unique index \"{}\"", index.name),
    )
    .with_detail(detail);
    report.constraint = Some(index.name.clone());
    report
}

/// 23505 when the rows of a table have a key twice that a new deferrable constraint is about.
pub(crate) async fn refuse_duplicates(
    session: &mut SessionState,
    index: Oid,
) -> Result<(), Report> {
    let state = session.state();
    let Some(index) = state.index(index) else { return Ok(()) };
    let Some(table) = state.table(index.table) else { return Ok(()) };
    match duplicated(session, &state, &table, &index, "true").await? {
        Some(_) => Err(not_unique(session, &state, &table, &index).await),
        None => Ok(()),
    }
}

/// Reads the table piece by piece; each row is locked while its entry is written, so that no change
/// slips between.
async fn sync_entries(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Arc<Index>,
) -> Result<(), Report> {
    let target = Arc::new(TargetTable::new(state, table, &session.expression_settings())?);
    let entry = SyncIndex::new(state, index, table, &session.expression_settings())?;
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        progress::advance(session, progress::BUILDING, rows.len() as u64);
        // A piece that waited for a lock while it held others could deadlock with a writer.
        let (keys, wait) = (rows.into_iter().map(|(key, _)| key).collect(), session.lock_wait());
        for key in
            write_entries(session, state, (&target, &entry), keys, wait.with_limit(WaitLimit::Skip))
                .await?
        {
            write_entries(session, state, (&target, &entry), vec![key], wait).await?;
        }
    }
}

/// Answers the keys of the rows that were skipped.
async fn write_entries(
    session: &mut SessionState,
    state: &CatalogState,
    (target, entry): (&TargetTable, &SyncIndex),
    keys: Vec<bytes::Bytes>,
    wait: LockWait,
) -> Result<Vec<bytes::Bytes>, Report> {
    let mut own = Transaction::begin(&session.coordinator).await?;
    let rows = try_lock_keys(
        &mut own,
        target.version,
        target.destination(),
        &keys,
        LockMode::ForShare,
        wait,
    )
    .await?;
    let (mut entries, mut skipped) = (Vec::with_capacity(keys.len()), Vec::new());
    for (key, row) in keys.into_iter().zip(rows) {
        skipped.extend(matches!(row, LockedRow::Skipped).then(|| key.clone()));
        let Some(row) = row.found() else { continue };
        let stored = target.decode(&row.row)?;
        if let Some(entry) = answering(session, target, |_| entry.entry(&stored, &key)).await? {
            let precondition = entry.precondition();
            entries.push((entry.key, entry.value, precondition));
        }
    }
    // A writer that knows the index already may have made a row's entry before the row was locked
    // here.
    let there = existing_entries(session, state, entry, &entries).await?;
    let mut writes = WriteSet::default();
    for ((key, value, precondition), there) in entries.into_iter().zip(there) {
        match there {
            Some(found) if found.row == value => {}
            _ => writes.add(entry.destination(), key, Some(value), precondition),
        }
    }
    match own.commit(state.version(), &mut writes, session.lock_wait()).await? {
        Committed::At(_) => Ok(skipped),
        Committed::Refused(refusal) if matches!(refusal.kind, RefusalKind::Duplicate { .. }) => {
            Err(not_unique(session, state, &target.table, &entry.index).await)
        }
        Committed::Refused(_) => Err(Report::internal("an entry of a new index was refused")),
    }
}

async fn existing_entries(
    session: &SessionState,
    state: &CatalogState,
    entry: &SyncIndex,
    entries: &[(bytes::Bytes, bytes::Bytes, Precondition)],
) -> Result<Vec<Option<FoundRow>>, Report> {
    let destination = entry.destination();
    let mut by_partition: BTreeMap<(GroupId, PartitionId), (PartitionRef, Vec<usize>)> =
        BTreeMap::new();
    for (at, (key, ..)) in entries.iter().enumerate() {
        let (group, partition) = destination.route(key);
        by_partition
            .entry((group, partition.id))
            .or_insert_with(|| (partition, Vec::new()))
            .1
            .push(at);
    }
    let mut found = vec![None; entries.len()];
    let context = ReadContext {
        catalog_version: state.version(),
        at: ReadAt::Newest,
        own: None,
        is_known: false,
        wait: LockWait::FOREVER,
        may_follow: false,
    };
    for ((group, _), (partition, positions)) in by_partition {
        let keys = positions.iter().map(|at| entries[*at].0.clone()).collect();
        let request = GetRequest { context, relation: entry.index.storage, partition, keys };
        let rows = session.coordinator.leader(group)?.get(request).await?;
        for (at, row) in positions.into_iter().zip(rows) {
            found[at] = row;
        }
    }
    Ok(found)
}

/// The feed builds the index by itself: wait until it has everything of now.
async fn async_entries(
    session: &SessionState,
    state: &CatalogState,
    index: &Index,
) -> Result<(), Report> {
    let now = session.coordinator.timestamp().await?;
    for group in owners(state, [index.storage]) {
        let mut attempts = 0;
        while !session
            .coordinator
            .leader(group)?
            .index_fresh(state.version(), index.oid, index.storage, now, FRESH_WAIT_MS, None)
            .await?
        {
            attempts += 1;
            if attempts >= FRESH_ATTEMPTS {
                return Err(Report::new(
                    SqlState::QUERY_CANCELED,
                    format!("index \"{}\" did not become complete in time", index.name),
                ));
            }
        }
    }
    Ok(())
}
