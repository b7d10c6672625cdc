//! The rows between two steps. A row has a cell for each slot of the plan, with the number of a
//! value. So joining rows copies no value, and a row has those of its seed.

use common::datum::Datum;
use functions::sizes::value_bytes;

use super::{GIVEN_UP, ROWS_MAX};
use crate::run::Stop;
use crate::run::frame::position;

/// The cell with the position of a row's seed.
pub(super) const SEED: usize = 0;
/// The cell with the position of what the last read has found for a row.
pub(super) const HIT: usize = 1;
/// The first cell for a slot.
pub(super) const FIRST_CELL: usize = 2;
/// The number of NULL.
pub(super) const NULL: u32 = 0;
/// The values of one attempt.
const BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(super) struct Values {
    all: Vec<Datum>,
    bytes: usize,
}

impl Values {
    #[inline]
    pub(super) fn get(&self, number: u32) -> &Datum {
        number.checked_sub(1).map_or(&Datum::Null, |at| &self.all[at as usize])
    }

    /// Counts a value against the limit.
    #[inline]
    pub(super) fn count(&mut self, value: &Datum) -> Result<(), Stop> {
        self.bytes += value_bytes(value);
        if self.bytes > BYTES_MAX { Err(GIVEN_UP) } else { Ok(()) }
    }

    #[inline]
    pub(super) fn add(&mut self, value: Datum) -> Result<u32, Stop> {
        self.count(&value)?;
        self.all.push(value);
        Ok(position(self.all.len()))
    }

    pub(super) fn reserve(&mut self, count: usize) {
        self.all.reserve(count.min(BYTES_MAX / size_of::<Datum>()));
    }
}

/// Rows in the order of their seeds.
#[derive(Clone)]
pub(super) struct Table {
    width: usize,
    len: usize,
    cells: Vec<u32>,
}

impl Table {
    /// One row of NULLs.
    pub(super) fn unit(width: usize) -> Self {
        Self { width, len: 1, cells: vec![NULL; width] }
    }

    /// None of its rows, with room for so many.
    pub(super) fn emptied(&self, rows: usize) -> Self {
        Self {
            width: self.width,
            len: 0,
            cells: Vec::with_capacity(rows.min(ROWS_MAX) * self.width),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn row(&self, at: usize) -> &[u32] {
        &self.cells[at * self.width..][..self.width]
    }

    #[inline]
    pub(super) fn row_mut(&mut self, at: usize) -> &mut [u32] {
        &mut self.cells[at * self.width..][..self.width]
    }

    pub(super) fn rows(&self) -> impl ExactSizeIterator<Item = &[u32]> {
        self.cells.chunks_exact(self.width)
    }

    pub(super) fn rows_mut(&mut self) -> impl Iterator<Item = &mut [u32]> {
        self.cells.chunks_exact_mut(self.width)
    }

    /// The end of the rows from a position on that have this seed.
    pub(super) fn end_of(&self, seed: usize, from: usize) -> usize {
        (from..self.len).find(|at| self.row(*at)[SEED] as usize != seed).unwrap_or(self.len)
    }

    /// Adds a copy of a row.
    #[inline]
    pub(super) fn push(&mut self, row: &[u32]) -> Result<&mut [u32], Stop> {
        if self.len == ROWS_MAX {
            return Err(GIVEN_UP);
        }
        self.cells.extend_from_slice(row);
        self.len += 1;
        Ok(self.row_mut(self.len - 1))
    }

    /// Some of its rows, each as its own seed.
    pub(super) fn seeds(&self, rows: impl Iterator<Item = usize>) -> Result<Self, Stop> {
        let mut seeds = self.emptied(self.len);
        for (seed, at) in rows.enumerate() {
            seeds.push(self.row(at))?[SEED] = position(seed);
        }
        Ok(seeds)
    }

    pub(super) fn retain(
        &mut self,
        mut is_kept: impl FnMut(&[u32]) -> Result<bool, Stop>,
    ) -> Result<(), Stop> {
        let mut kept = 0;
        for at in 0..self.len {
            if is_kept(self.row(at))? {
                self.cells.copy_within(at * self.width..(at + 1) * self.width, kept * self.width);
                kept += 1;
            }
        }
        self.len = kept;
        self.cells.truncate(kept * self.width);
        Ok(())
    }

    /// Sorts by seed, and then by an order. Equal rows keep theirs.
    pub(super) fn sort(&mut self, order: impl Fn(&[u32], &[u32]) -> std::cmp::Ordering) {
        let order = |one: &&[u32], other: &&[u32]| {
            one[SEED].cmp(&other[SEED]).then_with(|| order(one, other))
        };
        if !self.rows().is_sorted_by(|one, other| order(one, other).is_le()) {
            let mut rows: Vec<&[u32]> = self.rows().collect();
            rows.sort_by(order);
            self.cells = rows.concat();
        }
    }
}
