//! What the engine promises, case by case.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{GroupId, OwnWrites, RelationId, ShardId, Timestamp, TransactionId};
use storage::{
    Change, Engine, EngineOptions, Frame, ReadOutcome, Record, ScanEnd, ScanRange, TransactionState,
};

use crate::disk_faults::wait_until;

pub(crate) const SHARD: ShardId = ShardId(1);
pub(crate) const TABLE: RelationId = RelationId(7);

pub(crate) fn options(dir: &Path) -> EngineOptions {
    EngineOptions {
        shards: 4,
        segment_bytes: 64 << 10,
        flush_threads: 4,
        apply_threads: 4,
        ..EngineOptions::new(dir)
    }
}

pub(crate) fn open(dir: &Path) -> Arc<Engine> {
    Engine::open(options(dir)).unwrap()
}

pub(crate) fn put(key: &str, value: &str) -> Change {
    let (key, value) =
        (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    Change { relation: TABLE, key, value: Some(value), before: None }
}

pub(crate) fn delete(key: &str) -> Change {
    Change { value: None, ..put(key, "") }
}

pub(crate) fn write(at: u64, changes: Vec<Change>) -> Frame {
    vec![(SHARD, Record::Write { at: Timestamp(at), changes })]
}

pub(crate) fn provisional(id: u64, at: u64, changes: Vec<Change>) -> Frame {
    vec![(
        SHARD,
        Record::Provisional { transaction: TransactionId(id), at: Timestamp(at), changes },
    )]
}

pub(crate) fn prepare(id: u64, at: u64) -> Frame {
    vec![(
        SHARD,
        Record::Prepare {
            transaction: TransactionId(id),
            at: Timestamp(at),
            participants: vec![GroupId(1), GroupId(2)],
        },
    )]
}

pub(crate) fn decide(id: u64, outcome: Option<u64>) -> Frame {
    vec![(
        SHARD,
        Record::Decide { transaction: TransactionId(id), outcome: outcome.map(Timestamp) },
    )]
}

/// A get as text: `version=value`, `-` or `?transaction`.
fn own_writes(id: u64, up_to: u64) -> OwnWrites {
    OwnWrites { transaction: TransactionId(id), up_to: Timestamp(up_to) }
}

pub(crate) fn get_as(engine: &Engine, key: &str, at: u64, own: Option<u64>) -> String {
    match engine
        .view(SHARD)
        .get(TABLE, key.as_bytes(), Timestamp(at), own.map(|id| own_writes(id, at)))
        .unwrap()
    {
        ReadOutcome::Missing => "-".to_owned(),
        ReadOutcome::Row { version: Timestamp::MAX, value } => {
            format!("own={}", String::from_utf8_lossy(&value))
        }
        ReadOutcome::Row { version, value } => {
            format!("{version}={}", String::from_utf8_lossy(&value))
        }
        ReadOutcome::Undecided(id) => format!("?{id}"),
    }
}

fn get(engine: &Engine, key: &str, at: u64) -> String {
    get_as(engine, key, at, None)
}

/// A scan as text.
pub(crate) fn scan(engine: &Engine, lo: &str, hi: Option<&str>, reverse: bool, at: u64) -> String {
    let mut out = Vec::new();
    let range =
        ScanRange { relation: TABLE, lo: lo.as_bytes(), hi: hi.map(str::as_bytes), reverse };
    let end = engine
        .view(SHARD)
        .scan(range, Timestamp(at), None, &mut |key, version, value| {
            out.push(format!(
                "{}@{version}={}",
                String::from_utf8_lossy(key),
                String::from_utf8_lossy(value)
            ));
            ControlFlow::Continue(())
        })
        .unwrap();
    if let ScanEnd::Undecided(id) = end {
        out.push(format!("?{id}"));
    }
    out.join(" ")
}

/// Runs the checks on the state in memory, in the base, and after opening again.
fn everywhere(dir: &Path, engine: Arc<Engine>, check: impl Fn(&Engine)) -> Arc<Engine> {
    check(&engine);
    drop(engine);
    let engine = open(dir);
    check(&engine);
    engine.checkpoint().unwrap();
    check(&engine);
    drop(engine);
    let engine = open(dir);
    check(&engine);
    engine
}

#[test]
fn versions_are_seen_by_their_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine
        .append(&[
            write(10, vec![put("a", "1"), put("b", "1")]),
            write(20, vec![put("a", "2"), delete("b")]),
        ])
        .unwrap();
    everywhere(dir.path(), engine, |engine| {
        assert_eq!(
            ["a@9", "a@10", "a@19", "a@20"].map(|read| get(
                engine,
                &read[..1],
                read[2..].parse().unwrap()
            )),
            ["-", "10=1", "10=1", "20=2"]
        );
        assert_eq!(
            (get(engine, "b", 19), get(engine, "b", 20)),
            ("10=1".to_owned(), "-".to_owned())
        );
        assert_eq!(scan(engine, "", None, false, 19), "a@10=1 b@10=1");
        assert_eq!(scan(engine, "", None, true, 19), "b@10=1 a@10=1");
        assert_eq!(scan(engine, "", None, false, 20), "a@20=2");
        assert_eq!(engine.last_timestamp(), Timestamp(20));
    });
}

