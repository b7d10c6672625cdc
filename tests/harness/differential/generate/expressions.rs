//! Expressions of several operators and functions, put together by the types of their results.

use super::Source;
use crate::differential::argument::Draft;
use crate::differential::random::Random;
use crate::differential::signatures::{Kind, Signature};
use crate::differential::statement::Statement;

const EXPRESSIONS: usize = 3000;
const DEPTH: usize = 3;
const TYPES: [&str; 14] = [
    "bool",
    "int4",
    "int8",
    "numeric",
    "float8",
    "text",
    "date",
    "timestamp",
    "interval",
    "jsonb",
    "int4[]",
    "text[]",
    "inet",
    "int4range",
];

/// Functions whose cost or result grows with the number that they get.
const UNBOUNDED: [&str; 9] =
    ["repeat", "lpad", "rpad", "factorial", "power", "pow", "exp", "array_fill", "to_ascii"];

/// All of them.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let mut random = source.random("expressions");
    let mut statements = Vec::new();
    for _ in 0..EXPRESSIONS {
        let mut draft = Draft::new(source.values);
        let ty = *random.pick(&TYPES);
        let expression = expression(source, ty, DEPTH, &mut draft, &mut random);
        let sql = format!("SELECT {expression}{}", draft.from());
        statements.push(Statement::new("expressions", sql, draft.parameters, &mut random));
    }
    statements
}

fn expression(
    source: &Source<'_>,
    ty: &str,
    depth: usize,
    draft: &mut Draft<'_>,
    random: &mut Random,
) -> String {
    if depth == 0 || random.percent(20) {
        return draft.argument(ty, random);
    }
    let mut below =
        |ty: &str, random: &mut Random| expression(source, ty, depth - 1, draft, random);
    match random.below(12) {
        0 => format!("coalesce({}, {})", below(ty, random), below(ty, random)),
        1 => format!(
            "CASE WHEN {} THEN {} ELSE {} END",
            below("bool", random),
            below(ty, random),
            below(ty, random)
        ),
        2 => format!("nullif({}, {})", below(ty, random), below(ty, random)),
        3 if ty == "bool" => format!(
            "({} IS {}NULL)",
            below(random_type(random), random),
            random.pick(&["", "NOT "])
        ),
        4 if ty == "bool" => format!(
            "({} {} {})",
            below("bool", random),
            random.pick(&["AND", "OR"]),
            below("bool", random)
        ),
        5 if ty == "bool" => format!("(NOT {})", below("bool", random)),
        _ => call(source, ty, depth, draft, random).unwrap_or_else(|| draft.argument(ty, random)),
    }
}

fn random_type(random: &mut Random) -> &'static str {
    random.word(&TYPES)
}

/// A call whose result has the type.
fn call(
    source: &Source<'_>,
    ty: &str,
    depth: usize,
    draft: &mut Draft<'_>,
    random: &mut Random,
) -> Option<String> {
    let fits = |s: &&Signature| {
        let plain = !s.returns_set
            && !s.variadic
            && s.result == ty
            && s.args.iter().all(|arg| source.values.has(arg));
        plain
            && matches!(s.kind, Kind::Function | Kind::Operator)
            && !UNBOUNDED.contains(&s.name.as_str())
            && s.name != "^"
    };
    let candidates: Vec<&Signature> =
        source.signatures.calls.iter().filter(fits).filter(|s| !s.args.is_empty()).collect();
    if candidates.is_empty() {
        return None;
    }
    let signature = candidates[random.below(candidates.len())];
    let arguments: Vec<String> = signature
        .args
        .iter()
        .map(|arg| expression(source, arg, depth - 1, draft, random))
        .collect();
    Some(match (signature.kind, arguments.as_slice()) {
        (Kind::Operator, [operand]) => format!("({} {operand})", signature.name),
        (Kind::Operator, [left, right]) => format!("({left} {} {right})", signature.name),
        _ => format!("\"{}\"({})", signature.name, arguments.join(", ")),
    })
}
