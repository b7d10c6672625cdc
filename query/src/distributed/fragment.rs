//! Runs a fragment on a worker.

use std::any::Any;
use std::sync::Arc;

use common::error::Report;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use functions::context::SessionSettings;
use futures::StreamExt;
use rpc::worker_api::{Answer, BatchStream, FragmentPlan, FragmentRequest};

use crate::distributed::codec;
use crate::distributed::scatter::LocalFragment;
use crate::errors::report;
use crate::exec::batch_limits::limit_batches;
use crate::exec::scan::FragmentContext;
use crate::exec::yielding::{self, Polled};
use crate::memory;
use crate::scan::ScanSource;

/// Starts the fragment; batches come as they are asked for.
pub fn run(request: FragmentRequest, source: Arc<dyn ScanSource>) -> Answer<BatchStream> {
    let settings =
        SessionSettings::from_bytes(&request.settings).ok_or_else(|| Report::internal("the settings of a fragment cannot be read"))?;
    let mut config = memory::session_config().with_extension(Arc::new(FragmentContext { read: request.context, source }));
    config.options_mut().extensions.insert(settings);
    let context = Arc::new(memory::task(config, memory::runtime()));
    let plan = decoded(&request.plan, &context)?;
    let output = usize::try_from(request.output).unwrap_or(usize::MAX);
    if output >= plan.properties().partitioning.partition_count() {
        return Err(Report::internal(format!("the fragment has no output {output}")));
    }
    let open = || {
        let stream = plan.execute(output, context).map_err(|e| report(&e))?;
        Ok(stream.map(|batch| batch.map_err(|e| report(&e))).boxed())
    };
    match request.plan {
        FragmentPlan::Encoded(_) => yielding::start(Polled::InTask, open),
        // It is a part of the coordinator's running plan.
        FragmentPlan::Local(_) => open(),
    }
}

fn decoded(plan: &FragmentPlan, context: &TaskContext) -> Answer<Arc<dyn ExecutionPlan>> {
    match plan {
        FragmentPlan::Encoded(bytes) => codec::decode(bytes, context).and_then(limit_batches).map_err(|e| report(&e)),
        FragmentPlan::Local(plan) => match (plan.as_ref() as &dyn Any).downcast_ref::<LocalFragment>() {
            Some(fragment) => Ok(Arc::clone(&fragment.running)),
            None => Err(Report::internal("a local fragment of another kind")),
        },
    }
}
