//! A snapshot of one engine, made into another.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, ShardId, TransactionId};
use storage::disk::{Disk, FaultDisk, FaultPoint, RealDisk};
use storage::{Change, Engine, Export, Import, Record, Shape, StorageError};

use crate::basics::{
    SHARD, TABLE, decide, delete, get_as, open, prepare, provisional, put, scan, write,
};
use crate::disk_faults::random;
use crate::merges;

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
    import_on(Arc::new(RealDisk), directory, chunks)
}

fn import_on(
    disk: Arc<dyn Disk>,
    directory: &Path,
    chunks: &[Bytes],
) -> Result<bool, StorageError> {
    let mut import = Import::begin(disk, directory, &chunks[0])?;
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

/// Flushes rows of 1,000 bytes that cannot be compressed.
fn add_noise(source: &Engine, keys: std::ops::Range<u64>, at: u64) {
    let mut below = random(4 + at);
    let mut noise = || Vec::from_iter((0..1_000).map(|_| below(256) as u8));
    let row = |key| Change { value: Some(noise().into()), ..merges::row(key, None) };
    source.append(&[vec![(SHARD, merges::shape())], write(at, keys.map(row).collect())]).unwrap();
    source.checkpoint().unwrap();
}

/// The chunks of a snapshot without the files that have arrived at that path.
fn resumed(source: &Engine, path: &Path) -> Vec<Bytes> {
    let mut export = Export::begin(source).unwrap();
    export.omit(&Import::held(&(Arc::new(RealDisk) as Arc<dyn Disk>), path).unwrap());
    chunks(export)
}

#[test]
fn an_interrupted_transfer_goes_on_with_the_files_that_have_not_arrived() {
    let directory = tempfile::tempdir().unwrap();
    let (source, path) =
        (merges::open(&directory.path().join("source"), 1 << 20), directory.path().join("copy"));
    let resumed = || resumed(&source, &path);
    let megabytes = |chunks: &[Bytes]| chunks.iter().map(Bytes::len).sum::<usize>() >> 20;
    let tables = || {
        let files = std::fs::read_dir(path.join("base")).unwrap().map(|it| it.unwrap().path());
        Vec::from_iter(files.filter(|file| file.extension().unwrap() == "table"))
    };
    add_noise(&source, 0..12_000, 1);
    let whole = resumed();
    assert!(!import(&path, &whole[..whole.len() - 2]).unwrap());
    assert!(megabytes(&whole) >= 11 && megabytes(&resumed()) <= 4);

    // Of the files that have arrived, one is incomplete, one is damaged, and one is unknown.
    let [short, damaged] = [0, 1].map(|at| tables()[at].clone());
    let (mut bytes, unknown) = (std::fs::read(&damaged).unwrap(), path.join("base/0-1.table"));
    bytes[1_000] ^= 1;
    std::fs::write(&damaged, bytes).unwrap();
    std::fs::write(&short, &std::fs::read(&short).unwrap()[..300_000]).unwrap();
    std::fs::write(&unknown, "of another source").unwrap();
    add_noise(&source, 12_000..13_000, 2);
    assert!(import(&path, &resumed()).unwrap_err().to_string().contains("checksum mismatch"));
    let rest = resumed();
    assert!(megabytes(&rest) <= 7 && import(&path, &rest).unwrap());
    let copy = merges::open(&path, 1 << 20);
    assert!(merges::rows(&copy) == merges::rows(&source) && merges::rows(&copy).len() == 13_000);
}

#[test]
fn the_power_may_fail_at_every_operation_of_a_transfer() {
    let directory = tempfile::tempdir().unwrap();
    let source = merges::open(&directory.path().join("source"), 1 << 20);
    add_noise(&source, 0..3_500, 1);
    let (whole, expected) = (chunks(Export::begin(&source).unwrap()), merges::rows(&source));
    for after in 0.. {
        let (disk, path) = (FaultDisk::new(), directory.path().join(format!("copy-{after}")));
        disk.fail_at(FaultPoint { after, torn_permille: 500 });
        let is_complete = import_on(Arc::new(disk.clone()), &path, &whole).unwrap_or(false);
        disk.lose_unsynced(&mut || true).unwrap();
        if !path.join("FORMAT").exists() {
            // An attempt ends at the first file that has its length and not its contents.
            let attempt = |_| import(&path, &resumed(&source, &path)).unwrap_or(false);
            assert!(!is_complete && (0..4).any(attempt), "operation {after}");
        }
        assert!(merges::rows(&merges::open(&path, 1 << 20)) == expected, "operation {after}");
        std::fs::remove_dir_all(&path).unwrap();
        if is_complete {
            break;
        }
    }
}

/// A second sync of such a file would succeed, although its bytes may not be on the disk.
#[test]
fn a_file_whose_sync_has_failed_is_not_kept_for_the_next_attempt() {
    let directory = tempfile::tempdir().unwrap();
    let (source, path) =
        (merges::open(&directory.path().join("source"), 1 << 20), directory.path().join("copy"));
    add_noise(&source, 0..3_500, 1);
    let whole = resumed(&source, &path);
    for is_resumed in [false, true] {
        let mut failed_syncs = 0;
        for operation in 0.. {
            assert!(import(&path, &whole).unwrap());
            let chunks = if is_resumed { resumed(&source, &path) } else { whole.clone() };
            let disk = FaultDisk::new();
            disk.fail_once_at(operation);
            match import_on(Arc::new(disk.clone()), &path, &chunks) {
                Err(StorageError::Io { action: "sync", path: file, .. })
                    if file.extension().is_some_and(|it| it == "table") =>
                {
                    assert!(!file.exists(), "operation {operation}");
                    failed_syncs += 1;
                }
                _ if failed_syncs > 0 || disk.operations() <= operation => break,
                _ => {}
            }
        }
        assert!(failed_syncs > 0);
    }
}
