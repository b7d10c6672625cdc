//! The migrations from format 1 and from the bases of version 0.1.0. The directories are made from
//! current ones, by the documented layouts.

use std::cmp::Ordering;

use common::ids::{GroupId, TransactionId};
use redb::{Database, TableDefinition, TypeName};
use storage::disk::FaultPoint;

use super::*;

const PAGE: usize = 4_096;
const ROWS: u32 = 30;

/// The key of the table of versions: relation, key, and the complement of the timestamp.
#[derive(Debug)]
struct Position;

impl redb::Value for Position {
    type SelfType<'a> = &'a [u8];
    type AsBytes<'a> = &'a [u8];

    fn fixed_width() -> Option<usize> {
        None
    }

    fn from_bytes<'a>(data: &'a [u8]) -> &'a [u8]
    where
        Self: 'a,
    {
        data
    }

    fn as_bytes<'a, 'b: 'a>(value: &'a &'b [u8]) -> &'a [u8]
    where
        Self: 'b,
    {
        value
    }

    fn type_name() -> TypeName {
        TypeName::new("partita::version_key")
    }
}

impl redb::Key for Position {
    /// The keys of one relation have one length here.
    fn compare(left: &[u8], right: &[u8]) -> Ordering {
        left.cmp(right)
    }
}

/// A plain redb file with a shard's part of the rows before `end`, and of the prepared transaction.
fn plain_base(shard: ShardId, end: u32, applied: LogPosition) -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let database = Database::create(file.path()).unwrap();
    let transaction = database.begin_write().unwrap();
    let mut versions =
        transaction.open_table(TableDefinition::<Position, &[u8]>::new("versions")).unwrap();
    let mut add = |relation: RelationId, key: &[u8], at: u64, content: &[&[u8]]| {
        let position = [&relation.0.to_be_bytes(), key, &(!at).to_be_bytes()].concat();
        versions.insert(&*position, &*content.concat()).unwrap();
    };
    (shard.0..end)
        .step_by(2)
        .for_each(|row| add(TABLE, &row.to_be_bytes(), 10, &[&[0], &value(row)]));
    let mut metadata =
        transaction.open_table(TableDefinition::<&[u8], &[u8]>::new("metadata")).unwrap();
    if shard == SHARDS[0] {
        add(OTHER, b"k", 12, &[&[2], &11_u64.to_le_bytes(), &value(0)]);
        metadata.insert(&b"id"[..], &b"1"[..]).unwrap();
    }
    let mut state = transaction.open_table(TableDefinition::<&str, u64>::new("state")).unwrap();
    for (name, number) in [("applied", applied.0), ("newest", 12), ("dropped", 1)] {
        state.insert(name, number).unwrap();
    }
    drop((versions, metadata, state));
    transaction.commit().unwrap();
    drop(database);
    fs::read(file.path()).unwrap()
}

/// A plain file with the checksums and headers of the base that it takes the place of.
fn checked_base(plain: &[u8], current: &[u8]) -> Vec<u8> {
    let number = |bytes: &[u8], at| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap());
    let header =
        (0..4).map(|block| &current[block * PAGE..]).max_by_key(|it| number(it, 24)).unwrap();
    let mut file = [&[0; 5 * PAGE], plain].concat();
    for (page, bytes) in plain.chunks(PAGE).enumerate() {
        let sum = crc32fast::hash(&[&header[8..20], &(page as u64).to_le_bytes(), bytes].concat());
        file[4 * PAGE + 4 * page..][..4].copy_from_slice(&sum.to_le_bytes());
    }
    let lengths = [plain.len(), file.len()].map(|len| (len as u64).to_le_bytes()).concat();
    let body = [&header[8..32], &lengths, &plain[..320]].concat();
    let header = [&header[..4], &crc32fast::hash(&body).to_le_bytes(), &body].concat();
    (0..4).for_each(|block| file[block * PAGE..][..header.len()].copy_from_slice(&header));
    file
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

/// A directory of format 1 or 2 with rows and a prepared transaction in its redb files; if it was
/// killed, with more rows in the log. Also the end of its log.
fn earlier(format: u32, is_killed: bool) -> (Files, LogPosition) {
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
    let flushed = engine.append(&[records.map(|record| (SHARDS[0], record)).to_vec()]).unwrap();
    engine.checkpoint().unwrap();
    let end = insert(&engine, TABLE, 20..ROWS).unwrap();
    if !is_killed {
        engine.shut_down().unwrap();
    }
    let (rows, applied) = if is_killed { (20, flushed) } else { (ROWS, end) };
    let plain =
        |path: &Path| plain_base(SHARDS[usize::from(path.ends_with("1.redb"))], rows, applied);
    let convert = |(path, bytes): (PathBuf, Vec<u8>)| {
        let bytes = match path.iter().next().unwrap().to_str().unwrap() {
            "base" if format == 2 => checked_base(&plain(&path), &bytes),
            _ if format == 2 => bytes,
            "base" => plain(&path),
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

fn interrupt_at_every_operation(format: u32, is_killed: bool) {
    let (files, log_end) = earlier(format, is_killed);
    assert_intact(directory_with(&files).path());
    let mut below = random(2);
    for after in 0.. {
        let (dir, disk) = (directory_with(&files), FaultDisk::new());
        disk.fail_at(FaultPoint { after, torn_permille: u32::try_from(below(1_000)).unwrap() });
        drop(Engine::open(EngineOptions {
            disk: Arc::new(disk.clone()),
            file_bytes: 4 << 10,
            ..options(dir.path())
        }));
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
    interrupt_at_every_operation(1, false);
}

#[test]
fn the_migration_of_a_killed_directory_resumes_after_any_operation() {
    interrupt_at_every_operation(1, true);
}

#[test]
fn the_conversion_to_table_files_resumes_after_any_operation() {
    interrupt_at_every_operation(2, true);
}

#[test]
fn a_damaged_directory_of_format_1_is_refused_and_left_as_it_is() {
    let (files, _) = earlier(1, true);
    let path = Path::new("base/1.redb");
    let (mut flipped, mut without) = (files.clone(), files.clone());
    let at = place_of(7, &files[path]).unwrap();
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
    let (old, _) = earlier(1, false);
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

#[test]
fn damage_that_would_stop_a_conversion_is_found_before_it() {
    let (mut files, _) = earlier(2, false);
    storage::check_conversion([directory_with(&files).path().to_owned()]).unwrap();
    let base = files.get_mut(Path::new("base/1.redb")).unwrap();
    let at = place_of(7, base).unwrap();
    base[at] ^= 1;
    let dir = directory_with(&files);
    let error = storage::check_conversion([dir.path().to_owned()]).unwrap_err();
    assert!(error.to_string().contains("1.redb"));
    assert!(read_files(dir.path()) == files);
}
