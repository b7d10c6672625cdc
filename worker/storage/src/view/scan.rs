//! Scans: the first version of each key that the reader sees, lent to the visitor from its leaf.
//!
//! A scan that passes many keys without a row pauses, and begins again after [`skip`].

use std::ops::ControlFlow;

use common::ids::Timestamp;

use super::merge::Merge;
use super::skip::{RUN_KEYS_MIN, skip};
use super::{Layers, Reader, ScanEnd, ScanRange, Visibility, Visitor};
use crate::base::Needs;
use crate::error::StorageError;
use crate::tree::Version;
use crate::version::successor;

/// See [`super::View::scan`].
pub(super) fn scan(
    layers: &Layers,
    range: ScanRange<'_>,
    mut reader: Reader<'_>,
    needs: Option<&Needs<'_>>,
    visit: &mut Visitor<'_>,
) -> Result<ScanEnd, StorageError> {
    let (mut position, mut passed_max) = (None::<Vec<u8>>, RUN_KEYS_MIN);
    loop {
        let rest = position.as_deref().map_or(range, |position| range.resumed_at(position));
        let (mut merge, mut passed) = (Merge::of(layers, rest, needs)?, 0);
        while passed < passed_max {
            if merge.is_empty() || !merge.next_key()? {
                return Ok(ScanEnd::Done);
            }
            passed += 1;
            let lend = |version: Version<'_>, at| {
                let Some(value) = version.content.value else { return ControlFlow::Continue(()) };
                passed = 0;
                visit(version.key, at, value)
            };
            if let Some(end) = decide(&mut merge, &mut reader, lend)? {
                return Ok(end);
            }
            let lend =
                |version: Version<'_>| match reader.judge(version.written, version.content.tag) {
                    Visibility::Visible(at) => Some(visit(version.key, at, version.content.value?)),
                    Visibility::Skip | Visibility::Undecided(_) => None,
                };
            if passed == 0 && merge.run(lend).is_break() {
                return Ok(ScanEnd::Stopped);
            }
        }
        let start = if range.reverse { merge.key().to_vec() } else { successor(merge.key()) };
        drop(merge);
        let skipped = skip(layers, &range, &start, &reader)?;
        // Versions that are merely too new, or not committed, cannot be skipped.
        passed_max = if skipped.is_long() { RUN_KEYS_MIN } else { passed_max.saturating_mul(4) };
        position = Some(skipped.position);
    }
}

/// Calls `visit` with the version that the merge's key has for the reader, which may be a deletion.
/// Returns how the scan ends, if it does here.
#[inline]
pub(super) fn decide(
    merge: &mut Merge<'_>,
    reader: &mut Reader<'_>,
    mut visit: impl FnMut(Version<'_>, Timestamp) -> ControlFlow<()>,
) -> Result<Option<ScanEnd>, StorageError> {
    let decided = merge.find(reader.from, |version| {
        match reader.judge(version.written, version.content.tag) {
            Visibility::Skip => None,
            Visibility::Undecided(transaction) => Some(Some(ScanEnd::Undecided(transaction))),
            Visibility::Visible(at) => {
                Some(visit(version, at).is_break().then_some(ScanEnd::Stopped))
            }
        }
    })?;
    Ok(decided.flatten())
}
