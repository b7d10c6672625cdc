//! Each cast between types, in each position: written, assigned, implied by a common type or by an
//! operator; type modifiers; texts that are no values.

use super::Source;
use crate::differential::argument::Draft;
use crate::differential::random::Random;
use crate::differential::statement::Statement;
use crate::differential::values::{Values, column, quote, sql_name};

/// How many casts each pair of types gets where they are written, assigned, implied.
const WRITTEN: usize = 4;
const ASSIGNED: usize = 2;
const IMPLIED: usize = 2;
/// How many texts each type reads.
const TEXTS: usize = 40;
const MODIFIED: usize = 12;

/// Types with modifiers, and whose values they take.
const MODIFIERS: [(&str, &str); 27] = [
    ("varchar(3)", "text"),
    ("varchar(1)", "varchar"),
    ("char(5)", "text"),
    ("char", "text"),
    ("bpchar(2)", "bpchar"),
    ("character varying(2)", "int4"),
    ("numeric(5,2)", "numeric"),
    ("numeric(3,0)", "float8"),
    ("numeric(5)", "int4"),
    ("numeric(10,-2)", "numeric"),
    ("numeric(2,4)", "numeric"),
    ("decimal(38,10)", "int8"),
    ("bit(3)", "varbit"),
    ("bit(8)", "int4"),
    ("varbit(4)", "varbit"),
    ("timestamp(0)", "timestamp"),
    ("timestamp(3)", "date"),
    ("timestamptz(2)", "timestamptz"),
    ("time(0)", "time"),
    ("time(1)", "timestamp"),
    ("timetz(2)", "timetz"),
    ("interval(0)", "interval"),
    ("interval year to month", "interval"),
    ("interval day to second(2)", "interval"),
    ("interval hour", "interval"),
    ("varchar(2)[]", "text[]"),
    ("numeric(4,1)[]", "numeric[]"),
];

/// The table that takes assigned values.
pub fn tables(values: &Values) -> Vec<String> {
    let columns: Vec<String> =
        values.types().into_iter().map(|ty| format!("{} {}", column(ty), sql_name(ty))).collect();
    vec![format!("CREATE TABLE assigned ({})", columns.join(", "))]
}

/// All of them.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let mut random = source.random("casts");
    let types = source.values.types();
    let mut statements = Vec::new();
    for from in &types {
        for to in &types {
            for _ in 0..WRITTEN {
                statements.push(written(source.values, from, to, &mut random));
            }
            for _ in 0..ASSIGNED {
                statements.push(assigned(source.values, from, to, &mut random));
            }
            for _ in 0..IMPLIED {
                statements.push(implied(source.values, from, to, &mut random));
            }
        }
    }
    for to in &types {
        for _ in 0..TEXTS {
            statements.push(read(source.values, to, &types, &mut random));
        }
    }
    for (to, from) in MODIFIERS {
        for _ in 0..MODIFIED {
            statements.push(modified(source.values, from, to, &mut random));
        }
    }
    statements
}

fn written(values: &Values, from: &str, to: &str, random: &mut Random) -> Statement {
    let mut draft = Draft::new(values);
    let value =
        if random.percent(50) { draft.typed(from, random) } else { draft.argument(from, random) };
    let to = sql_name(to);
    let cast = if random.percent(50) {
        format!("({value})::{to}")
    } else {
        format!("CAST({value} AS {to})")
    };
    let sql = format!("SELECT {cast}{}", draft.from());
    Statement::new("casts, written", sql, draft.parameters, random)
}

fn assigned(values: &Values, from: &str, to: &str, random: &mut Random) -> Statement {
    let mut draft = Draft::new(values);
    let value = draft.argument(from, random);
    let column = column(to);
    let sql = format!(
        "INSERT INTO assigned ({column}) SELECT {value}{} RETURNING {column}",
        draft.from()
    );
    let sql = if draft.from().is_empty() && random.percent(60) {
        format!("INSERT INTO assigned ({column}) VALUES ({value}) RETURNING {column}")
    } else {
        sql
    };
    Statement::new("casts, assigned", sql, draft.parameters, random)
}

fn implied(values: &Values, from: &str, to: &str, random: &mut Random) -> Statement {
    let mut draft = Draft::new(values);
    let (a, b) = (draft.argument(from, random), draft.argument(to, random));
    let expression = match random.below(9) {
        0 => format!("coalesce({a}, {b})"),
        1 => format!("CASE WHEN true THEN {a} ELSE {b} END"),
        2 => format!("ARRAY[{a}, {b}]"),
        3 => format!("nullif({a}, {b})"),
        4 => format!("greatest({a}, {b})"),
        5 => format!("{a} IN ({b}, {a})"),
        6 => format!("{a} IS DISTINCT FROM {b}"),
        7 => format!("{a} BETWEEN {b} AND {a}"),
        _ if draft.from().is_empty() => {
            let sql = format!("SELECT {a} AS x UNION ALL SELECT {b}");
            return Statement::new("casts, implied", sql, draft.parameters, random).in_any_order();
        }
        _ => format!("least({a}, {b})"),
    };
    let sql = format!("SELECT {expression}{}", draft.from());
    Statement::new("casts, implied", sql, draft.parameters, random)
}

fn read(values: &Values, to: &str, types: &[&str], random: &mut Random) -> Statement {
    let from = if random.percent(50) { to } else { *random.pick(types) };
    let all = values.all(from);
    let text = spoiled(&all[random.below(all.len())], random);
    let mut draft = Draft::new(values);
    let sql = match random.below(3) {
        0 => format!("SELECT {}::{}", quote(&text), sql_name(to)),
        1 => format!("SELECT {}::text::{}", quote(&text), sql_name(to)),
        _ => format!("SELECT {}::{}", draft.parameter(Some(text)), sql_name(to)),
    };
    Statement::new("casts, texts that are read", sql, draft.parameters, random)
}

/// A text with a character more, less or other.
fn spoiled(text: &str, random: &mut Random) -> String {
    let mut characters: Vec<char> = text.chars().collect();
    let other =
        *random.pick(&[' ', '-', '0', '9', 'a', ',', '.', '"', '}', ':', '\\', '\u{e9}', '\t']);
    let at = random.below(characters.len() + 1);
    match random.below(4) {
        0 => characters.insert(at, other),
        1 if at < characters.len() => _ = characters.remove(at),
        2 if at < characters.len() => characters[at] = other,
        _ => {}
    }
    characters.into_iter().collect()
}

fn modified(values: &Values, from: &str, to: &str, random: &mut Random) -> Statement {
    let mut draft = Draft::new(values);
    let value = draft.argument(from, random);
    let sql = if random.percent(50) {
        format!("SELECT CAST({value} AS {to}){}", draft.from())
    } else {
        format!("SELECT ({value})::{to} AS x{}", draft.from())
    };
    Statement::new("casts, type modifiers", sql, draft.parameters, random)
}
