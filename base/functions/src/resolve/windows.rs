//! Resolves window function calls; [`crate::windows`] computes them.

use std::sync::Arc;

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::types::SqlType;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::WindowFrame;
use datafusion::logical_expr::expr::{Sort, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{Expr, WindowFunctionDefinition, WindowUDF};

use crate::aggregates::{AggregateCall, SortKey};
use crate::context::{CastContext, ExprContext};
use crate::error::{FunctionError, Result};
use crate::literals::{constant, literal, null};
use crate::resolve::coercion::{coerce, settle_unknown};
use crate::resolve::common_types::one_form;
use crate::typed_expr::{TypedExpr, type_list};
use crate::windows::exclusion::{self, Exclusion};
use crate::windows::{NO_NUMBER, Ranking, RankingFunction, WindowCall, shift};

/// Whether the name is a window function's that is no aggregate.
pub fn is_window(name: &str) -> bool {
    Ranking::of(name).is_some()
        || matches!(name, "lag" | "lead" | "first_value" | "last_value" | "nth_value")
}

/// The expression of a window call, with PostgreSQL's result type.
pub fn window(cx: &ExprContext<'_>, call: WindowCall) -> Result<TypedExpr> {
    let name = call.function.name.clone();
    if !is_window(&name) {
        return over_aggregate(cx, call);
    }
    if call.function.distinct {
        return unsupported("DISTINCT is not implemented for window functions");
    }
    if !call.function.order_by.is_empty() {
        return unsupported("aggregate ORDER BY is not implemented for window functions");
    }
    if call.function.filter.is_some() {
        return unsupported("FILTER is not implemented for non-aggregate window functions");
    }
    let (function, args, result) = if let Some(ranking) = Ranking::of(&name) {
        ranking_call(cx, ranking, call.function.args.clone())?
    } else {
        let (function, args, result) = value_call(cx, &name, call.function.args.clone())?;
        // DataFusion takes the number of `nth_value` as a constant.
        let counts = name == "nth_value" && !matches!(args.get(1), Some(Expr::Literal(..)));
        let is_own = counts || call.sought.is_some();
        match call
            .exclusion
            .or(is_own.then_some(Exclusion::NoOthers))
            .filter(|_| !matches!(name.as_str(), "lag" | "lead"))
        {
            Some(exclusion) => {
                let (function, args) =
                    exclusion::value(exclusion, call.sought.as_ref(), &name, args);
                (function, args, result)
            }
            None => (function, args, result),
        }
    };
    Ok(finish(function, args, result, &call, false))
}

/// The type of a call with OVER, which no window changes.
pub fn window_type(cx: &ExprContext<'_>, function: AggregateCall) -> Result<SqlType> {
    let (partition_by, order_by, frame) = (Vec::new(), Vec::new(), WindowFrame::new(None));
    Ok(window(
        cx,
        WindowCall { function, partition_by, order_by, frame, sought: None, exclusion: None },
    )?
    .ty)
}

fn unsupported<T>(message: &str) -> Result<T> {
    Err(FunctionError::WrongUse {
        sqlstate: SqlState::FEATURE_NOT_SUPPORTED,
        message: message.to_owned(),
    })
}

fn finish(
    function: WindowFunctionDefinition,
    args: Vec<Expr>,
    result: TypedExpr,
    call: &WindowCall,
    distinct: bool,
) -> TypedExpr {
    let sort = |key: &SortKey| Sort {
        expr: key.expr.expr.clone(),
        asc: !key.descending,
        nulls_first: key.nulls_first,
    };
    let params = WindowFunctionParams {
        args,
        partition_by: call.partition_by.clone(),
        order_by: call.order_by.iter().map(sort).collect(),
        window_frame: call.frame.clone(),
        filter: call.function.filter.clone().map(Box::new),
        null_treatment: None,
        distinct,
    };
    TypedExpr {
        expr: Expr::WindowFunction(Box::new(WindowFunction { fun: function, params })),
        ..result
    }
}

fn over_aggregate(cx: &ExprContext<'_>, call: WindowCall) -> Result<TypedExpr> {
    if call.function.distinct {
        return unsupported("DISTINCT is not implemented for window functions");
    }
    if call.function.within_group {
        return unsupported(&format!(
            "OVER is not supported for ordered-set aggregate {}",
            call.function.name
        ));
    }
    if !call.function.order_by.is_empty() {
        return unsupported("aggregate ORDER BY is not implemented for window functions");
    }
    let resolved = crate::resolve::aggregates::resolve(cx, call.function.clone())?;
    let shown = |call: TypedExpr| TypedExpr { expr: (resolved.shown)(call.expr.clone()), ..call };
    if let Some(exclusion) = call.exclusion.or(call.sought.is_some().then_some(Exclusion::NoOthers))
    {
        let (function, args) = exclusion::aggregate(
            exclusion,
            call.sought.as_ref(),
            resolved.function,
            resolved.args,
            call.function.filter.clone(),
        );
        let unfiltered = WindowCall {
            function: AggregateCall { filter: None, ..call.function.clone() },
            ..call
        };
        return Ok(shown(finish(function, args, resolved.result, &unfiltered, false)));
    }
    let function = WindowFunctionDefinition::AggregateUDF(resolved.function);
    Ok(shown(finish(function, resolved.args, resolved.result, &call, resolved.distinct)))
}

fn undefined<T>(name: &str, args: &[TypedExpr]) -> Result<T> {
    Err(FunctionError::UndefinedFunction(format!("{name}({})", type_list(args))))
}

type Parts = (WindowFunctionDefinition, Vec<Expr>, TypedExpr);

fn ranking_call(cx: &ExprContext<'_>, ranking: Ranking, args: Vec<TypedExpr>) -> Result<Parts> {
    let wanted = usize::from(ranking == Ranking::Ntile);
    if args.len() != wanted {
        return undefined(ranking.name(), &args);
    }
    let args: Vec<TypedExpr> = args
        .into_iter()
        .map(|a| coerce(cx, a, Scalar::Int4.into(), CastContext::Implicit))
        .collect::<Result<_>>()?;
    let udf = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(
        RankingFunction::new(ranking),
    )));
    Ok((udf, args.into_iter().map(|a| a.expr).collect(), null(ranking.result())))
}

