//! COALESCE, NULLIF, GREATEST and LEAST: not functions but expressions, as they choose among
//! arguments of one type.

use std::cell::Cell;
use std::cmp::Ordering;

use common::columns::cell;
use common::datum::Datum;
use common::types::Scalar;
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::compute::interleave;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use types::value::order::compare;

use crate::collation::common_collation;
use crate::context::{CastContext, ExprContext};
use crate::definition::{Call, Definition, columns_typed};
use crate::effects::{case_operand, has_subquery, needs_guard};
use crate::error::{FunctionError, Result, raise, raise_row};
use crate::literals::{constant, null};
use crate::resolve::common_types::unify;
use crate::resolve::overloads::{Selection, cast_arguments, select_operator};
use crate::resolve::registry::{call_collated, call_hidden, named};
use crate::resolve::{
    Subscript, array_constructor, binary_operator, call, cast, literal, subscript,
};
use crate::typed_expr::TypedExpr;

/// A COALESCE with more parts than this is merged into the one that it is an argument of.
const REPEATED_PARTS_MAX: usize = 64;

/// `WHEN hold(x) THEN held()` is `WHEN x IS NOT NULL THEN x` with `x` computed once. A CASE
/// computes a THEN right after its WHEN, for just the rows for which that holds; being volatile,
/// neither is moved from there.
const HOLD: &str = "hold(any) bool";
const HELD: &str = "held(any) any";

thread_local! {
    static HELD_VALUES: Cell<Option<ArrayRef>> = const { Cell::new(None) };
}

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        columns_typed(HOLD, hold, |_| arrow::datatypes::DataType::Boolean)
            .nullable()
            .volatile()
            .hidden(),
        columns_typed(HELD, held, first_type).nullable().volatile().hidden(),
        columns_typed(
            "greatest(variadic any) any",
            |call, args| extreme(call, args, Ordering::Greater),
            first_type,
        )
        .nullable()
        .hidden(),
        columns_typed(
            "least(variadic any) any",
            |call, args| extreme(call, args, Ordering::Less),
            first_type,
        )
        .nullable()
        .hidden(),
        columns_typed("coalesce(variadic any) any", first_present, first_type).nullable().hidden(),
    ]
}

fn first_type(args: &[arrow::datatypes::DataType]) -> arrow::datatypes::DataType {
    args.first().cloned().unwrap_or(arrow::datatypes::DataType::Null)
}

/// Builds the expression if the name is one of these.
pub(crate) fn special(
    cx: &ExprContext<'_>,
    name: &str,
    args: &[TypedExpr],
) -> Option<Result<TypedExpr>> {
    match name {
        "coalesce" if !args.is_empty() => Some(coalesce(cx, args.to_vec())),
        "nullif" if args.len() == 2 => Some(nullif(cx, &args[0], &args[1])),
        "greatest" | "least" if !args.is_empty() => Some(extreme_of(cx, args.to_vec(), name)),
        _ => crate::library::system::session_information::known_of(name, args),
    }
}

fn coalesce(cx: &ExprContext<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let (mut args, ty) = unify(cx, args, "COALESCE")?;
    let collation = common_collation(&args)?;
    let decimal = crate::resolve::common_types::shared_form(&args);
    let Some(last) = args.pop() else {
        return Err(FunctionError::Internal("COALESCE of nothing".into()));
    };
    if args.is_empty() {
        return Ok(last);
    }
    // A CASE says each argument twice, which is to be spared a subquery where the others may as
    // well be computed for all rows.
    let is_idle = |arg: &TypedExpr| !needs_guard(&arg.expr) && !has_subquery(&arg.expr);
    if (has_subquery(&args[0].expr) || args[0].expr.is_volatile())
        && args[1..].iter().chain([&last]).all(is_idle)
    {
        args.push(last);
        let types = vec![ty; args.len()];
        let expr = call_hidden(
            "coalesce(variadic any) any",
            types,
            ty,
            args.into_iter().map(|a| a.expr).collect(),
        );
        return Ok(TypedExpr { expr, ty, decimal, collation });
    }
    let branches = args.into_iter().flat_map(alternatives).map(|a| {
        if a.expr.is_volatile() {
            let form =
                Expr::Literal(ScalarValue::try_from(&a.arrow()).unwrap_or(ScalarValue::Null), None);
            let present = call_hidden(HOLD, vec![ty], Scalar::Bool.into(), vec![a.expr]);
            return (Box::new(present), Box::new(call_hidden(HELD, vec![ty], ty, vec![form])));
        }
        let present = if constant(&a.expr, a.ty).is_some_and(|v| v.is_null()) {
            Expr::Literal(ScalarValue::Boolean(Some(false)), None)
        } else {
            Expr::IsNotNull(Box::new(a.expr.clone()))
        };
        (Box::new(present), Box::new(a.expr))
    });
    let when_then_expr: Vec<_> = branches.collect();
    let case = Case {
        expr: case_operand(when_then_expr.iter().map(|(when, _)| when.as_ref())),
        when_then_expr,
        else_expr: Some(Box::new(last.expr)),
    };
    Ok(TypedExpr { expr: Expr::Case(case), ty, decimal, collation })
}

