//! `range_agg` and `range_intersect_agg`.

use common::datum::Datum;
use common::ranges::RangeKind;
use common::types::{Scalar, SqlType};
use types::error::ValueError;
use types::value::multirange::{self, Multirange};
use types::value::range;

use super::rows::RowState;
use super::table::{RowKind, Shape};

pub(crate) fn kinds() -> Vec<(String, RowKind)> {
    let both = |argument| {
        [
            (format!("range_agg({argument}) anymultirange"), RowKind::new(united, state_types)),
            (
                format!("range_intersect_agg({argument}) {argument}"),
                RowKind::new(intersected, state_types),
            ),
        ]
    };
    ["anyrange", "anymultirange"].into_iter().flat_map(both).collect()
}

/// The state is a multirange, whatever the result is.
fn state_types(shape: &Shape<'_>) -> Vec<SqlType> {
    vec![Scalar::Multirange(kind_of(shape.result)).into()]
}

fn kind_of(ty: SqlType) -> RangeKind {
    ty.scalar.range_kind().unwrap_or(RangeKind::Int4)
}

fn united(shape: &Shape<'_>) -> Box<dyn RowState> {
    combined(shape, false)
}

fn intersected(shape: &Shape<'_>) -> Box<dyn RowState> {
    combined(shape, true)
}

fn combined(shape: &Shape<'_>, intersects: bool) -> Box<dyn RowState> {
    let argument = shape.args.first().unwrap_or(&shape.result).scalar;
    Box::new(Combined { result: shape.result, argument, intersects, ranges: None })
}

#[derive(Debug)]
struct Combined {
    result: SqlType,
    argument: Scalar,
    intersects: bool,
    ranges: Option<Multirange>,
}

impl Combined {
    fn take(&mut self, next: Multirange) -> Result<(), ValueError> {
        let kind = kind_of(self.result);
        self.ranges = Some(match self.ranges.take() {
            None => next,
            Some(before) if self.intersects => multirange::intersection(&before, &next, kind)?,
            Some(before) => multirange::union(&before, &next, kind)?,
        });
        Ok(())
    }
}

impl RowState for Combined {
    fn update(&mut self, args: &[Datum]) -> Result<(), ValueError> {
        let Some(Datum::Bytea(bytes)) = args.first() else { return Ok(()) };
        self.take(multirange::of_either(bytes, self.argument)?)
    }

    fn state(&self) -> Vec<Datum> {
        vec![
            self.ranges
                .as_ref()
                .map_or(Datum::Null, |ranges| Datum::Bytea(multirange::to_bytes(ranges).into())),
        ]
    }

    fn merge(&mut self, state: &[Datum]) -> Result<(), ValueError> {
        let Some(Datum::Bytea(bytes)) = state.first() else { return Ok(()) };
        self.take(multirange::of_either(bytes, Scalar::Multirange(kind_of(self.result)))?)
    }

    fn evaluate(&self) -> Result<Datum, ValueError> {
        let Some(ranges) = &self.ranges else { return Ok(Datum::Null) };
        Ok(Datum::Bytea(match self.result.scalar {
            Scalar::Range(_) => range::to_bytes(&multirange::span(ranges)).into(),
            _ => multirange::to_bytes(ranges).into(),
        }))
    }
}
