//! A fragment's input from the streams of another fragment, which may run on any workers. The rows
//! do not pass the coordinator.
//!
//! Each stream of the reading fragment asks each stream of the other for its [`Share`]. Nothing is
//! set up beforehand and nothing has to be cleaned up: the other fragment gives the same rows
//! however often it runs, so a request that comes late or twice is still answered (`shares`).

use std::fmt;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use common::ids::GroupId;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use functions::context::SessionSettings;
use futures::TryStreamExt;
use rpc::worker_api::{FragmentPlan, FragmentRequest, ReadContext, Share};
use serde::{Deserialize, Serialize};

use crate::distributed::codec;
use crate::distributed::scatter::ScatterExec;
use crate::errors::raise;
use crate::exec::coordinator_only::is_repeatable;
use crate::exec::scan::FragmentContext;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// What a worker needs of an exchange.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) plan: Bytes,
    /// For each of its streams the group, and whether that knows the transaction.
    streams: Vec<(GroupId, bool)>,
    /// That of the first reader.
    share: Share,
}

/// The operator: a leaf with one output partition for each reader.
#[derive(Debug)]
pub(crate) struct ExchangeExec {
    pub(super) sent: Sent,
    /// At the coordinator: what is read, and the keys.
    source: Option<(Arc<ScatterExec>, Vec<Expr>)>,
    properties: Arc<PlanProperties>,
}

impl ExchangeExec {
    /// Reads a scatter's fragment by the hash of `keys`, or without any all of it in each stream.
    /// `None` if a second run could give other rows.
    pub(super) fn new(
        scatter: &ScatterExec,
        keys: Vec<Expr>,
        readers: usize,
        known_at: &[GroupId],
    ) -> Result<Option<Self>> {
        let (fragment, schema) = (scatter.fragment(), scatter.schema());
        if !keys.iter().all(is_repeatable) || may_vary(fragment)? {
            return Ok(None);
        }
        let column = |(at, field): (usize, &arrow::datatypes::FieldRef)| {
            (Arc::new(Column::new(field.name(), at)) as Expr, field.name().clone())
        };
        let outputs = schema
            .fields()
            .iter()
            .enumerate()
            .map(column)
            .chain(keys.iter().map(|key| (Arc::clone(key), "key".to_owned())));
        let plan = codec::encode(
            &(Arc::new(ProjectionExec::try_new(outputs, Arc::clone(fragment))?) as Plan),
        )?;
        let streams = scatter
            .positions()
            .1
            .iter()
            .map(|target| (target.group, known_at.contains(&target.group)))
            .collect();
        let columns = schema.fields().len();
        let share = Share {
            exchange: rand::random(),
            reader: 0,
            readers: 0,
            keys: (columns..).take(keys.len()).collect(),
            columns,
        };
        let source = Some((Arc::new(scatter.with_fragment(Arc::clone(fragment), None)), keys));
        Ok(Some(Self::of(Sent { plan, streams, share }, schema, source).with_readers(readers)))
    }

    /// At a worker; `schema` is that of the sent plan.
    pub(super) fn received(sent: Sent, schema: &SchemaRef) -> Result<Self> {
        let schema = schema
            .project(&(0..sent.share.columns.min(schema.fields().len())).collect::<Vec<_>>())?;
        Ok(Self::of(sent, Arc::new(schema), None))
    }

    fn of(sent: Sent, schema: SchemaRef, source: Option<(Arc<ScatterExec>, Vec<Expr>)>) -> Self {
        let readers = Partitioning::UnknownPartitioning(sent.share.readers as usize);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            readers,
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { sent, source, properties: Arc::new(properties) }
    }

    pub(super) fn with_readers(&self, readers: usize) -> Self {
        let mut sent = self.sent.clone();
        sent.share.readers = u32::try_from(readers).unwrap_or(u32::MAX);
        Self::of(sent, self.schema(), self.source.clone())
    }

    /// What it reads; `None` at a worker.
    pub(crate) fn source(&self) -> Option<&ScatterExec> {
        self.source.as_ref().map(|(scatter, _)| scatter.as_ref())
    }

    /// What chooses a row's reader; nothing if all get it.
    pub(crate) fn keys(&self) -> &[Expr] {
        self.source.as_ref().map_or(&[], |(_, keys)| keys)
    }
}

/// An aggregate may depend on the order in which an exchange has delivered its rows.
fn may_vary(fragment: &Plan) -> Result<bool> {
    fragment.exists(|node| {
        let is_volatile = |expr: &Expr| {
            Ok(if is_repeatable(expr) {
                TreeNodeRecursion::Continue
            } else {
                TreeNodeRecursion::Stop
            })
        };
        Ok(node.fetch().is_some()
            || node.apply_expressions(&mut { is_volatile })? == TreeNodeRecursion::Stop
            || node.is::<AggregateExec>() && node.exists(|below| Ok(below.is::<ExchangeExec>()))?)
    })
}

impl DisplayAs for ExchangeExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ExchangeExec: streams={}", self.sent.streams.len())
    }
}

impl ExecutionPlan for ExchangeExec {
    fn name(&self) -> &'static str {
        "ExchangeExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let config = task.session_config();
        let around = config
            .get_extension::<FragmentContext>()
            .zip(config.options().extensions.get::<SessionSettings>());
        let (fragment, settings) = around.ok_or_else(|| {
            DataFusionError::Internal("an exchange runs outside of a worker".into())
        })?;
        let (settings, share) = (
            Bytes::from(settings.to_bytes()),
            Share {
                reader: u32::try_from(partition).unwrap_or(u32::MAX),
                ..self.sent.share.clone()
            },
        );
        let stream = |(output, (group, is_known)): (u32, &(GroupId, bool))| {
            let (context, plan) = (
                ReadContext { is_known: *is_known, ..fragment.read },
                FragmentPlan::Encoded(self.sent.plan.clone()),
            );
            fragment.source.fetch(
                *group,
                FragmentRequest {
                    context,
                    plan,
                    output,
                    settings: settings.clone(),
                    share: Some(share.clone()),
                    rows_read: fragment.rows_read.clone(),
                },
            )
        };
        let batches = futures::stream::select_all((0..).zip(&self.sent.streams).map(stream));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.map_err(raise))))
    }
}
