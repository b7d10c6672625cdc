//! The `ctid` of a row, and comparisons of `tid` values.
//!
//! Rows have no physical position, so a `ctid` is computed from the table and the key. There are
//! three kinds of values:
//!
//! | kind | bytes | origin |
//! | --- | --- | --- |
//! | full | six bytes of block and offset, the table's oid, the key | the column `ctid` |
//! | short | the six bytes alone | a full value that has been through a client or a text |
//! | boundary | six bytes that no row is given, such as `(1000,0)` | a client that reads ranges |
//!
//! Two full values compare exactly. A short value equals the full ones that begin with it; if a
//! statement meets two such rows, it fails. Against a boundary, all rows lie in block 0. So ranges
//! of blocks cover a table exactly once, whatever size the client was given for it.
//!
//! `numbering` computes the six bytes, and `kernels` compares values. This file builds the
//! expressions. The functions' names begin with `pg_`, which keeps them at the coordinator, where
//! the statement's matches are recorded.

pub(crate) mod kernels;
mod numbering;

use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, ScalarUDF};

use crate::effects::{has_subquery, waits};
use crate::family::Family;
use crate::literals::{fold, literal};
use crate::routines::has_call;
use crate::typed_expr::TypedExpr;
use crate::vectorised::{DescribedCall, described_call};
use kernels::{AMONG, EQUAL, LESS, LESS_OR_EQUAL, OF_CATALOG_ROW, OF_ROW, SHORTENED};
use numbering::SHORT_BYTES;

static FAMILY: Family = Family::new(kernels::definitions);

/// The call of [`crate::context::CatalogLookup`] that records a match. Its arguments are a short
/// value followed by a table's oid, and the key of the row that it has found there.
pub const MATCHED: &str = "tid_matched";

/// Where the rows of a table are that equal a value.
#[derive(Debug)]
pub enum Location<'a> {
    Nowhere,
    /// Under this storage key.
    Key(&'a [u8]),
    /// Under this value, if the table's key is one integer or bigint.
    Integer(i64),
    Anywhere,
}

/// A condition that holds only if one value equals another, or an element of it.
#[derive(Debug)]
pub struct Equality<'a> {
    pub left: &'a Expr,
    pub right: &'a Expr,
    /// `right` is an array.
    pub is_among: bool,
    /// Both are known to be full values.
    pub is_full: bool,
}

/// The `ctid` of a table's row.
pub fn of_row(key: Expr, table: Expr) -> Expr {
    let types = vec![Scalar::Bytea.into(), Scalar::Oid.into()];
    FAMILY.call(OF_ROW, types, Scalar::Tid.into(), vec![key, table])
}

/// The key that was given to [`of_row`].
pub fn row_key(expr: &Expr) -> Option<&Expr> {
    call_of(OF_ROW, expr)?.args.first()
}

/// Locates a value in the table with this oid.
pub fn locate(table: u32, tid: &[u8]) -> Location<'_> {
    match tid.get(SHORT_BYTES..).filter(|rest| !rest.is_empty()) {
        Some(rest) => {
            rest.strip_prefix(&table.to_be_bytes()).map_or(Location::Nowhere, Location::Key)
        }
        None => numbering::integer_key(table, tid).map_or(Location::Anywhere, Location::Integer),
    }
}

/// A condition as an equality of `tid` values, if it is one.
pub fn as_equality(condition: &Expr) -> Option<Equality<'_>> {
    if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition {
        let equality = Equality { left, right, is_among: false, is_full: true };
        return (is_of_row(left) || is_of_row(right)).then_some(equality);
    }
    let among = call_of(AMONG, condition);
    let [left, right] = among.or_else(|| call_of(EQUAL, condition))?.args else { return None };
    let is_full = is_of_row(left) && is_of_row(right);
    Some(Equality { left, right, is_among: among.is_some(), is_full })
}

/// The `ctid` of a system catalog's row, from its columns.
pub fn of_catalog_row(columns: Vec<Expr>, types: Vec<SqlType>) -> Expr {
    FAMILY.call(OF_CATALOG_ROW, types, Scalar::Tid.into(), columns)
}

