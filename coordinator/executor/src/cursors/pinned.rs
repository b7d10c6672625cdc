//! The snapshot of a portal whose query has been bound, but has not started.
//!
//! Such a query must not see what its session writes meanwhile. Nearly all portals run at once, so
//! the snapshot is taken only when another statement comes first.

use std::sync::{Arc, OnceLock};

use common::error::Report;

use crate::execute::attempt::take_snapshot;
use crate::prepared::Prepared;
use crate::routine_calls::function_call::FunctionSnapshot;
use crate::session::SessionState;

/// A snapshot, and the transaction's own writes up to it.
pub struct PinnedSnapshot(Arc<FunctionSnapshot>);

impl PinnedSnapshot {
    /// The present state, for a query that starts later.
    pub async fn take(session: &mut SessionState, query: &Prepared) -> Result<Self, Report> {
        session.transaction.begin_query(&session.coordinator).await?;
        let held = OnceLock::from(take_snapshot(session, query).await?);
        Ok(Self(Arc::new(FunctionSnapshot { held, precedes_unsent: true, is_of_function: false })))
    }

    /// Makes the session's queries read it, until this is dropped.
    pub async fn apply(&self, session: &mut SessionState) -> Result<(), Report> {
        // A read by key would find later writes in the transaction's buffer.
        session.flush().await?;
        session.calls.snapshot = Arc::downgrade(&self.0);
        if let Some(held) = self.0.held.get() {
            session.statement.attempt.snapshot = Arc::downgrade(held);
        }
        Ok(())
    }
}
