//! Plans to bytes and back: `datafusion-proto`, with our leaves and our functions.

use crate::distributed::exchange::{ExchangeExec, Sent};
use crate::distributed::scatter::ScatterExec;
use crate::exec::coordinator_only::is_bound_to_coordinator;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use datafusion::physical_plan::ExecutionPlan;
use datafusion_proto::bytes::{
    physical_plan_from_bytes_with_extension_codec, physical_plan_to_bytes_with_extension_codec,
};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use functions::native;
use functions::resolve::registry;
use serde::{Deserialize, Serialize};

use crate::exec::scan::ScanExec;
use crate::exec::yielding::{with_checkpoints, without_checkpoints};
use crate::scan::{ScanSpec, TableSize};

/// A plan as bytes.
pub fn encode(plan: &Arc<dyn ExecutionPlan>) -> Result<Bytes> {
    physical_plan_to_bytes_with_extension_codec(without_checkpoints(Arc::clone(plan))?, &PlanCodec)
}

/// Reads what [`encode`] wrote.
pub fn decode(bytes: &[u8], context: &TaskContext) -> Result<Arc<dyn ExecutionPlan>> {
    with_checkpoints(physical_plan_from_bytes_with_extension_codec(bytes, context, &PlanCodec)?, Ok)
}

/// The first byte of an encoded exchange. No scan begins with it, since MessagePack does not use
/// it.
const EXCHANGE: u8 = 0xc1;
/// How deep the messages of a fragment's operators and expressions may be nested. Protobuf reads
/// 100 levels; the rest is for sort keys, aggregates, types, and the operators that a join adds.
const MESSAGE_LEVELS_MAX: usize = 84;

#[derive(Serialize, Deserialize)]
struct EncodedScan {
    spec: ScanSpec,
    /// Names of the output columns.
    names: Vec<String>,
    /// A worker before protocol 17 cannot read it.
    #[serde(default, skip_serializing_if = "TableSize::is_small")]
    size: TableSize,
}

#[derive(Debug)]
struct PlanCodec;

impl PhysicalExtensionCodec for PlanCodec {
    fn try_decode(
        &self,
        buf: &[u8],
        _inputs: &[Arc<dyn ExecutionPlan>],
        context: &TaskContext,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if let [EXCHANGE, sent @ ..] = buf {
            let sent: Sent = common::msgpack::decode(sent)
                .map_err(|e| DataFusionError::External(Box::new(e)))?;
            let schema = decode(&sent.plan, context)?.schema();
            return Ok(Arc::new(ExchangeExec::received(sent, &schema)?));
        }
        let scan: EncodedScan =
            common::msgpack::decode(buf).map_err(|e| DataFusionError::External(Box::new(e)))?;
        let schema = scan
            .spec
            .schema(&scan.names)
            .ok_or_else(|| DataFusionError::Internal("a scan has columns without a type".into()))?;
        Ok(Arc::new(ScanExec::new(Arc::new(ScanSpec { size: scan.size, ..scan.spec }), schema)))
    }

    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        buf: &mut Vec<u8>,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        if let Some(exchange) = node.downcast_ref::<ExchangeExec>() {
            buf.push(EXCHANGE);
            return rmp_serde::encode::write_named(buf, &exchange.sent)
                .map_err(|e| DataFusionError::External(Box::new(e)));
        }
        let scan = node.downcast_ref::<ScanExec>().ok_or_else(|| {
            DataFusionError::NotImplemented(format!("sending the operator {}", node.name()))
        })?;
        let names = node.schema().fields().iter().map(|field| field.name().clone()).collect();
        let scan =
            EncodedScan { spec: ScanSpec::clone(scan.spec()), names, size: scan.spec().size };
        buf.extend(rmp_serde::to_vec(&scan).map_err(|e| DataFusionError::External(Box::new(e)))?);
        Ok(())
    }

    fn try_decode_udf(&self, name: &str, _: &[u8]) -> Result<Arc<ScalarUDF>> {
        registry::scalar_udf(name).or_else(|| native::scalar(name)).ok_or_else(|| unknown(name))
    }

    fn try_decode_udaf(&self, name: &str, _: &[u8]) -> Result<Arc<AggregateUDF>> {
        registry::aggregate_udf(name)
            .or_else(|| native::aggregate(name))
            .ok_or_else(|| unknown(name))
    }

    fn try_decode_udwf(&self, name: &str, _: &[u8]) -> Result<Arc<WindowUDF>> {
        registry::window_udf(name).ok_or_else(|| unknown(name))
    }
}

