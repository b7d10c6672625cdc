//! The rows between two steps.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, DynComparator, RecordBatch, RecordBatchOptions, UInt32Array, make_comparator,
    new_null_array,
};
use arrow::compute::{SortOptions, concat};
use arrow::datatypes::{Field, Schema};
use arrow::row::{RowConverter, SortField};
use batch::memory::batch_sizes::{column_bytes, fixed_width};
use batch::memory::{Reservation, batch_bytes};
use logical::slots::Slot;

use super::Stop;
use crate::steps::SortKey;

/// A step passes on about so many rows at a time, and fewer if they exceed the size of a batch.
pub(super) const FRAME_ROWS: usize = 4_096;
/// So many bytes of a step are not reserved.
const UNRESERVED_BYTES: usize = 128 << 10;
const PURPOSE: &str = "a row plan";
/// Rows are taken of a column of more bytes only after their sizes are added up.
const SMALL_COLUMN_BYTES: usize = 1 << 10;

/// Rows. One without rows may lack columns.
#[derive(Clone, Debug, Default)]
pub(super) struct Frame {
    /// For each row its seed, in ascending order.
    pub(super) origins: Vec<u32>,
    pub(super) columns: Vec<(Slot, ArrayRef)>,
}

/// A frame with the seeds that have the slots which it lacks.
#[derive(Clone, Copy)]
pub(super) struct Rows<'f> {
    pub(super) frame: &'f Frame,
    pub(super) seeds: &'f Frame,
}

