//! Arrays as the syntax knows them: `ARRAY[…]`, subscripts, `= ANY`, `<> ALL`, and the keyword
//! VARIADIC.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use common::array::{Array, DIMENSIONS_MAX};
use common::columns::cell;
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array as _, AsArray, BooleanArray};
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use types::error::ValueError;
use types::value::array;

use crate::casts::canonical;
use crate::collation::{common_collation, of_call};
use crate::context::{CastContext, ExprContext};
use crate::definition::{ArgType, Args, Call, Definition, columns, fail, row};
use crate::error::{FunctionError, Result, internal, raise, raise_row};
use crate::library::geometry_subscripts::{self, PART, WITH_PART};
use crate::literals::{constant, fold, literal, null};
use crate::operators::keys::write_key_by;
use crate::resolve::binary_operator;
use crate::resolve::coercion::coerce;
use crate::resolve::common_types::{common_type, of_two};
use crate::resolve::overloads::{Selection, select_operator};
use crate::resolve::registry::{call_collated, call_hidden};
use crate::typed_expr::{TypedExpr, type_word};

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("array_of(variadic any) any", |a| Ok(Datum::Array(a.values.to_vec().into())))
            .nullable()
            .hidden(),
        row("array_of_arrays(variadic any) any", nested).nullable().hidden(),
        row(ELEMENT, element).hidden(),
        row(SLICE, slice).hidden(),
        row(ASSIGN_ELEMENT, assign_element).nullable().hidden(),
        row(ASSIGN_SLICE, assign_slice).nullable().hidden(),
    ];
    for op in ELEMENT_OPERATORS {
        for quantifier in ["any", "all"] {
            let signature = format!("{quantifier} {op}(any,anyarray) bool");
            out.push(columns(&signature, quantified).nullable().hidden());
        }
    }
    out
}

/// The operators that ANY and ALL apply to elements one at a time.
const ELEMENT_OPERATORS: &[&str] =
    &["=", "<>", "<", "<=", ">", ">=", "~~", "!~~", "~~*", "!~~*", "~", "!~", "~*", "!~*"];

const ELEMENT: &str = "array_element(anyarray,variadic int4) anyelement";
/// The text tells which bounds are open: a letter for each, `o` for open. The numbers are the
/// bounds in pairs.
const SLICE: &str = "array_slice(anyarray,text,variadic int4) anyarray";
const ASSIGN_ELEMENT: &str = "array_assign_element(anyarray,anyelement,variadic int4) anyarray";
const ASSIGN_SLICE: &str = "array_assign_slice(anyarray,anyarray,text,variadic int4) anyarray";

/// What stands in one pair of brackets.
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
    let place = binary_operator(cx, "+", index, number(1))?;
    let one = crate::resolve::call(cx, "substr", vec![text, place, number(1)], false)?;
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
        let is_number = matches!(&subscript, Subscript::Index(step) if matches!(step.ty.scalar, Scalar::Int2 | Scalar::Int4));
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
    Ok(array.position(&numbers(args, 1)?).map_or(Datum::Null, |place| array[place].clone()))
}

/// The bounds behind the text that tells which are open.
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

/// `left op ANY (array)`, or `ALL`.
pub fn any_all(
    cx: &ExprContext<'_>,
    left: TypedExpr,
    op: &str,
    array: TypedExpr,
    all: bool,
) -> Result<TypedExpr> {
    let op = if op == "!=" { "<>" } else { op };
    // Patterns are applied here to texts as they are.
    let is_text = |ty: SqlType| {
        matches!(ty.scalar, Scalar::Text | Scalar::Varchar | Scalar::Name | Scalar::Unknown)
    };
    if !ELEMENT_OPERATORS.contains(&op)
        || op.contains('~') && !(is_text(left.ty) && is_text(array.ty))
    {
        return Err(FunctionError::Unsupported(format!(
            "{op} {}",
            if all { "ALL" } else { "ANY" }
        )));
    }
    let array = if array.is_unknown() {
        let element =
            if left.is_unknown() { Scalar::Text.into() } else { left.ty.without_typmod() };
        coerce(cx, array, SqlType::array_of(element), CastContext::Implicit)?
    } else {
        array
    };
    if !array.ty.is_array {
        let message = "op ANY/ALL (array) requires array on right side".to_owned();
        return Err(FunctionError::WrongUse { sqlstate: SqlState::WRONG_OBJECT_TYPE, message });
    }
    let collation = of_call(op, &[left.clone(), array.clone()])?;
    if let Some(list) = as_list(cx, &left, op, &array, all)? {
        return Ok(list);
    }
    let element = array.ty.element();
    let common = match left.is_unknown() {
        true => Some(element.without_typmod()),
        false => operand_type(cx, op, [left.ty, element]).or_else(|| of_two(left.ty, element)),
    };
    let undefined = || {
        FunctionError::UndefinedOperator(format!(
            "{} {op} {}",
            type_word(left.ty),
            type_word(element)
        ))
    };
    let common = common.ok_or_else(undefined)?;
    // The operator must exist for the elements.
    binary_operator(cx, op, null(common), null(common))?;
    let left = canonical(coerce(cx, left, common, CastContext::Implicit)?);
    let array_type = SqlType::array_of(common);
    let array = if array.ty.without_typmod() == array_type {
        array
    } else {
        coerce(cx, array, array_type, CastContext::Implicit)?
    };
    let quantifier = if all { "all" } else { "any" };
    let key = format!("{quantifier} {op}(any,anyarray) bool");
    let expr = call_collated(
        &key,
        collation,
        vec![common, array_type],
        Scalar::Bool.into(),
        vec![left.expr, array.expr],
    );
    Ok(TypedExpr::new(expr, Scalar::Bool))
}

