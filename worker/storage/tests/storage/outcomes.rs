//! How long the engine remembers what became of transactions.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeSet, HashMap};

use common::ids::{GroupId, Timestamp, TransactionId};
use storage::{Engine, TransactionState};

use crate::basics::{decide, open, prepare};

/// More than are always remembered.
const COMMITS: u64 = 70_000;
/// Between two commits: about a millisecond.
const STEP: u64 = 1 << 20;

fn is_remembered(engine: &Engine, number: u64) -> bool {
    engine.transaction_state(TransactionId(number * STEP)) != TransactionState::Unknown
}

#[test]
fn old_commits_are_forgotten_under_an_old_snapshot_and_the_engine_says_how_far() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    // The first one has another participant, which has not reported its decision.
    let mut frame = prepare(STEP, STEP + 1);
    frame.extend((1..=COMMITS).flat_map(|number| decide(number * STEP, Some(number * STEP + 1))));
    engine.append(&[frame]).unwrap();
    engine.checkpoint().unwrap();
    assert_eq!(engine.oldest_snapshot(), Timestamp::MIN);
    assert!(is_remembered(&engine, 1) && !is_remembered(&engine, 2));
    engine.set_decided_up_to(HashMap::from([1, 2].map(|it| (GroupId(it), Timestamp::MAX))));
    engine.checkpoint().unwrap();
    assert!(!is_remembered(&engine, 1));

    engine.append(&[decide(COMMITS * STEP + 2, None)]).unwrap();
    engine.shut_down().unwrap();
    drop(engine);
    let engine = open(directory.path());
    let last_forgotten = (1..=COMMITS).rfind(|number| !is_remembered(&engine, *number)).unwrap();
    assert!(Timestamp(last_forgotten * STEP + 1) < engine.forgotten_below());
    assert!(engine.forgotten_below() < Timestamp((COMMITS - 65_000) * STEP));
}

#[test]
fn an_abort_in_the_place_of_a_forgotten_commit_proves_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let commits = (1..=COMMITS).flat_map(|number| decide(number * STEP, Some(number * STEP + 1)));
    engine.append(&[commits.collect()]).unwrap();
    engine.checkpoint().unwrap();
    assert!(!is_remembered(&engine, 1));
    let ids = [STEP, (COMMITS + 1) * STEP];
    engine.append(&ids.map(|id| decide(id, None))).unwrap();
    assert_eq!(engine.transaction_state(TransactionId(STEP)), TransactionState::Aborted);
    assert_eq!(ids.map(|id| engine.is_surely_aborted(TransactionId(id))), [false, true]);
}

#[test]
fn an_undecided_prepare_keeps_only_its_own_commit() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let mut frame = prepare(STEP, STEP + 1);
    frame.extend(prepare(2 * STEP, 2 * STEP + 1));
    frame.extend((1..=COMMITS).flat_map(|number| decide(number * STEP, Some(number * STEP + 1))));
    engine.append(&[frame]).unwrap();
    let reported = [(GroupId(1), Timestamp::MAX), (GroupId(2), Timestamp(STEP + 1))];
    engine.set_decided_up_to(HashMap::from(reported));
    engine.checkpoint().unwrap();
    assert!(is_remembered(&engine, 1) && is_remembered(&engine, 2));
    let undecided = (Timestamp(COMMITS * STEP), BTreeSet::from([TransactionId(STEP)]));
    engine.set_undecided(HashMap::from([(GroupId(2), undecided)]));
    engine.checkpoint().unwrap();
    assert!(is_remembered(&engine, 1) && !is_remembered(&engine, 2));
}
