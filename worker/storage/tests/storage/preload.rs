//! Leaves are loaded in the background after misses.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use common::ids::Timestamp;
use storage::ReadOutcome;

use crate::basics::{SHARD, TABLE, open, options, put, write};

#[test]
fn a_few_misses_make_a_table_resident_until_the_memory_is_taken_away() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, rows, row_bytes) = (open(directory.path()), 5_000, 400);
    let (key, value) = (|n| format!("{n:05}"), |n| format!("{n:row_bytes$}"));
    engine.append(&[write(1, (0..rows).map(|n| put(&key(n), &value(n))).collect())]).unwrap();
    engine.checkpoint().unwrap();
    let read = |n| {
        let found = engine.view(SHARD).get(TABLE, key(n).as_bytes(), Timestamp::MAX, None);
        assert_eq!(
            found.unwrap(),
            ReadOutcome::Row { version: Timestamp(1), value: value(n).into() }
        );
    };
    (0..rows).step_by(100).for_each(read);
    let is_resident = |_| {
        std::thread::sleep(Duration::from_millis(10));
        engine.stats().leaf_bytes as usize > rows * row_bytes
    };
    assert!((0..6_000).any(is_resident));
    (0..rows).for_each(read);
    let less = rows * row_bytes / 2;
    engine.set_memory(&options(directory.path()).within(less));
    (0..rows).for_each(read);
    assert!((engine.stats().leaf_bytes as usize) < less);
}
