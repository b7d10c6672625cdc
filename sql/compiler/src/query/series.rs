//! `generate_series` of many numbers in FROM: its rows are made as they are read.
//!
//! A series is a list that is unnested; one of constants that has many numbers would be a large
//! list already while the statement is planned.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::{Precision, Statistics};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::memory::{LazyBatchGenerator, LazyMemoryExec};
use functions::resolve::{self, SetReturning};
use functions::typed_expr::TypedExpr;
use parking_lot::RwLock;

/// A series of fewer numbers is a list.
const NUMBERS_MIN: u64 = 20_000;
/// Numbers that are made together.
const BATCH_NUMBERS: u64 = 8_192;

/// The numbers of a series.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Series {
    start: i64,
    step: i64,
    count: u64,
    is_int8: bool,
}

impl Series {
    /// The series of these arguments, if they are constants and it is long.
    pub(crate) fn of(args: &[TypedExpr], ty: SqlType) -> Option<Self> {
        let is_int8 = match ty.scalar {
            Scalar::Int8 => true,
            Scalar::Int4 => false,
            _ => return None,
        };
        let number = |arg: &TypedExpr| match resolve::constant(&arg.expr, arg.ty)? {
            Datum::Int4(value) => Some(i64::from(value)),
            Datum::Int8(value) => Some(value),
            _ => None,
        };
        let (start, stop, step) = match args {
            [start, stop] => (number(start)?, number(stop)?, 1),
            [start, stop, step] => (number(start)?, number(stop)?, number(step)?),
            _ => return None,
        };
        if step == 0 || (stop < start) == (step > 0) {
            return None;
        }
        let count =
            u64::try_from((i128::from(stop) - i128::from(start)) / i128::from(step) + 1).ok()?;
        (count >= NUMBERS_MIN).then_some(Self { start, step, count, is_int8 })
    }

    /// The same of a call that is compiled.
    pub(crate) fn of_set(set: &SetReturning) -> Option<Self> {
        let Expr::ScalarFunction(call) = &set.expr.expr else { return None };
        let [(_, ty)] = set.columns.as_slice() else { return None };
        let args: Vec<TypedExpr> =
            call.args.iter().map(|arg| TypedExpr::new(arg.clone(), *ty)).collect();
        if call.func.name().starts_with("set_of_generate_series(int") {
            Self::of(&args, *ty)
        } else {
            None
        }
    }

    /// Number and the count of those that are left.
    fn batch(self, from: u64) -> Option<(ArrayRef, u64)> {
        let count = (self.count - from).min(BATCH_NUMBERS);
        if count == 0 {
            return None;
        }
        // None is beyond the last number, which is one of the type.
        let first = self.start.wrapping_add(self.step.wrapping_mul(from.cast_signed()));
        let numbers =
            (0..count.cast_signed()).map(|n| first.wrapping_add(self.step.wrapping_mul(n)));
        let array: ArrayRef = match self.is_int8 {
            true => Arc::new(Int64Array::from_iter_values(numbers)),
            false => Arc::new(Int32Array::from_iter_values(
                numbers.map(|n| i32::try_from(n).unwrap_or_default()),
            )),
        };
        Some((array, count))
    }
}

/// A series as a table of one column.
#[derive(Debug)]
pub(crate) struct SeriesTable {
    series: Series,
    schema: SchemaRef,
}

impl SeriesTable {
    pub(crate) fn new(series: Series, column: &str) -> Self {
        let ty = if series.is_int8 { DataType::Int64 } else { DataType::Int32 };
        Self { series, schema: Arc::new(Schema::new(vec![Field::new(column, ty, true)])) }
    }
}

#[async_trait::async_trait]
impl TableProvider for SeriesTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn statistics(&self) -> Option<Statistics> {
        let num_rows = Precision::Exact(usize::try_from(self.series.count).ok()?);
        Some(Statistics { num_rows, ..Statistics::new_unknown(&self.schema) })
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let generator =
            SeriesBatches { series: self.series, next: 0, schema: Arc::clone(&self.schema) };
        let operator = LazyMemoryExec::try_new(
            Arc::clone(&self.schema),
            vec![Arc::new(RwLock::new(generator))],
        )?;
        Ok(Arc::new(operator.with_projection(projection.map(<[usize]>::to_vec))))
    }
}

#[derive(Debug)]
struct SeriesBatches {
    series: Series,
    next: u64,
    schema: SchemaRef,
}

impl fmt::Display for SeriesBatches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "generate_series: start={}, step={}, rows={}",
            self.series.start, self.series.step, self.series.count
        )
    }
}

impl LazyBatchGenerator for SeriesBatches {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn generate_next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let Some((array, count)) = self.series.batch(self.next) else { return Ok(None) };
        self.next += count;
        Ok(Some(RecordBatch::try_new(Arc::clone(&self.schema), vec![array])?))
    }

    fn reset_state(&self) -> Arc<RwLock<dyn LazyBatchGenerator>> {
        Arc::new(RwLock::new(Self {
            series: self.series,
            next: 0,
            schema: Arc::clone(&self.schema),
        }))
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::AsArray;
    use arrow::datatypes::{Int32Type, Int64Type};

    use super::*;

    fn series(args: &[i64], ty: Scalar) -> Option<Series> {
        let args: Vec<TypedExpr> =
            args.iter().map(|n| resolve::literal(&Datum::Int8(*n), Scalar::Int8.into())).collect();
        Series::of(&args, ty.into())
    }

    #[test]
    fn counts_and_ends() {
        assert_eq!(series(&[1, 20_000], Scalar::Int4).unwrap().count, 20_000);
        assert_eq!(series(&[1, 19_999], Scalar::Int4), None);
        assert_eq!(series(&[100_000, 1], Scalar::Int4), None);
        assert_eq!(series(&[1, 100_000, 0], Scalar::Int4), None);
        assert_eq!(series(&[100_001, 1, -2], Scalar::Int8).unwrap().count, 50_001);
        let all = series(&[i64::MIN, i64::MAX, 1_000_000_000_000], Scalar::Int8).unwrap();
        let (last, count) = all.batch(all.count - 1).unwrap();
        assert_eq!(
            (count, last.as_primitive::<Int64Type>().value(0)),
            (1, 9_223_371_963_145_224_192)
        );
        let (end, count) = series(&[1, 20_000], Scalar::Int4).unwrap().batch(16_384).unwrap();
        assert_eq!((count, end.as_primitive::<Int32Type>().value(3_615)), (3_616, 20_000));
    }
}
