//! The functions and operators of ranges.

use common::datum::Datum;
use common::ranges::RangeKind;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::error::ValueError;
use types::value::range::{self, Bound, Range};

use crate::context::CastContext;
use crate::definition::{Args, Build, Definition, RowFn, build, fail, row};
use crate::literals::unknown_literal;
use crate::typed_expr::TypedExpr;

type Value = Result<Datum, ValueError>;

/// Names of operators over two ranges, as symbol and function.
const PREDICATES: [(&str, &str, RowFn); 8] = [
    ("@>", "range_contains", |a| Ok(Datum::Bool(range::contains(&of(a, 0)?, &of(a, 1)?)))),
    ("<@", "range_contained_by", |a| Ok(Datum::Bool(range::contains(&of(a, 1)?, &of(a, 0)?)))),
    ("&&", "range_overlaps", |a| Ok(Datum::Bool(range::overlaps(&of(a, 0)?, &of(a, 1)?)))),
    ("<<", "range_before", |a| Ok(Datum::Bool(range::is_before(&of(a, 0)?, &of(a, 1)?)))),
    (">>", "range_after", |a| Ok(Datum::Bool(range::is_before(&of(a, 1)?, &of(a, 0)?)))),
    ("&<", "range_overleft", |a| Ok(Datum::Bool(range::ends_no_later(&of(a, 0)?, &of(a, 1)?)))),
    ("&>", "range_overright", |a| {
        Ok(Datum::Bool(range::begins_no_earlier(&of(a, 0)?, &of(a, 1)?)))
    }),
    ("-|-", "range_adjacent", |a| {
        Ok(Datum::Bool(range::is_adjacent(&of(a, 0)?, &of(a, 1)?, kind(a, 0)?)))
    }),
];

const SETS: [(&str, &str, RowFn); 3] = [
    ("+", "range_union", |a| datum(&range::union(&of(a, 0)?, &of(a, 1)?, kind(a, 0)?, false)?)),
    ("*", "range_intersect", |a| datum(&range::intersection(&of(a, 0)?, &of(a, 1)?, kind(a, 0)?)?)),
    ("-", "range_minus", |a| datum(&range::difference(&of(a, 0)?, &of(a, 1)?, kind(a, 0)?)?)),
];

/// What is asked of an end: its name, and the answer.
type Question = (&'static str, fn(&Range) -> bool);

const QUESTIONS: [Question; 5] = [
    ("isempty", |r| r.is_none()),
    ("lower_inc", |r| r.as_ref().is_some_and(|(lower, _)| lower.inclusive)),
    ("upper_inc", |r| r.as_ref().is_some_and(|(_, upper)| upper.inclusive)),
    ("lower_inf", |r| r.as_ref().is_some_and(|(lower, _)| lower.value.is_none())),
    ("upper_inf", |r| r.as_ref().is_some_and(|(_, upper)| upper.value.is_none())),
];

/// The constructor of the types that users make.
pub(crate) const CONSTRUCTOR: &str = "range(variadic any) any";

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row(CONSTRUCTOR, construct).nullable().hidden(),
        row("range_merge(anyrange,anyrange) anyrange", |a| {
            datum(&range::union(&of(a, 0)?, &of(a, 1)?, kind(a, 0)?, true)?)
        }),
        row("lower(anyrange) anyelement", |a| {
            Ok(of(a, 0)?.and_then(|(lower, _)| lower.value).unwrap_or(Datum::Null))
        }),
        row("upper(anyrange) anyelement", |a| {
            Ok(of(a, 0)?.and_then(|(_, upper)| upper.value).unwrap_or(Datum::Null))
        }),
    ];
    for kind in RangeKind::BUILT_IN {
        let (name, element) =
            (Scalar::Range(kind).internal_name(), kind.element().scalar.internal_name());
        out.extend(["", ",text"].map(|flags| {
            row(&format!("{name}({element},{element}{flags}) {name}"), construct).nullable()
        }));
        out.push(build(&format!("{name}_subdiff({element},{element}) float8"), distance));
        out.extend(
            kind.is_discrete().then(|| {
                row(&format!("{name}_canonical({name}) {name}"), |a| Ok(a.value(0).clone()))
            }),
        );
    }
    for (symbol, function, body) in PREDICATES {
        out.extend([symbol, function].map(|n| row(&format!("{n}(anyrange,anyrange) bool"), body)));
    }
    for (symbol, function, body) in SETS {
        out.extend(
            [symbol, function].map(|n| row(&format!("{n}(anyrange,anyrange) anyrange"), body)),
        );
    }
    for n in ["@>", "range_contains_elem"] {
        out.push(row(&format!("{n}(anyrange,anyelement) bool"), |a| {
            Ok(Datum::Bool(range::contains_value(&of(a, 0)?, a.value(1))))
        }));
    }
    for n in ["<@", "elem_contained_by_range"] {
        out.push(row(&format!("{n}(anyelement,anyrange) bool"), |a| {
            Ok(Datum::Bool(range::contains_value(&of(a, 1)?, a.value(0))))
        }));
    }
    let question =
        |(question, _): (&str, fn(&Range) -> bool)| row(&format!("{question}(anyrange) bool"), ask);
    out.extend(QUESTIONS.map(question));
    out
}

