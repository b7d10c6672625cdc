//! `partita coordinator`.

use std::sync::Arc;

use ::catalog::client::CatalogCache;
use ::coordinator::coordinator::{Coordinator, CoordinatorOptions};
use rpc::catalog_api::CatalogApi;
use rpc::coordinator_api::CoordinatorApi;
use rpc::directory::DynamicDirectory;
use rpc::grpc::{CatalogClient, Served};
use tokio_util::sync::CancellationToken;

use crate::config::{ClientSettings, CoordinatorSettings};
use crate::error::ServerError;
use crate::listeners::clients::Clients;
use crate::{listeners, nodes};

pub(crate) async fn run(settings: CoordinatorSettings, stop: CancellationToken) -> Result<(), ServerError> {
    let clients = Clients::bind(&settings.client).await?;
    let nodes_port = listeners::bind(&settings.rpc).await?;
    let address = listeners::advertised(nodes_port.address, settings.advertise.as_deref())?;
    let catalog = CatalogClient::new(&settings.join).map_err(|error| ServerError::part("cannot join the cluster")(error.into()))?;
    let catalog: Arc<dyn CatalogApi> = Arc::new(catalog);
    let beside = CancellationToken::new();
    let _stop_beside = beside.clone().drop_guard();
    let Some(cache) = stop.run_until_cancelled(CatalogCache::start(Arc::clone(&catalog), beside.clone())).await else { return Ok(()) };
    let cache = cache.map_err(ServerError::part("cannot join the cluster"))?;
    let directory = Arc::new(DynamicDirectory::new());
    nodes::follow_workers(&cache, &directory, beside.clone());
    let options = CoordinatorOptions { address, ..options(&settings.client) };
    let coordinator =
        Coordinator::new(options, catalog, cache, directory, nodes::clock()).map_err(ServerError::part("cannot start the coordinator"))?;
    let api = Arc::clone(&coordinator) as Arc<dyn CoordinatorApi>;
    let served = Served { coordinator: Some(api), ..Served::default() };
    common::tasks::spawn("rpc", rpc::grpc::serve(nodes_port.listener, served, stop.clone()));
    let psql = listeners::psql(clients.address());
    let serving = clients.serve(coordinator, stop.clone()).await?;
    listeners::say_ready(&format!("partita coordinator is ready: {psql}"));
    nodes::served(&stop, "the coordinator", serving).await
}

/// The name tells coordinators apart in the whole cluster, and need not outlive the process, as nothing of a coordinator does.
pub(super) fn options(settings: &ClientSettings) -> CoordinatorOptions {
    CoordinatorOptions {
        address: String::new(),
        name: format!("coordinator-{}", uuid::Uuid::new_v4()),
        connections_max: settings.connections_max,
        memory_bytes_max: settings.memory_bytes_max,
    }
}
