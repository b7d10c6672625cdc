//! Resolves aggregate calls; [`crate::aggregates`] computes them.

use std::convert::identity;
use std::sync::Arc;

use common::collations::CollationDefinition;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{AggregateUDF, Expr, lit};

use crate::aggregates::table::{self, Implementation};
use crate::aggregates::udf::{OwnAggregate, SortDirection};
use crate::aggregates::{AggregateCall, SortKey, float_extremes};
use crate::collation::Derivation;
use crate::context::{CastContext, ExprContext};
use crate::effects::{has_subquery, waits};
use crate::error::{FunctionError, Result};
use crate::resolve::coercion::{coerce, settle_unknown};
use crate::resolve::overloads::{Candidate, Selection, select};
use crate::resolve::registry::call_hidden;
use crate::resolve::sort_keys::{group_key_expr, sort_key_expr};
use crate::routines::has_call;
use crate::typed_expr::{TypedExpr, type_list};

/// Whether the name is an aggregate's.
pub fn is_aggregate(name: &str) -> bool {
    !table::named(name).is_empty()
}

/// Whether one of the built-in aggregates takes values of these types, and just these; `None`:
/// none does.
pub fn takes(cx: &ExprContext<'_>, name: &str, types: &[SqlType]) -> Option<bool> {
    crate::resolve::overloads::takes(cx.casts(), table::named(name), types)
}

/// The definitions of one name.
pub(crate) fn definitions(name: &str) -> &'static [&'static crate::definition::Definition] {
    table::named(name)
}

/// A call that is resolved: the function with its arguments, not yet an aggregate's or a window's
/// expression.
pub(crate) struct Resolved {
    pub(crate) function: Arc<AggregateUDF>,
    pub(crate) args: Vec<Expr>,
    pub(crate) distinct: bool,
    pub(crate) result: TypedExpr,
    /// Makes the result of what the function answers, which may be a key.
    pub(crate) shown: fn(Expr) -> Expr,
}

/// The expression of an aggregate call, with PostgreSQL's result type.
pub fn aggregate(cx: &ExprContext<'_>, call: AggregateCall) -> Result<TypedExpr> {
    let filter = call.filter.clone().map(Box::new);
    let resolved = resolve(cx, call)?;
    let function = AggregateFunction::new_udf(
        resolved.function,
        resolved.args,
        resolved.distinct,
        filter,
        Vec::new(),
        None,
    );
    let expr = (resolved.shown)(Expr::AggregateFunction(function));
    Ok(TypedExpr { expr, ..resolved.result })
}

fn undefined(name: &str, args: &[TypedExpr]) -> FunctionError {
    FunctionError::UndefinedFunction(format!("{name}({})", type_list(args)))
}

fn ambiguous(name: &str, args: &[TypedExpr]) -> FunctionError {
    FunctionError::AmbiguousFunction(format!("{name}({})", type_list(args)))
}

fn wrong(sqlstate: SqlState, message: String) -> FunctionError {
    FunctionError::WrongUse { sqlstate, message }
}

pub(crate) fn resolve(cx: &ExprContext<'_>, mut call: AggregateCall) -> Result<Resolved> {
    if call.star && !call.within_group {
        if call.name != "count" {
            return Err(FunctionError::UndefinedFunction(format!("{}()", call.name)));
        }
        return Ok(count(vec![lit(1_i64)], false));
    }
    if call.within_group {
        if call.distinct {
            return Err(wrong(
                SqlState::SYNTAX_ERROR,
                "cannot use DISTINCT with WITHIN GROUP".into(),
            ));
        }
        call.args.extend(call.order_by.iter().map(SortKey::value));
    }
    let candidate = select_overload(cx, &call)?;
    let (args, result) =
        crate::resolve::overloads::cast_arguments(cx, &candidate, call.args.clone())?;
    let definition = candidate.definition;
    let collation = crate::collation::of_call(
        if matches!(&*call.name, "min" | "max") { "<" } else { &call.name },
        &args,
    )?;
    let rules = collation.for_call("<", &args, cx.settings).rules();
    let implementation = table::implementation(&definition.key);
    let given = args.clone();
    let args = prepare(cx, implementation, args)?;
    match implementation {
        Implementation::Count => {
            let args = if call.distinct {
                args.into_iter().map(|a| group_key_expr(cx, a)).collect::<Result<_>>()?
            } else {
                args
            };
            Ok(count(args.into_iter().map(|a| a.expr).collect(), call.distinct))
        }
        Implementation::Native(function) => {
            let Some(arg) = args.into_iter().next() else {
                return Err(undefined(&call.name, &call.args));
            };
            if arg.ty.scalar == Scalar::Bpchar && rules.is_none() && !is_repeatable(&arg.expr) {
                return compared_extreme(cx, &call, arg, result, collation);
            }
            let result =
                TypedExpr { expr: arg.expr.clone(), ty: result, decimal: arg.decimal, collation };
            Ok(native_extreme(*function, arg, result, rules))
        }
        Implementation::Rows(_) if matches!(&*call.name, "min" | "max") && rules.is_some() => {
            sorted_extreme(cx, call, given)
        }
        Implementation::Rows(kind) => {
            // Sums of floats round at each step.
            let is_float = matches!(result.scalar, Scalar::Float4 | Scalar::Float8);
            let mut order = if kind.ordered || is_float { call.order_by } else { Vec::new() };
            let distinct = call.distinct && kind.counts_duplicates;
            if distinct && (!order.is_empty() || kind.document.is_some() || rules.is_some()) {
                // The values are ordered and deduplicated, not what is made of them.
                order.extend(given.into_iter().map(|expr| SortKey {
                    expr,
                    descending: false,
                    nulls_first: false,
                }));
            }
            let resolved = own(cx, definition, args, result, distinct, order)?;
            Ok(Resolved { result: resolved.result.collated(collation), ..resolved })
        }
    }
}

