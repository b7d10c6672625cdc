//! How deep a session is in calls of user-defined functions and triggers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::bound::OutputColumn;
use parking_lot::Mutex;

use crate::cursors::paced::PacedRows;
use crate::result::RowReader;
use crate::routine_calls::function_call::FunctionSnapshot;
use crate::session::window_states::WindowStates;
use crate::write::unsent::{Lent, OpenBatches};

/// How deep functions may call each other.
const DEPTH_MAX: usize = 500;

/// The calls that a session is in.
#[derive(Default)]
pub struct CallStack {
    /// The functions that the running aggregate is made of: its owner must be allowed to run them,
    /// not its caller.
    pub steps: Vec<Oid>,
    /// What the calls of aggregates in windows leave for the next ones.
    pub window_states: WindowStates,
    /// How many of the running functions are triggers'.
    pub trigger_depth: i32,
    /// Whether the CALL or DO that is about to run may end its caller's transaction.
    pub passes_transaction: bool,
    /// The programs that wait for such a CALL or DO, the outermost first.
    pub callers: Mutex<Vec<Caller>>,
    /// The unsent writes of the statement that runs the functions.
    pub(crate) lent: Lent,
    /// The same of all statements that are running.
    pub(crate) batches: OpenBatches,
    /// What the running function reads, unless it is volatile.
    pub(crate) snapshot: Weak<FunctionSnapshot>,
    /// How many statements of functions could have seen, or changed, their caller's rows.
    pub(crate) statements: u64,
    depth: Arc<AtomicUsize>,
}

/// The rest of a loop over a query: its columns, the rows that are computed, and those that follow.
pub type OpenLoop = (Arc<[OutputColumn]>, RowReader, Option<Box<PacedRows>>);

/// What the end of a transaction concerns of a program that waits for a call.
pub struct Caller {
    pub loops: Vec<OpenLoop>,
    /// Why its variables would not survive a rollback.
    pub obstacle: Option<Report>,
}

impl CallStack {
    /// Whether a function runs.
    pub fn is_running(&self) -> bool {
        self.depth() > 0
    }

    pub(crate) fn depth(&self) -> usize {
        self.depth.load(Ordering::Relaxed)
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
