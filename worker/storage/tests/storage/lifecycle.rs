//! Opening a directory, retention of the log, and background flushes.

use std::fs;

use bytes::Bytes;
use common::error::SqlError;
use common::ids::{LogPosition, ShardId, Timestamp};
use common::sqlstate::SqlState;
use storage::{Engine, EngineOptions, Record, StorageError};

use crate::basics::{get_as, open, options, provisional, put, scan, write};

#[test]
fn the_log_is_readable_until_it_is_released() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let big = "x".repeat(3000);
    let mut positions = vec![engine.log_end()];
    for at in 1..=100 {
        let mut change = put("k", &big);
        change.before = Some(Bytes::from(format!("before {at}")));
        positions.push(engine.append(&[write(at, vec![change])]).unwrap());
    }
    assert_eq!(engine.log_end(), positions[100]);
    let all = engine.read_log(LogPosition(0), usize::MAX).unwrap();
    assert_eq!(all.iter().map(|(end, _)| *end).collect::<Vec<_>>(), positions[1..]);
    let Record::Write { at, changes } = &all[41].1[0].1 else { panic!("a write") };
    assert_eq!((at.0, changes[0].before.as_deref()), (42, Some(&b"before 42"[..])));
    assert_eq!(engine.read_log(positions[50], 1).unwrap(), all[50..51]);
    assert_eq!(engine.read_log(positions[50], 10_000).unwrap(), all[50..54]);
    assert_eq!(engine.read_log(positions[100], 10_000).unwrap(), []);
    assert!(matches!(
        engine.read_log(LogPosition(positions[50].0 + 1), 1),
        Err(StorageError::Corrupt { .. })
    ));
    assert!(matches!(
        engine.read_log(LogPosition(positions[100].0 + 1), 1),
        Err(StorageError::NoSuchPosition { .. })
    ));
    engine.checkpoint().unwrap();
    assert_eq!(engine.log_start(), LogPosition(0));
    engine.hold_log(positions[60]);
    engine.checkpoint().unwrap();
    assert!(engine.log_start() > LogPosition(0) && engine.log_start() <= positions[60]);
    assert_eq!(engine.read_log(positions[60], usize::MAX).unwrap(), all[60..]);
    assert!(matches!(engine.read_log(LogPosition(0), 1), Err(StorageError::LogRemoved { .. })));
    drop(engine);
    let engine = open(dir.path());
    assert_eq!(engine.log_end(), positions[100]);
    assert_eq!(engine.read_log(positions[60], usize::MAX).unwrap(), all[60..]);
}

#[test]
fn buffered_frames_are_not_in_the_durable_log_yet() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let end = engine.append_buffered(&[provisional(5, 20, vec![put("a", "1")])]).unwrap();
    assert_eq!(
        (engine.log_end(), engine.read_log(LogPosition(0), 99).unwrap().len()),
        (LogPosition(0), 0)
    );
    assert_eq!(get_as(&engine, "a", 20, Some(5)), "own=1");
    engine.append(&[]).unwrap();
    assert_eq!((engine.log_end(), engine.read_log(LogPosition(0), 99).unwrap().len()), (end, 1));
}

#[test]
fn a_directory_is_open_once_and_ours() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let error = Engine::open(options(dir.path())).unwrap_err();
    assert_eq!(error.sqlstate(), SqlState::OBJECT_IN_USE);
    assert_eq!(
        error.to_string(),
        format!("data directory \"{}\" is in use by another process", dir.path().display())
    );
    engine.shut_down().unwrap();
    assert!(matches!(engine.append(&[write(1, vec![])]), Err(StorageError::ShutDown)));
    drop(engine);
    open(dir.path());

    let other = tempfile::tempdir().unwrap();
    fs::write(other.path().join("thesis.txt"), "draft").unwrap();
    assert!(matches!(Engine::open(options(other.path())), Err(StorageError::NotOurs { .. })));
    assert_eq!(fs::read_dir(other.path()).unwrap().count(), 1);

    fs::write(dir.path().join("FORMAT"), "partita data directory, format 9\n").unwrap();
    assert!(Engine::open(options(dir.path())).unwrap_err().to_string().contains("format 9"));
}

#[test]
fn fewer_shards_than_before_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    assert!(matches!(
        engine.append(&[vec![(ShardId(4), Record::Write { at: Timestamp(1), changes: vec![] })]]),
        Err(StorageError::NoSuchShard { .. })
    ));
    engine
        .append(&[vec![(
            ShardId(3),
            Record::Write { at: Timestamp(1), changes: vec![put("a", "1")] },
        )]])
        .unwrap();
    drop(engine);
    let fewer = || EngineOptions { shards: 2, ..options(dir.path()) };
    assert!(matches!(Engine::open(fewer()), Err(StorageError::TooFewShards { .. })));
    open(dir.path()).shut_down().unwrap();
    assert!(matches!(Engine::open(fewer()), Err(StorageError::TooFewShards { .. })));
}

#[test]
fn full_memtables_are_flushed_in_the_background() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(EngineOptions {
        memtable_bytes_max: 100 << 10,
        segment_bytes: 1 << 20,
        ..options(dir.path())
    })
    .unwrap();
    for at in 1..=200u64 {
        let changes =
            (0..50).map(|row| put(&format!("{at:03}-{row:02}"), "some value of a row")).collect();
        engine.append(&[write(at, changes)]).unwrap();
        assert!(engine.stats().memtable_bytes < 500 << 10, "{:?}", engine.stats());
    }
    assert!(engine.stats().base_bytes > 0);
    assert_eq!(scan(&engine, "", None, false, 200).matches('@').count(), 10_000);
    assert_eq!(scan(&engine, "", None, true, 100).matches('@').count(), 5_000);
    drop(engine);
    assert_eq!(scan(&open(dir.path()), "", None, false, 200).matches('@').count(), 10_000);
}
