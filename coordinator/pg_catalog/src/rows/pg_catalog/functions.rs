//! Functions, aggregates, operators and casts.

use common::datum::Datum;
use schema::built_in::functions::{
    CASTS, FUNCTIONS, Function, OF_EXTENSIONS, OPERATORS, WELL_FORMED, lines, number,
};
use schema::built_in::lookup::INTERNAL_LANGUAGE;

use super::relations::in_pg_catalog;
use super::user_operators;
use crate::roles::OWNER_OID;
use crate::rows::pg_catalog::routines;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, count, oid, text};

pub(crate) fn pg_proc(reading: &Reading<'_>) -> Vec<Row> {
    let of_extensions = OF_EXTENSIONS.iter().filter_map(|(extension, function)| {
        let mut row = function_row(function);
        row[2] = oid(reading.schema_of(Some(*extension))?);
        Some(row)
    });
    FUNCTIONS
        .iter()
        .map(function_row)
        .chain(of_extensions)
        .chain(routines::pg_proc(reading))
        .collect()
}

fn function_row(f: &Function) -> Row {
    vec![
        oid(f.oid),
        text(f.name),
        in_pg_catalog(),
        oid(OWNER_OID),
        oid(INTERNAL_LANGUAGE),
        Datum::Float4(1.0),
        Datum::Float4(if f.returns_set { 1000.0 } else { 0.0 }),
        Datum::Oid(f.variadic),
        NONE, // prosupport
        text(f.kind),
        FALSE, // prosecdef
        FALSE, // proleakproof
        Datum::Bool(f.strict),
        Datum::Bool(f.returns_set),
        text(f.volatility),
        text("s"),
        count(f.arguments.len()),
        count(0), // pronargdefaults
        Datum::Oid(f.result),
        Datum::Array(f.arguments.iter().map(|ty| Datum::Oid(*ty)).collect()),
        NULL, // proallargtypes
        NULL, // proargmodes
        NULL, // proargnames
        NULL, // proargdefaults
        NULL, // protrftypes
        text(f.name),
    ]
}

/// Aggregates are not made of functions here, so only their kind is reported.
pub(crate) fn pg_aggregate(reading: &Reading<'_>) -> Vec<Row> {
    let aggregates = FUNCTIONS.iter().filter(|f| f.kind == "a");
    let row = |f: &Function| {
        let ordered = matches!(f.name, "mode" | "percentile_cont" | "percentile_disc");
        let kind = if ordered { "o" } else { "n" };
        let direct = Datum::Int2(i16::from(ordered && f.name != "mode"));
        let mut row = vec![oid(f.oid), text(kind), direct];
        row.extend(std::iter::repeat_n(NONE, 8));
        row.extend([
            FALSE,
            FALSE,
            text("r"),
            text("r"),
            NONE,
            NONE,
            Datum::Int4(0),
            NONE,
            Datum::Int4(0),
        ]);
        row
    };
    aggregates.map(row).chain(routines::pg_aggregate(reading)).collect()
}

pub(crate) fn pg_operator(reading: &Reading<'_>) -> Vec<Row> {
    let row = |words: &Vec<&'static str>| {
        let [number_, name, kind, merges, hashes, left, right, result, commutator, negator, code] =
            words[..]
        else {
            unreachable!("{WELL_FORMED}")
        };
        let reference = |word: &str| Datum::Oid(number(word));
        let mut row =
            vec![reference(number_), text(name), in_pg_catalog(), oid(OWNER_OID), text(kind)];
        row.extend([Datum::Bool(merges == "t"), Datum::Bool(hashes == "t")]);
        row.extend([left, right, result, commutator, negator, code].map(reference));
        row.extend([NONE, NONE]);
        row
    };
    OPERATORS
        .iter()
        .map(row)
        .chain(
            reading
                .catalog
                .operators()
                .map(|operator| user_operators::operator_row(reading.catalog, operator)),
        )
        .collect()
}

pub(crate) fn pg_cast(reading: &Reading<'_>) -> Vec<Row> {
    let row = |words: Vec<&'static str>| {
        let [number_, source, target, function, context, method] = words[..] else {
            unreachable!("{WELL_FORMED}")
        };
        let mut row: Row =
            [number_, source, target, function].map(|word| Datum::Oid(number(word))).into();
        row.extend([text(context), text(method)]);
        row
    };
    lines(CASTS)
        .map(row)
        .chain(reading.catalog.casts().map(|cast| user_operators::cast_row(cast)))
        .collect()
}
