//! The built-in window functions: ranking functions here, `lag` and `lead` in [`shift`], and the
//! frames that DataFusion lacks in [`frames`] and [`exclusion`]. `resolve::windows` resolves their
//! calls.

pub(crate) mod exclusion;
mod frames;
pub(crate) mod shift;

use std::ops::Range;
use std::sync::Arc;

use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array, Int32Array, Int64Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int32Type};
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Expr, PartitionEvaluator, Signature, Volatility, WindowFrame, WindowUDF, WindowUDFImpl,
};
use types::error::ValueError;

use crate::aggregates::{AggregateCall, SortKey};
use crate::error::{internal, raise};

pub use exclusion::Exclusion;
pub(crate) use frames::definitions;
pub use frames::{FrameEnd, FrameUnits, SoughtFrame};

/// One window call as it is written.
#[derive(Debug, Clone)]
pub struct WindowCall {
    pub function: AggregateCall,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortKey>,
    pub frame: WindowFrame,
    /// In place of `frame`, one that DataFusion does not find.
    pub sought: Option<SoughtFrame>,
    /// What the frame leaves out.
    pub exclusion: Option<Exclusion>,
}

pub(crate) const NO_NUMBER: &str = "argument of nth_value must be greater than zero";

/// The functions that number rows.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
}

impl Ranking {
    const ALL: [Self; 6] = [
        Self::RowNumber,
        Self::Rank,
        Self::DenseRank,
        Self::PercentRank,
        Self::CumeDist,
        Self::Ntile,
    ];

    pub(crate) fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|ranking| ranking.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RowNumber => "row_number",
            Self::Rank => "rank",
            Self::DenseRank => "dense_rank",
            Self::PercentRank => "percent_rank",
            Self::CumeDist => "cume_dist",
            Self::Ntile => "ntile",
        }
    }

    /// The name in plans, apart from DataFusion's functions of other types.
    fn plan_name(self) -> &'static str {
        match self {
            Self::RowNumber => "pg_row_number",
            Self::Rank => "pg_rank",
            Self::DenseRank => "pg_dense_rank",
            Self::PercentRank => "pg_percent_rank",
            Self::CumeDist => "pg_cume_dist",
            Self::Ntile => "pg_ntile",
        }
    }

    pub(crate) fn result(self) -> SqlType {
        match self {
            Self::RowNumber | Self::Rank | Self::DenseRank => Scalar::Int8,
            Self::PercentRank | Self::CumeDist => Scalar::Float8,
            Self::Ntile => Scalar::Int4,
        }
        .into()
    }
}

/// The window function of a name in plans; also DataFusion's that are used.
pub(crate) fn udf_by_name(name: &str) -> Option<Arc<WindowUDF>> {
    let ranking = || {
        let ranking = Ranking::ALL.into_iter().find(|ranking| ranking.plan_name() == name)?;
        Some(Arc::new(WindowUDF::new_from_impl(RankingFunction::new(ranking))))
    };
    shift::by_name(name)
        .or_else(|| exclusion::by_name(name))
        .or_else(ranking)
        .or_else(|| crate::native::window(name))
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct RankingFunction {
    ranking: Ranking,
    signature: Signature,
}

impl RankingFunction {
    pub(crate) fn new(ranking: Ranking) -> Self {
        let signature = Signature::user_defined(Volatility::Immutable);
        Self { ranking, signature }
    }
}

impl WindowUDFImpl for RankingFunction {
    fn name(&self) -> &str {
        self.ranking.plan_name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> DataFusionResult<Vec<DataType>> {
        Ok(arg_types.to_vec())
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs<'_>,
    ) -> DataFusionResult<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Numbering(self.ranking)))
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DataFusionResult<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), self.ranking.result().arrow(), true)))
    }
}

/// Numbers one partition.
#[derive(Debug)]
struct Numbering(Ranking);

impl PartitionEvaluator for Numbering {
    fn include_rank(&self) -> bool {
        !matches!(self.0, Ranking::RowNumber | Ranking::Ntile)
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], num_rows: usize) -> DataFusionResult<ArrayRef> {
        let rows = i64::try_from(num_rows).map_err(|_| internal("too many rows"))?;
        if self.0 == Ranking::RowNumber {
            return Ok(Arc::new(Int64Array::from_iter_values(1..=rows)));
        }
        // The buckets begin at the first row that says how many there are.
        let first_count = |buckets: &ArrayRef| {
            (0..)
                .zip(buckets.as_primitive::<Int32Type>())
                .find_map(|(row, count)| Some((row, count?.into())))
        };
        let Some((first, count)): Option<(i64, i64)> = values.first().and_then(first_count) else {
            return Ok(Arc::new(Int32Array::new_null(num_rows)));
        };
        if count <= 0 {
            let error = ValueError::new(
                SqlState::INVALID_ARGUMENT_FOR_NTILE,
                "argument of ntile must be greater than zero",
            );
            return Err(raise(error));
        }
        // The first `rows % count` buckets have one row more.
        let (small, larger) = (rows / count, rows % count);
        let bucket = |row: i64| {
            let in_larger = larger * (small + 1);
            if row < in_larger {
                row / (small + 1)
            } else {
                larger + (row - in_larger) / small.max(1)
            }
        };
        let number = |row: i64| {
            (row >= first).then(|| i32::try_from(bucket(row - first) + 1).unwrap_or(i32::MAX))
        };
        Ok(Arc::new((0..rows).map(number).collect::<Int32Array>()))
    }

    fn evaluate_all_with_rank(
        &self,
        num_rows: usize,
        ranks: &[Range<usize>],
    ) -> DataFusionResult<ArrayRef> {
        let whole = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        let spread = ranks
            .iter()
            .enumerate()
            .flat_map(|(at, range)| range.clone().map(move |_| (at, range)));
        Ok(match self.0 {
            Ranking::Rank => Arc::new(Int64Array::from_iter_values(
                spread.map(|(_, range)| whole(range.start) + 1),
            )),
            Ranking::DenseRank => {
                Arc::new(Int64Array::from_iter_values(spread.map(|(at, _)| whole(at) + 1)))
            }
            Ranking::PercentRank => {
                Arc::new(Float64Array::from_iter_values(spread.map(|(_, range)| {
                    if num_rows > 1 { range.start as f64 / (num_rows - 1) as f64 } else { 0.0 }
                })))
            }
            _ => Arc::new(Float64Array::from_iter_values(
                spread.map(|(_, range)| range.end as f64 / num_rows as f64),
            )),
        })
    }
}