/// Whether an expression is the `ctid` of a table's row, and so a full value.
pub fn is_of_row(expr: &Expr) -> bool {
    call_of(OF_ROW, expr).is_some()
}

/// Whether a function calls [`MATCHED`].
pub fn records_matches(function: &ScalarUDF) -> bool {
    [EQUAL, AMONG, LESS, LESS_OR_EQUAL].contains(&function.name())
}

/// Whether a type is `tid`.
pub fn is_tid(ty: SqlType) -> bool {
    ty.scalar == Scalar::Tid && !ty.is_array
}

/// A value as a client would send it back.
pub fn shortened(value: Expr) -> Expr {
    FAMILY.call(SHORTENED, vec![Scalar::Tid.into()], Scalar::Tid.into(), vec![value])
}

/// `left op right`; `None` where comparing the bytes gives the answer.
pub(crate) fn comparison(left: &Expr, op: Operator, right: &Expr) -> Option<Expr> {
    if is_of_row(left) && is_of_row(right) {
        return None;
    }
    let equal = || compared(EQUAL, left, right);
    let same = || equal().is_true().or(left.clone().is_null().and(right.clone().is_null()));
    let is_join_key =
        |side: &Expr| is_repeatable(side) && (side.any_column_refs() || side.contains_outer());
    Some(match op {
        Operator::Eq if is_join_key(left) && is_join_key(right) => {
            shortened(left.clone()).eq(shortened(right.clone())).and(equal())
        }
        Operator::Eq => equal(),
        Operator::NotEq => !equal(),
        Operator::Lt => compared(LESS, left, right),
        Operator::LtEq => compared(LESS_OR_EQUAL, left, right),
        Operator::Gt => compared(LESS, right, left),
        Operator::GtEq => compared(LESS_OR_EQUAL, right, left),
        Operator::IsNotDistinctFrom => same(),
        Operator::IsDistinctFrom => !same(),
        _ => return None,
    })
}

/// `value = ANY (array)`.
pub(crate) fn among(value: Expr, array: Expr) -> Expr {
    let types = vec![Scalar::Tid.into(), SqlType::array_of(Scalar::Tid.into())];
    FAMILY.call(AMONG, types, Scalar::Bool.into(), vec![value, array])
}

/// A filter's condition, after what its comparisons of `ctid` imply and a planner can use: that no
/// row matches.
pub fn with_implied_conditions(condition: Expr) -> Expr {
    let implied: Vec<Expr> =
        split_conjunction(&condition).into_iter().filter_map(implied).collect();
    implied.into_iter().fold(condition, |rest, first| first.and(rest))
}

fn implied(condition: &Expr) -> Option<Expr> {
    let call = described_call(condition)?;
    let [left, right] = call.args else { return None };
    let at = 1 - [left, right].into_iter().position(is_of_row)?;
    let sought = &call.args[at];
    if sought.any_column_refs() || sought.contains_outer() || !is_repeatable(sought) {
        return None;
    }
    let is = |signature: &&str| call_of(signature, condition).is_some();
    let order = [LESS, LESS_OR_EQUAL].into_iter().find(is)?;
    // If it does not hold for the lowest or highest full value, it holds for no row.
    let full = |byte: u8| {
        literal(&Datum::Bytea(vec![byte; SHORT_BYTES + 1].into()), Scalar::Tid.into()).expr
    };
    Some(match at {
        1 => compared(order, &full(0), sought),
        _ => compared(order, sought, &full(u8::MAX)),
    })
}

fn compared(signature: &str, left: &Expr, right: &Expr) -> Expr {
    let args = vec![left.clone(), right.clone()];
    let call = FAMILY.call(signature, vec![Scalar::Tid.into(); 2], Scalar::Bool.into(), args);
    fold(TypedExpr::new(call, Scalar::Bool)).expr
}

fn call_of<'a>(signature: &str, expr: &'a Expr) -> Option<DescribedCall<'a>> {
    described_call(expr).filter(|call| signature.split('(').next() == Some(call.name))
}

/// Whether a second evaluation is cheap, and has the same result.
fn is_repeatable(expr: &Expr) -> bool {
    !(expr.is_volatile() || has_subquery(expr) || has_call(expr) || waits(expr))
}
