//! Scans of columns give the values of the rows, and read only what they need.

use std::ops::Range;
use std::sync::Arc;

use common::datum::Datum;
use common::row::RowReader;
use common::types::{Scalar, SqlType};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use table_files::{
    Access, Cells, ColumnBounds, Decoded, File, FileOptions, KeySpan, PlainRows, Projection, Runs,
    Width,
};

use crate::files::sample;
use crate::samples::{Counted, Owned, options_of, row_of, write};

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

/// Compares every column of plain rows with the versions that they stand for.
fn check_rows(plain: &PlainRows<'_>, widths: &[Width], versions: &[Owned]) {
    for position in 0..widths.len() {
        let column = plain.column(position).unwrap();
        let [mut numbers, mut cells] = [(); 2].map(|()| Decoded::default());
        let has_numbers = column.decode_numbers(plain.rows.clone(), &mut numbers);
        column.decode_cells(plain.rows.clone(), |row, key| plain.read_key(row, key), &mut cells);
        let (Cells { bytes, ends }, mut key, mut start) = (&cells.cells, Vec::new(), 0);
        assert!(ends.len() == versions.len() && ends.last() == Some(&bytes.len()));
        assert!(!has_numbers || numbers.numbers.len() == versions.len());
        for (index, (row, version)) in plain.rows.clone().zip(versions).enumerate() {
            plain.read_key(row, &mut key);
            assert_eq!(key, version.key);
            let expected = cell(version.value.as_ref().unwrap(), widths, position).unwrap();
            let mut value = Vec::new();
            let has_value = column.append(row, || &version.key, &mut value);
            assert_eq!(has_value.then_some(&*value), expected);
            let is_present = |it: &Decoded| it.present.is_empty() || it.present[index];
            let decoded = &bytes[std::mem::replace(&mut start, ends[index])..ends[index]];
            assert_eq!((is_present(&cells), decoded), (has_value, &*value));
            let number = || is_present(&numbers).then_some(numbers.numbers[index]);
            assert!(!has_numbers || number() == expected.and_then(number_of));
        }
    }
    assert!(plain.column(widths.len()).is_none());
}

fn needing(widths: &[Width], is_needed: impl Fn(usize) -> bool) -> Projection {
    Projection { columns: widths.iter().enumerate().map(|(at, it)| (*it, is_needed(at))).collect() }
}

/// The keys that a scan with bounds reads.
fn ranges_within(runs: &Runs, widths: &[Width], bounds: &[ColumnBounds]) -> Vec<Range<Vec<u8>>> {
    let next = |from: &[u8]| runs.next_within(from, widths, bounds).unwrap();
    std::iter::successors(next(&[]), |last| next(&last.end)).collect()
}

#[test]
fn plain_rows_are_the_versions_of_their_range() {
    let mut plain_rows = 0;
    for seed in 0..200 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (options, versions) = sample(random, 600);
        // A second run has a few of the versions.
        let (newer, older): (Vec<_>, Vec<_>) =
            versions.iter().cloned().partition(|_| random.random_ratio(1, 20));
        let flushed = [older, newer].into_iter().filter(|versions| !versions.is_empty());
        let runs = flushed.fold(Runs::default(), |runs, versions| {
            runs.with_flush(vec![Counted::open(write(&options, &versions), 1 << 20).0])
        });
        let [lo, hi] = [(); 2].map(|()| &*versions.choose(random).unwrap().key);
        let keys = if random.random() { KeySpan { lo, hi: Some(hi) } } else { KeySpan::ALL };
        let is_in = |it: &&Owned| *keys.lo <= *it.key && keys.hi.is_none_or(|hi| *it.key < *hi);
        let expected: Vec<Owned> = versions.iter().filter(is_in).cloned().collect();
        let (mut rest, projection) = (&expected[..], needing(&options.shape.widths, |_| true));
        let mut cursor = runs.cursor(keys, false, Access::Once).unwrap().projected(&projection);
        while cursor.step().unwrap() {
            let (first, mut seen) = (cursor.key().to_vec(), vec![cursor.stamp()]);
            let take = |stamp, rows| {
                let taken = (0..rows).take_while(|_| random.random_ratio(49, 50)).count();
                seen.extend(std::iter::repeat_n(stamp, taken));
                taken
            };
            let plain = cursor.plain_rows(take).unwrap();
            let own = rest.split_off(..seen.len()).unwrap();
            assert!(own[0].key == first && own.iter().map(|it| it.stamp).eq(seen), "seed {seed}");
            if let Some(plain) = plain {
                assert!(own.windows(2).all(|pair| pair[0].key != pair[1].key), "seed {seed}");
                assert_eq!(plain.rows.len(), own.len());
                check_rows(&plain, &options.shape.widths, own);
                plain_rows += own.len() - 1;
            }
        }
        assert!(rest.is_empty(), "seed {seed}");
    }
    assert!(plain_rows > 2_000, "{plain_rows}");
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
        let bounds = [ColumnBounds { column, numbers: wanted..=wanted }];
        let read = ranges_within(&Runs::of_level(vec![file]), &options.shape.widths, &bounds);
        for version in versions.iter().filter(|it| it.value.is_some()) {
            let row = version.value.as_ref().unwrap();
            if !read.iter().any(|keys| keys.contains(&version.key))
                || !bounds[0].may_hold_for(row, &options.shape.widths)
            {
                let cell = own_cell(version);
                let differs = matches!(cell, Some(Some(Some(number))) if number != wanted);
                assert!(differs || cell == Some(None), "seed {seed}");
                passed_over += usize::from(!read.iter().any(|keys| keys.contains(&version.key)));
            }
        }
    }
    assert!(passed_over > 1_000, "{passed_over}");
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
    let widths = [Width::Fixed(8), Width::Fixed(8), Width::Varying, Width::Varying];
    let (runs, projection) =
        (Runs::of_level(vec![Arc::clone(file)]), needing(&widths, |at| at == column));
    let mut rows = 0;
    for keys in ranges_within(&runs, &widths, bounds) {
        let keys = KeySpan { lo: &keys.start, hi: Some(&keys.end) };
        let mut cursor = runs.cursor(keys, false, Access::Once).unwrap().projected(&projection);
        while cursor.step().unwrap() {
            rows += cursor.plain_rows(|_, rows| rows).unwrap().unwrap().rows.len();
        }
    }
    rows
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

#[test]
fn a_sample_tells_the_size_of_a_range_from_a_few_blocks() {
    let (file, source) = readings();
    let (runs, [lo, hi]) =
        (Runs::of_level(vec![Arc::clone(&file)]), [10_000, 30_000].map(i64::to_be_bytes));
    let half = KeySpan { lo: &lo, hi: Some(&hi) };
    let keys = |runs: &Runs, keys, how| {
        runs.sample(keys, how, |_| true).unwrap().iter().map(|sample| sample.keys).sum::<f64>()
    };
    assert_eq!(keys(&runs, KeySpan::ALL, (100, true)), 40_000.0);
    assert!((18_000.0..22_000.0).contains(&keys(&runs, half, (100, true))));
    assert!(
        (file.bytes() * 9 / 20..file.bytes() * 11 / 20).contains(&runs.stored_bytes(half).unwrap())
    );
    assert!(source.take() < file.bytes() / 5);
    let twice = keys(&runs.with_flush(vec![file]), KeySpan::ALL, (100, true));
    assert!((39_999.0..40_001.0).contains(&twice), "a key in two runs counts once: {twice}");
}
