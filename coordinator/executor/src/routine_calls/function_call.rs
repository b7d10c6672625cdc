//! What the statements of a called function see. Every call of a user-defined function or of a
//! trigger's function passes through [`FunctionCall`].
//!
//! A volatile function takes a snapshot for each statement, and sees the rows that its caller has
//! written so far ([`crate::write::unsent`]). Any other reads the snapshot of its caller, and
//! runs only queries ([`crate::read_only::check_in_function`]).

use std::sync::{Arc, OnceLock, Weak};

use catalog::objects::routines::Volatility;
use common::error::Report;
use common::ids::Oid;

use crate::execute::attempt::HeldSnapshot;
use crate::session::SessionState;

/// The snapshot of a function that is not volatile.
pub(crate) struct FunctionSnapshot {
    /// If the caller holds none, the function's first query takes it.
    pub held: OnceLock<Arc<HeldSnapshot>>,
    /// Whether it precedes the unsent writes, which therefore need not be sent for it.
    pub precedes_unsent: bool,
    /// Whether it is a function's, which may run only queries. A portal has one too.
    pub is_of_function: bool,
}

impl FunctionSnapshot {
    /// Whether its queries must see the writes that have not been sent.
    pub(crate) fn needs_unsent(&self) -> bool {
        !self.precedes_unsent && self.held.get().is_none()
    }
}

impl SessionState {
    /// Whether a STABLE or IMMUTABLE function runs, whose calls all share its snapshot.
    pub fn is_in_stable_function(&self) -> bool {
        self.calls.snapshot.upgrade().is_some_and(|snapshot| snapshot.is_of_function)
    }
}

/// A call, from its beginning to its end.
pub(crate) struct FunctionCall {
    outer: Weak<FunctionSnapshot>,
    _own: Option<Arc<FunctionSnapshot>>,
}

impl FunctionCall {
    pub(crate) fn begin(session: &mut SessionState, function: Oid) -> Self {
        let view = session.view();
        let routine = view.state().routine(function);
        let is_volatile = routine.is_none_or(|it| it.volatility == Volatility::Volatile);
        let own = (!is_volatile).then(|| {
            let attempt = &session.statement.attempt;
            let of_statement =
                attempt.snapshot.upgrade().or_else(|| attempt.for_functions.upgrade());
            let outer = session.calls.snapshot.upgrade().filter(|_| of_statement.is_none());
            let of_portal = outer.as_ref().and_then(|it| it.held.get().cloned());
            let of_caller = outer.filter(|it| it.is_of_function);
            let precedes_unsent =
                of_portal.is_some() || session.calls.lent.is_of_depth(session.calls.depth());
            of_caller.unwrap_or_else(|| {
                Arc::new(FunctionSnapshot {
                    held: of_statement.or(of_portal).map(OnceLock::from).unwrap_or_default(),
                    precedes_unsent,
                    is_of_function: true,
                })
            })
        });
        let weak = own.as_ref().map(Arc::downgrade).unwrap_or_default();
        Self { outer: std::mem::replace(&mut session.calls.snapshot, weak), _own: own }
    }

    /// If the caller's writes were refused during the call, that is the error.
    pub(crate) fn end<T>(
        self,
        session: &mut SessionState,
        result: Result<T, Report>,
    ) -> Result<T, Report> {
        session.calls.snapshot = self.outer;
        session.calls.lent.failure().map_or(result, Err)
    }
}
