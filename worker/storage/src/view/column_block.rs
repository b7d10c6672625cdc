//! Reads a block of the base into Arrow columns. Only the wanted columns of the table files are
//! decoded.

use arrow::array::{Array, ArrayRef, BinaryBuilder};
use common::ids::{LogPosition, Timestamp};
use table_files::{Access, Fate, KeySpan, Projection, Runs, Width};

use super::ScanRange;
use super::columns::{BLOCK_BYTES, Until, corrupt};
use crate::base::BaseView;
use crate::column_cache::Contents;
use crate::columns::{RowColumn, RowColumns, RowLayout};
use crate::error::StorageError;
use crate::transactions::TransactionTable;
use crate::version::successor;

/// What was read of the base.
pub(super) struct Read {
    pub(super) contents: Contents,
    /// The wanted columns.
    pub(super) columns: Vec<ArrayRef>,
    /// Where it ended before its time.
    pub(super) end: Option<Until>,
    /// It did not end at a version that is undecided.
    pub(super) is_clean: bool,
}

/// Reads the newest rows of the base, so many, or up to the first key whose newest version is
/// undecided.
pub(super) fn read(
    base: &BaseView,
    transactions: &TransactionTable,
    range: ScanRange<'_>,
    rows_max: usize,
    layout: &RowLayout,
) -> Result<Read, StorageError> {
    let (projection, none) = (projection_of(layout), Runs::default());
    let cursor =
        base.runs(range.relation).unwrap_or(&none).cursor(range.keys(), false, Access::Once);
    let mut cursor = cursor.map_err(base.error())?.projected(&projection);
    let row_bytes = row_bytes(base, range);
    let fate = transactions.fates(LogPosition(u64::MAX));
    let (mut rows, mut keys) = (RowColumns::new(layout), BinaryBuilder::new());
    // Earlier views share the block, and may have rows whose deletions have gone from this one.
    let (mut newest, mut bytes) = (base.state.oldest, 0);
    let (mut end, mut is_clean, mut decided) = (None, true, None::<Vec<u8>>);
    while cursor.step().map_err(base.error())? {
        if decided.as_deref() == Some(cursor.key()) {
            continue;
        }
        let stamp = cursor.stamp();
        let at = match stamp
            .tag
            .map_or(Fate::Committed(stamp.written), |tag| fate(tag, stamp.written))
        {
            Fate::Aborted => continue,
            Fate::Committed(at) => Some(at),
            Fate::Undecided => None,
        };
        let is_full = rows.rows() >= rows_max || (bytes >= BLOCK_BYTES && rows_max < usize::MAX);
        let Some(at) = at.filter(|_| !is_full) else {
            (end, is_clean) = (Some(Until::Key(cursor.key().into())), is_full);
            break;
        };
        cursor.key().clone_into(decided.get_or_insert_default());
        newest = Timestamp::max(newest, at);
        let version = cursor.version().map_err(base.error())?;
        if let Some(value) = version.value {
            rows.append(version.key, at, value).map_err(|error| corrupt(base, &error))?;
            keys.append_value(version.key);
            bytes += value.len().max(row_bytes);
        }
    }
    let (mut columns, _) = rows.finish().map_err(|error| corrupt(base, &error))?;
    columns.iter_mut().for_each(|column| column.shrink_to_fit());
    let mut keys = keys.finish();
    keys.shrink_to_fit();
    Ok(Read { contents: Contents::new(keys, newest), columns, end, is_clean })
}

fn projection_of(layout: &RowLayout) -> Projection {
    let mut columns: Vec<_> = layout.types.iter().map(|ty| (Width::of(*ty), false)).collect();
    for column in &layout.columns {
        if let RowColumn::Stored(position) = column {
            columns[*position].1 = true;
        }
    }
    Projection { columns }
}

/// About how large the rows at the start of a range are with all their columns. A later scan may
/// add any of those to the block.
fn row_bytes(base: &BaseView, range: ScanRange<'_>) -> usize {
    let next = successor(range.lo);
    let first = KeySpan { lo: range.lo, hi: Some(&next) };
    let slices = base
        .runs(range.relation)
        .into_iter()
        .flat_map(|runs| runs.slices(range.keys()).take(1).chain(runs.slices(first)));
    let means =
        slices.map(|slice| slice.file.summary()).map(|it| it.row_bytes / it.versions.max(1));
    means.max().unwrap_or(0) as usize
}
