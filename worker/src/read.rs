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

use bytes::Bytes;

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
