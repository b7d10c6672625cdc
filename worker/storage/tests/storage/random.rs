//! Random histories against a model; then the same with a disk that fails.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod model;

use std::path::Path;
use std::sync::Arc;

use common::error::SqlError;
use common::ids::ShardId;
use common::sqlstate::SqlState;
use model::{Model, SHARDS, Step, apply, step};
use proptest::prelude::*;
use storage::disk::{FaultDisk, FaultPoint};
use storage::{Engine, EngineOptions, StorageError};

fn options(dir: &Path) -> EngineOptions {
    // Blocks of columns are as small as can be, and some must go.
    let small = EngineOptions {
        column_block_rows: 3,
        column_cache_bytes: 16 << 10,
        // Table files of a few rows, some of them in the store and some beside it.
        file_bytes: 560,
        ..EngineOptions::new(dir)
    };
    EngineOptions { shards: SHARDS, segment_bytes: 2048, base_cache_bytes: 1 << 20, ..small }
}

/// Runs a history without failures, checking after each step. With little memory, checkpoints run
/// in the background all the time, and on the way through recovery.
fn run(steps: &[Step], memtable_bytes_max: usize) -> Result<(), TestCaseError> {
    let dir = tempfile::tempdir().unwrap();
    let options =
        |dir: &Path| EngineOptions { memtable_bytes_max, flush_threads: 4, ..options(dir) };
    let mut engine = Engine::open(options(dir.path())).unwrap();
    let mut model = Model::default();
    for (number, step) in steps.iter().enumerate() {
        let frame = model.take(step);
        if matches!(step, Step::Reopen) {
            drop(engine);
            engine = Engine::open(options(dir.path())).unwrap();
        } else {
            apply(&engine, &model, step, frame).unwrap();
        }
        model
            .check(&engine)
            .map_err(|what| TestCaseError::fail(format!("after step {number} {step:?}: {what}")))?;
    }
    Ok(())
}

/// The states that an engine may be in after a crash: the acknowledged one, and those of later
/// frames that were not durable.
struct Crash {
    dir: tempfile::TempDir,
    possible: Vec<Model>,
}

/// Runs a history on a disk that fails at `fault`; without a fault, at the end.
fn run_to_failure(steps: &[Step], fault: Option<FaultPoint>, disk: &FaultDisk) -> Crash {
    let dir = tempfile::tempdir().unwrap();
    if let Some(fault) = fault {
        disk.fail_at(fault);
    }
    let open =
        || Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options(dir.path()) });
    let mut model = Model::default();
    let mut possible = vec![model.clone()];
    let Ok(mut engine) = open() else { return Crash { dir, possible } };
    for step in steps {
        if matches!(step, Step::Reopen) {
            drop(engine);
            match open() {
                // Opening syncs what it reads.
                Ok(new) => engine = new,
                Err(_) => return Crash { dir, possible },
            }
            possible = vec![model.clone()];
            continue;
        }
        let frame = model.take(step);
        let durable = matches!(step, Step::Checkpoint | Step::Compact)
            || frame.as_ref().is_some_and(|(_, durable)| *durable);
        possible.push(model.clone());
        if apply(&engine, &model, step, frame).is_err() {
            return Crash { dir, possible };
        }
        if durable {
            possible = vec![model.clone()];
        }
    }
    Crash { dir, possible }
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &to.join(entry.file_name()));
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// Checks that what the crash left is one of the possible states, and works on from it. States
/// that read alike can differ after more steps, so each is tried on its own copy of the files.
fn check_after_crash(crash: &Crash, more: &[Step]) -> Result<(), TestCaseError> {
    let mut failures = Vec::new();
    for model in crash.possible.iter().rev() {
        let dir = tempfile::tempdir().unwrap();
        copy_directory(crash.dir.path(), dir.path());
        match continue_from(dir.path(), model.clone(), more) {
            Ok(()) => return Ok(()),
            Err(what) => failures.push(format!("clock {}: {what}", model.clock())),
        }
    }
    Err(TestCaseError::fail(format!("no possible state:\n{}", failures.join("\n"))))
}

/// Opens `dir`, which must be in the state of `model` before and after the steps `more`.
fn continue_from(dir: &Path, mut model: Model, more: &[Step]) -> Result<(), String> {
    let mut engine =
        Engine::open(options(dir)).map_err(|error| format!("opening after the crash: {error}"))?;
    model.check(&engine)?;
    for step in more {
        let frame = model.take(step);
        if matches!(step, Step::Reopen) {
            drop(engine);
            engine = Engine::open(options(dir)).unwrap();
        } else {
            apply(&engine, &model, step, frame).map_err(|error| format!("{step:?}: {error}"))?;
        }
    }
    model.check(&engine).map_err(|what| format!("some steps after the crash: {what}"))
}

fn crash(steps: &[Step], fault: FaultPoint, lose: u64) -> Result<bool, TestCaseError> {
    let disk = FaultDisk::new();
    let (before, after) = steps.split_at(steps.len() * 3 / 4);
    let crash = run_to_failure(before, Some(fault), &disk);
    let failed = disk.failed();
    // A pattern of its own for each case: bit by bit of a simple generator.
    let mut bits = lose;
    disk.lose_unsynced(&mut || {
        bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        lose % 4 == 1 || (lose % 4 >= 2 && bits >> 63 == 1)
    })
    .unwrap();
    check_after_crash(&crash, after)
        .map_err(|error| TestCaseError::fail(format!("{fault:?}: {error}")))?;
    Ok(failed)
}

