//! Sends a fragment to each owner of its data and gathers the batches.
//!
//! Output partition i is output partition i of the fragment, run by the worker that owns what it
//! reads. In one process the fragment and its batches pass without a copy; otherwise the fragment
//! travels as bytes, encoded once.

use crate::distributed::exchange::ExchangeExec;
use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::error::Report;
use common::ids::GroupId;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    EquivalenceProperties, LexOrdering, PhysicalExpr, PhysicalSortExpr,
};
use datafusion::physical_plan::execution_plan::{
    Boundedness, EmissionType, replace_children_if_necessary,
};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sort_pushdown::SortOrderPushdownResult;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use futures::{StreamExt, TryStreamExt};
use rpc::hedging::Scatter;
use rpc::worker_api::{Answer, FragmentPlan, FragmentRequest, LocalPlan, PartitionRef, RowsRead};

use crate::access::paths::Route;
use crate::context::StatementContext;
use crate::distributed::codec;
use crate::distributed::join_keys::pass_join_keys;
use crate::distributed::layout::{Layout, Slot, in_slots};
use crate::errors::{raise, report};
use crate::exec::batch_limits::limit_batches;
use crate::exec::scan::ScanExec;
use crate::exec::yielding::CheckpointExec;
use crate::optimizer::equivalences::has_grouping_sets;
use crate::read_log::ReadLog;
use crate::scan::AccessPath;

/// Who runs one output partition.
#[derive(Clone, Debug)]
pub struct Target {
    pub group: GroupId,
    /// The partitions that it reads.
    pub partitions: Vec<PartitionRef>,
}

impl Target {
    /// A worker and the partitions that it reads, each named once.
    pub fn new(group: GroupId, partitions: impl Iterator<Item = PartitionRef>) -> Self {
        let mut named: Vec<PartitionRef> = Vec::new();
        for partition in partitions {
            if !named.contains(&partition) {
                named.push(partition);
            }
        }
        Self { group, partitions: named }
    }
}

/// A fragment in one process.
pub(crate) struct LocalFragment {
    pub(crate) running: Arc<dyn ExecutionPlan>,
    /// As it would be sent.
    planned: Arc<dyn ExecutionPlan>,
}

impl LocalPlan for LocalFragment {
    fn encode(&self) -> Answer<Bytes> {
        codec::encode(&self.planned).map_err(|error| report(&error))
    }
}

/// Two fragments in the same streams.
pub struct FragmentPair {
    pub left: Arc<dyn ExecutionPlan>,
    pub right: Arc<dyn ExecutionPlan>,
    pub positions: (Arc<[Slot]>, Arc<[Target]>),
    pub routes: Vec<Arc<Route>>,
}

/// The operator.
#[derive(Debug)]
pub struct ScatterExec {
    fragment: Arc<dyn ExecutionPlan>,
    targets: Arc<[Target]>,
    /// The streams, one for each target.
    slots: Arc<[Slot]>,
    /// What the streams have to do with partition columns, when they have.
    layout: Option<Layout>,
    /// One for each table that is read.
    routes: Vec<Arc<Route>>,
    properties: Arc<PlanProperties>,
    /// Of a scatter that reads one reference table and nothing else: how any worker reads it.
    copy_access: Option<AccessPath>,
    requests: Arc<Scatter>,
    encoded: OnceLock<Bytes>,
    /// The fragment as it runs in this process.
    local: OnceLock<Arc<dyn ExecutionPlan>>,
}

