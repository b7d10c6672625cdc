//! Reads some columns of a file, a block at a time, and passes over groups by their bounds.
//!
//! A scan shows versions, and leaves it to its caller which of them count. That includes bounds: a
//! version outside of them still hides an older one within them, in this file or in another.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use super::File;
use super::blocks::{Access, Blocks};
use crate::chunk::Column;
use crate::error::Result;
use crate::version::{Stamp, start_of};

/// The numbers that are wanted in a column. They compare as signed integers, and NULL is none.
#[derive(Clone, Debug)]
pub struct ColumnBounds {
    pub column: usize,
    pub numbers: RangeInclusive<i64>,
}

/// The block that a scan is at.
pub struct ColumnScan<'a> {
    blocks: &'a mut Blocks,
    rows: Range<usize>,
}

impl ColumnScan<'_> {
    /// The rows of the block that are in the scan's range of keys.
    pub fn rows(&self) -> Range<usize> {
        self.rows.clone()
    }

    /// Whether each key has one version in this block, which is a row with all of the file's
    /// columns. Other blocks can be understood only through a cursor. The first and the last key
    /// may have further versions in other blocks, if the file has superseded ones.
    pub fn is_plain(&self) -> bool {
        self.blocks.block.is_plain
    }

    pub fn key(&self, row: usize) -> Vec<u8> {
        let mut key = Vec::new();
        self.blocks.block.positions.read_key(row, &mut key);
        key
    }

    pub fn stamp(&self, row: usize) -> Stamp {
        self.blocks.block.stamp(row)
    }

    /// A column with all rows of the block; `None` if it was added after the file was written.
    pub fn column(&mut self, column: usize) -> Result<Option<Column>> {
        (column < self.blocks.root.widths.len()).then(|| self.blocks.column(column)).transpose()
    }
}

impl File {
    /// Shows `visit` the blocks with keys in a range, without groups that no row within all
    /// `bounds` is in. The scan ends early if `visit` returns false.
    pub fn scan_columns(
        self: &Arc<Self>,
        keys: Range<&[u8]>,
        bounds: &[ColumnBounds],
        mut visit: impl FnMut(ColumnScan<'_>) -> Result<bool>,
    ) -> Result<()> {
        let root = self.root()?;
        let (start, end) = (start_of(keys.start), start_of(keys.end));
        let buffer = &mut Vec::new();
        let first = root.groups.last.rank(start, buffer);
        let last = root.groups.last.rank(end, buffer).min(root.groups.count - 1);
        let may_match = |group: usize, wanted: &ColumnBounds| {
            root.bounds(group, wanted.column).is_none_or(|(low, high)| {
                low.max(*wanted.numbers.start()) <= high.min(*wanted.numbers.end())
            })
        };
        for group in (first..=last).filter(|group| bounds.iter().all(|it| may_match(*group, it))) {
            let mut blocks =
                Blocks::open(self, Arc::clone(&root), Access::Sequential, group, start)?;
            loop {
                // Only the groups at both ends have keys outside of the range.
                let positions = &blocks.block.positions;
                let from = if blocks.group() == first { positions.rank(start, buffer) } else { 0 };
                let count = positions.count;
                let to = if blocks.group() == last { positions.rank(end, buffer) } else { count };
                let scan = ColumnScan { blocks: &mut blocks, rows: from..to };
                if (from < to && !visit(scan)?) || to < count {
                    return Ok(());
                }
                if !blocks.step_in_group()? {
                    break;
                }
            }
        }
        Ok(())
    }
}
