//! Trees against a model, by themselves and as an engine's layers. Nodes are tiny in these tests.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::ids::{RelationId, ShardId, Timestamp};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use crate::tree::*;
use crate::version::Content;
use crate::{Change, Engine, EngineOptions, ReadOutcome, Record, ScanRange, View};

const RELATION: RelationId = RelationId(7);
const SHARD: ShardId = ShardId(0);

type Key = Vec<u8>;
type Rows = Vec<(Key, Vec<u8>)>;
type Model = BTreeMap<(Key, Reverse<u64>), Option<Vec<u8>>>;

/// Keys that are prefixes of each other, and that differ only after a node's prefix and head.
fn key() -> impl Strategy<Value = Key> {
    let prefix = prop_oneof![Just(0), Just(9), Just(45)];
    let byte = prop_oneof![Just(0), Just(1), Just(255)];
    (prefix, vec(byte, 0..4)).prop_map(|(prefix, rest)| [vec![1; prefix], rest].concat())
}

fn value() -> impl Strategy<Value = Option<Vec<u8>>> {
    let length = prop_oneof![40 => 0..30_usize, 3 => 200..400_usize, 1 => Just(20 * LEAF_BYTES)];
    option::weighted(0.8, (any::<u8>(), length).prop_map(|(byte, length)| vec![byte; length]))
}