#[test]
fn keys_that_are_prefixes_of_each_other_stay_apart() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let keys = ["", "\0", "\0\0", "a", "a\0", "a\0\0\0\0\0\0\0\0\0", "a\u{1}", "aa", "b"];
    for (index, key) in keys.iter().enumerate() {
        engine.append(&[write(u64::MAX - 1 - index as u64, vec![put(key, "x")])]).unwrap();
    }
    everywhere(dir.path(), engine, |engine| {
        let mut seen = Vec::new();
        let range = ScanRange { relation: TABLE, lo: b"", hi: None, reverse: false };
        let mut collect = |key: &[u8], _, _: &[u8]| {
            seen.push(String::from_utf8(key.to_vec()).unwrap());
            ControlFlow::Continue(())
        };
        engine.view(SHARD).scan(range, Timestamp::MAX, None, &mut collect).unwrap();
        assert_eq!(seen, keys);
        for (index, key) in keys.iter().enumerate() {
            assert_eq!(get(engine, key, u64::MAX), format!("{}=x", u64::MAX - 1 - index as u64));
            assert_eq!(get(engine, key, u64::MAX - 2 - index as u64), "-");
        }
        assert_eq!(scan(engine, "a", Some("a\0"), false, u64::MAX).matches('@').count(), 1);
        assert_eq!(scan(engine, "a\0", Some("aa"), true, u64::MAX).matches('@').count(), 3);
    });
}

#[test]
fn a_transaction_shows_itself_only_to_itself_until_it_commits() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.append(&[write(10, vec![put("a", "old"), put("b", "old")])]).unwrap();
    engine
        .append_buffered(&[provisional(5, 20, vec![put("a", "new"), delete("b"), put("c", "new")])])
        .unwrap();
    engine.append_buffered(&[provisional(5, 25, vec![put("c", "newer")])]).unwrap();
    engine.append(&[]).unwrap();
    let engine = everywhere(dir.path(), engine, |engine| {
        assert_eq!(
            (
                get(engine, "a", 30),
                get_as(engine, "a", 30, Some(5)),
                get_as(engine, "a", 19, Some(5))
            ),
            ("10=old".into(), "own=new".into(), "10=old".into())
        );
        assert_eq!(
            (
                get_as(engine, "b", 30, Some(5)),
                get_as(engine, "c", 24, Some(5)),
                get_as(engine, "c", 30, Some(5))
            ),
            ("-".into(), "own=new".into(), "own=newer".into())
        );
        assert_eq!(scan(engine, "", None, false, 30), "a@10=old b@10=old");
        assert_eq!(engine.transaction_state(TransactionId(5)), TransactionState::Open);
    });
    assert_eq!(
        engine
            .recovered()
            .unwrap()
            .iter()
            .map(|one| (one.id, one.state.clone(), one.keys.len()))
            .collect::<Vec<_>>(),
        [(TransactionId(5), TransactionState::Open, 0)]
    );
    prepare_and_commit(dir.path(), engine);
}

