//! Functions, operators and casts, under PostgreSQL's oids: of PostgreSQL's lists those whose names exist here.

use std::collections::HashMap;
use std::sync::LazyLock;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::resolve::{function_exists, is_aggregate, is_window, operator_exists};

use super::super::names;
use super::super::pg_type;
use super::super::roles::OWNER_OID;
use super::made_operators;
use super::relations::in_pg_catalog;
use super::types::INTERNAL_LANGUAGE;
use super::{FALSE, NONE, NULL, Reading, Row, count, oid, text};

/// A function as PostgreSQL's pg_proc has it.
struct Function {
    oid: Oid,
    name: &'static str,
    /// f: function, a: aggregate, w: window function.
    kind: &'static str,
    volatility: &'static str,
    strict: bool,
    returns_set: bool,
    variadic: u32,
    result: u32,
    arguments: Vec<u32>,
}

const WELL_FORMED: &str = "the lists are a part of the program, and a test reads them";

static FUNCTIONS: LazyLock<Vec<Function>> = LazyLock::new(|| {
    let of_types: Vec<u32> = pg_type::all().iter().flat_map(|ty| ty.functions).collect();
    let exists = |f: &Function| {
        let called = match f.kind {
            "a" => is_aggregate(f.name),
            "w" => is_window(f.name),
            _ => function_exists(f.name),
        };
        called || of_types.contains(&f.oid.0)
    };
    lines(include_str!("../pg_proc.txt")).map(read).filter(exists).collect()
});
/// Functions over a state of type internal: CREATE AGGREGATE can name them, but nobody can call them.
static AGGREGATE_STEPS: LazyLock<Vec<Function>> = LazyLock::new(|| {
    const INTERNAL: u32 = 2281;
    lines(include_str!("../pg_proc.txt")).map(read).filter(|f| f.arguments.first() == Some(&INTERNAL)).collect()
});
static BY_OID: LazyLock<HashMap<Oid, usize>> = LazyLock::new(|| FUNCTIONS.iter().enumerate().map(|(at, f)| (f.oid, at)).collect());

fn lines(list: &'static str) -> impl Iterator<Item = Vec<&'static str>> {
    list.lines().filter(|line| !line.starts_with('#')).map(|line| line.split(' ').collect())
}

fn number(word: &str) -> u32 {
    word.parse().expect(WELL_FORMED)
}

fn read(words: Vec<&'static str>) -> Function {
    let [oid, name, kind, volatility, strict, returns_set, variadic, result, arguments] = words[..] else { unreachable!("{WELL_FORMED}") };
    Function {
        oid: Oid(number(oid)),
        name,
        kind,
        volatility,
        strict: strict == "t",
        returns_set: returns_set == "t",
        variadic: number(variadic),
        result: number(result),
        arguments: if arguments == "-" { Vec::new() } else { arguments.split(',').map(number).collect() },
    }
}

fn function(oid: Oid) -> Option<&'static Function> {
    BY_OID.get(&oid).map(|at| &FUNCTIONS[*at])
}

/// A function's name.
pub(crate) fn name(oid: Oid) -> Option<&'static str> {
    let step = || AGGREGATE_STEPS.iter().find(|f| f.oid == oid);
    function(oid).or_else(step).map(|f| f.name).or_else(|| made_operators::estimator_name(oid))
}

/// The oid of a transition or final function over a state of type internal.
pub(super) fn aggregate_step(name: &str) -> Option<Oid> {
    AGGREGATE_STEPS.iter().find(|f| f.name == name).map(|f| f.oid)
}

/// A function's name, and the types that it takes with commas between them.
pub(crate) fn called_signature(oid: Oid) -> Option<(&'static str, String)> {
    let found = function(oid)?;
    let types = found.arguments.iter().map(|ty| pg_type::by_oid(Oid(*ty)).map_or("any", |ty| ty.name));
    Some((found.name, types.collect::<Vec<_>>().join(",")))
}

/// One of the server's own functions as CREATE OPERATOR and its like need it.
pub(crate) struct BuiltIn {
    pub(crate) oid: Oid,
    pub(crate) result: u32,
    pub(crate) returns_set: bool,
    pub(crate) is_strict: bool,
}

