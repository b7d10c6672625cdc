//! Rows paired with other rows. Every step that multiplies rows describes its pairs by ranges, and
//! they are copied out a frame at a time.

use std::collections::VecDeque;
use std::ops::Range;

use arrow::array::{ArrayRef, UInt32Array};
use batch::memory::batch_bytes;
use batch::memory::batch_sizes::column_bytes;
use logical::slots::Slot;

use super::Stop;
use super::frame::{FRAME_ROWS, Frame, position, take};
use crate::steps::Stage;

/// More consecutive rows than these are not copied.
const SLICED_ROWS_MIN: usize = FRAME_ROWS / 2;

#[derive(Default)]
pub(super) struct Product {
    pub(super) outer: Frame,
    pub(super) inner: Vec<(Slot, ArrayRef)>,
    /// Outer rows in ascending order, each with some inner rows. An empty range is a row of NULLs.
    pairs: VecDeque<(u32, Range<u32>)>,
}

impl Product {
    pub(super) fn new(outer: Frame, inner: Vec<(Slot, ArrayRef)>) -> Self {
        Self { outer, inner, pairs: VecDeque::new() }
    }

    /// Each outer row with each of so many inner ones.
    pub(super) fn crossed(outer: Frame, inner: Vec<(Slot, ArrayRef)>, rows: usize) -> Self {
        let mut product = Self::new(outer, inner);
        (0..product.outer.len()).for_each(|row| product.pair(row, 0..rows));
        product
    }

    pub(super) fn pair(&mut self, outer: usize, inner: Range<usize>) {
        let (outer, inner) = (position(outer), position(inner.start)..position(inner.end));
        match self.pairs.back_mut() {
            _ if inner.is_empty() => {}
            Some((row, last)) if *row == outer && last.end == inner.start => last.end = inner.end,
            _ => self.pairs.push_back((outer, inner)),
        }
    }

    pub(super) fn pair_with_nulls(&mut self, outer: usize) {
        self.pairs.push_back((position(outer), 0..0));
    }

    pub(super) fn is_done(&self) -> bool {
        self.pairs.is_empty()
    }

    /// The next pairs, with the columns that are used after a stage.
    pub(super) fn next(&mut self, stage: &Stage) -> Result<Frame, Stop> {
        self.inner.retain(|(slot, _)| stage.is_live(*slot));
        self.outer.columns.retain(|(slot, _)| stage.is_live(*slot));
        let width = |(_, column): &(Slot, ArrayRef)| {
            column_bytes(column, 0..column.len()) / column.len().max(1)
        };
        let width: usize = self.outer.columns.iter().chain(&self.inner).map(width).sum();
        let count = (batch_bytes() / width.max(1)).clamp(1, FRAME_ROWS);
        let (mut outer, mut inner, mut has_nulls) = (Vec::new(), Vec::new(), false);
        while outer.len() < count
            && let Some((row, others)) = self.pairs.front_mut()
        {
            if others.start == others.end {
                inner.push(u32::MAX);
                has_nulls = true;
            }
            inner.extend(others.by_ref().take(count - outer.len()));
            outer.resize(inner.len(), *row);
            if others.start == others.end {
                self.pairs.pop_front();
            }
        }
        let mut frame = self.outer.select(outer, |_| true)?;
        if !has_nulls
            && inner.len() > SLICED_ROWS_MIN
            && inner.windows(2).all(|two| two[0] + 1 == two[1])
        {
            let sliced = |column: &ArrayRef| column.slice(inner[0] as usize, inner.len());
            frame.columns.extend(self.inner.iter().map(|(slot, column)| (*slot, sliced(column))));
            return Ok(frame);
        }
        let inner: UInt32Array = match has_nulls {
            true => inner.into_iter().map(|row| (row != u32::MAX).then_some(row)).collect(),
            false => inner.into(),
        };
        for (slot, column) in self.inner.iter().filter(|_| !inner.is_empty()) {
            frame.columns.push((*slot, take(column, &inner)?));
        }
        Ok(frame)
    }
}
