//! The functions and operators of multiranges, also with ranges on one side.

use common::datum::Datum;
use common::ranges::RangeKind;
use common::sqlstate::SqlState;
use common::types::Scalar;
use types::error::ValueError;
use types::value::multirange::{self, Multirange};
use types::value::range;

use super::ranges::kind_of;
use crate::definition::{Args, Definition, RowFn, fail, row};

type Value = Result<Datum, ValueError>;

/// Operators over two multiranges, or one and a range, as symbol and the words of the functions'
/// names.
const PREDICATES: [(&str, &str, RowFn); 8] = [
    ("@>", "contains", |a| Ok(Datum::Bool(multirange::contains(&of(a, 0)?, &of(a, 1)?)))),
    ("<@", "contained_by", |a| Ok(Datum::Bool(multirange::contains(&of(a, 1)?, &of(a, 0)?)))),
    ("&&", "overlaps", |a| Ok(Datum::Bool(multirange::overlaps(&of(a, 0)?, &of(a, 1)?)))),
    ("<<", "before", |a| {
        Ok(Datum::Bool(range::is_before(
            &multirange::span(&of(a, 0)?),
            &multirange::span(&of(a, 1)?),
        )))
    }),
    (">>", "after", |a| {
        Ok(Datum::Bool(range::is_before(
            &multirange::span(&of(a, 1)?),
            &multirange::span(&of(a, 0)?),
        )))
    }),
    ("&<", "overleft", |a| {
        Ok(Datum::Bool(range::ends_no_later(
            &multirange::span(&of(a, 0)?),
            &multirange::span(&of(a, 1)?),
        )))
    }),
    ("&>", "overright", |a| {
        Ok(Datum::Bool(range::begins_no_earlier(
            &multirange::span(&of(a, 0)?),
            &multirange::span(&of(a, 1)?),
        )))
    }),
    ("-|-", "adjacent", |a| {
        Ok(Datum::Bool(multirange::is_adjacent(&of(a, 0)?, &of(a, 1)?, kind_of(a.ty(0))?)))
    }),
];

const SETS: [(&str, &str, RowFn); 3] = [
    ("+", "multirange_union", |a| {
        datum(&multirange::union(&of(a, 0)?, &of(a, 1)?, kind_of(a.ty(0))?)?)
    }),
    ("*", "multirange_intersect", |a| {
        datum(&multirange::intersection(&of(a, 0)?, &of(a, 1)?, kind_of(a.ty(0))?)?)
    }),
    ("-", "multirange_minus", |a| {
        datum(&multirange::difference(&of(a, 0)?, &of(a, 1)?, kind_of(a.ty(0))?)?)
    }),
];

/// The constructor of the types that users make.
pub(crate) const CONSTRUCTOR: &str = "multirange(variadic any) any";

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row(CONSTRUCTOR, construct).hidden(),
        row("multirange(anyrange) anymultirange", construct),
        row("range_merge(anymultirange) anyrange", |a| {
            Ok(Datum::Bytea(range::to_bytes(&multirange::span(&of(a, 0)?)).into()))
        }),
        row("lower(anymultirange) anyelement", |a| {
            Ok(span(a)?.and_then(|(lower, _)| lower.value).unwrap_or(Datum::Null))
        }),
        row("upper(anymultirange) anyelement", |a| {
            Ok(span(a)?.and_then(|(_, upper)| upper.value).unwrap_or(Datum::Null))
        }),
        row("isempty(anymultirange) bool", |a| Ok(Datum::Bool(of(a, 0)?.is_empty()))),
        row("lower_inc(anymultirange) bool", |a| {
            Ok(Datum::Bool(span(a)?.is_some_and(|(lower, _)| lower.inclusive)))
        }),
        row("upper_inc(anymultirange) bool", |a| {
            Ok(Datum::Bool(span(a)?.is_some_and(|(_, upper)| upper.inclusive)))
        }),
        row("lower_inf(anymultirange) bool", |a| {
            Ok(Datum::Bool(span(a)?.is_some_and(|(lower, _)| lower.value.is_none())))
        }),
        row("upper_inf(anymultirange) bool", |a| {
            Ok(Datum::Bool(span(a)?.is_some_and(|(_, upper)| upper.value.is_none())))
        }),
        row("set_of_unnest(anymultirange) anyrange", unnest),
    ];
    for kind in RangeKind::BUILT_IN {
        let (name, range) =
            (Scalar::Multirange(kind).internal_name(), Scalar::Range(kind).internal_name());
        out.push(row(&format!("{name}() {name}"), construct));
        out.push(row(&format!("{name}({range}) {name}"), construct));
        out.push(row(&format!("{name}(variadic {range}) {name}"), construct).nullable());
    }
    let (name, range) = ("anymultirange", "anyrange");
    for (symbol, words, body) in PREDICATES {
        for (left, right) in [(name, name), (name, range), (range, name)] {
            out.push(row(&format!("{symbol}({left},{right}) bool"), body));
            let function = function_name(words, left == range, right == range);
            out.push(row(&format!("{function}({left},{right}) bool"), body));
        }
    }
    for (symbol, function, body) in SETS {
        out.extend(
            [symbol, function]
                .map(|n| row(&format!("{n}(anymultirange,anymultirange) anymultirange"), body)),
        );
    }
    for n in ["@>", "multirange_contains_elem"] {
        out.push(row(&format!("{n}(anymultirange,anyelement) bool"), |a| {
            Ok(Datum::Bool(multirange::contains_value(&of(a, 0)?, a.value(1))))
        }));
    }
    for n in ["<@", "elem_contained_by_multirange"] {
        out.push(row(&format!("{n}(anyelement,anymultirange) bool"), |a| {
            Ok(Datum::Bool(multirange::contains_value(&of(a, 1)?, a.value(0))))
        }));
    }
    out
}

/// As pg_proc names the function of an operator: `range_overlaps_multirange`,
/// `multirange_contained_by_range`.
fn function_name(words: &str, left_is_range: bool, right_is_range: bool) -> String {
    let word = |is_range: bool| if is_range { "range" } else { "multirange" };
    format!("{}_{words}_{}", word(left_is_range), word(right_is_range))
}

/// An argument, a range as a multirange of one.
fn of(args: &Args<'_>, index: usize) -> Result<Multirange, ValueError> {
    multirange::of_either(args.bytes(index)?, args.ty(index).scalar)
}

fn span(args: &Args<'_>) -> Result<range::Range, ValueError> {
    Ok(multirange::span(&of(args, 0)?))
}

#[allow(clippy::unnecessary_wraps, reason = "it ends row functions, which answer a Result")]
fn datum(ranges: &Multirange) -> Value {
    Ok(Datum::Bytea(multirange::to_bytes(ranges).into()))
}

/// `int4multirange(r, …)`
fn construct(args: &Args<'_>) -> Value {
    let kind = kind_of(args.call.result)?;
    let ranges = if let [Datum::Array(ranges)] = args.values { ranges } else { args.values };
    let ranges = ranges.iter().map(|range| match range {
        Datum::Bytea(bytes) => Ok(range::from_bytes(bytes, kind).unwrap_or_default()),
        _ => {
            fail(SqlState::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members")
        }
    });
    datum(&multirange::make(ranges.collect::<Result<_, ValueError>>()?, kind)?)
}

fn unnest(args: &Args<'_>) -> Value {
    Ok(Datum::Array(
        of(args, 0)?
            .into_iter()
            .map(|part| Datum::Bytea(range::to_bytes(&Some(part)).into()))
            .collect(),
    ))
}
