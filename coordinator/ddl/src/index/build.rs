//! Online index builds.
//!
//! An index on a table that may have rows is built in three steps. It is proposed as *building*,
//! which raises the epochs of the table's partitions, so that every write planned without the index
//! is refused and planned again. Then its entries are written: by the groups of its table, all at
//! once, or by its feed if it is asynchronous. Finally it is marked *ready*.
//!
//! Only a session can call user-defined functions, so the entries of an index with those are
//! written here, each while its row is locked. So are those that span groups during an upgrade.

use executor::routine_calls::answering;
use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::{Index, IndexScope, IndexState, Maintenance, Table};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::{Report, Violation};
use common::ids::{CatalogVersion, GroupId, Oid, PartitionId};
use common::sqlstate::SqlState;
use executor::constraints::unique_keys::duplicated;
use executor::inner_queries::has_row;
use executor::locks::lock_rows::try_lock_keys;
use executor::session::SessionState;
use executor::session::definer::{AsOwner, is_superuser_job};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rpc::worker_api::{
    FoundRow, GetRequest, LockMode, LockWait, LockedRow, PartitionRef, Precondition, ReadAt,
    ReadContext, WaitLimit,
};
use schema::privileges::check_computation;
use schema::sync_index::SyncIndex;
use schema::target_table::TargetTable;
use schema::write_set::{RefusalKind, WriteSet};
use syntax::ast::{ObjectName, Source};
use txn::transaction::{Committed, Transaction};

use crate::change::proposal::{
    ATTEMPTS_MAX, propose, propose_now, too_many_attempts, with_next_epochs,
};
use crate::change::row_batches::RowBatches;
use crate::index::graphs;
use crate::index::progress::{self, Progress};
use crate::index::transactional_build;
use txn::maintenance::owners;

/// How long the owners of an asynchronous index are asked to wait at a time.
const FRESH_WAIT_MS: u32 = 10_000;

/// How often they may refuse without having waited.
const REFUSALS_MAX: usize = 360;

/// Makes the entries of a proposed index and lets readers use it; drops it when that fails.
pub(crate) async fn build(
    session: &mut SessionState,
    version: CatalogVersion,
    index: Oid,
    command: &str,
) -> Result<(), Report> {
    build_into(session, version, (index, IndexState::Ready), command).await
}

/// The same for an index that nothing may rely on yet: a copy before it replaces the original, or
/// that of a partitioned table before all partitions have theirs.
pub(super) async fn build_unused(
    session: &mut SessionState,
    version: CatalogVersion,
    index: Oid,
    command: &str,
) -> Result<(), Report> {
    build_into(session, version, (index, IndexState::Building), command).await
}

/// Lets readers and constraints use an index that [`build_unused`] has built.
pub(super) async fn put_to_use(session: &SessionState, index: Oid) -> Result<(), Report> {
    complete(session, (index, IndexState::Ready), None).await.map(drop)
}

/// 55000 for an index whose build was interrupted. Its table may have duplicates.
pub(crate) fn require_valid(index: &Index) -> Result<(), Report> {
    if index.state == IndexState::Ready {
        return Ok(());
    }
    let message = format!("index \"{}\" is not valid", index.name);
    Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Drop the index, and create it again."))
}

async fn build_into(
    session: &mut SessionState,
    version: CatalogVersion,
    (index, end): (Oid, IndexState),
    command: &str,
) -> Result<(), Report> {
    let _shown =
        session.state().index(index).map(|index| Progress::begin(session, &index, command));
    if session.schema_changes.is_some() {
        // A failure ends the transaction, and the index with it.
        check_functions(session, index).await?;
        own_entries(session, version, index).await?;
        return complete(session, (index, end), None).await.map(drop);
    }
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let before = partitions(&state, index);
        let made = match check_functions(session, index).await {
            Ok(()) => entries(session, version.max(state.version()), index).await,
            refused => refused,
        };
        let Err(error) = made else {
            if complete(session, (index, end), Some(&before)).await? {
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
            if let Err(second) = propose_now(session, &[Change::DropIndex(index)]).await {
                tracing::warn!(
                    error = %second,
                    "an index that could not be built could not be dropped"
                );
            }
        }
        return Err(error);
    }
    Err(too_many_attempts())
}

