//! Tests of the catalog service.

use common::clock::{ManualClock, SystemClock};
use common::ids::{Epoch, PartitionId, RelationId, ShardId, TransactionId};
use common::msgpack;

use super::*;
use crate::objects::{Partition, PartitionMap};
use crate::state::pending::{PendingChanges, Prepared, Step};

#[tokio::test]
async fn session_numbers_use_up_no_ids() {
    let directory = tempfile::tempdir().unwrap();
    let open = || CatalogService::open(directory.path(), Arc::new(SystemClock::new())).unwrap();
    let service = open();
    let id = service.allocate_ids(1).await.unwrap();
    service.allocate_session_numbers(u32::MAX).await.unwrap();
    let number = service.allocate_session_numbers(1).await.unwrap();
    assert_eq!(service.allocate_ids(1).await.unwrap(), id + 1);
    drop(service);
    assert!(open().allocate_session_numbers(1).await.unwrap() > number);
}

#[tokio::test]
async fn a_watch_sends_only_what_has_changed() {
    let directory = tempfile::tempdir().unwrap();
    let service = CatalogService::open(directory.path(), Arc::new(SystemClock::new())).unwrap();
    let mut updates = service.watch().await.unwrap();
    updates.next().await.unwrap().unwrap();
    service.heard_of_coordinator("new".to_owned(), "host:1".to_owned()).unwrap();
    let delta: crate::state::delta::Delta =
        msgpack::decode(&updates.next().await.unwrap().unwrap().delta).unwrap();
    assert_eq!(
        delta.entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(),
        ["coordinator/new"]
    );
}

#[test]
fn what_a_silent_coordinator_has_left_goes() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::default());
    let service =
        CatalogService::open(directory.path(), Arc::clone(&clock) as Arc<dyn Clock>).unwrap();
    let uncommitted = |node: &str, relation| {
        let (id, epoch, shard) = (PartitionId(relation), Epoch(1), ShardId(0));
        let partition = Partition { epoch, ..Partition::new(id, Bytes::new(), GroupId(1), shard) };
        let map = PartitionMap {
            relation: RelationId(u32::try_from(relation).unwrap()),
            partitions: vec![partition],
            raised_at: Timestamp::MIN,
            readable_from: None,
            origin: None,
            complete_from: Timestamp::MIN,
        };
        Step::Add(PendingChanges {
            node: node.to_owned(),
            maps: vec![map],
            ..PendingChanges::default()
        })
    };
    let take =
        |id, step| service.change(|_| Ok(vec![Change::OfTransaction(TransactionId(id), step)]));
    let prepared = Prepared { participants: vec![GroupId(1)], changes: Vec::new() };
    service.heard_of_coordinator("there".to_owned(), "host:1".to_owned()).unwrap();
    take(1, uncommitted("there", 70)).unwrap();
    take(2, uncommitted("gone", 71)).unwrap();
    take(3, Step::Prepare { node: "gone".to_owned(), prepared }).unwrap();
    service.forget_silent_coordinators().unwrap();
    assert_eq!(
        service.state().pending_changes().count(),
        3,
        "who was never heard of has time to speak"
    );
    clock.advance(2 * COORDINATOR_SILENCE);
    service.forget_silent_coordinators().unwrap();
    assert_eq!(service.state().pending_changes().count(), 3, "it was the catalog that stood still");
    for _ in 0..4 {
        clock.advance(COORDINATOR_SILENCE / 3);
        service.heard_of_coordinator("there".to_owned(), "host:1".to_owned()).unwrap();
        service.forget_silent_coordinators().unwrap();
    }
    let state = service.state();
    assert_eq!(
        state.pending_changes().map(|(id, _)| id.0).collect::<Vec<_>>(),
        [1, 3],
        "a prepared transaction has others to ask"
    );
    assert_eq!(
        state.coordinators().map(|known| known.name.as_str()).collect::<Vec<_>>(),
        ["there"]
    );
    assert!(
        matches!(take(2, uncommitted("gone", 71)), Err(CatalogError::Discarded)),
        "its key space is gone for ever"
    );
}

#[test]
fn only_one_transaction_is_prepared_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let service = CatalogService::open(directory.path(), Arc::new(SystemClock::new())).unwrap();
    let take = |id, base, step| {
        let change = Change::OfTransaction(TransactionId(id), step);
        service.propose_once(0, base, &changes::serialize(&[change]))
    };
    let prepare = || Step::Prepare {
        node: "there".to_owned(),
        prepared: Prepared { participants: Vec::new(), changes: Vec::new() },
    };
    let prepared = take(1, service.state().version(), prepare()).unwrap();
    assert!(take(2, prepared, prepare()).unwrap_err().retryable);
    let finished = take(1, prepared, Step::Finish).unwrap();
    assert!(take(2, prepared, prepare()).unwrap_err().retryable, "it must be validated again");
    take(2, finished, prepare()).unwrap();
}
