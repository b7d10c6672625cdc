//! The sort keys that indexes store: one for each class of values that are equal in a collation.

use common::collations::{Collation, folded, has_loose_field};
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use types::error::ValueError;
use types::text::collation::Rules;

use super::keys::{collated_key, compared_text, write_key_by};
use crate::collation::Derivation;
use crate::definition::{Args, Definition, row};
use crate::family::Family;
use crate::typed_expr::TypedExpr;

static FAMILY: Family = Family::new(definitions);

const CLASSES: &str = "collation_classes(any) bytea[]";

pub(super) fn definitions() -> Vec<Definition> {
    vec![row(CLASSES, classes).hidden()]
}

/// The expression by which texts of a type are sorted without a locale.
pub fn code_point_expr(value: Expr, ty: SqlType) -> Expr {
    compared_text(TypedExpr::new(value, ty)).expr
}

/// The expression by which values are sorted in a collation.
pub fn class_expr(value: Expr, ty: SqlType, collation: Collation) -> Expr {
    let value = TypedExpr::new(value, ty).collated(Derivation::Implicit(collation));
    collated_key(value, collation.definition()).expr
}

/// [`class_expr`] of each element of an array.
pub fn classes_expr(array: Expr, ty: SqlType, collation: Collation) -> Expr {
    let result = SqlType::array_of(Scalar::Bytea.into());
    FAMILY.call_collated(CLASSES, Derivation::Implicit(collation), vec![ty], result, vec![array])
}

fn classes(args: &Args<'_>) -> Result<Datum, ValueError> {
    let Datum::Array(values) = args.value(0) else { return Ok(Datum::Null) };
    let class = |value: &Datum| class_of(value.clone(), args.ty(0).element(), args.call.collation);
    Ok(Datum::Array(values.iter().map(class).collect::<Result<Vec<_>, _>>()?.into()))
}

/// What [`class_expr`] makes of a value: the same bytes for all that are equal. Without a
/// collation, a value stands for itself.
pub fn class_of(
    value: Datum,
    ty: SqlType,
    collation: Option<Collation>,
) -> Result<Datum, ValueError> {
    if collation.is_some() && has_loose_field(ty) && !value.is_null() {
        let mut class = Vec::new();
        write_key_by(&value, ty, collation, &mut class)?;
        return Ok(Datum::Bytea(class.into()));
    }
    let Some(locale) = collation.and_then(|of| of.definition().locale.as_ref()) else {
        return Ok(value);
    };
    let (rules, mut class) = (Rules::of(locale)?, Vec::new());
    let is_deterministic = collation.is_some_and(|of| of.definition().is_deterministic);
    let write = if is_deterministic { Rules::write_key } else { Rules::write_class };
    match (&value, ty.scalar) {
        (Datum::Null, _) => return Ok(value),
        (Datum::Text(text), Scalar::Bpchar) => {
            write(&rules, text.trim_end_matches(' '), &mut class)
        }
        (Datum::Text(text), Scalar::Citext) => write(&rules, &folded(text), &mut class),
        (Datum::Text(text), _) => write(&rules, text, &mut class),
        _ => write_key_by(&value, ty, collation, &mut class)?,
    }
    Ok(Datum::Bytea(class.into()))
}
