//! Reads a block of the base into Arrow columns. Only the wanted columns of the table files are
//! decoded.

use arrow::array::{Array, ArrayRef};
use common::ids::{LogPosition, Timestamp};
use table_files::{Access, Fate, KeySpan, Runs, Slice, Stamp};

use super::ScanRange;
use super::columns::{BLOCK_BYTES, Until, corrupt};
use super::sieve::Sieve;
use crate::base::BaseView;
use crate::column_cache::Contents;
use crate::columns::{RowColumns, RowLayout};
use crate::error::StorageError;
use crate::transactions::TransactionTable;
use crate::version::successor;

/// A column reserves at most about so much for each row that it expects, even for NULL.
const RESERVED_CELL_BYTES: usize = 20;
/// A block is cheap if its rows came so many at a time, on average.
const CHEAP_ROWS_MIN: usize = 32;

/// What was read of the base.
pub(super) struct Read {
    pub(super) contents: Contents,
    /// The wanted columns.
    pub(super) columns: Vec<ArrayRef>,
    /// Where it ended before its time.
    pub(super) end: Option<Until>,
    /// It did not end at a version that is undecided.
    pub(super) is_clean: bool,
    /// Most of its rows came column by column, so making it again would cost little.
    pub(super) is_cheap: bool,
}

/// Reads the newest rows of the base, so many, or up to the first key whose newest version is
/// undecided. It may leave out those that fail a test, and then looks at up to `examined_max`.
pub(super) fn read(
    base: &BaseView,
    transactions: &TransactionTable,
    range: ScanRange<'_>,
    (rows_max, examined_max): (usize, usize),
    layout: &RowLayout,
    mut sieve: Sieve<'_>,
) -> Result<Read, StorageError> {
    let (projection, none) = (layout.projection(), Runs::default());
    let cursor =
        base.runs(range.relation).unwrap_or(&none).cursor(range.keys(), false, Access::Sequential);
    let mut cursor = cursor.map_err(base.error())?.projected(&projection);
    let row_bytes = row_bytes(base, range).max(1);
    let fate = transactions.fates(LogPosition(u64::MAX));
    let reserved_row_bytes = row_bytes.max(layout.columns.len() * RESERVED_CELL_BYTES);
    let expected = base.blocks.block_rows().min(BLOCK_BYTES.div_ceil(reserved_row_bytes));
    let mut rows = RowColumns::with_capacity(layout, versions_up_to(base, range, expected));
    // Earlier views share the block, and may have rows whose deletions have gone from this one.
    let (mut newest, mut bytes) = (base.state.oldest, 0);
    let (mut end, mut is_clean, mut decided) = (None, true, None::<Vec<u8>>);
    // The rows of a load share a few stamps.
    let mut last = (Stamp::default(), Fate::Committed(Timestamp::default()));
    let mut fate_of = |stamp: Stamp| {
        let Some(tag) = stamp.tag else { return Fate::Committed(stamp.written) };
        if last.0 != stamp {
            last = (stamp, fate(tag, stamp.written));
        }
        last.1
    };
    let bytes_max = if rows_max < usize::MAX { BLOCK_BYTES } else { usize::MAX };
    let (mut versions, mut examined, mut steps) = (Vec::new(), 0, 0);
    while cursor.step().map_err(base.error())? {
        steps += 1;
        if decided.as_deref() == Some(cursor.key()) {
            continue;
        }
        let is_full = rows.rows() >= rows_max || bytes >= bytes_max || examined >= examined_max;
        let at = match fate_of(cursor.stamp()) {
            Fate::Aborted => continue,
            Fate::Committed(at) if !is_full => at,
            Fate::Committed(_) | Fate::Undecided => {
                (end, is_clean) = (Some(Until::Key(cursor.key().into())), is_full);
                break;
            }
        };
        versions.clear();
        versions.push(at.0);
        newest = newest.max(at);
        if !cursor.is_deletion() {
            let (first, start) = (rows.rows(), rows.stored_bytes());
            // Most rows follow each other in one block, and are taken column by column.
            let room = (rows_max - first).min((bytes_max - bytes).div_ceil(row_bytes));
            let take = |stamp, count: usize| {
                let Fate::Committed(at) = fate_of(stamp) else { return 0 };
                let taken = count.min(room - versions.len());
                versions.extend(std::iter::repeat_n(at.0, taken));
                newest = if taken > 0 { newest.max(at) } else { newest };
                taken
            };
            let plain = if rows.takes_columns() { cursor.plain_rows(take) } else { Ok(None) };
            let appended = match plain.map_err(base.error())? {
                Some(plain) => rows.append_plain(&plain, sieve.pick(&plain), &versions),
                None => {
                    let version = cursor.version().map_err(base.error())?;
                    rows.append(version.key, at, version.value.unwrap_or_default())
                }
            };
            appended.map_err(|error| corrupt(base, &error))?;
            bytes += (rows.stored_bytes() - start).max((rows.rows() - first) * row_bytes);
            examined += versions.len();
        }
        cursor.key().clone_into(decided.get_or_insert_default());
    }
    let (mut columns, rows) = rows.finish().map_err(|error| corrupt(base, &error))?;
    columns.iter_mut().for_each(|column| column.shrink_to_fit());
    let is_cheap = rows >= steps * CHEAP_ROWS_MIN;
    Ok(Read { contents: Contents::new(rows, newest), columns, end, is_clean, is_cheap })
}

/// How many versions the files of a range have, or `limit` if that is less.
fn versions_up_to(base: &BaseView, range: ScanRange<'_>, limit: usize) -> usize {
    let mut slices = base.runs(range.relation).into_iter().flat_map(|it| it.slices(range.keys()));
    let add = |sum: usize, slice: &Slice| {
        Some(sum.saturating_add(slice.file.summary().versions as usize)).filter(|sum| *sum < limit)
    };
    slices.try_fold(0, add).unwrap_or(limit)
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