/// Chooses the definition that a call means, and checks its use of WITHIN GROUP.
fn select_overload(cx: &ExprContext<'_>, call: &AggregateCall) -> Result<Candidate> {
    let types: Vec<SqlType> = call.args.iter().map(|a| a.ty).collect();
    let candidate = match select(cx.casts(), table::named(&call.name), &types) {
        Selection::Found(candidate) => candidate,
        Selection::Nothing => return Err(undefined(&call.name, &call.args)),
        Selection::Ambiguous => return Err(ambiguous(&call.name, &call.args)),
    };
    if table::is_ordered_set(&call.name) != call.within_group {
        let message = match call.within_group {
            true => format!(
                "{} is not an ordered-set aggregate, so it cannot have WITHIN GROUP",
                call.name
            ),
            false => format!("WITHIN GROUP is required for ordered-set aggregate {}", call.name),
        };
        return Err(wrong(SqlState::WRONG_OBJECT_TYPE, message));
    }
    Ok(candidate)
}

/// `min` or `max` of values that their sort keys do not contain: the first of them in an order.
fn sorted_extreme(
    cx: &ExprContext<'_>,
    call: AggregateCall,
    args: Vec<TypedExpr>,
) -> Result<Resolved> {
    let descending = call.name == "max";
    let order_by =
        args.into_iter().map(|expr| SortKey { expr, descending, nulls_first: false }).collect();
    let (name, args) =
        ("percentile_disc".into(), vec![TypedExpr::new(lit(0.0_f64), Scalar::Float8)]);
    resolve(cx, AggregateCall { name, args, order_by, within_group: true, distinct: false, ..call })
}

/// DataFusion's `min` or `max`, over a key that sorts as PostgreSQL sorts the argument.
fn native_extreme(
    function: fn() -> Arc<AggregateUDF>,
    arg: TypedExpr,
    result: TypedExpr,
    rules: Option<&CollationDefinition>,
) -> Resolved {
    let (key, shown): (_, fn(Expr) -> Expr) = match (rules, arg.ty.scalar) {
        // The compiler computes a volatile argument once, although this key repeats it.
        (_, Scalar::Bpchar) => (padded_key(arg.expr, rules), crate::collation::text_of),
        (Some(rules), _) => {
            (crate::collation::extreme_key(&arg, rules).expr, crate::collation::text_of)
        }
        (_, Scalar::Float8) => (float_extremes::rank(arg.expr), float_extremes::float8_of),
        (_, Scalar::Float4) => (float_extremes::rank(arg.expr), float_extremes::float4_of),
        _ => (arg.expr, identity),
    };
    Resolved { function: function(), args: vec![key], distinct: false, result, shown }
}

/// Whether an expression can stand twice in a key at little cost.
fn is_repeatable(expr: &Expr) -> bool {
    !(expr.is_volatile() || has_subquery(expr) || has_call(expr) || waits(expr))
}

