//! Comparisons: DataFusion's own, over keys where the type needs one ([`crate::operators::keys`]).

use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::{Date32Type, TimestampMicrosecondType};
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::expr::BinaryExpr;
use datafusion::logical_expr::{ColumnarValue, Expr, Operator, ScalarFunctionArgs};
use types::datetime;

use crate::collation::Derivation;
use crate::context::CastContext;
use crate::definition::{Build, Call, Definition, build, columns};
use crate::error::{FunctionError, Result};
use crate::family::Family;
use crate::kernels;
use crate::literals::{constant, fold, literal};
use crate::operators::decimals;
use crate::operators::keys::order_key;
use crate::operators::tid;
use crate::typed_expr::TypedExpr;

/// The comparison operators.
pub(crate) const SYMBOLS: &[&str] = &["=", "<>", "<", "<=", ">", ">="];

/// Pairs of types that compare; a list of one name stands for all pairs in it.
const PAIRS: &[&[&str]] = &[
    &["int2", "int4", "int8"],
    &["float4", "float8"],
    &["date", "timestamp", "timestamptz"],
    &["text", "name"],
    &["numeric"],
    &["bpchar"],
    &["char"],
    &["bool"],
    &["bytea"],
    &["uuid"],
    &["time"],
    &["interval"],
    &["oid"],
    &["jsonb"],
    &["anyarray"],
    &["anyenum"],
    &["anyrange"],
    &["anymultirange"],
    &["timetz"],
    &["inet"],
    &["macaddr"],
    &["bit"],
    &["varbit"],
    &["macaddr8"],
    &["pg_lsn"],
    &["money"],
    &["tid"],
    &["xid8"],
    &["record"],
    &["tsvector"],
    &["tsquery"],
    &["citext"],
    &["ltree"],
    &["vector"],
    &["halfvec"],
    &["sparsevec"],
];

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = tid::kernels::definitions();
    out.extend(super::collation_classes::definitions());
    for symbol in SYMBOLS {
        for group in PAIRS {
            for left in *group {
                for right in *group {
                    out.push(build(&format!("{symbol}({left},{right}) bool"), compare));
                }
            }
        }
    }
    out.push(columns(date_key(Scalar::Timestamp.into()), midnights).hidden());
    out.push(columns(date_key(Scalar::Timestamptz.into()), midnights).stable().hidden());
    // These have no order.
    out.extend(
        [
            "=(hstore,hstore) bool",
            "<>(hstore,hstore) bool",
            "=(xid,xid) bool",
            "<>(xid,xid) bool",
            "=(cid,cid) bool",
        ]
        .map(|signature| build(signature, compare)),
    );
    out
}

/// DataFusion's operator for a symbol; also for the two that know NULL.
fn operator(symbol: &str) -> Option<Operator> {
    Some(match symbol {
        "=" => Operator::Eq,
        "<>" | "!=" => Operator::NotEq,
        "<" => Operator::Lt,
        "<=" => Operator::LtEq,
        ">" => Operator::Gt,
        ">=" => Operator::GtEq,
        "IS DISTINCT FROM" => Operator::IsDistinctFrom,
        "IS NOT DISTINCT FROM" => Operator::IsNotDistinctFrom,
        _ => return None,
    })
}

fn compare(build: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let op = operator(build.name)
        .ok_or_else(|| FunctionError::UndefinedOperator(build.name.to_owned()))?;
    let (Some(right), Some(left)) = (args.pop(), args.pop()) else {
        return Err(FunctionError::Internal("a comparison has two operands".into()));
    };
    if tid::is_tid(left.ty)
        && let Some(expr) = tid::comparison(&left.expr, op, &right.expr)
    {
        return Ok(TypedExpr::new(expr, Scalar::Bool));
    }
    let (left, right) = comparable(build, left, right, op)?;
    let expr =
        Expr::BinaryExpr(BinaryExpr { left: Box::new(left.expr), op, right: Box::new(right.expr) });
    Ok(TypedExpr::new(expr, Scalar::Bool))
}

/// Both operands in one Arrow type whose order is the values'.
fn comparable(
    build: &Build<'_>,
    left: TypedExpr,
    right: TypedExpr,
    op: Operator,
) -> Result<(TypedExpr, TypedExpr)> {
    let collation = left.collation;
    let (left, right) = same_type(build, left, right)?;
    let is_equality = matches!(
        op,
        Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom
    );
    let (left, right) = match collation.rules() {
        // Only texts of the same bytes are equal.
        Some(rules) if is_equality && rules.is_deterministic => {
            (by_code_points(left), by_code_points(right))
        }
        Some(_) => return keyed(TypedExpr { collation, ..left }, TypedExpr { collation, ..right }),
        None => (left, right),
    };
    if left.ty.is_array {
        return keyed(left, right);
    }
    match left.ty.scalar {
        Scalar::Numeric => {
            let (left, right) = decimals::comparable(left, right);
            keyed(left, right)
        }
        Scalar::Char if is_equality => Ok((left, right)),
        Scalar::Bpchar if is_equality => match padded(&left, &right) {
            Some(pair) => Ok(pair),
            None => keyed(left, right),
        },
        Scalar::Float4 | Scalar::Float8 => {
            // A constant that is no zero needs no key, and then neither does the other side: only
            // zeros and NaNs have two forms, and this crate makes one NaN only.
            let plain = |e: &TypedExpr| match constant(&e.expr, e.ty) {
                Some(Datum::Float8(v)) => v != 0.0,
                Some(Datum::Float4(v)) => v != 0.0,
                _ => false,
            };
            if plain(&left) || plain(&right) { Ok((left, right)) } else { keyed(left, right) }
        }
        _ => keyed(left, right),
    }
}

