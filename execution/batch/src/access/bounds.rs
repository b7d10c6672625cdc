//! The bounds by which a scan passes over blocks of table files.

use common::datum::Datum;
use common::types::{Scalar, SqlType};
use partition::prune::Constraint;

use crate::scan::ScanBounds;

/// Bounds that hold for all values that a constraint allows; `None` if they would exclude nothing.
pub(super) fn of(column: usize, ty: SqlType, constraint: &Constraint) -> Option<ScanBounds> {
    let (least, greatest) = match constraint {
        Constraint::OneOf(values) => {
            let integers: Vec<_> =
                values.iter().map(|it| integer(ty, it)).collect::<Option<_>>()?;
            (integers.iter().copied().min(), integers.iter().copied().max())
        }
        Constraint::Between { lo, hi } => {
            let bound = |bound: &Option<(Datum, bool)>| integer(ty, &bound.as_ref()?.0);
            (bound(lo), bound(hi))
        }
    };
    least.or(greatest)?;
    Some(ScanBounds {
        column,
        least: least.unwrap_or(i64::MIN),
        greatest: greatest.unwrap_or(i64::MAX),
    })
}

/// The stored form of a value, if its type is stored as integers in the order of its values.
fn integer(ty: SqlType, value: &Datum) -> Option<i64> {
    match (ty.scalar, value) {
        _ if ty.is_array => None,
        (Scalar::Int2, Datum::Int2(value)) => Some((*value).into()),
        (Scalar::Int4, Datum::Int4(value)) | (Scalar::Date, Datum::Date(value)) => {
            Some((*value).into())
        }
        (Scalar::Int8, Datum::Int8(value))
        | (Scalar::Time, Datum::Time(value))
        | (Scalar::Timestamp | Scalar::Timestamptz, Datum::Timestamp(value)) => Some(*value),
        (Scalar::Numeric, Datum::Numeric(value)) if ty.is_decimal128() => {
            let scale = i8::try_from(ty.numeric_precision_scale()?.1).ok()?;
            value.to_unscaled(scale)?.try_into().ok()
        }
        _ => None,
    }
}
