//! The journal across restarts, with more entries than the cache holds.

use std::path::Path;

use common::ids::{GroupId, ReplicaId};
use openraft::storage::RaftLogStorageExt;
use openraft::type_config::alias::CommittedLeaderIdOf;
use storage::EngineOptions;

use super::*;
use crate::raft::Payload;
use crate::store::{Store, Stored};

const PAYLOAD_BYTES: usize = CACHE_BYTES / 16;
const KEYS: [ReplicaKey; 2] = [
    ReplicaKey { group: GroupId(1), id: ReplicaId(1) },
    ReplicaKey { group: GroupId(2), id: ReplicaId(1) },
];

fn id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderIdOf::<Types> { term, node_id: 1 }, index)
}

/// It identifies its replica and entry.
fn payload(key: ReplicaKey, id: LogId) -> Payload {
    let mut bytes = format!("{key} {id}").into_bytes();
    bytes.resize(if key == KEYS[0] { PAYLOAD_BYTES } else { 64 }, 0);
    Payload(bytes.into())
}

fn ids(term: u64, indexes: Range<u64>) -> Vec<LogId> {
    indexes.map(|index| id(term, index)).collect()
}

async fn append(log: &mut LogStore, term: u64, indexes: Range<u64>) {
    for log_id in ids(term, indexes) {
        log.blocking_append([Entry {
            log_id,
            payload: EntryPayload::Normal(payload(log.key, log_id)),
        }])
        .await
        .unwrap();
    }
}

/// The ids of all entries, whose payloads must be their own.
async fn read_all(log: &mut LogStore) -> Vec<LogId> {
    let entries = log.try_get_log_entries(..).await.unwrap();
    for entry in &entries {
        assert!(
            matches!(
                &entry.payload,
                EntryPayload::Normal(found) if found.0 == payload(log.key, entry.log_id).0
            ),
            "{}",
            entry.log_id
        );
    }
    entries.iter().map(|entry| entry.log_id).collect()
}

/// Runs one life of a process, which ends without a shutdown.
fn life(directory: &Path, work: impl AsyncFnOnce(&Store, [LogStore; 2])) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let store =
            Store::open(EngineOptions { segment_bytes: 4 << 20, ..EngineOptions::new(directory) })
                .await
                .unwrap();
        for key in KEYS {
            store.put(Stored { key, shards: 1, generation: None }).await.unwrap();
        }
        work(&store, KEYS.map(|key| store.log(key).unwrap())).await;
        store.journal().write(Frame::new()).await.unwrap();
    });
}

#[test]
fn raft_collects_entries_without_frames_and_the_state_machine_gets_them_whole() {
    life(tempfile::tempdir().unwrap().path(), async |_, [mut log, _]| {
        append(&mut log, 1, 0..20).await;
        let bare: Vec<_> =
            log.entries_stream(2..20).await.map_ok(|it| (it, ())).try_collect().await.unwrap();
        assert_eq!(Vec::from_iter(bare.iter().map(|(it, ())| size(it))), [ENTRY_OVERHEAD; 18]);
        let whole = log.with_frames(bare.clone()).map_ok(|(it, ())| (it.log_id, size(&it)));
        let expected = ids(1, 2..20).into_iter().map(|id| (id, ENTRY_OVERHEAD + PAYLOAD_BYTES));
        assert_eq!(whole.try_collect::<Vec<_>>().await.unwrap(), Vec::from_iter(expected));
        log.truncate_after(Some(id(1, 18))).await.unwrap();
        assert!(log.with_frames(bare).try_collect::<Vec<_>>().await.is_err());
    });
}

#[test]
fn truncated_entries_stay_void_and_trimming_keeps_what_any_replica_needs() {
    let directory = tempfile::tempdir().unwrap();
    let expected = |from| [ids(1, from..14), ids(2, 14..34)].concat();
    life(directory.path(), async |_, [mut large, mut small]| {
        append(&mut large, 1, 0..6).await;
        append(&mut small, 1, 0..3).await;
        append(&mut large, 1, 6..18).await;
        large.truncate_after(Some(id(1, 13))).await.unwrap();
        append(&mut large, 2, 14..36).await;
        large.truncate_after(Some(id(2, 33))).await.unwrap();
        large.save_vote(&Vote::new(3, 2)).await.unwrap();
        assert!(
            large.state.lock().entries.cached(15).is_none(),
            "entries on both sides of the truncation are only on the disk"
        );
        assert_eq!(read_all(&mut large).await, expected(0));
    });
    life(directory.path(), async |store, [mut large, _]| {
        assert_eq!(read_all(&mut large).await, expected(0));
        assert_eq!(large.read_vote().await.unwrap(), Some(Vote::new(3, 2)));
        large.purge(id(1, 11)).await.unwrap();
        store.journal().write(Frame::new()).await.unwrap();
        store.trim().await.unwrap();
        assert!(store.journal().engine().log_start() > LogPosition(0));
    });
    life(directory.path(), async |store, [mut large, mut small]| {
        assert_eq!(read_all(&mut small).await, ids(1, 0..3));
        let start = store.journal().engine().log_start();
        small.purge(id(1, 2)).await.unwrap();
        store.journal().write(Frame::new()).await.unwrap();
        store.trim().await.unwrap();
        assert!(
            store.journal().engine().log_start() > start,
            "the idle replica had held the journal"
        );
        assert_eq!(read_all(&mut large).await, expected(12));
    });
    life(directory.path(), async |_, [mut large, small]| {
        assert_eq!(read_all(&mut large).await, expected(12));
        assert_eq!(small.last_id(), Some(id(1, 2)));
    });
}

#[test]
fn a_log_goes_on_from_an_engine_that_is_ahead_of_it() {
    let directory = tempfile::tempdir().unwrap();
    life(directory.path(), async |_, [_, mut log]| {
        append(&mut log, 1, 0..5).await;
        log.continue_from(id(1, 2)).await.unwrap();
        assert_eq!(read_all(&mut log).await, ids(1, 0..5), "it has the engine's entry");
        log.continue_from(id(2, 3)).await.unwrap();
    });
    life(directory.path(), async |_, [_, mut log]| {
        assert_eq!(
            (read_all(&mut log).await, log.last_id()),
            (Vec::new(), Some(id(2, 3))),
            "its entries were an earlier leader's"
        );
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(2, 1)));
    });
}

#[test]
#[should_panic(expected = "the term of a replica's vote only rises")]
fn a_vote_for_an_earlier_term_panics() {
    let directory = tempfile::tempdir().unwrap();
    life(directory.path(), async |_, [_, mut log]| {
        log.save_vote(&Vote::new(3, 1)).await.unwrap();
        log.save_vote(&Vote::new(2, 1)).await.unwrap();
    });
}

#[test]
#[should_panic(expected = "the purged prefix of a Raft log only grows")]
fn purging_less_than_before_panics() {
    let directory = tempfile::tempdir().unwrap();
    life(directory.path(), async |_, [_, mut log]| {
        append(&mut log, 1, 0..5).await;
        log.purge(id(1, 3)).await.unwrap();
        log.purge(id(1, 2)).await.unwrap();
    });
}
