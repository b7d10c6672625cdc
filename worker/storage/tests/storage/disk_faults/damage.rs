//! Whatever happens to a file, the engine gives the right rows or an error that names the file.

use std::os::unix::fs::FileExt;

use common::error::SqlError;
use common::sqlstate::SqlState;
use storage::ReadOutcome;

use super::*;

const ROWS: u32 = 130;

/// The files of a directory after each of three rounds. Each has a checkpoint, and then rows that
/// are only in the log.
fn history() -> Vec<Files> {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::open(EngineOptions {
        segment_bytes: 8 << 10,
        file_bytes: 32 << 10,
        ..options(dir.path())
    })
    .unwrap();
    let mut from = 0;
    let round = |to: u32| {
        insert(&engine, TABLE, std::mem::replace(&mut from, to)..to - 30).unwrap();
        engine.hold_log(LogPosition(u64::MAX));
        engine.checkpoint().unwrap();
        (to - 30..to).step_by(2).for_each(|row| _ = insert(&engine, TABLE, row..row + 2).unwrap());
        read_files(dir.path())
    };
    [40, 80, ROWS].map(round).into()
}

fn names(error: &StorageError, path: &Path) -> bool {
    let name = path.file_name().unwrap().to_str().unwrap();
    error.to_string().contains(name)
        && (error.sqlstate() == SqlState::DATA_CORRUPTED || name == "FORMAT")
}

/// Returns whether the engine has noticed the change in `path`. If so, `check` has too.
fn is_noticed(files: &Files, path: &Path) -> bool {
    let dir = directory_with(files);
    let problems = storage::check(dir.path()).unwrap();
    assert!(read_files(dir.path()) == *files, "check has changed a file");
    match open(dir.path()).and_then(|engine| rows(&engine, TABLE)) {
        Ok(rows) => {
            assert!(
                rows.into_iter().eq(0..ROWS),
                "rows are missing after a change of {}",
                path.display()
            );
            false
        }
        Err(error) => {
            assert!(names(&error, path), "{}: {error}", path.display());
            assert!(
                problems.iter().any(|problem| names(problem, path)),
                "{}: {error}; check found {problems:?}",
                path.display()
            );
            true
        }
    }
}

fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "table")
}

