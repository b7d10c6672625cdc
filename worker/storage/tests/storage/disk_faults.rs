//! Damaged files, lack of space and descriptors, migrations from earlier formats, and decoders of
//! any bytes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod damage;
mod decoders;
mod migration;
mod space;

use std::collections::BTreeMap;
use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{LogPosition, RelationId, ShardId, Timestamp};
use storage::disk::FaultDisk;
use storage::{Change, Engine, EngineOptions, Frame, Record, ScanRange, StorageError};

const SHARDS: [ShardId; 2] = [ShardId(0), ShardId(1)];
const TABLE: RelationId = RelationId(7);
const OTHER: RelationId = RelationId(8);
const VALUE_BYTES: usize = 900;

fn options(dir: &Path) -> EngineOptions {
    EngineOptions { shards: 2, ..EngineOptions::new(dir) }
}

/// An engine whose log nobody reads, on a disk that does not really sync.
fn open_on(disk: &FaultDisk, options: EngineOptions) -> Result<Arc<Engine>, StorageError> {
    let engine = Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options })?;
    engine.hold_log(LogPosition(u64::MAX));
    Ok(engine)
}

fn open(dir: &Path) -> Result<Arc<Engine>, StorageError> {
    open_on(&FaultDisk::new(), options(dir))
}

/// Values do not compress, so a table takes a known space, and its files have them as they are.
fn value(row: u32) -> Bytes {
    let mut below = random(row.into());
    (0..VALUE_BYTES).map(|_| below(256) as u8).collect()
}

/// Where some bytes from the middle of a row's value are in a file.
fn place_of(row: u32, file: &[u8]) -> Option<usize> {
    let value = value(row);
    file.windows(12).position(|bytes| *bytes == value[400..412])
}

/// Even rows are in one shard, odd ones in the other.
fn changes(
    relation: RelationId,
    rows: Range<u32>,
    at: u64,
    value: impl Fn(u32) -> Option<Bytes>,
) -> Frame {
    let change = |row: u32| Change {
        relation,
        key: Bytes::copy_from_slice(&row.to_be_bytes()),
        value: value(row),
        before: None,
    };
    let of_shard =
        |shard: ShardId| rows.clone().filter(|row| row % 2 == shard.0).map(change).collect();
    SHARDS
        .map(|shard| (shard, Record::Write { at: Timestamp(at), changes: of_shard(shard) }))
        .to_vec()
}

fn insert(
    engine: &Engine,
    relation: RelationId,
    rows: Range<u32>,
) -> Result<LogPosition, StorageError> {
    engine.append(&[changes(relation, rows, 10, |row| Some(value(row)))])
}

fn delete(engine: &Engine, relation: RelationId, rows: Range<u32>) {
    engine.append(&[changes(relation, rows, 20, |_| None)]).unwrap();
}

fn drop_table(engine: &Engine, relation: RelationId) {
    engine
        .append(&[SHARDS
            .map(|shard| (shard, Record::DropRange { relation, lo: Bytes::new(), hi: None }))
            .to_vec()])
        .unwrap();
}

/// The rows of a relation, in order. Each must have its value.
fn rows(engine: &Engine, relation: RelationId) -> Result<Vec<u32>, StorageError> {
    let mut rows = Vec::new();
    for shard in SHARDS {
        engine.view(shard).scan(
            ScanRange { relation, lo: &[], hi: None, reverse: false },
            Timestamp::MAX,
            None,
            &mut |key, _, found| {
                let row = u32::from_be_bytes(key.try_into().unwrap());
                assert!(*found == value(row), "row {row} has a wrong value");
                rows.push(row);
                ControlFlow::Continue(())
            },
        )?;
    }
    rows.sort_unstable();
    Ok(rows)
}

fn has(engine: &Engine, relation: RelationId, expected: Range<u32>) -> bool {
    rows(engine, relation).unwrap().into_iter().eq(expected)
}

/// The files of a data directory by relative path, without the two whose contents mean nothing.
type Files = BTreeMap<PathBuf, Vec<u8>>;

fn read_files(dir: &Path) -> Files {
    let entries =
        ["", "log", "base"].into_iter().flat_map(|part| fs::read_dir(dir.join(part)).unwrap());
    let paths = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file() && !path.ends_with("RESERVE") && !path.ends_with("LOCK"));
    paths
        .map(|path| (path.strip_prefix(dir).unwrap().to_path_buf(), fs::read(&path).unwrap()))
        .collect()
}

fn directory_with(files: &Files) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    ["log", "base"].iter().for_each(|part| fs::create_dir(dir.path().join(part)).unwrap());
    fs::write(dir.path().join("LOCK"), b"").unwrap();
    files.iter().for_each(|(path, bytes)| fs::write(dir.path().join(path), bytes).unwrap());
    dir
}

fn assert_intact(dir: &Path) {
    let problems = storage::check(dir).unwrap();
    assert!(problems.is_empty(), "{problems:?}");
}

/// Waits up to two minutes.
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..2_400 {
        if condition() {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("waited in vain until {what}");
}

/// A seeded source of numbers below a bound.
pub(crate) fn random(mut state: u64) -> impl FnMut(usize) -> usize {
    move |bound| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    }
}

#[test]
fn only_the_owner_may_use_the_files() {
    use std::os::unix::fs::PermissionsExt;
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("worker");
    let engine = Engine::open(options(&dir)).unwrap();
    insert(&engine, TABLE, 0..2).unwrap();
    engine.shut_down().unwrap();
    let mode = |path: &Path| fs::metadata(dir.join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "log", "base"].map(|part| mode(Path::new(part))), [0o700; 3]);
    for path in read_files(&dir).into_keys().chain(["LOCK", "RESERVE"].map(PathBuf::from)) {
        assert_eq!(mode(&path), 0o600, "{}", path.display());
    }
}

#[test]
fn caches_fill_a_memory_budget_and_memtables_keep_their_limit() {
    let defaults = EngineOptions::new("");
    for (megabytes, shards) in [(24, 1), (24, 8), (24, 64), (100, 8), (1_000, 8), (64_000, 4)] {
        let within = EngineOptions { shards, ..defaults.clone() }.within(megabytes << 20);
        let total = within.memory_bytes_max();
        assert!(total <= megabytes << 20 && total > megabytes << 19, "{within:?}");
        assert!(within.base_cache_bytes > 64 << 10, "{within:?}");
        assert!(within.memtable_bytes_max <= defaults.memtable_bytes_max, "{within:?}");
    }
}
