//! Routine signatures for the binder: how a routine is called and what it returns.

use std::sync::Arc;

use catalog::objects::operators::{CastMethod, Operator};
use catalog::objects::routines::{
    ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Volatility,
};
use catalog::state::CatalogState;
use common::composites::{RowDefinition, RowType};
use common::ids::Oid;
use common::ranges::RangeKind;
use common::types::{Scalar, SqlType};
use functions::context::CastContext;
use functions::routines::{Callee, Parameter, Routine as Callable, Routines, SqlBody};
use functions::user_casts::{Method, UserCast, UserCasts};

use crate::built_in::functions::name as function_name;

/// All of a catalog but triggers' functions, which nobody calls; with the operators and casts that
/// are made of functions.
pub fn all(state: &CatalogState) -> Routines {
    with_changed(Routines::default(), state, state.routines().map(|routine| routine.oid))
}

/// The same, given those of another state.
pub fn updated(routines: &Routines, old: &CatalogState, state: &CatalogState) -> Routines {
    with_changed(routines.clone(), state, state.changed_routines(old))
}

fn with_changed(
    mut routines: Routines,
    state: &CatalogState,
    changed: impl IntoIterator<Item = Oid>,
) -> Routines {
    let schema_name =
        |oid: Oid| state.schema(oid).map(|schema| schema.name.clone()).unwrap_or_default();
    for oid in changed {
        let routine = state.routine(oid).filter(|routine| !is_trigger(routine));
        routines.set(oid, routine.map(|routine| signature(routine, schema_name(routine.schema))));
    }
    let callee = |oid: Oid| match routines.by_oid(oid) {
        Some(routine) => Some(Callee::Routine(Arc::clone(routine))),
        None => function_name(oid).map(|name| Callee::BuiltIn(name.to_owned())),
    };
    let operators = state.operators().map(|operator| functions::routines::Operator {
        signature: operator_signature(operator, schema_name(operator.schema)),
        function: operator.function.as_ref().and_then(|function| callee(function.oid)),
    });
    // A cast of a domain is only listed in pg_cast: its values are cast as those of its base type.
    let casts =
        state.casts().filter(|cast| cast.from.alias_oid().or(cast.to.alias_oid()).is_none());
    let casts = casts.filter_map(|cast| {
        let method = match cast.method {
            CastMethod::Relabel => Method::Relabel,
            CastMethod::ThroughText => Method::ThroughText,
            CastMethod::Function(oid) => Method::Function(
                callee(oid)?,
                state.routine(oid).map_or(1, |routine| routine.inputs().count()),
            ),
        };
        let context = match cast.context {
            catalog::objects::operators::CastContext::Implicit => CastContext::Implicit,
            catalog::objects::operators::CastContext::Assignment => CastContext::Assignment,
            catalog::objects::operators::CastContext::Explicit => CastContext::Explicit,
        };
        Some(UserCast { from: cast.from, to: cast.to, context, method })
    });
    let casts = UserCasts::new(casts.chain(of_typed_tables(state)));
    let operators: Vec<_> = operators.collect();
    routines.with_operators(operators, casts)
}

/// The rows of a table that was made of a type are that type's.
fn of_typed_tables(state: &CatalogState) -> impl Iterator<Item = UserCast> + '_ {
    state.typed_tables().filter_map(|table| {
        let to = state.user_type(table.of_type?)?.value_type();
        let from = state.user_types().of_relation(table.oid)?.value_type();
        Some(UserCast { from, to, context: CastContext::Implicit, method: Method::ByColumns })
    })
}

/// An operator as a function of its operands.
fn operator_signature(operator: &Operator, schema: String) -> Callable {
    let parameter = |ty: &RoutineType| Parameter {
        name: None,
        ty: called_type(ty),
        default: None,
        domain: None,
        is_input: true,
    };
    Callable {
        oid: operator.oid,
        schema,
        name: operator.name.clone(),
        is_procedure: false,
        is_aggregate: false,
        same_as: None,
        direct_arguments: 0,
        parameters: operator.operands().map(parameter).collect(),
        is_variadic: false,
        result: called_type(
            &operator
                .function
                .as_ref()
                .map_or(RoutineType::Value(Scalar::Void.into()), |function| {
                    function.result.clone()
                }),
        ),
        outputs: Vec::new(),
        result_domain: None,
        returns_set: false,
        column: None,
        is_strict: false,
        is_immutable: false,
        is_volatile: true,
        sql: None,
        is_constructor: false,
    }
}

/// Whether it is one for triggers.
pub(crate) fn is_trigger(routine: &Routine) -> bool {
    matches!(&routine.result, RoutineType::Pseudo(name)
        if name == "trigger" || name == "event_trigger")
}

/// The arguments that a caller gives: a procedure's are all of them.
pub fn inputs(routine: &Routine) -> impl Iterator<Item = (usize, &RoutineArgument)> {
    let is_procedure = routine.kind == RoutineKind::Procedure;
    routine
        .arguments
        .iter()
        .enumerate()
        .filter(move |(_, argument)| is_procedure || argument.mode.is_input())
}

