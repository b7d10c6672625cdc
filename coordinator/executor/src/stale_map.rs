//! Retries after a worker has refused a request that was routed by an outdated partition map.

use std::time::Duration;

use common::error::Report;
use common::sqlstate::SqlState;

/// How often a statement by itself is planned again after a worker said that its partition map is stale.
pub(crate) const STALE_ATTEMPTS: u32 = 20;

/// Before the next attempt.
pub(crate) const STALE_PAUSE: Duration = Duration::from_millis(20);

/// Whether a worker has refused a part of the statement because it knows a newer partition map.
pub(crate) fn is_stale(error: &Report) -> bool {
    error.retryable && error.sqlstate == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
}
