//! The queues of a leader and of its journal, and the order of entries, in a group of one.

use common::error::Report;
use common::ids::{GroupId, ReplicaId, ShardId};
use futures::FutureExt;
use openraft::EntryPayload;
use rpc::host_api::{HostApi, Transport};
use storage::{EngineOptions, Record};

use super::*;
use crate::machine::Machine;
use crate::raft::{Entry, LeaderId, LogId};
use crate::replica::Options;
use crate::store::Stored;
use crate::{Peer, Replica, ReplicaKey, Store, journal};

const MEGABYTE: usize = 1 << 20;

#[derive(Debug)]
struct Nobody;

impl Transport for Nobody {
    fn host(&self, _: &str) -> Result<Arc<dyn HostApi>, Report> {
        Err(Report::internal("there is no other node"))
    }

    fn is_local(&self, _: &str) -> bool {
        false
    }
}

async fn founded() -> (tempfile::TempDir, Arc<Store>, Options) {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(EngineOptions::new(directory.path())).await.unwrap();
    let key = ReplicaKey { group: GroupId(1), id: ReplicaId::FIRST };
    let (stored, memory_bytes) = (Stored { key, shards: 1, generation: Some(0) }, 64 * MEGABYTE);
    let path = stored.path(store.root()).unwrap();
    let engine = Some(store.open_engine(key.group, path, 1, memory_bytes).await.unwrap());
    (directory, store, Options { stored, engine, peer: Peer::default(), memory_bytes })
}

/// Frames of a megabyte each.
fn frames(bytes: usize) -> Vec<Frame> {
    vec![vec![(ShardId(0), Record::Opaque(vec![0; MEGABYTE].into()))]; bytes / MEGABYTE]
}

#[tokio::test]
async fn a_full_queue_makes_proposers_wait_and_an_overrun_ends_the_term() {
    let (_directory, store, options) = founded().await;
    let replica = Replica::open(&store, Arc::new(Nobody), options).await.unwrap();
    let leadership = replica.lead().await;
    leadership.propose(frames(QUEUE_BYTES));
    assert_eq!(leadership.room().now_or_never(), None);
    assert_eq!(leadership.room().await, Ok(()));
    let ticket = leadership.propose(frames(QUEUE_BYTES_MAX));
    assert!(!leadership.has_lease());
    assert_eq!(leadership.applied(ticket).await, Err(Deposed));
    replica.close(false).await;
}

#[tokio::test]
async fn the_journal_takes_no_more_than_its_limit_until_it_has_written() {
    let (_directory, store, _) = founded().await;
    let (journal, frame) = (store.journal(), frames(MEGABYTE).remove(0));
    let mut queued = 0;
    while let Some(write) = journal.admit(frame.clone()).now_or_never() {
        journal.enqueue(write, Box::new(drop));
        queued += MEGABYTE;
        assert!(queued <= journal::QUEUE_BYTES_MAX);
    }
    // A frame above the limit goes alone.
    journal.write(frames(journal::QUEUE_BYTES_MAX + MEGABYTE).concat()).await.unwrap();
}

#[tokio::test]
#[should_panic(expected = "without a gap")]
async fn an_entry_after_a_gap_is_not_applied() {
    let (_directory, store, Options { stored, engine, peer, memory_bytes }) = founded().await;
    let machine = Machine::open(store, stored, engine, memory_bytes).await.unwrap();
    machine.seed(peer, 1, 0, Frame::new()).await.unwrap();
    let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, 3);
    machine.apply(vec![Entry { log_id, payload: EntryPayload::Blank }]).await.unwrap();
}
