//! The requests and answers of `WorkerApi` cross the network unchanged.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, ShardId, Timestamp, TransactionId,
};
use rpc::locks::{AdvisoryKey, EndOfWait};
use rpc::worker_api::{
    CommitRequest, CommitResponse, FoundRow, GetRequest, IndexFeedChange, IndexFeedRequest,
    LockMode, LockRequest, LockTableRequest, LockWait, LockedRow, Outcome, PrepareOutcome,
    PrepareRequest, PrepareResponse, RangeRequest, UndoRequest, WaitLimit, WorkerApi, WriteOutcome,
    WriteRequest, WriteResponse,
};

use crate::fakes::{FakeWorker, index_lag, lock_waiter};
use crate::{CONTEXT, Node, PARTITION, writes};

#[tokio::test]
async fn reads_cross_the_network() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let client = node.worker();
    let keys = vec![Bytes::from_static(b"k1"), Bytes::from_static(b"none")];
    let get = GetRequest {
        context: CONTEXT,
        relation: RelationId(8),
        partition: PARTITION,
        keys: keys.clone(),
    };
    let found = client.get(get.clone()).await.unwrap();
    assert_eq!(
        found,
        vec![
            Some(FoundRow { version: Timestamp(11), row: Bytes::from_static(b"row of k1") }),
            None
        ]
    );
    worker.assert_last(&get);

    let range = RangeRequest {
        context: CONTEXT,
        relation: RelationId(8),
        partition: PARTITION,
        lo: Bytes::new(),
        hi: Some(Bytes::from_static(&[0xff; 3])),
        reverse: true,
        limit: 9,
    };
    let response = client.range(range.clone()).await.unwrap();
    assert!(response.more);
    assert_eq!(response.rows[0].0, Bytes::from_static(b"k"));
    worker.assert_last(&range);

    let sizes = client
        .sizes(vec![(RelationId(8), PartitionId(7)), (RelationId(9), PartitionId(1))])
        .await
        .unwrap();
    assert_eq!(sizes.iter().map(|s| (s.rows, s.bytes)).collect::<Vec<_>>(), [(8, 7), (9, 1)]);
    assert_eq!(client.index_lag().await.unwrap(), vec![index_lag()]);
    assert!(
        client
            .index_fresh(CatalogVersion(1), Oid(20000), RelationId(9), Timestamp(1), 500)
            .await
            .unwrap()
    );
    assert!(
        !client
            .index_fresh(CatalogVersion(1), Oid(20000), RelationId(9), Timestamp(1), 0)
            .await
            .unwrap()
    );
    node.stop().await;
}

#[tokio::test]
async fn locks_cross_the_network() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let client = node.worker();
    let (catalog_version, transaction) = (CatalogVersion(5), TransactionId(77));

    let keys = vec![Bytes::from_static(b"k")];
    let (wait, mode) = (LockWait::new(WaitLimit::Millis(5)), LockMode::ForShare);
    let lock = LockRequest {
        catalog_version,
        transaction,
        relation: RelationId(8),
        partition: PARTITION,
        keys,
        mode,
        wait,
        rows_max: Some(1),
        may_depend: true,
        is_known: false,
        stage: 1,
    };
    assert_eq!(
        client.lock(lock.clone()).await.unwrap(),
        vec![LockedRow::Missing, LockedRow::Skipped]
    );
    worker.assert_last(&lock);
    let table = LockTableRequest {
        catalog_version,
        transaction,
        relation: RelationId(8),
        mode: LockMode::Exclusive,
        stops_readers: true,
        wait,
        is_known: true,
        stage: 3,
    };
    client.lock_table(table).await.unwrap();
    worker.assert_last(&table);

    let key = AdvisoryKey::One(Oid(5), i64::MIN);
    assert!(client.advisory_lock(key, LockMode::Share, wait).await.unwrap());
    worker.assert_last(&(key, LockMode::Share, wait));
    client.advisory_unlock(9, key, Some(LockMode::Share)).await.unwrap();
    worker.assert_last(&(9, key, Some(LockMode::Share)));
    client.keep_sessions(vec![9, 10]).await.unwrap();
    worker.assert_last(&vec![9, 10]);
    client.end_session(9).await.unwrap();
    worker.assert_last(&9);
    assert_eq!(client.lock_waits().await.unwrap(), vec![lock_waiter()]);
    assert_eq!(client.held_locks().await.unwrap()[0].mode, LockMode::Exclusive);
    client.end_wait(7, EndOfWait::Deadlock("x".to_owned())).await.unwrap();
    worker.assert_last(&(7, EndOfWait::Deadlock("x".to_owned())));
    client.cancel_waits(8).await.unwrap();
    worker.assert_last(&8);
    node.stop().await;
}

