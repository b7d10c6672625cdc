//! The functions that operators, casts and aggregates are made of, and what of these a function takes with it when it is dropped.

use std::sync::Arc;

use catalog::changes::Change;
use catalog::operators::{Cast, CastMethod};
use catalog::routines::{Routine, RoutineKind, RoutineType};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use schema::built_in::functions::built_in_function;
use schema::built_in::pg_type::{pseudo_type_name, type_oid};
use schema::names::split_name;
use schema::privileges::{check_routine, denied};
use sql::bind::ident_name;
use sqlparser::ast::ObjectName;

use crate::routines::shown;
use crate::{DdlContext, operators};

/// A function, one of the server's own or a user's.
#[derive(Clone, Debug)]
pub(super) struct Callee {
    pub(super) oid: Oid,
    pub(super) types: Vec<RoutineType>,
    pub(super) result: RoutineType,
    pub(super) returns_set: bool,
    pub(super) is_strict: bool,
}

/// The last part of a name.
pub(super) fn called_name(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(ident_name).unwrap_or_default()
}

/// 42501 unless the current role may make something that calls a function, which it names so.
pub(super) fn may_call(around: &DdlContext, function: Oid, name: &ObjectName) -> Result<(), Report> {
    let refused = |_| denied("function", &crate::user_types::plain(name));
    check_routine(&around.state, around.settings.role, function).map_err(refused)
}

/// The function that takes just these types.
pub(super) fn function_of_types(around: &DdlContext, name: &ObjectName, types: &[RoutineType]) -> Result<Callee, Report> {
    let missing = || {
        let list: Vec<String> = types.iter().map(RoutineType::name).collect();
        let name = crate::user_types::plain(name);
        Report::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", list.join(", ")))
    };
    exact_function(around, name, types)?.ok_or_else(missing)
}

/// The same, or nothing.
pub(super) fn exact_function(around: &DdlContext, name: &ObjectName, types: &[RoutineType]) -> Result<Option<Callee>, Report> {
    let (schema, bare) = split_name(name)?;
    let is_own = |schema: &str| schema == "pg_catalog";
    let schemas: Vec<&str> = match &schema {
        Some(schema) => vec![around.settings.schema_meant(schema)],
        None => around.settings.relation_schemas().collect(),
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
        let Some(schema) = around.state.schema_named(schema) else { continue };
        let takes =
            |routine: &&Arc<Routine>| routine.kind == RoutineKind::Function && routine.inputs().map(|argument| &argument.ty).eq(types);
        if let Some(routine) = around.state.routines_named(schema.oid, &bare).find(takes) {
            return Ok(Some(of_routine(routine)));
        }
    }
    Ok(None)
}

/// A user's function.
pub(super) fn function_of_oid(around: &DdlContext, oid: Oid) -> Option<Callee> {
    around.state.routine(oid).map(|routine| of_routine(routine))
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

/// What drops the casts from and to a type.
pub(super) fn casts_of_type(around: &DdlContext, ty: Oid) -> impl Iterator<Item = Change> {
    let is_of = move |cast: &&Arc<Cast>| [cast.from, cast.to].iter().any(|side| side.element().oid() == ty);
    around.state.casts().filter(is_of).map(|cast| Change::DropCast(cast.oid))
}

/// The operators of a schema and the casts that are made of its functions and types, each with its name in messages and the change that drops it.
pub(super) fn operators_and_casts_in(around: &DdlContext, schema: Oid) -> Vec<(Oid, String, Change)> {
    let state = &around.state;
    let is_there = |ty: SqlType| state.user_types().by_either_oid(ty.oid()).is_some_and(|(ty, _)| ty.schema == schema);
    let is_made_of = |cast: &&Arc<Cast>| {
        let function = if let CastMethod::Function(oid) = cast.method { state.routine(oid) } else { None };
        function.is_some_and(|routine| routine.schema == schema) || is_there(cast.from) || is_there(cast.to)
    };
    let casts = state.casts().filter(is_made_of);
    let casts = casts.map(|cast| (cast.oid, shown_cast(cast), Change::DropCast(cast.oid)));
    let operators = state.operators().filter(|operator| operator.schema == schema);
    let operators = operators
        .map(|operator| (operator.oid, format!("operator {}", operators::shown(around, operator)), Change::DropOperator(operator.oid)));
    operators.chain(casts).collect()
}

fn shown_cast(cast: &Cast) -> String {
    format!("cast from {} to {}", cast.from.plain_name(), cast.to.plain_name())
}

/// What is made of a function: each with its name in messages, and the change that drops it.
pub(super) fn made_of(around: &DdlContext, routine: Oid) -> Vec<(Oid, String, Vec<Change>)> {
    let mut found: Vec<(Oid, String, Vec<Change>)> = Vec::new();
    for operator in around.state.operators().filter(|operator| operator.function.as_ref().is_some_and(|function| function.oid == routine)) {
        found.push((operator.oid, format!("operator {}", operators::shown(around, operator)), operators::dropped(around, operator)));
    }
    for cast in around.state.casts().filter(|cast| cast.method == CastMethod::Function(routine)) {
        found.push((cast.oid, shown_cast(cast), vec![Change::DropCast(cast.oid)]));
    }
    for aggregate in crate::aggregates::made_of(around, routine) {
        found.push((aggregate.oid, format!("function {}", shown(aggregate)), vec![Change::DropRoutine(aggregate.oid)]));
    }
    found
}
