//! Readers that need only some columns, or only recent changes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::ControlFlow;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use common::datum::Datum;
use common::ids::{ShardId, Timestamp, TransactionId};
use common::row::decode_row;
use common::types::SqlType;
use storage::{
    Engine, History, Piece, Progress, RowColumn, RowLayout, ScanRange, TransactionState,
};

use crate::basics::{SHARD, TABLE, decide, provisional, write};
use crate::merges::{open, row, shape, types};

const ALL: ScanRange<'_> = ScanRange { relation: TABLE, lo: &[], hi: None, reverse: false };

fn one_column(types: Vec<SqlType>, position: usize) -> RowLayout {
    RowLayout { types, missing: Vec::new(), columns: vec![RowColumn::Stored(position)] }
}

fn value_in(row: &[u8], layout: &RowLayout, position: usize) -> Datum {
    decode_row(&layout.types, &[], row).unwrap().swap_remove(position)
}

/// Fails unless the partial reads at a snapshot have all that they promise of the whole ones.
pub(crate) fn compare_with_whole_reads(
    engine: &Engine,
    shard: ShardId,
    range: ScanRange<'_>,
    at: Timestamp,
    types: Vec<SqlType>,
) -> Result<(), String> {
    let (view, layout) = (engine.view(shard), one_column(types, 1));
    let [whole, part] = [false, true].map(|is_partial| {
        let (mut values, mut changes) = (Vec::new(), Vec::new());
        let mut take = |key: &[u8], version, row: &[u8]| {
            values.push((key.to_vec(), version, value_in(row, &layout, 1)));
            ControlFlow::Continue(())
        };
        let mut keep = |mut history: History| {
            history.committed.retain(|(version, _)| *version > at);
            history.undecided.retain(|id| engine.transaction_state(*id) != TransactionState::Open);
            let has_change = !history.committed.is_empty() || !history.undecided.is_empty();
            changes.extend(has_change.then_some(history));
            ControlFlow::Continue(())
        };
        let end = if is_partial {
            view.changed_histories(range, at, &mut keep).unwrap();
            view.scan_projected(range, at, &layout, &mut take)
        } else {
            view.histories(range, Timestamp::MIN, &mut keep).unwrap();
            view.scan(range, at, None, &mut take)
        };
        (values, end.unwrap(), changes)
    });
    if part == whole { Ok(()) } else { Err(format!("{range:?} at {at}: {part:?}, not {whole:?}")) }
}

#[test]
fn recent_changes_are_read_without_the_files_that_have_none() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 16 << 10);
    let rows = (0..10_000).map(|key| row(key, Some(key))).collect();
    engine.append(&[vec![(SHARD, shape())], write(1, rows)]).unwrap();
    engine.checkpoint().unwrap();
    // This row is written before the moment that is asked for, and committed after it.
    engine.append(&[provisional(7, 2, vec![row(20_000, Some(0))])]).unwrap();
    engine.checkpoint().unwrap();
    engine.append(&[decide(7, Some(5)), write(6, vec![row(5_000, None)])]).unwrap();
    let mut keys = Vec::new();
    let mut visit = |history: History| {
        keys.push(history.key);
        ControlFlow::Continue(())
    };
    assert!(engine.view(SHARD).changed_histories(ALL, Timestamp(3), &mut visit).unwrap());
    assert_eq!(keys, [5_000, 20_000].map(|key| row(key, None).key));
}

/// How many intents a reader meets depends on the layers, of which two have the same ones during a
/// flush.
#[test]
fn a_history_names_an_undecided_writer_once() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 16 << 10);
    engine.append(&[vec![(SHARD, shape())], provisional(7, 1, vec![row(1, Some(1))])]).unwrap();
    engine.checkpoint().unwrap();
    engine.append(&[provisional(7, 2, vec![row(1, Some(2))])]).unwrap();
    let mut writers = Vec::new();
    let mut visit = |history: History| {
        writers.extend(history.undecided);
        ControlFlow::Continue(())
    };
    assert!(engine.view(SHARD).histories(ALL, Timestamp::MIN, &mut visit).unwrap());
    assert_eq!(writers, [TransactionId(7)]);
}

#[test]
fn cached_columns_get_their_keys_when_rows_change_or_a_part_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 64 << 10);
    let mut expected: Vec<i64> = (0..30_000).collect();
    let rows = expected.iter().map(|key| row(*key as u64, Some(*key as u64))).collect();
    engine.append(&[vec![(SHARD, shape())], write(1, rows)]).unwrap();
    engine.checkpoint().unwrap();
    let layout = one_column(types().into(), 1);
    let numbers = |range: ScanRange<'_>| {
        let mut numbers = Vec::new();
        let mut visit = |piece: Piece<'_>| {
            let Piece::Columns { columns, .. } = piece else { panic!("{piece:?}") };
            numbers.extend_from_slice(columns[0].as_primitive::<Int64Type>().values());
            ControlFlow::Continue(())
        };
        let (view, progress) = (engine.view(SHARD), &mut Progress::new(true));
        view.scan_columns(range, (Timestamp(9), None), &layout, progress, &mut visit).unwrap();
        numbers
    };
    assert_eq!(numbers(ALL), expected);
    let [lo, hi] = [100_u64, 200].map(u64::to_be_bytes);
    assert_eq!(numbers(ScanRange { lo: &lo, hi: Some(&hi), ..ALL }), expected[100..200]);
    engine.append(&[write(2, vec![row(15_000, Some(7)), row(29_000, None)])]).unwrap();
    expected[15_000] = 7;
    expected.remove(29_000);
    assert_eq!(numbers(ALL), expected);
}
