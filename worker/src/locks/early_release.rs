//! Early lock release: a hot row passes from writer to writer without a sync between them.
//!
//! Once a one-phase commit has its place in the log's queue, it *offers* the rows that it updates.
//! It keeps their locks until it is durable, but these no longer stop a request that
//! [may depend](rpc::worker_api::LockRequest::may_depend) on it. (This form is known as controlled
//! lock violation.) So storage shows nothing that is not durable, and for all other requests a lock
//! still means that the stored row is the newest.
//!
//! The dependent transaction gets the offered row. Its own commit follows in the same log, and
//! fails if the earlier one does. Its reads, provisional writes, undos and prepares first wait
//! until the earlier commit is durable.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::SetOnce;

/// A commit on its way to the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingCommit(Arc<SetOnce<bool>>);

impl PendingCommit {
    /// Says whether it is durable and applied. The first call counts.
    pub(crate) fn end(&self, has_succeeded: bool) {
        let _first_or_not = self.0.set(has_succeeded);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.get() == Some(&false)
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.0.get() == Some(&true)
    }

    /// Waits for its end.
    pub(crate) async fn succeeds(&self) -> bool {
        *self.0.wait().await
    }
}

/// A row as a pending commit leaves it.
#[derive(Clone, Debug)]
pub(crate) struct Offer {
    pub(crate) commit: PendingCommit,
    pub(crate) row: Bytes,
}
