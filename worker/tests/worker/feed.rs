//! Asynchronous global indexes: complete, at a snapshot, through crashes of either side.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::{Index, IndexState, Maintenance, PartitionMap};
use catalog::state::changes::Change;
use common::datum::Datum;
use common::ids::{GroupId, Oid, RelationId, ShardId, Timestamp};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::reads::{Span, SpanEnd};
use rpc::worker_api::*;

use crate::cluster::{Cluster, SMALL_BYTES, TestTable, entry_key, n_of, row, until};

/// Waits until the index is as new as `at` everywhere.
async fn fresh(cluster: &Cluster, index: &Index, at: Timestamp, workers: u32) {
    for number in 1..=workers {
        let mut is_fresh = false;
        for _ in 0..10 {
            is_fresh = cluster
                .worker(number)
                .index_fresh(cluster.version(), index.oid, index.storage, at, 2_000)
                .await
                .unwrap();
            if is_fresh {
                break;
            }
        }
        assert!(is_fresh, "{:?}", cluster.worker(number).index_lag().await.unwrap());
    }
}

/// The index has exactly one entry for each row, at the snapshot.
async fn check(cluster: &Cluster, table: &TestTable, index: &Index, at: Timestamp) -> usize {
    let at = ReadAt::Snapshot(at);
    let rows = cluster.all(table.storage, &cluster.map(table.storage), at).await;
    let expected: BTreeSet<(Bytes, Timestamp)> =
        rows.into_iter().map(|(key, found)| (key, found.version)).collect();
    let entries = cluster.all(index.storage, &cluster.map(index.storage), at).await;
    let found: BTreeSet<(Bytes, Timestamp)> =
        entries.iter().map(|(_, found)| (entry_key(&found.row), found.version)).collect();
    assert_eq!(found.len(), entries.len(), "no row has two entries");
    assert_eq!(found, expected);
    found.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_over_rows_that_are_there_is_built_and_follows() {
    let cluster = Cluster::start(2).await;
    let table = cluster.table(2).await;
    for id in 0..200 {
        cluster.insert(&table, id * 10, Some(id as i32 * 5)).await;
    }
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    let at = cluster.now().await;
    fresh(&cluster, &index, at, 2).await;
    assert_eq!(check(&cluster, &table, &index, at).await, 200);
    for id in 0..100 {
        cluster
            .put(
                &table,
                id * 10,
                Some(row(id * 10, Some(999 - id as i32), "moved")),
                Precondition::None,
            )
            .await;
        cluster.put(&table, 1_000 + id * 10, None, Precondition::None).await;
        cluster.insert(&table, id * 10 + 1, None).await;
    }
    let at = cluster.now().await;
    fresh(&cluster, &index, at, 2).await;
    assert_eq!(check(&cluster, &table, &index, at).await, 200);
    // Each worker reports the partitions that it has. A source notes a watermark only when the
    // owners of the entries have answered, so a reader may see it first.
    for number in 1..=2 {
        let lags = async || cluster.worker(number).index_lag().await.unwrap();
        until(async || lags().await.iter().any(|lag| lag.watermark >= at)).await;
        let lags = lags().await;
        assert!(matches!(&lags[..], [lag] if lag.lag_ms < 60_000), "{lags:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_feed_without_writes_rests_until_a_reader_asks() {
    let cluster = Cluster::start(2).await;
    let table = cluster.table(2).await;
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    fresh(&cluster, &index, cluster.now().await, 2).await;
    let lags = async || cluster.worker(1).index_lag().await.unwrap();
    until(async || !lags().await.is_empty()).await;
    let lag = async || lags().await.remove(0);
    until(async || {
        let before = lag().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        let after = lag().await;
        after.watermark == before.watermark && after.lag_ms == 0
    })
    .await;
    let now = cluster.now().await;
    fresh(&cluster, &index, now, 2).await;
    until(async || lag().await.watermark >= now).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_are_fed_when_they_are_decided() {
    let cluster = Cluster::start(2).await;
    let table = cluster.table(2).await;
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    // An index is not built before the transactions end that were open when it was made.
    fresh(&cluster, &index, cluster.now().await, 2).await;
    let (first, second) = (cluster.route(&table, 1).0, cluster.route(&table, 1_001).0);
    let (open, aborted) = (cluster.begin().await, cluster.begin().await);
    // A participant that is not heard of for a while is aborted, and a busy machine may take that
    // while.
    let keeping = common::tasks::spawn("keep_alive", {
        let first = Arc::clone(&first);
        async move {
            loop {
                first.keep_alive(vec![open]).await.unwrap();
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    });
    let part = |id: i64, n: i32| {
        vec![cluster.write(&table, id, Some(row(id, Some(n), "")), Precondition::None)]
    };
    let version = cluster.version();
    let write = |transaction, partitions| WriteRequest {
        catalog_version: version,
        transaction,
        partitions,
        wait: LockWait::FOREVER,
        is_known: false,
        stage: 0,
        is_serializable: false,
        is_admitted: false,
        leased: Vec::new(),
        snapshot: None,
    };
    first.write(write(open, part(1, 10))).await.unwrap();
    first.write(write(open, part(1, 20))).await.unwrap();
    first.write(write(aborted, part(2, 10))).await.unwrap();
    first.decide(aborted, Outcome::Aborted).await.unwrap();
    let before = cluster.now().await;
    fresh(&cluster, &index, before, 2).await;
    assert_eq!(check(&cluster, &table, &index, before).await, 0);

    let mut at = Timestamp::MIN;
    for (worker, id) in [(&first, 5), (&second, 1_001)] {
        let request = PrepareRequest {
            catalog_version: version,
            transaction: open,
            participants: vec![GroupId(1), GroupId(2)],
            writes: part(id, 30),
            wait: LockWait::FOREVER,
            is_known: false,
            validation: None,
            is_admitted: false,
            leased: Vec::new(),
        };
        let PrepareResponse::Prepared(prepared) = worker.prepare(request).await.unwrap() else {
            panic!("refused")
        };
        at = at.max(prepared);
    }
    let now = cluster.now().await;
    let is_fresh = first.index_fresh(cluster.version(), index.oid, index.storage, now, 300);
    assert!(!is_fresh.await.unwrap(), "an undecided prepare holds the closed timestamp back");
    keeping.abort();
    for worker in [&first, &second] {
        worker.decide(open, Outcome::Committed(at)).await.unwrap();
    }
    fresh(&cluster, &index, now, 2).await;
    assert_eq!(check(&cluster, &table, &index, now).await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_index_lacks_is_among_the_undelivered_entries() {
    let cluster = Cluster::start(2).await;
    let table = cluster.table(2).await;
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    fresh(&cluster, &index, cluster.now().await, 2).await;
    let (map, mut answered) = (cluster.map(index.storage), 0);
    let first = &map.partitions[0];
    let partition = PartitionRef { id: first.id, epoch: first.epoch, shard: first.shard };
    let spans = vec![Span { partition, lo: Bytes::new(), end: SpanEnd::Open }];
    'rows: for id in 0..40 {
        cluster.insert(&table, id * 50, Some(id as i32)).await;
        let (at, mut keys) = (cluster.now().await, BTreeSet::new());
        for worker in [1, 2] {
            let (version, storage, spans) = (cluster.version(), index.storage, spans.clone());
            let request = MaintenanceRequest::Undelivered { version, storage, at, spans };
            let reply = cluster.worker(worker).maintenance(request).await.unwrap();
            let MaintenanceReply::Undelivered(Some(entries)) = reply else { continue 'rows };
            keys.extend(entries.into_iter().map(|(key, _)| key));
        }
        let delivered = cluster.all(index.storage, &map, ReadAt::Snapshot(at)).await;
        keys.extend(delivered.into_iter().map(|(key, _)| key));
        assert_eq!(keys.len(), id as usize + 1);
        answered += 1;
    }
    assert!(answered >= 30, "{answered}");
}

/// As when ALTER TABLE writes a table again: the index takes over the entries that another one was
/// made for.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_that_takes_over_unfinished_entries_is_built() {
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    cluster.insert(&table, 1, Some(10)).await;
    let (worker, open) = (cluster.route(&table, 2).0, cluster.begin().await);
    let request = WriteRequest {
        catalog_version: cluster.version(),
        transaction: open,
        partitions: vec![cluster.write(&table, 2, Some(row(2, Some(20), "")), Precondition::None)],
        wait: LockWait::FOREVER,
        is_known: false,
        stage: 0,
        is_serializable: false,
        is_admitted: false,
        leased: Vec::new(),
        snapshot: None,
    };
    worker.write(request).await.unwrap();
    let first = cluster.index(&table, false, Some(Maintenance::Async)).await;
    // Its feed waits for the open transaction now.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let second = Index { oid: Oid(cluster.id().await), name: "second".to_owned(), ..first.clone() };
    let map = Change::PutPartitionMap(PartitionMap::clone(&cluster.map(first.storage)));
    cluster.change(&[Change::DropIndex(first.oid), Change::CreateIndex(second.clone()), map]).await;
    worker.keep_alive(vec![open]).await.unwrap();
    let commit = CommitRequest {
        catalog_version: cluster.version(),
        transaction: Some(open),
        writes: Vec::new(),
        wait: LockWait::FOREVER,
        is_known: true,
        validation: None,
        is_admitted: false,
        leased: Vec::new(),
    };
    worker.commit(commit).await.unwrap();
    let at = cluster.now().await;
    fresh(&cluster, &second, at, 1).await;
    assert_eq!(check(&cluster, &table, &second, at).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn crashes_of_either_side_lose_nothing() {
    let cluster = Arc::new(Cluster::start(2).await);
    let table = Arc::new(cluster.table(2).await);
    for id in 0..50 {
        cluster.insert(&table, id * 40, Some(id as i32 * 20)).await;
    }
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    let mut expected = 50;
    for round in 0..6_i64 {
        // Also before the first build is through.
        let number = 1 + (round % 2) as u32;
        for step in 0..20 {
            let id = 3 + round * 20 + step;
            for id in [id, 1_000 + id] {
                if cluster.get(&table, id, ReadAt::Newest, None).await.is_none() {
                    expected += 1;
                }
                cluster
                    .put(
                        &table,
                        id,
                        Some(row(id, Some(((id * 37) % 1_000) as i32), "")),
                        Precondition::None,
                    )
                    .await;
            }
        }
        cluster.crash(number);
        cluster.open(number).await;
        if round % 3 == 2 {
            let away = cluster.hide(number);
            tokio::time::sleep(Duration::from_millis(100)).await;
            cluster.show(away);
        }
    }
    let at = cluster.now().await;
    fresh(&cluster, &index, at, 2).await;
    assert_eq!(check(&cluster, &table, &index, at).await, expected);
}

/// The entries' keys are exactly those that the rows have at the snapshot.
async fn check_keys(cluster: &Cluster, table: &TestTable, index: &Index, at: Timestamp) {
    let at = ReadAt::Snapshot(at);
    let entry = |(key, found): (Bytes, FoundRow)| {
        [index.key.key(&[Datum::Int4(n_of(&found.row).unwrap())]).unwrap(), key.to_vec()].concat()
    };
    let expected: BTreeSet<Vec<u8>> = cluster
        .all(table.storage, &cluster.map(table.storage), at)
        .await
        .into_iter()
        .map(entry)
        .collect();
    let entries = cluster.all(index.storage, &cluster.map(index.storage), at).await;
    assert_eq!(entries.into_iter().map(|(key, _)| key.to_vec()).collect::<BTreeSet<_>>(), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_let_go_while_an_owner_is_away_and_the_index_is_rebuilt() {
    let cluster = Cluster::start_with_faults(2).await;
    let table = cluster.table(2).await;
    let (here, there) = crate::transactions::one_each(&cluster, &table);
    for step in 0..40 {
        cluster.insert(&table, here + step, Some(step as i32 * 25)).await;
        cluster.insert(&table, there + step, Some(step as i32 * 25)).await;
    }
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    let text = "x".repeat(SMALL_BYTES / 16);
    for round in 0..2 {
        fresh(&cluster, &index, cluster.now().await, 2).await;
        let away = cluster.hide(2);
        cluster.put(&table, here + 30 + round, None, Precondition::None).await;
        let in_the_gap = cluster.now().await;
        for step in 0..400 {
            let id = here + step % 20;
            cluster
                .put(
                    &table,
                    id,
                    Some(row(id, Some(((step * 37 + round) % 1_000) as i32), &text)),
                    Precondition::None,
                )
                .await;
        }
        until(async || cluster.log_bytes(1) < 16 * SMALL_BYTES as u64).await;
        cluster.worker(1).index_lag().await.unwrap();
        if round == 1 {
            cluster.crash(1);
            cluster.open(1).await;
        }
        cluster.show(away);
        // Only a timestamp after the rebuild's snapshot is fresh.
        let is_fresh = async |at| {
            let (first, second) = (cluster.worker(1), cluster.worker(2));
            first.index_fresh(cluster.version(), index.oid, index.storage, at, 2_000).await.unwrap()
                && second
                    .index_fresh(cluster.version(), index.oid, index.storage, at, 2_000)
                    .await
                    .unwrap()
        };
        until(async || is_fresh(cluster.now().await).await).await;
        cluster.put(&table, here, Some(row(here, Some(999), "")), Precondition::None).await;
        let at = cluster.now().await;
        fresh(&cluster, &index, at, 2).await;
        check_keys(&cluster, &table, &index, at).await;
        if is_fresh(in_the_gap).await {
            let (worker, partition) = cluster.route(&table, here);
            let context = cluster.context(ReadAt::Snapshot(in_the_gap), None);
            let read = worker
                .get(GetRequest { context, relation: table.storage, partition, keys: Vec::new() })
                .await;
            assert!(
                read.is_err(),
                "the index lacks a deletion at a snapshot that can still be read"
            );
        }
    }
}

/// The feed of an index's old key space may still be sending when its table has been rewritten.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_feed_of_another_key_space_moves_no_watermark() {
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    let index = cluster.index(&table, false, Some(Maintenance::Async)).await;
    let (worker, at, old) =
        (cluster.worker(1), cluster.now().await, RelationId(cluster.id().await));
    fresh(&cluster, &index, at, 1).await;
    let request = IndexFeedRequest {
        catalog_version: cluster.version(),
        index: index.oid,
        storage: old,
        source: (GroupId(1), ShardId(0)),
        after: Timestamp::MIN,
        up_to: Timestamp::MAX,
        changes: Vec::new(),
        ends_rebuild: false,
    };
    assert!(worker.index_feed(request).await.is_err());
    assert!(!worker.index_fresh(cluster.version(), index.oid, old, at, 0).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_in_use_serves_no_snapshot_from_before_its_build() {
    let cluster = Cluster::start(1).await;
    let table = cluster.table(1).await;
    cluster.insert(&table, 1, Some(1)).await;
    let before = cluster.now().await;
    cluster.put(&table, 1, None, Precondition::None).await;
    let index = cluster.index_in(IndexState::Ready, &table, false, Some(Maintenance::Async)).await;
    let (worker, partition) = cluster.route(&table, 1);
    let is_fresh = async |at| {
        worker.index_fresh(cluster.version(), index.oid, index.storage, at, 2_000).await.unwrap()
    };
    until(async || is_fresh(cluster.now().await).await).await;
    let is_served = is_fresh(before).await;
    let context = cluster.context(ReadAt::Snapshot(before), None);
    let request = GetRequest { context, relation: table.storage, partition, keys: Vec::new() };
    assert!(!is_served || worker.get(request).await.is_err(), "the index lacks a visible row");
}