/// How far two bounds are apart: in days for dates, in seconds for timestamps.
fn distance(
    Build { resolver, result, .. }: &Build<'_>,
    mut args: Vec<TypedExpr>,
) -> crate::error::Result<TypedExpr> {
    let mut number = || match args.remove(0) {
        bound if bound.ty.scalar == Scalar::Date => Ok(bound),
        bound if bound.ty.scalar.category() == 'D' => {
            resolver.call("extract", vec![unknown_literal("epoch".into()), bound])
        }
        bound => resolver.cast(bound, Scalar::Numeric.into(), CastContext::Implicit),
    };
    resolver.cast(
        resolver.binary_operator("-", number()?, number()?)?,
        *result,
        CastContext::Implicit,
    )
}

fn ask(args: &Args<'_>) -> Value {
    let range = of(args, 0)?;
    let answer = QUESTIONS
        .iter()
        .find(|(name, _)| *name == args.call.name)
        .is_some_and(|(_, answer)| answer(&range));
    Ok(Datum::Bool(answer))
}

/// Which ranges a type of ranges or multiranges has.
pub(crate) fn kind_of(ty: SqlType) -> Result<RangeKind, ValueError> {
    ty.scalar
        .range_kind()
        .ok_or_else(|| ValueError::new(SqlState::INTERNAL_ERROR, format!("{ty} is no range")))
}

fn kind(args: &Args<'_>, index: usize) -> Result<RangeKind, ValueError> {
    kind_of(args.ty(index))
}

/// A range argument.
fn of(args: &Args<'_>, index: usize) -> Result<Range, ValueError> {
    match range::from_bytes(args.bytes(index)?, kind(args, index)?) {
        Some(range) => Ok(range),
        None => fail(SqlState::DATA_CORRUPTED, "a range is malformed"),
    }
}

#[allow(clippy::unnecessary_wraps, reason = "it ends row functions, which answer a Result")]
fn datum(range: &Range) -> Value {
    Ok(Datum::Bytea(range::to_bytes(range).into()))
}

/// `int4range(1, 5, '[]')`; NULL for an end that is not there.
fn construct(args: &Args<'_>) -> Value {
    let flags = match args.len() {
        2 => "[)",
        _ if args.is_null(2) => {
            return fail(
                SqlState::DATA_EXCEPTION,
                "range constructor flags argument must not be null",
            );
        }
        _ => args.text(2)?,
    };
    let (lower_inclusive, upper_inclusive) = match flags {
        "[]" => (true, true),
        "[)" => (true, false),
        "(]" => (false, true),
        "()" => (false, false),
        _ => {
            return Err(ValueError::Other {
                sqlstate: SqlState::SYNTAX_ERROR,
                message: "invalid range bound flags".to_owned(),
                detail: None,
                hint: Some("Valid values are \"[]\", \"[)\", \"(]\", and \"()\".".to_owned()),
            });
        }
    };
    let value = |index: usize| (!args.is_null(index)).then(|| args.value(index).clone());
    let kind = kind_of(args.call.result)?;
    datum(&range::make(
        Bound::new(value(0), lower_inclusive, true, kind),
        Bound::new(value(1), upper_inclusive, false, kind),
        kind,
    )?)
}
