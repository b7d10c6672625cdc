//! Finding the built-in or user-defined function that implements an operator, a cast or a step of
//! an aggregate.

use std::sync::Arc;

use catalog::objects::routines::{Routine, RoutineKind, RoutineType};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use schema::built_in::functions::built_in_function;
use schema::built_in::pg_type::{pseudo_type_name, type_oid};
use schema::names::split_name;
use schema::privileges::{check_routine, denied};
use syntax::ast::ObjectName;

use crate::lookup::context::DdlContext;

/// A built-in or user-defined function.
#[derive(Clone, Debug)]
pub(crate) struct Callee {
    pub(crate) oid: Oid,
    pub(crate) types: Vec<RoutineType>,
    pub(crate) result: RoutineType,
    pub(crate) returns_set: bool,
    pub(crate) is_strict: bool,
}

/// The last part of a name.
pub(crate) fn called_name(name: &ObjectName) -> String {
    name.last().to_owned()
}

/// 42501 unless the current role may make something that calls a function, which it names so.
pub(crate) fn may_call(
    context: &DdlContext,
    function: Oid,
    name: &ObjectName,
) -> Result<(), Report> {
    let refused = |_| denied("function", &name.dotted());
    check_routine(&context.state, context.settings.role, function).map_err(refused)
}

/// The function that takes just these types.
pub(crate) fn function_of_types(
    context: &DdlContext,
    name: &ObjectName,
    types: &[RoutineType],
) -> Result<Callee, Report> {
    let missing = || {
        let list: Vec<String> = types.iter().map(RoutineType::name).collect();
        let name = name.dotted();
        Report::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {name}({}) does not exist", list.join(", ")),
        )
    };
    exact_function(context, name, types)?.ok_or_else(missing)
}

/// The same, or nothing.
pub(crate) fn exact_function(
    context: &DdlContext,
    name: &ObjectName,
    types: &[RoutineType],
) -> Result<Option<Callee>, Report> {
    let (schema, bare) = split_name(name)?;
    let is_own = |schema: &str| schema == "pg_catalog";
    let schemas: Vec<&str> = match &schema {
        Some(schema) => vec![context.settings.schema_meant(schema)],
        None => context.settings.relation_schemas().collect(),
    };
    for schema in schemas {
        if is_own(schema) {
            let oids: Vec<u32> = types.iter().map(|ty| type_oid(ty).0).collect();
            if let Some(own) = built_in_function(&bare, &oids) {
                return Ok(Some(Callee {
                    oid: own.oid,
                    types: types.to_vec(),
                    result: type_of(own.result),
                    returns_set: own.returns_set,
                    is_strict: own.is_strict,
                }));
            }
            continue;
        }
        let Some(schema) = context.state.schema_named(schema) else { continue };
        let takes = |routine: &&Arc<Routine>| {
            routine.kind == RoutineKind::Function
                && routine.inputs().map(|argument| &argument.ty).eq(types)
        };
        if let Some(routine) = context.state.routines_named(schema.oid, &bare).find(takes) {
            return Ok(Some(of_routine(routine)));
        }
    }
    Ok(None)
}

/// A user's function.
pub(crate) fn function_of_oid(context: &DdlContext, oid: Oid) -> Option<Callee> {
    context.state.routine(oid).map(|routine| of_routine(routine))
}

fn of_routine(routine: &Routine) -> Callee {
    Callee {
        oid: routine.oid,
        types: routine.inputs().map(|argument| argument.ty.clone()).collect(),
        result: routine.result.clone(),
        returns_set: routine.returns_set,
        is_strict: routine.is_strict,
    }
}

fn type_of(oid: u32) -> RoutineType {
    match SqlType::from_oid(Oid(oid)) {
        Some(ty) => RoutineType::Value(ty),
        None => RoutineType::Pseudo(pseudo_type_name(Oid(oid)).unwrap_or_default().to_owned()),
    }
}
