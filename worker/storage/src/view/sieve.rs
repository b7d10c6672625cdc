//! Leaves out rows of table files by their numbers, before their other columns are decoded.
//!
//! A sieve only saves work: its reader still checks each row, so it may let any row through.

use std::sync::Arc;

use table_files::{ColumnBounds, Decoded, PlainRows};

/// Rows are picked one by one if at most this part of them is left. More are decoded together.
const PICKED_PART_MAX: usize = 2;
/// A test that has removed less than an eighth of its rows so often in a row is given up.
const IDLE_MAX: u8 = 4;

/// The numbers that are wanted in a column which is stored as integers. NULL is none of them.
#[derive(Clone)]
pub struct ColumnTest {
    column: usize,
    mark: Arc<Mark>,
}

/// Sets each flag to whether its number is wanted.
type Mark = dyn Fn(&[i64], &mut [bool]) + Send + Sync;

impl std::fmt::Debug for ColumnTest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ColumnTest").field("column", &self.column).finish_non_exhaustive()
    }
}

impl ColumnTest {
    /// `column` is a position in the stored row.
    pub fn new(column: usize, is_wanted: impl Fn(i64) -> bool + Send + Sync + 'static) -> Self {
        let mark = move |numbers: &[i64], flags: &mut [bool]| {
            flags.iter_mut().zip(numbers).for_each(|(flag, number)| *flag = is_wanted(*number));
        };
        Self { column, mark: Arc::new(mark) }
    }

    pub(super) fn within(bounds: &ColumnBounds) -> Self {
        let (least, greatest) = (*bounds.numbers.start(), *bounds.numbers.end());
        Self::new(bounds.column, move |number| (least <= number) & (number <= greatest))
    }
}

/// The tests of one read, with its buffers.
#[derive(Default)]
pub(super) struct Sieve<'a> {
    /// Each with the number of times in a row that it has been of little use.
    tests: Vec<(&'a ColumnTest, u8)>,
    decoded: Decoded,
    flags: Vec<bool>,
    picked: Vec<usize>,
}

impl<'a> Sieve<'a> {
    pub(super) fn new(tests: impl IntoIterator<Item = &'a ColumnTest>) -> Self {
        Self { tests: tests.into_iter().map(|test| (test, 0)).collect(), ..Self::default() }
    }

    /// The rows that may be wanted; `None` if all are to be taken.
    pub(super) fn pick(&mut self, plain: &PlainRows<'_>) -> Option<&[usize]> {
        let Self { tests, decoded, flags, picked } = self;
        let mut has_picked = false;
        for (test, idle) in tests.iter_mut().filter(|(_, idle)| *idle < IDLE_MAX) {
            let is_decoded = plain.column(test.column).is_some_and(|column| match has_picked {
                true => column.pick_numbers(picked, decoded),
                false => column.decode_numbers(plain.rows.clone(), decoded),
            });
            if !is_decoded {
                continue;
            }
            let count = decoded.numbers.len();
            flags.resize(count, false);
            (test.mark)(&decoded.numbers, flags);
            flags.iter_mut().zip(&decoded.present).for_each(|(flag, present)| *flag &= present);
            let left = flags.iter().filter(|flag| **flag).count();
            if left * 8 > count * 7 {
                *idle += 1;
                continue;
            }
            *idle = 0;
            if !std::mem::replace(&mut has_picked, true) {
                picked.clear();
                picked.extend(plain.rows.clone().take(if left == 0 { 0 } else { count }));
            }
            retain(picked, flags);
            if picked.is_empty() {
                break;
            }
        }
        (has_picked && picked.len() * PICKED_PART_MAX <= plain.rows.len()).then_some(&*picked)
    }
}

/// Keeps the flagged rows without a branch for each, which the processor could not predict.
fn retain(rows: &mut Vec<usize>, flags: &[bool]) {
    let mut kept = 0;
    for (at, flag) in flags.iter().enumerate().take(rows.len()) {
        rows[kept] = rows[at];
        kept += usize::from(*flag);
    }
    rows.truncate(kept);
}
