//! A session's cache of compiled functions, and the executor's entry point to them.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::routines::Routine;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use compiler::bound::BoundCall;
use executor::hosts::{RoutineHost, Running};
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::triggers::firing::Firing;
use executor::triggers::schema_events::EventFiring;
use functions::routines::Invocation;
use parking_lot::Mutex;

use crate::call::{self, Ready};
use crate::event_trigger;
use crate::program_start::ProgramStart;
use crate::trigger::{self, ReadyTrigger};

/// Functions, and triggers, that a session keeps compiled.
pub(crate) const PROGRAMS_MAX: usize = 1_000;

/// One session's compiled functions.
#[derive(Default)]
pub struct Programs {
    pub(crate) functions: Mutex<HashMap<Oid, Vec<Arc<Ready>>>>,
    pub(crate) triggers: Mutex<HashMap<Oid, Arc<ReadyTrigger>>>,
}

impl Programs {
    /// Keeps a trigger's compiled function.
    pub(crate) fn keep_trigger(&self, trigger: Oid, ready: &Arc<ReadyTrigger>) {
        let mut triggers = self.triggers.lock();
        if triggers.len() >= PROGRAMS_MAX {
            triggers.clear();
        }
        triggers.insert(trigger, Arc::clone(ready));
    }
}

impl RoutineHost for Programs {
    fn call<'a>(
        &'a self,
        session: &'a mut SessionState,
        invocation: &'a Invocation,
        arguments: Vec<Datum>,
    ) -> Running<'a, Datum> {
        call::run(self, session, invocation, arguments)
    }

    fn call_procedure<'a>(
        &'a self,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        call: &'a BoundCall,
        parameters: &'a [Datum],
    ) -> Running<'a, StatementResult> {
        Box::pin(async move {
            let start = ProgramStart::of(session);
            let result = call::procedure(self, session, prepared, call, parameters).await;
            result.map_err(|error| start.failure(session, error))
        })
    }

    fn fire<'a>(
        &'a self,
        session: &'a mut SessionState,
        firing: &'a Firing<'a>,
    ) -> Running<'a, Option<Vec<Datum>>> {
        trigger::run(self, session, firing)
    }

    fn fire_event<'a>(
        &'a self,
        session: &'a mut SessionState,
        function: Oid,
        firing: Arc<EventFiring>,
    ) -> Running<'a, ()> {
        Box::pin(event_trigger::run(session, function, firing))
    }

    fn validate(&self, session: &mut SessionState, routine: Routine) -> Result<(), Report> {
        call::check(session, routine)
    }
}
