//! A full disk, exhausted descriptors, and giving space back.

use common::error::SqlError;
use common::sqlstate::SqlState;

use super::*;

const CAPACITY: u64 = 16 << 20;
const BATCH: u32 = 100;

fn small_disk() -> (tempfile::TempDir, FaultDisk, Arc<Engine>) {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    disk.set_capacity(dir.path(), CAPACITY);
    let engine = open_on(&disk, options(dir.path())).unwrap();
    (dir, disk, engine)
}

/// Takes all the space that is free.
fn fill_up(disk: &FaultDisk, dir: &Path) {
    disk.set_capacity(dir, FaultDisk::used(dir));
}

/// Inserts from a row on until that is refused with `expected`. Returns the end of what was
/// inserted.
fn insert_until_refused(
    engine: &Engine,
    relation: RelationId,
    from: u32,
    expected: SqlState,
) -> u32 {
    let refusal =
        |row: u32| insert(engine, relation, row..row + BATCH).err().map(|error| (row, error));
    let (end, error) = (from..100_000).step_by(BATCH as usize).find_map(refusal).unwrap();
    assert_eq!(error.sqlstate(), expected, "{error}");
    end
}

fn used_without_reserve(dir: &Path) -> u64 {
    FaultDisk::used(&dir.join("base")) + FaultDisk::used(&dir.join("log"))
}

#[test]
fn reads_go_on_on_a_full_disk_also_after_a_restart_and_writes_resume() {
    let (dir, disk, engine) = small_disk();
    insert(&engine, TABLE, 0..1_000).unwrap();
    engine.checkpoint().unwrap();
    insert(&engine, TABLE, 1_000..3_000).unwrap();
    fill_up(&disk, dir.path());
    let end = insert_until_refused(&engine, TABLE, 3_000, SqlState::DISK_FULL);
    assert!(has(&engine, TABLE, 0..end));
    drop(engine);

    // Someone else has taken the reserve too, and recovery finds more than its memtables should
    // hold.
    fill_up(&disk, dir.path());
    let engine =
        open_on(&disk, EngineOptions { memtable_bytes_max: 100 << 10, ..options(dir.path()) })
            .unwrap();
    assert!(has(&engine, TABLE, 0..end));
    assert_eq!(insert(&engine, TABLE, end..end + 1).unwrap_err().sqlstate(), SqlState::DISK_FULL);
    disk.set_capacity(dir.path(), 4 * CAPACITY);
    wait_until("rows are accepted", || insert(&engine, TABLE, end..end + BATCH).is_ok());
    engine.shut_down().unwrap();
    drop(engine);
    assert_intact(dir.path());
    assert!(has(&open(dir.path()).unwrap(), TABLE, 0..end + BATCH));
}

#[test]
fn a_drop_makes_room_on_a_disk_that_the_engine_has_filled() {
    let (dir, _disk, engine) = small_disk();
    // Too much for a copy of a base to fit into the reserve.
    (0..40)
        .for_each(|batch| _ = insert(&engine, TABLE, batch * BATCH..(batch + 1) * BATCH).unwrap());
    let end = insert_until_refused(&engine, OTHER, 0, SqlState::DISK_FULL);
    assert!(end > 6_000, "the log has taken the room of the bases: {end} rows");
    assert!(has(&engine, OTHER, 0..end));
    drop_table(&engine, OTHER);
    wait_until("the space is back", || used_without_reserve(dir.path()) < CAPACITY / 3);
    wait_until("rows are accepted", || insert(&engine, TABLE, 4_000..6_000).is_ok());
    assert!(has(&engine, TABLE, 0..6_000) && has(&engine, OTHER, 0..0));
    drop(engine);
    assert_intact(dir.path());
}

#[test]
fn a_drop_makes_room_when_its_rows_are_only_in_the_log() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    disk.set_capacity(dir.path(), 8 * CAPACITY);
    let engine = open_on(&disk, options(dir.path())).unwrap();
    insert(&engine, TABLE, 0..BATCH).unwrap();
    insert(&engine, OTHER, 0..10_000).unwrap();
    fill_up(&disk, dir.path());
    insert_until_refused(&engine, OTHER, 10_000, SqlState::DISK_FULL);
    assert_eq!(engine.checkpoint().unwrap_err().sqlstate(), SqlState::DISK_FULL);
    drop_table(&engine, OTHER);
    wait_until("rows are accepted", || insert(&engine, TABLE, BATCH..2 * BATCH).is_ok());
    assert!(has(&engine, TABLE, 0..2 * BATCH) && has(&engine, OTHER, 0..0));
}