/// Prepares and commits the open transaction 5, and checks what readers see after each step.
fn prepare_and_commit(dir: &Path, engine: Arc<Engine>) {
    engine.append(&[prepare(5, 30)]).unwrap();
    let engine = everywhere(dir, engine, |engine| {
        assert_eq!(
            (get(engine, "a", 29), get(engine, "a", 30), get_as(engine, "a", 30, Some(5))),
            ("10=old".into(), "?5".into(), "own=new".into())
        );
        assert_eq!(
            (scan(engine, "", None, false, 30), scan(engine, "", None, true, 30)),
            ("?5".into(), "?5".into())
        );
        assert_eq!(scan(engine, "", None, false, 29), "a@10=old b@10=old");
        let participants = vec![GroupId(1), GroupId(2)];
        assert_eq!(
            engine.transaction_state(TransactionId(5)),
            TransactionState::Prepared { at: Timestamp(30), participants }
        );
    });
    let [recovered] = &engine.recovered().unwrap()[..] else {
        panic!("one transaction is prepared")
    };
    assert_eq!(recovered.keys, ["a", "b", "c"].map(|key| (SHARD, TABLE, Bytes::from(key))));
    engine.append(&[decide(5, Some(40))]).unwrap();
    everywhere(dir, engine, |engine| {
        assert_eq!(
            (
                get(engine, "a", 39),
                get(engine, "a", 40),
                get(engine, "b", 40),
                get(engine, "c", 40)
            ),
            ("10=old".into(), "40=new".into(), "-".into(), "40=newer".into())
        );
        assert_eq!(scan(engine, "", None, true, 40), "c@40=newer a@40=new");
        assert_eq!(
            engine.transaction_state(TransactionId(5)),
            TransactionState::Committed(Timestamp(40))
        );
    });
}

#[test]
fn an_aborted_transaction_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine
        .append(&[
            write(10, vec![put("a", "old")]),
            provisional(5, 20, vec![put("a", "new"), put("b", "new")]),
        ])
        .unwrap();
    engine.checkpoint().unwrap();
    engine
        .append(&[decide(5, None), provisional(5, 21, vec![put("c", "late")]), prepare(5, 22)])
        .unwrap();
    everywhere(dir.path(), engine, |engine| {
        assert_eq!(scan(engine, "", None, false, 99), "a@10=old");
        assert_eq!(engine.transaction_state(TransactionId(5)), TransactionState::Aborted);
        assert!(engine.recovered().unwrap().is_empty());
    });
}

#[test]
fn a_forbidden_prepare_stays_forbidden() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.append(&[decide(9, None)]).unwrap();
    let engine = everywhere(dir.path(), engine, |engine| {
        assert_eq!(engine.transaction_state(TransactionId(9)), TransactionState::Aborted)
    });
    engine.append(&[prepare(9, 50), decide(9, Some(60))]).unwrap();
    assert_eq!(engine.transaction_state(TransactionId(9)), TransactionState::Aborted);
}

#[test]
fn dropped_ranges_hide_what_came_before_in_every_layer() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let drop_range = |lo: &'static str, hi: Option<&'static str>| {
        vec![(
            SHARD,
            Record::DropRange { relation: TABLE, lo: Bytes::from(lo), hi: hi.map(Bytes::from) },
        )]
    };
    engine.append(&[write(10, vec![put("a", "1"), put("b", "1"), put("c", "1")])]).unwrap();
    engine.checkpoint().unwrap();
    engine
        .append(&[
            write(11, vec![put("b", "2"), put("bb", "2")]),
            drop_range("b", Some("c")),
            write(9, vec![put("bz", "moved in")]),
        ])
        .unwrap();
    let engine = everywhere(dir.path(), engine, |engine| {
        assert_eq!(scan(engine, "", None, false, 99), "a@10=1 bz@9=moved in c@10=1");
        assert_eq!(scan(engine, "", None, true, 99), "c@10=1 bz@9=moved in a@10=1");
        assert_eq!(
            (get(engine, "b", 99), get(engine, "b", 10), get(engine, "bz", 99)),
            ("-".into(), "-".into(), "9=moved in".into())
        );
    });
    engine.append(&[drop_range("", None)]).unwrap();
    everywhere(dir.path(), engine, |engine| assert_eq!(scan(engine, "", None, false, 99), ""));
}

#[test]
fn a_copied_old_version_does_not_hide_a_newer_one() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.append(&[write(60, vec![put("k", "new")])]).unwrap();
    engine.checkpoint().unwrap();
    engine.append(&[write(50, vec![put("k", "old")])]).unwrap();
    everywhere(dir.path(), engine, |engine| {
        assert_eq!(
            (get(engine, "k", 100), get(engine, "k", 55)),
            ("60=new".into(), "50=old".into())
        );
        assert_eq!(
            (scan(engine, "", None, false, 100), scan(engine, "", None, true, 55)),
            ("k@60=new".into(), "k@50=old".into())
        );
    });
}

