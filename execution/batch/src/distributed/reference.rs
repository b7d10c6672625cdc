//! Joins with a reference table run beside the other table's data, against each worker's copy.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use functions::context::SessionSettings;
use functions::rewrite::Rewrite;
use rpc::worker_api::{Answer, FragmentPlan, FragmentRequest, ReadContext};

use crate::distributed::codec;
use crate::distributed::scatter::ScatterExec;
use crate::errors::report;
use crate::exec::scan::ScanExec;
use crate::scan::{ScanPiece, ScanSpec};

/// Whether a join gives the same rows when each stream of one side meets all of the other, which is
/// the left one or the right one.
pub(super) fn may_copy(join: JoinType, is_left: bool) -> bool {
    match join {
        JoinType::Inner => true,
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => !is_left,
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
            is_left
        }
        JoinType::Full => false,
    }
}

/// The fragment of a scatter over a reference table, as one that gives all its rows in each of so
/// many streams on any worker.
pub(super) fn copied(
    scatter: &ScatterExec,
    streams: usize,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let is_plain = |node: &Arc<dyn ExecutionPlan>| {
        node.fetch().is_none()
            && (node.is::<ScanExec>() || node.is::<FilterExec>() || node.is::<ProjectionExec>())
    };
    let Some(access) = scatter.copy_access() else { return Ok(None) };
    if scatter.fragment().exists(|node| Ok(!is_plain(node)))? {
        return Ok(None);
    }
    let copied = Arc::clone(scatter.fragment()).rewrite_up(|node| {
        let Some(scan) = node.downcast_ref::<ScanExec>() else { return Ok(Transformed::no(node)) };
        // The filters above say again what the ranges have said.
        let first = scan.spec().streams.iter().flatten().take(1);
        let whole: Vec<_> =
            first.map(|piece| ScanPiece::new(piece.partition, Default::default(), None)).collect();
        let spec = ScanSpec {
            access: access.clone(),
            streams: vec![whole; streams],
            reverse: false,
            merge: Vec::new(),
            bounds: Vec::new(),
            ..ScanSpec::clone(scan.spec())
        };
        Ok(Transformed::yes(Arc::new(ScanExec::new(Arc::new(spec), node.schema())) as _))
    })?;
    Ok(Some(copied.data))
}

/// Makes the fragment with which a worker fetches its copy from the owner.
pub fn fetch(
    schema: &SchemaRef,
    context: ReadContext,
    task: &TaskContext,
) -> impl FnOnce(&ScanSpec) -> Answer<FragmentRequest> + use<> {
    let settings = task
        .session_config()
        .options()
        .extensions
        .get::<SessionSettings>()
        .cloned()
        .unwrap_or_default();
    let schema = Arc::clone(schema);
    move |spec| {
        let scan: Arc<dyn ExecutionPlan> = Arc::new(ScanExec::new(Arc::new(spec.clone()), schema));
        let plan = FragmentPlan::Encoded(codec::encode(&scan).map_err(|error| report(&error))?);
        Ok(FragmentRequest {
            context,
            plan,
            output: 0,
            settings: settings.to_bytes().into(),
            share: None,
            // The copy serves many statements.
            rows_read: Default::default(),
        })
    }
}