/// Whether a worker computes that aggregate. `last_value` is a `first_value` that DataFusion has
/// reversed for the order of its input, and stays with the operators that give this order.
fn knows_aggregate(name: &str) -> bool {
    registry::aggregate_udf(name).is_some()
        || (name != "last_value" && native::aggregate(name).is_some())
}

fn unknown(name: &str) -> DataFusionError {
    DataFusionError::Internal(format!("the fragment names an unknown function {name}"))
}

/// Whether an expression of the operator can be computed by the coordinator only, or a fragment
/// with the operator on top would be too deep to be decoded.
pub(super) fn needs_coordinator(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    if is_too_deep(plan)? {
        return Ok(true);
    }
    let mut found = match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => {
            !aggregate.aggr_expr().iter().all(|call| knows_aggregate(call.fun().name()))
        }
        None => false,
    };
    plan.apply_expressions(&mut |expr| {
        expr.apply(|part: &Arc<dyn PhysicalExpr>| {
            found |= is_bound_to_coordinator(part);
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    Ok(found)
}

/// An operator or an expression is a message in a message. The fragments of scatters take their
/// places.
fn is_too_deep(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let (mut pending, mut found) = (vec![(plan, 2)], false);
    while !found && let Some((node, levels)) = pending.pop() {
        if let Some(scatter) = node.downcast_ref::<ScatterExec>() {
            pending.push((scatter.fragment(), levels));
            continue;
        }
        found = levels > MESSAGE_LEVELS_MAX;
        node.apply_expressions(&mut |expr| {
            found = found || is_too_deep_below(expr, levels);
            Ok(TreeNodeRecursion::Continue)
        })?;
        pending.extend(node.children().into_iter().map(|child| (child, levels + 2)));
    }
    Ok(found)
}

fn is_too_deep_below(expr: &Arc<dyn PhysicalExpr>, above: usize) -> bool {
    let operator = |part: &Arc<dyn PhysicalExpr>| Some(*part.downcast_ref::<BinaryExpr>()?.op());
    let mut pending = vec![(expr, above + 2)];
    while let Some((part, levels)) = pending.pop() {
        if levels > MESSAGE_LEVELS_MAX {
            return true;
        }
        // Each branch of CASE is one more message, and a chain of one operator is a flat list.
        let step = if part.downcast_ref::<CaseExpr>().is_some() { 3 } else { 2 };
        let own = operator(part);
        for (at, operand) in part.children().into_iter().enumerate() {
            let is_chained = at == 0 && own.is_some() && own == operator(operand);
            pending.push((operand, if is_chained { levels } else { levels + step }));
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::physical_expr::expressions::{Column, NotExpr};
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion::physical_plan::filter::FilterExec;

    use super::*;

    /// So many filters, each with so many negations.
    fn filtered(filters: usize, negations: usize) -> Arc<dyn ExecutionPlan> {
        let schema = Schema::new(vec![Field::new("a", DataType::Boolean, true)]);
        let mut condition: Arc<dyn PhysicalExpr> = Arc::new(Column::new("a", 0));
        for _ in 0..negations {
            condition = Arc::new(NotExpr::new(condition));
        }
        let mut plan: Arc<dyn ExecutionPlan> = Arc::new(EmptyExec::new(Arc::new(schema)));
        for _ in 0..filters {
            plan = Arc::new(FilterExec::try_new(Arc::clone(&condition), plan).unwrap());
        }
        plan
    }

    #[test]
    fn what_cannot_be_decoded_stays_at_the_coordinator() {
        let deep = [(1, 60, false), (60, 0, false), (30, 30, false)];
        for (filters, negations, is_sent) in [(1, 40, true), (41, 0, true)].into_iter().chain(deep)
        {
            common::tasks::stack::guarded(|| {
                let plan = filtered(filters, negations);
                assert_eq!(needs_coordinator(&plan).unwrap(), !is_sent);
                let decoded = decode(&encode(&plan).unwrap(), &TaskContext::default());
                assert_eq!(decoded.is_ok(), is_sent);
            });
        }
    }
}
