//! User-defined functions and procedures as SQL text: what `pg_get_functiondef`,
//! `pg_get_function_arguments` and `pg_get_function_result` return.

use std::fmt::Write as _;

use binder::Binder;
use catalog::objects::routines::{
    AggregateKind, ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Volatility,
};
use functions::context::ParameterTypes;
use printer::Printer;
use schema::built_in::objects;
use schema::names;
use syntax::lexer::with_quoted_begin;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;
use crate::definition_text;

/// As `pg_get_function_arguments` answers; without `defaults`, as
/// `pg_get_function_identity_arguments` does.
pub(crate) fn arguments(system: &SystemContext, routine: &Routine, defaults: bool) -> String {
    let shown = routine.arguments.iter().filter(|argument| argument.mode != ArgumentMode::Table);
    // A procedure's are never without their mode.
    let mode = |argument: &RoutineArgument| {
        if routine.kind == RoutineKind::Procedure && argument.mode == ArgumentMode::In {
            "IN "
        } else {
            ""
        }
    };
    let all: Vec<String> = shown
        .map(|argument| format!("{}{}", mode(argument), shown_argument(system, argument, defaults)))
        .collect();
    let Some(aggregate) =
        routine.aggregate.as_ref().filter(|aggregate| aggregate.kind != AggregateKind::Normal)
    else {
        return all.join(", ");
    };
    // Where the last direct argument is variadic, it is the aggregated one too.
    let (direct, aggregated) = all.split_at(aggregate.kind.direct_arguments().min(all.len()));
    let aggregated =
        if aggregated.is_empty() { &direct[direct.len().saturating_sub(1)..] } else { aggregated };
    format!("{} ORDER BY {}", direct.join(", "), aggregated.join(", ")).trim_start().to_owned()
}

/// A type's name, qualified unless the search path finds it.
fn type_name(system: &SystemContext, ty: &RoutineType) -> String {
    let made = if let RoutineType::Value(ty) = ty { system.user_type_name(ty.oid()) } else { None };
    made.unwrap_or_else(|| if ty.name() == "any" { quote_ident("any") } else { ty.name() })
}

fn shown_argument(system: &SystemContext, argument: &RoutineArgument, defaults: bool) -> String {
    let mode = match argument.mode {
        ArgumentMode::In | ArgumentMode::Table => "",
        ArgumentMode::Out => "OUT ",
        ArgumentMode::InOut => "INOUT ",
        ArgumentMode::Variadic => "VARIADIC ",
    };
    let name =
        argument.name.as_ref().map(|name| format!("{} ", quote_ident(name))).unwrap_or_default();
    let mut shown = format!("{mode}{name}{}", type_name(system, &argument.ty));
    if let Some(default) = argument.default.as_ref().filter(|_| defaults) {
        let ty = if let RoutineType::Value(ty) = &argument.ty { Some(*ty) } else { None };
        let _ = write!(
            shown,
            " DEFAULT {}",
            definition_text::expression(system, &[], default, ty, false).text
        );
    }
    shown
}

/// As `pg_get_function_result` answers; nothing for a procedure.
pub(crate) fn result(system: &SystemContext, routine: &Routine) -> Option<String> {
    let columns: Vec<String> = routine
        .arguments
        .iter()
        .filter(|a| a.mode == ArgumentMode::Table)
        .map(|column| shown_argument(system, column, false))
        .collect();
    if routine.kind == RoutineKind::Procedure {
        return None;
    }
    if !columns.is_empty() {
        return Some(format!("TABLE({})", columns.join(", ")));
    }
    Some(format!(
        "{}{}",
        if routine.returns_set { "SETOF " } else { "" },
        type_name(system, &routine.result)
    ))
}

/// As `pg_get_functiondef` answers.
pub(crate) fn definition(system: &SystemContext, routine: &Routine) -> String {
    let word = if routine.kind == RoutineKind::Procedure { "PROCEDURE" } else { "FUNCTION" };
    let name = names::qualified(
        objects::schema_name(&system.catalog, routine.schema).unwrap_or_default(),
        &routine.name,
    );
    let mut out =
        format!("CREATE OR REPLACE {word} {name}({})\n", arguments(system, routine, true));
    if let Some(result) = result(system, routine) {
        let _ = writeln!(out, " RETURNS {result}");
    }
    let _ = writeln!(out, " LANGUAGE {}", routine.language);
    let option = |word: &str| {
        routine.options.iter().find(|option| option.starts_with(word)).map(String::as_str)
    };
    let volatility = match routine.volatility {
        Volatility::Immutable => Some("IMMUTABLE"),
        Volatility::Stable => Some("STABLE"),
        Volatility::Volatile => None,
    };
    let strict = routine.is_strict.then_some("STRICT");
    let attributes = [
        volatility,
        option("PARALLEL"),
        strict,
        option("SECURITY"),
        option("LEAKPROOF"),
        option("COST"),
        option("ROWS"),
    ];
    let attributes: Vec<&str> = attributes.into_iter().flatten().collect();
    if !attributes.is_empty() {
        let _ = writeln!(out, " {}", attributes.join(" "));
    }
    for setting in routine.options.iter().filter(|option| option.starts_with("SET ")) {
        let _ = writeln!(out, " {setting}");
    }
    let tag = format!("${}$", word.to_lowercase());
    let body =
        standard_body(system, routine).unwrap_or_else(|| format!("AS {tag}{}{tag}", routine.body));
    let _ = writeln!(out, "{body}");
    out
}

/// As `pg_get_function_sqlbody` answers. pg_dump writes this in place of a string, so a restore
/// resolves the body again. A body that reads another session's temporary table stays a string.
pub(crate) fn standard_body(system: &SystemContext, routine: &Routine) -> Option<String> {
    let (view, settings) = (system.schema_view(), &system.settings);
    let signature =
        settings.routines.by_oid(routine.oid).filter(|_| !routine.resolved.is_empty())?;
    let (parameters, mut statements) = (ParameterTypes::default(), String::new());
    for stored in &routine.resolved {
        let query = Binder::new(view, settings, &parameters).body_statement(stored)?;
        statements += &Printer::new(view, settings, false).body_statement(&query, signature);
        statements.push('\n');
    }
    Some(format!("BEGIN ATOMIC\n{}END", with_quoted_begin(&statements)?))
}
