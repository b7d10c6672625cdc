//! `partita start`: all parts in one process, calling each other directly.

use common::clock::Clock;
use std::sync::Arc;

use catalog::client::CatalogCache;
use catalog::objects::ClusterSettings;
use catalog::service::CatalogService;
use coordinator::dispatcher::Dispatcher;
use replication::scrub::Scrubber;
use rpc::catalog_api::CatalogApi;
use rpc::directory::{LocalDirectory, WorkerDirectory};
use rpc::worker_api::WorkerApi;
use storage::EngineOptions;
use tokio_util::sync::CancellationToken;
use worker::{Environment, Worker};

use crate::config::StartSettings;
use crate::data_directory::{DataDirectory, Kind};
use crate::error::ServerError;
use crate::listeners::clients::Clients;
use crate::listeners::http::{Http, Parts, RemoteTrust};
use crate::{listeners, nodes};

pub(crate) async fn run(
    settings: StartSettings,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let clients = Clients::bind(&settings.client).await?;
    let (port, trust) = (settings.http.as_ref(), RemoteTrust::IfConfigured);
    let http = Http::open(port, Some(&clients), trust, Some(&settings.data), &stop).await?;
    let data = DataDirectory::claim(&settings.data, Kind::Start)?;
    let count = data.workers(settings.workers)?;
    let share = nodes::storage_memory(settings.client.memory_bytes_max) / count as usize;
    let storage = |number| {
        EngineOptions { shards: settings.groups, ..EngineOptions::new(data.worker(number)) }
            .within(share)
    };
    nodes::limit_statements(
        settings.client.memory_bytes_max,
        storage(1).memory_bytes_max() * count as usize,
        &data.part("spill"),
    )?;
    let clock = nodes::clock();
    let service = open_catalog(&data, Arc::clone(&clock))?;
    let catalog = Arc::clone(&service) as Arc<dyn CatalogApi>;
    let beside = CancellationToken::new();
    let _stop_beside = beside.clone().drop_guard();
    common::tasks::spawn("watch_workers", Arc::clone(&service).watch_workers(beside.clone()));
    let cache = CatalogCache::beside(&service, beside.clone());
    let directory = Arc::new(LocalDirectory::default());

    let shared: Arc<dyn WorkerDirectory> = Arc::clone(&directory) as _;
    let environment = Environment::new(
        Arc::clone(&catalog),
        Arc::clone(&cache),
        Arc::clone(&shared),
        Arc::clone(&clock),
    );
    let options = super::coordinator::options(&settings.client);
    let dispatcher = Dispatcher::new(
        options,
        Arc::clone(&catalog),
        Arc::clone(&cache),
        shared,
        Arc::clone(&clock),
    )
    .map_err(ServerError::part("cannot start the coordinator"))?;
    let workers = Workers::open(count, storage, &environment, &directory).await?;

    data.set_complete()?;

    // The first statement finds the workers in its catalog.
    workers.wait_until_registered(&cache).await;

    let coordinator = Some(Arc::clone(&dispatcher.coordinator));
    let parts = Parts {
        catalog,
        cache: Arc::clone(&cache),
        directory: Arc::clone(&directory) as _,
        host: None,
        coordinator,
    };
    let upkeep = stop.child_token();
    let rebalancing = catalog::rebalance::run(Arc::clone(&service), directory, upkeep.clone());
    common::tasks::spawn("rebalance", rebalancing);
    workers.scrub(&upkeep);
    let psql = listeners::psql(clients.address());
    let serving = clients.serve(dispatcher, stop.clone()).await?;
    http.say_ready(&format!("partita is ready: {psql}"), parts);
    let served = nodes::unless_failed(
        cache.failed(),
        &stop,
        nodes::served(&stop, "the coordinator", serving),
    )
    .await;
    upkeep.cancel();
    workers.shut_down().await;
    service.shut_down();
    served
}

/// Opens the catalog, and makes sure that the directories of the workers with partitions are there.
fn open_catalog(
    data: &DataDirectory,
    clock: Arc<dyn Clock>,
) -> Result<Arc<CatalogService>, ServerError> {
    let failed = || ServerError::part("cannot open the catalog");
    let (store, stored) = nodes::open_catalog(data).map_err(failed())?;
    let service = CatalogService::over(Arc::new(store), stored, clock);
    if !data.is_complete() {
        service.initialize(ClusterSettings::REPLICAS).map_err(|error| failed()(error.into()))?;
    }
    let state = service.state();
    for group in state.groups().filter(|group| state.partitions_on(group.id) > 0) {
        data.require(&data.worker(group.id.0))?;
    }
    Ok(service)
}

struct Workers(Vec<Arc<Worker>>);

impl Workers {
    /// Opens workers 1 to `count` and adds them to `directory`. If one fails, closes the others.
    async fn open(
        count: u32,
        storage: impl Fn(u32) -> EngineOptions,
        environment: &Environment,
        directory: &LocalDirectory,
    ) -> Result<Self, ServerError> {
        let mut workers = Self(Vec::new());
        for number in 1..=count {
            match Worker::open(storage(number), String::new(), environment.clone()).await {
                Ok(worker) => {
                    directory.set(worker.group(), Arc::clone(&worker) as Arc<dyn WorkerApi>);
                    workers.0.push(worker);
                }
                Err(report) => {
                    workers.shut_down().await;
                    return Err(ServerError::part(format!("cannot open worker {number}"))(report));
                }
            }
        }
        Ok(workers)
    }

    /// Waits until the cached catalog lists the group of every worker.
    async fn wait_until_registered(&self, cache: &CatalogCache) {
        let mut versions = cache.subscribe();
        while !self.0.iter().all(|worker| cache.current().group(worker.group()).is_some()) {
            if versions.changed().await.is_err() {
                break;
            }
        }
    }

    /// Has their files scrubbed until `stop`.
    fn scrub(&self, stop: &CancellationToken) {
        let scrubber = Arc::new(Scrubber::default());
        for engine in self.0.iter().map(|worker| worker.engine()) {
            let scrubber = Arc::clone(&scrubber);
            let scrubbed = async move { scrubber.run(|| Some(Arc::clone(&engine))).await };
            common::tasks::spawn("scrub", stop.clone().run_until_cancelled_owned(scrubbed));
        }
    }

    /// All at once: each of them has a checkpoint to write.
    async fn shut_down(self) {
        let closing: Vec<_> = self
            .0
            .into_iter()
            .map(|worker| {
                common::tasks::spawn("shut_down", async move { worker.shut_down().await })
            })
            .collect();
        for worker in closing {
            if let Err(error) = worker.await {
                tracing::error!(%error, "a worker was not closed cleanly");
            }
        }
    }
}
