//! Locking rows at their owners.
//!
//! Rows are locked in one order, of workers, partitions and keys, by every statement: two that
//! change the same rows wait for each other and are not in a deadlock. The exception is a
//! [paced](crate::read::source) statement whose functions choose its rows or their actions. It
//! locks each row when its plan gives it.

use std::collections::{BTreeMap, BTreeSet};

use batch::memory::Reservation;
use batch::memory::batch_sizes::RequestSize;
use bytes::Bytes;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, PartitionId, RelationId};
use futures::future::BoxFuture;
use rpc::worker_api::{
    FoundRow, LockMode, LockRequest, LockWait, LockedRow, PartitionRef, WaitLimit,
};
use schema::target_table::TargetTable;
use schema::target_tree::TargetTree;
use schema::write_set::Destination;
use txn::transaction::Transaction;

/// Locks rows at their owners, and answers the newest row for each key, in the keys' order.
pub fn lock_rows<'a>(
    transaction: &'a mut Transaction,
    target: &'a TargetTable,
    keys: Vec<Bytes>,
    mode: LockMode,
    wait: LockWait,
) -> BoxFuture<'a, Result<Vec<Option<FoundRow>>, Report>> {
    Box::pin(async move {
        Ok(try_lock_rows(transaction, target, &keys, mode, wait)
            .await?
            .into_iter()
            .map(LockedRow::found)
            .collect())
    })
}

/// As [`lock_rows`], and reports which rows SKIP LOCKED has left out.
pub(crate) async fn try_lock_rows(
    transaction: &mut Transaction,
    target: &TargetTable,
    keys: &[Bytes],
    mode: LockMode,
    wait: LockWait,
) -> Result<Vec<LockedRow>, Report> {
    let locked =
        try_lock_keys(transaction, target.version, target.destination(), keys, mode, wait).await?;
    let copies = locked
        .iter()
        .filter_map(|row| mirror_key(target, row).transpose())
        .collect::<Result<_, _>>()?;
    lock_mirror(transaction, target, copies, (mode, wait)).await.map(|()| locked)
}

fn mirror_key(target: &TargetTable, row: &LockedRow) -> Result<Option<Bytes>, Report> {
    let (Some(mirror), LockedRow::Found(found)) = (&target.mirror, row) else { return Ok(None) };
    mirror.key(&target.decode(&found.row)?).map(Some)
}

/// Locks the copies of locked rows, so that the locks still hold when the mirror has replaced the
/// table. Any other transaction that holds one is about to end.
async fn lock_mirror(
    transaction: &mut Transaction,
    target: &TargetTable,
    keys: Vec<Bytes>,
    (mode, wait): (LockMode, LockWait),
) -> Result<(), Report> {
    let Some(mirror) = &target.mirror else { return Ok(()) };
    let wait = if matches!(wait.limit, WaitLimit::No | WaitLimit::Skip) {
        wait.with_limit(WaitLimit::Forever)
    } else {
        wait
    };
    Box::pin(lock_keys(transaction, target.version, mirror.destination(), keys, mode, wait))
        .await
        .map(drop)
}

/// Locks the copy of a row that the point path has locked.
pub(crate) async fn lock_copy(
    transaction: &mut Transaction,
    target: &TargetTable,
    row: &FoundRow,
    how: (LockMode, LockWait),
) -> Result<(), Report> {
    let key = mirror_key(target, &LockedRow::Found(row.clone()))?;
    lock_mirror(transaction, target, Vec::from_iter(key), how).await
}

/// Locks keys that no row has, and that stand for the values of a constraint.
pub(crate) async fn lock_values(
    transaction: &mut Transaction,
    target: &TargetTable,
    keys: Vec<Bytes>,
    (mode, wait): (LockMode, LockWait),
) -> Result<(), Report> {
    try_lock_keys(transaction, target.version, target.destination(), &keys, mode, wait).await?;
    lock_mirror(transaction, target, keys, (mode, wait)).await
}

/// Locks rows of several tables, in the order of their oids. `take` is given each answer as it
/// comes, with the index of its row.
pub(crate) async fn lock_each_tree_row(
    transaction: &mut Transaction,
    targets: &TargetTree,
    rows: &[(Oid, Bytes)],
    how: (LockMode, LockWait),
    mut take: impl FnMut(usize, LockedRow) -> Result<(), Report>,
) -> Result<(), Report> {
    let tables: BTreeSet<Oid> = rows.iter().map(|(table, _)| *table).collect();
    for table in tables {
        let target = &targets.member(table)?.target;
        let keys = by_partition(
            target.destination(),
            (0..rows.len()).filter(|at| rows[*at].0 == table),
            |at| &rows[at].1,
        );
        let mut copies = Vec::new();
        let noting = |at, row: LockedRow| {
            copies.extend(mirror_key(target, &row)?);
            take(at, row)
        };
        lock_each(transaction, (target.version, target.destination().relation), keys, how, noting)
            .await?;
        lock_mirror(transaction, target, copies, how).await?;
    }
    Ok(())
}

/// As [`lock_rows`], for any relation: the entries of a global index too.
pub(crate) async fn lock_keys(
    transaction: &mut Transaction,
    version: CatalogVersion,
    destination: Destination<'_>,
    keys: Vec<Bytes>,
    mode: LockMode,
    wait: LockWait,
) -> Result<Vec<Option<FoundRow>>, Report> {
    let locked = try_lock_keys(transaction, version, destination, &keys, mode, wait).await?;
    Ok(locked.into_iter().map(LockedRow::found).collect())
}

