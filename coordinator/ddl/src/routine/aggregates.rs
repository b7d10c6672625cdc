//! CREATE AGGREGATE.

use binder::expr::type_name;
use catalog::objects::routines::{
    Aggregate, AggregateKind, ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType,
    Step, Volatility,
};
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use compiler::IndexPart;
use functions::context::{ExprContext, ParameterTypes};
use functions::resolve::routines::{Chosen, choose, concrete};
use schema::built_in::functions::any_function_named;
use schema::names::split_name;
use schema::routine_signatures::called_type;
use syntax::ast::{Call, Expr, Literal, ObjectName};
use syntax::statement::aggregate::CreateAggregate;
use types::text::quoting::quote_ident;

use crate::lookup::context::DdlContext;
use crate::lookup::signatures::routine_type;
use crate::lookup::support_functions::{Callee, called_name, exact_function, function_of_oid};
use crate::routine::parameters::undetermined;
use crate::routine::routines::argument;

/// The aggregates whose state only built-in functions understand, by their final function.
const OF_LAST_FUNCTIONS: &str = include_str!("aggregates_of_last_functions.txt");

fn wrong(message: impl Into<String>) -> Report {
    Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

/// The aggregate, without name and oid.
pub(super) fn definition(
    context: &DdlContext,
    create: &CreateAggregate,
) -> Result<Routine, Report> {
    let state = create.state.as_ref().ok_or_else(|| wrong("aggregate stype must be specified"))?;
    let state = routine_type(context, state)?;
    let transition =
        create.transition.as_ref().ok_or_else(|| wrong("aggregate sfunc must be specified"))?;
    let arguments = create.arguments.iter().map(|given| argument(context, given));
    let arguments = arguments.collect::<Result<Vec<RoutineArgument>, _>>()?;
    let types: Vec<RoutineType> = arguments.iter().map(|argument| argument.ty.clone()).collect();
    let direct = create.direct.unwrap_or(0);
    let kind = match create.direct {
        None => AggregateKind::Normal,
        Some(direct) if create.is_hypothetical => AggregateKind::Hypothetical(direct),
        Some(direct) => AggregateKind::OrderedSet(direct),
    };
    let (aggregate, result) = if state == RoutineType::Pseudo("internal".into()) {
        of_server(create, transition, &types, kind)?
    } else {
        if let Some(detail) = undetermined(&state, &types) {
            return Err(wrong("cannot determine transition data type").with_detail(detail));
        }
        let collected = &types[direct.min(types.len())..];
        let given: Vec<RoutineType> = std::iter::once(&state).chain(collected).cloned().collect();
        let transition = called(context, transition, &given, &arguments)?;
        check_transition(create, &transition, &state, collected)?;
        if let (Some(initial), RoutineType::Value(ty)) = (&create.initial, &state) {
            check_initial(context, initial, *ty)?;
        }
        let last = match &create.last {
            Some(last) => {
                let rest = if create.last_takes_arguments {
                    &types[..]
                } else {
                    &types[..direct.min(types.len())]
                };
                let given: Vec<RoutineType> =
                    std::iter::once(&state).chain(rest).cloned().collect();
                Some(called(context, last, &given, &[])?)
            }
            None => None,
        };
        let result = last.as_ref().map_or_else(|| state.clone(), |last| last.result.clone());
        let aggregate = Aggregate {
            transition: transition.step,
            state,
            last: last.map(|last| last.step),
            last_takes_arguments: create.last_takes_arguments,
            initial: create.initial.clone(),
            kind,
            same_as: None,
        };
        (aggregate, result)
    };
    Ok(Routine {
        oid: Oid(0),
        schema: Oid(0),
        name: String::new(),
        kind: RoutineKind::Aggregate,
        arguments,
        result,
        returns_set: false,
        language: "internal".into(),
        body: "aggregate_dummy".into(),
        volatility: Volatility::Immutable,
        is_strict: false,
        options: Vec::new(),
        result_domain: None,
        knows_refcursor: true,
        resolved: Vec::new(),
        aggregate: Some(Box::new(aggregate)),
    })
}

/// An aggregate over a state that only built-in functions understand: an alias of the aggregate
/// that consists of the same functions.
fn of_server(
    create: &CreateAggregate,
    transition: &ObjectName,
    types: &[RoutineType],
    kind: AggregateKind,
) -> Result<(Aggregate, RoutineType), Report> {
    let (transition, last) =
        (called_name(transition), create.last.as_ref().map(called_name).unwrap_or_default());
    let known = OF_LAST_FUNCTIONS.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut words = line.split(' ');
        let found = words.next() == Some(&transition) && words.next() == Some(&last);
        found.then(|| Some((words.next()?, words.next()?)))?
    });
    let (same_as, result) = known.ok_or_else(|| {
        Report::unsupported(format!("an aggregate over a state of type internal by {transition}"))
    })?;
    let result = match result {
        "-" => types.last().cloned().unwrap_or(RoutineType::Pseudo("anyelement".into())),
        name if name.starts_with("any") => RoutineType::Pseudo(name.to_owned()),
        name => {
            let tree = syntax::parse::parse_type(name)?;
            let ty = type_name::sql_type(&tree, &functions::context::SessionSettings::default())
                .map_err(|error| error.report())?;
            RoutineType::Value(ty)
        }
    };
    let step = |name: &str| Step {
        oid: any_function_named(name).unwrap_or(Oid(0)),
        name: name.to_owned(),
        is_strict: false,
    };
    let aggregate = Aggregate {
        transition: step(&transition),
        state: RoutineType::Pseudo("internal".into()),
        last: Some(step(&last)),
        last_takes_arguments: create.last_takes_arguments,
        initial: None,
        kind,
        same_as: Some(same_as.to_owned()),
    };
    Ok((aggregate, result))
}

