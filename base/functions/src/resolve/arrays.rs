//! Array syntax: `ARRAY[…]`, subscripts, and the keyword VARIADIC.

use std::borrow::Cow;

use common::array::{Array, DIMENSIONS_MAX};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use types::error::ValueError;
use types::value::array;

use crate::casts::canonical;
use crate::collation::common_collation;
use crate::context::{CastContext, ExprContext};
use crate::definition::{Args, Definition, fail, row};
use crate::error::{FunctionError, Result};
use crate::library::geometry_subscripts::{self, PART, WITH_PART};
use crate::literals::{fold, literal, null};
use crate::resolve::binary_operator;
use crate::resolve::coercion::coerce;
use crate::resolve::common_types::common_type;
use crate::resolve::registry::call_hidden;
use crate::typed_expr::{TypedExpr, type_word};

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        row("array_of(variadic any) any", |a| Ok(Datum::Array(a.values.to_vec().into())))
            .nullable()
            .hidden(),
        row("array_of_arrays(variadic any) any", nested).nullable().hidden(),
        row(ELEMENT, element).hidden(),
        row(SLICE, slice).hidden(),
        row(ASSIGN_ELEMENT, assign_element).nullable().hidden(),
        row(ASSIGN_SLICE, assign_slice).nullable().hidden(),
    ]
}

const ELEMENT: &str = "array_element(anyarray,variadic int4) anyelement";
/// The text says which bounds are open: a letter for each, `o` for open. The numbers are the
/// bounds in pairs.
const SLICE: &str = "array_slice(anyarray,text,variadic int4) anyarray";
const ASSIGN_ELEMENT: &str = "array_assign_element(anyarray,anyelement,variadic int4) anyarray";
const ASSIGN_SLICE: &str = "array_assign_slice(anyarray,anyarray,text,variadic int4) anyarray";

/// The contents of one pair of square brackets.
#[derive(Clone, Debug)]
pub enum Subscript {
    /// `[index]`
    Index(TypedExpr),
    /// `[low:high]`; an open bound is the array's own.
    Slice(Option<TypedExpr>, Option<TypedExpr>),
}

/// `ARRAY[…]`; arrays are the rows of an array of one dimension more.
pub fn array_constructor(cx: &ExprContext<'_>, elements: Vec<TypedExpr>) -> Result<TypedExpr> {
    if elements.is_empty() {
        return Err(FunctionError::Value(ValueError::Other {
            sqlstate: SqlState::INDETERMINATE_DATATYPE,
            message: "cannot determine type of empty array".to_owned(),
            detail: None,
            hint: Some(
                "Explicitly cast to the desired type, for example ARRAY[]::integer[].".to_owned(),
            ),
        }));
    }
    let element = common_type(cx, &elements, "ARRAY")?;
    let element = if element.is_vector() { SqlType::array_of(element.element()) } else { element };
    let (ty, key) = if element.is_array && !element.is_domain_over_arrays() {
        (element, "array_of_arrays(variadic any) any")
    } else {
        (SqlType::array_of(element), "array_of(variadic any) any")
    };
    let cast: Vec<TypedExpr> = elements
        .into_iter()
        .map(|e| coerce(cx, e, element, CastContext::Implicit).map(canonical))
        .collect::<Result<_>>()?;
    let types = vec![element; cast.len()];
    let collation = common_collation(&cast)?;
    Ok(fold(TypedExpr::new(
        call_hidden(key, types, ty, cast.into_iter().map(|e| e.expr).collect()),
        ty,
    ))
    .collated(collation))
}

fn nested(args: &Args<'_>) -> Result<Datum, ValueError> {
    let parts: Vec<Option<&Array>> = args
        .values
        .iter()
        .map(|v| if let Datum::Array(array) = v { Some(array) } else { None })
        .collect();
    array::nest(&parts).map(Datum::Array)
}

