//! Merges beside readers, writers and drops, and what they leave on the disk.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::ids::{LogPosition, Timestamp, TransactionId};
use common::row::encode_row;
use common::types::{Scalar, SqlType};
use storage::disk::{FaultDisk, RealDisk};
use storage::{
    Change, Engine, EngineOptions, Export, Import, ReadOutcome, Record, ScanRange, ScrubPosition,
    Shape, TransactionState, Width,
};

use crate::basics::{SHARD, TABLE, decide, options, provisional, write};
use crate::disk_faults::{random, wait_until};

pub(crate) fn open(dir: &Path, file_bytes: usize) -> Arc<Engine> {
    let disk = Arc::new(FaultDisk::new());
    let engine = Engine::open(EngineOptions { file_bytes, disk, ..options(dir) }).unwrap();
    engine.hold_log(LogPosition(u64::MAX));
    engine
}

pub(crate) fn types() -> [SqlType; 3] {
    [Scalar::Int8.into(), Scalar::Int8.into(), Scalar::Text.into()]
}

pub(crate) fn shape() -> Record {
    let shape = Shape { widths: types().map(Width::of).into(), ..Shape::default() };
    Record::shape(TABLE, Some(&shape))
}

pub(crate) fn row(key: u64, number: Option<u64>) -> Change {
    let value = number.map(|number| {
        let mut row = Vec::new();
        let values =
            [Datum::Int8(key as i64), Datum::Int8(number as i64), Datum::Text("a".repeat(20))];
        encode_row(&types(), &values, &mut row).unwrap();
        Bytes::from(row)
    });
    Change { relation: TABLE, key: key.to_be_bytes().to_vec().into(), value, before: None }
}

pub(crate) fn rows(engine: &Engine) -> BTreeMap<Bytes, Bytes> {
    let (range, mut rows) =
        (ScanRange { relation: TABLE, lo: &[], hi: None, reverse: false }, BTreeMap::new());
    let mut visit = |key: &[u8], _, value: &[u8]| {
        rows.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        ControlFlow::Continue(())
    };
    engine.view(SHARD).scan(range, Timestamp::MAX, None, &mut visit).unwrap();
    rows
}

/// The size of the table files beside the stores, once no merge is due and none is retired.
fn settled_bytes(engine: &Engine, dir: &Path) -> u64 {
    let mut bytes = 0;
    wait_until("the merges have ended", || {
        engine.checkpoint().unwrap();
        let files = std::fs::read_dir(dir.join("base")).unwrap().map(Result::unwrap);
        let sizes = files.filter_map(|file| Some((file.path(), file.metadata().ok()?.len())));
        let (tables, stores): (Vec<_>, Vec<_>) =
            sizes.partition(|(path, _)| path.extension().unwrap() == "table");
        bytes = tables.iter().map(|it| it.1).sum();
        let stats = engine.stats();
        stats.pending_merges == 0
            && stats.base_bytes == bytes + stores.iter().map(|it| it.1).sum::<u64>()
    });
    bytes
}

#[test]
fn scattered_updates_and_deletions_keep_the_rows_and_a_bounded_space() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, mut below, mut expected) = (open(dir.path(), 4 << 10), random(1), BTreeMap::new());
    let mut sizes = Vec::new();
    for at in 1..=120 {
        let mut change =
            |_| row(below(2_000) as u64, (below(5) > 0).then(|| below(1 << 30) as u64));
        let changes: Vec<Change> = (0..300).map(&mut change).collect();
        for Change { key, value, .. } in changes.iter().cloned() {
            _ = match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
        }
        // The intents are flushed undecided, and resident leaves have them while merges raise them.
        engine.append(&[provisional(10 * at, 10 * at + 1, changes.clone())]).unwrap();
        engine.checkpoint().unwrap();
        engine.append(&[decide(10 * at, Some(10 * at + 2))]).unwrap();
        engine.set_oldest_snapshot(Timestamp(10 * at));
        for Change { key, .. } in changes.iter().step_by(10) {
            let found = match engine.view(SHARD).get(TABLE, key, Timestamp::MAX, None).unwrap() {
                ReadOutcome::Row { value, .. } => Some(value),
                ReadOutcome::Missing | ReadOutcome::Undecided(_) => None,
            };
            assert_eq!(found.as_ref(), expected.get(key), "round {at}");
        }
        if at % 40 == 0 {
            sizes.push(settled_bytes(&engine, dir.path()));
            assert!(rows(&engine) == expected, "round {at}");
        }
    }
    assert!(sizes[2] < 2 * sizes[0], "{sizes:?}");
    drop(engine);
    assert!(storage::check(dir.path()).unwrap().is_empty());
    assert!(rows(&open(dir.path(), 4 << 10)) == expected);
}

