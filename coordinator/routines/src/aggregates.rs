//! User-defined aggregates, as generated PL/pgSQL functions that apply the transition function to
//! the values of each row.

use std::fmt::Write;

use catalog::objects::routines::{
    Aggregate, ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Step,
};
use common::error::Report;
use common::types::{Scalar, SqlType};
use functions::resolve::routines::concrete;
use schema::routine_signatures::called_type;
use types::text::quoting::quote_literal;

/// The function that computes an aggregate over an array of values, or of rows if the aggregate has
/// several arguments.
pub(super) fn program(
    routine: &Routine,
    aggregate: &Aggregate,
    types: &[SqlType],
) -> Result<Routine, Report> {
    let rows = types.first().copied().unwrap_or(SqlType::array_of(Scalar::Int4.into()));
    let columns: Vec<SqlType> =
        match rows.element().row_definition().filter(|row| row.is_anonymous()) {
            Some(row) => row.visible().map(|(_, attribute)| attribute.ty).collect(),
            None => vec![rows.element()],
        };
    let parameters: Vec<_> = routine.inputs().map(|argument| called_type(&argument.ty)).collect();
    let state = concrete(&parameters, &called_type(&aggregate.state), &columns);
    let state = state.ok_or_else(|| {
        Report::unsupported(format!("the aggregate {} over values of these types", routine.name))
    })?;
    let variable = |name: String, ty: SqlType| RoutineArgument {
        name: Some(name),
        mode: ArgumentMode::In,
        ty: RoutineType::Value(ty),
        default: None,
        domain: None,
    };
    let mut arguments = vec![
        variable("rows".into(), rows),
        variable("state".into(), state),
        variable("is_begun".into(), Scalar::Bool.into()),
    ];
    arguments
        .extend(columns.iter().enumerate().map(|(at, ty)| variable(format!("a{}", at + 1), *ty)));
    let mut targets = columns.len();
    if targets == 1 && rows.element() != columns[0] {
        // A loop over rows takes them apart for several variables only.
        targets += 1;
        arguments.push(variable(format!("a{targets}"), Scalar::Text.into()));
    }
    let count = if parameters.is_empty() { 0 } else { columns.len() };
    let is_spread =
        routine.arguments.iter().any(|argument| argument.mode == ArgumentMode::Variadic);
    let takes_array =
        is_spread && count == parameters.len() && columns.last().is_some_and(|last| last.is_array);
    Ok(Routine {
        kind: RoutineKind::Function,
        arguments,
        language: "plpgsql".into(),
        body: body(aggregate, state, (count, targets), takes_array),
        aggregate: None,
        ..routine.clone()
    })
}

fn called(step: &Step, arguments: &[String]) -> String {
    format!("{}({})", step.name, arguments.join(", "))
}

/// `count` of the variables of the loop are arguments.
fn body(
    aggregate: &Aggregate,
    state: SqlType,
    (count, targets): (usize, usize),
    takes_array: bool,
) -> String {
    let names: Vec<String> = (1..=targets).map(|n| format!("a{n}")).collect();
    let (direct, values) = names[..count].split_at(aggregate.kind.direct_arguments().min(count));
    let transition = &aggregate.transition;
    let mut out = String::from("BEGIN\n");
    if let Some(initial) = &aggregate.initial {
        let cast = if state.scalar.is_row() && !state.is_array {
            format!("::{state}")
        } else {
            String::new()
        };
        let _ = writeln!(out, "  state := {}{cast};", quote_literal(initial));
    }
    let _ =
        writeln!(out, "  is_begun := {};", aggregate.initial.is_some() || !transition.is_strict);
    let _ = writeln!(
        out,
        "  IF rows IS NOT NULL THEN\n  FOREACH {} IN ARRAY rows LOOP",
        names.join(", ")
    );
    if let (true, Some(first)) = (transition.is_strict, values.first()) {
        let nulls: Vec<String> = values.iter().map(|value| format!("{value} IS NULL")).collect();
        let _ = writeln!(out, "    CONTINUE WHEN {};", nulls.join(" OR "));
        let _ = writeln!(
            out,
            "    IF NOT is_begun THEN\n      state := {first};\n      is_begun := true;\n      \
             CONTINUE;\n    END IF;"
        );
    }
    let mut arguments: Vec<String> =
        std::iter::once("state".to_owned()).chain(values.iter().cloned()).collect();
    if let (true, Some(last)) = (takes_array, arguments.last_mut()) {
        *last = format!("VARIADIC {last}");
    }
    let _ =
        writeln!(out, "    state := {};\n  END LOOP;\n  END IF;", called(transition, &arguments));
    match &aggregate.last {
        Some(last) => {
            let mut arguments: Vec<String> =
                std::iter::once("state".to_owned()).chain(direct.iter().cloned()).collect();
            if aggregate.last_takes_arguments {
                // Of their types, and without their values.
                arguments
                    .extend(values.iter().map(|value| format!("CASE WHEN false THEN {value} END")));
            }
            let _ = writeln!(out, "  RETURN {};", called(last, &arguments));
        }
        None => out.push_str("  RETURN state;\n"),
    }
    out.push_str("END");
    out
}
