//! Coordinators of protocol 16 get no admission lease, and what they send under the lease of an
//! earlier leader is checked.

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

async fn lock_table(
    cluster: &Cluster,
    table: &TestTable,
    transaction: TransactionId,
) -> Answer<()> {
    let request = LockTableRequest {
        catalog_version: cluster.version(),
        transaction,
        relation: table.storage,
        mode: LockMode::Share,
        stops_readers: false,
        wait: LockWait::FOREVER,
        is_known: false,
        stage: 0,
    };
    cluster.worker(1).lock_table(request).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_for_a_lease_admits_its_writer_and_gets_no_lease() {
    let cluster = Cluster::start(1).await;
    let worker = cluster.worker(1);
    let table = cluster.table(1).await;
    let (admission, commit) = insert(&cluster, &table, 1).await;
    assert_eq!(worker.admit(admission, LEASE_MS).await.unwrap(), 0);
    let locker = cluster.begin().await;
    let mut locking = pin!(lock_table(&cluster, &table, locker));
    assert!(timeout(PATIENCE, &mut locking).await.is_err());
    let commit = CommitRequest { is_known: true, leased: Vec::new(), ..commit };
    assert!(matches!(worker.commit(commit).await, Ok(CommitResponse::Committed(_))));
    locking.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_under_an_earlier_leaders_lease_waits_for_a_table_lock() {
    let cluster = Cluster::start(1).await;
    let worker = cluster.worker(1);
    let table = cluster.table(1).await;
    let (late, commit) = insert(&cluster, &table, 1).await;
    let locker = cluster.begin().await;
    lock_table(&cluster, &table, locker).await.unwrap();
    let mut committing = worker.commit(commit);
    assert!(timeout(PATIENCE, &mut committing).await.is_err());
    worker.decide(locker, Outcome::Aborted).await.unwrap();
    assert!(matches!(committing.await, Ok(CommitResponse::Committed(_))));
    assert!(worker.admit(late, LEASE_MS).await.is_err(), "its transaction has ended");
    assert_eq!(cluster.n(&table, 1).await, Some(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_under_an_earlier_leaders_lease_fails_if_its_table_has_changed() {
    let cluster = Cluster::start(1).await;
    let worker = cluster.worker(1);
    let table = cluster.table(1).await;
    let (admission, commit) = insert(&cluster, &table, 1).await;
    cluster.change(&[Change::RaiseEpochs(table.storage)]).await;
    assert!(worker.admit(admission, LEASE_MS).await.is_err());
    assert_eq!(worker.commit(commit).await.unwrap_err().sqlstate, SqlState::TRANSACTION_ROLLBACK);
    assert_eq!(cluster.n(&table, 1).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_does_not_restart_a_transaction_that_an_earlier_leader_knew() {
    let cluster = Cluster::start(1).await;
    let worker = cluster.worker(1);
    let table = cluster.table(1).await;
    let (admission, commit) = insert(&cluster, &table, 1).await;
    assert!(worker.admit(LockRequest { is_known: true, ..admission }, LEASE_MS).await.is_err());
    let commit = CommitRequest { is_known: true, ..commit };
    assert_eq!(worker.commit(commit).await.unwrap_err().sqlstate, SqlState::TRANSACTION_ROLLBACK);
    assert_eq!(cluster.n(&table, 1).await, None);
}
