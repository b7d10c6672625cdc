//! `partita node`, `partita worker` and `partita catalog`: a [`Host`] with some of the roles, and
//! for `node` a coordinator.
//!
//! A host that stops ends its own clients, hands its groups over, and only then closes its port.

use std::net::SocketAddr;
use std::sync::Arc;

use cluster::{Host, HostOptions};
use common::error::Report;
use coordinator::wire::Policy;
use rpc::host_api::HostApi;
use storage::EngineOptions;
use tokio_util::sync::CancellationToken;
use transport::{NetworkTransport, Served};

use crate::config::HostSettings;
use crate::data_directory::{DataDirectory, Kind};
use crate::error::{ServerError, invalid};
use crate::listeners::clients::Clients;
use crate::listeners::http::{Http, Parts, RemoteTrust};
use crate::{listeners, nodes};

pub(crate) async fn run(
    settings: HostSettings,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let credentials = nodes::credentials(settings.network.cluster_tls.as_deref())?;
    let clients = match &settings.client {
        Some(client) => Some(Clients::bind(client).await?),
        None => None,
    };
    let bound = listeners::bind(&settings.network.rpc).await?;
    require_security(&settings, bound.address, clients.as_ref())?;
    let trust = if settings.is_insecure { RemoteTrust::Always } else { RemoteTrust::Never };
    let http =
        Http::open(settings.http.as_ref(), clients.as_ref(), trust, Some(&settings.data), &stop)
            .await?;
    let address = advertised(&settings, bound.address)?;
    let data = DataDirectory::claim(&settings.data, settings.kind)?;
    let options = options(&settings, &data, address, clients.as_ref())?;
    if settings.groups > 0 {
        nodes::limit_statements(
            settings.memory_bytes_max,
            options.memory_bytes,
            &data.part("spill"),
        )?;
    }
    let (address, founds) = (
        options.address.clone(),
        options.join.is_empty() && !(data.is_complete() && settings.kind == Kind::Node),
    );
    let has_catalog =
        settings.kind != Kind::Worker && (founds || data.part(cluster::CATALOG_DIRECTORY).exists());
    let own_catalog = || has_catalog.then(|| nodes::open_catalog(&data)).transpose();
    let transport = Arc::new(NetworkTransport::new(credentials.clone()));
    let opened = Box::pin(Host::open(
        options,
        Arc::clone(&transport) as _,
        credentials.membership.clone(),
        nodes::clock(),
        own_catalog,
    ))
    .await;
    let host = opened.map_err(ServerError::part(cannot_open(settings.kind)))?;
    let api = Arc::clone(&host) as Arc<dyn HostApi>;
    transport.set_local(host.own_address().to_owned(), Arc::downgrade(&api));
    let (served, close) =
        (Served { host: Some(api), ..Served::default() }, CancellationToken::new());
    let (port, port_failed) = (
        transport::serve(bound.listener, served.clone(), credentials, close.clone()),
        Arc::clone(&host),
    );
    let port = common::tasks::spawn("rpc", async move {
        port.await.unwrap_or_else(|error| port_failed.fail(error))
    });
    let running = RunningHost {
        settings: &settings,
        data: &data,
        host: &host,
        served: &served,
        http: &http,
        address,
        port: bound.address,
    };
    let result = Box::pin(running.serve(clients, &stop)).await;
    host.leave().await;
    close.cancel();
    _ = port.await;
    host.shut_down().await;
    result
}

fn cannot_open(kind: Kind) -> &'static str {
    match kind {
        Kind::Catalog => "cannot open the catalog",
        Kind::Worker => "cannot open the worker",
        Kind::Start | Kind::Node => "cannot open the node",
    }
}

