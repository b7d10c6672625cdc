//! `partita worker`.

use std::sync::Arc;

use ::worker::Worker;
use rpc::directory::WorkerDirectory;
use rpc::grpc::Served;
use rpc::worker_api::WorkerApi;
use tokio_util::sync::CancellationToken;

use crate::config::WorkerSettings;
use crate::data_directory::{DataDirectory, Kind};
use crate::error::ServerError;
use crate::{listeners, nodes};

pub(crate) async fn run(settings: WorkerSettings, stop: CancellationToken) -> Result<(), ServerError> {
    let membership = nodes::membership(settings.cluster_tls.as_deref())?;
    let bound = listeners::bind(&settings.rpc).await?;
    let address = listeners::advertised(bound.address, settings.advertise.as_deref())?;
    let data = DataDirectory::claim(&settings.data, Kind::Worker)?;
    data.require(&data.part("worker"))?;
    let storage = nodes::storage_options(data.part("worker"), settings.groups, settings.memory_bytes_max, 1);
    nodes::limit_statements(settings.memory_bytes_max, storage.memory_bytes_max(), &data.part("spill"))?;
    // What runs beside must outlive the worker's own end, which needs the catalog and other workers.
    let beside = CancellationToken::new();
    let _stop_beside = beside.clone().drop_guard();
    let Some(nodes::Joined { catalog, cache, directory }) = nodes::join(&settings.join, &membership, &stop, &beside).await? else {
        return Ok(());
    };
    let shared: Arc<dyn WorkerDirectory> = Arc::clone(&directory) as _;
    let opened = Box::pin(Worker::open(storage, address.clone(), catalog, Arc::clone(&cache), shared, nodes::clock())).await;
    let worker = opened.map_err(ServerError::part("cannot open the worker"))?;
    data.set_complete()?;
    directory.set_local(worker.id(), Arc::clone(&worker) as Arc<dyn WorkerApi>);
    listeners::say_ready(&format!("partita worker {} is ready: {address}", worker.id()));
    let api = Arc::clone(&worker) as Arc<dyn WorkerApi>;
    let served = Served { worker: Some((worker.id(), api)), ..Served::default() };
    let serving = async {
        rpc::grpc::serve(bound.listener, served, membership, stop.clone()).await.map_err(ServerError::part("the worker's port failed"))
    };
    let served = Box::pin(nodes::while_following(&cache, &stop, serving)).await;
    worker.shut_down().await;
    served
}
