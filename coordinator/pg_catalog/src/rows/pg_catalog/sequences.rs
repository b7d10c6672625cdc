//! Sequences.

use catalog::objects::Sequence;
use catalog::objects::privileges::{ObjectClass, Privileges};
use common::datum::Datum;
use common::ids::Oid;
use futures::FutureExt;
use futures::future::BoxFuture;
use schema::privileges::allowed;

use crate::roles::owner_name;
use crate::rows::{NULL, Reading, Row, oid, text};

pub(crate) fn pg_sequence(reading: &Reading<'_>) -> Vec<Row> {
    let row = |s: &Sequence| {
        let ty = oid(s.ty.oid());
        let numbers = [s.start, s.increment, s.max, s.min, s.cache].map(Datum::Int8);
        [oid(s.oid), ty].into_iter().chain(numbers).chain([Datum::Bool(s.cycle)]).collect()
    };
    reading.catalog.sequences().map(|s| row(s)).collect()
}

/// Whether the user may do any of this with a sequence.
pub(crate) fn is_open(reading: &Reading<'_>, sequence: Oid, any_of: Privileges) -> bool {
    !allowed(reading.catalog, reading.system.settings.role, ObjectClass::Sequence, sequence, any_of)
        .is_empty()
}

pub(crate) fn pg_sequences(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let mut rows = Vec::new();
        for s in reading.catalog.sequences() {
            let standing = match reading.system.sequence_reader() {
                Ok(reader) => reader.standing(s).await.ok(),
                Err(_) => None,
            };
            let is_read = is_open(&reading, s.oid, Privileges::SELECT.and(Privileges::USAGE));
            let last = standing
                .filter(|standing| standing.is_called && is_read)
                .map_or(NULL, |standing| Datum::Int8(standing.last));
            let mut row = vec![
                reading.schema(s.schema),
                text(&s.name),
                text(owner_name(reading.catalog, s.oid)),
                oid(s.ty.oid()),
            ];
            row.extend([s.start, s.min, s.max, s.increment].map(Datum::Int8));
            row.extend([Datum::Bool(s.cycle), Datum::Int8(s.cache), last]);
            rows.push(row);
        }
        rows
    }
    .boxed()
}
