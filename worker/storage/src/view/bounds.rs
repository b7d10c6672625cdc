//! Finds the keys that a scan with [bounds](ColumnBounds) can pass over.
//!
//! A version outside of the bounds still hides an older one within them, which may be in any layer.
//! So a key is passed over only if none of its versions is within the bounds, and all others are
//! read as always.

use common::ids::Timestamp;
use table_files::{ColumnBounds, Runs, Width};

use super::columns::Until;
use super::merge::Merge;
use super::{Layers, ScanRange};
use crate::base::BaseView;
use crate::error::StorageError;
use crate::version::successor;

/// Where the next keys of a range begin that must be read, and up to where no others can be passed
/// over.
pub(super) fn next_within(
    (layers, base): (&Layers, &BaseView),
    range: ScanRange<'_>,
    widths: &[Width],
    bounds: &[ColumnBounds],
) -> Result<(Until, Vec<u8>), StorageError> {
    let none = Runs::default();
    let stored = base.runs(range.relation).unwrap_or(&none).next_within(range.lo, widths, bounds);
    let stored = stored.map_err(base.error())?;
    let start = stored.as_ref().map(|keys| &*keys.start);
    let before = ScanRange { hi: start.into_iter().chain(range.hi).min(), ..range };
    let mut merge = Merge::of_memory(layers, before)?;
    while !merge.is_empty() && merge.next_key()? {
        let matching = merge.find(Timestamp::MAX, |version| {
            let row = version.content.value?;
            bounds.iter().all(|wanted| wanted.may_hold_for(row, widths)).then_some(())
        })?;
        if matching.is_some() {
            return Ok((Until::of(Some(merge.key())), successor(merge.key())));
        }
    }
    Ok((Until::of(start), stored.as_ref().map(|keys| keys.end.clone()).unwrap_or_default()))
}