/// A key that sorts as a `char(n)` does: the key of the trimmed text, a zero byte, and the padded
/// text, which [`crate::collation::text_of`] finds there.
///
/// It has no function of its own, which older workers would not know in a rolling upgrade.
fn padded_key(padded: Expr, rules: Option<&CollationDefinition>) -> Expr {
    let (text, bytea): (SqlType, SqlType) = (Scalar::Text.into(), Scalar::Bytea.into());
    let bytes = |value: Expr| {
        let types = vec![text, Scalar::Name.into()];
        call_hidden("convert_to(text,name) bytea", types, bytea, vec![value, lit("UTF8")])
    };
    let joined = |left: Expr, right: Expr| {
        call_hidden("byteacat(bytea,bytea) bytea", vec![bytea; 2], bytea, vec![left, right])
    };
    let trimmed = call_hidden(
        "bpchar_key(bpchar) text",
        vec![Scalar::Bpchar.into()],
        text,
        vec![padded.clone()],
    );
    let order = match rules {
        Some(rules) => crate::collation::extreme_key(&TypedExpr::new(trimmed, text), rules).expr,
        None => bytes(trimmed),
    };
    joined(joined(order, lit(vec![0_u8])), bytes(padded))
}

/// `min` or `max` without a key. The definition for arrays compares values of any type that it is
/// given.
fn compared_extreme(
    cx: &ExprContext<'_>,
    call: &AggregateCall,
    arg: TypedExpr,
    result: SqlType,
    collation: Derivation,
) -> Result<Resolved> {
    let found = table::named(&call.name).iter().copied().find(|it| it.key.ends_with("anyarray"));
    let definition = found.ok_or_else(|| undefined(&call.name, &call.args))?;
    let resolved = own(cx, definition, vec![arg], result, false, Vec::new())?;
    Ok(Resolved { result: resolved.result.collated(collation), ..resolved })
}

fn count(args: Vec<Expr>, distinct: bool) -> Resolved {
    let result = TypedExpr::new(lit(0_i64), Scalar::Int8);
    Resolved { function: count_udaf(), args, distinct, result, shown: identity }
}

/// Arguments whose text depends on the session's settings are made text before they are collected:
/// accumulators know no settings.
fn prepare(
    cx: &ExprContext<'_>,
    implementation: &Implementation,
    args: Vec<TypedExpr>,
) -> Result<Vec<TypedExpr>> {
    let Implementation::Rows(kind) = implementation else { return Ok(args) };
    let Some(document) = kind.document else { return Ok(args) };
    let count = args.len();
    let prepared = args.into_iter().enumerate().map(|(at, arg)| {
        if count == 2 && at == 0 {
            if arg.ty.is_array
                || arg.ty.scalar.is_row()
                || matches!(arg.ty.scalar, Scalar::Json | Scalar::Jsonb)
                || crate::resolve::json_casts::function_for(cx, arg.ty).is_some()
            {
                let message = "key value must be scalar, not array, composite, or json".to_owned();
                return Err(wrong(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            if matches!(arg.ty.scalar, Scalar::Date | Scalar::Timestamp | Scalar::Timestamptz) {
                // As documents write them, whatever DateStyle says.
                let string = crate::resolve::call(cx, document, vec![arg], false)?;
                return crate::resolve::binary_operator(
                    cx,
                    "#>>",
                    string,
                    crate::literals::unknown_literal("{}".into()),
                );
            }
            coerce(cx, arg, Scalar::Text.into(), CastContext::Explicit)
        } else {
            let on_a_line =
                count == 1 && document == "to_json" && (arg.ty.is_array || arg.ty.scalar.is_row());
            let arg = crate::resolve::call(cx, document, vec![arg], false)?;
            Ok(if on_a_line { crate::library::json::constructors::on_a_line(arg) } else { arg })
        }
    });
    prepared.collect()
}

fn own(
    cx: &ExprContext<'_>,
    definition: &'static crate::definition::Definition,
    args: Vec<TypedExpr>,
    result: SqlType,
    distinct: bool,
    order_by: Vec<SortKey>,
) -> Result<Resolved> {
    let count = args.len();
    let mut directions = Vec::with_capacity(order_by.len());
    let mut all = args;
    for key in order_by {
        directions.push(SortDirection { descending: key.descending, nulls_first: key.nulls_first });
        let expr = settle_unknown(cx, key.expr)?;
        all.push(sort_key_expr(cx, expr)?);
    }
    let types = all.iter().map(|a| a.ty.without_typmod()).collect();
    let function = OwnAggregate::new(definition, count, types, result, distinct, directions);
    let args = all.into_iter().map(|a| a.expr).collect();
    let result = TypedExpr::new(lit(0_i64), result);
    Ok(Resolved {
        function: Arc::new(AggregateUDF::new_from_impl(function)),
        args,
        distinct: false,
        result,
        shown: identity,
    })
}
