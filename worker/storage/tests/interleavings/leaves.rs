//! The model of a base is an array: for each key, the timestamp of its one version.

use std::sync::Arc;

use common::ids::{RelationId, Timestamp};
use shuttle::scheduler::RandomScheduler;
use shuttle::{Config, FailurePersistence, Runner, thread};

use super::resident::{Budget, Resident};
use crate::Mutex;
use crate::tree::{Leaf, Position, Seek, Sorted, Version};
use crate::version::Content;

const TABLE: RelationId = RelationId(7);
const KEYS: u8 = 4;
/// For two or three leaves.
const BUDGET_BYTES: usize = 1_000;
const SCHEDULES: usize = 2_000;

/// A committed state of the base.
#[derive(Clone, Copy, Default)]
struct View {
    generation: u64,
    rows: [u64; KEYS as usize],
}

/// Checks a key's resident leaf against a view, or loads it from that.
fn read(resident: &Resident, view: View, key: u8) {
    let (written, key) = (Timestamp(view.rows[usize::from(key)]), [key]);
    let seek = Seek::At(Position::of(&key));
    let found =
        resident.read(TABLE, seek, view.generation, |leaf, rank| leaf.versions.get(rank).written);
    assert!(found.is_none_or(|found| found == written), "a leaf is not of its reader's state");
    if found.is_none() && resident.admit(TABLE, seek, view.generation).is_some() {
        let mut versions = Sorted::default();
        versions
            .insert(0, Version { key: &key, written, content: Content { tag: None, value: None } });
        let [lo, hi] = [key, [key[0] + 1]].map(|key| Position::of(&key).to_fence());
        let leaf = Leaf { generation: view.generation, ..Leaf::new(versions, lo, Some(hi)) };
        resident.add(TABLE, &Arc::new(leaf));
    }
}

/// Runs two readers beside checkpoints, each of which calls `announce` for the key that it changes.
fn explore(announce: fn(&Resident, u8)) {
    let mut config = Config::new();
    config.failure_persistence = FailurePersistence::None;
    Runner::new(RandomScheduler::new_from_seed(1, SCHEDULES), config).run(move || {
        let budget = Budget::new(BUDGET_BYTES);
        let (resident, published) = (Resident::new(&budget), Arc::<Mutex<View>>::default());
        let readers = [[0, 0, 1, 2, 3, 1, 0], [1, 0, 1, 0, 2, 3, 1]].map(|keys| {
            let (resident, published) = (Arc::clone(&resident), Arc::clone(&published));
            thread::spawn(move || {
                for key in keys {
                    let view = *published.lock();
                    read(&resident, view, key);
                }
            })
        });
        let mut view = View::default();
        for key in [0, 1, 0] {
            announce(&resident, key);
            view.rows[usize::from(key)] += 1;
            view.generation = resident.generation();
            *published.lock() = view;
        }
        readers.into_iter().for_each(|reader| reader.join().unwrap());
        (0..KEYS).for_each(|key| read(&resident, view, key));
        assert!((1..=BUDGET_BYTES).contains(&budget.bytes()));
        resident.invalidate(TABLE, &[], None);
        assert_eq!(budget.bytes(), 0);
    });
}

#[test]
fn a_reader_finds_only_leaves_of_its_state_and_the_budget_holds() {
    explore(|resident, key| {
        resident.begin_generation();
        resident.invalidate(TABLE, &[key], Some(&[key + 1]));
    });
}

#[test]
#[should_panic(expected = "a leaf is not of its reader's state")]
fn an_invalidation_before_its_generation_is_found() {
    explore(|resident, key| {
        resident.invalidate(TABLE, &[key], Some(&[key + 1]));
        resident.begin_generation();
    });
}
