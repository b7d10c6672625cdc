//! The replica slot: runs the Raft replica of a group or of the catalog, and has its copy rebuilt
//! from another one whenever it is damaged.
//!
//! A replica whose engine is open goes on voting and applying entries until the new copy is there,
//! and leads if no other can. So damage in all copies costs only the statements that meet it.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use common::error::Report;
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use replication::rebuild::Fetched;
use replication::replica::Options;
use replication::{Leadership, Replica, ReplicaKey, Store};
use rpc::host_api::Transport;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Between looks for damage.
const LOOK: Duration = Duration::from_secs(1);
/// After no copy could be fetched: doubled each time up to the second, and at least as long as the
/// attempts took.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(16);

/// What differs between a group and the catalog.
pub(crate) trait Service: Sync {
    /// Serves one term.
    fn serve<'a>(
        &'a self,
        replica: &'a Replica,
        leadership: &'a Arc<Leadership>,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), Report>>;

    /// The addresses of the nodes with a copy, which may include this one.
    fn addresses(&self) -> Vec<String>;

    /// Whether the replica is to be closed with a checkpoint.
    fn keeps_copy(&self) -> bool;
}

/// Holds a replica, once its group is replicated.
#[derive(Debug, Default)]
pub(crate) struct ReplicaSlot {
    replica: ArcSwapOption<Replica>,
    /// Why its engine does not open.
    unreadable: Mutex<Option<String>>,
}

impl ReplicaSlot {
    pub(crate) fn get(&self) -> Option<Arc<Replica>> {
        self.replica.load_full()
    }

    /// What is damaged, until the copy is rebuilt.
    pub(crate) fn damage(&self) -> Option<String> {
        self.get().map_or_else(|| self.unreadable.lock().clone(), |replica| replica.damage())
    }

    /// Runs the replica until `stop`, and the service whenever it leads.
    pub(crate) async fn run(
        &self,
        store: &Arc<Store>,
        transport: &Arc<dyn Transport>,
        options: Options,
        service: &dyn Service,
        stop: &CancellationToken,
    ) -> Result<(), Report> {
        let Options { mut stored, mut engine, peer, memory_bytes } = options;
        let sources = Sources { key: stored.key, service, own: &peer.address };
        loop {
            let opened = match engine {
                Some(engine) => Ok(Some(engine)),
                None => store.open_copy(stored, memory_bytes).await,
            };
            let fetched = match opened {
                Ok(engine) => {
                    let options = Options { stored, engine, peer: peer.clone(), memory_bytes };
                    let replica = Replica::open(store, Arc::clone(transport), options).await?;
                    replica.set_seeds(sources.list());
                    self.replica.store(Some(Arc::clone(&replica)));
                    Box::pin(run_open(&replica, &sources, memory_bytes, stop)).await?
                }
                Err(error)
                    if error.sqlstate == SqlState::DATA_CORRUPTED && !sources.list().is_empty() =>
                {
                    *self.unreadable.lock() = Some(error.message.clone());
                    let fetch = move |source| {
                        Fetched::for_closed(
                            store,
                            Arc::clone(transport),
                            stored,
                            source,
                            memory_bytes,
                        )
                    };
                    stop.run_until_cancelled(Box::pin(sources.replace(|| self.damage(), fetch)))
                        .await
                }
                Err(error) => return Err(error),
            };
            let Some(fetched) = fetched else { return Ok(()) };
            (stored, engine) = fetched.install(store).await?;
        }
    }
}

/// Runs a replica until `stop`, or until there is a replacement for its engine, and closes it.
async fn run_open(
    replica: &Replica,
    sources: &Sources<'_>,
    memory_bytes: usize,
    stop: &CancellationToken,
) -> Result<Option<Fetched>, Report> {
    let stop = stop.child_token();
    let served = async {
        let _stop = stop.clone().drop_guard();
        while let Some(leadership) = stop.run_until_cancelled(replica.lead()).await {
            let served = sources.service.serve(replica, &leadership, &stop).await;
            leadership.end();
            match served {
                Err(error) if replica.damage().is_some() && !sources.list().is_empty() => {
                    tracing::error!(replica = %sources.key, %error, "a damaged copy cannot lead");
                    let members: Vec<_> =
                        replica.member_statuses().iter().map(|member| member.replica.id).collect();
                    match replica.successor(members).await {
                        Some(successor) => replica.hand_over(successor).await,
                        None => tokio::time::sleep(LOOK).await,
                    }
                }
                served => served?,
            }
        }
        Ok::<(), Report>(())
    };
    let fetched = async {
        let _stop = stop.clone().drop_guard();
        let fetch = |source| async move {
            // A leader is given the time to hand over.
            if replica.is_leader() {
                tokio::time::sleep(LOOK).await;
            }
            replica.fetch_replacement(source, memory_bytes).await
        };
        stop.run_until_cancelled(Box::pin(sources.replace(|| replica.damage(), fetch))).await
    };
    let (served, fetched) = futures::future::join(served, fetched).await;
    replica.close(fetched.is_none() && sources.service.keeps_copy()).await;
    served.map(|()| fetched)
}

/// The other copies of a group.
struct Sources<'a> {
    key: ReplicaKey,
    service: &'a dyn Service,
    own: &'a str,
}

impl Sources<'_> {
    fn list(&self) -> Vec<String> {
        let mut addresses = self.service.addresses();
        addresses.retain(|address| !address.is_empty() && address != self.own);
        addresses
    }

    /// Waits for damage, and then asks them in turn until one has supplied a whole copy.
    async fn replace<F: Future<Output = Result<Fetched, Report>>>(
        &self,
        damage: impl Fn() -> Option<String>,
        fetch: impl Fn(String) -> F,
    ) -> Fetched {
        let (replica, mut pause) = (self.key, RETRY_PAUSE);
        loop {
            let Some(damage) = damage() else {
                rpc::beat::beat(LOOK).await;
                pause = RETRY_PAUSE;
                continue;
            };
            if pause == RETRY_PAUSE {
                tracing::error!(%replica, damage, "a copy is damaged, and needs an intact one");
            }
            let began = Instant::now();
            for source in self.list() {
                match fetch(source.clone()).await {
                    Ok(fetched) => return fetched,
                    Err(error) => tracing::warn!(%replica, source, %error, "no copy was fetched"),
                }
            }
            tokio::time::sleep(pause.max(began.elapsed())).await;
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }
}