#[derive(Clone, Debug)]
enum Step {
    /// At any timestamp, as a handover writes.
    Write(u64, Vec<(Key, Option<Vec<u8>>)>),
    Drop(Key, Option<Key>),
    Checkpoint,
    Read {
        lo: Key,
        hi: Option<Key>,
        at: u64,
        limit: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let read = (key(), option::of(key()), 0..42_u64, 1..60_usize);
    prop_oneof![
        20 => (1..40_u64, vec((key(), value()), 1..30)).prop_map(|(at, rows)| Step::Write(at, rows)),
        1 => (key(), option::of(key())).prop_map(|(lo, hi)| Step::Drop(lo, hi)),
        3 => Just(Step::Checkpoint),
        20 => read.prop_map(|(lo, hi, at, limit)| Step::Read { lo, hi, at, limit }),
    ]
}

fn is_in(key: &[u8], lo: &[u8], hi: Option<&[u8]>) -> bool {
    lo <= key && hi.is_none_or(|hi| key < hi)
}

fn change(model: &mut Model, step: &Step) {
    match step {
        Step::Write(at, rows) => {
            model.extend(rows.iter().cloned().map(|(key, value)| ((key, Reverse(*at)), value)))
        }
        Step::Drop(lo, hi) => model.retain(|(key, _), _| !is_in(key, lo, hi.as_deref())),
        Step::Checkpoint | Step::Read { .. } => {}
    }
}

fn rows_at(model: &Model, at: u64) -> Rows {
    let mut seen: Vec<_> = model.iter().filter(|((_, written), _)| written.0 <= at).collect();
    seen.dedup_by_key(|((key, _), _)| key);
    seen.into_iter().filter_map(|((key, _), value)| Some((key.clone(), value.clone()?))).collect()
}

fn write(engine: &Engine, at: u64, rows: impl IntoIterator<Item = (Key, Option<Vec<u8>>)>) {
    let change = |(key, value): (Key, Option<Vec<u8>>)| Change {
        relation: RELATION,
        key: key.into(),
        value: value.map(Into::into),
        before: None,
    };
    let record =
        Record::Write { at: Timestamp(at), changes: rows.into_iter().map(change).collect() };
    engine.append_buffered(&[vec![(SHARD, record)]]).unwrap();
}

fn scan(view: &View, range: ScanRange<'_>, at: u64, limit: usize) -> Rows {
    let mut rows = Vec::new();
    let mut visit = |key: &[u8], _, value: &[u8]| {
        rows.push((key.to_vec(), value.to_vec()));
        if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    view.scan(range, Timestamp(at), None, &mut visit).unwrap();
    rows
}

fn get(view: &View, key: &[u8], at: u64) -> Option<Vec<u8>> {
    match view.get(RELATION, key, Timestamp(at), None).unwrap() {
        ReadOutcome::Row { value, .. } => Some(value.to_vec()),
        ReadOutcome::Missing | ReadOutcome::Undecided(_) => None,
    }
}

fn check(view: &View, model: &Model, (lo, hi): (&[u8], Option<&[u8]>), at: u64, limit: usize) {
    let mut rows = rows_at(model, at);
    assert_eq!(get(view, lo, at).as_ref(), rows.iter().find(|row| row.0 == lo).map(|row| &row.1));
    rows.retain(|(key, _)| is_in(key, lo, hi));
    for reverse in [true, false] {
        rows.reverse();
        let range = ScanRange { relation: RELATION, lo, hi, reverse };
        assert_eq!(scan(view, range, at, limit), rows[..limit.min(rows.len())], "{range:?}");
    }
}

fn check_tree(steps: &[Step]) {
    let (mut tree, mut model) = (Tree::covering(), Model::new());
    for step in steps {
        change(&mut model, step);
        match step {
            Step::Write(at, rows) => {
                for (key, value) in rows {
                    let content = Content { tag: None, value: value.as_deref() };
                    tree.put(Version { key, written: Timestamp(*at), content });
                }
            }
            Step::Drop(lo, hi) => _ = tree.remove_keys(lo, hi.as_deref()),
            Step::Checkpoint | Step::Read { .. } => {}
        }
    }
    let (mut next, mut expected) = (Some(Fence::start()), model.iter());
    for leaf in tree.leaves_from(Seek::At(Position::of(&[]))) {
        assert_eq!(std::mem::replace(&mut next, leaf.hi.clone()).as_ref(), Some(&leaf.lo));
        assert!(leaf.versions.len() == 1 || leaf.versions.bytes() <= LEAF_BYTES);
        for (rank, version) in leaf.versions.iter().enumerate() {
            let ((key, at), value) = expected.next().unwrap();
            assert_eq!(
                (version.key, version.written.0, version.content.value),
                (&**key, at.0, value.as_deref())
            );
            let seek = Seek::At(version.position());
            assert!(Arc::ptr_eq(tree.leaf(seek).unwrap(), leaf));
            assert_eq!(leaf.rank(seek), Some(rank));
        }
    }
    assert_eq!((next, expected.next()), (None, None));
}

fn check_engine(steps: &[Step], base_cache_bytes: usize) {
    let dir = tempfile::tempdir().unwrap();
    let options = EngineOptions {
        shards: 1,
        base_cache_bytes,
        file_bytes: 1_000,
        ..EngineOptions::new(dir.path())
    };
    let (engine, mut model, mut earlier) =
        (Engine::open(options).unwrap(), Model::new(), Vec::new());
    for step in steps {
        change(&mut model, step);
        match step.clone() {
            Step::Write(at, rows) => write(&engine, at, rows),
            Step::Drop(lo, hi) => {
                let record =
                    Record::DropRange { relation: RELATION, lo: lo.into(), hi: hi.map(Into::into) };
                engine.append_buffered(&[vec![(SHARD, record)]]).unwrap();
            }
            Step::Checkpoint => {
                // A view keeps its state once its memtable is frozen.
                let view = engine.view(SHARD);
                earlier.extend(view.layers.active.is_touched().then(|| (view, model.clone())));
                engine.checkpoint().unwrap();
            }
            Step::Read { lo, hi, at, limit } => {
                for (view, model) in earlier.iter().rev().take(2) {
                    check(view, model, (&lo, hi.as_deref()), at, limit);
                }
                check(&engine.view(SHARD), &model, (&lo, hi.as_deref()), at, limit);
                assert!(engine.stats().leaf_bytes <= 2 * base_cache_bytes as u64);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn leaves_cover_the_relation_and_have_what_was_put(steps in vec(step(), 1..100)) {
        check_tree(&steps);
    }

    #[test]
    fn new_and_old_views_read_as_the_model_with_any_cache(
        steps in vec(step(), 1..150),
        cache_bytes in prop_oneof![Just(0), Just(8 << 10), Just(1 << 20)],
    ) {
        check_engine(&steps, cache_bytes);
    }
}

#[test]
fn versions_that_arrive_in_order_fill_their_leaves() {
    for is_ascending in [true, false] {
        let (mut tree, mut bytes) = (Tree::covering(), 0);
        for number in 0..1_000_u32 {
            let key = &if is_ascending { number } else { !number }.to_be_bytes();
            let version =
                Version { key, written: Timestamp(1), content: Content { tag: None, value: None } };
            bytes += version.bytes();
            tree.put(version);
        }
        let leaves = tree.leaves_from(Seek::At(Position::of(&[]))).count();
        assert!(leaves * LEAF_BYTES < bytes + bytes / 10, "{leaves} leaves for {bytes} bytes");
    }
}

/// Commit `n` writes `n` to one row, so each snapshot is known, while leaves split, are flushed,
/// loaded and evicted.
#[test]
fn readers_beside_a_writer_see_their_snapshots() {
    const ROWS: u64 = 101;
    const COMMITS: u64 = 3_000;
    let row = |at: u64| ((at * 37 % ROWS).to_be_bytes().to_vec(), at.to_be_bytes().to_vec());
    let dir = tempfile::tempdir().unwrap();
    let options = EngineOptions {
        shards: 1,
        base_cache_bytes: 32 << 10,
        memtable_bytes_max: 4 << 10,
        file_bytes: 1_000,
        ..EngineOptions::new(dir.path())
    };
    let (engine, committed) = (Engine::open(options).unwrap(), AtomicU64::new(0));
    let read = |reverse| loop {
        let at = committed.load(Ordering::Acquire);
        let mut rows: Rows = (at.saturating_sub(ROWS) + 1..=at).map(row).collect();
        rows.sort_by(|one, other| if reverse { other.cmp(one) } else { one.cmp(other) });
        let (view, all) =
            (engine.view(SHARD), ScanRange { relation: RELATION, lo: &[], hi: None, reverse });
        assert_eq!(scan(&view, all, at, usize::MAX), rows);
        rows.into_iter().for_each(|(key, value)| assert_eq!(get(&view, &key, at), Some(value)));
        if at == COMMITS {
            break;
        }
    };
    std::thread::scope(|scope| {
        for reverse in [false, true, false] {
            scope.spawn(move || read(reverse));
        }
        for (at, (key, value)) in (1..=COMMITS).map(|at| (at, row(at))) {
            write(&engine, at, [(key, Some(value))]);
            committed.store(at, Ordering::Release);
        }
    });
}
