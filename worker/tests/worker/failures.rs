//! A full disk, a failed sync, and what a restart must find.

use common::ids::{GroupId, Timestamp, TransactionId};
use common::sqlstate::SqlState;
use rpc::catalog_api::{CatalogApi, Undecided};
use rpc::identity::CatalogPosition;
use rpc::worker_api::*;
use storage::disk::FaultPoint;

use crate::cluster::{Cluster, TestTable, row, until};
use crate::transactions::{commit, one_each, prepare, write};

const BRIEFLY: LockWait = LockWait { limit: WaitLimit::Millis(50), ..LockWait::FOREVER };

fn update(cluster: &Cluster, table: &TestTable, id: i64, n: i32) -> Vec<PartitionWrites> {
    vec![cluster.write(table, id, Some(row(id, Some(n), "")), Precondition::None)]
}

/// Commits by itself at worker 1, and gives up on a lock.
async fn statement(cluster: &Cluster, writes: Vec<PartitionWrites>) -> Result<(), SqlState> {
    let request = CommitRequest {
        transaction: None,
        wait: BRIEFLY,
        ..commit(cluster, TransactionId(0), writes)
    };
    cluster.worker(1).commit(request).await.map(drop).map_err(|error| error.sqlstate)
}

async fn lock(
    cluster: &Cluster,
    table: &TestTable,
    transaction: TransactionId,
    ids: &[i64],
    mode: LockMode,
) -> Result<(), SqlState> {
    let (worker, partition) = cluster.route(table, ids[0]);
    let keys = ids.iter().map(|id| table.row_key(*id)).collect();
    let (catalog_version, relation, wait) = (cluster.version(), table.storage, BRIEFLY);
    let request = LockRequest {
        catalog_version,
        transaction,
        relation,
        partition,
        keys,
        mode,
        wait,
        rows_max: None,
        may_depend: false,
        is_known: false,
        stage: 0,
    };
    worker.lock(request).await.map(drop).map_err(|error| error.sqlstate)
}

async fn read(cluster: &Cluster, table: &TestTable, id: i64, at: ReadAt) -> Result<(), SqlState> {
    let (worker, partition) = cluster.route(table, id);
    let request = GetRequest {
        context: cluster.context(at, None),
        relation: table.storage,
        partition,
        keys: vec![table.row_key(id)],
    };
    worker.get(request).await.map(drop).map_err(|error| error.sqlstate)
}

async fn prepared(
    cluster: &Cluster,
    transaction: TransactionId,
    writes: Vec<PartitionWrites>,
) -> Timestamp {
    match cluster.worker(1).prepare(prepare(cluster, transaction, writes)).await.unwrap() {
        PrepareResponse::Prepared(at) => at,
        PrepareResponse::Refused(outcome) => panic!("{outcome:?}"),
    }
}

/// Waits until worker 1 has logged the newest catalog version, as a background task does within
/// seconds of each change.
async fn await_catalog_noted(cluster: &Cluster) {
    until(async || {
        let position = CatalogPosition { version: cluster.version(), ..cluster.cache.position() };
        cluster.log_contains(1, &rmp_serde::to_vec_named(&position).unwrap())
    })
    .await;
}

/// The next append of worker 1 is written, and its sync fails. Call [`await_catalog_noted`] after
/// the last catalog change, or the background task's append may be the one that fails.
async fn fail_next_sync(cluster: &Cluster) {
    // Asking about an unknown transaction appends a durable abort. It waits for any append in
    // progress, and leaves nothing for a periodic sync to do.
    assert_eq!(
        cluster.worker(1).prepare_outcome_of(cluster.begin().await).await.unwrap(),
        PrepareOutcome::Forbidden
    );
    let disk = cluster.disk(1);
    disk.fail_at(FaultPoint { after: disk.operations() + 1, torn_permille: 0 });
}

