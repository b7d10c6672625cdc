//! Sequences.

use catalog::objects::Sequence;
use catalog::objects::privileges::ObjectClass;
use common::datum::Datum;
use common::types::Scalar;

use crate::rows::information_schema::relations::is_own;
use crate::rows::pg_catalog::sequences::is_open;
use crate::rows::{Reading, Row, text, yes_or_no};

/// The standard has no sequences of identity columns.
pub(crate) fn sequences(reading: &Reading<'_>) -> Vec<Row> {
    let row = |s: &Sequence| {
        let bits = match s.ty.scalar {
            Scalar::Int2 => 16,
            Scalar::Int4 => 32,
            _ => 64,
        };
        let mut row = vec![
            reading.database(),
            reading.schema(s.schema),
            text(&s.name),
            text(s.ty.display_name()),
        ];
        row.extend([bits, 2, 0].map(Datum::Int4));
        row.extend([s.start, s.min, s.max, s.increment].map(|n| text(n.to_string())));
        row.push(yes_or_no(s.cycle));
        row
    };
    let of_standard =
        reading.catalog.sequences().filter(|s| !s.owner.is_some_and(|o| o.is_identity));
    of_standard
        .filter(|s| is_own(reading, s.oid) || is_open(reading, s.oid, ObjectClass::Sequence.all()))
        .map(|s| row(s))
        .collect()
}
