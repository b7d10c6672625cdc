//! `||` and LIKE as calls of our own functions, which can be interrupted ([`crate::large_values`]).
//! DataFusion's operators of the same meaning cannot.

use std::sync::Arc;

use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{BooleanArray, StringArray};
use datafusion::arrow::compute::kernels::comparison;
use datafusion::arrow::compute::kernels::concat_elements::concat_elements_utf8;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::expr::{BinaryExpr, Like};
use datafusion::logical_expr::{ColumnarValue, Expr, Operator, ScalarFunctionArgs};

use super::kernels::texts;
use crate::definition::{Definition, columns};
use crate::error::{internal, raise};
use crate::family::Family;
use crate::kernels::{on_array, on_arrays};
use crate::large_values::has_large_value;
use crate::rewrite::Rewrite;

const CONCAT: &str = "||(text,any) text";
const LIKE: &str = "~~(text,any) bool";
const NOT_LIKE: &str = "!~~(text,any) bool";
/// Arrow matches by an automaton whose states double with each `_` after a `%`.
const ARROW_UNDERSCORES_MAX: usize = 8;

static FAMILY: Family = Family::new(definitions);

/// Replaces the operators of DataFusion that formats 1 to 13 have stored.
pub fn with_own_operators(expr: Expr) -> Result<Expr> {
    let own = expr.rewrite_up(|part| {
        Ok(match part {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::StringConcat, right }) => {
                Transformed::yes(concat(*left, *right))
            }
            Expr::Like(native) => {
                Transformed::yes(like(*native.expr, *native.pattern, native.negated))
            }
            other => Transformed::no(other),
        })
    });
    Ok(own?.data)
}

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        columns(CONCAT, |_, args| concat_columns(args)).hidden(),
        columns(LIKE, |_, args| like_column(args, false)).hidden(),
        columns(NOT_LIKE, |_, args| like_column(args, true)).hidden(),
    ]
}

/// `left || right`, of texts.
pub(crate) fn concat(left: Expr, right: Expr) -> Expr {
    let ty = SqlType::from(Scalar::Text);
    FAMILY.call(CONCAT, vec![ty, ty], ty, vec![left, right])
}

/// `text LIKE pattern`, for a constant pattern that does not end in an escape character. A
/// comparison, or a search for one substring, is left to DataFusion: it is quick on any value.
pub(crate) fn like(text: Expr, pattern: Expr, negated: bool) -> Expr {
    let is_simple = |pattern: &str| {
        let inner = pattern.strip_prefix('%').unwrap_or(pattern);
        !inner.strip_suffix('%').unwrap_or(inner).contains(['%', '_', '\\'])
    };
    if matches!(&pattern, Expr::Literal(ScalarValue::Utf8(pattern), _)
        if pattern.as_deref().is_none_or(is_simple))
    {
        return native_like(text, pattern, negated);
    }
    let ty = SqlType::from(Scalar::Text);
    FAMILY.call(
        if negated { NOT_LIKE } else { LIKE },
        vec![ty, ty],
        Scalar::Bool.into(),
        vec![text, pattern],
    )
}

fn native_like(text: Expr, pattern: Expr, negated: bool) -> Expr {
    Expr::Like(Like {
        negated,
        expr: Box::new(text),
        pattern: Box::new(pattern),
        escape_char: None,
        case_insensitive: false,
    })
}

fn concat_columns(args: &ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(args, |arrays| {
        let [left, right] = arrays else { return Err(internal("|| has two operands")) };
        let (left, right) = (texts(left)?, texts(right)?);
        let bytes = |offsets: &[i32]| offsets[offsets.len() - 1].abs_diff(offsets[0]) as usize;
        let reserved =
            types::size::reserve(bytes(left.value_offsets()) + bytes(right.value_offsets()));
        let _reserved = reserved.map_err(|cause| raise(cause.into()))?;
        Ok(Arc::new(concat_elements_utf8(left, right)?))
    })
}

fn like_column(args: &ScalarFunctionArgs, negated: bool) -> Result<ColumnarValue> {
    if let [text, ColumnarValue::Scalar(ScalarValue::Utf8(Some(pattern)))] = args.args.as_slice()
        && !has_large_value(text)
        && pattern.matches('_').count() <= ARROW_UNDERSCORES_MAX
    {
        let kernel = if negated { comparison::nlike } else { comparison::like };
        return on_array(text, |array| {
            Ok(Arc::new(kernel(texts(array)?, &StringArray::new_scalar(pattern))?))
        });
    }
    on_arrays(args, |arrays| {
        let [text, pattern] = arrays else { return Err(internal("LIKE has two operands")) };
        let test = |(text, pattern)| {
            types::text::like::like(text, pattern).map(|is_like| is_like != negated).map_err(raise)
        };
        let rows = texts(text)?.iter().zip(texts(pattern)?);
        Ok(Arc::new(
            rows.map(|(text, pattern)| text.zip(pattern).map(test).transpose())
                .collect::<Result<BooleanArray>>()?,
        ))
    })
}