/// Some function of that name, whatever it takes.
pub(crate) fn any_function_named(name: &str) -> Option<Oid> {
    FUNCTIONS.iter().find(|f| f.name == name && f.kind == "f").map(|f| f.oid)
}

/// The function of that name for arguments of just these types.
pub(crate) fn built_in_function(name: &str, types: &[u32]) -> Option<BuiltIn> {
    let found = FUNCTIONS.iter().find(|f| f.name == name && f.kind == "f" && f.arguments == types)?;
    Some(BuiltIn { oid: found.oid, result: found.result, returns_set: found.returns_set, is_strict: found.strict })
}

/// The function of that name; 42725 when there are several.
pub(in super::super) fn by_name(text: &str) -> Result<Option<Oid>, Report> {
    let parts = names::split(text)?;
    let name = match parts.as_slice() {
        [name] => name,
        [schema, name] if schema == "pg_catalog" => name,
        _ => return Ok(None),
    };
    let mut found = FUNCTIONS.iter().filter(|f| f.name == name);
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => Err(Report::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\""))),
        (first, _) => Ok(first.map(|f| f.oid)),
    }
}

/// The function of that name for arguments of these types.
pub(in super::super) fn by_signature(parts: &[String], types: &[u32]) -> Option<Oid> {
    let name = match parts {
        [name] => name,
        [schema, name] if schema == "pg_catalog" => name,
        _ => return None,
    };
    FUNCTIONS.iter().find(|f| f.name == name && f.arguments == types).map(|f| f.oid)
}

/// A function's name and the types of its arguments.
pub(in super::super) fn signature(oid: Oid) -> Option<(&'static str, &'static [u32])> {
    function(oid).map(|f| (f.name, f.arguments.as_slice()))
}

/// The argument types of a function, as `pg_get_function_arguments` answers.
pub(in super::super) fn arguments(oid: Oid) -> Option<String> {
    let function = function(oid)?;
    let last = function.arguments.len().saturating_sub(1);
    let shown = function.arguments.iter().enumerate().map(|(at, ty)| {
        let prefix = if function.variadic != 0 && at == last { "VARIADIC " } else { "" };
        format!("{prefix}{}", type_name(Oid(*ty)))
    });
    Some(shown.collect::<Vec<_>>().join(", "))
}

/// The type of a function's result, as `pg_get_function_result` answers.
pub(in super::super) fn result(oid: Oid) -> Option<String> {
    let function = function(oid)?;
    let set = if function.returns_set { "SETOF " } else { "" };
    Some(format!("{set}{}", type_name(Oid(function.result))))
}

/// The name of a type as `format_type` prints it, pseudo-types included.
pub(in super::super) fn type_name(oid: Oid) -> String {
    match (SqlType::from_oid(oid), pg_type::by_oid(oid)) {
        (Some(ty), _) => ty.display_name(),
        (None, Some(pseudo)) => names::quoted(pseudo.name),
        (None, None) => "???".to_owned(),
    }
}

pub(super) fn pg_proc(reading: &Reading<'_>) -> Vec<Row> {
    FUNCTIONS.iter().map(function_row).chain(super::routines::pg_proc(reading)).collect()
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

/// Aggregates are not made of functions here, so that only what kind they are can be told.
pub(super) fn pg_aggregate(reading: &Reading<'_>) -> Vec<Row> {
    let aggregates = FUNCTIONS.iter().filter(|f| f.kind == "a");
    let row = |f: &Function| {
        let ordered = matches!(f.name, "mode" | "percentile_cont" | "percentile_disc");
        let kind = if ordered { "o" } else { "n" };
        let direct = Datum::Int2(i16::from(ordered && f.name != "mode"));
        let mut row = vec![oid(f.oid), text(kind), direct];
        row.extend(std::iter::repeat_n(NONE, 8));
        row.extend([FALSE, FALSE, text("r"), text("r"), NONE, NONE, Datum::Int4(0), NONE, Datum::Int4(0)]);
        row
    };
    aggregates.map(row).chain(super::routines::pg_aggregate(reading)).collect()
}

static OPERATORS: LazyLock<Vec<Vec<&'static str>>> =
    LazyLock::new(|| lines(include_str!("../pg_operator.txt")).filter(|words| operator_exists(words[1])).collect());

/// An operator with the types of its operands: 0 for the left one of a prefix operator.
pub(in super::super) struct Operator {
    pub(in super::super) oid: Oid,
    pub(in super::super) symbol: &'static str,
    pub(in super::super) left: u32,
    pub(in super::super) right: u32,
}

/// All operators.
pub(in super::super) fn operators() -> impl Iterator<Item = Operator> {
    let operator = |words: &Vec<&'static str>| Operator {
        oid: Oid(number(words[0])),
        symbol: words[1],
        left: number(words[5]),
        right: number(words[6]),
    };
    OPERATORS.iter().map(operator)
}

