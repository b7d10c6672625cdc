//! Many tasks that take and leave locks at the same time.

use std::sync::atomic::{AtomicUsize, Ordering};

use common::ids::{ShardId, Timestamp, TransactionId};
use proptest::prelude::*;
use rpc::locks::WaitLimit;
use storage::{Change, Engine, EngineOptions, Record};

use super::*;
use crate::error::WorkerError;

fn key(n: u8) -> LockKey {
    LockKey::row(RelationId(7), Bytes::copy_from_slice(&[n]))
}

fn owner(n: u64) -> Owner {
    Owner::Transaction(TransactionId(n))
}

const UPDATE: LockMode = LockMode::ForUpdate;

/// What a task does: takes some locks in order, maybe gives up early, lets go of all.
#[derive(Clone, Debug)]
struct Work {
    keys: Vec<(u8, bool)>,
    patience: Option<u32>,
    pause: u64,
}

fn work() -> impl Strategy<Value = Work> {
    let keys = proptest::collection::vec((0u8..4, any::<bool>()), 1..5);
    (keys, proptest::option::of(0u32..3), 0u64..3).prop_map(|(mut keys, patience, pause)| {
        // In one order, each once: no deadlocks.
        keys.sort_unstable();
        keys.dedup_by_key(|(key, _)| *key);
        Work { keys, patience, pause }
    })
}

/// Readers count one, a writer counts so many that nobody fits beside it.
const WRITER: usize = 1_000;

async fn run(table: Arc<LockTable>, holders: Arc<Vec<AtomicUsize>>, me: u64, work: Vec<Work>) {
    for step in work {
        let mut held = Held::new(&table, owner(me));
        let mut mine = Vec::new();
        for (n, shared) in step.keys {
            let wait = LockWait::new(step.patience.map_or(WaitLimit::Forever, WaitLimit::Millis));
            let (mode, weight) = if shared { (LockMode::ForShare, 1) } else { (UPDATE, WRITER) };
            let mut one = Held::new(&table, owner(me));
            if one.take(key(n), mode, wait).await.is_err() {
                break;
            }
            held.absorb(one);
            let before = holders[usize::from(n)].fetch_add(weight, Ordering::SeqCst);
            assert!(if shared { before < WRITER } else { before == 0 }, "a key is held twice");
            mine.push((n, weight));
            tokio::time::sleep(Duration::from_micros(step.pause * 100)).await;
        }
        for (n, weight) in mine {
            holders[usize::from(n)].fetch_sub(weight, Ordering::SeqCst);
        }
        drop(held);
        tokio::task::yield_now().await;
    }
}

#[test]
fn an_intent_stands_for_its_lock() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Engine::open(EngineOptions::new(directory.path())).unwrap();
    let (table, relation, shard) = (LockTable::new(), RelationId(7), ShardId(0));
    let [mut loader, mut other] = [1, 2].map(|n| Held::new(&table, owner(n)));
    assert!((0..100).all(|n| loader.take_free(&key(n), LockMode::ForUpdate)));
    let change =
        |n| Change { relation, key: vec![n].into(), value: Some(Bytes::new()), before: None };
    let changes = (0..100).map(change).collect();
    let intents = Record::Provisional { transaction: TransactionId(1), at: Timestamp(5), changes };
    engine.append(&[vec![(shard, intents)]]).unwrap();
    loader.make_implicit(0, &engine, [(relation, shard)].into());
    assert_eq!((table.len(), loader.count()), (0, 0));
    assert!(!other.take_free(&key(7), LockMode::ForKeyShare));
    assert!(other.take_free(&key(100), LockMode::ForUpdate));
    drop(loader);
    assert!(other.take_free(&key(7), LockMode::ForUpdate));
    assert_eq!(table.len(), 2);
}

