//! `lag` and `lead`: the value a given number of rows before or after. How many, and the default
//! for a row that is not there, is given for each row.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int32Type};
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};

use crate::error::internal;

/// The way to the other row.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Direction {
    Lag,
    Lead,
}

impl Direction {
    /// The name in plans, apart from DataFusion's functions, which take constants alone.
    fn plan_name(self) -> &'static str {
        match self {
            Self::Lag => "pg_lag",
            Self::Lead => "pg_lead",
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Shift {
    direction: Direction,
    signature: Signature,
}

/// The function of a name in SQL or in plans.
pub(crate) fn by_name(name: &str) -> Option<Arc<WindowUDF>> {
    let plain = name.strip_prefix("pg_").unwrap_or(name);
    let direction = match plain {
        "lag" => Direction::Lag,
        "lead" => Direction::Lead,
        _ => return None,
    };
    Some(Arc::new(WindowUDF::new_from_impl(Shift {
        direction,
        signature: Signature::user_defined(Volatility::Immutable),
    })))
}

impl WindowUDFImpl for Shift {
    fn name(&self) -> &str {
        self.direction.plan_name()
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
        Ok(Box::new(Shifting(self.direction)))
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DataFusionResult<FieldRef> {
        let ty =
            args.input_fields().first().map_or(DataType::Null, |field| field.data_type().clone());
        Ok(Arc::new(Field::new(args.name(), ty, true)))
    }
}

#[derive(Debug)]
struct Shifting(Direction);

impl PartitionEvaluator for Shifting {
    /// `values` are the value, the distance and the default for a row that is not there; the
    /// last two may be left out.
    fn evaluate_all(&mut self, values: &[ArrayRef], num_rows: usize) -> DataFusionResult<ArrayRef> {
        let value = values.first().ok_or_else(|| internal("a value function has an argument"))?;
        let distances = values.get(1).map(|distances| distances.as_primitive::<Int32Type>());
        let nothing = new_null_array(value.data_type(), 1);
        let default = values.get(2);
        let position = |row: usize| {
            let distance = match distances {
                Some(distances) if distances.is_null(row) => return (1, 0),
                Some(distances) => i64::from(distances.value(row)),
                None => 1,
            };
            let distance = if self.0 == Direction::Lag { -distance } else { distance };
            let other = i64::try_from(row)
                .ok()
                .and_then(|row| usize::try_from(row + distance).ok())
                .filter(|other| *other < num_rows);
            match other {
                Some(other) => (0, other),
                None if default.is_some() => (2, row),
                None => (1, 0),
            }
        };
        let positions: Vec<(usize, usize)> = (0..num_rows).map(position).collect();
        let sources: Vec<&dyn Array> =
            [value, &nothing].into_iter().chain(default).map(AsRef::as_ref).collect();
        Ok(interleave(&sources, &positions)?)
    }
}
