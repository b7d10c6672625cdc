//! Reads the code of formats 1 to 13: DataFusion's protobuf.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, ScalarUDF};
use datafusion_proto::logical_plan::{LogicalExtensionCodec, from_proto};
use datafusion_proto::protobuf::LogicalExprNode;
use functions::resolve::registry;
use prost::Message;

pub(super) fn decode(code: &[u8]) -> DataFusionResult<Expr> {
    let node = LogicalExprNode::decode(code).map_err(|e| DataFusionError::External(e.into()))?;
    functions::with_own_operators(from_proto::parse_expr(
        &node,
        &TaskContext::default(),
        &ExpressionCodec,
    )?)
}

/// Functions by their names; there is nothing else that is ours in an expression.
#[derive(Debug)]
struct ExpressionCodec;

impl LogicalExtensionCodec for ExpressionCodec {
    fn try_decode(
        &self,
        _: &[u8],
        _: &[LogicalPlan],
        _: &TaskContext,
    ) -> DataFusionResult<Extension> {
        Err(not_an_expression())
    }

    fn try_encode(&self, _: &Extension, _: &mut Vec<u8>) -> DataFusionResult<()> {
        Err(not_an_expression())
    }

    fn try_decode_table_provider(
        &self,
        _: &[u8],
        _: &TableReference,
        _: SchemaRef,
        _: &TaskContext,
    ) -> DataFusionResult<Arc<dyn TableProvider>> {
        Err(not_an_expression())
    }

    fn try_encode_table_provider(
        &self,
        _: &TableReference,
        _: Arc<dyn TableProvider>,
        _: &mut Vec<u8>,
    ) -> DataFusionResult<()> {
        Err(not_an_expression())
    }

    fn try_decode_udf(&self, name: &str, _: &[u8]) -> DataFusionResult<Arc<ScalarUDF>> {
        registry::scalar_udf(name)
            .ok_or_else(|| DataFusionError::Internal(format!("unknown function {name}")))
    }
}

fn not_an_expression() -> DataFusionError {
    DataFusionError::NotImplemented("a plan in the place of an expression".to_owned())
}
