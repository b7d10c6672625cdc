//! Scalar forms of the functions that loops call most, over borrowed arguments.
//!
//! Each calls the operation of its definition, which is a column kernel or would copy an array.

use std::cmp::Ordering;

use common::array::{DIMENSIONS_MAX, Dimension};
use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::Scalar;
use num_traits::Float;
use types::datetime::{self, interval};
use types::error::ValueError;
use types::numeric::decimal;
use types::text::strings;
use types::value::order::compare;

use crate::casts::values::{CastEnvironment, cast_value};
use crate::definition::{Call, fail, text};
use crate::library::text::patterns;
use crate::operators::arithmetic::{checked, product, quotient};
use crate::resolve::quantified::one_by_one;
use crate::vectorised::DescribedCall;

type Value = Result<Datum, ValueError>;

/// It gets no NULL if its definition is strict.
pub(super) type ScalarFn = fn(&Call<'_>, &[&Datum]) -> Value;

/// The scalar form of a built-in function, if it has one.
pub(super) fn of(call: &DescribedCall<'_>) -> Option<ScalarFn> {
    let (first, rest) = call.arg_types.split_first()?;
    let rest_is = |scalar| rest.iter().all(|ty| ty.scalar == scalar && !ty.is_array);
    let body: ScalarFn = match (call.name, first.scalar) {
        ("cast" | "cast_by_settings", _) => |call, args| cast(call, args, true),
        ("assign" | "assign_by_settings", _) => |call, args| cast(call, args, false),
        ("greatest", _) => |call, args| extreme(call, args, Ordering::Greater),
        ("least", _) => |call, args| extreme(call, args, Ordering::Less),
        ("any =" | "all <>", _) => quantified,
        (name, _) if first.is_array => return of_array(name),
        (name, Scalar::Numeric) => return of_decimals(name),
        ("+" | "-" | "*" | "/", Scalar::Float4 | Scalar::Float8)
            if rest.len() == 1 && rest_is(first.scalar) =>
        {
            floats
        }
        ("||" | "~~" | "!~~" | "~" | "!~" | "~*" | "!~*", Scalar::Text)
            if rest_is(Scalar::Text) =>
        {
            two_texts
        }
        ("lower" | "upper" | "btrim" | "length" | "char_length", Scalar::Text)
            if rest.is_empty() =>
        {
            one_text
        }
        ("bpchar_key", Scalar::Bpchar) => one_text,
        ("timestamp_pl_interval" | "timestamp_mi_interval", Scalar::Timestamp)
        | ("timestamptz_pl_interval" | "timestamptz_mi_interval", Scalar::Timestamptz) => shifted,
        ("interval_mul", Scalar::Interval) | ("mul_d_interval", Scalar::Float8) => multiple,
        ("substr" | "substring" | "left" | "right", Scalar::Text) if rest_is(Scalar::Int4) => part,
        _ => return None,
    };
    Some(body)
}

fn of_array(name: &str) -> Option<ScalarFn> {
    let body: ScalarFn = match name {
        "array_element" => element,
        "array_length" => |call, args| dimension(call, args, |found| found.length),
        "array_lower" => |call, args| dimension(call, args, |found| found.lower),
        "array_upper" => |call, args| dimension(call, args, Dimension::upper),
        _ => return None,
    };
    Some(body)
}

fn of_decimals(name: &str) -> Option<ScalarFn> {
    let body: ScalarFn = match name {
        "decimal_add" | "exact_add" => |call, args| numerics(call, args, decimal::add),
        "decimal_subtract" | "exact_subtract" => |call, args| numerics(call, args, decimal::sub),
        "decimal_multiply" | "exact_multiply" => |call, args| numerics(call, args, decimal::mul),
        "decimal_remainder" | "exact_remainder" => |call, args| numerics(call, args, decimal::rem),
        _ => return None,
    };
    Some(body)
}

fn unexpected(call: &Call<'_>) -> Value {
    fail(SqlState::INTERNAL_ERROR, format!("an argument of {} has an unexpected form", call.name))
}

fn cast(call: &Call<'_>, args: &[&Datum], explicit: bool) -> Value {
    let ([value], [from]) = (args, call.arg_types) else { return unexpected(call) };
    let env = CastEnvironment { format: &call.settings.format, explicit };
    cast_value(value, *from, call.result, &env)
}

fn extreme(call: &Call<'_>, args: &[&Datum], wanted: Ordering) -> Value {
    let mut present = args.iter().copied().filter(|value| !value.is_null());
    let Some(mut best) = present.next() else { return Ok(Datum::Null) };
    for value in present {
        if compare(value, best, call.result, call.collation)? == wanted {
            best = value;
        }
    }
    Ok(best.clone())
}

fn quantified(call: &Call<'_>, args: &[&Datum]) -> Value {
    let [value, Datum::Array(elements)] = args else { return Ok(Datum::Null) };
    common::tasks::interrupt::ticks(elements.len());
    Ok(one_by_one(call, value, elements)?.map_or(Datum::Null, Datum::Bool))
}

fn element(call: &Call<'_>, args: &[&Datum]) -> Value {
    let [Datum::Array(array), given @ ..] = args else { return unexpected(call) };
    let mut subscripts = [0; DIMENSIONS_MAX];
    for (subscript, value) in subscripts.iter_mut().zip(given) {
        let Datum::Int4(value) = value else { return unexpected(call) };
        *subscript = *value;
    }
    let position = subscripts.get(..given.len()).and_then(|subscripts| array.position(subscripts));
    Ok(position.map_or(Datum::Null, |position| array[position].clone()))
}

fn dimension(call: &Call<'_>, args: &[&Datum], read: fn(Dimension) -> i32) -> Value {
    let [Datum::Array(array), Datum::Int4(number)] = args else { return unexpected(call) };
    let found = (1..).zip(array.dimensions()).find(|(at, _): &(i32, _)| at == number);
    Ok(found.map_or(Datum::Null, |(_, found)| Datum::Int4(read(*found))))
}

fn numerics(
    call: &Call<'_>,
    args: &[&Datum],
    op: fn(&Numeric, &Numeric) -> Result<Numeric, ValueError>,
) -> Value {
    let [Datum::Numeric(left), Datum::Numeric(right)] = args else { return unexpected(call) };
    op(left, right).map(Datum::Numeric)
}

fn floats(call: &Call<'_>, args: &[&Datum]) -> Value {
    fn apply<F: Float>(symbol: &str, x: F, y: F) -> Result<F, ValueError> {
        match symbol {
            "+" => checked(x + y, x, y),
            "-" => checked(x - y, x, y),
            "*" => product(x, y),
            _ => quotient(x, y),
        }
    }
    match args {
        [Datum::Float4(x), Datum::Float4(y)] => apply(call.name, *x, *y).map(Datum::Float4),
        [Datum::Float8(x), Datum::Float8(y)] => apply(call.name, *x, *y).map(Datum::Float8),
        _ => unexpected(call),
    }
}

fn shifted(call: &Call<'_>, args: &[&Datum]) -> Value {
    let [&Datum::Timestamp(time), &Datum::Interval(span)] = *args else { return unexpected(call) };
    let zone = call.settings.format.time_zone;
    Ok(Datum::Timestamp(match call.name {
        "timestamp_pl_interval" => datetime::add_interval(time, span)?,
        "timestamp_mi_interval" => datetime::sub_interval(time, span)?,
        "timestamptz_pl_interval" => datetime::add_interval_tz(time, span, zone)?,
        _ => datetime::sub_interval_tz(time, span, zone)?,
    }))
}

fn multiple(call: &Call<'_>, args: &[&Datum]) -> Value {
    match args {
        [Datum::Interval(span), Datum::Float8(by)] | [Datum::Float8(by), Datum::Interval(span)] => {
            interval::mul(*span, *by).map(Datum::Interval)
        }
        _ => unexpected(call),
    }
}

fn one_text(call: &Call<'_>, args: &[&Datum]) -> Value {
    let [Datum::Text(value)] = args else { return unexpected(call) };
    match call.name {
        "lower" => text(call.letters().to_lower(value)),
        "upper" => text(call.letters().to_upper(value)),
        "btrim" => text(value.trim_matches(' ')),
        "bpchar_key" => text(value.trim_end_matches(' ')),
        _ => Ok(Datum::Int4(strings::length(value))),
    }
}

fn two_texts(call: &Call<'_>, args: &[&Datum]) -> Value {
    let [Datum::Text(left), Datum::Text(right)] = args else { return unexpected(call) };
    match call.name {
        "||" => text([left.as_str(), right.as_str()].concat()),
        symbol => patterns::matches(symbol, left, right, call.letters()).map(Datum::Bool),
    }
}

fn part(call: &Call<'_>, args: &[&Datum]) -> Value {
    let [Datum::Text(whole), Datum::Int4(number), rest @ ..] = args else {
        return unexpected(call);
    };
    text(match (call.name, rest) {
        ("left", _) => strings::left(whole, *number),
        ("right", _) => strings::right(whole, *number),
        (_, [Datum::Int4(length)]) => strings::substring(whole, *number, Some(*length))?,
        _ => strings::substring(whole, *number, None)?,
    })
}
