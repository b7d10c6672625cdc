//! The order of two values of any type that has one.

use std::cmp::Ordering;

use common::collations::{Collation, folded, in_effect};
use common::datum::Datum;
use common::tasks::{interrupt, stack};
use common::types::{Scalar, SqlType};

use crate::error::ValueError;
use crate::json::comparison;
use crate::text::collation::Rules;
use crate::value::{multirange, range, record_text, text_input};

/// How ORDER BY sorts two values of a type; texts in them by a collation, or else by code
/// points. A field's own collation takes precedence. Fails for malformed values only.
pub fn compare(
    a: &Datum,
    b: &Datum,
    ty: SqlType,
    collation: Option<Collation>,
) -> Result<Ordering, ValueError> {
    interrupt::tick();
    match (a, b) {
        (Datum::Array(a), Datum::Array(b)) => {
            let shapes = (a.len(), a.dimensions().len())
                .cmp(&(b.len(), b.dimensions().len()))
                .then_with(|| a.shape().cmp(b.shape()));
            first_difference(
                a.iter().zip(b).map(|(a, b)| compare(a, b, ty.element(), collation)),
                shapes,
            )
        }
        (Datum::Text(a), Datum::Text(b)) => match ty.scalar {
            Scalar::Jsonb => comparison::compare(a, b, &|a, b| {
                texts(a, b, collation).unwrap_or_else(|_| a.cmp(b))
            }),
            Scalar::Char => Ok(text_input::byte_of_char(a).cmp(&text_input::byte_of_char(b))),
            Scalar::Bpchar => texts(a.trim_end_matches(' '), b.trim_end_matches(' '), collation),
            Scalar::Citext => texts(&folded(a), &folded(b), collation),
            _ => texts(a, b, collation),
        },
        (Datum::Bytea(a), Datum::Bytea(b)) if ty.scalar.is_row() => {
            let (a, b) =
                (record_text::collated_columns(a, ty)?, record_text::collated_columns(b, ty)?);
            first_difference(
                a.iter().zip(&b).map(|((ty, a, own), (_, b, _))| {
                    stack::guarded(|| compare(a, b, *ty, in_effect(*own, *ty, collation)))
                }),
                a.len().cmp(&b.len()),
            )
        }
        (Datum::Bytea(a), Datum::Bytea(b))
            if ty.scalar.range_kind().is_some_and(|kind| !kind.is_own_key()) =>
        {
            let (a, b) =
                (multirange::of_either(a, ty.scalar)?, multirange::of_either(b, ty.scalar)?);
            let lengths = a.len().cmp(&b.len());
            first_difference(
                a.into_iter().zip(b).map(|(a, b)| Ok(range::compare(&Some(a), &Some(b)))),
                lengths,
            )
        }
        (Datum::Bytea(a), Datum::Bytea(b)) if let Scalar::Vector(kind) = ty.scalar => {
            Ok(kind.sort_key(a).cmp(&kind.sort_key(b)))
        }
        _ => Ok(a.sql_cmp(b)),
    }
}

fn first_difference(
    mut parts: impl Iterator<Item = Result<Ordering, ValueError>>,
    otherwise: Ordering,
) -> Result<Ordering, ValueError> {
    parts.find(|order| !matches!(order, Ok(Ordering::Equal))).unwrap_or(Ok(otherwise))
}

fn texts(a: &str, b: &str, collation: Option<Collation>) -> Result<Ordering, ValueError> {
    let Some((definition, locale)) =
        collation.map(Collation::definition).and_then(|of| Some((of, of.locale.as_ref()?)))
    else {
        return Ok(a.cmp(b));
    };
    let order = Rules::of(locale)?.compare(a, b);
    Ok(if definition.is_deterministic { order.then_with(|| a.cmp(b)) } else { order })
}