#[test]
fn a_resident_intent_outlives_its_outcome() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 4 << 10);
    engine.append(&[provisional(1, 2, vec![row(1, Some(1))])]).unwrap();
    engine.checkpoint().unwrap();
    assert!(rows(&engine).is_empty());
    // So many later commits let the first be forgotten.
    let commit = |number: u64| decide(number << 20, Some((number << 20) + 1));
    engine.append(&[decide(1, Some(3)), (1..70_000).flat_map(commit).collect()]).unwrap();
    engine.checkpoint().unwrap();
    assert_eq!(
        engine.transaction_state(TransactionId(1)),
        TransactionState::Committed(Timestamp(3))
    );
    engine.compact().unwrap();
    engine.checkpoint().unwrap();
    assert_eq!(engine.transaction_state(TransactionId(1)), TransactionState::Unknown);
    assert_eq!(rows(&engine).len(), 1);
}

#[test]
fn files_without_a_shape_are_written_again_once_there_is_one() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 16 << 10);
    engine.append(&[write(1, (0..20_000).map(|key| row(key, Some(key << 32))).collect())]).unwrap();
    let (before, expected) = (settled_bytes(&engine, dir.path()), rows(&engine));
    assert_eq!(engine.take_flushed(), [(SHARD, TABLE)]);
    drop(engine);
    let engine = open(dir.path(), 16 << 10);
    assert_eq!(engine.take_flushed(), [(SHARD, TABLE)]);
    engine.append(&[vec![(SHARD, shape())]]).unwrap();
    let after = settled_bytes(&engine, dir.path());
    assert!(after < before / 3 * 2, "{after} of {before}");
    assert!(rows(&engine) == expected);
}

#[test]
fn a_snapshot_keeps_its_files_through_merges_and_a_drop() {
    for has_shape in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (source, copy) = (dir.path().join("source"), dir.path().join("copy"));
        let (engine, mut below) = (open(&source, 3 << 20), random(2));
        engine.append(&[Vec::from_iter(has_shape.then(|| (SHARD, shape())))]).unwrap();
        for at in 1..=3 {
            let mut wide = |key| Change {
                value: Some((0..999).map(|_| below(256) as u8).collect()),
                ..row(key, None)
            };
            engine.append(&[write(at, (0..3_000).map(|key| wide(key * at)).collect())]).unwrap();
            engine.checkpoint().unwrap();
        }
        let drop_from = |key: u64| {
            let lo = key.to_be_bytes().to_vec().into();
            engine
                .append(&[vec![(SHARD, Record::DropRange { relation: TABLE, lo, hi: None })]])
                .unwrap();
        };
        drop_from(5_000);
        let (mut export, expected) = (Export::begin(&engine).unwrap(), rows(&engine));
        drop_from(0);
        engine.compact().unwrap();
        let first = export.next_chunk().unwrap().unwrap();
        let mut import = Import::begin(Arc::new(RealDisk), &copy, &first).unwrap();
        while let Some(chunk) = export.next_chunk().unwrap() {
            import.add(&chunk).unwrap();
        }
        drop((export, import));
        assert!(storage::check(&copy).unwrap().is_empty());
        assert!(expected.len() > 4_000 && rows(&open(&copy, 3 << 20)) == expected);
        assert_eq!(settled_bytes(&engine, &source), 0);
    }
}

#[test]
fn a_scrub_in_small_steps_finds_damage_in_any_file_and_no_snapshot_passes_it_on() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 16 << 10);
    let mut below = random(3);
    let changes = (0..10_000).map(|key| row(key, Some(below(1 << 30) as u64))).collect();
    engine.append(&[vec![(SHARD, shape())], write(1, changes)]).unwrap();
    engine.checkpoint().unwrap();
    let scrub = |engine: &Engine| {
        let next = |from: &ScrubPosition| engine.scrub(*from, 1_000).unwrap();
        std::iter::successors(Some(ScrubPosition::default()), next).count()
    };
    let steps = scrub(&engine);
    assert!(steps > 4 && engine.damage().is_none());
    drop(engine);
    let files = std::fs::read_dir(dir.path().join("base")).unwrap().map(|it| it.unwrap().path());
    let files: Vec<_> = files.filter(|path| path.extension().unwrap() == "table").collect();
    let file_count = files.len();
    assert!(file_count > 1);
    for path in files {
        let (engine, whole) = (open(dir.path(), 16 << 10), std::fs::read(&path).unwrap());
        let mut damaged = whole.clone();
        damaged[below(whole.len())] ^= 1;
        std::fs::write(&path, damaged).unwrap();
        assert!(scrub(&engine) >= file_count, "the other files are read too");
        assert!(engine.damage().unwrap().contains(path.to_str().unwrap()));
        let mut export = Export::begin(&engine).unwrap();
        assert!(std::iter::from_fn(|| export.next_chunk().transpose()).any(|chunk| chunk.is_err()));
        std::fs::write(&path, whole).unwrap();
    }
}

