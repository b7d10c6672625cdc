//! The part of a session's state that belongs to one call of user-defined code.
//!
//! Every function, procedure, trigger function and DO block runs in a [`CallFrame`]. It begins
//! without its caller's statement, transition tables and aggregate steps. Dropping the frame
//! restores those, whether the code has returned, failed or been cancelled.

use std::mem::take;
use std::ops::{Deref, DerefMut};
use std::sync::Weak;

use catalog::objects::routines::Routine;
use common::error::Report;
use common::ids::Oid;

use crate::session::call_stack::Depth;
use crate::session::statement_state::StatementState;
use crate::session::{SessionState, definer};
use crate::triggers::firing::TransitionTables;
use crate::triggers::schema_events::EventFiring;

/// A session during a call, with what its caller gets back.
pub struct CallFrame<'a> {
    session: &'a mut SessionState,
    outer: Outer,
    _depth: Depth,
}

struct Outer {
    statement: StatementState,
    transition_tables: TransitionTables,
    steps: Vec<Oid>,
    trigger_depth: i32,
    schema_event: Weak<EventFiring>,
    contexts: usize,
}

impl<'a> CallFrame<'a> {
    /// Begins a call, unless calls are nested too deeply.
    pub fn new(session: &'a mut SessionState) -> Result<Self, Report> {
        let depth = session.calls.deeper()?;
        let outer = Outer {
            statement: take(&mut session.statement),
            transition_tables: take(&mut session.transition_tables),
            steps: take(&mut session.calls.steps),
            trigger_depth: session.calls.trigger_depth,
            schema_event: Weak::clone(&session.schema_event),
            contexts: session.entered.len(),
        };
        Ok(Self { session, outer, _depth: depth })
    }

    /// Takes on a routine's own role and settings; answers whether it has any.
    pub fn enter(&mut self, routine: &Routine) -> Result<bool, Report> {
        definer::enter(self.session, routine)
    }
}

impl Deref for CallFrame<'_> {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        self.session
    }
}

impl DerefMut for CallFrame<'_> {
    fn deref_mut(&mut self) -> &mut SessionState {
        self.session
    }
}

impl Drop for CallFrame<'_> {
    fn drop(&mut self) {
        let (session, outer) = (&mut *self.session, &mut self.outer);
        definer::leave_to(session, outer.contexts);
        std::mem::swap(&mut session.statement, &mut outer.statement);
        std::mem::swap(&mut session.transition_tables, &mut outer.transition_tables);
        session.calls.steps = take(&mut outer.steps);
        session.calls.passes_transaction = false;
        session.calls.trigger_depth = outer.trigger_depth;
        session.schema_event = take(&mut outer.schema_event);
    }
}