fn signature(routine: &Routine, schema: String) -> Callable {
    let parameters = inputs(routine).map(|(_, argument)| Parameter {
        name: argument.name.clone(),
        ty: called_type(&argument.ty),
        default: argument.default.clone(),
        domain: argument.domain,
        is_input: argument.mode.is_input(),
    });
    let (result, column) = result(routine);
    let outputs = routine.outputs().map(|output| called_type(&output.ty)).collect::<Vec<_>>();
    Callable {
        oid: routine.oid,
        schema,
        name: routine.name.clone(),
        is_procedure: routine.kind == RoutineKind::Procedure,
        is_aggregate: routine.kind == RoutineKind::Aggregate,
        same_as: routine.aggregate.as_ref().and_then(|aggregate| aggregate.same_as.clone()),
        direct_arguments: routine.aggregate.as_ref().map_or(0, |it| it.kind.direct_arguments()),
        parameters: parameters.collect(),
        is_variadic: routine
            .arguments
            .iter()
            .any(|argument| argument.mode == ArgumentMode::Variadic),
        result: called_type(&result),
        outputs: if outputs.len() > 1 || routine.kind == RoutineKind::Procedure {
            outputs
        } else {
            Vec::new()
        },
        result_domain: routine
            .outputs()
            .next()
            .map_or(routine.result_domain, |output| output.domain),
        returns_set: routine.returns_set,
        column,
        is_strict: routine.is_strict,
        is_immutable: routine.volatility == Volatility::Immutable,
        is_volatile: routine.volatility == Volatility::Volatile,
        sql: (routine.language == "sql" && !is_apart(routine))
            .then(|| SqlBody { text: routine.body.clone(), resolved: routine.resolved.clone() }),
        is_constructor: constructed(routine).is_some(),
    }
}

/// A type as the binder has it.
pub fn called_type(ty: &RoutineType) -> functions::routines::RoutineType {
    match ty {
        RoutineType::Value(ty) => functions::routines::RoutineType::Value(*ty),
        RoutineType::Pseudo(name) => functions::routines::RoutineType::Polymorphic(name.clone()),
    }
}

/// The type of the result, and the name of its only column: output arguments are a row, unless
/// there is one alone.
pub fn result(routine: &Routine) -> (RoutineType, Option<String>) {
    let outputs: Vec<&RoutineArgument> = routine.outputs().collect();
    match outputs.as_slice() {
        [] => (routine.result.clone(), None),
        [only] if routine.kind != RoutineKind::Procedure => (only.ty.clone(), only.name.clone()),
        all => {
            let columns = all.iter().enumerate().map(|(at, argument)| {
                let ty = match &argument.ty {
                    RoutineType::Value(ty) => *ty,
                    RoutineType::Pseudo(_) => SqlType::from(Scalar::Text),
                };
                (argument.name.clone().unwrap_or_else(|| format!("column{}", at + 1)), ty)
            });
            let row = RowType::intern(RowDefinition::anonymous(columns));
            (RoutineType::Value(Scalar::Row(row).into()), None)
        }
    }
}

/// What SET says of a function: names and values.
pub fn settings(routine: &Routine) -> Vec<(String, String)> {
    let parts = |option: &String| {
        let (name, value) = option.strip_prefix("SET ")?.split_once(" TO ")?;
        let name = name.replace('"', "");
        let value = setting_value(value, name == "search_path");
        // The names with capitals are among those that are reported.
        let spelled = crate::settings::Settings::reported_name(&name).map(str::to_owned);
        Some((spelled.unwrap_or(name), value))
    };
    routine.options.iter().filter_map(parts).collect()
}

/// The text of a stored list of values. In a list of names, each string is one name.
fn setting_value(list: &str, has_names: bool) -> String {
    let (mut values, mut pieces) = (Vec::new(), list.split(", "));
    while let Some(piece) = pieces.next() {
        let escaped = piece.strip_prefix("E'");
        let Some(start) = escaped.or_else(|| piece.strip_prefix('\'')) else {
            values.push(piece.to_owned());
            continue;
        };
        // A string goes on until it has its closing quote; those inside are doubled.
        let mut text = start.to_owned();
        let mut quotes = start.matches('\'').count();
        while quotes % 2 == 0
            && let Some(more) = pieces.next()
        {
            quotes += more.matches('\'').count();
            text = text + ", " + more;
        }
        text.pop();
        let text = text.replace("''", "'");
        let text = if escaped.is_some() { text.replace("\\\\", "\\") } else { text };
        values.push(if has_names { types::text::quoting::quote_ident(&text) } else { text });
    }
    values.join(", ")
}

/// Whether a routine runs as its owner, or with settings of its own: its body means something else
/// than the same text inlined at its call.
pub fn is_apart(routine: &Routine) -> bool {
    routine.options.iter().any(|option| option == "SECURITY DEFINER" || option.starts_with("SET "))
}

/// The language of constructors, which no user's function has.
pub const INTERNAL: &str = "internal";

/// The type of ranges that a function came with.
pub fn constructed(routine: &Routine) -> Option<Oid> {
    let RoutineType::Value(result) = routine.result else { return None };
    let RangeKind::Made(of) = result.scalar.range_kind()? else { return None };
    (routine.language == INTERNAL).then_some(of.definition().range.oid)
}
