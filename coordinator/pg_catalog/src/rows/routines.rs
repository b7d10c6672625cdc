//! Functions and procedures that users made, in pg_proc and as text.

use std::fmt::Write as _;
use std::sync::Arc;

use catalog::privileges::ObjectClass;
use catalog::routines::{AggregateKind, ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Step, Volatility};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::lookup::{self, PLPGSQL_LANGUAGE, SQL_LANGUAGE};
use schema::built_in::pg_type::type_oid;
use schema::built_in::{functions, objects};
use schema::names;
use types::quoting::quote_ident;

use super::{FALSE, NONE, NULL, Reading, Row, count, oid, text};
use crate::context::SystemContext;
use crate::definition_text;
use crate::roles::said_acl;

fn mode_letter(mode: ArgumentMode) -> &'static str {
    match mode {
        ArgumentMode::In => "i",
        ArgumentMode::Out => "o",
        ArgumentMode::InOut => "b",
        ArgumentMode::Variadic => "v",
        ArgumentMode::Table => "t",
    }
}

/// One row of pg_proc for each.
pub(super) fn pg_proc(reading: &Reading<'_>) -> Vec<Row> {
    reading.catalog.routines().map(|routine| row(reading.catalog, routine)).collect()
}

/// One row of pg_aggregate for each aggregate.
pub(super) fn pg_aggregate(reading: &Reading<'_>) -> Vec<Row> {
    // A step over a state of type internal is stored by its name alone.
    let step = |step: &Step| oid(if step.oid == Oid(0) { functions::aggregate_step(&step.name).unwrap_or(step.oid) } else { step.oid });
    let row = |routine: &Arc<Routine>| {
        let aggregate = routine.aggregate.as_ref()?;
        let kind = match aggregate.kind {
            AggregateKind::Normal => "n",
            AggregateKind::OrderedSet(_) => "o",
            AggregateKind::Hypothetical(_) => "h",
        };
        let mut row = vec![oid(routine.oid), text(kind), count(aggregate.kind.direct_arguments()), step(&aggregate.transition)];
        row.push(aggregate.last.as_ref().map_or(NONE, step));
        // Functions for parts of the rows, and for frames that move.
        row.extend(std::iter::repeat_n(NONE, 6));
        row.extend([Datum::Bool(aggregate.last_takes_arguments), FALSE, text("r"), text("r"), NONE, oid(type_oid(&aggregate.state))]);
        row.extend([Datum::Int4(0), NONE, Datum::Int4(0)]);
        row.push(aggregate.initial.as_ref().map_or(NULL, |initial| text(&**initial)));
        Some(row)
    };
    reading.catalog.routines().filter_map(row).collect()
}

fn row(catalog: &CatalogState, routine: &Routine) -> Row {
    let has = |word: &str| Datum::Bool(routine.options.iter().any(|option| option == word));
    let number = |word: &str, usual: f32| {
        let given = routine.options.iter().find_map(|option| option.strip_prefix(word)?.trim().parse().ok());
        Datum::Float4(given.unwrap_or(usual))
    };
    let inputs: Vec<&RoutineArgument> = routine.inputs().collect();
    let variadic = inputs.iter().find(|argument| argument.mode == ArgumentMode::Variadic);
    let variadic = variadic.map_or(0, |argument| if let RoutineType::Value(ty) = &argument.ty { ty.element().oid().0 } else { 0 });
    let all = |value: &dyn Fn(&RoutineArgument) -> Datum| Datum::Array(routine.arguments.iter().map(value).collect());
    let has_outputs = routine.outputs().next().is_some() || variadic != 0;
    let has_names = routine.arguments.iter().any(|argument| argument.name.is_some());
    let parallel = routine.options.iter().find_map(|option| option.strip_prefix("PARALLEL ")).map_or("u", |word| match word {
        "SAFE" => "s",
        "RESTRICTED" => "r",
        _ => "u",
    });
    vec![
        oid(routine.oid),
        text(&*routine.name),
        oid(routine.schema),
        oid(catalog.owner(routine.oid)),
        oid(match routine.language.as_str() {
            "sql" => SQL_LANGUAGE,
            "internal" => lookup::INTERNAL_LANGUAGE,
            _ => PLPGSQL_LANGUAGE,
        }),
        number("COST ", 100.0),
        number("ROWS ", if routine.returns_set { 1000.0 } else { 0.0 }),
        Datum::Oid(variadic),
        NONE, // prosupport
        text(match routine.kind {
            RoutineKind::Function => "f",
            RoutineKind::Procedure => "p",
            RoutineKind::Aggregate => "a",
        }),
        has("SECURITY DEFINER"),
        has("LEAKPROOF"),
        Datum::Bool(routine.is_strict),
        Datum::Bool(routine.returns_set),
        text(match routine.volatility {
            Volatility::Immutable => "i",
            Volatility::Stable => "s",
            Volatility::Volatile => "v",
        }),
        text(parallel),
        count(inputs.len()),
        count(inputs.iter().filter(|argument| argument.default.is_some()).count()),
        oid(type_oid(&routine.result)),
        Datum::Array(inputs.iter().map(|argument| oid(type_oid(&argument.ty))).collect()),
        if has_outputs { all(&|argument| oid(type_oid(&argument.ty))) } else { NULL },
        if has_outputs { all(&|argument| text(mode_letter(argument.mode))) } else { NULL },
        if has_names { all(&|argument| text(argument.name.as_deref().unwrap_or_default())) } else { NULL },
        NULL, // proargdefaults
        NULL, // protrftypes
        text(&*routine.body),
        NULL, // probin
        NULL, // prosqlbody
        configuration(routine),
        said_acl(catalog, ObjectClass::Routine, routine.oid),
    ]
}

