//! Torn tails and corruption of the log's files.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use common::error::SqlError;
use common::ids::{LogPosition, OwnWrites, RelationId, ShardId, Timestamp, TransactionId};
use common::sqlstate::SqlState;
use storage::disk::{FaultDisk, FaultPoint};
use storage::{Change, Engine, EngineOptions, Frame, ReadOutcome, Record, StorageError};

const SHARDS: [ShardId; 2] = [ShardId(0), ShardId(1)];
const TABLE: RelationId = RelationId(7);

fn options(dir: &Path) -> EngineOptions {
    EngineOptions { shards: 2, segment_bytes: 4096, ..EngineOptions::new(dir) }
}

/// A frame that writes the key `at` in both shards. Its last byte is no zero, so that any
/// truncation is one.
fn frame(at: u64) -> Frame {
    let change = Change {
        relation: TABLE,
        key: Bytes::from(at.to_string()),
        value: Some(Bytes::from(vec![b'v'; 40])),
        before: Some(Bytes::from("before")),
    };
    SHARDS
        .map(|shard| (shard, Record::Write { at: Timestamp(at), changes: vec![change.clone()] }))
        .to_vec()
}

/// Which of the frames up to 100 are there; a frame must be there in both shards or in none.
fn frames(engine: &Engine) -> Vec<u64> {
    let is_there = |shard: ShardId, at: u64| {
        engine.view(shard).get(TABLE, at.to_string().as_bytes(), Timestamp(at), None).unwrap()
            != ReadOutcome::Missing
    };
    (1..=100)
        .filter(|at| {
            let there = SHARDS.map(|shard| is_there(shard, *at));
            assert_eq!(there[0], there[1], "half of frame {at}");
            there[0]
        })
        .collect()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(dir.join("log")).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// A directory whose log has frames 1 to 5, synced one by one, and the end of each.
fn five_frames() -> (tempfile::TempDir, Vec<u64>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(options(dir.path())).unwrap();
    let ends = (1..=5).map(|at| engine.append(&[frame(at)]).unwrap().0).collect();
    (dir, ends)
}

/// As [`five_frames`], but the power failed during the last sync: the sync marker knows of four
/// frames. Also returns the sync marker.
fn five_frames_of_which_four_are_synced() -> (tempfile::TempDir, Vec<u64>, Vec<u8>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(options(dir.path())).unwrap();
    let mut ends: Vec<_> = (1..=4).map(|at| engine.append(&[frame(at)]).unwrap().0).collect();
    ends.push(engine.append_buffered(&[frame(5)]).unwrap().0);
    let sync_marker = fs::read(dir.path().join("SYNCED")).unwrap();
    (dir, ends, sync_marker)
}

/// Opens, checks which frames are there, appends frame 9, and opens again.
fn check_and_go_on(dir: &Path, expected: &[u64]) {
    let engine = Engine::open(options(dir)).unwrap();
    assert_eq!(frames(&engine), expected);
    engine.append(&[frame(9)]).unwrap();
    drop(engine);
    let engine = Engine::open(options(dir)).unwrap();
    assert_eq!(frames(&engine), [expected, &[9]].concat());
    assert_eq!(engine.read_log(LogPosition(0), usize::MAX).unwrap().len(), expected.len() + 1);
}

#[test]
fn a_tail_truncated_at_any_byte_loses_only_its_frame() {
    let (dir, ends, sync_marker) = five_frames_of_which_four_are_synced();
    let path = segments(dir.path()).remove(0);
    let whole = fs::read(&path).unwrap();
    for length in ends[3]..ends[4] {
        for zeros in [false, true] {
            let mut bytes = whole[..length as usize].to_vec();
            if zeros {
                bytes.resize(whole.len(), 0);
            }
            fs::write(&path, bytes).unwrap();
            fs::write(dir.path().join("SYNCED"), &sync_marker).unwrap();
            check_and_go_on(dir.path(), &[1, 2, 3, 4]);
        }
    }
}

#[test]
fn a_damaged_frame_that_was_acknowledged_is_an_error_even_if_it_is_the_last() {
    let (dir, ends) = five_frames();
    let path = segments(dir.path()).remove(0);
    let whole = fs::read(&path).unwrap();
    for at in 0..ends[4] {
        let mut bytes = whole.clone();
        bytes[at as usize] ^= 0x10;
        fs::write(&path, &bytes).unwrap();
        let start = ends.iter().rev().find(|end| **end <= at).copied().unwrap_or(0);
        let error = Engine::open(options(dir.path())).unwrap_err();
        assert_eq!(error.sqlstate(), SqlState::DATA_CORRUPTED);
        assert!(
            error
                .to_string()
                .starts_with(&format!("\"{}\" is corrupt at byte {start}: ", path.display())),
            "byte {at}: {error}"
        );
        // Nothing was changed by the refusal.
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
    fs::write(&path, &whole).unwrap();
    check_and_go_on(dir.path(), &[1, 2, 3, 4, 5]);
}

#[test]
fn a_lagging_sync_marker_leaves_it_to_later_frames_to_show_damage() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(options(dir.path())).unwrap();
    let sync_marker = fs::read(dir.path().join("SYNCED")).unwrap();
    engine.append(&[frame(1)]).unwrap();
    engine.append(&[frame(2)]).unwrap();
    drop(engine);
    fs::write(dir.path().join("SYNCED"), sync_marker).unwrap();
    let path = segments(dir.path()).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    bytes[30] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(matches!(
        Engine::open(options(dir.path())),
        Err(StorageError::Corrupt { offset: 0, .. })
    ));
}

#[test]
fn a_write_that_fails_and_is_voided_never_reappears() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FaultDisk::new();
    let engine =
        Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options(dir.path()) })
            .unwrap();
    engine.append(&[frame(1)]).unwrap();
    disk.fail_once_at(disk.operations());
    assert_eq!(engine.append(&[frame(2), frame(3)]).unwrap_err().sqlstate(), SqlState::DISK_FULL);
    engine.append(&[frame(4)]).unwrap();
    // If the disk also refuses to void it, the outcome is unknown.
    disk.fail_at(FaultPoint { after: disk.operations(), torn_permille: 1_000 });
    assert_eq!(
        engine.append(&[frame(5)]).unwrap_err().sqlstate(),
        SqlState::STATEMENT_COMPLETION_UNKNOWN
    );
    drop(engine);
    assert_eq!(frames(&Engine::open(options(dir.path())).unwrap()), [1, 4, 5]);
}