fn check_transition(
    create: &CreateAggregate,
    transition: &SupportFunction,
    state: &RoutineType,
    collected: &[RoutineType],
) -> Result<(), Report> {
    if let (RoutineType::Value(wanted), RoutineType::Value(found)) = (state, &transition.result)
        && wanted.without_typmod() != found.without_typmod()
    {
        let name = create.transition.as_ref().map(called_name).unwrap_or_default();
        let message = format!("return type of transition function {name} is not {}", state.name());
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if transition.step.is_strict
        && create.initial.is_none()
        && collected.first().is_none_or(|first| base_type(first) != base_type(state))
    {
        return Err(wrong(
            "must not omit initial value when transition function is strict and transition type \
             is not compatible with input type",
        ));
    }
    Ok(())
}

fn check_initial(context: &DdlContext, initial: &str, ty: SqlType) -> Result<(), Report> {
    let tree = Expr::string(initial).cast(type_name::name_of(ty)?);
    compiler::bind_index_part(&tree, &[], IndexPart::Expression, &context.settings)?;
    Ok(())
}

/// A support function of an aggregate, with its result type.
struct SupportFunction {
    step: Step,
    result: RoutineType,
}

/// The function that these types mean now.
fn called(
    context: &DdlContext,
    function: &ObjectName,
    types: &[RoutineType],
    arguments: &[RoutineArgument],
) -> Result<SupportFunction, Report> {
    if let Some(exact) = exact_function(context, function, types)? {
        return Ok(of_callee(context, function, exact));
    }
    let is_polymorphic = types.iter().any(|ty| matches!(ty, RoutineType::Pseudo(_)));
    if is_polymorphic && let Some(found) = taking_base_types(context, function, types)? {
        return Ok(of_callee(context, function, found));
    }
    let values: Option<Vec<SqlType>> = types
        .iter()
        .map(|ty| if let RoutineType::Value(ty) = ty { Some(*ty) } else { None })
        .collect();
    let (schema, name) = split_name(function)?;
    let settings = &context.settings;
    let known = settings.routines.named(&settings.search_path, schema.as_deref(), &name);
    let parameters = ParameterTypes::default();
    let cx = ExprContext { settings, parameters: &parameters };
    let is_spread = arguments.last().is_some_and(|last| last.mode == ArgumentMode::Variadic);
    if let Some(values) = &values
        && let Chosen::Routine { routine, .. } =
            choose(&cx, &known, schema.is_none().then_some(&*name), values, &[], is_spread)
        && let Some(found) = function_of_oid(context, routine.oid)
    {
        let parameters: Vec<_> = found.types.iter().map(called_type).collect();
        let result = concrete(&parameters, &called_type(&found.result), values)
            .map_or(found.result.clone(), RoutineType::Value);
        return Ok(of_callee(context, function, Callee { result, ..found }));
    }
    let missing = || {
        let list: Vec<String> = types.iter().map(RoutineType::name).collect();
        Report::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {}({}) does not exist", function.dotted(), list.join(", ")),
        )
    };
    let oid = any_function_named(&name).ok_or_else(missing)?;
    let result = match values {
        // Of a polymorphic aggregate.
        None => types[0].clone(),
        Some(values) => {
            let nulls = values
                .iter()
                .map(|ty| Ok(Expr::from(Literal::Null).cast(type_name::name_of(*ty)?)));
            let call = Call::new(function.clone(), nulls.collect::<Result<Vec<_>, Report>>()?);
            let bound =
                compiler::bind_index_part(&call.into(), &[], IndexPart::Expression, settings)
                    .map_err(|_| missing())?;
            RoutineType::Value(bound.ty.without_typmod())
        }
    };
    let step = Step {
        oid,
        name: format!("pg_catalog.{}", quote_ident(&name)),
        is_strict: functions::resolve::is_strict(&name),
    };
    Ok(SupportFunction { step, result })
}

/// The function that takes these types when domains count as their base types. Overload resolution
/// does the same for types that are not polymorphic.
fn taking_base_types(
    context: &DdlContext,
    function: &ObjectName,
    types: &[RoutineType],
) -> Result<Option<Callee>, Report> {
    let ((schema, name), settings) = (split_name(function)?, &context.settings);
    let known = settings.routines.named(&settings.search_path, schema.as_deref(), &name);
    let mut known = known.iter().filter_map(|routine| function_of_oid(context, routine.oid));
    Ok(known.find(|found| found.types.iter().map(base_type).eq(types.iter().map(base_type))))
}

fn base_type(ty: &RoutineType) -> RoutineType {
    match ty {
        RoutineType::Value(ty) => RoutineType::Value(ty.without_alias().without_typmod()),
        RoutineType::Pseudo(_) => ty.clone(),
    }
}

fn of_callee(context: &DdlContext, function: &ObjectName, callee: Callee) -> SupportFunction {
    let schema =
        context.state.routine(callee.oid).and_then(|routine| context.state.schema(routine.schema));
    let schema = schema.map_or("pg_catalog".to_owned(), |schema| quote_ident(&schema.name));
    // With its schema, so that it is the same one whatever the search path of a caller.
    let name = format!("{schema}.{}", quote_ident(&called_name(function)));
    SupportFunction {
        step: Step { oid: callee.oid, name, is_strict: callee.is_strict },
        result: callee.result,
    }
}