/// A row's position. No frame that fits into memory has more.
pub(super) fn position(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

impl Frame {
    /// One row for each of so many seeds.
    pub(super) fn unit(seeds: usize) -> Self {
        Self { origins: (0..position(seeds)).collect(), columns: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.origins.len()
    }

    pub(super) fn own(&self, slot: Slot) -> Option<&ArrayRef> {
        self.columns.iter().find(|(own, _)| *own == slot).map(|(_, column)| column)
    }

    /// The rows of a seed.
    pub(super) fn rows_of(&self, seed: u32) -> Range<usize> {
        self.origins.partition_point(|origin| *origin < seed)
            ..self.origins.partition_point(|origin| *origin <= seed)
    }

    pub(super) fn bytes(&self) -> usize {
        let columns = self.columns.iter().map(|(_, column)| column_bytes(column, 0..column.len()));
        columns.sum::<usize>() + size_of_val(self.origins.as_slice())
    }

    /// How many rows like these make a frame.
    pub(super) fn rows_at_once(&self) -> usize {
        (batch_bytes() / (self.bytes() / self.len().max(1)).max(1)).clamp(1, FRAME_ROWS)
    }

    pub(super) fn slice(&self, rows: Range<usize>) -> Self {
        if rows.len() == self.len() {
            return self.clone();
        }
        let columns = self
            .columns
            .iter()
            .map(|(slot, column)| (*slot, column.slice(rows.start, rows.len())))
            .collect();
        Self { origins: self.origins[rows].to_vec(), columns }
    }

    /// Its rows in frames of so many.
    pub(super) fn chunks(&self, rows: usize) -> impl Iterator<Item = Self> {
        (0..self.len()).step_by(rows).map(move |from| self.slice(from..self.len().min(from + rows)))
    }

    /// Each row as its own seed.
    pub(super) fn into_seeds(self) -> Self {
        Self { origins: Self::unit(self.len()).origins, ..self }
    }

    /// Some rows, with the columns that are wanted.
    pub(super) fn select(
        &self,
        rows: Vec<u32>,
        is_wanted: impl Fn(Slot) -> bool,
    ) -> Result<Self, Stop> {
        let origins = rows.iter().map(|row| self.origins[*row as usize]).collect();
        if rows.is_empty() || !self.columns.iter().any(|(slot, _)| is_wanted(*slot)) {
            return Ok(Self { origins, columns: Vec::new() });
        }
        let (rows, wanted) =
            (UInt32Array::from(rows), self.columns.iter().filter(|(slot, _)| is_wanted(*slot)));
        Ok(Self {
            origins,
            columns: wanted
                .map(|(slot, column)| Ok((*slot, take(column, &rows)?)))
                .collect::<Result<_, Stop>>()?,
        })
    }

    /// The rows of frames with the same columns, frame by frame.
    pub(super) fn concat(mut frames: Vec<Self>) -> Result<Self, Stop> {
        frames.retain(|frame| frame.len() > 0);
        if frames.len() <= 1 {
            return Ok(frames.pop().unwrap_or_default());
        }
        let mut all = Self {
            origins: frames.iter().flat_map(|frame| &frame.origins).copied().collect(),
            columns: Vec::new(),
        };
        for (slot, _) in &frames[0].columns {
            let parts: Vec<&dyn Array> =
                frames.iter().filter_map(|frame| frame.own(*slot)).map(AsRef::as_ref).collect();
            all.columns.push((*slot, concat(&parts)?));
        }
        Ok(all)
    }

    /// The same by seed, and for each seed frame by frame.
    pub(super) fn merged(frames: Vec<Self>) -> Result<Self, Stop> {
        let all = Self::concat(frames)?;
        if all.origins.is_sorted() { Ok(all) } else { all.select(all.order(&[])?, |_| true) }
    }

    /// Its rows in the order of their seeds and some keys; equal ones keep their order. A key that
    /// it lacks is a value of the seed.
    pub(super) fn order(&self, keys: &[SortKey]) -> Result<Vec<u32>, Stop> {
        let comparator = |key: &SortKey| {
            let (column, options) =
                (self.own(key.slot)?, SortOptions::new(key.descending, key.nulls_first));
            Some(make_comparator(column, column, options))
        };
        let comparators: Vec<DynComparator> =
            keys.iter().filter_map(comparator).collect::<Result<_, _>>()?;
        let mut order = Self::unit(self.len()).origins;
        order.sort_by(|left, right| {
            let (left, right) = (*left as usize, *right as usize);
            self.origins[left]
                .cmp(&self.origins[right])
                .then_with(|| compare(&comparators, left, right))
        });
        Ok(order)
    }

    /// The rows that differ from the one before them in their seed or in some slots. The one before
    /// the first is the last of `before`.
    pub(super) fn group_starts(
        &self,
        slots: &[Slot],
        before: Option<&Self>,
    ) -> Result<Vec<usize>, Stop> {
        let comparators = |other: &Self| {
            let of_slot = |slot: &Slot| {
                Some(make_comparator(other.own(*slot)?, self.own(*slot)?, SortOptions::default()))
            };
            slots.iter().filter_map(of_slot).collect::<Result<Vec<_>, _>>()
        };
        let continues = match before
            .filter(|before| before.len() > 0 && before.origins.last() == self.origins.first())
        {
            Some(before) => compare(&comparators(before)?, before.len() - 1, 0).is_eq(),
            None => false,
        };
        let own = comparators(self)?;
        let starts = |row: &usize| match row.checked_sub(1) {
            Some(above) => {
                self.origins[above] != self.origins[*row] || compare(&own, above, *row).is_ne()
            }
            None => !continues,
        };
        Ok((0..self.len()).filter(starts).collect())
    }
}

fn compare(comparators: &[DynComparator], left: usize, right: usize) -> Ordering {
    comparators
        .iter()
        .map(|compare| compare(left, right))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// Some rows of a column, which may be each of them many times, or NULL.
pub(super) fn take(column: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef, Stop> {
    if rows.len() == column.len()
        && rows.null_count() == 0
        && rows.values().iter().enumerate().all(|(at, row)| at == *row as usize)
    {
        return Ok(Arc::clone(column));
    }
    if column.is_empty() {
        return Ok(new_null_array(column.data_type(), rows.len()));
    }
    if rows.len() > column.len()
        && fixed_width(column.data_type()).is_none()
        && column_bytes(column, 0..column.len()) > SMALL_COLUMN_BYTES
    {
        check_room(
            rows.iter()
                .flatten()
                .map(|row| column_bytes(column, row as usize..row as usize + 1))
                .sum(),
        )?;
    }
    Ok(arrow::compute::take(column, rows, None)?)
}

/// So many rows with these columns, in the form in which they can be kept.
pub(super) fn batch_of(columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch, Stop> {
    let fields = columns.iter().map(|column| Field::new("", column.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}

/// Makes bytes of rows like these, which are equal where all their values are.
pub(super) fn converter(columns: &[ArrayRef]) -> Result<RowConverter, Stop> {
    Ok(RowConverter::new(
        columns.iter().map(|column| SortField::new(column.data_type().clone())).collect(),
    )?)
}

/// Fails with 53200 if a column on its way between steps would not fit into the budget.
pub(super) fn check_room(bytes: usize) -> Result<(), Stop> {
    if bytes > UNRESERVED_BYTES && bytes > batch_bytes() {
        Held::default().resize(bytes)
    } else {
        Ok(())
    }
}

/// The memory that a step keeps.
#[derive(Default)]
pub(super) struct Held {
    pub(super) bytes: usize,
    reservation: Option<Reservation>,
}

impl Held {
    pub(super) fn resize(&mut self, bytes: usize) -> Result<(), Stop> {
        self.bytes = bytes;
        if bytes > UNRESERVED_BYTES || self.reservation.is_some() {
            self.reservation.get_or_insert_with(|| Reservation::new(PURPOSE)).resize(bytes)?;
        }
        Ok(())
    }

    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Stop> {
        self.resize(self.bytes + bytes)
    }

    /// The same for a step that can do without: it is refused before the budget is used up.
    pub(super) fn try_grow(&mut self, bytes: usize) -> bool {
        self.bytes += bytes;
        self.bytes <= UNRESERVED_BYTES
            || self
                .reservation
                .get_or_insert_with(|| Reservation::spillable(PURPOSE))
                .resize(self.bytes)
                .is_ok()
    }
}
