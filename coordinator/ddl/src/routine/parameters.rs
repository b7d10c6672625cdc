//! Validation of the parameters of a routine.

use catalog::objects::routines::{ArgumentMode, RoutineArgument, RoutineType};
use common::error::Report;
use common::sqlstate::SqlState;

const OF_ELEMENTS: [&str; 6] =
    ["anyelement", "anyarray", "anynonarray", "anyenum", "anyrange", "anymultirange"];

const COMPATIBLE: [&str; 5] = [
    "anycompatible",
    "anycompatiblearray",
    "anycompatiblenonarray",
    "anycompatiblerange",
    "anycompatiblemultirange",
];

/// Why arguments of these types do not determine a polymorphic type; `None` if they do.
pub(super) fn undetermined(wanted: &RoutineType, arguments: &[RoutineType]) -> Option<String> {
    let RoutineType::Pseudo(name) = wanted else { return None };
    let sources: &[&str] = match name.as_str() {
        "anyrange" | "anymultirange" => &OF_ELEMENTS[4..],
        "anycompatiblerange" | "anycompatiblemultirange" => &COMPATIBLE[3..],
        name if OF_ELEMENTS.contains(&name) => &OF_ELEMENTS,
        name if COMPATIBLE.contains(&name) => &COMPATIBLE,
        _ => return None,
    };
    let determines = |ty: &RoutineType| {
        let RoutineType::Pseudo(name) = ty else { return false };
        sources.contains(&name.as_str())
    };
    if arguments.iter().any(determines) {
        return None;
    }
    let list = match sources {
        [first, second] => format!("{first} or {second}"),
        [many @ .., last] => format!("{}, or {last}", many.join(", ")),
        [] => String::new(),
    };
    Some(format!("A result of type {name} requires at least one input of type {list}."))
}

/// 42P13 for parameters that conflict, or a result type that they do not determine.
pub(super) fn check(arguments: &[RoutineArgument], result: &RoutineType) -> Result<(), Report> {
    let wrong = |message: &str| Err(Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
    let (mut has_default, mut variadic) = (false, false);
    for (at, argument) in arguments.iter().enumerate() {
        // What only goes in and what only comes out may share a name.
        let same_side = |other: &RoutineArgument| {
            let (one, other) = (argument.mode, other.mode);
            one.is_input() && other.is_input() || one.is_output() && other.is_output()
        };
        if let Some(name) = argument.name.as_ref().filter(|name| !name.is_empty())
            && arguments[..at]
                .iter()
                .any(|other| other.name.as_ref() == Some(name) && same_side(other))
        {
            return wrong(&format!("parameter name \"{name}\" used more than once"));
        }
        if !argument.mode.is_input() {
            continue;
        }
        if variadic {
            return wrong("VARIADIC parameter must be the last input parameter");
        }
        if argument.mode == ArgumentMode::Variadic {
            variadic = true;
            let is_array = match &argument.ty {
                RoutineType::Value(ty) => ty.is_array,
                RoutineType::Pseudo(name) => {
                    matches!(name.as_str(), "any" | "anyarray" | "anycompatiblearray")
                }
            };
            if !is_array {
                return wrong("VARIADIC parameter must be an array");
            }
        }
        if has_default && argument.default.is_none() {
            return wrong(
                "input parameters after one with a default value must also have defaults",
            );
        }
        has_default |= argument.default.is_some();
    }
    let inputs: Vec<RoutineType> =
        arguments.iter().filter(|a| a.mode.is_input()).map(|a| a.ty.clone()).collect();
    let outputs =
        arguments.iter().filter(|a| a.mode.is_output() && !a.mode.is_input()).map(|a| &a.ty);
    match std::iter::once(result).chain(outputs).find_map(|ty| undetermined(ty, &inputs)) {
        Some(detail) => Err(Report::new(
            SqlState::INVALID_FUNCTION_DEFINITION,
            "cannot determine result data type",
        )
        .with_detail(detail)),
        None => Ok(()),
    }
}
