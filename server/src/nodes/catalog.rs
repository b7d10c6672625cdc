//! `partita catalog`.

use std::sync::Arc;

use rpc::catalog_api::CatalogApi;
use rpc::grpc::Served;
use tokio_util::sync::CancellationToken;

use crate::config::CatalogSettings;
use crate::data_directory::{DataDirectory, Kind};
use crate::error::ServerError;
use crate::{listeners, nodes};

pub(crate) async fn run(settings: CatalogSettings, stop: CancellationToken) -> Result<(), ServerError> {
    let membership = nodes::membership(settings.cluster_tls.as_deref())?;
    let bound = listeners::bind(&settings.rpc).await?;
    let data = DataDirectory::claim(&settings.data, Kind::Catalog)?;
    let service = nodes::open_catalog(&data, nodes::clock())?;
    data.set_complete()?;
    membership.join(service.cluster());
    common::tasks::spawn("watch_workers", Arc::clone(&service).watch_workers(stop.clone()));
    listeners::say_ready(&format!("partita catalog is ready: {}", bound.address));
    let api = Arc::clone(&service) as Arc<dyn CatalogApi>;
    let served = rpc::grpc::serve(bound.listener, Served { catalog: Some(api), ..Served::default() }, membership, stop).await;
    service.shut_down();
    served.map_err(ServerError::part("the catalog's port failed"))
}
