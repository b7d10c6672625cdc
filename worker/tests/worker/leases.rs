//! Admission leases: what comes under one is never refused, and is waited for.

use std::pin::pin;
use std::time::Duration;

use catalog::state::changes::Change;
use common::ids::TransactionId;
use common::sqlstate::SqlState;
use rpc::worker_api::*;
use tokio::time::timeout;

use crate::cluster::{Cluster, TestTable, row};

const LEASE_MS: u32 = 1_000;
/// What has not happened after this counts as waiting.
const PATIENCE: Duration = Duration::from_millis(50);

/// The admission and the commit of a transaction that inserts one row, as planned now.
async fn insert(cluster: &Cluster, table: &TestTable, id: i64) -> (LockRequest, CommitRequest) {
    let (transaction, catalog_version) = (cluster.begin().await, cluster.version());
    let part = cluster.write(table, id, Some(row(id, Some(7), "")), Precondition::Absent);
    let (relation, partition, wait) = (part.relation, part.partition, LockWait::FOREVER);
    let admission = LockRequest {
        catalog_version,
        transaction,
        relation,
        partition,
        keys: Vec::new(),
        mode: LockMode::ForUpdate,
        wait,
        rows_max: None,
        may_depend: false,
        is_known: false,
        stage: 0,
    };
    let commit = CommitRequest {
        catalog_version,
        transaction: Some(transaction),
        writes: vec![part],
        wait,
        is_known: false,
        validation: None,
        is_admitted: true,
        leased: vec![(relation, partition)],
    };
    (admission, commit)
}

async fn lease(cluster: &Cluster, table: &TestTable) -> u32 {
    let (worker, (admission, _)) = (cluster.worker(1), insert(cluster, table, 0).await);
    let transaction = admission.transaction;
    let granted = worker.admit(admission, LEASE_MS).await.unwrap();
    worker.decide(transaction, Outcome::Aborted).await.unwrap();
    granted
}

async fn lock_table(
    cluster: &Cluster,
    table: &TestTable,
    transaction: TransactionId,
    wait: LockWait,
) -> Answer<()> {
    let request = LockTableRequest {
        catalog_version: cluster.version(),
        transaction,
        relation: table.storage,
        mode: LockMode::Share,
        stops_readers: false,
        wait,
        is_known: false,
        stage: 0,
    };
    cluster.worker(1).lock_table(request).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_locked_after_those_who_come_under_its_lease() {
    let cluster = Cluster::start(1).await;
    let (worker, table) = (cluster.worker(1), cluster.table(1).await);
    let (locker, (admission, commit)) = (cluster.begin().await, insert(&cluster, &table, 1).await);
    assert_eq!(lease(&cluster, &table).await, LEASE_MS);
    let mut locking = pin!(lock_table(&cluster, &table, locker, LockWait::FOREVER));
    assert!(timeout(PATIENCE, &mut locking).await.is_err());
    worker.admit(admission, 0).await.unwrap();
    let past_the_lease = Duration::from_millis(2 * u64::from(LEASE_MS));
    assert!(timeout(past_the_lease, &mut locking).await.is_err());
    assert_eq!(lease_while_locking(&cluster, &table, commit.transaction.unwrap()).await, 0);
    assert!(matches!(worker.commit(commit).await, Ok(CommitResponse::Committed(_))));
    locking.await.unwrap();
}

/// Asked by a transaction that is a writer already, and so does not wait.
async fn lease_while_locking(cluster: &Cluster, table: &TestTable, writer: TransactionId) -> u32 {
    let (admission, _) = insert(cluster, table, 2).await;
    let admission = LockRequest { transaction: writer, ..admission };
    cluster.worker(1).admit(admission, LEASE_MS).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unused_lease_is_no_lock() {
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    lease(&cluster, &table).await;
    assert_eq!(cluster.worker(1).held_locks().await.unwrap(), []);
    lock_table(&cluster, &table, cluster.begin().await, LockWait::NO).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_overtakes_its_admission_passes_a_new_epoch_only_under_a_lease() {
    let cluster = Cluster::start(1).await;
    let (worker, table) = (cluster.worker(1), cluster.table(1).await);
    let ((late, early), (_, lapsed)) =
        (insert(&cluster, &table, 1).await, insert(&cluster, &table, 2).await);
    lease(&cluster, &table).await;
    cluster.change(&[Change::RaiseEpochs(table.storage)]).await;
    assert!(matches!(worker.commit(early).await, Ok(CommitResponse::Committed(_))));
    assert!(worker.admit(late, LEASE_MS).await.is_err(), "its transaction has ended");

    let locker = cluster.begin().await;
    lock_table(&cluster, &table, locker, LockWait::FOREVER).await.unwrap();
    worker.decide(locker, Outcome::Aborted).await.unwrap();
    assert_eq!(worker.commit(lapsed).await.unwrap_err().sqlstate, SqlState::TRANSACTION_ROLLBACK);
    assert_eq!([cluster.n(&table, 1).await, cluster.n(&table, 2).await], [Some(7), None]);
}
