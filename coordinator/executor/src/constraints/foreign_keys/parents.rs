//! Referenced rows: looked up by the referenced columns, and locked so that they stay.
//!
//! A row is found by the table's own key, or by the entry of the constraint's unique index. Rows
//! that no other transaction holds are locked with one message for each owner. If another
//! transaction is changing a row, its existence is checked before waiting for its lock: a row that
//! is still being inserted does not exist.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{Index, IndexScope};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::column_reference;
use common::ids::{GroupId, Oid, PartitionId, RelationId, Timestamp};
use common::types::Scalar;
use futures::future::try_join_all;
use rpc::worker_api::{
    FoundRow, GetRequest, LockMode, LockedRow, PartitionRef, ReadAt, Reading, WaitLimit,
};
use schema::foreign_keys::{CompiledKey, attnums_in_partition};
use schema::isolation::concurrent_change;
use schema::partition_routing::PartitionRouter;
use schema::schema_view::SchemaView;
use schema::sync_index::table_key;
use schema::target_table::{TargetTable, position};
use syntax::ast::{Expr, ObjectName, Query, Select, Source, Test};
use txn::coordinator::Coordinator;

use super::ATTEMPTS_MAX;
use crate::constraints::exclusion::rows_in_newest;
use crate::locks::lock_rows::{lock_rows, try_lock_rows};
use crate::point::is_lossless;
use crate::session::SessionState;
use crate::stale_map::stale;

/// A referenced row that is wanted.
#[derive(Clone)]
pub(super) struct ParentKey {
    /// Values of the referenced columns.
    pub values: Vec<Datum>,
    pub canonical: Bytes,
}

/// Where a row or an index entry is stored.
struct Location {
    group: GroupId,
    partition: PartitionRef,
    key: Bytes,
}

/// Locks the wanted rows against changes of their keys; returns which of them exist.
pub(super) async fn lock(
    session: &mut SessionState,
    key: &CompiledKey,
    wanted: &[ParentKey],
) -> Result<Vec<bool>, Report> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let (view, named) = (session.view(), key.definition.referenced);
    let whole = target_of(session, &view, named)?;
    let referenced = &key.definition.referenced_columns;
    if !whole.table.is_declaratively_partitioned() {
        return lock_in(session, key, (&whole, referenced), wanted).await;
    }
    // The columns may have been renamed since the key was compiled.
    let name = |attnum: &i16| whole.table.column(*attnum).map(|column| column.name.clone());
    let names: Vec<String> =
        referenced.iter().map(name).collect::<Option<_>>().ok_or_else(stale)?;
    let Some(router) = PartitionRouter::new(view.state(), &whole.table, &names) else {
        return lock_in(session, key, (&whole, referenced), wanted).await;
    };
    let mut by_partition: BTreeMap<Oid, Vec<usize>> = BTreeMap::new();
    for (at, wanted) in wanted.iter().enumerate() {
        if let Some(partition) =
            router.find(&wanted.values.iter().cloned().enumerate().collect())?
        {
            by_partition.entry(partition).or_default().push(at);
        }
    }
    let mut is_there = vec![false; wanted.len()];
    for (partition, positions) in by_partition {
        let own: Vec<ParentKey> = positions.iter().map(|at| wanted[*at].clone()).collect();
        let target = target_of(session, &view, partition)?;
        let attnums = attnums_in_partition(&target.table, &names)?;
        positions
            .into_iter()
            .zip(lock_in(session, key, (&target, &attnums), &own).await?)
            .for_each(|(at, found)| is_there[at] = found);
    }
    Ok(is_there)
}

fn target_of(
    session: &SessionState,
    view: &SchemaView,
    table: Oid,
) -> Result<Arc<TargetTable>, Report> {
    session.target_table(view, table)?.ok_or_else(stale)
}

/// The same in a table that holds rows, and has the `referenced` columns under these attnums.
async fn lock_in(
    session: &mut SessionState,
    key: &CompiledKey,
    (target, referenced): (&TargetTable, &[i16]),
    wanted: &[ParentKey],
) -> Result<Vec<bool>, Report> {
    let lookup = Lookup::new(key, target, referenced)?;
    let mut rows = if lookup.is_exact() {
        let key_of = |wanted| lookup.encoded(&target.table.partitioning.key, wanted);
        let keys: Vec<Bytes> = wanted.iter().map(key_of).collect::<Result<_, _>>()?;
        if keys.iter().all(|key| session.transaction.has_inserted(target.table.storage, key)) {
            return Ok(vec![true; keys.len()]);
        }
        lock_those_there(session, target, keys).await?
    } else {
        Box::pin(lock_matching(session, key, (&lookup, referenced), wanted)).await?
    };
    if let Some(snapshot) = session.transaction.snapshot().map(|snapshot| snapshot.at()) {
        let is_partition = target.table.oid != key.definition.referenced;
        Box::pin(within_snapshot(session, (&lookup, is_partition), wanted, snapshot, &mut rows))
            .await?;
    }
    Ok(rows.iter().map(Option::is_some).collect())
}