#[test]
fn versions_that_no_snapshot_needs_go() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.append(&[write(10, vec![put("a", "1"), put("b", "1")])]).unwrap();
    engine.checkpoint().unwrap();
    engine
        .append(&[write(20, vec![put("a", "2"), delete("b")]), write(30, vec![put("a", "3")])])
        .unwrap();
    engine.set_oldest_snapshot(Timestamp(20));
    engine.checkpoint().unwrap();
    // 10 is gone, 20 is still what a snapshot at 20 sees.
    assert_eq!(
        (get(&engine, "a", 15), get(&engine, "a", 25), get(&engine, "a", 30)),
        ("-".into(), "20=2".into(), "30=3".into())
    );
    engine.set_oldest_snapshot(Timestamp(30));
    engine.compact().unwrap();
    // A resident leaf may still have the older version.
    drop(engine);
    let engine = open(dir.path());
    assert_eq!(
        (get(&engine, "a", 25), get(&engine, "a", 30), get(&engine, "b", 15)),
        ("-".into(), "30=3".into(), "-".into())
    );
}

#[test]
fn a_big_transaction_goes_to_the_base_tagged_and_loses_its_tags_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.append(&[provisional(5, 20, vec![put("a", "1"), put("b", "1")])]).unwrap();
    engine.checkpoint().unwrap();
    engine.append(&[provisional(5, 21, vec![put("a", "2")]), decide(5, Some(30))]).unwrap();
    let check = |engine: &Engine| {
        assert_eq!(
            (get(engine, "a", 29), get(engine, "a", 30), get(engine, "b", 30)),
            ("-".into(), "30=2".into(), "30=1".into())
        );
        assert_eq!(scan(engine, "", None, true, 30), "b@30=1 a@30=2");
    };
    let engine = everywhere(dir.path(), engine, check);
    engine.set_oldest_snapshot(Timestamp(30));
    engine.checkpoint().unwrap();
    check(&engine);
    engine.append(&[write(40, vec![put("b", "2")])]).unwrap();
    everywhere(dir.path(), engine, |engine| {
        assert_eq!(scan(engine, "", None, false, 50), "a@30=2 b@40=2")
    });
}

#[test]
fn loaded_rows_stay_as_they_are_after_a_commit_and_go_after_an_abort() {
    let dir = tempfile::tempdir().unwrap();
    // Files that are small would be merged with their neighbours.
    let reopen =
        || Engine::open(EngineOptions { file_bytes: 1 << 10, ..options(dir.path()) }).unwrap();
    let (engine, value) = (reopen(), "v".repeat(100));
    let rows = |prefix: &str, count: usize| {
        (0..count).map(|key| put(&format!("{prefix}{key:05}"), &value)).collect()
    };
    let tagged_rows = |engine: &Engine, lo: &str, hi: &str, id: u64| {
        let (range, mut count) = (
            ScanRange {
                relation: TABLE,
                lo: lo.as_bytes(),
                hi: Some(hi.as_bytes()),
                reverse: false,
            },
            0,
        );
        let mut visit = |_: &[u8], at, _: &[u8]| {
            count += usize::from(at == Timestamp::MAX);
            ControlFlow::Continue(())
        };
        engine
            .view(SHARD)
            .scan(range, Timestamp(99), Some(OwnWrites::all(TransactionId(id))), &mut visit)
            .unwrap();
        count
    };
    let tables = || {
        let names =
            std::fs::read_dir(dir.path().join("base")).unwrap().map(|it| it.unwrap().path());
        BTreeSet::from_iter(names.filter(|name| name.extension().is_some_and(|it| it == "table")))
    };
    let mut kept = Vec::new();
    for load in [provisional(5, 20, rows("a", 3_000)), provisional(6, 21, rows("b", 10_000))] {
        engine.append(&[load]).unwrap();
        engine.checkpoint().unwrap();
        kept.push(tables());
    }
    assert!(!kept[0].is_empty() && kept[1].len() > kept[0].len());
    assert_eq!(
        (tagged_rows(&engine, "a", "b", 5), tagged_rows(&engine, "b", "c", 6)),
        (3_000, 10_000)
    );
    engine.append(&[decide(5, Some(30)), decide(6, None)]).unwrap();
    engine.shut_down().unwrap();
    drop(engine);
    let engine = reopen();
    engine.set_oldest_snapshot(Timestamp(40));
    engine.checkpoint().unwrap();
    wait_until("the aborted rows have gone", || tables() == kept[0]);
    assert_eq!(scan(&engine, "", None, false, 40).matches("@30=").count(), 3_000);
    let range = ScanRange { relation: TABLE, lo: b"a02", hi: None, reverse: false };
    assert_eq!(
        [29, 30].map(|since| engine
            .view(SHARD)
            .has_changed(range, Timestamp(since), TransactionId(9))
            .unwrap()),
        [true, false]
    );
}