#[test]
fn free_pages_are_returned_when_no_copy_fits() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    disk.set_capacity(dir.path(), 2 * CAPACITY);
    let engine = open_on(&disk, options(dir.path())).unwrap();
    // These tables are so small that their files are in the stores.
    let small = |count: u32| (100..100 + count).map(RelationId);
    for relation in small(100) {
        insert(&engine, relation, 0..BATCH).unwrap();
    }
    engine.checkpoint().unwrap();
    let inode = || {
        std::os::unix::fs::MetadataExt::ino(&fs::metadata(dir.path().join("base/0.redb")).unwrap())
    };
    let (full, file) = (used_without_reserve(dir.path()), inode());
    fill_up(&disk, dir.path());
    small(20).for_each(|relation| drop_table(&engine, relation));
    wait_until("the space is back", || used_without_reserve(dir.path()) < full - (1 << 20));
    wait_until("rows are accepted", || insert(&engine, TABLE, 0..BATCH).is_ok());
    engine.shut_down().unwrap();
    assert_eq!(inode(), file);
    drop(engine);
    assert_intact(dir.path());
    let engine = open(dir.path()).unwrap();
    assert!(small(100).skip(20).chain([TABLE]).all(|relation| has(&engine, relation, 0..BATCH)));
}

#[test]
fn deletions_make_room() {
    let (dir, disk, engine) = small_disk();
    insert(&engine, TABLE, 0..5_000).unwrap();
    engine.checkpoint().unwrap();
    fill_up(&disk, dir.path());
    let end = insert_until_refused(&engine, TABLE, 5_000, SqlState::DISK_FULL);
    delete(&engine, TABLE, 500..end);
    engine.set_oldest_snapshot(Timestamp(20));
    wait_until("rows are accepted", || insert(&engine, OTHER, 0..1_500).is_ok());
    assert!(has(&engine, TABLE, 0..500));
}

#[test]
fn without_descriptors_writes_go_on_until_memory_is_full_and_then_resume() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let engine = open_on(
        &disk,
        EngineOptions {
            memtable_bytes_max: 200 << 10,
            segment_bytes: 100 << 10,
            ..options(dir.path())
        },
    )
    .unwrap();
    disk.set_out_of_descriptors(true);
    let end = insert_until_refused(&engine, TABLE, 0, SqlState::INSUFFICIENT_RESOURCES);
    assert!(end > 2 * BATCH && has(&engine, TABLE, 0..end));
    disk.set_out_of_descriptors(false);
    wait_until("rows are accepted", || insert(&engine, TABLE, end..end + BATCH).is_ok());
    drop(engine);
    assert!(has(&open(dir.path()).unwrap(), TABLE, 0..end + BATCH));
}

#[test]
fn a_drop_gives_space_back_by_itself_once_the_earlier_views_have_gone() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    insert(&engine, TABLE, 0..BATCH).unwrap();
    insert(&engine, OTHER, 0..3_000).unwrap();
    engine.checkpoint().unwrap();
    insert(&engine, OTHER, 3_000..6_000).unwrap();
    let (full, view) = (used_without_reserve(dir.path()), engine.view(SHARDS[0]));
    drop_table(&engine, OTHER);
    wait_until("the drop is done", || !engine.view(SHARDS[0]).may_have_versions(OTHER));
    engine.compact().unwrap();
    assert!(matches!(
        view.get(TABLE, &2u32.to_be_bytes(), Timestamp::MAX, None),
        Ok(storage::ReadOutcome::Row { .. })
    ));
    drop(view);
    wait_until("the space is back", || used_without_reserve(dir.path()) < full / 8);
    assert!(has(&engine, TABLE, 0..BATCH));
}

#[test]
fn compaction_shrinks_the_files_as_far_as_snapshots_allow_while_rows_are_written() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    insert(&engine, TABLE, 0..4_000).unwrap();
    engine.checkpoint().unwrap();
    let full = FaultDisk::used(&dir.path().join("base"));
    delete(&engine, TABLE, BATCH..4_000);
    engine.compact().unwrap();
    assert!(matches!(
        engine.view(SHARDS[0]).get(TABLE, &500u32.to_be_bytes(), Timestamp(15), None),
        Ok(storage::ReadOutcome::Row { .. })
    ));
    engine.set_oldest_snapshot(Timestamp(20));
    let readers = SHARDS.map(|shard| engine.view(shard));
    std::thread::scope(|scope| {
        scope.spawn(|| engine.compact().unwrap());
        for row in 0..BATCH {
            insert(&engine, OTHER, row..row + 1).unwrap();
            assert!(has(&engine, OTHER, 0..row + 1));
        }
    });
    // The old files stay as long as they have readers.
    let is_small = || FaultDisk::used(&dir.path().join("base")) < full / 8;
    assert!(!is_small());
    drop(readers);
    wait_until("the old files are removed", is_small);
    drop(engine);
    let engine = open(dir.path()).unwrap();
    assert!(has(&engine, TABLE, 0..BATCH) && has(&engine, OTHER, 0..BATCH));
}

