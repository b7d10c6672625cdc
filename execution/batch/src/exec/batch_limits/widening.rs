//! How many rows at a time an operator's expressions may be computed for.
//!
//! `repeat(v, 100000)` makes gigabytes of a small batch, even where only its length is wanted. So
//! expressions with calls that return values of varying size are first computed for a few rows of
//! each batch, and the batch is sliced by what these return. A call with effects is not made: a
//! constant stands for it. What a sample misses is caught by the functions themselves
//! (`functions::sizes`).

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{RecordBatch, UInt64Array};
use arrow::datatypes::{FieldRef, Schema};
use common::sqlstate::SqlState;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use functions::rewrite::Rewrite;

use super::Plan;
use crate::errors::report;
use crate::exec::coordinator_only::is_bound_to_coordinator;
use crate::memory;
use crate::memory::batch_sizes::{column_bytes, fixed_width, taken, total_bytes};

type Expression = Arc<dyn PhysicalExpr>;

/// All that the expressions compute for one slice may take so many batches.
const COMPUTED_BATCHES: usize = 4;
/// One row of so many is sampled, and none of a batch that has fewer and is small.
const ROWS_PER_SAMPLE: usize = 32;
const SMALL_BATCH_BYTES: usize = 64 << 10;
const SAMPLES_MAX: usize = 8;
/// A shorter constant does not matter, however often it is repeated.
const WIDE_CONSTANT_BYTES: usize = 256;

