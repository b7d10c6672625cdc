//! Domains, the columns of types of rows, and what functions take and answer.

use std::sync::Arc;

use binder::definitions::is_absent_default;
use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::routines::{ArgumentMode, Routine, RoutineKind, RoutineType, Volatility};
use common::datum::Datum;
use common::definitions::Stored;
use common::ids::Oid;
use common::types::SqlType;
use common::user_types::{Domain, UserType};
use functions::resolve::dimensions;
use schema::privileges::allowed;

use super::columns::{beneath_domain, collation, data_type, udt_name, user_schema};
use super::relations::is_own;
use crate::definition_text;
use crate::rows::{NULL, Reading, Row, text, yes_or_no};

fn all_domains<'a>(reading: &Reading<'a>) -> impl Iterator<Item = (&'a UserType, &'a Domain)> {
    reading.catalog.all_user_types().filter_map(|ty| Some((&**ty, ty.domain()?)))
}

/// Catalog, schema and name of a type.
fn type_names(reading: &Reading<'_>, ty: SqlType) -> [Datum; 3] {
    let is_made = ty.alias.is_some() || ty.scalar.is_made();
    let schema = if is_made { user_schema(reading, ty) } else { text("pg_catalog") };
    [reading.database(), schema, text(udt_name(ty))]
}

/// Length in characters and in bytes.
fn lengths(ty: SqlType) -> [Datum; 2] {
    let [characters, bytes, ..] = dimensions(ty);
    [characters, bytes]
}

/// Numeric precision, radix and scale; precision of times; fields and precision of an interval.
fn numbers(ty: SqlType) -> [Datum; 6] {
    let [_, _, precision, radix, scale, datetime, interval] = dimensions(ty);
    [precision, radix, scale, datetime, interval, NULL]
}

pub(crate) fn domains(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(ty, domain): (&UserType, &Domain)| {
        let base = domain.base;
        let name =
            if base.is_array { base.without_typmod().display_name() } else { data_type(base) };
        let mut row =
            vec![reading.database(), reading.schema(ty.schema), text(&*ty.name), text(name)];
        row.extend(lengths(base));
        row.extend([NULL, NULL, NULL]);
        row.extend(collation(reading, base, None));
        row.extend(numbers(base));
        let shown = |stored: &Stored| {
            text(definition_text::expression(reading.system, &[], stored, Some(base), false).text)
        };
        let is_real = |stored: &&Stored| !is_absent_default(stored, reading.catalog.user_types());
        row.push(domain.default.as_ref().filter(is_real).map_or(NULL, shown));
        row.extend(type_names(reading, base.without_alias()));
        row.extend([NULL, NULL, NULL, NULL, text("1")]);
        row
    };
    all_domains(reading).map(row).collect()
}