/// An engine with a table whose files are larger than the least reserve, on a disk that is then
/// full.
fn full_beside_large_files(change: impl FnOnce(&Engine)) -> (tempfile::TempDir, Arc<Engine>) {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    disk.set_capacity(dir.path(), 100 * CAPACITY);
    let engine = open_on(&disk, options(dir.path())).unwrap();
    insert(&engine, TABLE, 0..60_000).unwrap();
    engine.checkpoint().unwrap();
    change(&engine);
    engine.checkpoint().unwrap();
    fill_up(&disk, dir.path());
    insert_until_refused(&engine, OTHER, 0, SqlState::DISK_FULL);
    engine.set_oldest_snapshot(Timestamp(20));
    (dir, engine)
}

#[test]
fn scattered_deletions_and_updates_make_room_on_a_disk_that_something_else_has_filled() {
    let is_deleted = |row: u32| (row / 2).is_multiple_of(4);
    let delete = |engine: &Engine| {
        let mut frame = changes(TABLE, 0..60_000, 20, |_| None);
        for (_, record) in &mut frame {
            let Record::Write { changes, .. } = record else { unreachable!() };
            changes.retain(|change| {
                is_deleted(u32::from_be_bytes(change.key[..].try_into().unwrap()))
            });
        }
        engine.append(&[frame]).unwrap();
    };
    let update = |engine: &Engine| {
        _ = engine.append(&[changes(TABLE, 0..20_000, 20, |row| Some(value(row)))]).unwrap()
    };
    // The step that ends with these deletions leaves a sliver of the file below them.
    let range = |engine: &Engine| super::delete(engine, TABLE, 30_000..59_000);
    let cases = [(&delete as &dyn Fn(&Engine), 45_000), (&update, 60_000), (&range, 31_000)];
    for (change, left) in cases {
        let (_dir, engine) = full_beside_large_files(change);
        wait_until("rows are accepted", || insert(&engine, OTHER, 0..2_000).is_ok());
        assert_eq!(rows(&engine, TABLE).unwrap().len(), left);
    }
}

#[test]
fn a_compaction_that_gains_nothing_takes_no_room_from_rows() {
    const RUNS: u32 = 3;
    const ROWS: u32 = 24_000;
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    disk.set_capacity(dir.path(), 100 * CAPACITY);
    let options = EngineOptions { file_bytes: 4 << 20, ..options(dir.path()) };
    let engine = open_on(&disk, options).unwrap();
    engine.set_oldest_snapshot(Timestamp(20));
    // Each run has keys from everywhere, and its files end at other keys than those of the next.
    for run in 0..RUNS {
        for relation in [TABLE, OTHER] {
            let rows = run * ROWS / 8..ROWS + run * ROWS / 8;
            let mut frame = changes(relation, rows, 10, |row| Some(value(row)));
            for (_, record) in &mut frame {
                let Record::Write { changes, .. } = record else { unreachable!() };
                changes.retain(|change| {
                    u32::from_be_bytes(change.key[..].try_into().unwrap()) / 2 % RUNS == run
                });
            }
            engine.append(&[frame]).unwrap();
        }
        engine.checkpoint().unwrap();
    }
    let (count, reserve) = (rows(&engine, TABLE).unwrap().len(), dir.path().join("RESERVE"));
    disk.set_capacity(dir.path(), FaultDisk::used(dir.path()) + (3 << 20));
    let held = fs::metadata(&reserve).unwrap().len();
    for row in 2 * ROWS..2 * ROWS + 5 {
        insert(&engine, TABLE, row..row + 1).unwrap();
        engine.checkpoint().unwrap();
        wait_until("the merges have ended", || engine.stats().pending_merges == 0);
        assert!(fs::metadata(&reserve).unwrap().len() >= held);
    }
    engine.compact().unwrap();
    wait_until("rows are accepted", || insert(&engine, TABLE, 3 * ROWS..3 * ROWS + 1).is_ok());
    assert_eq!(rows(&engine, TABLE).unwrap().len(), count + 6);
}
