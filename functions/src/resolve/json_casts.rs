//! User-defined casts to `json`, by which `to_json` and its relatives write values of types that
//! are not PostgreSQL's own.

use common::types::{Scalar, SqlType};
use common::user_types::extensions::Extension;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Case;

use crate::context::{CastContext, ExprContext};
use crate::error::{FunctionError, Result};
use crate::literals::refreshed;
use crate::resolve::coercion::coerce;
use crate::routines::{Callee, Routine};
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

fn written(cx: &ExprContext<'_>, value: TypedExpr) -> Result<TypedExpr> {
    let refused = |ty: SqlType, place: &str| {
        let ty = type_word(ty);
        FunctionError::Unsupported(format!("the user-defined cast from {ty} to json {place}"))
    };
    let Some(function) = function_for(cx, value.ty) else {
        return match part_with_cast(cx, value.ty) {
            Some(part) => Err(refused(part, "inside an array or a row")),
            None => Ok(value),
        };
    };
    if function.is_strict {
        return coerce(cx, value, Scalar::Json.into(), CastContext::Explicit);
    }
    // NULL is written without the function. The test for it computes the value a second time.
    if value.expr.is_volatile() {
        return Err(refused(value.ty, "of a volatile value by a function that is not strict"));
    }
    let is_present = refreshed(cx, value.clone()).expr.is_not_null();
    let cast = coerce(cx, value, Scalar::Json.into(), CastContext::Explicit)?;
    let branches = vec![(Box::new(is_present), Box::new(cast.expr))];
    Ok(TypedExpr::new(Expr::Case(Case::new(None, branches, None)), Scalar::Json))
}

/// The first type with such a cast among a type, its elements and its columns.
fn part_with_cast(cx: &ExprContext<'_>, ty: SqlType) -> Option<SqlType> {
    if ty.is_array {
        return part_with_cast(cx, ty.element());
    }
    match ty.row_definition() {
        Some(row) => row.visible().find_map(|(_, column)| part_with_cast(cx, column.ty)),
        None => function_for(cx, ty).map(|_| ty),
    }
}
