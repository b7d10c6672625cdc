//! `partita coordinator`.

use std::sync::Arc;

use coordinator::dispatcher::Dispatcher;
use rpc::coordinator_api::CoordinatorApi;
use rpc::grpc::Served;
use tokio_util::sync::CancellationToken;
use txn::coordinator::CoordinatorOptions;

use crate::config::{ClientSettings, CoordinatorSettings};
use crate::error::ServerError;
use crate::listeners::clients::Clients;
use crate::{listeners, nodes};

pub(crate) async fn run(settings: CoordinatorSettings, stop: CancellationToken) -> Result<(), ServerError> {
    let membership = nodes::membership(settings.cluster_tls.as_deref())?;
    let clients = Clients::bind(&settings.client).await?;
    let nodes_port = listeners::bind(&settings.rpc).await?;
    let address = listeners::advertised(nodes_port.address, settings.advertise.as_deref())?;
    // A coordinator has no data directory. Its address is its own, and the next one there clears what a crash has left.
    let spill = std::env::temp_dir().join(format!("partita-spill-{}-{}", rustix::process::geteuid().as_raw(), clients.address()));
    nodes::limit_statements(settings.client.memory_bytes_max, 0, &spill)?;
    let beside = CancellationToken::new();
    let _stop_beside = beside.clone().drop_guard();
    let Some(nodes::Joined { catalog, cache, directory }) = nodes::join(&settings.join, &membership, &stop, &beside).await? else {
        return Ok(());
    };
    let options = CoordinatorOptions { address, ..options(&settings.client) };
    let dispatcher = Dispatcher::new(options, catalog, Arc::clone(&cache), directory, nodes::clock())
        .map_err(ServerError::part("cannot start the coordinator"))?;
    let coordinator = &dispatcher.coordinator;
    let api = Arc::clone(coordinator) as Arc<dyn CoordinatorApi>;
    let served = Served { coordinator: Some((coordinator.options.name.clone(), api)), ..Served::default() };
    common::tasks::spawn("rpc", rpc::grpc::serve(nodes_port.listener, served, membership, stop.clone()));
    let psql = listeners::psql(clients.address());
    let serving = clients.serve(dispatcher, stop.clone()).await?;
    listeners::say_ready(&format!("partita coordinator is ready: {psql}"));
    let served = nodes::while_following(&cache, &stop, nodes::served(&stop, "the coordinator", serving)).await;
    _ = std::fs::remove_dir_all(spill);
    served
}

/// The name tells coordinators apart in the whole cluster, and need not outlive the process, as nothing of a coordinator does.
pub(super) fn options(settings: &ClientSettings) -> CoordinatorOptions {
    CoordinatorOptions {
        address: String::new(),
        name: format!("coordinator-{}", uuid::Uuid::new_v4()),
        connections_max: settings.connections_max,
    }
}
