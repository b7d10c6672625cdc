//! The leaf beside the data: reads what a [`ScanSpec`] says from the worker that runs it.

use std::fmt;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use common::types::Scalar;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    EquivalenceProperties, LexOrdering, PhysicalExpr, PhysicalSortExpr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use partition::hash::bucket_ranges;
use partition::range::KeyRange;
use rpc::worker_api::{ReadContext, RowsRead};

use crate::scan::keys::{Collection, JoinKeys};
use crate::scan::{AccessPath, MergeColumn, ScanColumn, ScanPiece, ScanSource, ScanSpec};

/// What a fragment finds on its worker, as an extension of the task's session config.
#[derive(Clone, Debug)]
pub struct FragmentContext {
    pub read: ReadContext,
    pub source: Arc<dyn ScanSource>,
    pub rows_read: RowsRead,
}

/// How the rows of a hash table are sorted within each bucket.
#[derive(Debug)]
pub struct BucketOrder {
    pub columns: Vec<MergeColumn>,
    pub buckets: u32,
}

/// A stream with more buckets than this is sorted rather than merged.
const MERGED_MAX: usize = 256;

/// The leaf. One output partition for each stream of the spec.
#[derive(Debug)]
pub struct ScanExec {
    spec: Arc<ScanSpec>,
    schema: SchemaRef,
    /// The order of each stream.
    order: Option<LexOrdering>,
    /// The order of the rows in each bucket, in a stream that reads several.
    buckets: Option<Arc<BucketOrder>>,
    properties: Arc<PlanProperties>,
}

impl ScanExec {
    /// A leaf that gives batches of `schema`.
    pub fn new(spec: Arc<ScanSpec>, schema: SchemaRef) -> Self {
        Self::in_order(spec, schema, None)
    }

    /// A leaf each of whose streams is in that order.
    pub fn in_order(spec: Arc<ScanSpec>, schema: SchemaRef, order: Option<LexOrdering>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new_with_orderings(Arc::clone(&schema), order.clone()),
            Partitioning::UnknownPartitioning(spec.streams.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { spec, schema, order, buckets: None, properties: Arc::new(properties) }
    }

    /// The same, whose rows are sorted within buckets.
    #[must_use]
    pub fn in_buckets(mut self, buckets: Option<Arc<BucketOrder>>) -> Self {
        self.buckets = buckets;
        self
    }

    /// The same scan of another spec.
    fn with_spec(&self, spec: ScanSpec, order: Option<LexOrdering>) -> Self {
        Self::in_order(Arc::new(spec), Arc::clone(&self.schema), order)
            .in_buckets(self.buckets.clone())
    }

    /// The order of each stream.
    pub fn order(&self) -> Option<&LexOrdering> {
        self.order.as_ref()
    }

    /// The same with other streams, each in the same order.
    pub fn with_streams(&self, streams: Vec<Vec<ScanPiece>>) -> Self {
        self.with_spec(ScanSpec { streams, ..ScanSpec::clone(&self.spec) }, self.order.clone())
    }

    /// The same the other way round, when it has an order.
    pub fn reversed(&self) -> Option<Self> {
        let order = self
            .order
            .as_ref()?
            .iter()
            .map(|key| PhysicalSortExpr::new(Arc::clone(&key.expr), !key.options));
        let flipped = |column: &MergeColumn| MergeColumn {
            descending: !column.descending,
            nulls_first: !column.nulls_first,
            ..*column
        };
        let merge = self.spec.merge.iter().map(flipped).collect();
        let spec = ScanSpec { reverse: !self.spec.reverse, merge, ..ScanSpec::clone(&self.spec) };
        Some(self.with_spec(spec, LexOrdering::new(order)))
    }

    /// The same with the buckets of each stream merged, when they are not yet and not too many.
    pub fn merged(&self) -> Option<Self> {
        let buckets =
            self.buckets.as_ref().filter(|_| self.spec.merge.is_empty() && self.order.is_none())?;
        let split = |pieces: &Vec<ScanPiece>| {
            pieces.iter().flat_map(|piece| buckets.split(piece)).collect::<Vec<_>>()
        };
        let streams: Vec<_> = self.spec.streams.iter().map(split).collect();
        if streams.iter().any(|pieces| pieces.len() > MERGED_MAX) {
            return None;
        }
        let spec =
            ScanSpec { streams, merge: buckets.columns.clone(), ..ScanSpec::clone(&self.spec) };
        let order = spec.merge_order(&self.schema);
        Some(self.with_spec(spec, order))
    }

    /// The same, which may leave out the rows whose value in a column is none of some keys; `None`
    /// if it cannot, or would gain too little.
    pub(crate) fn with_join_keys(&self, column: usize, keys: &Arc<Collection>) -> Option<Self> {
        let ScanColumn::Stored(column) = *self.spec.columns.get(column)? else { return None };
        let ty = self.spec.row_types.get(column)?;
        let is_integer = !ty.is_array
            && matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Date);
        (is_integer && !self.spec.size.is_small() && self.spec.access == AccessPath::Table).then(
            || {
                let mut spec = ScanSpec::clone(&self.spec);
                spec.join_keys.push(JoinKeys { column, collection: Arc::clone(keys) });
                self.with_spec(spec, self.order.clone())
            },
        )
    }

    /// What it reads.
    pub fn spec(&self) -> &Arc<ScanSpec> {
        &self.spec
    }
}

impl BucketOrder {
    /// A piece as the parts of it that are in one bucket each.
    fn split(&self, piece: &ScanPiece) -> Vec<ScanPiece> {
        let whole = KeyRange { lo: piece.lo.clone(), hi: piece.hi.clone() };
        let parts = bucket_ranges(self.buckets)
            .map(|range| range.intersect(&whole))
            .filter(|part| !part.is_empty());
        parts.map(|part| ScanPiece::new(piece.partition, part.lo, part.hi)).collect()
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScanExec: table={}, streams={}", self.spec.table, self.spec.streams.len())?;
        if !self.spec.merge.is_empty() {
            write!(f, ", merged={}", self.spec.streams.iter().map(Vec::len).sum::<usize>())?;
        }
        match self.spec.limit {
            Some(limit) => write!(f, ", limit={limit}"),
            None => Ok(()),
        }
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &'static str {
        "ScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn fetch(&self) -> Option<usize> {
        self.spec.limit
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        Some(Arc::new(
            self.with_spec(ScanSpec { limit, ..ScanSpec::clone(&self.spec) }, self.order.clone()),
        ))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let fragment = context
            .session_config()
            .get_extension::<FragmentContext>()
            .ok_or_else(|| DataFusionError::Internal("a scan runs outside of a worker".into()))?;
        fragment.source.open(
            &self.spec,
            partition,
            fragment.read,
            Arc::clone(&self.schema),
            &context,
        )
    }
}