impl ScatterExec {
    /// Runs `fragment`, whose output partitions are the targets', in order.
    pub fn new(
        fragment: Arc<dyn ExecutionPlan>,
        (slots, targets): (Arc<[Slot]>, Arc<[Target]>),
        layout: Option<Layout>,
        routes: Vec<Arc<Route>>,
    ) -> Self {
        let root = if fragment.is::<CheckpointExec>() { fragment.children()[0] } else { &fragment };
        let equivalences = match has_grouping_sets(root) {
            true => EquivalenceProperties::new(fragment.schema()),
            false => fragment
                .properties()
                .eq_properties
                .clone()
                .with_constraints(datafusion::common::Constraints::default()),
        };
        let properties = PlanProperties::new(
            equivalences,
            Partitioning::UnknownPartitioning(targets.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        // A hedge would make the other side of an exchange run again.
        let hedged = if fragment.exists(|node| Ok(node.is::<ExchangeExec>())).unwrap_or(true) {
            1
        } else {
            targets.len()
        };
        Self {
            fragment,
            copy_access: None,
            requests: Arc::new(Scatter::new(hedged)),
            targets,
            slots,
            layout,
            routes,
            properties: Arc::new(properties),
            encoded: OnceLock::new(),
            local: OnceLock::new(),
        }
    }

    /// The same with an operator more in its fragment.
    pub fn with_fragment(&self, fragment: Arc<dyn ExecutionPlan>, layout: Option<Layout>) -> Self {
        Self::new(fragment, self.positions(), layout, self.routes.clone())
            .with_copies(self.copy_access.clone())
    }

    /// The same, of a table that any worker can read in this way.
    #[must_use]
    pub fn with_copies(mut self, access: Option<AccessPath>) -> Self {
        self.copy_access = access;
        self
    }

    /// See [`Self::with_copies`].
    pub fn copy_access(&self) -> Option<&AccessPath> {
        self.copy_access.as_ref()
    }

    /// Its streams, and who runs them.
    pub fn positions(&self) -> (Arc<[Slot]>, Arc<[Target]>) {
        (Arc::clone(&self.slots), Arc::clone(&self.targets))
    }

    /// The streams of either of two scatters, and who runs them.
    pub(super) fn slots_with(&self, other: &Self) -> (Arc<[Slot]>, Arc<[Target]>) {
        let mut slots: Vec<Slot> = self.slots.iter().chain(other.slots.iter()).copied().collect();
        slots.sort_unstable();
        slots.dedup();
        let of = |side: &Self, slot: &Slot| {
            side.slots
                .iter()
                .position(|s| s == slot)
                .map(|at| side.targets[at].partitions.clone())
                .unwrap_or_default()
        };
        let targets = slots
            .iter()
            .map(|slot| Target::new(slot.0, of(self, slot).into_iter().chain(of(other, slot))))
            .collect();
        (slots.into(), targets)
    }

    /// Both fragments in those streams.
    pub fn beside(&self, other: &Self) -> Result<FragmentPair> {
        let (slots, targets) = self.slots_with(other);
        let left = in_slots(&self.fragment, &self.slots, &slots)?;
        let right = in_slots(&other.fragment, &other.slots, &slots)?;
        let routes = self.routes.iter().chain(&other.routes).cloned().collect();
        Ok(FragmentPair { left, right, positions: (slots, targets), routes })
    }

    /// What runs beside the data.
    pub fn fragment(&self) -> &Arc<dyn ExecutionPlan> {
        &self.fragment
    }

    /// What the streams have to do with partition columns.
    pub fn layout(&self) -> Option<&Layout> {
        self.layout.as_ref()
    }

    /// What EXPLAIN shows, for each table.
    pub fn routes(&self) -> &[Arc<Route>] {
        &self.routes
    }

    /// The fragment with the metrics of its operators, if it has run in this process.
    pub(crate) fn measured_fragment(&self) -> &Arc<dyn ExecutionPlan> {
        self.local.get().unwrap_or(&self.fragment)
    }

    fn local(&self) -> Result<Arc<dyn ExecutionPlan>> {
        if let Some(plan) = self.local.get() {
            return Ok(Arc::clone(plan));
        }
        let plan = limit_batches(pass_join_keys(Arc::clone(&self.fragment))?)?;
        Ok(Arc::clone(self.local.get_or_init(|| plan)))
    }

    fn encoded(&self) -> Result<Bytes> {
        if let Some(bytes) = self.encoded.get() {
            return Ok(bytes.clone());
        }
        let bytes = codec::encode(&self.fragment)?;
        Ok(self.encoded.get_or_init(|| bytes).clone())
    }
}

/// Notes what the scans of one stream of a fragment read. A scan that is partitioned differently
/// from the fragment is noted whole.
fn note_reads(
    fragment: &Arc<dyn ExecutionPlan>,
    stream: usize,
    streams: usize,
    target: &Target,
    reads: &ReadLog,
) {
    if let Some(scan) = fragment.downcast_ref::<ScanExec>() {
        let spec = scan.spec();
        if let AccessPath::Copy { owner, .. } = spec.access {
            return spec
                .streams
                .iter()
                .flatten()
                .take(1)
                .for_each(|piece| reads.add_piece(owner, spec, piece));
        }
        let all = spec
            .streams
            .iter()
            .enumerate()
            .filter(|(at, _)| *at == stream || spec.streams.len() != streams);
        for piece in all
            .flat_map(|(_, pieces)| pieces)
            .filter(|piece| target.partitions.contains(&piece.partition))
        {
            reads.add_piece(target.group, spec, piece);
        }
    }
    if let Some(source) = fragment.downcast_ref().and_then(ExchangeExec::source) {
        source.targets.iter().enumerate().for_each(|(at, target)| {
            note_reads(&source.fragment, at, source.targets.len(), target, reads)
        });
    }
    for child in fragment.children() {
        note_reads(child, stream, streams, target, reads);
    }
}

/// The fragment with another scan, when nothing above the scan minds.
fn with_scan(
    fragment: &Arc<dyn ExecutionPlan>,
    change: &impl Fn(&ScanExec) -> Option<ScanExec>,
) -> Option<Arc<dyn ExecutionPlan>> {
    if let Some(scan) = fragment.downcast_ref::<ScanExec>() {
        return change(scan)
            .filter(|_| scan.spec().limit.is_none())
            .map(|scan| Arc::new(scan) as Arc<dyn ExecutionPlan>);
    }
    let is_transparent = fragment.downcast_ref::<FilterExec>().is_some_and(|f| f.fetch().is_none())
        || fragment.downcast_ref::<ProjectionExec>().is_some();
    match fragment.children().as_slice() {
        [child] if is_transparent => {
            replace_children_if_necessary(Arc::clone(fragment), vec![with_scan(child, change)?])
                .ok()
        }
        _ => None,
    }
}

/// The fragment with a limit for each stream, as near to its scan as it means the same.
pub(crate) fn limited(
    fragment: &Arc<dyn ExecutionPlan>,
    limit: usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    if fetch_of(fragment).is_some_and(|fetch| fetch <= limit) {
        return Ok(Arc::clone(fragment));
    }
    if fragment.downcast_ref::<ProjectionExec>().is_some()
        && let [child] = fragment.children().as_slice()
    {
        return replace_children_if_necessary(Arc::clone(fragment), vec![limited(child, limit)?]);
    }
    Ok(fragment
        .with_fetch(Some(limit))
        .unwrap_or_else(|| Arc::new(LocalLimitExec::new(Arc::clone(fragment), limit))))
}

/// The limit for each stream.
fn fetch_of(fragment: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    match fragment.children().as_slice() {
        [child] if fragment.downcast_ref::<ProjectionExec>().is_some() => fetch_of(child),
        _ => fragment.fetch(),
    }
}

impl DisplayAs for ScatterExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScatterExec: streams={}", self.targets.len())
    }
}

