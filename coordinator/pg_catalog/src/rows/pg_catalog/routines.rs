//! User-defined functions, procedures and aggregates in `pg_proc` and `pg_aggregate`.

use std::sync::Arc;

use catalog::objects::privileges::ObjectClass;
use catalog::objects::routines::{
    AggregateKind, ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Step,
    Volatility,
};
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::functions;
use schema::built_in::lookup::{self, PLPGSQL_LANGUAGE, SQL_LANGUAGE};
use schema::built_in::pg_type::type_oid;
use schema::routine_signatures;

use crate::roles::said_acl;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, count, oid, text};

fn mode_letter(mode: ArgumentMode) -> &'static str {
    match mode {
        ArgumentMode::In => "i",
        ArgumentMode::Out => "o",
        ArgumentMode::InOut => "b",
        ArgumentMode::Variadic => "v",
        ArgumentMode::Table => "t",
    }
}

fn parallel_letter(routine: &Routine) -> &'static str {
    routine.options.iter().find_map(|option| option.strip_prefix("PARALLEL ")).map_or("u", |word| {
        match word {
            "SAFE" => "s",
            "RESTRICTED" => "r",
            _ => "u",
        }
    })
}

/// One row of pg_proc for each.
pub(crate) fn pg_proc(reading: &Reading<'_>) -> Vec<Row> {
    reading.catalog.routines().map(|routine| row(reading, routine)).collect()
}

/// One row of pg_aggregate for each aggregate.
pub(crate) fn pg_aggregate(reading: &Reading<'_>) -> Vec<Row> {
    // A step over a state of type internal is stored by its name alone.
    let step = |step: &Step| {
        oid(if step.oid == Oid(0) {
            functions::aggregate_step(&step.name).unwrap_or(step.oid)
        } else {
            step.oid
        })
    };
    let row = |routine: &Arc<Routine>| {
        let aggregate = routine.aggregate.as_ref()?;
        let kind = match aggregate.kind {
            AggregateKind::Normal => "n",
            AggregateKind::OrderedSet(_) => "o",
            AggregateKind::Hypothetical(_) => "h",
        };
        let mut row = vec![
            oid(routine.oid),
            text(kind),
            count(aggregate.kind.direct_arguments()),
            step(&aggregate.transition),
        ];
        row.push(aggregate.last.as_ref().map_or(NONE, step));
        // Functions for parts of the rows, and for frames that move.
        row.extend(std::iter::repeat_n(NONE, 6));
        row.extend([
            Datum::Bool(aggregate.last_takes_arguments),
            FALSE,
            text("r"),
            text("r"),
            NONE,
            oid(type_oid(&aggregate.state)),
        ]);
        row.extend([Datum::Int4(0), NONE, Datum::Int4(0)]);
        row.push(aggregate.initial.as_ref().map_or(NULL, |initial| text(&**initial)));
        Some(row)
    };
    reading.catalog.routines().filter_map(row).collect()
}

fn row(reading: &Reading<'_>, routine: &Routine) -> Row {
    let catalog = reading.catalog;
    let has = |word: &str| Datum::Bool(routine.options.iter().any(|option| option == word));
    let number = |word: &str, usual: f32| {
        let given = routine
            .options
            .iter()
            .find_map(|option| option.strip_prefix(word)?.trim().parse().ok());
        Datum::Float4(given.unwrap_or(usual))
    };
    let inputs: Vec<&RoutineArgument> = routine.inputs().collect();
    let variadic = inputs.iter().find(|argument| argument.mode == ArgumentMode::Variadic);
    let variadic = variadic.map_or(0, |argument| {
        if let RoutineType::Value(ty) = &argument.ty { ty.element().oid().0 } else { 0 }
    });
    let all = |value: &dyn Fn(&RoutineArgument) -> Datum| {
        Datum::Array(routine.arguments.iter().map(value).collect())
    };
    let has_outputs = routine.outputs().next().is_some() || variadic != 0;
    let has_names = routine.arguments.iter().any(|argument| argument.name.is_some());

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
        text(parallel_letter(routine)),
        count(inputs.len()),
        count(inputs.iter().filter(|argument| argument.default.is_some()).count()),
        oid(type_oid(&routine.result)),
        Datum::Array(inputs.iter().map(|argument| oid(type_oid(&argument.ty))).collect()),
        if has_outputs { all(&|argument| oid(type_oid(&argument.ty))) } else { NULL },
        if has_outputs { all(&|argument| text(mode_letter(argument.mode))) } else { NULL },
        if has_names {
            all(&|argument| text(argument.name.as_deref().unwrap_or_default()))
        } else {
            NULL
        },
        NULL, // proargdefaults
        NULL, // protrftypes
        text(&*routine.body),
        NULL, // probin
        NULL, // prosqlbody
        configuration(routine),
        said_acl(reading.system, ObjectClass::Routine, routine.oid),
    ]
}

/// What SET says of it: `{name=value, …}`.
fn configuration(routine: &Routine) -> Datum {
    let settings: Vec<Datum> = routine_signatures::settings(routine)
        .into_iter()
        .map(|(name, value)| text(format!("{name}={value}")))
        .collect();
    if settings.is_empty() { NULL } else { Datum::Array(settings.into_iter().collect()) }
}