/// 42501 if the table has rows, and its owner may not execute a function of the index. Workers
/// check nothing. A job only builds again what has been accepted.
async fn check_functions(session: &mut SessionState, oid: Oid) -> Result<(), Report> {
    let state = session.state();
    let Some(index) = state.index(oid).filter(|_| !is_superuser_job(session)) else {
        return Ok(());
    };
    let Some(table) = state.table(index.table) else { return Ok(()) };
    let mut reader = session.expression_settings().for_definition();
    reader.role = state.owner(table.oid);
    let checked =
        index.computations().try_for_each(|it| check_computation(&state, &table, it, &reader));
    let Err(refused) = checked else { return Ok(()) };
    let rows = Source::only(ObjectName::of_oid(table.oid));
    if Box::pin(has_row(session, rows, true.into())).await? { Err(refused) } else { Ok(()) }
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
    // A foreign key reads through the index at the block's snapshot, whatever a row's version.
    let keeps_snapshot = session.transaction.work().is_some_and(|it| it.kept_snapshot().is_some());
    match &index.scope {
        _ if is_own && !is_written => Ok(()),
        // Until its feed has completed it, the table is read instead.
        IndexScope::Global { maintenance: Maintenance::Async, .. } => {
            transactional_build::check_rows(session, &state, &table, &index).await
        }
        IndexScope::Global { maintenance: Maintenance::Sync, .. }
            if is_written || keeps_snapshot || index.calls_routines() || !state.is_upgraded() =>
        {
            transactional_build::write_entries(session, &state, &table, &index).await
        }
        _ if index.is_vector() && index.computations().next().is_none() => {
            entries(session, version, oid).await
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
async fn complete(
    session: &SessionState,
    (oid, end): (Oid, IndexState),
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
        if end == IndexState::Building {
            return Ok(true);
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
        IndexScope::Local if index.is_vector() => {
            // It has no entries, but its expressions must not fail for any row.
            if index.computations().next().is_some() {
                build_in_groups(session, version, oid, owners(&state, [table.storage])).await?;
            }
            graphs::await_built(session, version, &table, &index).await
        }
        IndexScope::Local => {
            match build_in_groups(session, version, oid, owners(&state, [table.storage])).await? {
                true => Ok(()),
                false => Err(not_unique(session, &state, &table, &index).await),
            }
        }
        IndexScope::Global { maintenance: Maintenance::Sync, .. } => {
            let is_spread = owners(&state, [table.storage, index.storage]).len() > 1;
            if index.calls_routines() || (is_spread && !state.is_upgraded()) {
                return sync_entries(session, &state, &table, &index).await;
            }
            // An entry is compared with the versions that its key has got since its row was read.
            let _versions =
                session.coordinator.snapshots.keep(session.coordinator.timestamp().await?);
            match build_in_groups(session, version, oid, owners(&state, [table.storage])).await? {
                true => Ok(()),
                false => Err(not_unique(session, &state, &table, &index).await),
            }
        }
        IndexScope::Global { maintenance: Maintenance::Async, .. } => {
            async_entries(session, &state, &index).await?;
            transactional_build::check_rows(session, &state, &table, &index).await
        }
    }
}

/// Has groups write their entries at the same time. Returns false if one has met a duplicate. It
/// waits for all of them, so that none writes entries of an index that is being dropped.
pub(crate) async fn build_in_groups(
    session: &mut SessionState,
    version: CatalogVersion,
    oid: Oid,
    groups: impl IntoIterator<Item = GroupId>,
) -> Result<bool, Report> {
    let leaders = groups.into_iter().map(|group| session.coordinator.leader(group));
    let leaders = leaders.collect::<Result<Vec<_>, _>>()?;
    let wait = Some(session.lock_wait());
    let mut builds: FuturesUnordered<_> =
        leaders.iter().map(|leader| leader.build_index(version, oid, wait)).collect();
    let mut outcome = Ok(true);
    while let Some(built) = builds.next().await {
        if let Ok(Ok(rows)) = built {
            progress::advance(session, progress::BUILDING, rows);
        } else if matches!(outcome, Ok(true)) {
            outcome = built.map(|_| false);
        }
    }
    outcome
}

/// Names a duplicated key, as PostgreSQL does. The key is found by reading the rows.
async fn not_unique(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    index: &Index,
) -> Report {
    let report = could_not_create(&index.name);
    let Ok(mut owner) = AsOwner::of(session, table.oid) else { return report };
    match duplicated(&mut owner, state, table, index, true.into()).await {
        Ok(Some(key)) => report.with_violation(Violation::Duplicate { key, is_new: false }),
        Ok(None) | Err(_) => report.with_detail("The rows of the table have the same key twice."),
    }
}

pub(crate) fn could_not_create(index: &str) -> Report {
    let message = format!("could not create unique index \"{index}\"");
    Report::new(SqlState::UNIQUE_VIOLATION, message)
        .with(|fields| fields.constraint = Some(index.to_owned()))
}

/// The error of building an index, from that of the write that met a duplicate key.
pub(crate) fn duplicate_in_build(index: &str, of_write: Option<&Report>) -> Report {
    let report = could_not_create(index);
    match of_write.and_then(Report::violation) {
        Some(Violation::Duplicate { key, .. }) => {
            report.with_violation(Violation::Duplicate { key: key.clone(), is_new: false })
        }
        _ => report,
    }
}

/// 23505 when the rows of a table have a key twice that a new deferrable constraint is about.
pub(crate) async fn refuse_duplicates(
    session: &mut SessionState,
    index: Oid,
) -> Result<(), Report> {
    let state = session.state();
    let Some(index) = state.index(index) else { return Ok(()) };
    let Some(table) = state.table(index.table) else { return Ok(()) };
    match duplicated(session, &state, &table, &index, true.into()).await? {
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
    let session = &mut *AsOwner::of(session, target.table.oid)?;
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
    let committed = own.commit(state.version(), &mut writes, session.lock_wait()).await;
    txn::commit_phase::end();
    match committed? {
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

/// Waits until the feed, which builds the index by itself, has everything of now. That takes as
/// long as the table is large, so only a cancel or `statement_timeout` ends the wait.
async fn async_entries(
    session: &SessionState,
    state: &CatalogState,
    index: &Index,
) -> Result<(), Report> {
    let mut now = session.coordinator.timestamp().await?;
    for group in owners(state, [index.storage]) {
        let mut refusals = 0;
        let mut asked = tokio::time::Instant::now();
        while !session
            .coordinator
            .leader(group)?
            .index_fresh(state.version(), index.oid, index.storage, now, FRESH_WAIT_MS)
            .await?
        {
            // An early refusal means that the feed has built the index from a later snapshot.
            if asked.elapsed().as_millis() < u128::from(FRESH_WAIT_MS) {
                now = session.coordinator.timestamp().await?;
                refusals += 1;
            }
            asked = tokio::time::Instant::now();
            if refusals >= REFUSALS_MAX {
                return Err(Report::new(
                    SqlState::QUERY_CANCELED,
                    format!("index \"{}\" did not become complete in time", index.name),
                ));
            }
        }
    }
    Ok(())
}
