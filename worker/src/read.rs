//! Reads: [`point`] serves rows by key and short ranges, `spans` the lookups of row plans, [`scan`]
//! produces the column batches of a plan's leaf, [`fragments`] runs plan fragments, and
//! [`reference`] keeps copies of other groups' reference tables for them.
//!
//! A read at snapshot T first waits until no batch of the commit pipeline that may get a timestamp
//! at or below T is still in flight. A read of the newest state runs at the highest timestamp that
//! is fully applied at this worker, and does not ask the oracle.
//!
//! A scan whose snapshot is older than a schema change continues with its old plan, because dropped
//! rows are removed only once no snapshot sees them. Any other request with an outdated partition
//! map is refused, and the coordinator plans again.

pub(crate) mod fragments;
mod own_rows;
pub(crate) mod point;
mod reference;
pub(crate) mod reference_copies;
pub(crate) mod scan;
mod spans;

use std::ops::ControlFlow;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use storage::{ReadOutcome, ScanRange, View};

use crate::error::{Result, WorkerError};

/// Runs a read: here when it is short, on a thread that may block otherwise.
pub(crate) async fn read<T: Send + 'static>(
    is_short: bool,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    if is_short {
        return work();
    }
    common::tasks::blocking(work)
        .await
        .map_err(|error| WorkerError::Background(error.to_string()))?
}

/// The least key above `key`.
pub(crate) fn after(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}

/// A key above `first` and not above `last`.
pub(crate) fn middle(first: &[u8], last: &[u8]) -> Bytes {
    let shared = first.iter().zip(last).take_while(|(left, right)| left == right).count();
    let number = |key: &[u8]| {
        u64::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)))
    };
    let middle = number(first).midpoint(number(last)) + 1;
    [&last[..shared], &middle.to_be_bytes()].concat().min(last.to_vec()).into()
}

/// The key at which a scan of the newest rows would begin, if there is one and it is decided.
pub(crate) fn first_key(view: &View, range: ScanRange<'_>) -> Result<Option<Bytes>> {
    let mut found = None;
    view.scan(range, Timestamp::MAX, None, &mut |key, _, _| {
        found = Some(Bytes::copy_from_slice(key));
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// Whether an index entry of the snapshot `at` has led to another row than its own. That happens
/// when the row was deleted since, and the reader has inserted one with the same key.
fn is_other_row(
    view: &View,
    (table, key): (RelationId, &[u8]),
    at: Timestamp,
    (entry_version, row_version): (Timestamp, Timestamp),
) -> Result<bool> {
    // Only the reader's own writes are later than its snapshot.
    if entry_version > at || row_version <= at {
        return Ok(false);
    }
    Ok(view.get(table, key, Timestamp::MAX, None)? == ReadOutcome::Missing
        && matches!(view.get(table, key, at, None)?, ReadOutcome::Row { .. }))
}
