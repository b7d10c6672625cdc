//! Fragments: the part of a plan that runs beside the partitions that it reads. Its scans check
//! that these are still this worker's.

use std::sync::Arc;

use rpc::worker_api::{BatchStream, FragmentRequest};

use crate::core::Core;
use crate::error::Result;
use crate::read::scan::StorageScan;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::fragment`].
    pub(crate) async fn fragment(
        self: &Arc<Self>,
        request: FragmentRequest,
    ) -> Result<BatchStream> {
        self.state(request.context.catalog_version).await?;
        // Its snapshot is older than any later seal.
        self.pass_gates(|gate| gate.is_complete).await?;
        let source = Arc::new(StorageScan::new(self, request.rows_read.clone()));
        Ok(batch::distributed::fragment::run(request, source)?)
    }
}
