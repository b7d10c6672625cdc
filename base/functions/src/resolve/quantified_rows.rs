//! `(a, b) op ANY (rows)` and ALL as one call, which computes its left side once.
//!
//! Both sides are rows of sort keys. They compare as row constructors do and not as values of a row
//! type: a NULL entry makes the answer NULL, unless another entry decides it.

use std::cmp::Ordering;

use common::datum::Datum;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{Expr, lit};
use types::error::ValueError;
use types::value::record_text;

use crate::collation::common_collation;
use crate::context::{CastContext, ExprContext};
use crate::definition::{Args, Definition, row};
use crate::operators::comparison::SYMBOLS;
use crate::operators::tid;
use crate::resolve::coercion::cast;
use crate::resolve::common_types::of_two;
use crate::resolve::quantified::operand_type;
use crate::resolve::registry::call_hidden;
use crate::resolve::sort_keys::sort_key_expr;
use crate::typed_expr::TypedExpr;

/// The arguments are the row, the array of rows, the operator, and whether it is ALL.
const ANY_ALL_ROWS: &str = "any_all_rows(record,any,text,bool) bool";

pub(super) fn definitions() -> Vec<Definition> {
    vec![row(ANY_ALL_ROWS, quantified).hidden()]
}

/// Two keys of one type that compare as a built-in operator compares these operands. `None` for an
/// operator that is no comparison, and for types without such keys.
pub fn comparison_keys(
    cx: &ExprContext<'_>,
    op: &str,
    [left, right]: [TypedExpr; 2],
) -> Option<[TypedExpr; 2]> {
    let collation = common_collation([&left, &right]).ok()?;
    let ty = match left.is_unknown() {
        true => Some(right.ty.without_typmod()),
        false => operand_type(cx, op, [left.ty, right.ty]).or_else(|| of_two(left.ty, right.ty)),
    };
    let ty = ty.filter(|ty| SYMBOLS.contains(&op) && !tid::is_tid(*ty))?;
    let key = |operand: TypedExpr| {
        let operand = cast(cx, operand, ty, CastContext::Implicit).ok()?;
        sort_key_expr(cx, operand.collated(collation)).ok()
    };
    Some([key(left)?, key(right)?])
}

/// The comparison of a row of [`comparison_keys`] with an array of such rows.
pub fn any_all_rows(left: Expr, op: &str, rows: Expr, all: bool) -> Expr {
    let record = SqlType::from(Scalar::Record);
    let types = vec![record, SqlType::array_of(record), Scalar::Text.into(), Scalar::Bool.into()];
    call_hidden(ANY_ALL_ROWS, types, Scalar::Bool.into(), vec![left, rows, lit(op), lit(all)])
}

fn quantified(args: &Args<'_>) -> Result<Datum, ValueError> {
    let left = record_text::columns(args.bytes(0)?)?;
    let (op, all) = (args.text(2)?, args.bool(3)?);
    let mut answer = Datum::Bool(all);
    for element in args.array(1)?.iter() {
        interrupt::tick();
        let Datum::Bytea(element) = element else { continue };
        match holds(&left, op, &record_text::columns(element)?) {
            Some(truth) if truth == all => {}
            Some(truth) => return Ok(Datum::Bool(truth)),
            None => answer = Datum::Null,
        }
    }
    Ok(answer)
}

/// What an operator says of two rows; `None` is NULL.
fn holds(left: &[(SqlType, Datum)], op: &str, right: &[(SqlType, Datum)]) -> Option<bool> {
    let mut orders = left
        .iter()
        .zip(right)
        .map(|((_, a), (_, b))| (!a.is_null() && !b.is_null()).then(|| a.sql_cmp(b)));
    // Any difference decides an equality, also one after a NULL.
    if matches!(op, "=" | "<>") && orders.clone().flatten().any(Ordering::is_ne) {
        return Some(op == "<>");
    }
    Some(match orders.find(|order| *order != Some(Ordering::Equal)) {
        None => op.contains('='),
        Some(order) => op.contains(if order?.is_lt() { '<' } else { '>' }),
    })
}
