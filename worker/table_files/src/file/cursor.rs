//! Goes through the versions of a file in either direction. A row is put together only when it is
//! asked for, so passing a version never reads a wide page.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use super::File;
use super::blocks::{Access, Blocks};
use crate::block::Form;
use crate::chunk::{Column, Positions};
use crate::error::Result;
use crate::rows::{self, Width};
use crate::version::{Position, Stamp, Version, start_of};

/// Most rows are put together in so much room, which spares a read by key several allocations.
const ROW_BYTES_EXPECTED: usize = 512;

/// The columns that a reader needs of a row. The others may read as NULL.
#[derive(Clone, Debug)]
pub struct Projection {
    /// The width of each column, and whether it is needed.
    pub columns: Vec<(Width, bool)>,
}

/// Neighbouring rows of a block, each with all columns of its file.
pub struct PlainRows<'a> {
    pub rows: Range<usize>,
    positions: &'a Positions,
    columns: &'a [Option<Column>],
}

impl PlainRows<'_> {
    /// Replaces `key` by that of one of the rows.
    #[inline]
    pub fn read_key(&self, row: usize, key: &mut Vec<u8>) {
        self.positions.read_key(row, key);
    }

    /// A column that the cursor's projection needs; `None` if the rows were written without it.
    pub fn column(&self, column: usize) -> Option<&Column> {
        self.columns.get(column)?.as_ref()
    }
}

/// A cursor is always at a version. After an error it must be dropped.
pub(crate) struct FileCursor {
    blocks: Blocks,
    row: usize,
    key: Vec<u8>,
    stamp: Stamp,
    /// The block's needed columns and its tails; empty until a value is asked for.
    columns: Vec<Option<Column>>,
    value: Vec<u8>,
    /// A buffer for the stamps of many versions.
    stamps: Vec<i64>,
}

impl FileCursor {
    /// At the first version at or after a position, if there is one.
    pub(crate) fn at(file: &Arc<File>, at: Position<'_>, access: Access) -> Result<Option<Self>> {
        let (cursor, is_before) = Self::near(file, at, access)?;
        Ok((!is_before).then_some(cursor))
    }

    /// At the last version before a position, if there is one.
    pub(crate) fn before(
        file: &Arc<File>,
        position: Position<'_>,
        access: Access,
    ) -> Result<Option<Self>> {
        let (mut cursor, is_before) = Self::near(file, position, access)?;
        Ok((is_before || cursor.step_back()?).then_some(cursor))
    }

    /// At this share of the versions in the block that has a position.
    pub(super) fn in_block_of(
        file: &Arc<File>,
        position: Position<'_>,
        share: f64,
        access: Access,
    ) -> Result<Self> {
        let (mut cursor, _) = Self::near(file, position, access)?;
        let count = cursor.blocks.block.positions.count;
        cursor.go_to(((share * count as f64) as usize).min(count - 1));
        Ok(cursor)
    }

    /// At the first version at or after a position, or else with `true` at the file's last.
    fn near(file: &Arc<File>, position: Position<'_>, access: Access) -> Result<(Self, bool)> {
        let root = file.root()?;
        let mut key = Vec::new();
        let group = root.groups.last.rank(position, &mut key).min(root.groups.count - 1);
        let blocks = Blocks::open(file, root, access, group, position)?;
        let rank = blocks.block.positions.rank(position, &mut key);
        let last = blocks.block.positions.count - 1;
        let (stamp, columns, value, stamps) = Default::default();
        let mut cursor = Self { blocks, row: 0, key, stamp, columns, value, stamps };
        cursor.go_to(rank.min(last));
        Ok((cursor, rank > last))
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    #[inline]
    pub(crate) fn stamp(&self) -> Stamp {
        self.stamp
    }

    #[inline]
    pub(crate) fn position(&self) -> Position<'_> {
        (&self.key, Reverse(self.stamp.written))
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.blocks.block.form(self.row) == Form::Deletion
    }

