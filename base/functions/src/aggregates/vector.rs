//! `avg` and `sum` of vectors.

use common::datum::Datum;
use common::types::Scalar;
use common::vectors::VectorKind;
use types::error::ValueError;
use types::vector::{expect_dimensions, mismatch};

use super::rows::RowState;
use super::table::{RowKind, Shape};
use crate::library::extensions::vector::of_results;

pub(crate) fn kinds() -> Vec<(String, RowKind)> {
    let all = [
        "avg(vector) vector",
        "sum(vector) vector",
        "avg(halfvec) halfvec",
        "sum(halfvec) halfvec",
    ];
    let kind = || RowKind::new(Sums::boxed, |_| vec![Scalar::Int8.into(), Scalar::Bytea.into()]);
    all.map(|signature| (signature.to_owned(), kind())).into()
}

#[derive(Debug)]
struct Sums {
    kind: VectorKind,
    is_average: bool,
    count: i64,
    sums: Vec<f64>,
}

impl Sums {
    fn boxed(shape: &Shape<'_>) -> Box<dyn RowState> {
        let kind =
            if let Scalar::Vector(of) = shape.result.scalar { of } else { VectorKind::Single };
        Box::new(Self { kind, is_average: shape.name == "avg", count: 0, sums: Vec::new() })
    }

    fn add(
        &mut self,
        count: i64,
        values: impl ExactSizeIterator<Item = f64>,
    ) -> Result<(), ValueError> {
        if self.count == 0 {
            self.sums = vec![0.0; values.len()];
        } else if self.is_average {
            expect_dimensions(self.sums.len(), values.len())?;
        } else if self.sums.len() != values.len() {
            return Err(mismatch(self.kind, self.sums.len(), values.len()));
        }
        self.sums.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
        self.count += count;
        Ok(())
    }
}

impl RowState for Sums {
    fn update(&mut self, args: &[Datum]) -> Result<(), ValueError> {
        let Some(Datum::Bytea(stored)) = args.first() else { return Ok(()) };
        self.add(1, self.kind.elements(stored).map(|(_, value)| value.into()))
    }

    fn state(&self) -> Vec<Datum> {
        let sums = self.sums.iter().flat_map(|sum| sum.to_le_bytes());
        vec![Datum::Int8(self.count), Datum::Bytea(sums.collect())]
    }

    fn merge(&mut self, state: &[Datum]) -> Result<(), ValueError> {
        let [Datum::Int8(count @ 1..), Datum::Bytea(sums)] = state else { return Ok(()) };
        self.add(*count, sums.as_chunks().0.iter().copied().map(f64::from_le_bytes))
    }

    fn evaluate(&self) -> Result<Datum, ValueError> {
        if self.count == 0 {
            return Ok(Datum::Null);
        }
        let divisor = if self.is_average { self.count as f64 } else { 1.0 };
        of_results(self.kind, self.sums.iter().map(|sum| Some((sum / divisor) as f32)))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.sums[..])
    }
}