/// As [`lock_keys`], and reports which keys SKIP LOCKED has left out.
pub async fn try_lock_keys(
    transaction: &mut Transaction,
    version: CatalogVersion,
    destination: Destination<'_>,
    keys: &[Bytes],
    mode: LockMode,
    wait: LockWait,
) -> Result<Vec<LockedRow>, Report> {
    if let [key] = keys {
        let (relation, place) = ((version, destination.relation), destination.route(key));
        return lock_up_to(transaction, relation, place, keys.to_vec(), (mode, wait), None).await;
    }
    let mut locked = vec![LockedRow::Missing; keys.len()];
    let memory = Reservation::new("the locked rows");
    let take = |at: usize, row: LockedRow| {
        memory.grow(bytes_of(&row))?;
        locked[at] = row;
        Ok(())
    };
    let keys = by_partition(destination, 0..keys.len(), |at| &keys[at]);
    lock_each(transaction, (version, destination.relation), keys, (mode, wait), take).await?;
    Ok(locked)
}

/// Keys with their indexes, in the order in which they are locked.
type OrderedKeys<'a> = BTreeMap<(GroupId, PartitionId), (PartitionRef, Vec<(&'a Bytes, usize)>)>;

fn by_partition<'a>(
    destination: Destination<'_>,
    indexes: impl Iterator<Item = usize>,
    key_of: impl Fn(usize) -> &'a Bytes,
) -> OrderedKeys<'a> {
    let mut ordered = OrderedKeys::new();
    for at in indexes {
        let (group, partition) = destination.route(key_of(at));
        ordered
            .entry((group, partition.id))
            .or_insert_with(|| (partition, Vec::new()))
            .1
            .push((key_of(at), at));
    }
    ordered.values_mut().for_each(|(_, keys)| keys.sort_unstable());
    ordered
}

/// Each answer carries the rows, so the number of keys in a request follows the size of the rows
/// before.
async fn lock_each(
    transaction: &mut Transaction,
    (version, relation): (CatalogVersion, RelationId),
    ordered: OrderedKeys<'_>,
    how: (LockMode, LockWait),
    mut take: impl FnMut(usize, LockedRow) -> Result<(), Report>,
) -> Result<(), Report> {
    let mut size = RequestSize::default();
    for ((group, _), (partition, keys)) in ordered {
        let mut rest = keys.as_slice();
        while !rest.is_empty() {
            let (now, later) = rest.split_at(size.keys().min(rest.len()));
            rest = later;
            let wanted = now.iter().map(|(key, _)| Bytes::clone(key)).collect();
            let rows =
                lock_at(transaction, version, relation, (group, partition), wanted, how).await?;
            size.answered(now.len(), rows.iter().map(bytes_of).sum());
            now.iter().zip(rows).try_for_each(|((_, at), row)| take(*at, row))?;
        }
    }
    Ok(())
}

fn bytes_of(row: &LockedRow) -> usize {
    if let LockedRow::Found(found) = row { found.row.len() } else { 0 }
}

/// Locks keys of one partition at its owner.
pub async fn lock_at(
    transaction: &mut Transaction,
    version: CatalogVersion,
    relation: RelationId,
    (group, partition): (GroupId, PartitionRef),
    keys: Vec<Bytes>,
    how: (LockMode, LockWait),
) -> Result<Vec<LockedRow>, Report> {
    lock_up_to(transaction, (version, relation), (group, partition), keys, how, None).await
}

/// SKIP LOCKED in one call: locks up to `wanted` of the leading rows that share a partition.
/// Answers for the rows that it has looked at, or `None` if the table has a mirror.
pub(crate) async fn lock_first_free(
    transaction: &mut Transaction,
    targets: &TargetTree,
    rows: &[(Oid, Bytes)],
    how: (LockMode, LockWait),
    wanted: usize,
) -> Result<Option<Vec<LockedRow>>, Report> {
    let Some((table, first)) = rows.first() else { return Ok(None) };
    let target = &targets.member(*table)?.target;
    if target.mirror.is_some() {
        return Ok(None);
    }
    let destination = target.destination();
    let place = destination.route(first);
    let together =
        rows.iter().take_while(|(own, key)| own == table && destination.route(key) == place);
    let keys = together.map(|(_, key)| key.clone()).collect();
    let relation = (target.version, destination.relation);
    let mut answers =
        lock_up_to(transaction, relation, place, keys, how, u32::try_from(wanted).ok()).await?;
    let mut locked = (0..answers.len()).filter(|at| answers[*at] != LockedRow::Skipped);
    if let Some(last) = locked.nth(wanted - 1) {
        answers.truncate(last + 1);
    }
    Ok(Some(answers))
}

async fn lock_up_to(
    transaction: &mut Transaction,
    (version, relation): (CatalogVersion, RelationId),
    (group, partition): (GroupId, PartitionRef),
    keys: Vec<Bytes>,
    (mode, wait): (LockMode, LockWait),
    rows_max: Option<u32>,
) -> Result<Vec<LockedRow>, Report> {
    transaction.note_looked_up(relation, (group, partition), keys.iter().map(|key| &key[..]));
    let known = transaction.touch(group);
    let request = LockRequest {
        catalog_version: version,
        transaction: transaction.id(),
        relation,
        partition,
        keys,
        mode,
        wait,
        rows_max,
        may_depend: false,
        is_known: known.get(),
        stage: transaction.stage(),
    };
    let rows = transaction.coordinator().leader(group)?.lock(request).await?;
    known.set();
    Ok(rows)
}