fn by_code_points(expr: TypedExpr) -> TypedExpr {
    TypedExpr { collation: Derivation::Default, ..expr }
}

fn keyed(left: TypedExpr, right: TypedExpr) -> Result<(TypedExpr, TypedExpr)> {
    let ty = left.ty;
    let undefined = || FunctionError::Incomparable(ty.element());
    Ok((order_key(left).ok_or_else(undefined)?, order_key(right).ok_or_else(undefined)?))
}

/// Widens one side of a comparison between types. A constant gives way to the other side where its
/// value allows it, so that a column stays bare and can be looked up.
fn same_type(
    build: &Build<'_>,
    left: TypedExpr,
    right: TypedExpr,
) -> Result<(TypedExpr, TypedExpr)> {
    if left.ty.without_typmod() == right.ty.without_typmod() || left.ty.is_array {
        return Ok((left, right));
    }
    if let Some(narrow) = narrowed(&right, left.ty) {
        return Ok((left, narrow));
    }
    if let Some(narrow) = narrowed(&left, right.ty) {
        return Ok((narrow, right));
    }
    let wider = if rank(left.ty) > rank(right.ty) { left.ty } else { right.ty }.without_typmod();
    let cast = |e: TypedExpr| match e.ty.scalar {
        Scalar::Date => Ok(fold(TypedExpr::new(
            FAMILY.call(date_key(wider), vec![e.ty], wider, vec![e.expr]),
            wider,
        ))),
        _ => build.resolver.coerce(e, wider, CastContext::Implicit),
    };
    Ok((cast(left)?, cast(right)?))
}

fn date_key(beside: SqlType) -> &'static str {
    if beside.scalar == Scalar::Timestamp {
        "midnight(date) timestamp"
    } else {
        "midnight_in_zone(date) timestamptz"
    }
}

/// Dates as timestamps for a comparison: one beyond these comes between the last of them and
/// infinity.
fn midnights(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    kernels::unary::<Date32Type, TimestampMicrosecondType>(
        &args.args[0],
        call.result.arrow(),
        |date| {
            let midnight = match call.result.scalar {
                Scalar::Timestamp => datetime::date_to_timestamp(date),
                _ => datetime::date_to_timestamptz(date, call.settings.format.time_zone),
            };
            Ok(midnight.unwrap_or(if date < 0 { i64::MIN + 1 } else { i64::MAX - 1 }))
        },
    )
}

fn rank(ty: SqlType) -> u8 {
    match ty.scalar {
        Scalar::Int4 | Scalar::Float8 | Scalar::Timestamp | Scalar::Text => 1,
        Scalar::Int8 | Scalar::Timestamptz => 2,
        _ => 0,
    }
}

/// A constant of a wider type as one of `ty`, if it is one: an integer in its range, a midnight as
/// a date.
fn narrowed(expr: &TypedExpr, ty: SqlType) -> Option<TypedExpr> {
    let value = match constant(&expr.expr, expr.ty)? {
        Datum::Int2(v) => i64::from(v),
        Datum::Int4(v) => i64::from(v),
        Datum::Int8(v) => v,
        Datum::Timestamp(v) if expr.ty.scalar == Scalar::Timestamp && ty.scalar == Scalar::Date => {
            let date = datetime::timestamp_to_date(v);
            let is_midnight = datetime::date_to_timestamp(date) == Ok(v);
            return is_midnight.then(|| literal(&Datum::Date(date), Scalar::Date.into()));
        }
        _ => return None,
    };
    let narrow = match ty.scalar {
        Scalar::Int2 => Datum::Int2(i16::try_from(value).ok()?),
        Scalar::Int4 => Datum::Int4(i32::try_from(value).ok()?),
        Scalar::Int8 => Datum::Int8(value),
        _ => return None,
    };
    Some(literal(&narrow, ty.without_typmod()))
}

/// A `character(n)` against another of the same length, or against a constant that can be padded to
/// it: then equality is bytewise.
fn padded(left: &TypedExpr, right: &TypedExpr) -> Option<(TypedExpr, TypedExpr)> {
    let (a, b) = (left.ty.char_length(), right.ty.char_length());
    if a.is_some() && a == b {
        return Some((left.clone(), right.clone()));
    }
    let fit = |e: &TypedExpr, length: usize, ty: SqlType| match constant(&e.expr, e.ty)? {
        Datum::Text(text) => {
            let trimmed = text.trim_end_matches(' ');
            let padding = length.checked_sub(trimmed.chars().count())?;
            Some(literal(&Datum::Text(format!("{trimmed}{}", " ".repeat(padding))), ty))
        }
        _ => None,
    };
    match (a, b) {
        (Some(length), _) => fit(right, length, left.ty).map(|right| (left.clone(), right)),
        (None, Some(length)) => fit(left, length, right.ty).map(|left| (left, right.clone())),
        (None, None) => None,
    }
}