/// The arguments of a large COALESCE, or else the value itself. Each level would otherwise say all
/// the levels inside it twice.
fn alternatives(value: TypedExpr) -> Vec<TypedExpr> {
    let Expr::Case(Case { expr: None, when_then_expr: branches, else_expr: Some(last) }) =
        &value.expr
    else {
        return vec![value];
    };
    let mut parts = 0;
    let is_large = value.expr.exists(|_| {
        parts += 1;
        Ok(parts > REPEATED_PARTS_MAX)
    });
    let is_coalesce =
        branches.iter().all(|(when, then)| matches!(&**when, Expr::IsNotNull(it) if it == then));
    if !is_large.unwrap_or(false) || !is_coalesce || value.expr.is_volatile() {
        return vec![value];
    }
    let all = branches.iter().map(|(_, then)| then).chain([last]);
    all.map(|expr| TypedExpr { expr: Expr::clone(expr), ..value }).collect()
}

fn nullif(cx: &ExprContext<'_>, left: &TypedExpr, right: &TypedExpr) -> Result<TypedExpr> {
    let equal = binary_operator(cx, "=", left.clone(), right.clone())?;
    // The result has the left side's type after the comparison's casts.
    let left = match select_operator(cx.casts(), &named("=", cx.extensions()), &[left.ty, right.ty])
    {
        Selection::Found(candidate) => {
            cast_arguments(cx, &candidate, vec![left.clone(), right.clone()])?.0.swap_remove(0)
        }
        Selection::Nothing | Selection::Ambiguous => left.clone(),
    };
    if left.expr.is_volatile() && !left.ty.is_array {
        // Computed once: what is left of it when the other value is taken away.
        let rest = call(
            cx,
            "array_remove",
            vec![array_constructor(cx, vec![left.clone()])?, right.clone()],
            false,
        )?;
        let first = subscript(
            cx,
            rest,
            vec![Subscript::Index(literal(&Datum::Int4(1), Scalar::Int4.into()))],
        )?;
        return cast(cx, first, left.ty, CastContext::Explicit);
    }
    let none = match left.decimal {
        Some(form) => {
            Expr::Literal(ScalarValue::try_from(&form.arrow()).unwrap_or(ScalarValue::Null), None)
        }
        None => null(left.ty).expr,
    };
    let case = Case {
        expr: None,
        when_then_expr: vec![(Box::new(equal.expr), Box::new(none))],
        else_expr: Some(Box::new(left.expr.clone())),
    };
    Ok(TypedExpr { expr: Expr::Case(case), ..left })
}

fn extreme_of(cx: &ExprContext<'_>, args: Vec<TypedExpr>, name: &str) -> Result<TypedExpr> {
    let (mut args, ty) = unify(cx, args, if name == "greatest" { "GREATEST" } else { "LEAST" })?;
    if crate::operators::keys::check_order(ty).is_err() {
        let message = format!(
            "could not identify a comparison function for type {}",
            ty.element().plain_name()
        );
        return Err(FunctionError::WrongUse {
            sqlstate: common::sqlstate::SqlState::UNDEFINED_FUNCTION,
            message,
        });
    }
    if args.len() == 1 {
        return args.pop().ok_or_else(|| FunctionError::Internal("no argument".into()));
    }
    let decimal = crate::resolve::common_types::shared_form(&args);
    let collation = crate::collation::of_call("<", &args)?;
    let key =
        if name == "greatest" { "greatest(variadic any) any" } else { "least(variadic any) any" };
    let expr = call_collated(
        key,
        collation.in_database(ty, cx.settings),
        vec![ty; args.len()],
        ty,
        args.into_iter().map(|arg| arg.expr).collect(),
    );
    Ok(TypedExpr { expr, ty, decimal, collation })
}

/// Which argument each row takes; `None` where none has a value.
fn pick(
    args: &ScalarFunctionArgs,
    mut choose: impl FnMut(usize, &[ArrayRef]) -> DataFusionResult<Option<usize>>,
) -> DataFusionResult<ColumnarValue> {
    let mut arrays = args
        .args
        .iter()
        .map(|a| a.to_array(args.number_rows))
        .collect::<DataFusionResult<Vec<_>>>()?;
    let count = arrays.len();
    let nulls = arrow::array::new_null_array(args.return_field.data_type(), 1);
    let mut indices = Vec::with_capacity(args.number_rows);
    for row in 0..args.number_rows {
        indices.push(choose(row, &arrays)?.map_or((count, 0), |at| (at, row)));
    }
    arrays.push(nulls);
    let sources: Vec<&dyn Array> = arrays.iter().map(AsRef::as_ref).collect();
    Ok(ColumnarValue::Array(interleave(&sources, &indices)?))
}

fn hold(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let values = args.args[0].to_array(args.number_rows)?;
    let present = arrow::compute::is_not_null(&values)?;
    HELD_VALUES.set(Some(arrow::compute::filter(&values, &present)?));
    Ok(ColumnarValue::Array(std::sync::Arc::new(present)))
}

fn held(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let values = HELD_VALUES.take().filter(|values| values.len() == args.number_rows);
    values
        .map(ColumnarValue::Array)
        .ok_or_else(|| crate::error::internal("COALESCE has lost its values"))
}

fn first_present(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    pick(args, |row, arrays| Ok(arrays.iter().position(|a| a.is_valid(row))))
}

fn extreme(
    call: &Call<'_>,
    args: &ScalarFunctionArgs,
    wanted: Ordering,
) -> DataFusionResult<ColumnarValue> {
    let ty = call.result;
    pick(args, |row, arrays| {
        let mut best: Option<(usize, Datum)> = None;
        for (at, array) in arrays.iter().enumerate() {
            if array.is_null(row) {
                continue;
            }
            let value = cell(array, row, ty).map_err(raise_row)?;
            let better = match &best {
                Some((_, before)) => {
                    compare(&value, before, ty, call.collation).map_err(raise)? == wanted
                }
                None => true,
            };
            if better {
                best = Some((at, value));
            }
        }
        Ok(best.map(|(at, _)| at))
    })
}
