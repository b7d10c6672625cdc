//! `partita coordinator`, and the coordinator of `partita node`.

use std::sync::Arc;

use cluster::View;
use coordinator::dispatcher::Dispatcher;
use rpc::coordinator_api::CoordinatorApi;
use tokio_util::sync::CancellationToken;
use transport::{NetworkTransport, Served};
use txn::coordinator::CoordinatorOptions;

use crate::config::{ClientSettings, CoordinatorSettings};
use crate::error::ServerError;
use crate::listeners::clients::Clients;
use crate::listeners::http::{Http, Parts, RemoteTrust};
use crate::{listeners, nodes};

pub(crate) async fn run(
    settings: CoordinatorSettings,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let CoordinatorSettings { network, client, http } = settings;
    let credentials = nodes::credentials(network.cluster_tls.as_deref())?;
    let clients = Clients::bind(&client).await?;
    let http =
        Http::open(http.as_ref(), Some(&clients), RemoteTrust::IfConfigured, None, &stop).await?;
    let nodes_port = listeners::bind(&network.rpc).await?;
    let address = listeners::advertised(nodes_port.address, network.advertise.as_deref())?;
    // A coordinator has no data directory. Its address is its own, and the next one there clears
    // what a crash has left.
    let spill = std::env::temp_dir().join(format!(
        "partita-spill-{}-{}",
        rustix::process::geteuid().as_raw(),
        clients.address()
    ));
    nodes::limit_statements(client.memory_bytes_max, 0, &spill)?;
    let beside = CancellationToken::new();
    let _stop_beside = beside.clone().drop_guard();
    let joining = View::join(
        Arc::new(NetworkTransport::new(credentials.clone())),
        network.join,
        network.locality,
        beside,
    );
    let Some(view) = stop.run_until_cancelled(joining).await else { return Ok(()) };
    let view = view.map_err(ServerError::part("cannot join the cluster"))?;
    let (served, psql) = (Served::default(), listeners::psql(clients.address()));
    let dispatcher = dispatcher(&client, address, &view, &served)?;
    common::tasks::spawn(
        "rpc",
        transport::serve(nodes_port.listener, served, credentials, stop.clone()),
    );
    let parts = Parts::of(&view, None, Some(Arc::clone(&dispatcher.coordinator)));
    let serving = clients.serve(dispatcher, stop.clone()).await?;
    http.say_ready(&format!("partita coordinator is ready: {psql}"), parts);
    let served = nodes::unless_failed(
        view.cache.failed(),
        &stop,
        nodes::served(&stop, "the coordinator", serving),
    )
    .await;
    _ = std::fs::remove_dir_all(spill);
    served
}

/// A coordinator that other nodes reach at `address`, through `served`.
pub(super) fn dispatcher(
    settings: &ClientSettings,
    address: String,
    view: &View,
    served: &Served,
) -> Result<Arc<Dispatcher>, ServerError> {
    let (options, directory) =
        (CoordinatorOptions { address, ..options(settings) }, Arc::clone(&view.directory));
    let dispatcher = Dispatcher::new(
        options,
        view.catalog(),
        Arc::clone(&view.cache),
        directory,
        nodes::clock(),
    )
    .map_err(ServerError::part("cannot start the coordinator"))?;
    let coordinator = &dispatcher.coordinator;
    _ = served.coordinator.set((
        coordinator.options.name.clone(),
        Arc::clone(coordinator) as Arc<dyn CoordinatorApi>,
    ));
    Ok(dispatcher)
}

/// The name identifies a coordinator in the whole cluster, and need not outlive the process, as
/// nothing of a coordinator does.
pub(super) fn options(settings: &ClientSettings) -> CoordinatorOptions {
    CoordinatorOptions {
        address: String::new(),
        name: format!("coordinator-{}", uuid::Uuid::new_v4()),
        connections_max: settings.connections_max,
    }
}
