//! How deep a session is in calls of user-defined functions and triggers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;

use crate::write::unsent::Lent;

/// How deep functions may call each other.
const DEPTH_MAX: usize = 500;

/// The calls that a session is in.
#[derive(Default)]
pub struct CallStack {
    /// The functions that the running aggregate is made of: its owner must be allowed to run them,
    /// not its caller.
    pub steps: Vec<Oid>,
    /// How many of the running functions are triggers'.
    pub trigger_depth: i32,
    pub(crate) lent: Lent,
    depth: Arc<AtomicUsize>,
}

impl CallStack {
    /// Whether a function runs.
    pub fn is_running(&self) -> bool {
        self.depth.load(Ordering::Relaxed) > 0
    }

    /// Goes one level deeper, unless there are too many.
    pub fn deeper(&self) -> Result<Depth, Report> {
        let depth = Arc::clone(&self.depth);
        let before = depth.fetch_add(1, Ordering::Relaxed);
        let level = Depth(depth);
        if before >= DEPTH_MAX {
            return Err(Report::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_detail(format!("Functions may call each other {DEPTH_MAX} deep.")));
        }
        Ok(level)
    }
}

/// One level of calls, as long as it lasts.
#[must_use = "the level ends with it"]
pub struct Depth(Arc<AtomicUsize>);

impl Drop for Depth {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