/// What SET says of it: `{name=value, …}`.
fn configuration(routine: &Routine) -> Datum {
    let settings: Vec<Datum> =
        schema::routine_signatures::settings(routine).into_iter().map(|(name, value)| text(format!("{name}={value}"))).collect();
    if settings.is_empty() { NULL } else { Datum::Array(settings.into_iter().collect()) }
}

/// As `pg_get_function_arguments` answers; without `defaults`, as `pg_get_function_identity_arguments` does.
pub(crate) fn arguments(system: &SystemContext, routine: &Routine, defaults: bool) -> String {
    let shown = routine.arguments.iter().filter(|argument| argument.mode != ArgumentMode::Table);
    // A procedure's are never without their mode.
    let mode = |argument: &RoutineArgument| {
        if routine.kind == RoutineKind::Procedure && argument.mode == ArgumentMode::In { "IN " } else { "" }
    };
    let all: Vec<String> = shown.map(|argument| format!("{}{}", mode(argument), shown_argument(system, argument, defaults))).collect();
    let Some(aggregate) = routine.aggregate.as_ref().filter(|aggregate| aggregate.kind != AggregateKind::Normal) else {
        return all.join(", ");
    };
    // Where the last direct argument is variadic, it is the aggregated one too.
    let (direct, aggregated) = all.split_at(aggregate.kind.direct_arguments().min(all.len()));
    let aggregated = if aggregated.is_empty() { &direct[direct.len().saturating_sub(1)..] } else { aggregated };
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
    let name = argument.name.as_ref().map(|name| format!("{} ", quote_ident(name))).unwrap_or_default();
    let mut shown = format!("{mode}{name}{}", type_name(system, &argument.ty));
    if let Some(default) = argument.default.as_ref().filter(|_| defaults) {
        let ty = if let RoutineType::Value(ty) = &argument.ty { Some(*ty) } else { None };
        let _ = write!(shown, " DEFAULT {}", definition_text::expression(system, &[], default, ty, false).text);
    }
    shown
}

/// As `pg_get_function_result` answers; nothing for a procedure.
pub(crate) fn result(system: &SystemContext, routine: &Routine) -> Option<String> {
    let columns: Vec<String> =
        routine.arguments.iter().filter(|a| a.mode == ArgumentMode::Table).map(|column| shown_argument(system, column, false)).collect();
    if routine.kind == RoutineKind::Procedure {
        return None;
    }
    if !columns.is_empty() {
        return Some(format!("TABLE({})", columns.join(", ")));
    }
    Some(format!("{}{}", if routine.returns_set { "SETOF " } else { "" }, type_name(system, &routine.result)))
}

/// As `pg_get_functiondef` answers.
pub(crate) fn definition(system: &SystemContext, routine: &Routine) -> String {
    let word = if routine.kind == RoutineKind::Procedure { "PROCEDURE" } else { "FUNCTION" };
    let name = names::qualified(objects::schema_name(&system.catalog, routine.schema).unwrap_or_default(), &routine.name);
    let mut out = format!("CREATE OR REPLACE {word} {name}({})\n", arguments(system, routine, true));
    if let Some(result) = result(system, routine) {
        let _ = writeln!(out, " RETURNS {result}");
    }
    let _ = writeln!(out, " LANGUAGE {}", routine.language);
    let option = |word: &str| routine.options.iter().find(|option| option.starts_with(word)).map(String::as_str);
    let volatility = match routine.volatility {
        Volatility::Immutable => Some("IMMUTABLE"),
        Volatility::Stable => Some("STABLE"),
        Volatility::Volatile => None,
    };
    let strict = routine.is_strict.then_some("STRICT");
    let attributes = [volatility, option("PARALLEL"), strict, option("SECURITY"), option("LEAKPROOF"), option("COST"), option("ROWS")];
    let attributes: Vec<&str> = attributes.into_iter().flatten().collect();
    if !attributes.is_empty() {
        let _ = writeln!(out, " {}", attributes.join(" "));
    }
    for setting in routine.options.iter().filter(|option| option.starts_with("SET ")) {
        let _ = writeln!(out, " {setting}");
    }
    let tag = format!("${}$", word.to_lowercase());
    let _ = writeln!(out, "AS {tag}{}{tag}", routine.body);
    out
}