/// `array[i]`, `array[i][j]`, `array[l:u]`; `jsonb[key][key]` is `#>`.
pub fn subscript(
    cx: &ExprContext<'_>,
    value: TypedExpr,
    subscripts: Vec<Subscript>,
) -> Result<TypedExpr> {
    if value.ty.scalar == Scalar::Jsonb && !value.ty.is_array {
        let steps = subscripts
            .into_iter()
            .map(|subscript| json_step(cx, subscript))
            .collect::<Result<_>>()?;
        return binary_operator(cx, "#>", value, array_constructor(cx, steps)?);
    }
    if value.ty == Scalar::Hstore.into() {
        return binary_operator(cx, "->", value, hstore_key(cx, &subscripts)?);
    }
    if value.ty == Scalar::Name.into()
        && let [Subscript::Index(index)] = subscripts.as_slice()
    {
        return character(cx, value, index.clone());
    }
    if let Some(part) = geometry_subscripts::part_type(value.ty) {
        return geometric_part(cx, value, &subscripts, part);
    }
    let array = subscriptable(value)?;
    if subscripts.len() > DIMENSIONS_MAX {
        let message = format!(
            "number of array dimensions ({}) exceeds the maximum allowed ({DIMENSIONS_MAX})",
            subscripts.len()
        );
        return Err(FunctionError::WrongUse {
            sqlstate: SqlState::PROGRAM_LIMIT_EXCEEDED,
            message,
        });
    }
    let (ty, collation) = (array.ty, array.collation);
    if let Some(indexes) = indexes(&subscripts) {
        let element = ty.element();
        let (types, args) = with_numbers(cx, vec![array], indexes)?;
        return Ok(
            TypedExpr::new(call_hidden(ELEMENT, types, element, args), element).collated(collation)
        );
    }
    let (open, bounds) = bounds(subscripts);
    let (types, args) = with_numbers(cx, vec![array, open], bounds)?;
    let ty = if ty.is_vector() { SqlType::array_of(ty.element()) } else { ty };
    Ok(TypedExpr::new(call_hidden(SLICE, types, ty, args), ty).collated(collation))
}

fn hstore_key(cx: &ExprContext<'_>, subscripts: &[Subscript]) -> Result<TypedExpr> {
    let [Subscript::Index(key)] = subscripts else {
        return Err(FunctionError::WrongUse {
            sqlstate: SqlState::FEATURE_NOT_SUPPORTED,
            message: "hstore allows only one subscript".into(),
        });
    };
    coerce(cx, key.clone(), Scalar::Text.into(), CastContext::Assignment)
}

/// One character of a name, which is an array of them to PostgreSQL, counted from 0.
fn character(cx: &ExprContext<'_>, name: TypedExpr, index: TypedExpr) -> Result<TypedExpr> {
    let number = |value| literal(&Datum::Int4(value), Scalar::Int4.into());
    let text = coerce(cx, name, Scalar::Text.into(), CastContext::Explicit)?;
    let position = binary_operator(cx, "+", index, number(1))?;
    let one = crate::resolve::call(cx, "substr", vec![text, position, number(1)], false)?;
    coerce(cx, one, Scalar::Char.into(), CastContext::Explicit)
}

/// The array after `array[subscripts] = value`.
pub fn assign_subscript(
    cx: &ExprContext<'_>,
    array: TypedExpr,
    subscripts: Vec<Subscript>,
    value: TypedExpr,
    column: &str,
) -> Result<TypedExpr> {
    if array.ty == Scalar::Hstore.into() {
        let args = [
            array,
            hstore_key(cx, &subscripts)?,
            coerce(cx, value, Scalar::Text.into(), CastContext::Assignment)?,
        ];
        let (types, args): (Vec<SqlType>, _) =
            args.into_iter().map(|arg| (arg.ty.without_typmod(), arg.expr)).unzip();
        return Ok(TypedExpr::new(
            call_hidden(
                crate::library::extensions::hstore::ASSIGN,
                types,
                Scalar::Hstore.into(),
                args,
            ),
            Scalar::Hstore,
        ));
    }
    let is_json = array.ty == Scalar::Jsonb.into();
    let of_figure = geometry_subscripts::part_type(array.ty);
    let array = if is_json || of_figure.is_some() { array } else { subscriptable(array)? };
    let ty = array.ty;
    let of_array = || if !is_json && indexes(&subscripts).is_some() { ty.element() } else { ty };
    let part = of_figure.unwrap_or_else(of_array);
    let from = value.ty;
    let value = coerce(cx, value, part, CastContext::Assignment).map_err(|error| match error {
        FunctionError::CannotCast { .. } => FunctionError::TypeMismatch {
            message: format!(
                "subscripted assignment to \"{column}\" requires type {} but expression is of \
                 type {}",
                type_word(part),
                type_word(from)
            ),
            hint: Some("You will need to rewrite or cast the expression.".to_owned()),
        },
        other => other,
    })?;
    let value = canonical(value);
    if is_json {
        return assign_in_json(cx, array, subscripts, value);
    }
    if of_figure.is_some() {
        return with_geometric_part(cx, array, &subscripts, value);
    }
    let (key, (types, args)) = match indexes(&subscripts) {
        Some(indexes) => (ASSIGN_ELEMENT, with_numbers(cx, vec![array, value], indexes)?),
        None => {
            let (open, bounds) = bounds(subscripts);
            (ASSIGN_SLICE, with_numbers(cx, vec![array, value, open], bounds)?)
        }
    };
    Ok(TypedExpr::new(call_hidden(key, types, ty, args), ty))
}

