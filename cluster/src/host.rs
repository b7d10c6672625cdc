//! A process that holds replicas: how it opens its directory, joins the cluster, and leaves it.
//!
//! A copy of the catalog runs from [`Host::open`] on, since joining may need its vote. The replicas
//! of groups run only after the catalog has accepted the directory, so that an old copy of a
//! directory never votes in a group.
//!
//! | key in the journal | value |
//! | --- | --- |
//! | `cluster`, `worker` | the ids of the cluster and of this node, for a replica of the catalog to answer under before it has joined |
//! | `catalog_addresses` | where the catalog was last, beside `--join`; absent while this node has its only copy |
//! | `peers` | the addresses of some other nodes, which may know where the catalog has gone |
//! | `lost` | the workers given to `partita recover --lost`, until the catalog knows |

mod api;
mod placement;
mod reachability;

use common::sqlstate::SqlState;
use rpc::route::Locality;
use std::collections::BTreeMap;
use std::ops::Add;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use catalog::service::CatalogService;
use catalog::store::{Store as CatalogStore, Stored as StoredCatalog};
use common::clock::Clock;
use common::error::{Report, SqlError};
use common::ids::{GroupId, ReplicaId, WorkerId};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use replication::store::{FOUNDED, Stored};
use replication::{Peer, ReplicaKey, Store};
use rpc::catalog_api::CatalogRole;
use rpc::host_api::Transport;
use rpc::identity::Membership;
use storage::{Engine, EngineOptions, StorageError};
use tokio::sync::{SetOnce, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use worker::Environment;
use worker::identity::{Description, Identity, Keepers, Registered, stored_id};

use self::reachability::Reachability;
use crate::catalog_slot::{self, CatalogSlot, ReplicaContext};
use crate::context::{CATALOG_ADDRESSES, Context, memory_share};
use crate::gossip;
use crate::group_slot::GroupSlot;
use crate::view::View;

const CLUSTER: &str = "cluster";
const WORKER: &str = "worker";
const PEERS: &str = "peers";
pub(crate) const LOST: &str = "lost";
/// What stands for the address of a node that has none.
pub const OWN_ADDRESS: &str = "this process";
/// How long the node's own registration may take to arrive in its view.
const CATALOG_WAIT: Duration = Duration::from_secs(30);
/// Attempts to register, each of which waits for a leader, and the pause between them.
const REGISTRATIONS_MAX: u32 = 12;
const REGISTRATION_PAUSE: Duration = Duration::from_millis(200);
/// How long the handovers of a node that stops may take altogether, and how often they are looked
/// at.
const LEAVE_WAIT: Duration = Duration::from_secs(9);
const LEAVE_POLL: Duration = Duration::from_millis(10);
/// After its handovers a node still answers for this long, so that callers learn of the new leaders
/// from a refusal, and lose no answer.
const LINGER: Duration = Duration::from_millis(300);
/// Gossip messages that wait to be read; further ones are dropped.
const GOSSIP_WAITING_MAX: usize = 64;

/// How to run a host.
#[derive(Clone, Debug)]
pub struct HostOptions {
    /// `dir` is the data directory. `shards` are those of the group that it founds; 0 for a node
    /// that only runs the catalog.
    pub storage: EngineOptions,
    /// For the memtables and caches of all its groups together.
    pub memory_bytes: usize,
    /// Where other nodes reach it; empty if that is not known, which keeps it from taking part in
    /// replication.
    pub address: String,
    pub sql_address: String,
    pub locality: Locality,
    /// Where to look for the catalog.
    pub join: Vec<String>,
    /// Whether it may hold a copy of the catalog.
    pub runs_catalog: bool,
    /// Whether a node has started in the directory before: a part that is missing then is lost, not
    /// new.
    pub is_complete: bool,
    /// The copies that a cluster wants if this node founds one.
    pub replicas: u32,
    /// The directories of further workers of `partita start`, with their groups.
    pub adopt: Vec<(GroupId, PathBuf)>,
}

/// The task of a slot.
struct Running {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

/// A process that holds replicas.
pub struct Host {
    options: HostOptions,
    membership: Membership,
    around: ReplicaContext,
    catalog: ArcSwapOption<CatalogSlot>,
    groups: ArcSwap<BTreeMap<GroupId, Arc<GroupSlot>>>,
    running: Mutex<BTreeMap<ReplicaKey, Running>>,
    /// It has the catalog's only copy, or had at its start.
    is_founder: bool,
    reachability: Reachability,
    /// Heartbeats, following the catalog's placement, and watching its links.
    tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Where gossip messages go, once it takes part.
    gossip: OnceLock<mpsc::Sender<Bytes>>,
    stop_tasks: CancellationToken,
    stop_view: CancellationToken,
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Host").field("address", &self.options.address).finish_non_exhaustive()
    }
}

impl Host {
    /// Opens the journal, and starts this node's copy of the catalog if it has one. `own_catalog`
    /// opens the store of a catalog that is not replicated, if the node has or founds one; it is
    /// not called once the node is known to have none.
    pub async fn open(
        options: HostOptions,
        transport: Arc<dyn Transport>,
        membership: Membership,
        clock: Arc<dyn Clock>,
        own_catalog: impl FnOnce() -> Result<Option<(CatalogStore, StoredCatalog)>, Report>,
    ) -> Result<Arc<Self>, Report> {
        let store = Store::open(options.storage.clone()).await?;
        let replica =
            store.replicas()?.into_iter().find(|stored| stored.key.group == GroupId::CATALOG);
        let has_moved =
            replica.is_some() || store.journal().get::<Vec<String>>(CATALOG_ADDRESSES)?.is_some();
        let own = if has_moved { None } else { own_catalog()? };
        let (joined, seeds) = (Arc::new(SetOnce::new()), options.join.clone());
        let host = Arc::new(Self {
            around: ReplicaContext { store, transport, clock, joined, seeds },
            reachability: Reachability::new(),
            is_founder: own.is_some(),
            options,
            membership,
            catalog: ArcSwapOption::empty(),
            groups: ArcSwap::default(),
            running: Mutex::default(),
            tasks: Mutex::default(),
            gossip: OnceLock::new(),
            stop_tasks: CancellationToken::new(),
            stop_view: CancellationToken::new(),
        });
        if let Some((files, stored)) = own {
            host.start_unreplicated_catalog(files, stored)?;
        } else if let Some(stored) = replica {
            host.store()
                .journal()
                .get(CLUSTER)?
                .inspect(|cluster| _ = host.membership.join(*cluster));
            let worker = host.store().journal().get(WORKER)?.unwrap_or_default();
            host.start_catalog(stored, Peer { worker, address: host.options.address.clone() });
        }
        Ok(host)
    }

    fn start_unreplicated_catalog(
        self: &Arc<Self>,
        files: CatalogStore,
        stored: StoredCatalog,
    ) -> Result<(), Report> {
        let files = Arc::new(files);
        let service =
            CatalogService::over(Arc::clone(&files), stored, Arc::clone(&self.around.clock));
        if !self.options.is_complete {
            service.initialize(self.options.replicas)?;
        }
        self.membership.join(service.cluster());
        let (slot, around) = (CatalogSlot::new(catalog_slot::FIRST), self.around.clone());
        self.catalog.store(Some(Arc::clone(&slot)));
        self.spawn(slot.key, |stop| async move {
            Box::pin(slot.run_alone(&around, (files, service), &stop)).await
        });
        Ok(())
    }

    fn store(&self) -> &Arc<Store> {
        &self.around.store
    }

    fn context(&self) -> Option<&Arc<Context>> {
        self.around.joined.get()
    }

    /// The address under which the transport must find this host in the process.
    pub fn own_address(&self) -> &str {
        if self.options.address.is_empty() { OWN_ADDRESS } else { &self.options.address }
    }

    /// Its id, once it has joined.
    pub fn id(&self) -> Option<WorkerId> {
        self.context().map(|context| context.peer.worker)
    }

    /// Waits for the catalog and for a call of another node, registers, and starts the replicas.
    ///
    /// The future is boxed so that this crate compiles it, with the replicas' tasks, and not each
    /// caller.
    #[inline(never)]
    pub fn join(self: &Arc<Self>) -> BoxFuture<'_, Result<View, Report>> {
        Box::pin(self.register_and_start())
    }

    async fn register_and_start(self: &Arc<Self>) -> Result<View, Report> {
        let (options, journal) = (&self.options, self.store().journal());
        let (transport, stop) = (Arc::clone(&self.around.transport), self.stop_view.clone());
        let view =
            View::join(Arc::clone(&transport), self.seeds()?, options.locality.clone(), stop)
                .await?;
        self.adopt().await?;
        let founded = self.open_founded(&view).await?;
        let keepers = match &founded {
            Some(engine) => {
                Keepers { keeper: Arc::clone(engine), journal: Some(Arc::clone(journal.engine())) }
            }
            None => Keepers { keeper: Arc::clone(journal.engine()), journal: None },
        };
        self.await_call_back(&view, stored_id(&keepers.keeper)).await;
        let registered = self.register(&view, keepers).await?;
        view.cache.wait_for(registered.version(), CATALOG_WAIT).await?;
        if options.runs_catalog && journal.get::<WorkerId>(WORKER)?.is_none() {
            journal.set(CLUSTER, &view.cache.cluster()).await?;
            journal.set(WORKER, &registered.id()).await?;
        }
        let directory = Arc::clone(&view.directory);
        let clock = Arc::clone(&self.around.clock);
        let environment =
            Environment::new(view.catalog(), Arc::clone(&view.cache), directory, clock);
        let context = Arc::new(Context {
            store: Arc::clone(self.store()),
            transport,
            view: view.clone(),
            environment,
            peer: Peer { worker: registered.id(), address: options.address.clone() },
            registered,
            leaving: CancellationToken::new(),
            memory_bytes: options.memory_bytes,
        });
        self.tasks.lock().extend(context.registered.start(
            &view.catalog(),
            &view.cache,
            &self.stop_tasks,
        ));
        if let Some(engine) = founded {
            Box::pin(self.start_founded(&context, engine)).await?;
        }
        _ = self.around.joined.set(Arc::clone(&context));
        self.tasks.lock().extend([
            common::tasks::spawn("placement", Arc::clone(self).follow_placement(context)),
            common::tasks::spawn("links", Arc::clone(self).watch_links(view.clone())),
        ]);
        Ok(view)
    }

    /// Registers, again if the catalog is away. The registration itself may be the cause: it can
    /// make the catalog a Raft group, which takes a while on a busy machine.
    async fn register(&self, view: &View, keepers: Keepers) -> Result<Arc<Registered>, Report> {
        let (catalog, mut attempts) = (view.catalog(), 1);
        loop {
            let description = self.description()?;
            match Registered::register(keepers.clone(), catalog.as_ref(), description).await {
                Err(error)
                    if error.sqlstate == SqlState::CONNECTION_FAILURE
                        && attempts < REGISTRATIONS_MAX =>
                {
                    tracing::warn!(%error, "waiting for the catalog");
                }
                registered => return registered,
            }
            attempts += 1;
            tokio::time::sleep(REGISTRATION_PAUSE).await;
        }
    }

    /// Takes part in gossip, after [`Self::join`]. The simulation leaves it out, as it decides
    /// nothing about data.
    pub fn start_gossip(self: &Arc<Self>) {
        let (sender, inbox) = mpsc::channel(GOSSIP_WAITING_MAX);
        let Some(context) = self.context().filter(|_| self.gossip.set(sender).is_ok()).cloned()
        else {
            return;
        };
        let (host, stop) = (Arc::clone(self), self.stop_tasks.clone());
        let gossiping = gossip::run(context, inbox, move || {
            host.groups.load().values().map(|slot| slot.load()).fold(0.0, f64::add)
        });
        self.tasks.lock().push(common::tasks::spawn("gossip", async move {
            stop.run_until_cancelled(gossiping).await.unwrap_or(())
        }));
    }

    fn seeds(&self) -> Result<Vec<String>, Report> {
        let mut seeds: Vec<String> =
            if self.is_founder { Vec::new() } else { self.options.join.clone() };
        seeds.extend(
            self.store().journal().get::<Vec<String>>(CATALOG_ADDRESSES)?.unwrap_or_default(),
        );
        if !self.is_founder {
            seeds.extend(self.store().journal().get::<Vec<String>>(PEERS)?.unwrap_or_default());
        }
        seeds.extend(self.catalog.load().iter().map(|_| self.own_address().to_owned()));
        seeds.sort_unstable();
        seeds.dedup();
        if seeds.is_empty() {
            let message = "this directory has no catalog, and does not know where its cluster's \
                           is: give --join";
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(seeds)
    }

    fn description(&self) -> Result<Description, Report> {
        let HostOptions { address, sql_address, locality, runs_catalog, storage, .. } =
            self.options.clone();
        let is_adopted =
            |key: &ReplicaKey| key.id == ReplicaId::FIRST && key.group != GroupId::CATALOG;
        let stored = self
            .store()
            .replicas()?
            .into_iter()
            .filter(|stored| stored.generation != Some(0))
            .map(|stored| stored.key);
        let catalog_role = match (self.is_founder, runs_catalog) {
            (true, _) => CatalogRole::Founder,
            (false, true) => CatalogRole::Candidate,
            (false, false) => CatalogRole::None,
        };
        let (lost, adopted) = (
            self.store().journal().get(LOST)?.unwrap_or_default(),
            stored.filter(is_adopted).map(|key| key.group).collect(),
        );
        Ok(Description {
            address,
            sql_address,
            locality,
            shards: storage.shards,
            catalog_role,
            lost,
            adopted,
        })
    }

    /// Makes the groups of further workers of `partita start` replicas of this one.
    async fn adopt(&self) -> Result<(), Report> {
        let (store, disk) = (self.store(), self.store().disk());
        for (group, from) in &self.options.adopt {
            let stored = Stored {
                key: ReplicaKey { group: *group, id: ReplicaId::FIRST },
                shards: self.options.storage.shards,
                generation: Some(1),
            };
            store.put(stored).await?;
            let path = stored.path(store.root()).unwrap_or_default();
            let moved = path
                .parent()
                .map_or(Ok(()), |parent| disk.create_dir(parent))
                .and_then(|()| disk.rename(from, &path));
            let synced = moved.and_then(|()| {
                path.ancestors().skip(1).take(2).try_for_each(|parent| disk.sync_dir(parent))
            });
            synced.map_err(|source| {
                StorageError::Io { action: "move", path: from.clone(), source }.report()
            })?;
        }
        Ok(())
    }

    /// The engine of the founded group, as long as it has the node's identity: until it is
    /// replicated.
    async fn open_founded(&self, view: &View) -> Result<Option<Arc<Engine>>, Report> {
        let (store, shards) = (self.store(), self.options.storage.shards);
        if shards == 0 || Identity::read(store.journal().engine())?.is_some() {
            return Ok(None);
        }
        let (path, missing) =
            (store.root().join(FOUNDED), |path| Err(StorageError::Missing { path }.report()));
        if self.options.is_complete && !store.exists(&path) {
            return missing(path);
        }
        let engine = store
            .open_engine(
                GroupId(1),
                path,
                shards,
                memory_share(view, None, self.options.memory_bytes),
            )
            .await?;
        if replication::is_replica(&engine) {
            missing(store.root().join(replication::store::JOURNAL))
        } else {
            Ok(Some(engine))
        }
    }

    /// Runs a slot until it is stopped. If it fails, so does the process.
    fn spawn<F: Future<Output = Result<(), Report>> + Send + 'static>(
        &self,
        key: ReplicaKey,
        run: impl FnOnce(CancellationToken) -> F,
    ) {
        let (stop, journal) = (CancellationToken::new(), Arc::clone(self.store().journal()));
        let running = run(stop.clone());
        let task = common::tasks::spawn("slot", async move {
            running.await.unwrap_or_else(|error| journal.fail(error))
        });
        self.running.lock().insert(key, Running { stop, task });
    }

    /// Stops slots, all at once: each may have a checkpoint to write.
    async fn stop_slots(&self, is_meant: impl Fn(ReplicaKey) -> bool) {
        let stopped: Vec<Running> = self
            .running
            .lock()
            .extract_if(.., |key, _| is_meant(*key))
            .map(|(_, running)| running)
            .collect();
        stopped.iter().for_each(|running| running.stop.cancel());
        for running in stopped {
            if let Err(error) = running.task.await {
                tracing::error!(%error, "a replica was not closed cleanly");
            }
        }
    }

    /// Says that this process cannot go on.
    pub fn fail(&self, reason: Report) {
        self.store().journal().fail(reason);
    }

    /// Waits for the reason why this process must stop: it cannot keep its replicas.
    pub async fn failed(&self) -> Report {
        self.store().journal().failed().await
    }

    /// Hands the leadership of all groups over, as far as others can take it. The host still
    /// answers calls.
    pub async fn leave(&self) {
        let Some(context) = self.context() else { return };
        let replicas = self.replicas_running();
        replicas.iter().for_each(|replica| replica.leave());
        context.leaving.cancel();
        let has_left = || {
            self.groups.load().values().all(|slot| slot.has_left())
                && self.catalog.load().iter().all(|slot| slot.has_left())
        };
        let left = async {
            while !has_left() {
                tokio::time::sleep(LEAVE_POLL).await;
            }
        };
        if tokio::time::timeout(LEAVE_WAIT, left).await.is_err() {
            tracing::warn!("not every leadership was handed over in time");
        }
        if !replicas.is_empty() {
            tokio::time::sleep(LINGER).await;
        }
    }

    /// Closes everything so that the next start has nothing to recover.
    pub async fn shut_down(&self) {
        self.context().inspect(|context| context.leaving.cancel());
        self.stop_tasks.cancel();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        futures::future::join_all(tasks).await;
        self.stop_slots(|key| key.group != GroupId::CATALOG).await;
        self.stop_slots(|_| true).await;
        self.stop_view.cancel();
        if let Err(error) = self.store().shut_down().await {
            tracing::error!(%error, "the journal was not closed cleanly");
        }
    }
}
