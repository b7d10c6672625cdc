//! What the values that are equal in a nondeterministic collation have in common.

use common::collations::{Collation, folded};
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use types::error::ValueError;
use types::text::collation::Rules;

use super::keys::{collated_key, write_key_by};
use crate::collation::Derivation;
use crate::typed_expr::TypedExpr;

/// The expression by which `=` compares values in a nondeterministic collation.
pub fn class_expr(value: Expr, ty: SqlType, collation: Collation) -> Expr {
    let value = TypedExpr::new(value, ty).collated(Derivation::Implicit(collation));
    collated_key(value, collation.definition()).expr
}

/// What [`class_expr`] makes of a value: the same bytes for all that are equal. Without a
/// collation, a value stands for itself.
pub fn class_of(
    value: Datum,
    ty: SqlType,
    collation: Option<Collation>,
) -> Result<Datum, ValueError> {
    let Some(locale) = collation.and_then(|of| of.definition().locale.as_ref()) else {
        return Ok(value);
    };
    let (rules, mut class) = (Rules::of(locale)?, Vec::new());
    match (&value, ty.scalar) {
        (Datum::Null, _) => return Ok(value),
        (Datum::Text(text), Scalar::Bpchar) => {
            rules.write_class(text.trim_end_matches(' '), &mut class)
        }
        (Datum::Text(text), Scalar::Citext) => rules.write_class(&folded(text), &mut class),
        (Datum::Text(text), _) => rules.write_class(text, &mut class),
        _ => write_key_by(&value, ty, collation, &mut class)?,
    }
    Ok(Datum::Bytea(class.into()))
}