async fn restart(cluster: &Cluster) {
    cluster.crash(1);
    cluster.open(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_whose_sync_fails_is_in_doubt_until_the_restart() {
    let cluster = Cluster::start_with_faults(1).await;
    let (table, other) = (cluster.table(1).await, cluster.table(1).await);
    await_catalog_noted(&cluster).await;
    let before = cluster.insert(&table, 1, Some(1)).await;
    fail_next_sync(&cluster).await;
    assert_eq!(
        statement(&cluster, update(&cluster, &table, 1, 2)).await,
        Err(SqlState::STATEMENT_COMPLETION_UNKNOWN)
    );
    let after = ReadAt::Snapshot(cluster.now().await);
    for at in [after, ReadAt::Newest] {
        assert_eq!(read(&cluster, &table, 1, at).await, Err(SqlState::IO_ERROR));
        assert_eq!(read(&cluster, &other, 1, at).await, Ok(()));
    }
    assert_eq!(read(&cluster, &table, 1, ReadAt::Snapshot(before)).await, Ok(()));
    assert_eq!(
        lock(&cluster, &table, cluster.begin().await, &[1], LockMode::ForUpdate).await,
        Err(SqlState::IO_ERROR)
    );
    restart(&cluster).await;
    assert_eq!(cluster.n(&table, 1).await, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_aborts_a_prepare_whose_sync_has_failed() {
    let cluster = Cluster::start_with_faults(2).await;
    let table = cluster.table(2).await;
    await_catalog_noted(&cluster).await;
    let (here, there) = one_each(&cluster, &table);
    let transaction = cluster.begin().await;
    write(&cluster, &table, transaction, here, 7).await.unwrap();
    cluster
        .worker(2)
        .prepare(prepare(&cluster, transaction, update(&cluster, &table, there, 7)))
        .await
        .unwrap();
    fail_next_sync(&cluster).await;
    let failed =
        cluster.worker(1).prepare(prepare(&cluster, transaction, Vec::new())).await.unwrap_err();
    assert_eq!(failed.sqlstate, SqlState::STATEMENT_COMPLETION_UNKNOWN);
    assert!(cluster.worker(1).prepare_outcome_of(transaction).await.is_err());
    assert!(cluster.worker(1).decide(transaction, Outcome::Aborted).await.is_err());
    assert_eq!(
        read(&cluster, &table, here, ReadAt::Snapshot(cluster.now().await)).await,
        Err(SqlState::IO_ERROR)
    );
    restart(&cluster).await;
    assert_eq!((cluster.n(&table, here).await, cluster.n(&table, there).await), (Some(7), Some(7)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_end_and_reads_go_on_while_the_disk_is_full() {
    let cluster = Cluster::start_with_faults(1).await;
    let table = cluster.table(1).await;
    for id in 1..=3 {
        cluster.insert(&table, id, Some(0)).await;
    }
    let (open, committed, aborted) =
        (cluster.begin().await, cluster.begin().await, cluster.begin().await);
    write(&cluster, &table, open, 1, 1).await.unwrap();
    let at = prepared(&cluster, committed, update(&cluster, &table, 2, 1)).await;
    prepared(&cluster, aborted, update(&cluster, &table, 3, 1)).await;
    cluster.disk(1).set_full(true);
    // Until not even a decision fits.
    while cluster.worker(1).prepare_outcome_of(cluster.begin().await).await.is_ok() {}
    assert_eq!(statement(&cluster, update(&cluster, &table, 9, 1)).await, Err(SqlState::DISK_FULL));
    for (transaction, outcome) in
        [(open, Outcome::Aborted), (committed, Outcome::Committed(at)), (aborted, Outcome::Aborted)]
    {
        cluster.worker(1).decide(transaction, outcome).await.unwrap();
    }
    let values = async || {
        [cluster.n(&table, 1).await, cluster.n(&table, 2).await, cluster.n(&table, 3).await]
    };
    assert_eq!(values().await, [Some(0), Some(1), Some(0)]);
    let locker = cluster.begin().await;
    assert_eq!(lock(&cluster, &table, locker, &[1, 2, 3], LockMode::ForUpdate).await, Ok(()));
    cluster.worker(1).decide(locker, Outcome::Aborted).await.unwrap();

    cluster.disk(1).set_full(false);
    until(async || statement(&cluster, update(&cluster, &table, 1, 5)).await.is_ok()).await;
    // The decisions are in the log: nobody could be asked for them.
    restart(&cluster).await;
    assert_eq!(values().await, [Some(5), Some(1), Some(0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_prepare_has_the_locks_that_it_had() {
    let cluster = Cluster::start(1).await;
    let (table, locked, large) =
        (cluster.table(1).await, cluster.table(1).await, cluster.table(1).await);
    for id in 1..=4 {
        cluster.insert(&table, id, Some(0)).await;
    }
    let (writer, reader) = (cluster.begin().await, cluster.begin().await);
    lock(&cluster, &table, reader, &[1, 3], LockMode::ForKeyShare).await.unwrap();
    lock(&cluster, &table, reader, &[2], LockMode::ForShare).await.unwrap();
    lock(&cluster, &large, reader, &(0..40_000).collect::<Vec<_>>(), LockMode::ForKeyShare)
        .await
        .unwrap();
    let request = LockTableRequest {
        catalog_version: cluster.version(),
        transaction: reader,
        relation: locked.storage,
        mode: LockMode::Exclusive,
        stops_readers: false,
        wait: LockWait::FOREVER,
        is_known: true,
        stage: 0,
    };
    cluster.worker(1).lock_table(request).await.unwrap();
    prepared(&cluster, reader, Vec::new()).await;
    prepared(&cluster, writer, update(&cluster, &table, 3, 1)).await;
    restart(&cluster).await;
    cluster.worker(1).decide(writer, Outcome::Aborted).await.unwrap();

    let delete = |table, id| vec![cluster.write(table, id, None, Precondition::None)];
    let in_the_way = || {
        [
            delete(&table, 1),
            update(&cluster, &table, 2, 1),
            delete(&table, 3),
            delete(&locked, 1),
            delete(&large, 39_999),
        ]
        .into_iter()
    };
    for (number, writes) in in_the_way().enumerate() {
        assert_eq!(
            statement(&cluster, writes).await,
            Err(SqlState::LOCK_NOT_AVAILABLE),
            "{number}"
        );
    }
    for writes in [update(&cluster, &table, 1, 1), delete(&table, 4)] {
        assert_eq!(statement(&cluster, writes).await, Ok(()));
    }
    cluster.worker(1).decide(reader, Outcome::Aborted).await.unwrap();
    for writes in in_the_way() {
        assert_eq!(statement(&cluster, writes).await, Ok(()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_prepare_of_very_many_rows_keeps_them_locked() {
    const ROWS: i64 = 18_000;
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    let (shared, deleted) = (ROWS - 1, ROWS + 1);
    cluster.insert(&table, shared, Some(0)).await;
    cluster.insert(&table, deleted, Some(0)).await;
    let (writer, reader) = (cluster.begin().await, cluster.begin().await);
    lock(&cluster, &table, reader, &[shared], LockMode::ForKeyShare).await.unwrap();
    prepared(&cluster, reader, Vec::new()).await;
    let mut writes = cluster.write(&table, deleted, None, Precondition::None);
    let rows = (1..=ROWS).flat_map(|id| update(&cluster, &table, id, 1)).flat_map(|one| one.writes);
    writes.writes.splice(..0, rows);
    prepared(&cluster, writer, vec![writes]).await;
    restart(&cluster).await;

    let change = async |id| statement(&cluster, update(&cluster, &table, id, 2)).await;
    for id in [1, shared, ROWS, deleted] {
        assert_eq!(change(id).await, Err(SqlState::LOCK_NOT_AVAILABLE), "{id}");
    }
    assert_eq!(change(ROWS + 2).await, Ok(()));
    cluster.worker(1).decide(writer, Outcome::Aborted).await.unwrap();
    for id in [1, shared, ROWS, deleted] {
        assert_eq!(change(id).await, Ok(()), "{id}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decision_is_durable_before_the_others_may_forget_it() {
    let cluster = Cluster::start_with_faults(1).await;
    let table = cluster.table(1).await;
    let transaction = cluster.begin().await;
    let at = prepared(&cluster, transaction, update(&cluster, &table, 1, 1)).await;
    cluster.worker(1).decide(transaction, Outcome::Committed(at)).await.unwrap();
    until(async || {
        let reported = cluster.service.prepares_decided(GroupId(2), Timestamp::MIN).await.unwrap();
        reported.iter().any(|(worker, up_to)| *worker == GroupId(1) && *up_to > at)
    })
    .await;
    cluster.disk(1).lose_unsynced(&mut || true).unwrap();
    restart(&cluster).await;
    assert_eq!(
        cluster.worker(1).prepare_outcome_of(transaction).await.unwrap(),
        PrepareOutcome::Decided(Outcome::Committed(at))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prepare_that_stays_undecided_is_reported_by_name() {
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    // Its other participant cannot be reached.
    let stuck = cluster.begin().await;
    let since = prepared(&cluster, stuck, update(&cluster, &table, 1, 1)).await;
    let later = cluster.begin().await;
    let at = prepared(&cluster, later, update(&cluster, &table, 2, 1)).await;
    cluster.worker(1).decide(later, Outcome::Committed(at)).await.unwrap();
    until(async || {
        let none = Undecided { below: Timestamp::MIN, transactions: Default::default() };
        let all = cluster.service.exchange_decisions(GroupId(2), Timestamp::MIN, none).await;
        let all = all.unwrap();
        all.up_to.contains(&(GroupId(1), since))
            && all
                .undecided
                .iter()
                .any(|(_, it)| it.below > at && it.transactions.iter().eq([&stuck]))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_that_waits_for_a_decision_sees_all_of_that_commit() {
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    for id in [1, 2] {
        cluster.insert(&table, id, Some(0)).await;
    }
    let transaction = cluster.begin().await;
    prepared(&cluster, transaction, update(&cluster, &table, 2, 1)).await;
    let (worker, partition) = cluster.route(&table, 1);
    let keys = vec![table.row_key(1), table.row_key(2)];
    let mut reading = worker.get(GetRequest {
        context: cluster.context(ReadAt::Newest, None),
        relation: table.storage,
        partition,
        keys,
    });
    assert!(futures::poll!(&mut reading).is_pending(), "it has read row 1, and waits at row 2");
    // The commit timestamp comes from another worker, and is above all that this one has seen.
    worker.decide(transaction, Outcome::Committed(cluster.now().await)).await.unwrap();
    statement(&cluster, [update(&cluster, &table, 1, 2), update(&cluster, &table, 2, 2)].concat())
        .await
        .unwrap();
    let values: Vec<_> = reading
        .await
        .unwrap()
        .into_iter()
        .map(|found| crate::cluster::n_of(&found.unwrap().row))
        .collect();
    assert_eq!(values, [Some(2), Some(2)]);
}
