//! A projection of distances between vectors computes several batches at once. A partition is one
//! stream, and one core cannot read its vectors as fast as the memory gives them.

use std::sync::{Arc, LazyLock};

use arrow::array::RecordBatch;
use common::types::Scalar;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::projection::ProjectionExec;
use futures::TryStreamExt;

use super::Plan;
use super::streams::stream;

/// Each is a batch that is read ahead.
const BATCHES_MAX: usize = 8;

static AT_ONCE: LazyLock<usize> = LazyLock::new(|| (2 * common::tasks::threads()).min(BATCHES_MAX));

type Expression = Arc<dyn PhysicalExpr>;

/// The expressions of a projection that reads vectors, if all its calls are immutable and give
/// floats. Those are short, and need nothing of the statement's thread.
pub(super) fn expressions(plan: &Plan) -> Option<Arc<[Expression]>> {
    let (all, mut reads_vectors) = (plan.downcast_ref::<ProjectionExec>()?.expr(), false);
    let mut is_other = |part: &Expression| {
        let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() else { return Ok(false) };
        let Some((arguments, result)) = functions::described_types(call.fun()) else {
            return Ok(true);
        };
        reads_vectors |= arguments.iter().any(|ty| matches!(ty.scalar, Scalar::Vector(_)));
        Ok(result.scalar != Scalar::Float8
            || call.fun().signature().volatility != Volatility::Immutable)
    };
    let has_others = all.iter().any(|it| it.expr.exists(&mut is_other).unwrap_or(true));
    (reads_vectors && !has_others).then(|| all.iter().map(|it| Arc::clone(&it.expr)).collect())
}

/// The batches keep their order.
pub(super) fn project(
    plan: &Plan,
    expressions: Arc<[Expression]>,
    input: SendableRecordBatchStream,
) -> SendableRecordBatchStream {
    let schema = plan.schema();
    let start = move |batch: RecordBatch| {
        let (schema, expressions) = (Arc::clone(&schema), Arc::clone(&expressions));
        let computing = common::tasks::spawn_blocking(move || {
            let column = |it: &Expression| it.evaluate(&batch)?.into_array(batch.num_rows());
            Ok(RecordBatch::try_new(
                schema,
                expressions.iter().map(column).collect::<Result<_>>()?,
            )?)
        });
        async { computing.await.map_err(|error| DataFusionError::ExecutionJoin(error.into()))? }
    };
    stream(plan.schema(), input.map_ok(start).try_buffered(*AT_ONCE))
}
