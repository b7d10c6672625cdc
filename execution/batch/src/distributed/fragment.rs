//! Runs a fragment on a worker.

use datafusion::common::tree_node::TreeNode;
use datafusion::physical_plan::joins::SortMergeJoinExec;
use std::any::Any;
use std::sync::Arc;

use common::error::Report;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use functions::context::SessionSettings;
use futures::StreamExt;
use rpc::worker_api::{Answer, BatchStream, FragmentPlan, FragmentRequest};

use crate::distributed::join_keys::pass_join_keys;
use crate::distributed::scatter::LocalFragment;
use crate::distributed::{codec, shares};
use crate::errors::report;
use crate::exec::batch_limits::limit_batches;
use crate::exec::scan::FragmentContext;
use crate::exec::yielding::{self, Polled};
use crate::memory;
use crate::scan::ScanSource;

/// A merge join does not limit its batches in bytes.
pub(crate) const MERGED_BATCH_ROWS: usize = 128;

/// Starts the fragment; batches come as they are asked for.
pub fn run(request: FragmentRequest, source: Arc<dyn ScanSource>) -> Answer<BatchStream> {
    let settings = SessionSettings::from_bytes(&request.settings)
        .ok_or_else(|| Report::internal("the settings of a fragment cannot be read"))?;
    let mut config = memory::session_config().with_extension(Arc::new(FragmentContext {
        read: request.context,
        source,
        rows_read: request.rows_read,
    }));
    config.options_mut().extensions.insert(settings);
    let mut context = Arc::new(memory::task(config, memory::runtime()));
    let plan = decoded(&request.plan, &context)?;
    if plan.exists(|node| Ok(node.is::<SortMergeJoinExec>())).map_err(|e| report(&e))? {
        context = Arc::new(memory::task(
            context.session_config().clone().with_batch_size(MERGED_BATCH_ROWS),
            memory::runtime(),
        ));
    }
    let output = usize::try_from(request.output).unwrap_or(usize::MAX);
    if output >= plan.properties().partitioning.partition_count() {
        return Err(Report::internal(format!("the fragment has no output {output}")));
    }
    let open = move || {
        let stream = plan.execute(output, context).map_err(|e| report(&e))?;
        Ok(stream.map(|batch| batch.map_err(|e| report(&e))).boxed())
    };
    match request.plan {
        _ if let Some(share) = request.share => {
            yielding::start(Polled::InTask, || shares::read(share, request.output, open))
        }
        FragmentPlan::Encoded(_) => yielding::start(Polled::InTask, open),
        // It is a part of the coordinator's running plan.
        FragmentPlan::Local(_) => open(),
    }
}

fn decoded(plan: &FragmentPlan, context: &TaskContext) -> Answer<Arc<dyn ExecutionPlan>> {
    match plan {
        FragmentPlan::Encoded(bytes) => {
            let plan = codec::decode(bytes, context).and_then(pass_join_keys);
            plan.and_then(limit_batches).map_err(|e| report(&e))
        }
        FragmentPlan::Local(plan) => {
            match (plan.as_ref() as &dyn Any).downcast_ref::<LocalFragment>() {
                Some(fragment) => Ok(Arc::clone(&fragment.running)),
                None => Err(Report::internal("a local fragment of another kind")),
            }
        }
    }
}
