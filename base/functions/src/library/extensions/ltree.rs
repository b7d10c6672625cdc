//! The functions and operators of ltree.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use types::error::ValueError;
use types::ltree::conditions::Condition;
use types::ltree::labels::{check_path, is_ancestor, labels};
use types::ltree::patterns::Pattern;
use types::text::utf8::read_text;

use crate::definition::{Args, Definition, aliased, fail, row, text};

type Value = Result<Datum, ValueError>;

/// The operators that test paths, with the types of their operands; most also have a form with `^`
/// before them.
const TESTS: [(&str, &str); 8] = [
    ("@> <@", "ltree,ltree"),
    ("@> <@", "ltree[],ltree"),
    ("~", "ltree,lquery"),
    ("~", "ltree[],lquery"),
    ("?", "ltree,lquery[]"),
    ("?", "ltree[],lquery[]"),
    ("@", "ltree,ltxtquery"),
    ("@", "ltree[],ltxtquery"),
];

pub(super) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("nlevel(ltree) int4", |a| Ok(number(levels(a, 0)?.len()))),
        row("ltree2text(ltree) text", |a| text(text_of(a.value(0))?)),
        row("text2ltree(text) ltree", |a| path(&[a.text(0)?])),
        row("subltree(ltree,int4,int4) ltree", |a| {
            part(&levels(a, 0)?, a.int4(1)?.into(), a.int4(2)?.into())
        }),
        row("subpath(ltree,int4) ltree", |a| subpath(a, i64::from(i32::MAX))),
        row("subpath(ltree,int4,int4) ltree", |a| subpath(a, a.int4(2)?.into())),
        row("index(ltree,ltree) int4", |a| index(a, 0)),
        row("index(ltree,ltree,int4) int4", |a| index(a, a.int4(2)?)),
        row("lca(ltree[]) ltree", |a| common_ancestor(elements(a.value(0)))),
        row("ltree_isparent(ltree,ltree) bool", |a| {
            Ok(Datum::Bool(holds("@>", a.value(0), a.value(1), a.ty(1))?))
        }),
        row("ltree_risparent(ltree,ltree) bool", |a| {
            Ok(Datum::Bool(holds("<@", a.value(0), a.value(1), a.ty(1))?))
        }),
    ];
    for count in 2..=8 {
        out.push(row(&format!("lca({}) ltree", vec!["ltree"; count].join(",")), |a| {
            common_ancestor(a.values)
        }));
    }
    for (names, types) in [
        ("|| ltree_addltree", "(ltree,ltree) ltree"),
        ("|| ltree_addtext", "(ltree,text) ltree"),
        ("|| ltree_textadd", "(text,ltree) ltree"),
    ] {
        out.extend(aliased(names, types, |a| path(&[text_of(a.value(0))?, text_of(a.value(1))?])));
    }
    for (symbol, types) in TESTS
        .into_iter()
        .flat_map(|(symbols, types)| symbols.split(' ').map(move |symbol| (symbol, types)))
    {
        let reversed = types.rsplit(',').collect::<Vec<_>>().join(",");
        for types in
            [types].into_iter().chain(Some(reversed.as_str()).filter(|reversed| *reversed != types))
        {
            out.extend(["", "^"].map(|mark| {
                row(&format!("{mark}{symbol}({types}) bool"), |a| {
                    Ok(Datum::Bool(first_match(a)?.is_some()))
                })
            }));
        }
        if types.starts_with("ltree[]") && symbol != "?" {
            out.push(row(&format!("?{symbol}({types}) ltree"), |a| {
                Ok(first_match(a)?.cloned().unwrap_or(Datum::Null))
            }));
        }
    }
    out
}

fn text_of(value: &Datum) -> Result<&str, ValueError> {
    match value {
        Datum::Bytea(bytes) => read_text(bytes),
        Datum::Text(text) => Ok(text),
        _ => fail(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"),
    }
}

fn levels<'a>(args: &Args<'a>, index: usize) -> Result<Vec<&'a str>, ValueError> {
    text_of(args.value(index)).map(labels)
}

/// The elements of an array, or else the value alone.
fn elements(value: &Datum) -> &[Datum] {
    if let Datum::Array(elements) = value { elements } else { std::slice::from_ref(value) }
}

fn number(count: usize) -> Datum {
    Datum::Int4(i32::try_from(count).unwrap_or(i32::MAX))
}

/// The path of some labels or paths.
fn path(parts: &[&str]) -> Value {
    let path = parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(".");
    check_path(&path).map(|()| Datum::Bytea(path.into()))
}

fn holds(
    symbol: &str,
    left: &Datum,
    right: &Datum,
    right_type: SqlType,
) -> Result<bool, ValueError> {
    let (left, right) = (text_of(left)?, text_of(right)?);
    Ok(match right_type.scalar {
        Scalar::Lquery => Pattern::parse(right)?.matches(left),
        Scalar::Ltxtquery => Condition::parse(right)?.matches(left),
        _ if symbol.ends_with("@>") => is_ancestor(left, right),
        _ => is_ancestor(right, left),
    })
}

/// The first path for which the operator holds with any element of the other operand.
fn first_match<'a>(args: &Args<'a>) -> Result<Option<&'a Datum>, ValueError> {
    let (paths, others) = if args.ty(0).scalar == Scalar::Ltree { (0, 1) } else { (1, 0) };
    for path in elements(args.value(paths)) {
        for other in elements(args.value(others)) {
            if holds(args.call.name, path, other, args.ty(others))? {
                return Ok(Some(path));
            }
        }
    }
    Ok(None)
}

fn part(levels: &[&str], from: i64, to: i64) -> Value {
    match (usize::try_from(from), usize::try_from(to)) {
        (Ok(from), Ok(to)) if from < levels.len() && from <= to => {
            path(&levels[from..to.min(levels.len())])
        }
        _ => fail(SqlState::INVALID_PARAMETER_VALUE, "invalid positions"),
    }
}

/// A negative offset counts from the end; a negative length leaves so many labels off the end.
fn subpath(args: &Args<'_>, length: i64) -> Value {
    let (levels, offset) = (levels(args, 0)?, i64::from(args.int4(1)?));
    let count = i64::try_from(levels.len()).unwrap_or(0);
    let from = if offset < 0 { offset + count } else { offset };
    part(&levels, from, if length < 0 { count + length } else { from + length })
}

fn index(args: &Args<'_>, offset: i32) -> Value {
    let (whole, part, distance) =
        (levels(args, 0)?, levels(args, 1)?, offset.unsigned_abs() as usize);
    let from = if offset < 0 { whole.len().saturating_sub(distance) } else { distance };
    let found = (from..whole.len())
        .inspect(|_| interrupt::ticks(part.len()))
        .find(|at| !part.is_empty() && whole[*at..].starts_with(&part));
    Ok(found.map_or(Datum::Int4(-1), number))
}

/// The longest path that is a proper ancestor of all.
fn common_ancestor(paths: &[Datum]) -> Value {
    let mut common: Option<Vec<&str>> = None;
    for path in paths {
        let mut ancestor = labels(text_of(path)?);
        if ancestor.pop().is_none() {
            return Ok(Datum::Null);
        }
        if let Some(so_far) = &common {
            ancestor.truncate(so_far.iter().zip(&ancestor).take_while(|(a, b)| a == b).count());
        }
        common = Some(ancestor);
    }
    common.map_or(Ok(Datum::Null), |labels| path(&labels))
}