/// If a referenced row is found by encoding the referenced values as the table's key: for each
/// column of that key, its position among them.
pub(super) fn order_in_own_key(key: &CompiledKey, target: &TargetTable) -> Option<Vec<usize>> {
    let lookup = Lookup::new(key, target, &key.referenced_in(&target.table).ok()?).ok()?;
    lookup.is_exact().then_some(lookup.order)
}

/// Locks rows that may turn out to have other values than they were looked up by.
async fn lock_matching(
    session: &mut SessionState,
    key: &CompiledKey,
    (lookup, referenced): (&Lookup<'_>, &[i16]),
    wanted: &[ParentKey],
) -> Result<Vec<Option<FoundRow>>, Report> {
    let target = lookup.target;
    let values = |stored: Vec<Datum>| -> Vec<Datum> {
        referenced.iter().map(|attnum| stored[position(*attnum)].clone()).collect()
    };
    let mut rows: Vec<Option<FoundRow>> = vec![None; wanted.len()];
    let mut pending: Vec<usize> = (0..wanted.len()).collect();
    for _ in 0..ATTEMPTS_MAX {
        if pending.is_empty() {
            break;
        }
        let asked: Vec<&ParentKey> = pending.iter().map(|at| &wanted[*at]).collect();
        let keys = lookup.row_keys(session, &asked, ReadAt::Newest).await?;
        let there: Vec<(usize, Bytes)> =
            pending.iter().zip(keys).filter_map(|(at, key)| Some((*at, key?))).collect();
        let locked =
            lock_those_there(session, target, there.iter().map(|(_, key)| key.clone()).collect())
                .await?;
        let mut again = Vec::new();
        for ((at, _), found) in there.into_iter().zip(locked) {
            match found {
                Some(found)
                    if key.canonical(&values(target.decode(&found.row)?))?
                        == wanted[at].canonical =>
                {
                    rows[at] = Some(found);
                }
                // An index with a collation of its own has found a value that only it holds equal.
                Some(found)
                    if let Some(index) = &lookup.index
                        && lookup.entry_key(index, &values(target.decode(&found.row)?))?
                            == lookup.entry_key(index, &wanted[at].values)? => {}
                // By its own key a row is there or not; an entry may have changed since it was
                // read.
                _ if lookup.index.is_some() => again.push(at),
                _ => {}
            }
        }
        pending = again;
    }
    if pending.is_empty() { Ok(rows) } else { Err(concurrent_change(false)) }
}

/// A transaction that keeps its snapshot sees what is referenced there: what came later is not
/// there; what went later, or has other keys since, is a conflict. As in PostgreSQL, a key to a
/// declaratively partitioned table also finds, and locks, the rows that came later.
async fn within_snapshot(
    session: &SessionState,
    (lookup, is_partition): (&Lookup<'_>, bool),
    wanted: &[ParentKey],
    snapshot: Timestamp,
    rows: &mut [Option<FoundRow>],
) -> Result<(), Report> {
    let is_newer = |row: &FoundRow| row.version > snapshot && row.version != Timestamp::MAX;
    let is_doubtful = |at: &usize| rows[*at].as_ref().is_none_or(is_newer);
    let doubtful: Vec<usize> = (0..wanted.len()).filter(is_doubtful).collect();
    if doubtful.is_empty() {
        return Ok(());
    }
    let asked: Vec<&ParentKey> = doubtful.iter().map(|at| &wanted[*at]).collect();
    let mut seen = lookup.seen(session, &asked, (ReadAt::Snapshot(snapshot), snapshot)).await?;
    let locked = doubtful.iter().zip(&mut seen).filter(|(at, _)| rows[**at].is_some());
    let locked = locked.map(|(at, seen)| (&wanted[*at], seen)).collect();
    lookup.confirm(session, locked, snapshot).await?;
    for (at, seen) in doubtful.into_iter().zip(seen) {
        match (&rows[at], seen) {
            (None, Some(_)) => return Err(concurrent_change(false)),
            (Some(now), Some(seen)) if !lookup.target.has_same_keys(&now.row, &seen.row)? => {
                return Err(concurrent_change(false));
            }
            (Some(_), None) if !is_partition => rows[at] = None,
            (Some(_), _) | (None, None) => {}
        }
    }
    Ok(())
}

/// Locks rows, and waits for those that exist and that another transaction holds.
async fn lock_those_there(
    session: &mut SessionState,
    target: &TargetTable,
    keys: Vec<Bytes>,
) -> Result<Vec<Option<FoundRow>>, Report> {
    let (wait, coordinator) = (session.lock_wait(), &session.coordinator);
    let none = || Report::internal("a foreign key is checked outside of a transaction");
    let transaction = session.transaction.transaction(coordinator).await?.ok_or_else(none)?;
    let skip = wait.with_limit(WaitLimit::Skip);
    let mut locked = try_lock_rows(transaction, target, &keys, LockMode::ForKeyShare, skip).await?;
    let skipped: Vec<usize> =
        (0..keys.len()).filter(|at| locked[*at] == LockedRow::Skipped).collect();
    if !skipped.is_empty() {
        let reading = Reading {
            catalog_version: target.version,
            at: ReadAt::Newest,
            own: Some(transaction.reading()),
            wait,
            may_follow: false,
        };
        let locations =
            skipped.iter().map(|at| Some(location_in(target, keys[*at].clone()))).collect();
        let seen = get(coordinator, &reading, target.table.storage, locations).await?;
        let (waited, absent): (Vec<_>, Vec<_>) =
            skipped.into_iter().zip(seen).partition(|(_, row)| row.is_some());
        for (at, _) in absent {
            locked[at] = LockedRow::Missing;
        }
        let waited: Vec<usize> = waited.into_iter().map(|(at, _)| at).collect();
        let wanted = waited.iter().map(|at| keys[*at].clone()).collect();
        let rows = lock_rows(transaction, target, wanted, LockMode::ForKeyShare, wait).await?;
        for (at, row) in waited.into_iter().zip(rows) {
            locked[at] = row.map_or(LockedRow::Missing, LockedRow::Found);
        }
    }
    Ok(locked.into_iter().map(LockedRow::found).collect())
}

fn location_in(target: &TargetTable, key: Bytes) -> Location {
    let (group, partition) = target.destination().route(&key);
    Location { group, partition, key }
}

/// Whether the row at a key of the referencing table still references these values. If the table
/// has got another key space since, that key means nothing, and any row counts.
pub(super) async fn still_references(
    session: &mut SessionState,
    key: &CompiledKey,
    (storage, row): (RelationId, &Bytes),
    values: &[Datum],
) -> Result<bool, Report> {
    let found = session.view().target_table(key.child, &session.expression_settings())?;
    let target = found.ok_or_else(|| Report::internal("a referencing table has gone"))?;
    if target.table.storage != storage {
        return Box::pin(any_references(session, key, values)).await;
    }
    let reading = session.reading(target.version, ReadAt::Newest);
    let locations = vec![Some(location_in(&target, row.clone()))];
    let found =
        get(&session.coordinator, &reading, target.table.storage, locations).await?.pop().flatten();
    match found {
        Some(found) => Ok(key.child_values(&target.decode(&found.row)?) == values),
        None => Ok(false),
    }
}

/// Whether any row of the referencing table has these values.
async fn any_references(
    session: &mut SessionState,
    key: &CompiledKey,
    values: &[Datum],
) -> Result<bool, Report> {
    let (mut conditions, mut parameters) = (Vec::new(), Vec::new());
    for ((attnum, ty), value) in key.definition.columns.iter().zip(&key.child_types).zip(values) {
        let column = Expr::column([column_reference(*attnum)]);
        if value.is_null() {
            conditions.push(column.is(Test::Null));
        } else {
            parameters.push((ty.without_alias().without_typmod(), value.clone()));
            conditions.push(column.by_built_in("=", Expr::parameter(parameters.len())));
        }
    }
    let rows = Select::of([Expr::number(1)]).reading(Source::only(ObjectName::of_oid(key.child)));
    let query = Query::from(rows.filtered(Expr::all(conditions))).limited(1);
    Ok(!rows_in_newest(session, query, parameters, &[Scalar::Int4.into()]).await?.is_empty())
}

/// How referenced rows are found.
struct Lookup<'a> {
    target: &'a TargetTable,
    /// For each column of the key, or of the index, its position among the referenced columns.
    order: Vec<usize>,
    /// The index, unless the table's own key is referenced.
    index: Option<Arc<Index>>,
}

impl<'a> Lookup<'a> {
    fn new(key: &CompiledKey, target: &'a TargetTable, referenced: &[i16]) -> Result<Self, Report> {
        let gone = || Report::internal("what a foreign key rests on has gone");
        let attnums = |index: &Index| -> Vec<i16> {
            index.columns.iter().map(|column| column.attnum).collect()
        };
        // A partition has a key of its own over the same columns.
        let is_it = |oid: Oid, columns: &[i16]| match target.table.oid == key.definition.referenced
        {
            true => oid == key.definition.unique,
            false => {
                columns.len() == referenced.len()
                    && columns.iter().all(|attnum| referenced.contains(attnum))
            }
        };
        let key_columns = &target.table.partitioning.key_columns;
        let (attnums, index) = if target.key_constraint.is_some_and(|oid| is_it(oid, key_columns)) {
            (Cow::Borrowed(key_columns.as_slice()), None)
        } else {
            let index = target
                .unique_indexes
                .iter()
                .find(|index| index.predicate.is_none() && is_it(index.oid, &attnums(index)));
            index.map(|index| (attnums(index).into(), Some(Arc::clone(index)))).ok_or_else(gone)?
        };
        let order = attnums.iter().map(|attnum| referenced.iter().position(|a| a == attnum));
        Ok(Self { target, order: order.collect::<Option<_>>().ok_or_else(gone)?, index })
    }

    /// Whether a row that it finds has the wanted values.
    fn is_exact(&self) -> bool {
        let target = self.target;
        self.index.is_none()
            && target.key_positions.iter().all(|at| is_lossless(target.row_types[*at]))
    }

    fn ordered<'v>(&self, values: &'v [Datum]) -> Cow<'v, [Datum]> {
        if self.order.iter().copied().eq(0..values.len()) {
            return values.into();
        }
        self.order.iter().map(|at| values[*at].clone()).collect()
    }

    /// The keys of the rows in their table; `None` for one that is not there. Those that are found
    /// by the table's own key may be not there.
    async fn row_keys(
        &self,
        session: &SessionState,
        wanted: &[&ParentKey],
        at: ReadAt,
    ) -> Result<Vec<Option<Bytes>>, Report> {
        let Some(index) = &self.index else {
            return wanted
                .iter()
                .map(|wanted| self.encoded(&self.target.table.partitioning.key, wanted).map(Some))
                .collect();
        };
        let entries = self.entries(session, index, wanted, at).await?;
        entries
            .into_iter()
            .map(|entry| entry.map(|entry| table_key(&entry.row)).transpose())
            .collect()
    }

    /// Corrects the rows that entries have led to in a snapshot. An index that was built after the
    /// snapshot knows only the versions that its build found, so such a row may have had other
    /// values than the wanted ones, or the locked row may have had these without an entry.
    async fn confirm(
        &self,
        session: &SessionState,
        mut found: Vec<(&ParentKey, &mut Option<FoundRow>)>,
        snapshot: Timestamp,
    ) -> Result<(), Report> {
        let Some(index) = &self.index else { return Ok(()) };
        let missing: Vec<&ParentKey> =
            found.iter().filter(|(_, seen)| seen.is_none()).map(|(wanted, _)| *wanted).collect();
        let rows = self.seen(session, &missing, (ReadAt::Newest, snapshot)).await?;
        for ((_, seen), row) in found.iter_mut().filter(|(_, seen)| seen.is_none()).zip(rows) {
            **seen = row;
        }
        for (wanted, seen) in found {
            let Some(row) = seen.as_ref() else { continue };
            let stored = self.target.decode(&row.row)?;
            let values: Vec<Datum> =
                index.columns.iter().map(|it| stored[position(it.attnum)].clone()).collect();
            let key = batch::stored_expression::entry_key(&self.target.table, index, &values)?;
            if key != self.entry_key(index, &wanted.values)? {
                *seen = None;
            }
        }
        Ok(())
    }

    /// The rows as a snapshot has them, with the transaction's own changes. Their entries are read
    /// at `entries_at`.
    async fn seen(
        &self,
        session: &SessionState,
        wanted: &[&ParentKey],
        (entries_at, snapshot): (ReadAt, Timestamp),
    ) -> Result<Vec<Option<FoundRow>>, Report> {
        let at = ReadAt::Snapshot(snapshot);
        let keys = self.row_keys(session, wanted, entries_at).await?;
        let locations =
            keys.into_iter().map(|key| key.map(|key| location_in(self.target, key))).collect();
        let reading = session.reading(self.target.version, at);
        get(&session.coordinator, &reading, self.target.table.storage, locations).await
    }

    async fn entries(
        &self,
        session: &SessionState,
        index: &Index,
        wanted: &[&ParentKey],
        at: ReadAt,
    ) -> Result<Vec<Option<FoundRow>>, Report> {
        let reading = session.reading(self.target.version, at);
        let locations = match &index.scope {
            IndexScope::Global { .. } => {
                let global =
                    self.target.sync_indexes.iter().find(|sync| sync.index.oid == index.oid);
                let global =
                    global.ok_or_else(|| Report::internal("a unique index is not synchronous"))?;
                let location = |wanted: &&ParentKey| {
                    let key = self.entry_key(index, &wanted.values)?;
                    let (group, partition) = global.destination().route(&key);
                    Ok(Some(Location { group, partition, key }))
                };
                wanted.iter().map(location).collect::<Result<Vec<_>, Report>>()?
            }
            IndexScope::Local => wanted
                .iter()
                .map(|wanted| self.local_location(index, wanted))
                .collect::<Result<Vec<_>, Report>>()?,
        };
        if let Some(work) = session.transaction.work() {
            for Location { group, partition, key } in locations.iter().flatten() {
                work.note_looked_up(index.storage, (*group, *partition), [&key[..]]);
            }
        }
        get(&session.coordinator, &reading, index.storage, locations).await
    }

    /// A local unique index has the partition columns among its own, so they determine the
    /// partition.
    fn local_location(
        &self,
        index: &Index,
        wanted: &ParentKey,
    ) -> Result<Option<Location>, Report> {
        let partitioning = &self.target.table.partitioning;
        let value = |attnum: &i16| {
            let at = index.columns.iter().position(|c| c.attnum == *attnum)?;
            wanted.values.get(self.order[at]).cloned()
        };
        // A split point may continue beyond the partition columns.
        let values: Vec<Datum> = partitioning.key_columns.iter().map_while(value).collect();
        if values.len() < partitioning.columns.len() {
            return Err(Report::internal("a local unique index lacks a partition column"));
        }
        let prefix = partitioning.key.probe(&values).map_err(|e| e.report())?;
        let (group, partition) = self.target.destination().route(&prefix);
        let entry = self.entry_key(index, &wanted.values)?;
        let key = [&partition.id.0.to_be_bytes()[..], &entry].concat().into();
        Ok(Some(Location { group, partition, key }))
    }

    fn entry_key(&self, index: &Index, values: &[Datum]) -> Result<Bytes, Report> {
        batch::stored_expression::entry_key(&self.target.table, index, &self.ordered(values))
    }

    fn encoded(
        &self,
        schema: &partition::key::KeySchema,
        wanted: &ParentKey,
    ) -> Result<Bytes, Report> {
        schema.probe(&self.ordered(&wanted.values)).map(Bytes::from).map_err(|e| e.report())
    }
}

