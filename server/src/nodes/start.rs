//! `partita start`: all parts in one process, calling each other directly.

use std::sync::Arc;

use catalog::client::CatalogCache;
use catalog::service::holds_partitions;
use coordinator::dispatcher::Dispatcher;
use rpc::catalog_api::CatalogApi;
use rpc::directory::{DynamicDirectory, WorkerDirectory};
use rpc::worker_api::WorkerApi;
use tokio_util::sync::CancellationToken;
use worker::Worker;

use crate::config::StartSettings;
use crate::data_directory::{DataDirectory, Kind};
use crate::error::ServerError;
use crate::listeners::clients::Clients;
use crate::{listeners, nodes};

pub(crate) async fn run(settings: StartSettings, stop: CancellationToken) -> Result<(), ServerError> {
    let clients = Clients::bind(&settings.client).await?;
    let data = DataDirectory::claim(&settings.data, Kind::Start)?;
    let count = data.workers(settings.workers)?;
    let storage = |number| nodes::storage_options(data.worker(number), settings.groups, settings.client.memory_bytes_max, count);
    nodes::limit_statements(settings.client.memory_bytes_max, storage(1).memory_bytes_max() * count as usize, &data.part("spill"))?;
    let clock = nodes::clock();
    let service = nodes::open_catalog(&data, Arc::clone(&clock))?;
    let state = service.state();
    for worker in state.workers().filter(|worker| holds_partitions(&state, worker.id)) {
        data.require(&data.worker(worker.id.0))?;
    }
    drop(state);
    let catalog = Arc::clone(&service) as Arc<dyn CatalogApi>;
    let beside = CancellationToken::new();
    let _stop_beside = beside.clone().drop_guard();
    common::tasks::spawn("watch_workers", Arc::clone(&service).watch_workers(beside.clone()));
    let cache = CatalogCache::beside(&service, beside.clone());
    let directory = Arc::new(DynamicDirectory::default());
    nodes::follow_workers(&cache, &directory, beside.clone());

    let shared: Arc<dyn WorkerDirectory> = Arc::clone(&directory) as _;
    let options = super::coordinator::options(&settings.client);
    let dispatcher = Dispatcher::new(options, Arc::clone(&catalog), Arc::clone(&cache), shared, Arc::clone(&clock))
        .map_err(ServerError::part("cannot start the coordinator"))?;
    let mut workers = Workers(Vec::new());
    for number in 1..=count {
        let shared: Arc<dyn WorkerDirectory> = Arc::clone(&directory) as _;
        match Box::pin(Worker::open(storage(number), String::new(), Arc::clone(&catalog), Arc::clone(&cache), shared, Arc::clone(&clock)))
            .await
        {
            Ok(worker) => {
                directory.set_local(worker.id(), Arc::clone(&worker) as Arc<dyn WorkerApi>);
                workers.0.push(worker);
            }
            Err(report) => {
                workers.shut_down().await;
                return Err(ServerError::part(format!("cannot open worker {number}"))(report));
            }
        }
    }

    data.set_complete()?;

    // The first statement finds the workers in its catalog.
    let mut versions = cache.subscribe();
    while !workers.0.iter().all(|worker| cache.current().worker(worker.id()).is_some()) {
        if versions.changed().await.is_err() {
            break;
        }
    }

    let psql = listeners::psql(clients.address());
    let serving = clients.serve(dispatcher, stop.clone()).await?;
    listeners::say_ready(&format!("partita is ready: {psql}"));
    let served = nodes::while_following(&cache, &stop, nodes::served(&stop, "the coordinator", serving)).await;
    workers.shut_down().await;
    service.shut_down();
    served
}

struct Workers(Vec<Arc<Worker>>);

impl Workers {
    /// All at once: each of them has a checkpoint to write.
    async fn shut_down(self) {
        let closing: Vec<_> =
            self.0.into_iter().map(|worker| common::tasks::spawn("shut_down", async move { worker.shut_down().await })).collect();
        for worker in closing {
            if let Err(error) = worker.await {
                tracing::error!(%error, "a worker was not closed cleanly");
            }
        }
    }
}