#[test]
fn a_scrub_reads_the_files_behind_a_damaged_one() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 16 << 10);
    let mut below = random(3);
    let changes = (0..10_000).map(|key| row(key, Some(below(1 << 30) as u64))).collect();
    engine.append(&[vec![(SHARD, shape())], write(1, changes)]).unwrap();
    settled_bytes(&engine, dir.path());
    let steps = |engine: &Engine| {
        let next = |from: &ScrubPosition| engine.scrub(*from, 1 << 20).unwrap();
        std::iter::successors(Some(ScrubPosition::default()), next).count()
    };
    assert_eq!(steps(&engine), 1);
    let files = std::fs::read_dir(dir.path().join("base")).unwrap().map(|it| it.unwrap().path());
    let files: Vec<_> = files.filter(|path| path.extension().unwrap() == "table").collect();
    files.iter().for_each(|path| std::fs::write(path, "").unwrap());
    assert!(files.len() > 2 && steps(&engine) >= files.len(), "each damaged file ends a step");
}

#[test]
fn a_scrub_goes_on_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path(), 16 << 10);
    let mut below = random(3);
    let changes = (0..10_000).map(|key| row(key, Some(below(1 << 30) as u64))).collect();
    engine.append(&[vec![(SHARD, shape())], write(1, changes)]).unwrap();
    engine.checkpoint().unwrap();
    settled_bytes(&engine, dir.path());
    let steps_left = |engine: &Engine| {
        let next = |from: &ScrubPosition| engine.scrub(*from, 1_000).unwrap();
        std::iter::successors(Some(engine.saved_scrub()), next).count()
    };
    let steps = steps_left(&engine);
    for done in 1..=steps {
        engine.save_scrub(engine.scrub(engine.saved_scrub(), 1_000).unwrap());
        drop(engine);
        engine = open(dir.path(), 16 << 10);
        assert_eq!(steps_left(&engine), if done < steps { steps - done } else { steps });
    }
    std::fs::write(dir.path().join("SCRUB"), "unreadable").unwrap();
    assert!(steps > 4 && steps_left(&engine) == steps);
}

#[test]
fn a_scan_passes_from_the_files_into_a_resident_leaf_within_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, count) = (open(dir.path(), 64 << 20), 20_000);
    let all = |number| (0..count).map(|key| row(key, Some(number))).collect();
    engine.append(&[provisional(1, 2, all(1))]).unwrap();
    engine.checkpoint().unwrap();
    engine.append(&[decide(1, Some(3)), provisional(4, 5, all(2))]).unwrap();
    engine.checkpoint().unwrap();
    // The scan reads far ahead for itself, and the reads by key make leaves resident there.
    let (view, mut seen) = (engine.view(SHARD), 0);
    let mut visit = |_: &[u8], _, _: &[u8]| {
        seen += 1;
        if seen % 900 < 200 {
            view.get(TABLE, &(seen + 100_u64).to_be_bytes(), Timestamp::MAX, None).unwrap();
        }
        ControlFlow::Continue(())
    };
    let range = ScanRange { relation: TABLE, lo: &[], hi: None, reverse: false };
    view.scan(range, Timestamp::MAX, None, &mut visit).unwrap();
    assert_eq!(seen, count);
}

#[test]
fn a_resident_leaf_keeps_a_deletion_that_the_files_have() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 64 << 20);
    engine
        .append(&[write(10, (0..50).map(|key| row(key, (key != 7).then_some(1))).collect())])
        .unwrap();
    engine.checkpoint().unwrap();
    assert_eq!(rows(&engine).len(), 49);
    engine.set_oldest_snapshot(Timestamp(20));
    engine.append(&[write(30, vec![row(8, Some(2))])]).unwrap();
    engine.checkpoint().unwrap();
    // An index build looks for a deletion before it writes an entry with an old timestamp.
    engine.append(&[write(5, vec![row(7, Some(3))])]).unwrap();
    let before = rows(&engine);
    drop(engine);
    assert!(rows(&open(dir.path(), 64 << 20)) == before);
}

#[test]
fn runs_above_a_damaged_file_are_still_merged() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, mut below) = (open(dir.path(), 4 << 10), random(4));
    let tables = || {
        let files =
            std::fs::read_dir(dir.path().join("base")).unwrap().map(|it| it.unwrap().path());
        Vec::from_iter(files.filter(|path| path.extension().unwrap() == "table"))
    };
    for at in 1..=40 {
        engine
            .append(&[write(
                at,
                (0..500).map(|key| row(key, Some(below(1 << 30) as u64))).collect(),
            )])
            .unwrap();
        engine.set_oldest_snapshot(Timestamp(at));
        let bytes = settled_bytes(&engine, dir.path());
        assert!(bytes < 50_000, "{bytes} bytes after {at} flushes");
        for path in tables().iter().filter(|_| at == 1) {
            let mut damaged = std::fs::read(path).unwrap();
            damaged[0] ^= 1;
            std::fs::write(path, damaged).unwrap();
        }
    }
    assert!(engine.damage().is_some());
}