/// Keys that are read in one partition, with their positions in the result.
type Asked = (PartitionRef, Vec<(usize, Bytes)>);

/// Reads rows or entries at their owners, all owners at once; `None` where there is no location.
async fn get(
    coordinator: &Coordinator,
    reading: &Reading,
    relation: RelationId,
    locations: Vec<Option<Location>>,
) -> Result<Vec<Option<FoundRow>>, Report> {
    let mut rows = vec![None; locations.len()];
    let mut by_partition: BTreeMap<(GroupId, PartitionId), Asked> = BTreeMap::new();
    for (at, location) in locations.into_iter().enumerate() {
        let Some(Location { group, partition, key }) = location else { continue };
        by_partition
            .entry((group, partition.id))
            .or_insert_with(|| (partition, Vec::new()))
            .1
            .push((at, key));
    }
    let calls = by_partition.into_iter().map(|((group, _), (partition, keys))| async move {
        let context = reading.at_group(group);
        let (positions, keys): (Vec<usize>, Vec<Bytes>) = keys.into_iter().unzip();
        let found = coordinator
            .leader(group)?
            .get(GetRequest { context, relation, partition, keys })
            .await?;
        Ok::<_, Report>((positions, found))
    });
    for (positions, found) in try_join_all(calls).await? {
        for (at, row) in positions.into_iter().zip(found) {
            rows[at] = row;
        }
    }
    Ok(rows)
}