#[test]
fn an_unsynced_batch_may_lose_any_part_of_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(options(dir.path())).unwrap();
    let first = engine.append(&[frame(1)]).unwrap().0;
    let middle = engine.append_buffered(&[frame(2)]).unwrap().0;
    engine.append_buffered(&[frame(3)]).unwrap();
    drop(engine);
    // The disk kept the later frame of the batch and lost the earlier one.
    let path = segments(dir.path()).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    bytes[first as usize..middle as usize].fill(0);
    fs::write(&path, &bytes).unwrap();
    check_and_go_on(dir.path(), &[1]);
}

#[test]
fn a_frame_damaged_before_the_last_segment_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(options(dir.path())).unwrap();
    let mut ends = vec![0];
    while segments(dir.path()).len() < 3 {
        ends.push(engine.append(&[frame(ends.len() as u64)]).unwrap().0);
    }
    drop(engine);
    let paths = segments(dir.path());
    // The last frame of the first segment: what would be a torn tail in the last one.
    let mut bytes = fs::read(&paths[0]).unwrap();
    let offset = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[offset] ^= 1;
    fs::write(&paths[0], &bytes).unwrap();
    let error = Engine::open(options(dir.path())).unwrap_err();
    assert!(matches!(&error, StorageError::Corrupt { path, .. } if *path == paths[0]), "{error}");
    bytes[offset] ^= 1;
    fs::write(&paths[0], &bytes).unwrap();
    // A missing segment too.
    fs::remove_file(&paths[1]).unwrap();
    assert!(matches!(Engine::open(options(dir.path())), Err(StorageError::Corrupt { .. })));
}

#[test]
fn damage_is_seen_by_readers_of_the_log() {
    let (dir, ends) = five_frames();
    let engine = Engine::open(options(dir.path())).unwrap();
    engine.checkpoint().unwrap();
    let path = segments(dir.path()).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    bytes[ends[1] as usize + 30] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let error = engine.read_log(LogPosition(0), usize::MAX).unwrap_err();
    assert!(matches!(error, StorageError::Corrupt { offset, .. } if offset == ends[1]), "{error}");
}

#[test]
fn a_log_that_ends_before_the_checkpoint_is_an_error() {
    let (dir, _) = five_frames();
    Engine::open(options(dir.path())).unwrap().shut_down().unwrap();
    let path = segments(dir.path()).remove(0);
    fs::write(&path, b"").unwrap();
    assert!(matches!(Engine::open(options(dir.path())), Err(StorageError::Corrupt { .. })));
    fs::remove_file(&path).unwrap();
    assert!(matches!(
        Engine::open(options(dir.path())),
        Err(StorageError::Missing { path: missing }) if missing == path
    ));
}

#[test]
fn a_full_disk_refuses_what_has_no_room_until_there_is_some() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FaultDisk::new();
    let engine =
        Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options(dir.path()) })
            .unwrap();
    engine.append(&[frame(1)]).unwrap();
    disk.set_full(true);
    // What the log's file has got already can be used.
    let mut written = vec![1];
    let refused =
        (2..).find_map(|n| engine.append(&[frame(n)]).map(|_| written.push(n)).err()).unwrap();
    assert_eq!(
        (refused.sqlstate(), refused.hint().as_deref()),
        (SqlState::DISK_FULL, Some("Check free disk space."))
    );
    assert_eq!(engine.append(&[frame(0)]).unwrap_err().sqlstate(), SqlState::DISK_FULL);
    assert_eq!(frames(&engine), written);
    engine.append(&[]).unwrap();
    disk.set_full(false);
    engine.append(&[frame(99)]).unwrap();
    written.push(99);
    drop(engine);
    assert_eq!(frames(&Engine::open(options(dir.path())).unwrap()), written);
}

