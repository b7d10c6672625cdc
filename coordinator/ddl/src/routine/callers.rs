//! The objects that are dropped with a routine.

use catalog::objects::routines::Routine;
use catalog::state::changes::Change;
use common::error::Report;
use executor::session::SessionState;

use crate::dependency::routine_dependents::{
    CalledObject, Removals, objects_built_on, triggers_calling,
};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::qualified_name;
use crate::routine::operators;

/// What is made of a function, or calls it, goes with it.
pub(crate) fn without_callers(
    session: &mut SessionState,
    context: &DdlContext,
    routine: &Routine,
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    let schema = context.state.schema(routine.schema);
    let name = schema.map_or_else(
        || routine.name.clone(),
        |schema| qualified_name(context, schema, &routine.name),
    );
    let described = format!("function {name}({})", routine.input_names().join(","));
    let mut gone = Removals::default();
    for (oid, name, changes) in objects_built_on(context, routine.oid) {
        gone.add(oid, name, &described, changes);
    }
    for operator in context
        .state
        .operators()
        .filter(|operator| operator.function.as_ref().is_some_and(|f| f.oid == routine.oid))
    {
        gone.add_callers(context, &operators::called(context, operator), Some(operator.oid))?;
    }
    for (table, trigger, name) in triggers_calling(context, routine.oid) {
        gone.add_trigger(
            &table,
            trigger,
            format!("trigger {name} on table {}", table.name),
            &described,
        );
    }
    let called = CalledObject { oid: routine.oid, described: described.clone() };
    gone.add_callers(context, &called, None)?;
    gone.decided(session, &described, cascade)
}
