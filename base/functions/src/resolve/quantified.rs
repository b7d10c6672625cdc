//! Quantified comparisons: `= ANY`, `<> ALL` and `IN` lists.

use std::collections::HashSet;
use std::sync::Arc;

use common::columns::cell;
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array as _, AsArray, BooleanArray};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use types::error::ValueError;

use crate::casts::canonical;
use crate::collation::of_call;
use crate::context::{CastContext, ExprContext};
use crate::definition::{ArgType, Call, Definition, columns, fail};
use crate::error::{FunctionError, Result, internal, raise, raise_row};
use crate::literals::{array_length, constant, literal, null, scalar_value};
use crate::operators::keys::write_key_by;
use crate::operators::tid;
use crate::resolve::binary_operator;
use crate::resolve::coercion::coerce;
use crate::resolve::common_types::of_two;
use crate::resolve::members::{LONG_BYTES, Members};
use crate::resolve::overloads::{Selection, select_operator};
use crate::resolve::registry::call_collated;
use crate::typed_expr::{TypedExpr, type_word};

/// The operators that ANY and ALL apply to elements one at a time.
const ELEMENT_OPERATORS: &[&str] =
    &["=", "<>", "<", "<=", ">", ">=", "~~", "!~~", "~~*", "!~~*", "~", "!~", "~*", "!~*"];

/// More constants than these are one array in a plan, and fewer are a list of expressions.
const LIST_MAX: usize = 1000;

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = Vec::new();
    for op in ELEMENT_OPERATORS {
        for quantifier in ["any", "all"] {
            let signature = format!("{quantifier} {op}(any,anyarray) bool");
            out.push(columns(&signature, quantified).nullable().hidden());
        }
    }
    out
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
    let collation = of_call(op, &[left.clone(), array.clone()])?.for_call(
        op,
        std::slice::from_ref(&array),
        cx.settings,
    );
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
    quantified_call((op, all), collation, TypedExpr { ty: common, ..left }, array.expr)
}

/// The comparison of a value with an array of its own type.
fn quantified_call(
    (op, all): (&str, bool),
    collation: crate::collation::Derivation,
    left: TypedExpr,
    array: Expr,
) -> Result<TypedExpr> {
    let quantifier = if all { "all" } else { "any" };
    if tid::is_tid(left.ty) {
        return match (op, all) {
            ("=", false) => Ok(TypedExpr::new(tid::among(left.expr, array), Scalar::Bool)),
            ("<>", true) => Ok(TypedExpr::new(!tid::among(left.expr, array), Scalar::Bool)),
            _ => Err(FunctionError::Unsupported(format!("{op} {quantifier} of tid"))),
        };
    }
    let key = format!("{quantifier} {op}(any,anyarray) bool");
    let expr = call_collated(
        &key,
        collation,
        vec![left.ty, SqlType::array_of(left.ty)],
        Scalar::Bool.into(),
        vec![left.expr, array],
    );
    Ok(TypedExpr::new(expr, Scalar::Bool))
}

/// The one type in which an operator takes both operands: `"char"` and varchar compare as texts.
pub(super) fn operand_type(cx: &ExprContext<'_>, op: &str, types: [SqlType; 2]) -> Option<SqlType> {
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
    if !matches!((op, all), ("=", false) | ("<>", true))
        || array_length(&array.expr).is_none_or(|length| length == 0 || length > LIST_MAX)
    {
        return Ok(None);
    }
    let Some(Datum::Array(values)) = constant(&array.expr, array.ty) else { return Ok(None) };
    let elements = values
        .iter()
        .map(|value| literal(value, array.ty.element()).collated(array.collation))
        .collect();
    in_list(cx, left, elements, all)
}

/// The constants of a long IN list as one array, if they are all of a type that meets `left`
/// without a loss.
pub fn as_array(cx: &ExprContext<'_>, left: SqlType, items: &[TypedExpr]) -> Option<TypedExpr> {
    let first = items.first().filter(|_| items.len() > LIST_MAX)?;
    let is_exact_number = |ty: SqlType| {
        !ty.is_array
            && matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Numeric)
    };
    let is_text = |ty: SqlType| !ty.is_array && matches!(ty.scalar, Scalar::Text | Scalar::Varchar);
    let mut ty = left.without_typmod().without_alias();
    if ty.is_array || ty.scalar.is_row() || ty.scalar == Scalar::Unknown {
        return None;
    }
    for item in items {
        item.expr.as_literal().filter(|_| item.collation == first.collation)?;
        if item.ty.without_typmod() != ty {
            let both = [ty, item.ty];
            let are_alike = both.into_iter().all(is_exact_number) || both.into_iter().all(is_text);
            ty = of_two(ty, item.ty.without_alias()).filter(|_| are_alike)?;
        }
    }
    let value = |item: &TypedExpr| match item.ty.without_typmod() == ty {
        true => constant(&item.expr, item.ty),
        false => constant(&coerce(cx, item.clone(), ty, CastContext::Implicit).ok()?.expr, ty),
    };
    let values = Datum::Array(items.iter().map(value).collect::<Option<_>>()?);
    let (ty, array) = (SqlType::array_of(ty), scalar_value(&values, SqlType::array_of(ty)).ok()?);
    Some(TypedExpr::new(Expr::Literal(array, None), ty).collated(first.collation))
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

/// Whether a function of this name looks values up in the set of a constant array's elements.
pub(crate) fn is_searched_as_set(name: &str, array: &[u8]) -> bool {
    matches!(name, "any =" | "all <>") && array.len() >= LONG_BYTES
}

/// ANY or ALL. Rows that follow each other with one array read it once; for `= ANY` and `<> ALL`
/// all but the first look their values up in it.
fn quantified(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let ([values, arrays], &[ty, array_type]) = (args.args.as_slice(), call.arg_types) else {
        return Err(internal("ANY has two operands"));
    };
    if let ColumnarValue::Scalar(ScalarValue::Binary(Some(array))) = arrays
        && is_searched_as_set(call.name, array)
        && !ty.is_array
    {
        let members = Members::of(array, ty, call.collation)?;
        let answers = members.test(&values.to_array(args.number_rows)?, call.name == "any =")?;
        return Ok(ColumnarValue::Array(Arc::new(answers)));
    }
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
pub(crate) fn one_by_one(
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