/// The one type in which an operator takes both operands: `"char"` and varchar compare as texts.
fn operand_type(cx: &ExprContext<'_>, op: &str, types: [SqlType; 2]) -> Option<SqlType> {
    let Selection::Found(candidate) =
        select_operator(cx.casts(), &crate::resolve::registry::named(op, cx.extensions()), &types)
    else {
        return None;
    };
    match candidate.definition.args.as_slice() {
        [ArgType::Exact(left), ArgType::Exact(right)] if !left.scalar.is_row() => {
            of_two(*left, *right)
        }
        _ => None,
    }
}

/// `= ANY` and `<> ALL` of constants as an IN list, whose comparisons may be looked up.
fn as_list(
    cx: &ExprContext<'_>,
    left: &TypedExpr,
    op: &str,
    array: &TypedExpr,
    all: bool,
) -> Result<Option<TypedExpr>> {
    const LIST_MAX: usize = 1000;
    if !matches!((op, all), ("=", false) | ("<>", true)) {
        return Ok(None);
    }
    let Some(Datum::Array(values)) = constant(&array.expr, array.ty) else { return Ok(None) };
    if values.is_empty() || values.len() > LIST_MAX {
        return Ok(None);
    }
    let elements = values
        .iter()
        .map(|value| literal(value, array.ty.element()).collated(array.collation))
        .collect();
    in_list(cx, left, elements, all)
}

/// `left IN (elements)` as DataFusion's list, when all elements compare with one form of the left
/// side; `None` otherwise.
pub fn in_list(
    cx: &ExprContext<'_>,
    left: &TypedExpr,
    elements: Vec<TypedExpr>,
    negated: bool,
) -> Result<Option<TypedExpr>> {
    let mut side: Option<Expr> = None;
    let mut list = Vec::with_capacity(elements.len());
    for element in elements {
        let compared = binary_operator(cx, "=", left.clone(), element)?;
        let Expr::BinaryExpr(comparison) = compared.expr else { return Ok(None) };
        if side.as_ref().is_some_and(|before| *before != *comparison.left) {
            return Ok(None);
        }
        side = Some(*comparison.left);
        list.push(*comparison.right);
    }
    let Some(side) = side else { return Ok(None) };
    Ok(Some(TypedExpr::new(
        Expr::InList(InList { expr: Box::new(side), list, negated }),
        Scalar::Bool,
    )))
}

/// ANY or ALL. Rows that follow each other with one array read it once; for `= ANY` and `<> ALL`
/// all but the first look their values up in it.
fn quantified(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let ([values, arrays], &[ty, array_type]) = (args.args.as_slice(), call.arg_types) else {
        return Err(internal("ANY has two operands"));
    };
    let rows = if matches!(arrays, ColumnarValue::Scalar(_)) { 1 } else { args.number_rows };
    let (values, arrays) = (values.to_array(args.number_rows)?, arrays.to_array(rows)?);
    let forms =
        arrays.as_binary_opt::<i32>().ok_or_else(|| internal("an array travels as bytes"))?;
    let key = |value: &Datum| {
        let mut key = Vec::new();
        write_key_by(value, ty, call.collation, &mut key)
            .map(|()| (!value.is_null()).then_some(key))
            .map_err(raise)
    };
    let (mut array, mut keys) = (Datum::Null, HashSet::new());
    let answer = |row: usize| {
        let is_new = row == 0
            || row < rows
                && (forms.is_null(row), forms.value(row))
                    != (forms.is_null(row - 1), forms.value(row - 1));
        if is_new {
            (array, keys) = (cell(&arrays, row, array_type).map_err(raise_row)?, HashSet::new());
        }
        let (value, Datum::Array(elements)) = (cell(&values, row, ty).map_err(raise_row)?, &array)
        else {
            return Ok(None);
        };
        if is_new || value.is_null() || !matches!(call.name, "any =" | "all <>") {
            return one_by_one(call, &value, elements).map_err(raise);
        }
        if keys.is_empty() {
            keys = elements.iter().map(key).collect::<DataFusionResult<_>>()?;
        }
        let is_there = keys.contains(&key(&value)?);
        Ok((is_there || !keys.contains(&None)).then_some(is_there == (call.name == "any =")))
    };
    Ok(ColumnarValue::Array(Arc::new(
        (0..args.number_rows).map(answer).collect::<DataFusionResult<BooleanArray>>()?,
    )))
}

/// Applies the operator to each element: true or false as soon as one decides, NULL if a NULL could
/// have.
fn one_by_one(
    call: &Call<'_>,
    value: &Datum,
    elements: &[Datum],
) -> Result<Option<bool>, ValueError> {
    let (quantifier, op) = call.name.split_once(' ').unwrap_or(("any", call.name));
    let (deciding, mut unknown) = (quantifier == "any", false);
    if value.is_null() {
        return Ok(elements.is_empty().then_some(!deciding));
    }
    for element in elements {
        unknown |= element.is_null();
        if !element.is_null() && holds(call, value, op, element)? == deciding {
            return Ok(Some(deciding));
        }
    }
    Ok((!unknown).then_some(!deciding))
}

fn holds(call: &Call<'_>, left: &Datum, op: &str, right: &Datum) -> Result<bool, ValueError> {
    if let (Datum::Text(text), Datum::Text(pattern), true) = (left, right, op.contains('~')) {
        return crate::library::text::patterns::matches(op, text, pattern, call.letters());
    }
    let order = types::value::order::compare(left, right, call.arg_types[0], call.collation)?;
    Ok(match op {
        "=" => order.is_eq(),
        "<>" => order.is_ne(),
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        ">=" => order.is_ge(),
        _ => return fail(SqlState::INTERNAL_ERROR, format!("{op} is not applied to elements")),
    })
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