#[test]
fn an_implicit_lock_stays_until_the_first_write_of_its_row_is_undone() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Engine::open(EngineOptions::new(directory.path())).unwrap();
    let (table, relation, shard) = (LockTable::new(), RelationId(7), ShardId(0));
    let [mut loader, mut other] = [1, 2].map(|n| Held::new(&table, owner(n)));
    let transaction = TransactionId(1);
    for at in [5, 7].map(Timestamp) {
        let value = Some(Bytes::new());
        let changes = vec![Change { relation, key: vec![1].into(), value, before: None }];
        engine.append(&[vec![(shard, Record::Provisional { transaction, at, changes })]]).unwrap();
    }
    loader.make_implicit(0, &engine, [(relation, shard)].into());
    assert!(!other.take_free(&key(1), LockMode::ForUpdate));
    for (after, at, is_free) in [(6, 8, false), (4, 9, true)] {
        let (after, at) = (Timestamp(after), Timestamp(at));
        let undo = Record::Undo { transaction, after, at };
        engine.append(&[vec![(shard, undo)]]).unwrap();
        loader.undo_implicit(after);
        assert_eq!(other.take_free(&key(1), LockMode::ForUpdate), is_free);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]

    /// Two tables get the same steps, and only the owners of one spill.
    #[test]
    fn spilling_changes_no_answer(
        steps in proptest::collection::vec((0usize..3, 0u8..12, 0u8..6, 0usize..4), 1..300),
    ) {
        let tables = [LockTable::new(), LockTable::new()];
        let new = |n: usize| tables.each_ref().map(|table| Held::new(table, owner(n as u64)));
        let mut owners: Vec<_> = (0..3).map(new).collect();
        for (stage, (who, what, n, mode)) in (1u32..).zip(steps) {
            match what {
                0 => owners[who] = new(who),
                1 => {
                    let to = stage.saturating_sub(u32::from(n) * 8);
                    owners[who].iter_mut().for_each(|held| held.go_back(to));
                }
                2..=4 => owners[who][1].spill(),
                _ => {
                    let mut calls = new(who);
                    let mode = spilled::ROW_MODES[mode];
                    let [plain, spilled] = calls.each_mut().map(|it| it.take_free(&key(n), mode));
                    prop_assert_eq!(plain, spilled, "at step {}", stage);
                    for (held, call) in owners[who].iter_mut().zip(calls) {
                        held.absorb_in(stage, call);
                    }
                }
            }
        }
        drop(owners);
        prop_assert_eq!(tables[1].len(), 0);
    }

    /// No two holders that conflict, nobody is forgotten in a queue, no lock remains.
    #[test]
    fn many_take_and_leave(
        tasks in proptest::collection::vec(proptest::collection::vec(work(), 1..6), 2..7),
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_time()
            .build()
            .unwrap();
        runtime.block_on(async {
            let table = LockTable::new();
            let holders: Arc<Vec<AtomicUsize>> =
                Arc::new((0..4).map(|_| AtomicUsize::new(0)).collect());
            let running: Vec<_> = (1..)
                .zip(tasks)
                .map(|(me, work)| {
                    let running = run(Arc::clone(&table), Arc::clone(&holders), me, work);
                    common::tasks::spawn("work", running)
                })
                .collect();
            for task in running {
                let ended = tokio::time::timeout(Duration::from_secs(10), task).await;
                ended.expect("nobody waits for ever").unwrap();
            }
            assert_eq!(table.len(), 0);
            assert!(table.waits.lock().is_empty());
        });
    }
}

#[tokio::test]
async fn the_queue_is_served_in_order() {
    let table = LockTable::new();
    let mut first = Held::new(&table, owner(100));
    first.take(key(0), UPDATE, LockWait::NO).await.unwrap();
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut waiting = Vec::new();
    for n in 0..10 {
        let (table, order) = (Arc::clone(&table), Arc::clone(&order));
        waiting.push(common::tasks::spawn("waiting", async move {
            let mut held = Held::new(&table, owner(n));
            held.take(key(0), UPDATE, LockWait::FOREVER).await.unwrap();
            order.lock().push(n);
            tokio::task::yield_now().await;
        }));
        tokio::task::yield_now().await;
    }
    drop(first);
    futures::future::join_all(waiting).await;
    assert_eq!(*order.lock(), (0..10).collect::<Vec<_>>());
    assert_eq!(table.len(), 0);
}

#[tokio::test]
async fn who_has_spilled_locks_is_waited_for_as_others_are() {
    let table = LockTable::new();
    let mut many = Held::new(&table, owner(1));
    for n in 0..10 {
        let mut one = Held::new(&table, owner(1));
        one.take(key(n), UPDATE, LockWait::NO).await.unwrap();
        many.absorb(one);
    }
    many.spill();
    assert!(many.take_free(&key(9), UPDATE), "its own lock is in nobody's way");
    assert_eq!(table.len(), 0);
    let mut other = Held::new(&table, owner(2));
    assert!(!other.take_free(&key(9), LockMode::ForShare));
    {
        let waits = other.take(key(8), UPDATE, LockWait::FOREVER);
        tokio::pin!(waits);
        assert!(futures::poll!(waits.as_mut()).is_pending());
        assert_eq!(table.seen_waits()[0].blockers, [owner(1)]);
        drop(many);
        waits.await.unwrap();
    }
    drop(other);
    assert_eq!(table.len(), 0);
}