impl ExecutionPlan for ScatterExec {
    fn name(&self) -> &'static str {
        "ScatterExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    // The fragment is no child: rules for the coordinator's part of the plan must not look into it.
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
        fetch_of(&self.fragment)
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        let fragment = match limit {
            Some(limit) => limited(&self.fragment, limit).ok()?,
            None => self.fragment.with_fetch(None)?,
        };
        Some(Arc::new(self.with_fragment(fragment, self.layout.clone())))
    }

    fn try_pushdown_sort(
        &self,
        order: &[PhysicalSortExpr],
    ) -> Result<SortOrderPushdownResult<Arc<dyn ExecutionPlan>>> {
        let Some(wanted) = LexOrdering::new(order.iter().cloned()) else {
            return Ok(SortOrderPushdownResult::Unsupported);
        };
        let variants: [fn(&ScanExec) -> Option<ScanExec>; 3] =
            [ScanExec::reversed, ScanExec::merged, |scan| {
                scan.merged().and_then(|scan| scan.reversed())
            }];
        for fragment in variants.iter().filter_map(|variant| with_scan(&self.fragment, variant)) {
            if fragment.properties().eq_properties.ordering_satisfy(wanted.clone())? {
                return Ok(SortOrderPushdownResult::Exact {
                    inner: Arc::new(self.with_fragment(fragment, self.layout.clone())),
                });
            }
        }
        Ok(SortOrderPushdownResult::Unsupported)
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let statement =
            context.session_config().get_extension::<StatementContext>().ok_or_else(|| {
                DataFusionError::Internal("a scatter runs outside of a statement".into())
            })?;
        let target = &self.targets[partition];
        if let Some(reads) = &statement.reads {
            note_reads(&self.fragment, partition, self.targets.len(), target, reads);
        }
        let plan = if statement.directory.is_local(target.group) {
            FragmentPlan::Local(Arc::new(LocalFragment {
                running: self.local()?,
                planned: Arc::clone(&self.fragment),
            }))
        } else {
            FragmentPlan::Encoded(self.encoded()?)
        };
        let request = FragmentRequest {
            context: statement.read.at_group(target.group),
            plan,
            output: u32::try_from(partition).unwrap_or(u32::MAX),
            settings: statement.settings.to_bytes().into(),
            share: None,
            rows_read: context
                .session_config()
                .get_extension::<RowsRead>()
                .map(Arc::unwrap_or_clone)
                .unwrap_or_default(),
        };
        let (requests, directory, group) =
            (Arc::clone(&self.requests), Arc::clone(&statement.directory), target.group);
        let opened = async move { requests.fragment(directory.as_ref(), group, request).await };
        let catalog = Arc::clone(&statement.catalog);
        let stream = futures::stream::once(opened).try_flatten().map_err(move |error| {
            raise(if catalog.is_upgraded() { error } else { during_upgrade(error) })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream.boxed())))
    }
}

/// A worker's error during a rolling upgrade, when it may lack a function of this release. Earlier
/// releases tell of that only in the text.
fn during_upgrade(error: Report) -> Report {
    let Some((_, name)) = error.message.split_once("the fragment names an unknown function ")
    else {
        return error;
    };
    let name = name.trim_end_matches('.');
    Report::unsupported(format!("function {name} on a node of an earlier release"))
        .with_hint("Finish the upgrade of all nodes.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_that_an_older_worker_lacks_is_named() {
        let sent = DataFusionError::Internal("the fragment names an unknown function f".to_owned());
        let error = during_upgrade(report(&sent));
        assert_eq!(error.message, "function f on a node of an earlier release is not supported");
    }
}