    /// All calls on one cursor must have the same projection.
    pub(crate) fn version(&mut self, projection: Option<&Projection>) -> Result<Version<'_>> {
        let form = self.blocks.block.form(self.row);
        if form == Form::Deletion {
            return Ok(Version { key: &self.key, stamp: self.stamp, value: None });
        }
        if self.columns.is_empty() {
            self.parse_columns(projection)?;
        }
        let Self { blocks, row, key, columns, value, .. } = self;
        let append = |column: usize, out: &mut Vec<u8>| {
            columns[column].as_ref().is_some_and(|it| it.append(*row, || &*key, out))
        };
        value.clear();
        value.reserve(ROW_BYTES_EXPECTED);
        if let Form::Row(header) = form {
            rows::join(header, &blocks.root.widths, value, append);
        }
        append(blocks.root.widths.len(), value);
        Ok(Version { key: &self.key, stamp: self.stamp, value: Some(&self.value) })
    }

    /// See [`crate::RunsCursor::plain_rows`]. All keys are below `end`.
    #[inline]
    pub(crate) fn plain_rows(
        &mut self,
        projection: &Projection,
        end: &[u8],
        take: impl FnMut(Stamp, usize) -> usize,
    ) -> Result<Option<PlainRows<'_>>> {
        let widths = &self.blocks.root.widths;
        let agrees = projection.columns.iter().zip(widths).all(|(own, width)| own.0 == *width);
        if !self.blocks.block.is_plain || !agrees {
            return Ok(None);
        }
        let columns = widths.len();
        if self.columns.is_empty() {
            self.parse_columns(Some(projection))?;
        }
        let (block, first) = (&*self.blocks.block, self.row);
        let below_end = block.positions.rank_after(first, start_of(end), &mut self.value);
        let taken = block.take_stamps(first + 1..below_end, &mut self.stamps, take);
        if taken > 0 {
            self.go_to(first + taken);
        }
        let (positions, columns) = (&self.blocks.block.positions, &self.columns[..columns]);
        Ok(Some(PlainRows { rows: first..self.row + 1, positions, columns }))
    }

    fn parse_columns(&mut self, projection: Option<&Projection>) -> Result<()> {
        let widths = &self.blocks.root.widths;
        // A file with other widths has divided its rows at other places.
        let agreeing = projection
            .map(|it| &it.columns[..it.columns.len().min(widths.len())])
            .filter(|columns| columns.iter().zip(widths).all(|(own, width)| own.0 == *width))
            .unwrap_or_default();
        // After an error the cursor has no columns, and not only some.
        let mut columns = std::mem::take(&mut self.columns);
        columns.resize_with(widths.len() + 1, || None);
        for (position, column) in columns.iter_mut().enumerate() {
            if agreeing.get(position).is_none_or(|(_, is_needed)| *is_needed) {
                *column = Some(self.blocks.column(position)?);
            }
        }
        self.columns = columns;
        Ok(())
    }

    /// Goes to the next version. It returns false and stays if there is none.
    #[inline]
    pub(crate) fn step(&mut self) -> Result<bool> {
        if self.row + 1 < self.blocks.block.positions.count {
            self.go_to(self.row + 1);
        } else if self.blocks.step()? {
            self.columns.clear();
            self.go_to(0);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Goes to the previous version. It returns false and stays if there is none.
    #[inline]
    pub(crate) fn step_back(&mut self) -> Result<bool> {
        if self.row > 0 {
            self.go_to(self.row - 1);
        } else if self.blocks.step_back()? {
            self.columns.clear();
            self.go_to(self.blocks.block.positions.count - 1);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    #[inline]
    fn go_to(&mut self, row: usize) {
        self.row = row;
        self.blocks.block.positions.read_key(row, &mut self.key);
        self.stamp = self.blocks.block.stamp(row);
    }
}
