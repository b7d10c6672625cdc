//! Scans of columns give the values of the rows, and read only what they need.

use std::sync::Arc;

use common::datum::Datum;
use common::row::RowReader;
use common::types::{Scalar, SqlType};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use table_files::{ColumnBounds, ColumnScan, File, FileOptions, Width};

use crate::files::sample;
use crate::samples::{Counted, Owned, options_of, row_of, write};

const ALL_KEYS: std::ops::Range<&[u8]> = &[]..&[0xff; 20];

/// A column of a row; `None` if the row lacks it.
fn cell<'a>(row: &'a [u8], widths: &[Width], column: usize) -> Option<Option<&'a [u8]>> {
    let mut reader = RowReader::new(row).ok()?;
    let mut next = |width: &Width| {
        reader.next_bytes(if let Width::Fixed(bytes) = width { Some(*bytes) } else { None }).ok()?
    };
    widths[..=column].iter().map(&mut next).collect::<Option<Vec<_>>>()?.pop()
}

fn number_of(cell: &[u8]) -> Option<i64> {
    let mut bytes = [if *cell.last()? < 0x80 { 0 } else { 0xff }; 8];
    bytes.get_mut(..cell.len())?.copy_from_slice(cell);
    Some(i64::from_le_bytes(bytes))
}

/// Compares every column of a plain block with the rows that it stands for.
fn check_block(scan: &mut ColumnScan<'_>, widths: &[Width], versions: &[Owned]) {
    for position in 0..widths.len() {
        let column = scan.column(position).unwrap().unwrap();
        let mut numbers = Vec::new();
        let has_numbers = column.append_numbers(&mut numbers);
        assert!(has_numbers || !matches!(widths[position], Width::Fixed(..=8)));
        for (row, version) in scan.rows().zip(versions) {
            let expected = cell(version.value.as_ref().unwrap(), widths, position).unwrap();
            let mut value = Vec::new();
            let has_value = column.append(row, || scan.key(row), &mut value);
            assert_eq!((has_value.then_some(&*value), column.is_null(row)), (expected, !has_value));
            assert!(!has_numbers || numbers[row] == expected.and_then(number_of).unwrap_or(0));
        }
    }
    assert!(scan.column(widths.len()).unwrap().is_none());
}

#[test]
fn a_scan_has_the_versions_of_its_range_and_their_columns() {
    let mut plain_rows = 0;
    for seed in 0..200 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (options, versions) = sample(random, 600);
        let (file, _) = Counted::open(write(&options, &versions), 1 << 20);
        let [lo, hi] = [(); 2].map(|()| &*versions.choose(random).unwrap().key);
        let keys = if random.random() { lo..hi } else { ALL_KEYS };
        let expected: Vec<Owned> =
            versions.iter().filter(|it| keys.contains(&&*it.key)).cloned().collect();
        let mut rest = &expected[..];
        let scanned = file.scan_columns(keys, &[], |mut scan| {
            let own = rest.split_off(..scan.rows().len()).unwrap();
            for (row, version) in scan.rows().zip(own) {
                assert_eq!((&scan.key(row), scan.stamp(row)), (&version.key, version.stamp));
            }
            if scan.is_plain() {
                assert!(own.windows(2).all(|pair| pair[0].key != pair[1].key), "seed {seed}");
                check_block(&mut scan, &options.shape.widths, own);
                plain_rows += own.len();
            }
            Ok(true)
        });
        assert!(scanned.is_ok() && rest.is_empty(), "seed {seed}");
    }
    assert!(plain_rows > 5_000, "{plain_rows}");
}

#[test]
fn bounds_pass_over_no_row_that_may_match() {
    let mut passed_over = 0;
    for seed in 0..400 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (options, versions) = sample(random, 300);
        // The last position is that of a column which the file lacks.
        let column = random.random_range(0..=options.shape.widths.len());
        let own_cell = |version: &'_ Owned| {
            let row = version.value.as_ref().filter(|_| column < options.shape.widths.len())?;
            cell(row, &options.shape.widths, column).map(|cell| cell.map(number_of))
        };
        let wanted = own_cell(versions.choose(random).unwrap()).flatten().flatten().unwrap_or(0);
        let (file, _) = Counted::open(write(&options, &versions), 1 << 20);
        let mut shown = std::collections::HashSet::new();
        let bounds = [ColumnBounds { column, numbers: wanted..=wanted }];
        let scanned = file.scan_columns(ALL_KEYS, &bounds, |scan| {
            shown.extend(scan.rows().map(|row| (scan.key(row), scan.stamp(row).written)));
            Ok(true)
        });
        scanned.unwrap();
        for version in versions.iter().filter(|it| it.value.is_some()) {
            if !shown.contains(&(version.key.clone(), version.stamp.written)) {
                let cell = own_cell(version);
                let differs = matches!(cell, Some(Some(Some(number))) if number != wanted);
                assert!(differs || cell == Some(None), "seed {seed}");
                passed_over += 1;
            }
        }
    }
    assert!(passed_over > 2_000, "{passed_over}");
}

/// 40,000 rows with a serial number, a regular time, one of five kinds, and a text.
fn readings() -> (Arc<File>, Counted) {
    let types = [Scalar::Int8, Scalar::Timestamp, Scalar::Text, Scalar::Text].map(SqlType::from);
    let random = &mut StdRng::seed_from_u64(3);
    let row = |row: i64| {
        let kind = *["low", "high", "normal", "missing", "estimated"].choose(random).unwrap();
        let [one, other] = [(); 2].map(|()| random.random_range(0..100_000));
        let text = format!("measured at station {one} by the instrument with the number {other}");
        let time = Datum::Timestamp(800_000_000_000_000 + row * 15_000_000);
        let values = [Datum::Int8(row), time, Datum::Text(kind.into()), Datum::Text(text)];
        Owned::row(row.to_be_bytes(), 9, row_of(&types, &values))
    };
    let rows: Vec<Owned> = (0..40_000).map(row).collect();
    Counted::open(
        write(&FileOptions { group_bytes: 32 << 10, ..options_of(&types) }, &rows),
        1 << 20,
    )
}

fn count_rows(file: &Arc<File>, bounds: &[ColumnBounds], column: usize) -> usize {
    let mut rows = 0;
    let scanned = file.scan_columns(ALL_KEYS, bounds, |mut scan| {
        rows += scan.rows().len();
        Ok(scan.column(column)?.is_some())
    });
    scanned.map(|()| rows).unwrap()
}

#[test]
fn columns_take_about_what_their_values_tell() {
    // The rows have 98 bytes. Their two numbers take 4, and a key with its filter takes 3.
    let bytes = readings().0.bytes();
    assert!(bytes < 40_000 * 20, "{bytes}");
}

#[test]
fn a_scan_reads_only_its_section_and_the_groups_within_its_bounds() {
    let (file, source) = readings();
    assert_eq!(count_rows(&file, &[], 2), 40_000);
    assert!(source.take() < file.bytes() / 4);
    assert_eq!(count_rows(&file, &[], 3), 40_000);
    assert!(source.take() > file.bytes() / 4 * 3);
    let rows = count_rows(&file, &[ColumnBounds { column: 0, numbers: 20_000..=20_100 }], 3);
    assert!((101..8_000).contains(&rows) && source.take() < file.bytes() / 5, "{rows}");
}
