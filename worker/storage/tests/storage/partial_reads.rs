//! Readers that need only some columns, or only recent changes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::ControlFlow;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use common::datum::Datum;
use common::ids::{ShardId, Timestamp, TransactionId};
use common::numeric::Numeric;
use common::row::{decode_row, encode_row};
use common::types::{Scalar, SqlType};
use storage::{
    Change, Engine, History, Piece, Progress, Record, RowColumn, RowColumns, RowLayout, ScanRange,
    Shape, TransactionState, Width,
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
    assert!(engine.view(SHARD).histories(ALL, Timestamp(2), &mut visit).unwrap());
    assert_eq!(keys, [5_000, 20_000, 5_000, 20_000].map(|key| row(key, None).key));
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

#[test]
fn a_limited_scan_caches_a_part_of_its_columns_unless_it_has_merged_them() {
    for runs in [1, 2] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), 4 << 20);
        engine.append(&[vec![(SHARD, shape())]]).unwrap();
        for run in 0..runs {
            let keys = (0..60_000).filter(|key| key % runs == run);
            engine
                .append(&[write(1 + run, keys.map(|key| row(key, Some(key))).collect())])
                .unwrap();
            engine.checkpoint().unwrap();
        }
        let layout = one_column(types().into(), 1);
        let cached_after_scan = |_| {
            let (mut progress, mut numbers) = (Progress::new(true), Vec::new());
            let mut visit = |piece: Piece<'_>| {
                let Piece::Columns { columns, .. } = piece else { panic!("{piece:?}") };
                numbers.extend_from_slice(columns[0].as_primitive::<Int64Type>().values());
                ControlFlow::Continue(())
            };
            progress.keep_at_most(f64::MIN_POSITIVE);
            let (view, at) = (engine.view(SHARD), (Timestamp(9), None));
            view.scan_columns(ALL, at, &layout, &mut progress, &mut visit).unwrap();
            assert!(numbers.into_iter().eq(0..60_000));
            engine.stats().column_bytes
        };
        let cached: Vec<u64> = (0..12).map(cached_after_scan).collect();
        assert!(cached[11] >= 8 * 60_000, "{cached:?}");
        assert_eq!(cached[0] < cached[1] && cached[1] < cached[11], runs == 1, "{cached:?}");
    }
}

/// Of each type that files decode in its own way: a value for any number.
fn values_of(number: u64) -> Vec<(SqlType, Datum)> {
    let random = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).cast_signed();
    let float = [-0.0, f64::NAN, -f64::NAN, random as f64][number as usize % 4];
    let text = |text: String| (Scalar::Text.into(), Datum::Text(text));
    let decimal = |unscaled| Datum::Numeric(Numeric::from_unscaled(unscaled, 2));
    vec![
        (Scalar::Bool.into(), Datum::Bool(random < 0)),
        (Scalar::Int2.into(), Datum::Int2((random >> 48) as i16)),
        (Scalar::Int4.into(), Datum::Int4([i32::MIN, 7, i32::MAX][number as usize % 3])),
        (Scalar::Int8.into(), Datum::Int8(random)),
        (Scalar::Oid.into(), Datum::Oid((random >> 32) as u32)),
        (Scalar::Date.into(), Datum::Date(9_000 - number as i32 * 7)),
        (Scalar::Float4.into(), Datum::Float4(float as f32)),
        (Scalar::Float8.into(), Datum::Float8(float)),
        (SqlType::numeric(10, 2), decimal((random >> 40).into())),
        (SqlType::numeric(30, 2), decimal(i128::from(random) << (number / 1_000))),
        (Scalar::Uuid.into(), Datum::Uuid((i128::from(random) * i128::from(random)).to_le_bytes())),
        (Scalar::Bytea.into(), Datum::Bytea(number.to_be_bytes().to_vec().into())),
        text("é".repeat(number as usize % 3)),
        text("longer than a padded copy of it".repeat(number as usize % 3)),
        text(format!("gemäß {} mit der Nummer {}", random % 1_000, random >> 50)),
    ]
}

#[test]
fn columns_of_files_are_those_of_their_rows_with_and_without_nulls() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 4 << 20);
    let types: Vec<SqlType> = values_of(0).into_iter().map(|(ty, _)| ty).collect();
    let change = |number: u64| {
        // Stretches of rows have no NULL, some, and only those.
        let is_null = |column: u64| (number + column) % 3 < [0, 0, 1, 3][number as usize / 2_000];
        let values = values_of(number).into_iter().zip(0..);
        let values = values.map(|((_, it), at)| if is_null(at) { Datum::Null } else { it });
        let mut stored = Vec::new();
        encode_row(&types, &Vec::from_iter(values), &mut stored).unwrap();
        Change { value: Some(stored.into()), ..row(number, None) }
    };
    let shape =
        Shape { widths: types.iter().copied().map(Width::of).collect(), ..Shape::default() };
    engine.append(&[vec![(SHARD, Record::shape(TABLE, Some(&shape)))]]).unwrap();
    // The second run divides the first into pieces of many lengths.
    for (at, is_square) in [(1, false), (2, true)] {
        let numbers = (0..8_000_u64).filter(|it| (it.isqrt().pow(2) == *it) == is_square);
        engine.append(&[write(at, numbers.map(change).collect())]).unwrap();
        engine.checkpoint().unwrap();
    }
    let columns = (0..types.len()).map(RowColumn::Stored).chain([RowColumn::Version]).collect();
    let layout = RowLayout { types: types.clone(), missing: Vec::new(), columns };
    let (view, mut of_rows) = (engine.view(SHARD), RowColumns::new(&layout));
    let mut take = |key: &[u8], version, row: &[u8]| {
        of_rows.append(key, version, row).unwrap();
        ControlFlow::Continue(())
    };
    view.scan(ALL, Timestamp(9), None, &mut take).unwrap();
    let ((expected, _), mut seen) = (of_rows.finish().unwrap(), 0);
    let mut visit = |piece: Piece<'_>| {
        let Piece::Columns { columns, rows, .. } = piece else { panic!("{piece:?}") };
        assert_eq!(columns, Vec::from_iter(expected.iter().map(|it| it.slice(seen, rows))));
        seen += rows;
        ControlFlow::Continue(())
    };
    let progress = &mut Progress::new(true);
    view.scan_columns(ALL, (Timestamp(9), None), &layout, progress, &mut visit).unwrap();
    assert_eq!(seen, 8_000);
}