#[test]
fn after_a_failed_sync_nothing_is_appended_any_more() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FaultDisk::new();
    let engine =
        Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options(dir.path()) })
            .unwrap();
    engine.append(&[frame(1)]).unwrap();
    // The next write works, its sync does not.
    disk.fail_at(FaultPoint { after: disk.operations() + 1, torn_permille: 0 });
    let error = engine.append(&[frame(2)]).unwrap_err();
    assert_eq!(error.sqlstate(), SqlState::STATEMENT_COMPLETION_UNKNOWN);
    assert!(matches!(engine.append(&[]), Err(StorageError::Poisoned { .. })));
    assert!(matches!(engine.append(&[frame(3)]), Err(StorageError::Poisoned { .. })));
    assert!(matches!(engine.append_buffered(&[frame(3)]), Err(StorageError::Poisoned { .. })));
    assert_eq!(frames(&engine), [1]);
    assert!(engine.checkpoint().is_err());
    drop(engine);
    // What was written and not acknowledged may be there; what was never written is not.
    assert!(
        [&[1][..], &[1, 2]].contains(&&frames(&Engine::open(options(dir.path())).unwrap())[..])
    );
}

#[test]
fn a_full_disk_for_checkpoints_ends_in_an_error_and_not_in_full_memory() {
    let dir = tempfile::tempdir().unwrap();
    let limit = 64 << 10;
    let engine = Engine::open(EngineOptions {
        memtable_bytes_max: limit,
        segment_bytes: 64 << 20,
        ..options(dir.path())
    })
    .unwrap();
    // A directory in the way of the base files: they cannot be made, while the log goes on.
    fs::create_dir(dir.path().join("base/0.redb.new")).unwrap();
    let mut at = 0;
    let error = loop {
        at += 1;
        if let Err(error) = engine.append(&[frame(at)]) {
            break error;
        }
        assert!(at < 10_000);
    };
    assert!(matches!(error, StorageError::CheckpointFailing { .. }), "{error}");
    fs::remove_dir(dir.path().join("base/0.redb.new")).unwrap();
    // Reads went on all the time, and so do writes when the cause is gone.
    assert_eq!(frames(&engine).len(), 100);
    engine.checkpoint().unwrap();
    while engine.append(&[frame(at)]).is_err() {
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    assert!(engine.stats().memtable_bytes < 2 * limit as u64);
}

#[test]
fn frames_larger_than_a_segment_are_whole() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(options(dir.path())).unwrap();
    let value = Bytes::from((0..3_000_000u32).map(|byte| byte as u8).collect::<Vec<_>>());
    let change = Change {
        relation: TABLE,
        key: Bytes::from("big"),
        value: Some(value.clone()),
        before: None,
    };
    let big = vec![(
        ShardId(0),
        Record::Provisional {
            transaction: TransactionId(1),
            at: Timestamp(1),
            changes: vec![change],
        },
    )];
    engine.append(&[frame(1), big.clone(), frame(2), big, frame(3)]).unwrap();
    assert_eq!(engine.read_log(LogPosition(0), usize::MAX).unwrap().len(), 5);
    drop(engine);
    let engine = Engine::open(options(dir.path())).unwrap();
    assert_eq!(frames(&engine), [1, 2, 3]);
    let found = engine
        .view(ShardId(0))
        .get(TABLE, b"big", Timestamp(1), Some(OwnWrites::all(TransactionId(1))))
        .unwrap();
    assert_eq!(found, ReadOutcome::Row { version: Timestamp::MAX, value });
}

#[test]
fn large_frames_are_compressed_and_keep_their_positions() {
    let dir = tempfile::tempdir().unwrap();
    let options = || EngineOptions { segment_bytes: 1 << 20, ..options(dir.path()) };
    let engine = Engine::open(options()).unwrap();
    // Each large frame is followed by enough short ones for zeros to be written ahead of them.
    let large = |at| [frame(at), vec![(SHARDS[0], Record::Opaque(vec![1; 200 << 10].into()))]];
    let round = |at| [large(at).concat()].into_iter().chain(vec![frame(at); 200]);
    let written: Vec<Frame> = (1..=8).flat_map(round).collect();
    let append = |frame: &Frame| engine.append_buffered(std::slice::from_ref(frame)).unwrap();
    let ends: Vec<LogPosition> = written.iter().map(append).collect();
    engine.append(&[frame(9)]).unwrap();
    assert!(ends[0].0 > 200 << 10);
    drop(engine);
    let stored = segments(dir.path()).into_iter().flat_map(|path| fs::read(path).unwrap());
    assert!(stored.filter(|byte| *byte != 0).count() < 400 << 10);
    let engine = Engine::open(options()).unwrap();
    assert_eq!(frames(&engine), Vec::from_iter(1..=9));
    let read = engine.read_log(LogPosition(0), usize::MAX).unwrap();
    assert!(read.into_iter().take(written.len()).eq(ends.into_iter().zip(written)));
}