/// The expressions that an operator computes over the rows of its only input.
fn expressions(plan: &Plan) -> Vec<Expression> {
    let mut found = Vec::new();
    let reads_rows = |mode| {
        matches!(
            mode,
            AggregateMode::Partial | AggregateMode::Single | AggregateMode::SinglePartitioned
        )
    };
    // The expressions of an aggregate that merges states are over another schema.
    if plan.downcast_ref::<AggregateExec>().is_none_or(|aggregate| reads_rows(*aggregate.mode())) {
        let visited = plan.apply_expressions(&mut |expression| {
            found.push(Arc::clone(expression));
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(visited.is_ok());
    }
    found
}

fn is_varying_call(part: &Expression) -> bool {
    part.downcast_ref::<ScalarFunctionExpr>()
        .is_some_and(|call| fixed_width(call.return_type()).is_none())
}

fn is_wide_constant(part: &Expression) -> bool {
    part.is::<ScalarSubqueryExpr>()
        || part
            .downcast_ref::<Literal>()
            .is_some_and(|literal| literal.value().size() > WIDE_CONSTANT_BYTES)
}

/// Whether an operator may compute values that are larger than its input.
pub(super) fn may_widen(plan: &Plan) -> bool {
    let widens = |part: &Expression| Ok(is_varying_call(part) || is_wide_constant(part));
    expressions(plan).iter().any(|expression| expression.exists(widens).unwrap_or(true))
}

/// The constants that may be large. An expression may repeat each of them for every row.
pub(super) fn constants(plan: &Plan) -> Vec<Expression> {
    let mut found = Vec::new();
    for expression in expressions(plan) {
        let visited = expression.apply(|part| {
            found.extend(is_wide_constant(part).then(|| Arc::clone(part)));
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(visited.is_ok());
    }
    found
}

/// The bytes and rows of the slices in which a batch is given to the operator.
pub(super) fn limits<'a>(
    batch: &RecordBatch,
    constants: &[Expression],
    widening: impl FnOnce() -> &'a Widening,
) -> (usize, usize) {
    let (batch_bytes, rows) = (memory::batch_bytes(), batch.num_rows());
    if rows <= 1 {
        return (batch_bytes, usize::MAX);
    }
    let constant_bytes = |constant: &Expression| match constant.evaluate(batch) {
        Ok(ColumnarValue::Scalar(value)) => value.size(),
        _ => 0,
    };
    let mut row_bytes: usize = constants.iter().map(constant_bytes).sum();
    let (computed_max, mut bytes_max) = (COMPUTED_BATCHES * batch_bytes, batch_bytes);
    if (rows >= ROWS_PER_SAMPLE || total_bytes(batch) > SMALL_BATCH_BYTES)
        && let Some(sample) = widening().sample(batch)
    {
        row_bytes = row_bytes.saturating_add(sample.computed_bytes / sample.rows);
        // Rows that are wider than those of the sample are taken to grow by the same factor.
        bytes_max = bytes_max
            .min(computed_max.saturating_mul(sample.input_bytes) / sample.computed_bytes.max(1));
    }
    (bytes_max, computed_max / row_bytes.max(1))
}

/// An operator's expressions that have calls which return values of varying size, made to count
/// what these return.
#[derive(Debug, Default)]
pub(super) struct Widening {
    expressions: Vec<Expression>,
    computed_bytes: Arc<AtomicUsize>,
}

struct Sample {
    rows: usize,
    input_bytes: usize,
    computed_bytes: usize,
}

impl Widening {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut widening = Self::default();
        let has_calls = |expression: &Expression| {
            expression.exists(|part| Ok(is_varying_call(part))).unwrap_or(false)
        };
        for expression in expressions(plan).into_iter().filter(has_calls) {
            match expression.rewrite_up(|part| widening.for_sample(part)) {
                Ok(sampled) => widening.expressions.push(sampled.data),
                Err(error) => tracing::debug!(%error, "an expression cannot be sampled"),
            }
        }
        widening
    }

    /// What stands for a part of an expression in a sample.
    fn for_sample(&self, part: Expression) -> Result<Transformed<Expression>> {
        let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() else {
            return Ok(Transformed::no(part));
        };
        if part.is_volatile_node() || is_bound_to_coordinator(&part) {
            let value = ScalarValue::new_one(call.return_type())
                .or_else(|_| ScalarValue::new_default(call.return_type()))?;
            return Ok(Transformed::yes(Arc::new(Literal::new(value))));
        }
        if !is_varying_call(&part) {
            return Ok(Transformed::no(part));
        }
        Ok(Transformed::yes(Arc::new(MeasuredCall {
            call: part,
            bytes: Arc::clone(&self.computed_bytes),
        })))
    }

    /// Computes the expressions for rows spread over the batch, the last one among them. `None`:
    /// there is nothing to compute.
    fn sample(&self, batch: &RecordBatch) -> Option<Sample> {
        if self.expressions.is_empty() {
            return None;
        }
        let rows = (batch.num_rows() / ROWS_PER_SAMPLE).clamp(1, SAMPLES_MAX);
        // The step is odd, so that every second or fourth row being wide is not missed.
        let step = (batch.num_rows() / rows - 1) | 1;
        let chosen = UInt64Array::from_iter_values(
            (0..rows).map(|at| (batch.num_rows() - 1 - at * step) as u64),
        );
        let sample = taken(batch, &chosen).ok()?;
        // The operator meets any other error itself, unless it is that of a constant which stands
        // for a call.
        let is_too_large = |error| report(&error).sqlstate == SqlState::OUT_OF_MEMORY;
        let failed = self
            .expressions
            .iter()
            .any(|expression| expression.evaluate(&sample).is_err_and(is_too_large));
        let computed_bytes = self.computed_bytes.swap(0, Ordering::Relaxed);
        Some(Sample {
            rows,
            input_bytes: total_bytes(&sample),
            computed_bytes: if failed { usize::MAX } else { computed_bytes },
        })
    }
}

/// A call that adds the size of its results to a counter.
#[derive(Debug)]
struct MeasuredCall {
    call: Expression,
    bytes: Arc<AtomicUsize>,
}

impl PartialEq for MeasuredCall {
    fn eq(&self, other: &Self) -> bool {
        self.call.as_ref() == other.call.as_ref()
    }
}

impl Eq for MeasuredCall {}

impl Hash for MeasuredCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.call.hash(state);
    }
}

impl fmt::Display for MeasuredCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.call, f)
    }
}

impl PhysicalExpr for MeasuredCall {
    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let values = self.call.evaluate(batch)?;
        let bytes = match &values {
            ColumnarValue::Array(values) => column_bytes(values, 0..values.len()),
            ColumnarValue::Scalar(value) => value.size() * batch.num_rows(),
        };
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(values)
    }

    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.call.return_field(input)
    }

    fn children(&self) -> Vec<&Expression> {
        vec![&self.call]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expression>) -> Result<Expression> {
        let call = children
            .pop()
            .ok_or_else(|| DataFusionError::Internal("a counted call has one operand".into()))?;
        Ok(Arc::new(Self { call, bytes: Arc::clone(&self.bytes) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.call.fmt_sql(f)
    }
}
