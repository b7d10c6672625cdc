//! Scans over long runs of deleted rows, which the engine remembers and skips, against a model.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use common::ids::{OwnWrites, Timestamp, TransactionId};
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};
use storage::{Change, Engine, Record, ScanEnd, ScanRange};

use crate::basics::{SHARD, TABLE, decide, delete, open, prepare, provisional, put, write};

const KEYS: u64 = 300;

struct History {
    random: TestRng,
    clock: u64,
    /// For each key and commit timestamp, whether there is a row.
    committed: BTreeMap<(u64, u64), bool>,
    /// The one undecided transaction, its writes, and when it prepared.
    transaction: u64,
    intents: BTreeMap<u64, bool>,
    prepared: Option<u64>,
}

fn name(key: u64) -> String {
    format!("{key:04}")
}

fn changes(keys: &[u64], is_row: bool) -> Vec<Change> {
    keys.iter().map(|key| if is_row { put(&name(*key), "") } else { delete(&name(*key)) }).collect()
}

impl History {
    fn below(&mut self, limit: u64) -> u64 {
        self.random.next_u64() % limit
    }

    fn keys(&mut self, length_max: u64) -> Range<u64> {
        let first = self.below(KEYS);
        first..KEYS.min(first + 1 + self.below(length_max))
    }

    fn step(&mut self, engine: &Engine) {
        self.clock += 10;
        let (now, is_row) = (self.clock, self.below(2) == 0);
        let length_max = if is_row && self.below(4) > 0 { 2 } else { KEYS };
        let mut keys: Vec<u64> = self.keys(length_max).collect();
        keys.retain(|key| !self.intents.contains_key(key));
        let is_open = !self.intents.is_empty() && self.prepared.is_none();
        let frame = match self.below(24) {
            0 => return engine.checkpoint().unwrap(),
            1..=5 if self.prepared.is_none() => {
                self.intents.extend(keys.iter().map(|key| (*key, is_row)));
                provisional(self.transaction, now, changes(&keys, is_row))
            }
            6 | 7 if is_open => {
                self.prepared = Some(now);
                prepare(self.transaction, now)
            }
            8 if is_open => {
                self.intents.clear();
                let (transaction, after) = (TransactionId(self.transaction), self.transaction);
                vec![(
                    SHARD,
                    Record::Undo { transaction, after: Timestamp(after), at: Timestamp(now) },
                )]
            }
            choice @ 9..=13 => {
                let commits = choice > 10;
                let intents = std::mem::take(&mut self.intents).into_iter().filter(|_| commits);
                self.committed.extend(intents.map(|(key, is_row)| ((key, now), is_row)));
                self.prepared = None;
                decide(std::mem::replace(&mut self.transaction, now + 1), commits.then_some(now))
            }
            choice => {
                // A handover writes versions below snapshots that have been read already.
                let at = if choice < 17 { now - 35 } else { now };
                keys.retain(|key| self.committed.range((*key, at)..(key + 1, 0)).next().is_none());
                self.committed.extend(keys.iter().map(|key| ((*key, at), is_row)));
                write(at, changes(&keys, is_row))
            }
        };
        engine.append_buffered(&[frame]).unwrap();
    }

    fn expected(&self, keys: &[u64], at: u64, is_own: bool) -> (Vec<String>, ScanEnd) {
        let mut rows = Vec::new();
        for key in keys {
            let is_row = match self.intents.get(key) {
                Some(is_row) if is_own => *is_row,
                Some(_) if self.prepared.is_some_and(|prepared| prepared <= at) => {
                    return (rows, ScanEnd::Undecided(TransactionId(self.transaction)));
                }
                _ => {
                    let newest = self.committed.range((*key, 0)..=(*key, at)).next_back();
                    newest.is_some_and(|(_, is_row)| *is_row)
                }
            };
            rows.extend(is_row.then(|| name(*key)));
        }
        (rows, ScanEnd::Done)
    }

    fn check_a_scan(&mut self, engine: &Engine, seed: u8) {
        let keys = if self.below(2) == 0 { 0..KEYS } else { self.keys(KEYS) };
        let (reverse, is_own) = (self.below(2) == 0, self.below(3) == 0);
        let age = self.below(2) * self.below(100);
        let (at, lo, hi) = (self.clock - age, name(keys.start), name(keys.end));
        let hi = (keys.end < KEYS).then_some(hi.as_bytes());
        let range = ScanRange { relation: TABLE, lo: lo.as_bytes(), hi, reverse };
        let own = OwnWrites {
            transaction: TransactionId(self.transaction),
            up_to: Timestamp(self.clock),
        };
        let (view, mut rows) = (engine.view(SHARD), Vec::new());
        let end = view.scan(range, Timestamp(at), is_own.then_some(own), &mut |key, _, _| {
            rows.push(String::from_utf8_lossy(key).into_owned());
            ControlFlow::Continue(())
        });
        let keys: Vec<u64> = if reverse { keys.rev().collect() } else { keys.collect() };
        let expected = self.expected(&keys, at, is_own);
        assert_eq!((rows, end.unwrap()), expected, "seed {seed}, at {at} of {}", self.clock);
    }
}

#[test]
fn scans_over_deleted_rows_read_as_in_the_model() {
    for seed in 0..8 {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path());
        let mut history = History {
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]),
            clock: 1_000,
            committed: BTreeMap::new(),
            transaction: 1,
            intents: BTreeMap::new(),
            prepared: None,
        };
        for _ in 0..80 {
            history.step(&engine);
            engine.set_oldest_snapshot(Timestamp(history.clock - 100));
            (0..4).for_each(|_| history.check_a_scan(&engine, seed));
        }
    }
}