/// Refuses to listen beyond loopback with a door left open.
fn require_security(
    settings: &HostSettings,
    rpc: SocketAddr,
    clients: Option<&Clients>,
) -> Result<(), ServerError> {
    let open = clients
        .map(Clients::address)
        .into_iter()
        .chain([rpc])
        .find(|address| !address.ip().is_loopback());
    let Some((open, client)) = open.filter(|_| !settings.is_insecure).zip(settings.client.as_ref())
    else {
        return Ok(());
    };
    let is_authenticated = match client.policy {
        Policy::Password | Policy::Rules(_) => true,
        Policy::Automatic => clients.is_some_and(Clients::has_first_password),
        Policy::Trust => false,
    };
    let needs = [
        (!is_authenticated, "authentication (--auth password, or PARTITA_PASSWORD)"),
        (settings.network.cluster_tls.is_none(), "--cluster-tls"),
    ];
    let missing: Vec<&str> =
        needs.into_iter().filter_map(|(is_missing, what)| is_missing.then_some(what)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(invalid(
        &format!("the address {open}"),
        &format!(
            "beyond loopback a node needs {}; --insecure starts it without",
            missing.join(" and ")
        ),
    ))
}

/// The address advertised to other nodes.
fn advertised(settings: &HostSettings, rpc: SocketAddr) -> Result<String, ServerError> {
    let network = &settings.network;
    match listeners::advertised(rpc, network.advertise.as_deref()) {
        // The address of a catalog with one replica is advertised to other nodes.
        Err(_)
            if settings.kind == Kind::Catalog
                && network.join.is_empty()
                && network.advertise.is_none() =>
        {
            Ok(String::new())
        }
        address => address,
    }
}

fn options(
    settings: &HostSettings,
    data: &DataDirectory,
    address: String,
    clients: Option<&Clients>,
) -> Result<HostOptions, ServerError> {
    let network = &settings.network;
    let sql_address = clients.map(Clients::address).map(|sql| match address.rsplit_once(':') {
        Some((host, _)) if sql.ip().is_unspecified() => format!("{host}:{}", sql.port()),
        _ => sql.to_string(),
    });
    let is_other = |seed: &&String| settings.kind == Kind::Worker || **seed != address;
    Ok(HostOptions {
        storage: EngineOptions { shards: settings.groups, ..EngineOptions::new(&settings.data) },
        memory_bytes: nodes::storage_memory(settings.memory_bytes_max),
        join: if network.join.iter().any(|seed| is_other(&seed)) {
            network.join.clone()
        } else {
            Vec::new()
        },
        address,
        sql_address: sql_address.unwrap_or_default(),
        locality: network.locality.clone(),
        runs_catalog: settings.kind != Kind::Worker,
        is_complete: data.is_complete(),
        replicas: settings.replicas,
        adopt: if settings.kind == Kind::Node { data.take_over_workers()? } else { Vec::new() },
    })
}

/// A host that others can call.
struct RunningHost<'a> {
    settings: &'a HostSettings,
    data: &'a DataDirectory,
    host: &'a Arc<Host>,
    served: &'a Served,
    http: &'a Http,
    address: String,
    port: SocketAddr,
}

impl RunningHost<'_> {
    /// Joins the cluster, and serves until `stop`.
    async fn serve(
        self,
        clients: Option<Clients>,
        stop: &CancellationToken,
    ) -> Result<(), ServerError> {
        let Self { settings, data, host, served, http, address, port } = self;
        let joining = async {
            tokio::select! {
                view = host.join() => view,
                reason = host.failed() => Err::<_, Report>(reason),
            }
        };
        let Some(view) = stop.run_until_cancelled(joining).await else { return Ok(()) };
        let view = view.map_err(ServerError::part(cannot_open(settings.kind)))?;
        data.set_complete()?;
        host.start_gossip();
        let failed = async {
            tokio::select! {
                reason = view.cache.failed() => reason,
                reason = host.failed() => reason,
            }
        };
        let id = host.id().unwrap_or_default();
        let Some((clients, client)) = clients.zip(settings.client.as_ref()) else {
            let is_worker = settings.kind == Kind::Worker;
            let line = if is_worker {
                format!("partita worker {id} is ready: {address}")
            } else {
                format!("partita catalog is ready: {port}")
            };
            http.say_ready(&line, Parts::of(&view, Some(host), None));
            let stopped = async {
                stop.cancelled().await;
                Ok(())
            };
            return nodes::unless_failed(failed, stop, stopped).await;
        };
        let psql = listeners::psql(clients.address());
        let dispatcher = super::coordinator::dispatcher(client, address, &view, served)?;
        let parts = Parts::of(&view, Some(host), Some(Arc::clone(&dispatcher.coordinator)));
        let serving = clients.serve(dispatcher, stop.clone()).await?;
        http.say_ready(&format!("partita node {id} is ready: {psql}"), parts);
        nodes::unless_failed(failed, stop, nodes::served(stop, "the coordinator", serving)).await
    }
}