/// Runs a history in which one operation fails for lack of space. A step that fails with 53100
/// works the second time, without a restart.
fn hiccup(steps: &[Step], at: u64) -> Result<(), TestCaseError> {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    disk.fail_once_at(at);
    let open =
        || Engine::open(EngineOptions { disk: Arc::new(disk.clone()), ..options(dir.path()) });
    let mut engine = open().or_else(|_| open()).unwrap();
    let mut model = Model::default();
    // Readers of earlier states, which must not keep a base from being written again.
    let mut views = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        let (frame, before) = (model.take(step), disk.operations());
        if matches!(step, Step::Reopen) {
            drop((engine, std::mem::take(&mut views)));
            engine = open().or_else(|_| open()).unwrap();
        } else if let Err(error) = apply(&engine, &model, step, frame.clone()) {
            if matches!(engine.append(&[]), Err(StorageError::Poisoned { .. })) {
                // A failed sync of the log needs a restart, which is the other tests' subject.
                return Ok(());
            }
            prop_assert_eq!(
                error.sqlstate(),
                SqlState::DISK_FULL,
                "step {} {:?}: {}",
                number,
                step,
                error
            );
            apply(&engine, &model, step, frame)
                .map_err(|error| TestCaseError::fail(format!("step {number} {step:?}: {error}")))?;
        }
        if at.is_multiple_of(6) {
            views.push(engine.view(ShardId(0)));
        }
        if (before..disk.operations()).contains(&at) || number + 1 == steps.len() {
            model.check(&engine).map_err(|what| {
                TestCaseError::fail(format!("after step {number} {step:?}: {what}"))
            })?;
        }
    }
    drop((engine, views));
    prop_assert!(storage::check(dir.path()).unwrap().is_empty());
    model.check(&Engine::open(options(dir.path())).unwrap()).map_err(TestCaseError::fail)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 60,
        max_shrink_iters: 400,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn histories_read_as_in_the_model(steps in proptest::collection::vec(step(), 1..60)) {
        run(&steps, 1 << 20)?;
    }

    #[test]
    fn histories_read_as_in_the_model_while_checkpoints_run(
        steps in proptest::collection::vec(step(), 1..60),
        memory in 500usize..3000,
    ) {
        run(&steps, memory)?;
    }

    #[test]
    fn a_passing_lack_of_space_needs_no_restart(
        steps in proptest::collection::vec(step(), 20..40),
        at in 0u64..250,
    ) {
        hiccup(&steps, at)?;
    }

    #[test]
    fn crashes_lose_nothing_acknowledged(
        steps in proptest::collection::vec(step(), 8..60),
        after in 0u64..600,
        torn_permille in 0u32..1000,
        lose in any::<u64>(),
    ) {
        crash(&steps, FaultPoint { after, torn_permille }, lose)?;
    }
}

/// One history of all kinds of steps, failing at each of its operations in turn.
#[test]
fn every_operation_may_be_the_last() {
    let rows = |seed: u8| {
        (0..5)
            .map(|row| (seed.wrapping_mul(37).wrapping_add(row * 11), seed, row == 3))
            .collect::<Vec<_>>()
    };
    let mut steps = Vec::new();
    for round in 0..2u8 {
        steps.extend([
            Step::Write { rows: rows(round) },
            Step::Provisional { slot: 0, rows: rows(round + 50), buffered: true },
            Step::Provisional { slot: 1, rows: rows(round + 90), buffered: round % 2 == 0 },
            Step::Undo { slot: 1, back: 1 },
            Step::Prepare { slot: 0 },
            Step::Shape { shard: 0, relation: 0, is_right: round == 0 },
            Step::BeginFile { shard: 0, relation: 0, rows: rows(round + 130), sent: 40 },
            Step::Checkpoint,
            Step::EndFile,
            Step::Decide { slot: 0, commit: true },
            Step::Metadata { shard: 1 },
            Step::Oldest { back: 2 },
            Step::DropRange { shard: 0, relation: 0, lo: 4, hi: Some(6) },
            if round == 0 { Step::Compact } else { Step::Checkpoint },
            Step::Decide { slot: 1, commit: round % 2 == 1 },
            Step::Reopen,
        ]);
    }
    // The last quarter of the steps follows the crash.
    steps.extend((0..4).map(|seed| Step::Write { rows: rows(seed + 170) }));
    let mut after = 0;
    while crash(
        &steps,
        FaultPoint { after, torn_permille: u32::try_from(after % 7 * 140).unwrap() },
        after,
    )
    .unwrap()
    {
        after += 1;
    }
    assert!(after > 100, "only {after} operations");
}

/// A deletion and its undoing read alike, until the transaction is prepared.
#[test]
fn a_crash_may_leave_a_state_that_reads_like_a_later_one() {
    let steps = [
        Step::Provisional { slot: 0, rows: vec![(0, 0, true)], buffered: true },
        Step::Undo { slot: 0, back: 1 },
        Step::Write { rows: vec![(1, 0, false)] },
        Step::Prepare { slot: 0 },
    ];
    let mut after = 0;
    while crash(&steps, FaultPoint { after, torn_permille: 0 }, 0).unwrap() {
        after += 1;
    }
}
