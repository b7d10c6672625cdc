//! The migration from format 1. The directories are made by converting current ones back, by the
//! documented layouts.

use common::ids::{GroupId, TransactionId};
use storage::disk::FaultPoint;

use super::*;

const PAGE: usize = 4_096;
const ROWS: u32 = 30;

fn number(bytes: &[u8], at: usize) -> usize {
    usize::try_from(u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap())).unwrap()
}

/// redb's pages, without headers and checksums.
fn plain_base(file: &[u8]) -> Vec<u8> {
    let header =
        (0..4).map(|block| &file[block * PAGE..]).max_by_key(|header| number(header, 24)).unwrap();
    let mut plain = vec![0; number(header, 32)];
    for (page, out) in plain.chunks_mut(PAGE).enumerate().skip(1) {
        let at = (4 + page / 1_024 + 1 + page) * PAGE;
        file.get(at..at + PAGE).inspect(|bytes| out.copy_from_slice(bytes));
    }
    plain[..320].copy_from_slice(&header[48..368]);
    plain
}

/// Frames whose CRC starts from 0.
fn plain_segment(mut bytes: Vec<u8>) -> Vec<u8> {
    let mut at = 0;
    while bytes[at..].starts_with(b"PLG") {
        let end = at + 24 + u32::from_le_bytes(bytes[at + 4..at + 8].try_into().unwrap()) as usize;
        let crc = crc32fast::hash(&bytes[at + 12..end]);
        bytes[at + 8..at + 12].copy_from_slice(&crc.to_le_bytes());
        at = end;
    }
    bytes
}

/// Without identity, number, and the list of two bases: seven varints.
fn plain_checkpoint(bytes: &[u8]) -> Vec<u8> {
    let body: Vec<u8> =
        bytes[8..].split_inclusive(|byte| *byte < 0x80).skip(7).flatten().copied().collect();
    [b"PCP\x03", &crc32fast::hash(&body).to_le_bytes(), &body[..]].concat()
}

/// A directory of format 1 with rows and a prepared transaction in the bases; if it was killed,
/// with more rows in the log. Also the end of its log.
fn format_1(is_killed: bool) -> (Files, LogPosition) {
    let dir = tempfile::tempdir().unwrap();
    let engine =
        Engine::open(EngineOptions { segment_bytes: 16 << 10, ..options(dir.path()) }).unwrap();
    insert(&engine, TABLE, 0..20).unwrap();
    let (transaction, at) = (TransactionId(11), Timestamp(12));
    let changes = vec![Change {
        relation: OTHER,
        key: Bytes::from("k"),
        value: Some(value(0)),
        before: None,
    }];
    let records = [
        Record::Metadata { key: Bytes::from("id"), value: Some(Bytes::from("1")) },
        Record::Provisional { transaction, at, changes },
        Record::Prepare { transaction, at, participants: vec![GroupId(2)] },
    ];
    engine.append(&[records.map(|record| (SHARDS[0], record)).to_vec()]).unwrap();
    engine.checkpoint().unwrap();
    let end = insert(&engine, TABLE, 20..ROWS).unwrap();
    if !is_killed {
        engine.shut_down().unwrap();
    }
    let convert = |(path, bytes): (PathBuf, Vec<u8>)| {
        let bytes = match path.iter().next().unwrap().to_str().unwrap() {
            "base" => plain_base(&bytes),
            "log" => plain_segment(bytes),
            "CHECKPOINT" => plain_checkpoint(&bytes),
            "FORMAT" => b"partita data directory, format 1\n".to_vec(),
            _ => return None,
        };
        Some((path, bytes))
    };
    (read_files(dir.path()).into_iter().filter_map(convert).collect(), end)
}

/// Everything is there, and old and new frames are read from one log.
fn assert_whole(dir: &Path, log_end: LogPosition) {
    let reopen = || {
        Engine::open(EngineOptions { disk: Arc::new(FaultDisk::new()), ..options(dir) }).unwrap()
    };
    let engine = reopen();
    assert!(has(&engine, TABLE, 0..ROWS));
    assert_eq!(
        (engine.log_end(), engine.metadata(SHARDS[0], b"id")),
        (log_end, Some(Bytes::from("1")))
    );
    assert!(matches!(
        &engine.recovered().unwrap()[..],
        [prepared] if prepared.keys == [(SHARDS[0], OTHER, Bytes::from("k"))]
    ));
    insert(&engine, TABLE, ROWS..ROWS + 2).unwrap();
    drop(engine);
    let engine = reopen();
    assert!(has(&engine, TABLE, 0..ROWS + 2));
    assert_eq!(engine.read_log(LogPosition(0), usize::MAX).unwrap().len(), 4);
    assert!(fs::read_to_string(dir.join("FORMAT")).unwrap().contains("format 2"));
}

fn interrupt_at_every_operation(is_killed: bool) {
    let (files, log_end) = format_1(is_killed);
    assert_intact(directory_with(&files).path());
    let mut below = random(2);
    for after in 0.. {
        let (dir, disk) = (directory_with(&files), FaultDisk::new());
        disk.fail_at(FaultPoint { after, torn_permille: u32::try_from(below(1_000)).unwrap() });
        drop(Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options(dir.path()) }));
        let has_failed = disk.failed();
        disk.lose_unsynced(&mut || below(2) == 0).unwrap();
        assert_whole(dir.path(), log_end);
        if !has_failed {
            assert!(after > 50, "only {after} operations");
            assert_intact(dir.path());
            return;
        }
    }
}

#[test]
fn the_migration_of_a_stopped_directory_resumes_after_any_operation() {
    interrupt_at_every_operation(false);
}

#[test]
fn the_migration_of_a_killed_directory_resumes_after_any_operation() {
    interrupt_at_every_operation(true);
}

#[test]
fn a_damaged_directory_of_format_1_is_refused_and_left_as_it_is() {
    let (files, _) = format_1(true);
    let path = Path::new("base/1.redb");
    let (mut flipped, mut without) = (files.clone(), files.clone());
    let at = files[path].windows(VALUE_BYTES).position(|bytes| *bytes == value(7)).unwrap();
    flipped.get_mut(path).unwrap()[at] ^= 1;
    without.remove(path);
    for files in [flipped, without] {
        let dir = directory_with(&files);
        assert!(storage::check(dir.path()).unwrap()[0].to_string().contains("1.redb"));
        assert!(open(dir.path()).unwrap_err().to_string().contains("1.redb"));
        assert!(read_files(dir.path()) == files);
    }
}

#[test]
fn a_file_of_format_1_that_is_put_back_stops_the_start() {
    let (old, _) = format_1(false);
    let dir = directory_with(&old);
    open(dir.path()).unwrap().shut_down().unwrap();
    for path in ["FORMAT", "CHECKPOINT", "base/0.redb"].map(Path::new) {
        let mut files = read_files(dir.path());
        files.insert(path.to_path_buf(), old[path].clone());
        assert!(matches!(
            open(directory_with(&files).path()),
            Err(StorageError::Outdated { path: named, .. }) if named.ends_with(path)
        ));
    }
}
