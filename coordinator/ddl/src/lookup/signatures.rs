//! Finding user-defined routines and operators by name and argument types.

use std::sync::Arc;

use binder::expr::type_name::sql_type;
use catalog::objects::operators::Operator;
use catalog::objects::routines::{Routine, RoutineKind, RoutineType};
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::ast::{ObjectName, OperatorName, TypeName};
use syntax::statement::operator_and_cast::OperatorSignature;
use syntax::statement::routine::{ArgumentWord, RoutineName, RoutineWord};

use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::routine_signature;

/// Pseudo-types that functions here may have.
pub(crate) const PSEUDO_TYPES: [&str; 15] = [
    "trigger",
    "anyelement",
    "anyarray",
    "anynonarray",
    "anyenum",
    "anyrange",
    "anymultirange",
    "anycompatiblerange",
    "anycompatiblemultirange",
    "internal",
    "anycompatible",
    "anycompatiblearray",
    "anycompatiblenonarray",
    "any",
    "event_trigger",
];

pub(crate) fn routine_type(context: &DdlContext, ty: &TypeName) -> Result<RoutineType, Report> {
    let name = ty.built_in_name().filter(|_| !ty.is_array).unwrap_or_default().to_owned();
    if PSEUDO_TYPES.contains(&name.as_str()) {
        return Ok(RoutineType::Pseudo(name));
    }
    let ty: SqlType = match name.as_str() {
        "void" => Scalar::Void.into(),
        "record" => Scalar::Record.into(),
        _ => sql_type(ty, &context.settings).map_err(|error| error.report())?,
    };
    if ty.scalar == Scalar::Cstring {
        return Err(Report::unsupported(format!("the type {ty} in a signature")));
    }
    Ok(RoutineType::Value(ty.without_typmod()))
}

/// The routine that a statement names.
pub(crate) fn find_routine(
    context: &DdlContext,
    kind: RoutineWord,
    wanted: &RoutineName,
) -> Result<Arc<Routine>, Report> {
    context.refuse_other_database(&wanted.name)?;
    let (schema, name) = split_name(&wanted.name)?;
    let word = match kind {
        RoutineWord::Function => "function",
        RoutineWord::Procedure => "procedure",
        RoutineWord::Aggregate => "aggregate",
        RoutineWord::Routine => "routine",
    };
    let types = match &wanted.arguments {
        None => None,
        Some(arguments) => {
            let given = arguments.iter().filter(|argument| argument.mode != ArgumentWord::Out);
            Some(
                given
                    .map(|argument| routine_type(context, &argument.ty))
                    .collect::<Result<Vec<_>, _>>()?,
            )
        }
    };
    let schemas: Vec<&str> = match &schema {
        Some(schema) => vec![context.settings.schema_meant(schema)],
        None => context.settings.relation_schemas().collect(),
    };
    for schema in schemas.into_iter().filter_map(|schema| context.state.schema_named(schema)) {
        let fits =
            |routine: &&Arc<Routine>| types.as_ref().is_none_or(|types| routine.takes(types));
        let mut found = context.state.routines_named(schema.oid, &name).filter(fits);
        match (found.next(), found.next()) {
            (Some(_), Some(_)) => {
                return Err(Report::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    format!("{word} name \"{name}\" is not unique"),
                )
                .with_hint(format!(
                    "Specify the argument list to select the {word} unambiguously."
                )));
            }
            (Some(only), None) => {
                let is_kind = match kind {
                    RoutineWord::Routine => true,
                    RoutineWord::Function => only.kind == RoutineKind::Function,
                    RoutineWord::Procedure => only.kind == RoutineKind::Procedure,
                    RoutineWord::Aggregate => only.kind == RoutineKind::Aggregate,
                };
                if is_kind {
                    return Ok(Arc::clone(only));
                }
                return Err(of_other_kind(only, kind, word));
            }
            _ => {}
        }
    }
    let message = match types {
        None => format!("could not find a {word} named \"{}\"", wanted.name),
        Some(types) => {
            format!(
                "{word} {}({}) does not exist",
                wanted.name,
                types.iter().map(RoutineType::name).collect::<Vec<_>>().join(", ")
            )
        }
    };
    Err(Report::new(SqlState::UNDEFINED_FUNCTION, message))
}

/// The error of a statement about one kind of routine that names one of another.
fn of_other_kind(found: &Routine, wanted: RoutineWord, word: &str) -> Report {
    let wrong = |message: String| Report::new(SqlState::WRONG_OBJECT_TYPE, message);
    match (found.kind, wanted) {
        (RoutineKind::Aggregate, RoutineWord::Function) => {
            wrong(format!("\"{}\" is an aggregate function", found.name))
                .with_hint("Use DROP AGGREGATE to drop aggregate functions.")
        }
        (_, RoutineWord::Aggregate) => wrong(format!(
            "function {}({}) is not an aggregate",
            found.name,
            found.input_names().join(", ")
        )),
        _ => wrong(format!("{} is not a {word}", routine_signature(found))),
    }
}

/// The operator that a statement names.
pub(crate) fn find_operator(
    context: &DdlContext,
    wanted: &OperatorSignature,
) -> Result<Arc<Operator>, Report> {
    let type_of =
        |ty: &Option<TypeName>| ty.as_ref().map(|ty| routine_type(context, ty)).transpose();
    let operands = wanted.operands.iter().map(type_of).collect::<Result<Vec<_>, _>>()?;
    let (left, right) = match operands.as_slice() {
        [left, Some(right)] => (left, right),
        [_, None] => {
            return Err(Report::new(SqlState::SYNTAX_ERROR, "postfix operators are not supported"));
        }
        [_] => {
            return Err(Report::new(SqlState::SYNTAX_ERROR, "missing argument")
                .with_hint("Use NONE to denote the missing argument of a unary operator."));
        }
        _ => return Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \",\"")),
    };
    if let Some(schema) = &wanted.name.schema
        && context.state.schema_named(context.settings.schema_meant(schema)).is_none()
        && !lookup::schema_exists(schema)
    {
        return Err(Report::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{schema}\" does not exist"),
        ));
    }
    let schemas: Vec<&str> = match &wanted.name.schema {
        Some(schema) => vec![context.settings.schema_meant(schema)],
        None => context.settings.relation_schemas().collect(),
    };
    let symbol = if wanted.name.symbol == "!=" { "<>" } else { &wanted.name.symbol };
    let found = schemas
        .into_iter()
        .filter_map(|schema| context.state.schema_named(schema))
        .find_map(|schema| {
            let is_it = |operator: &&Arc<Operator>| {
                (operator.schema, operator.name.as_str(), &operator.left, &operator.right)
                    == (schema.oid, symbol, left, right)
            };
            context.state.operators().find(is_it)
        });
    let written = || match left {
        Some(left) => format!("{} {} {}", left.name(), wanted.name, right.name()),
        None => format!("{} {}", wanted.name, right.name()),
    };
    let missing = || {
        Report::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {}", written()))
    };
    found.cloned().ok_or_else(missing)
}

/// The schema that a new operator goes to.
pub(crate) fn operator_schema(context: &DdlContext, name: &OperatorName) -> Result<Oid, Report> {
    // The symbol is not an identifier, but belongs to a schema like any name.
    Ok(context.new_name(&ObjectName::new(name.schema.iter().chain([&name.symbol])), false)?.0.oid)
}
