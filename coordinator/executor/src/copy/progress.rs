//! The progress of a COPY, for `pg_stat_progress_copy`.

use std::sync::Arc;

use rpc::coordinator_api::RunningCopy;
use txn::coordinator::ConnectedSession;

use crate::session::SessionState;

/// Shows a COPY until it is dropped.
pub struct Progress(Arc<ConnectedSession>);

impl Progress {
    pub(super) fn begin(session: &SessionState, copy: RunningCopy) -> Self {
        *session.connected.copy.lock() = Some(copy);
        Self(Arc::clone(&session.connected))
    }

    /// Changes what is shown.
    pub fn update(&self, change: impl FnOnce(&mut RunningCopy)) {
        if let Some(copy) = self.0.copy.lock().as_mut() {
            change(copy);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        *self.0.copy.lock() = None;
    }
}