#[tokio::test]
async fn who_stops_waiting_leaves_the_queue_or_passes_the_lock_on() {
    let table = LockTable::new();
    let mut first = Held::new(&table, owner(1));
    first.take(key(0), UPDATE, LockWait::NO).await.unwrap();
    let mut second = Held::new(&table, owner(2));
    let mut third = Held::new(&table, owner(3));
    {
        let abandoned = second.take(key(0), UPDATE, LockWait::FOREVER);
        tokio::pin!(abandoned);
        assert!(futures::poll!(abandoned.as_mut()).is_pending());
        let queued = third.take(key(0), UPDATE, LockWait::FOREVER);
        tokio::pin!(queued);
        assert!(futures::poll!(queued.as_mut()).is_pending());
        // The lock is granted to the second, which never looks at it.
        drop(first);
    }
    assert_eq!(table.len(), 0, "both have gone without taking it");
    third.take(key(0), UPDATE, LockWait::NO).await.unwrap();
}

#[tokio::test]
async fn an_upgrade_goes_before_those_who_hold_nothing_and_is_given_back_alone() {
    let table = LockTable::new();
    let mut sharing: Vec<Held> = (0..2).map(|n| Held::new(&table, owner(n))).collect();
    for held in &mut sharing {
        held.take(key(0), LockMode::ForShare, LockWait::NO).await.unwrap();
    }
    let (second, mut first) = (sharing.pop().unwrap(), sharing.pop().unwrap());
    let mut third = Held::new(&table, owner(2));
    let queued = third.take(key(0), UPDATE, LockWait::FOREVER);
    tokio::pin!(queued);
    assert!(futures::poll!(queued.as_mut()).is_pending());
    {
        let upgrade = first.take(key(0), UPDATE, LockWait::FOREVER);
        tokio::pin!(upgrade);
        assert!(futures::poll!(upgrade.as_mut()).is_pending());
        drop(second);
        assert!(futures::poll!(queued.as_mut()).is_pending(), "the upgrade comes first");
        // Granted, and never looked at: the shared lock stays.
    }
    assert!(futures::poll!(queued.as_mut()).is_pending(), "the shared lock is still held");
    drop(first);
    queued.await.unwrap();
}

#[tokio::test]
async fn going_back_leaves_what_was_held_before() {
    let table = LockTable::new();
    let mut all = Held::new(&table, owner(1));
    let modes =
        |n| table.holders(&key(n)).first().map(|(_, modes)| modes.modes().collect::<Vec<_>>());
    for (stage, n, mode) in
        [(1, 0, LockMode::ForShare), (2, 1, UPDATE), (4, 0, UPDATE), (4, 2, UPDATE), (5, 1, UPDATE)]
    {
        let mut held = Held::new(&table, owner(1));
        held.take(key(n), mode, LockWait::NO).await.unwrap();
        all.absorb_in(stage, held);
    }
    all.go_back(5);
    assert_eq!(table.len(), 3);
    all.go_back(3);
    assert_eq!(
        (modes(0), modes(1), modes(2)),
        (Some(vec![LockMode::ForShare]), Some(vec![UPDATE]), None)
    );
    all.go_back(0);
    assert_eq!(table.len(), 0);
}

#[tokio::test]
async fn a_wait_is_ended_from_outside() {
    let table = LockTable::new();
    let mut first = Held::new(&table, owner(1));
    first.take(key(0), UPDATE, LockWait::NO).await.unwrap();
    let mut second = Held::new(&table, owner(2));
    let waiting = second.take(key(0), UPDATE, LockWait::FOREVER);
    tokio::pin!(waiting);
    assert!(futures::poll!(waiting.as_mut()).is_pending());
    let seen = table.seen_waits();
    assert_eq!(
        (seen.len(), seen[0].owner, seen[0].blockers.as_slice()),
        (1, owner(2), [owner(1)].as_slice())
    );
    table.end_wait(seen[0].ticket, EndOfWait::Deadlock("x".to_owned()));
    assert!(matches!(waiting.await, Err(WorkerError::Deadlock { detail }) if detail == "x"));
    assert!(table.seen_waits().is_empty());
    drop(first);
    assert_eq!(table.len(), 0);
}

#[test]
#[should_panic(expected = "locks never change their owner")]
fn absorbing_the_locks_of_another_owner_panics() {
    let table = LockTable::new();
    let held = |id| Held::new(&table, Owner::Transaction(TransactionId(id)));
    held(1).absorb(held(2));
}