fn changed(files: &Files, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> Files {
    let mut files = files.clone();
    change(files.get_mut(path).unwrap());
    files
}

#[test]
fn a_flipped_bit_is_harmless_or_an_error() {
    let files = history().pop().unwrap();
    assert_intact(directory_with(&files).path());
    let mut below = random(1);
    for (path, bytes) in &files {
        let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        let flip = |_| {
            let (at, bit) = (used[below(used.len())], below(8));
            is_noticed(&changed(&files, path, |bytes| bytes[at] ^= 1 << bit), path)
        };
        let noticed = (0..if path.starts_with("base") { 30 } else { 5 })
            .map(flip)
            .filter(|noticed| *noticed)
            .count();
        assert!(noticed > 0 || path == Path::new("SYNCED"), "{}", path.display());
    }
}

#[test]
fn one_damaged_copy_of_a_header_rolls_nothing_back_and_is_found_by_check() {
    let files = history().pop().unwrap();
    let in_base = (0..4).flat_map(|block| [24, 57].map(|at| ("base/0.redb", block * 4_096 + at)));
    for (path, at) in in_base.chain((0..3).map(|slot| ("SYNCED", slot * 512 + 48))) {
        let damaged = changed(&files, Path::new(path), |bytes| bytes[at] ^= 1);
        assert!(!is_noticed(&damaged, Path::new(path)));
        let problems = storage::check(directory_with(&damaged).path()).unwrap();
        assert!(
            matches!(&problems[..], [problem] if names(problem, Path::new(path))),
            "{problems:?}"
        );
    }
}

#[test]
fn a_missing_truncated_or_foreign_file_stops_the_start() {
    let (files, other) = (history().pop().unwrap(), history().pop().unwrap());
    assert!(files.keys().any(|path| is_table(path)));
    for (path, bytes) in &files {
        let mut without = files.clone();
        without.remove(path);
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        let truncated =
            [0, used / 2, used].map(|len| changed(&files, path, |bytes| bytes.truncate(len)));
        // The name of a table file is its own, and another one of its length fails when it is read.
        let foreign =
            changed(&files, path, |bytes| *bytes = other.get(path).cloned().unwrap_or_default());
        for (case, files) in truncated.iter().chain([&without, &foreign]).enumerate() {
            assert!(
                open(directory_with(files).path()).is_err(),
                "{} in case {case}",
                path.display()
            );
            assert!(is_noticed(files, path));
        }
    }
    let (first, second) = (Path::new("base/0.redb"), Path::new("base/1.redb"));
    let swapped = changed(
        &changed(&files, first, |bytes| bytes.clone_from(&files[second])),
        second,
        |bytes| bytes.clone_from(&files[first]),
    );
    assert!(is_noticed(&swapped, first));
}

#[test]
fn an_old_copy_of_a_file_stops_the_start() {
    let history = history();
    let (oldest, files) = (&history[0], &history[2]);
    for path in ["base/0.redb", "base/1.redb", "CHECKPOINT", "SYNCED"].map(Path::new) {
        let outdated = changed(files, path, |bytes| bytes.clone_from(&oldest[path]));
        assert!(matches!(
            open(directory_with(&outdated).path()),
            Err(StorageError::Outdated { path: named, .. }) if named.ends_with(path)
        ));
        assert!(is_noticed(&outdated, path));
    }
    // A segment as it was before its last frame: the frames are intact, and zeros follow them.
    for path in files.keys().filter(|path| path.starts_with("log")) {
        let last_frame = files[path].windows(4).rposition(|magic| magic == b"PLG\x01").unwrap();
        assert!(is_noticed(&changed(files, path, |bytes| bytes[last_frame..].fill(0)), path));
    }
}

#[test]
fn a_page_at_the_wrong_offset_is_an_error() {
    let (files, path) = (history().pop().unwrap(), Path::new("base/0.redb"));
    let page_of = |row| place_of(row, &files[path]).unwrap() / 4_096 * 4_096;
    let (from, to) = (page_of(0), page_of(8));
    assert!(is_noticed(
        &changed(&files, path, |bytes| bytes.copy_within(from..from + 4_096, to)),
        path
    ));
}

#[test]
fn a_damaged_page_fails_only_what_needs_it_and_its_table_can_be_dropped() {
    damage_a_page(64 << 20);
    damage_a_page(128 << 10);
}

fn damage_a_page(file_bytes: usize) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_on(
        &FaultDisk::new(),
        EngineOptions { base_cache_bytes: 0, file_bytes, ..options(dir.path()) },
    )
    .unwrap();
    insert(&engine, TABLE, 0..400).unwrap();
    insert(&engine, OTHER, 1_000..1_400).unwrap();
    engine.checkpoint().unwrap();
    let files = read_files(dir.path());
    let (path, at) = files
        .iter()
        .filter(|(path, _)| path.starts_with("base"))
        .find_map(|(path, bytes)| Some((dir.path().join(path), place_of(200, bytes)?)))
        .unwrap();
    assert_eq!(is_table(&path), file_bytes < 1 << 20);
    let wrong = [!value(200)[400]];
    fs::File::options().write(true).open(&path).unwrap().write_all_at(&wrong, at as u64).unwrap();

    let get =
        |row: u32| engine.view(SHARDS[0]).get(TABLE, &row.to_be_bytes(), Timestamp::MAX, None);
    for _ in 0..2 {
        assert!(
            names(&get(200).unwrap_err(), &path)
                && names(&rows(&engine, TABLE).unwrap_err(), &path)
        );
        assert_eq!(
            get(300).unwrap(),
            ReadOutcome::Row { version: Timestamp(10), value: value(300) }
        );
        assert!(has(&engine, OTHER, 1_000..1_400));
    }
    insert(&engine, OTHER, 1_400..1_500).unwrap();
    engine.checkpoint().unwrap();
    // A row for the damaged page is flushed. It cannot be merged, and that harms no reader.
    insert(&engine, TABLE, 200..201).unwrap();
    engine.checkpoint().unwrap();
    assert!(names(&engine.compact().unwrap_err(), &path) && engine.damage().is_some());
    assert!(has(&engine, OTHER, 1_000..1_500));

    drop_table(&engine, TABLE);
    engine.checkpoint().unwrap();
    assert!(has(&engine, TABLE, 0..0) && has(&engine, OTHER, 1_000..1_500));
    assert!(matches!(storage::check(dir.path()), Err(StorageError::InUse { .. })));
    drop(engine);
    assert_intact(dir.path());
}

#[test]
fn the_oldest_snapshot_of_a_merge_outlives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    insert(&engine, TABLE, 0..4).unwrap();
    delete(&engine, TABLE, 0..4);
    engine.checkpoint().unwrap();
    engine.set_oldest_snapshot(Timestamp(25));
    // The log has not grown, so this writes no CHECKPOINT.
    engine.compact().unwrap();
    drop(engine);
    assert_eq!(open(dir.path()).unwrap().oldest_snapshot(), Timestamp(25));
}