#[test]
fn a_scan_stops_and_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine.append(&[write(10, vec![put("a", "1"), put("b", "1"), put("c", "1")])]).unwrap();
    for reverse in [false, true] {
        let mut seen = Vec::new();
        let range = ScanRange { relation: TABLE, lo: b"", hi: None, reverse };
        let mut one = |key: &[u8], _, _: &[u8]| {
            seen.push(key.to_vec());
            ControlFlow::Break(())
        };
        assert_eq!(
            engine.view(SHARD).scan(range, Timestamp(99), None, &mut one).unwrap(),
            ScanEnd::Stopped
        );
        assert_eq!(seen, [if reverse { b"c" } else { b"a" }]);
    }
    assert_eq!(scan(&engine, "c", Some("a"), false, 99), "");
    assert_eq!(scan(&engine, "c", Some("a"), true, 99), "");
}

#[test]
fn an_undecided_key_ends_a_scan_after_the_rows_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine
        .append(&[
            write(10, vec![put("a", "1"), put("b", "1"), put("c", "1")]),
            provisional(5, 11, vec![put("b", "2")]),
            prepare(5, 12),
        ])
        .unwrap();
    everywhere(dir.path(), engine, |engine| {
        assert_eq!(scan(engine, "", None, false, 20), "a@10=1 ?5");
        assert_eq!(scan(engine, "", None, true, 20), "c@10=1 ?5");
        assert_eq!(scan(engine, "", None, false, 11), "a@10=1 b@10=1 c@10=1");
    });
}

#[test]
fn metadata_is_the_last_written() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let set = |key: &'static str, value: Option<&'static str>| {
        vec![(SHARD, Record::Metadata { key: Bytes::from(key), value: value.map(Bytes::from) })]
    };
    engine.append(&[set("x", Some("1")), set("y", Some("1"))]).unwrap();
    engine.checkpoint().unwrap();
    engine.append(&[set("x", Some("2")), set("y", None)]).unwrap();
    everywhere(dir.path(), engine, |engine| {
        assert_eq!(
            (engine.metadata(SHARD, b"x"), engine.metadata(SHARD, b"y")),
            (Some(Bytes::from("2")), None)
        );
        assert_eq!(engine.metadata(ShardId(0), b"x"), None);
    });
}

#[test]
fn a_view_stays_valid_across_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    engine
        .append(&[
            write(10, vec![put("a", "1")]),
            provisional(5, 11, vec![put("b", "1")]),
            decide(5, Some(12)),
        ])
        .unwrap();
    let view = engine.view(SHARD);
    for at in 20..40 {
        engine.append(&[write(at, vec![put("a", "2"), delete("b")])]).unwrap();
        engine.set_oldest_snapshot(Timestamp(at));
        engine.checkpoint().unwrap();
    }
    let row = |version, value: &'static str| ReadOutcome::Row {
        version: Timestamp(version),
        value: Bytes::from(value),
    };
    assert_eq!(view.get(TABLE, b"a", Timestamp(15), None).unwrap(), row(10, "1"));
    assert_eq!(view.get(TABLE, b"b", Timestamp(15), None).unwrap(), row(12, "1"));
    assert_eq!(get(&engine, "a", 99), "39=2");
}

#[test]
fn threads_apply_a_large_frame_as_one_would() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let rows = |value: &'static str| {
        let row =
            move |n: u32| Change { relation: RelationId(20 + n % 5), ..put(&n.to_string(), value) };
        (0..5_000).map(row).collect()
    };
    let write = |shard, value| (shard, Record::Write { at: Timestamp(5), changes: rows(value) });
    let dropped = Record::DropRange { relation: RelationId(21), lo: Bytes::new(), hi: None };
    let frame = vec![
        write(SHARD, "first"),
        write(ShardId(2), "other"),
        write(SHARD, "second"),
        (SHARD, dropped),
        write(ShardId(3), "last"),
    ];
    engine.append(&[frame]).unwrap();
    for _ in 0..2 {
        for n in 0..5_000_u32 {
            let found = [1, 2, 3].map(|shard| {
                let (view, key) = (engine.view(ShardId(shard)), n.to_string());
                match view
                    .get(RelationId(20 + n % 5), key.as_bytes(), Timestamp::MAX, None)
                    .unwrap()
                {
                    ReadOutcome::Row { value, .. } => value,
                    _ => Bytes::new(),
                }
            });
            assert_eq!(found, [if n % 5 == 1 { "" } else { "second" }, "other", "last"]);
        }
        engine.checkpoint().unwrap();
    }
}
