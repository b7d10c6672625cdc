//! A snapshot of one engine, made into another.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, ShardId, TransactionId};
use storage::disk::RealDisk;
use storage::{Engine, Export, Import, Record, Shape, StorageError};

use crate::basics::{
    SHARD, TABLE, decide, delete, get_as, open, prepare, provisional, put, scan, write,
};

/// An engine with something of each kind, and the position from which its log is held.
fn filled(directory: &Path) -> (Arc<Engine>, LogPosition) {
    let engine = open(directory);
    engine.append(&[write(10, vec![put("a", "1"), put("b", "1")])]).unwrap();
    engine.checkpoint().unwrap();
    let held = engine.log_end();
    engine.hold_log(held);
    let metadata =
        (ShardId(0), Record::Metadata { key: "position".into(), value: Some("7".into()) });
    engine.append(&[write(20, vec![put("a", "2"), delete("b")]), vec![metadata]]).unwrap();
    engine
        .append(&[
            provisional(21, 22, vec![put("open", "1")]),
            provisional(23, 24, vec![put("voted", "1")]),
            prepare(23, 25),
        ])
        .unwrap();
    engine
        .append(&[provisional(26, 27, vec![put("c", "1")]), prepare(26, 28), decide(26, Some(29))])
        .unwrap();
    (engine, held)
}

fn chunks(mut export: Export) -> Vec<Bytes> {
    std::iter::from_fn(|| export.next_chunk().unwrap()).collect()
}

/// Whether the chunks make a complete directory.
fn import(directory: &Path, chunks: &[Bytes]) -> Result<bool, StorageError> {
    let mut import = Import::begin(Arc::new(RealDisk), directory, &chunks[0])?;
    chunks[1..].iter().try_for_each(|chunk| import.add(chunk))?;
    Ok(import.is_complete())
}

/// All that readers can learn of an engine.
fn contents(engine: &Engine, held: LogPosition) -> String {
    let scans = [9, 10, 20, 24, 25, 29, 50].map(|at| scan(engine, "", None, false, at));
    let states = [21, 23, 26].map(|id| engine.transaction_state(TransactionId(id)));
    let log =
        (engine.read_log(held, usize::MAX).unwrap(), engine.log_end(), engine.last_timestamp());
    let own = get_as(engine, "open", 50, Some(21));
    format!(
        "{scans:?}\n{states:?}\n{own}\n{:?}\n{:?}\n{log:?}",
        engine.recovered().unwrap(),
        engine.metadata_with_prefix(ShardId(0), b"")
    )
}

#[test]
fn a_copy_has_all_of_its_moment_and_goes_on_alike() {
    copy_and_go_on(None);
    copy_and_go_on(Some(Shape::default()));
}

/// With a shape, the snapshot consists of table files.
fn copy_and_go_on(shape: Option<Shape>) {
    let directory = tempfile::tempdir().unwrap();
    let ((source, held), path) =
        (filled(&directory.path().join("source")), directory.path().join("copy"));
    source.append(&[vec![(SHARD, Record::shape(TABLE, shape.as_ref()))]]).unwrap();
    let (export, expected) = (Export::begin(&source).unwrap(), contents(&source, held));
    assert_eq!(export.metadata(b"position"), Some(&b"7"[..]));
    let later = [decide(23, Some(30)), decide(21, None), write(40, vec![put("a", "3")])];
    source.append(&later).unwrap();
    source.checkpoint().unwrap();

    assert!(import(&path, &chunks(export)).unwrap());
    let copy = open(&path);
    assert_eq!(contents(&copy, held), expected);
    assert_eq!(scan(&copy, "", None, false, 50), "a@20=2 c@29=1 ?23");

    copy.append_committed(&later).unwrap();
    copy.shut_down().unwrap();
    drop(copy);
    let copy = open(&path);
    assert_eq!(contents(&copy, held), contents(&source, held));
    assert_eq!(scan(&copy, "", None, false, 50), "a@40=3 c@29=1 voted@30=1");
}

#[test]
fn a_chunk_that_is_damaged_missing_or_repeated_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let ((source, _), path) =
        (filled(&directory.path().join("source")), directory.path().join("copy"));
    let whole = chunks(Export::begin(&source).unwrap());
    for at in 0..whole.len() {
        let (mut damaged, mut missing, mut repeated) =
            (whole.clone(), whole.clone(), whole.clone());
        let mut bytes = whole[at].to_vec();
        bytes[whole[at].len() / 2] ^= 1;
        damaged[at] = bytes.into();
        missing.remove(at);
        repeated.insert(at, whole[at].clone());
        for (what, chunks) in [("damaged", damaged), ("missing", missing), ("repeated", repeated)] {
            assert!(!import(&path, &chunks).unwrap_or(false), "chunk {at} is {what}");
        }
    }
    assert!(import(&path, &whole).unwrap(), "what the failed attempts have left is no obstacle");
}