/// The jsonb after `json[key][…] = value`.
fn assign_in_json(
    cx: &ExprContext<'_>,
    json: TypedExpr,
    subscripts: Vec<Subscript>,
    value: TypedExpr,
) -> Result<TypedExpr> {
    let (mut steps, mut kinds) = (Vec::with_capacity(subscripts.len()), String::new());
    for subscript in subscripts {
        let is_number = matches!(&subscript, Subscript::Index(step)
            if matches!(step.ty.scalar, Scalar::Int2 | Scalar::Int4));
        kinds.push(if is_number { 'i' } else { 'k' });
        steps.push(json_step(cx, subscript)?);
    }
    let steps = array_constructor(cx, steps)?;
    let types = vec![json.ty, steps.ty, Scalar::Text.into(), value.ty];
    let kinds = literal(&Datum::Text(kinds), Scalar::Text.into());
    let args = vec![json.expr, steps.expr, kinds.expr, value.expr];
    Ok(TypedExpr::new(
        call_hidden(
            "jsonb_assign(jsonb,text[],text,jsonb) jsonb",
            types,
            Scalar::Jsonb.into(),
            args,
        ),
        Scalar::Jsonb,
    ))
}

/// A subscript of a jsonb as a step of a path.
fn json_step(cx: &ExprContext<'_>, subscript: Subscript) -> Result<TypedExpr> {
    let Subscript::Index(index) = subscript else {
        return Err(FunctionError::TypeMismatch {
            message: "jsonb subscript does not support slices".to_owned(),
            hint: None,
        });
    };
    if ![Scalar::Int4, Scalar::Text]
        .into_iter()
        .any(|ty| crate::resolve::overloads::casts_implicitly(index.ty, ty.into()))
    {
        let message = format!("subscript type {} is not supported", type_word(index.ty));
        return Err(FunctionError::TypeMismatch {
            message,
            hint: Some("jsonb subscript must be coercible to either integer or text.".to_owned()),
        });
    }
    coerce(cx, index, Scalar::Text.into(), CastContext::Explicit)
}

fn subscriptable(value: TypedExpr) -> Result<TypedExpr> {
    if value.ty.is_array {
        // Its parts are no values of a domain over arrays.
        return Ok(if value.ty.is_domain_over_arrays() {
            TypedExpr { ty: value.ty.without_alias(), ..value }
        } else {
            value
        });
    }
    let message = format!(
        "cannot subscript type {} because it does not support subscripting",
        type_word(value.ty)
    );
    Err(FunctionError::TypeMismatch { message, hint: None })
}

/// The subscripts when none is a slice.
fn indexes(subscripts: &[Subscript]) -> Option<Vec<TypedExpr>> {
    subscripts
        .iter()
        .map(|s| if let Subscript::Index(index) = s { Some(index.clone()) } else { None })
        .collect()
}

/// Which bounds are open, and the bounds in pairs. Among slices, a plain index is the end of a
/// slice from 1.
fn bounds(subscripts: Vec<Subscript>) -> (TypedExpr, Vec<TypedExpr>) {
    let number = |value| literal(&Datum::Int4(value), Scalar::Int4.into());
    let (mut open, mut all) = (String::new(), Vec::new());
    for subscript in subscripts {
        let pair = match subscript {
            Subscript::Index(index) => [Some(number(1)), Some(index)],
            Subscript::Slice(low, high) => [low, high],
        };
        for bound in pair {
            open.push(if bound.is_none() { 'o' } else { '-' });
            all.push(bound.unwrap_or_else(|| number(0)));
        }
    }
    (literal(&Datum::Text(open), Scalar::Text.into()), all)
}

