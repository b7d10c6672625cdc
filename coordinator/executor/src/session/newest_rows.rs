//! Reading past a transaction's snapshot. A schema change must copy and validate all the rows that
//! there are, and a constraint holds among all of them.

use std::sync::Arc;

use common::error::Report;
use txn::snapshots::Snapshot;

use crate::session::SessionState;

/// A session that reads the newest rows whatever its transaction's snapshot, until this is dropped.
/// So the transaction gets its snapshot back even if the statement is cancelled.
pub struct NewestRows<'a> {
    session: &'a mut SessionState,
    snapshot: Option<Arc<Snapshot>>,
}

impl<'a> NewestRows<'a> {
    /// A transaction that keeps a snapshot takes it first, if it has none yet.
    pub async fn of(session: &'a mut SessionState) -> Result<Self, Report> {
        session.transaction.begin_query(&session.coordinator).await?;
        let snapshot = session.transaction.exchange_snapshot(None);
        Ok(Self { session, snapshot })
    }

    /// The session meanwhile.
    pub fn session(&mut self) -> &mut SessionState {
        self.session
    }
}

impl Drop for NewestRows<'_> {
    fn drop(&mut self) {
        self.session.transaction.exchange_snapshot(self.snapshot.take());
    }
}