pub(crate) fn domain_constraints(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (ty, domain) in all_domains(reading) {
        for check in &domain.checks {
            let position = [reading.database(), reading.schema(ty.schema)];
            let mut row = position.to_vec();
            row.push(text(&*check.name));
            row.extend(position);
            row.extend([text(&*ty.name), yes_or_no(false), yes_or_no(false)]);
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn domain_udt_usage(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(ty, domain): (&UserType, &Domain)| {
        let mut row = type_names(reading, domain.base.without_alias()).to_vec();
        row.extend([reading.database(), reading.schema(ty.schema), text(&*ty.name)]);
        row
    };
    all_domains(reading).map(row).collect()
}

/// The columns of the types of rows that users made.
pub(crate) fn attributes(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for ty in reading.catalog.all_user_types() {
        let Some(of_rows) = ty.rows() else { continue };
        for (at, attribute) in of_rows
            .definition()
            .attributes
            .iter()
            .enumerate()
            .filter(|(_, attribute)| !attribute.dropped)
        {
            let (beneath, domain) = beneath_domain(reading, attribute.ty);
            let not_null = domain
                .as_ref()
                .and_then(|domain| domain.domain())
                .is_some_and(|domain| domain.not_null);
            let mut row = vec![
                reading.database(),
                reading.schema(ty.schema),
                text(&*ty.name),
                text(&*attribute.name),
            ];
            let number = i32::try_from(at + 1).unwrap_or(i32::MAX);
            row.extend([Datum::Int4(number), NULL, yes_or_no(!not_null)]);
            row.push(text(if domain.is_some() {
                "USER-DEFINED".to_owned()
            } else {
                data_type(attribute.ty)
            }));
            row.extend(lengths(beneath));
            row.extend([NULL, NULL, NULL]);
            row.extend(collation(reading, attribute.ty, None));
            row.extend(numbers(beneath));
            row.extend(type_names(reading, attribute.ty));
            row.extend([NULL, NULL, NULL, NULL, text(number.to_string()), yes_or_no(false)]);
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn user_defined_types(reading: &Reading<'_>) -> Vec<Row> {
    let of_rows = reading.catalog.all_user_types().filter(|ty| ty.rows().is_some());
    let row = |ty: &Arc<UserType>| {
        vec![
            reading.database(),
            reading.schema(ty.schema),
            text(&*ty.name),
            text("STRUCTURED"),
            yes_or_no(true),
        ]
    };
    of_rows.map(row).collect()
}

/// The functions and procedures; an aggregate is none to the standard.
fn routines_of<'a>(reading: &'a Reading<'_>) -> impl Iterator<Item = &'a Arc<Routine>> {
    let role = reading.system.settings.role;
    let is_open = move |oid: Oid| {
        !allowed(reading.catalog, role, ObjectClass::Routine, oid, Privileges::EXECUTE).is_empty()
    };
    let of_standard =
        reading.catalog.routines().filter(|routine| routine.kind != RoutineKind::Aggregate);
    of_standard.filter(move |routine| is_own(reading, routine.oid) || is_open(routine.oid))
}

/// Catalog, schema and the name that distinguishes overloaded functions.
fn specific(reading: &Reading<'_>, routine: &Routine) -> [Datum; 3] {
    [
        reading.database(),
        reading.schema(routine.schema),
        text(format!("{}_{}", routine.name, routine.oid.0)),
    ]
}

/// What a type is called, with the names of it.
fn described(reading: &Reading<'_>, ty: &RoutineType) -> (Datum, [Datum; 3]) {
    match ty {
        RoutineType::Value(ty) => (text(data_type(*ty)), type_names(reading, *ty)),
        RoutineType::Pseudo(name) => {
            (text(&**name), [reading.database(), text("pg_catalog"), text(&**name)])
        }
    }
}

pub(crate) fn routines(reading: &Reading<'_>) -> Vec<Row> {
    let row = |routine: &Arc<Routine>| {
        let is_function = routine.kind == RoutineKind::Function;
        let mut row = specific(reading, routine).to_vec();
        row.extend([reading.database(), reading.schema(routine.schema), text(&*routine.name)]);
        row.push(text(if is_function { "FUNCTION" } else { "PROCEDURE" }));
        row.extend([const { NULL }; 6]); // module and type that it belongs to
        let (name, names) = described(reading, &routine.result);
        row.push(if is_function { name } else { NULL });
        row.extend([const { NULL }; 14]);
        row.extend(if is_function { names } else { [const { NULL }; 3] });
        row.extend([const { NULL }; 4]);
        row.push(if is_function { text("0") } else { NULL });
        let is_sql = routine.language == "sql";
        let body = if is_own(reading, routine.oid) { text(&*routine.body) } else { NULL };
        row.extend([text(if is_sql { "SQL" } else { "EXTERNAL" }), body, NULL]);
        row.extend([text(routine.language.to_uppercase()), text("GENERAL")]);
        row.push(yes_or_no(routine.volatility == Volatility::Immutable));
        row.push(text("MODIFIES"));
        row.push(if is_function { yes_or_no(routine.is_strict) } else { NULL });
        row.extend([NULL, yes_or_no(true), Datum::Int4(0), NULL, NULL]);
        let is_definer = routine.options.iter().any(|option| option == "SECURITY DEFINER");
        row.push(text(if is_definer { "DEFINER" } else { "INVOKER" }));
        row.extend([NULL, NULL, NULL, yes_or_no(false), NULL, NULL, NULL, yes_or_no(false)]);
        row
    };
    routines_of(reading).map(row).collect()
}

pub(crate) fn parameters(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for routine in routines_of(reading) {
        for (at, argument) in routine.arguments.iter().enumerate() {
            let mode = match argument.mode {
                ArgumentMode::In | ArgumentMode::Variadic => "IN",
                ArgumentMode::Out | ArgumentMode::Table => "OUT",
                ArgumentMode::InOut => "INOUT",
            };
            let number = i32::try_from(at + 1).unwrap_or(i32::MAX);
            let mut row = specific(reading, routine).to_vec();
            row.extend([Datum::Int4(number), text(mode), yes_or_no(false), yes_or_no(false)]);
            row.push(argument.name.as_deref().map_or(NULL, text));
            let (name, names) = described(reading, &argument.ty);
            row.push(name);
            row.extend([const { NULL }; 14]);
            row.extend(names);
            row.extend([NULL, NULL, NULL, NULL, text(number.to_string())]);
            let ty = if let RoutineType::Value(ty) = &argument.ty { Some(*ty) } else { None };
            let shown = |stored: &Stored| {
                text(definition_text::expression(reading.system, &[], stored, ty, false).text)
            };
            row.push(argument.default.as_ref().map_or(NULL, shown));
            rows.push(row);
        }
    }
    rows
}
