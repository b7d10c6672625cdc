//! User-defined casts to `json`, by which `to_json` and its relatives write values of types that
//! are not PostgreSQL's own.

use common::composites::{RowDefinition, RowType};
use common::types::{Scalar, SqlType};
use common::user_types::extensions::Extension;

use crate::context::{CastContext, ExprContext};
use crate::error::{FunctionError, Result};
use crate::resolve::coercion::call_of_cast;
use crate::resolve::element_casts;
use crate::routines::{Callee, Parts, Routine};
use crate::typed_expr::{TypedExpr, type_word};
use crate::user_casts::Method;

/// The functions that write their arguments as JSON.
const WRITERS: [&str; 12] = [
    "to_json",
    "to_jsonb",
    "row_to_json",
    "array_to_json",
    "json_build_array",
    "jsonb_build_array",
    "json_build_object",
    "jsonb_build_object",
    "json array",
    "jsonb array",
    "json object",
    "jsonb object",
];

/// The arguments of a call, after the casts that the function of this name uses.
pub(super) fn applied(
    cx: &ExprContext<'_>,
    name: &str,
    args: Vec<TypedExpr>,
) -> Result<Vec<TypedExpr>> {
    if !WRITERS.contains(&name) || !cx.casts().calls_functions() {
        return Ok(args);
    }
    args.into_iter().map(|arg| written(cx, arg)).collect()
}

/// The user-defined function that writes values of a type. Casts of arrays and rows do not count.
pub(super) fn function_for<'a>(cx: &ExprContext<'a>, ty: SqlType) -> Option<&'a Routine> {
    let is_added = ty.scalar.is_made() || Extension::of_type(ty.scalar).is_some();
    if !is_added || ty.is_array || ty.scalar.is_row() {
        return None;
    }
    match &cx.casts().find(ty, Scalar::Json.into())?.method {
        Method::Function(Callee::Routine(routine), _) => Some(routine.as_ref()),
        _ => None,
    }
}

/// A value in which all that has such a cast is `json`. NULL is written without the function.
fn written(cx: &ExprContext<'_>, mut value: TypedExpr) -> Result<TypedExpr> {
    let json = SqlType::from(Scalar::Json);
    for cast in cx.casts().to(json) {
        let from = cast.from;
        let Method::Function(function, parameters) = &cast.method else { continue };
        if function_for(cx, from).is_none() || !Parts::are_in(from, value.ty) {
            continue;
        }
        let part = element_casts::part(from);
        let call = call_of_cast(cx, (function, *parameters), part, json, CastContext::Explicit)?;
        value = with_json(value.ty, from.without_typmod())
            .and_then(|result| element_casts::for_parts(&value, from, &call.expr, true, result))
            .ok_or_else(|| {
                let (from, whole) = (type_word(from), type_word(value.ty));
                FunctionError::Unsupported(format!(
                    "the user-defined cast from {from} to json in a value of type {whole}"
                ))
            })?;
    }
    Ok(value)
}

/// A type with `json` for its parts of type `from`. `None` if they are in an array of a domain over
/// arrays, because arrays of arrays have no type without a domain.
fn with_json(ty: SqlType, from: SqlType) -> Option<SqlType> {
    if ty.without_typmod() == from {
        return Some(Scalar::Json.into());
    }
    if ty.scalar == Scalar::Record || !Parts::are_in(from, ty) {
        return Some(ty);
    }
    if ty.is_array {
        return with_json(ty.element(), from).filter(|it| !it.is_array).map(SqlType::array_of);
    }
    let columns = ty.row_definition()?.visible();
    let columns = columns.map(|(_, it)| Some((it.name.clone(), with_json(it.ty, from)?)));
    let columns = columns.collect::<Option<Vec<_>>>()?;
    Some(Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into())
}