#[tokio::test]
async fn writes_cross_the_network() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let client = node.worker();
    let (catalog_version, transaction) = (CatalogVersion(5), TransactionId(77));

    let write = WriteRequest {
        catalog_version,
        transaction,
        partitions: writes(),
        wait: LockWait::NO,
        is_known: true,
        stage: 1,
        is_serializable: false,
        is_admitted: false,
        leased: Vec::new(),
        snapshot: None,
    };
    let duplicate = WriteOutcome::Duplicate {
        at: (0, 1),
        constraint: Some(Oid(17000)),
        existing: Bytes::from_static(b"there"),
        is_contested: false,
    };
    assert_eq!(
        client.write(write.clone()).await.unwrap(),
        WriteResponse::Refused(duplicate.clone())
    );
    worker.assert_last(&write);

    let undo = UndoRequest { transaction, after: Timestamp(12), to: 1, stage: 2, is_known: true };
    assert_eq!(client.undo(undo).await.unwrap(), Timestamp(12));
    worker.assert_last(&undo);

    let commit = CommitRequest {
        catalog_version,
        transaction: None,
        writes: writes(),
        wait: LockWait::FOREVER,
        is_known: true,
        validation: None,
        is_admitted: false,
        leased: Vec::new(),
    };
    assert_eq!(
        client.commit(commit.clone()).await.unwrap(),
        CommitResponse::Committed(Timestamp(u64::MAX - 1))
    );
    worker.assert_last(&commit);

    let participants = vec![GroupId(3), GroupId(4)];
    let prepare = PrepareRequest {
        catalog_version,
        transaction,
        participants,
        writes: Vec::new(),
        wait: LockWait::FOREVER,
        is_known: true,
        validation: None,
        is_admitted: false,
        leased: Vec::new(),
    };
    let refused = PrepareResponse::Refused(WriteOutcome::Changed { at: (1, 2) });
    assert_eq!(client.prepare(prepare.clone()).await.unwrap(), refused);
    worker.assert_last(&prepare);

    client.decide(transaction, Outcome::Committed(Timestamp(8))).await.unwrap();
    worker.assert_last(&(transaction, Outcome::Committed(Timestamp(8))));
    assert_eq!(
        client.prepare_outcome_of(transaction).await.unwrap(),
        PrepareOutcome::Decided(Outcome::Aborted)
    );
    client.keep_alive(vec![transaction, TransactionId(78)]).await.unwrap();
    worker.assert_last(&vec![transaction, TransactionId(78)]);

    assert_index_calls(&*client, &worker, duplicate).await;
    node.stop().await;
}

async fn assert_index_calls(client: &dyn WorkerApi, worker: &FakeWorker, duplicate: WriteOutcome) {
    let catalog_version = CatalogVersion(5);
    let change = IndexFeedChange {
        partition: PARTITION,
        at: Timestamp(6),
        key: Bytes::from_static(b"k"),
        value: None,
    };
    let source = (GroupId(1), ShardId(2));
    let (after, up_to) = (Timestamp(5), Timestamp(6));
    let feed = IndexFeedRequest {
        catalog_version,
        index: Oid(20000),
        storage: RelationId(9),
        source,
        after,
        up_to,
        changes: vec![change],
        ends_rebuild: true,
    };
    assert_eq!(client.index_feed(feed.clone()).await.unwrap(), Timestamp(6));
    worker.assert_last(&feed);

    assert_eq!(client.build_index(catalog_version, Oid(1), None).await.unwrap(), Ok(12));
    assert_eq!(client.build_index(catalog_version, Oid(2), None).await.unwrap(), Err(duplicate));
}