/// Whether an operator has that oid.
pub(super) fn is_operator(oid: u32) -> bool {
    OPERATORS.iter().any(|words| number(words[0]) == oid)
}

/// Whether an operator of the server's own has that symbol and these operands.
pub(crate) fn is_built_in_operator(symbol: &str, left: Option<Oid>, right: Oid) -> bool {
    operators().any(|operator| (operator.symbol, operator.left, operator.right) == (symbol, left.map_or(0, |oid| oid.0), right.0))
}

pub(super) fn pg_operator(reading: &Reading<'_>) -> Vec<Row> {
    let row = |words: &Vec<&'static str>| {
        let [number_, name, kind, merges, hashes, left, right, result, commutator, negator, code] = words[..] else {
            unreachable!("{WELL_FORMED}")
        };
        let reference = |word: &str| Datum::Oid(number(word));
        let mut row = vec![reference(number_), text(name), in_pg_catalog(), oid(OWNER_OID), text(kind)];
        row.extend([Datum::Bool(merges == "t"), Datum::Bool(hashes == "t")]);
        row.extend([left, right, result, commutator, negator, code].map(reference));
        row.extend([NONE, NONE]);
        row
    };
    OPERATORS
        .iter()
        .map(row)
        .chain(reading.catalog.operators().map(|operator| made_operators::operator_row(reading.catalog, operator)))
        .collect()
}

/// The operator by which a B-tree compares two types for equality.
pub(super) fn equality(left: SqlType, right: SqlType) -> Option<Oid> {
    let operand = |ty: SqlType| match ty.scalar {
        _ if ty.is_array => 2277,
        Scalar::Enum(_) => 3500,
        Scalar::Range(_) => 3831,
        Scalar::Varchar => Scalar::Text.oid().0,
        scalar => scalar.oid().0,
    };
    let (left, right) = (operand(left), operand(right));
    let found = OPERATORS.iter().find(|words| words[1] == "=" && number(words[5]) == left && number(words[6]) == right);
    found.map(|words| Oid(number(words[0])))
}

/// The types of a cast of the server's own.
pub(in super::super) fn cast_types(oid: Oid) -> Option<(u32, u32)> {
    lines(include_str!("../pg_cast.txt")).find(|words| number(words[0]) == oid.0).map(|words| (number(words[1]), number(words[2])))
}

/// Whether pg_cast has a cast of the server's own between two types.
pub(crate) fn is_built_in_cast(from: Oid, to: Oid) -> bool {
    lines(include_str!("../pg_cast.txt")).any(|words| number(words[1]) == from.0 && number(words[2]) == to.0)
}

pub(super) fn pg_cast(reading: &Reading<'_>) -> Vec<Row> {
    let row = |words: Vec<&'static str>| {
        let [number_, source, target, function, context, method] = words[..] else { unreachable!("{WELL_FORMED}") };
        let mut row: Row = [number_, source, target, function].map(|word| Datum::Oid(number(word))).into();
        row.extend([text(context), text(method)]);
        row
    };
    lines(include_str!("../pg_cast.txt")).map(row).chain(reading.catalog.casts().map(|cast| made_operators::cast_row(cast))).collect()
}