/// `lag`, `lead`, `first_value`, `last_value` and `nth_value`.
fn value_call(cx: &ExprContext<'_>, name: &str, mut args: Vec<TypedExpr>) -> Result<Parts> {
    let within = match name {
        "lag" | "lead" => 1..=3,
        "nth_value" => 2..=2,
        _ => 1..=1,
    };
    if !within.contains(&args.len()) {
        return undefined(name, &args);
    }
    let default = (args.len() == 3).then(|| args.pop()).flatten();
    let count = (args.len() == 2).then(|| args.pop()).flatten();
    let Some(value) = args.pop() else { return undefined(name, &args) };
    let mut value = settle_unknown(cx, value)?;
    let mut rest = Vec::new();
    if let Some(count) = count {
        let count = coerce(cx, count, Scalar::Int4.into(), CastContext::Implicit)?;
        rest.push(if name == "nth_value" { number(count)? } else { count.expr });
    }
    if let Some(default) = default {
        let (unified, _) = crate::resolve::common_types::unify(cx, vec![value, default], name)?;
        let [first, second] = <[TypedExpr; 2]>::try_from(one_form(unified))
            .map_err(|_| FunctionError::Internal("two expressions stay two".into()))?;
        value = first;
        rest.push(second.expr);
    }
    let function = crate::native::window(name)
        .or_else(|| shift::by_name(name))
        .ok_or_else(|| FunctionError::Internal(format!("no window function {name}")))?;
    let result = TypedExpr { ty: value.ty.without_typmod(), ..value.clone() };
    let mut all = vec![value.expr];
    all.extend(rest);
    Ok((WindowFunctionDefinition::WindowUDF(function), all, result))
}

/// The second argument of `nth_value`, as a bigint.
fn number(count: TypedExpr) -> Result<Expr> {
    match constant(&count.expr, count.ty) {
        Some(Datum::Int4(n)) if n <= 0 => Err(FunctionError::WrongUse {
            sqlstate: SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE,
            message: NO_NUMBER.to_owned(),
        }),
        Some(Datum::Int4(n)) => Ok(literal(&Datum::Int8(i64::from(n)), Scalar::Int8.into()).expr),
        _ => Ok(datafusion::logical_expr::cast(count.expr, DataType::Int64)),
    }
}
