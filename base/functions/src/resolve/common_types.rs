//! The type that several expressions have in common: legs of UNION, branches of CASE, elements of
//! ARRAY.

use common::types::{Scalar, SqlType};

use crate::context::{CastContext, ExprContext};
use crate::error::{FunctionError, Result};
use crate::resolve::coercion::coerce;
use crate::resolve::overloads::casts_implicitly;
use crate::typed_expr::{DecimalForm, TypedExpr, type_word};

/// What [`common_type`] is passed for CASE with ELSE, whose result comes first.
pub const CASE_WITH_ELSE: &str = "CASE/ELSE";

/// PostgreSQL's rule: unknown ones do not count; all must be of one category; the first wins unless
/// a later one is preferred and the first casts to it implicitly. All unknown is text. A modifier
/// stays when all have it.
pub fn common_type(cx: &ExprContext<'_>, exprs: &[TypedExpr], what: &str) -> Result<SqlType> {
    let _ = cx;
    // Anonymous rows are of one type whatever their shapes: of several widths, nothing is known.
    let width = |expr: &TypedExpr| {
        expr.ty.row_definition().filter(|row| row.is_anonymous()).map(|row| row.attributes.len())
    };
    if exprs.iter().filter_map(width).min() != exprs.iter().filter_map(width).max() {
        return Ok(Scalar::Record.into());
    }
    let mut known = exprs.iter().filter(|e| !e.is_unknown()).map(|e| e.ty);
    let Some(first) = known.next() else { return Ok(Scalar::Text.into()) };
    if exprs.iter().all(|e| e.ty == first) {
        return Ok(if exprs.iter().all(|e| e.ty.alias == first.alias) {
            first
        } else {
            first.without_alias()
        });
    }
    // An array of a domain is no domain.
    if first.is_array
        && !first.is_domain_over_arrays()
        && known.clone().all(|ty| ty == first && ty.alias == first.alias)
    {
        return Ok(first.without_typmod());
    }
    let mut common = first.without_typmod().without_alias();
    for ty in known {
        let ty = ty.without_typmod().without_alias();
        common = step(common, ty).ok_or_else(|| mismatch(what, common, ty))?;
    }
    // The chosen type must be reachable from all.
    if let Some(other) = exprs.iter().find(|e| !casts_implicitly(e.ty, common)) {
        let position = position_of(exprs, other, what);
        let message = format!(
            "{position} could not convert type {} to {}",
            type_word(other.ty),
            type_word(common)
        );
        return Err(FunctionError::WrongUse {
            sqlstate: common::sqlstate::SqlState::CANNOT_COERCE,
            message,
        });
    }
    Ok(common)
}

/// The position of an expression: CASE distinguishes its results, of which that of ELSE comes
/// first.
fn position_of<'w>(exprs: &[TypedExpr], expr: &TypedExpr, what: &'w str) -> &'w str {
    match what {
        CASE_WITH_ELSE if exprs.first().is_some_and(|first| std::ptr::eq(first, expr)) => {
            CASE_WITH_ELSE
        }
        CASE_WITH_ELSE | "CASE" => "CASE/WHEN",
        other => other,
    }
}

fn mismatch(what: &str, left: SqlType, right: SqlType) -> FunctionError {
    let what = if what == CASE_WITH_ELSE { "CASE" } else { what };
    let message =
        format!("{what} types {} and {} cannot be matched", type_word(left), type_word(right));
    FunctionError::TypeMismatch { message, hint: None }
}

fn category(ty: SqlType) -> char {
    if ty.is_array { 'A' } else { ty.scalar.category() }
}

/// The type so far, or the next if that is better; `None` when they have different categories.
fn step(so_far: SqlType, next: SqlType) -> Option<SqlType> {
    if so_far == next {
        return Some(so_far);
    }
    if category(so_far) != category(next) {
        return None;
    }
    let preferred = !so_far.is_array && so_far.scalar.is_preferred();
    let better = !preferred && casts_implicitly(so_far, next) && !casts_implicitly(next, so_far);
    Some(if better { next } else { so_far })
}

/// The common type of two decided types.
pub(crate) fn of_two(left: SqlType, right: SqlType) -> Option<SqlType> {
    let common = step(left.without_typmod(), right.without_typmod())?;
    (casts_implicitly(left, common) && casts_implicitly(right, common)).then_some(common)
}

/// Casts several expressions to their common type, in one Arrow form: numerics stay decimals where
/// one form holds them all.
pub fn unify(
    cx: &ExprContext<'_>,
    exprs: Vec<TypedExpr>,
    what: &str,
) -> Result<(Vec<TypedExpr>, SqlType)> {
    let ty = common_type(cx, &exprs, what)?;
    let cast: Vec<TypedExpr> = exprs
        .into_iter()
        .map(|e| coerce(cx, e, ty, CastContext::Implicit))
        .collect::<Result<_>>()?;
    Ok((one_form(cast), ty))
}

/// Brings numerics without modifier into one form.
pub(crate) fn one_form(exprs: Vec<TypedExpr>) -> Vec<TypedExpr> {
    if !exprs.iter().any(|e| e.ty.scalar == Scalar::Numeric && !e.ty.is_array) {
        return exprs;
    }
    // Each keeps its own digits after the point.
    let scales = || {
        exprs
            .iter()
            .filter_map(|e| crate::operators::decimals::as_decimal(e)?.decimal)
            .map(|form| form.scale)
    };
    match crate::operators::decimals::common_form(&exprs)
        .filter(|form| scales().all(|scale| scale == form.scale))
    {
        Some(form) => {
            exprs.into_iter().map(|e| crate::operators::decimals::in_form(e, form)).collect()
        }
        None => exprs.into_iter().map(crate::casts::canonical).collect(),
    }
}

/// The form of one expression for several.
pub(crate) fn shared_form(exprs: &[TypedExpr]) -> Option<DecimalForm> {
    exprs.first().and_then(|e| e.decimal)
}

/// An expression as a condition; 42804 `argument of WHERE must be type boolean, not type integer`.
pub fn to_boolean(cx: &ExprContext<'_>, expr: TypedExpr, what: &str) -> Result<TypedExpr> {
    let from = expr.ty;
    match coerce(cx, expr, Scalar::Bool.into(), CastContext::Assignment) {
        Err(FunctionError::CannotCast { .. }) => Err(FunctionError::NotBoolean {
            clause: what.to_owned(),
            found: type_word(from).to_string(),
        }),
        other => other,
    }
}