/// The types and expressions of a call: first these, then the numbers as integers.
fn with_numbers(
    cx: &ExprContext<'_>,
    first: Vec<TypedExpr>,
    numbers: Vec<TypedExpr>,
) -> Result<(Vec<SqlType>, Vec<Expr>)> {
    let mut all = first;
    for number in numbers {
        let number =
            coerce(cx, number, Scalar::Int4.into(), CastContext::Assignment).map_err(|error| {
                match error {
                    FunctionError::CannotCast { .. } => FunctionError::TypeMismatch {
                        message: "array subscript must have type integer".into(),
                        hint: None,
                    },
                    other => other,
                }
            })?;
        all.push(number);
    }
    Ok((
        all.iter().map(|e| e.ty.without_typmod()).collect(),
        all.into_iter().map(|e| e.expr).collect(),
    ))
}

fn numbers(args: &Args<'_>, from: usize) -> Result<Vec<i32>, ValueError> {
    (from..args.len()).map(|at| args.int4(at)).collect()
}

fn element(args: &Args<'_>) -> Result<Datum, ValueError> {
    let array = args.array(0)?;
    Ok(array.position(&numbers(args, 1)?).map_or(Datum::Null, |position| array[position].clone()))
}

/// The bounds after the text that says which are open.
fn bounds_of(args: &Args<'_>, text: usize) -> Result<Vec<array::Bounds>, ValueError> {
    let mut bounds = args
        .text(text)?
        .chars()
        .zip(numbers(args, text + 1)?)
        .map(|(open, bound)| (open != 'o').then_some(bound));
    let mut out = Vec::new();
    while let (Some(low), Some(high)) = (bounds.next(), bounds.next()) {
        out.push((low, high));
    }
    Ok(out)
}

fn slice(args: &Args<'_>) -> Result<Datum, ValueError> {
    Ok(Datum::Array(array::slice(args.array(0)?, &bounds_of(args, 1)?)))
}

/// An array that is NULL is empty before an assignment.
fn assigned<'a>(args: &Args<'a>, from: usize) -> Result<Cow<'a, Array>, ValueError> {
    if (from..args.len()).any(|at| args.is_null(at)) {
        return fail(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array subscript in assignment must not be null",
        );
    }
    if args.is_null(0) {
        Ok(Cow::Owned(Array::default()))
    } else {
        args.array(0).map(Cow::Borrowed)
    }
}

fn assign_element(args: &Args<'_>) -> Result<Datum, ValueError> {
    let array = assigned(args, 2)?;
    array::assign_element(&array, &numbers(args, 2)?, args.value(1).clone()).map(Datum::Array)
}

fn assign_slice(args: &Args<'_>) -> Result<Datum, ValueError> {
    let array = assigned(args, 3)?;
    if args.is_null(1) {
        return Ok(args.value(0).clone());
    }
    array::assign_slice(&array, &bounds_of(args, 2)?, args.array(1)?).map(Datum::Array)
}

/// The only subscript; `None` where there are more, which find nothing.
fn geometric_index(cx: &ExprContext<'_>, subscripts: &[Subscript]) -> Result<Option<TypedExpr>> {
    let mut indexes = Vec::with_capacity(subscripts.len());
    for subscript in subscripts {
        let Subscript::Index(index) = subscript else {
            return Err(FunctionError::WrongUse {
                sqlstate: SqlState::FEATURE_NOT_SUPPORTED,
                message: "slices of fixed-length arrays not implemented".to_owned(),
            });
        };
        indexes.push(coerce(cx, index.clone(), Scalar::Int4.into(), CastContext::Assignment)?);
    }
    Ok(indexes.pop().filter(|_| indexes.is_empty()))
}

/// `figure[i]`
fn geometric_part(
    cx: &ExprContext<'_>,
    figure: TypedExpr,
    subscripts: &[Subscript],
    part: SqlType,
) -> Result<TypedExpr> {
    Ok(match geometric_index(cx, subscripts)? {
        Some(index) => TypedExpr::new(
            call_hidden(PART, vec![figure.ty, index.ty], part, vec![figure.expr, index.expr]),
            part,
        ),
        None => null(part),
    })
}

/// The figure after `figure[i] = value`.
fn with_geometric_part(
    cx: &ExprContext<'_>,
    figure: TypedExpr,
    subscripts: &[Subscript],
    value: TypedExpr,
) -> Result<TypedExpr> {
    let ty = figure.ty;
    let Some(index) = geometric_index(cx, subscripts)? else {
        return Err(FunctionError::WrongUse {
            sqlstate: SqlState::ARRAY_SUBSCRIPT_ERROR,
            message: "wrong number of array subscripts".to_owned(),
        });
    };
    let types = vec![ty, value.ty, index.ty];
    Ok(TypedExpr::new(
        call_hidden(WITH_PART, types, ty, vec![figure.expr, value.expr, index.expr]),
        ty,
    ))
}
