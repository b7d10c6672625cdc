//! Where clients connect.

use std::net::SocketAddr;
use std::sync::Arc;

use coordinator::coordinator::Coordinator;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::config::ClientSettings;
use crate::error::ServerError;
use crate::listeners::{self, Bound};

/// The clients' port, bound and not yet served.
pub(crate) struct Clients(Bound);

impl Clients {
    /// Takes the port, before anything on disk is touched.
    pub(crate) async fn bind(settings: &ClientSettings) -> Result<Self, ServerError> {
        listeners::bind(&settings.listen).await.map(Self)
    }

    /// Where it really is.
    pub(crate) fn address(&self) -> SocketAddr {
        self.0.address
    }

    /// Serves clients until `stop`.
    pub(crate) async fn serve(self, coordinator: Arc<Coordinator>, stop: CancellationToken) -> Result<JoinHandle<()>, ServerError> {
        Ok(common::tasks::spawn("clients", coordinator.serve(self.0.listener, stop)))
    }
}
