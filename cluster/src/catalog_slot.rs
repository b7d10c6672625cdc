//! A copy of the catalog in this process, and the service that runs while it leads.
//!
//! In a replica the catalog's keys ([`catalog::store::replicated`]) are the metadata of the engine,
//! each prefixed with [`PREFIX`]. The service writes behind, so each answer and each update of a
//! watch waits here until all that the service had written by then is committed. A timestamp waits
//! only for the oracle's own mark.
//!
//! The oracle's promises to follow its clock end with the lease, and a term that ends sooner waits
//! for them: the next oracle may begin far ahead.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catalog::oracle::PROMISE_MAX;
use catalog::service::CatalogService;
use catalog::state::delta::Entry;
use catalog::store::Store as CatalogStore;
use catalog::store::replicated::{Contents, Sink};
use common::clock::Clock;
use common::error::{Report, SqlError};
use common::ids::{GroupId, ReplicaId, ShardId};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use replication::leadership::Ticket;
use replication::replica::Options;
use replication::store::Stored;
use replication::{Leadership, Peer, Replica, ReplicaKey, Store};
use rpc::calls::{CatalogCall, CatalogReply};
use rpc::catalog_api::{CatalogApi, ClockReading, SequenceCall, UpdateStream};
use rpc::error::RpcError;
use rpc::host_api::{CatalogContext, Transport};
use rpc::worker_api::Answer;
use storage::{Engine, Frame, Record};
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

use crate::context::{CATALOG_ADDRESSES, Context};
use crate::leader_slot::{LeaderService, LeaderSlot};
use crate::replica_slot::{ReplicaSlot, Service};
use crate::steering;

const PREFIX: &str = "catalog/";
const GROUP: GroupId = GroupId::CATALOG;
/// The directory of a catalog that is not replicated.
pub const DIRECTORY: &str = "catalog";
/// The key of the copy that the catalog begins with.
pub(crate) const FIRST: ReplicaKey = ReplicaKey { group: GROUP, id: ReplicaId::FIRST };
/// How long a leader that hands over may take to write what it has not stored yet.
const FLUSH_WAIT: Duration = Duration::from_millis(300);
/// After a failed attempt to make the catalog a Raft group.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A running catalog.
#[derive(Debug)]
pub(crate) struct Serving {
    service: Arc<CatalogService>,
    sink: Option<Arc<RaftSink>>,
}

/// What a copy of the catalog needs of its process. It runs before the process has joined the
/// cluster.
#[derive(Clone)]
pub(crate) struct ReplicaContext {
    pub(crate) store: Arc<Store>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) joined: Arc<SetOnce<Arc<Context>>>,
    /// The addresses that the node was started with.
    pub(crate) seeds: Vec<String>,
}

impl ReplicaContext {
    /// Runs a catalog's plans until its term as leader has `ended`, once this process can reach the
    /// groups.
    fn rebalance(&self, service: &Arc<CatalogService>, ended: &CancellationToken) {
        let (joined, service, ended) =
            (Arc::clone(&self.joined), Arc::clone(service), ended.clone());
        common::tasks::spawn("rebalance", async move {
            if let Some(context) = ended.run_until_cancelled(joined.wait()).await {
                catalog::rebalance::run(service, Arc::clone(&context.environment.directory), ended)
                    .await;
            }
        });
    }
}

/// One copy of the catalog.
#[derive(Debug)]
pub(crate) struct CatalogSlot {
    pub(crate) key: ReplicaKey,
    pub(crate) leader_slot: LeaderSlot<Serving>,
    /// Empty until the catalog is replicated.
    pub(crate) replica: ReplicaSlot,
}

impl CatalogSlot {
    pub(crate) fn new(key: ReplicaKey) -> Arc<Self> {
        Arc::new(Self { key, leader_slot: LeaderSlot::new(GROUP), replica: ReplicaSlot::default() })
    }

    /// Serves from a store of its own until a second copy is wanted, and then as [`Self::run`].
    pub(crate) async fn run_alone(
        &self,
        around: &ReplicaContext,
        (files, service): (Arc<CatalogStore>, Arc<CatalogService>),
        stop: &CancellationToken,
    ) -> Result<(), Report> {
        loop {
            let leader =
                self.leader_slot.open(Serving { service: Arc::clone(&service), sink: None }, None);
            common::tasks::spawn(
                "watch_workers",
                Arc::clone(&service).watch_workers(leader.ended.clone()),
            );
            around.rebalance(&service, &leader.ended);
            let wanted = async {
                let context = around.joined.wait().await;
                context.await_replication(GROUP).await;
                // Not while the disk is known to be full.
                while around.store.journal().problem().is_some() {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                context
            };
            let wanted = stop.run_until_cancelled(wanted).await;
            self.leader_slot.close();
            service.shut_down();
            let Some(context) = wanted else { return Ok(()) };
            files.set_retired(true);
            match Self::convert(around, &files).await {
                Ok((stored, engine)) => {
                    around.store.put(stored).await?;
                    around.store.journal().set(CATALOG_ADDRESSES, &[&context.peer.address]).await?;
                    around.store.discard(around.store.root().join(DIRECTORY)).await;
                    return self
                        .run(around, stored, Some(engine), context.peer.clone(), stop)
                        .await;
                }
                Err(error) => {
                    tracing::error!(
                        %error,
                        "the catalog could not be made a Raft group, and goes on with one copy"
                    )
                }
            }
            files.set_retired(false);
            self.leader_slot.open(Serving { service: Arc::clone(&service), sink: None }, None);
            stop.run_until_cancelled(tokio::time::sleep(RETRY_PAUSE)).await;
            self.leader_slot.close();
        }
    }

    /// Writes what a retired store holds into a new engine, and makes that a group of one.
    async fn convert(
        around: &ReplicaContext,
        files: &CatalogStore,
    ) -> Result<(Stored, Arc<Engine>), Report> {
        let stored = Stored { key: FIRST, shards: 1, generation: Some(1) };
        let path = stored.path(around.store.root()).unwrap_or_default();
        around.store.discard(path.clone()).await;
        let (frame, engine) =
            (frame(files.export()?), around.store.open_engine(GROUP, path.clone(), 1, 0).await?);
        let (written, disk) = (Arc::clone(&engine), Arc::clone(around.store.disk()));
        let write = move || {
            written.append(&[frame]).map_err(|error| error.report())?;
            path.ancestors()
                .skip(1)
                .take(2)
                .try_for_each(|parent| disk.sync_dir(parent))
                .map_err(|error| Report::internal(error.to_string()))
        };
        common::tasks::blocking(write)
            .await
            .map_err(|error| Report::internal(error.to_string()))??;
        Ok((stored, engine))
    }

    /// Runs the replica until `stop`, and serves whenever it leads.
    pub(crate) async fn run(
        &self,
        around: &ReplicaContext,
        stored: Stored,
        engine: Option<Arc<Engine>>,
        peer: Peer,
        stop: &CancellationToken,
    ) -> Result<(), Report> {
        let options = Options { stored, engine, peer, memory_bytes: 0 };
        let service = Replicated { slot: self, around };
        self.replica.run(&around.store, &around.transport, options, &service, stop).await
    }

    /// One term.
    async fn serve(
        &self,
        around: &ReplicaContext,
        replica: &Replica,
        leadership: &Arc<Leadership>,
        stop: &CancellationToken,
    ) -> Result<(), Report> {
        let engine = replica.engine().ok_or_else(|| Report::internal("a leader without data"))?;
        let path = replica.stored().path(around.store.root()).unwrap_or_default();
        let contents = common::tasks::blocking(move || read(&engine, &path))
            .await
            .map_err(|error| Report::internal(error.to_string()))??;
        let sink =
            Arc::new(RaftSink { leadership: Arc::clone(leadership), oracle: Mutex::default() });
        let service = CatalogService::replicated(
            contents,
            Arc::clone(&sink) as Arc<dyn Sink>,
            Arc::clone(&around.clock),
        );
        // The only voter leads at once after a restart, and may have had peers just before.
        let had_members =
            service.state().group(GROUP).is_some_and(|it| it.members.version > (0, 0));
        if had_members && leadership.lease_left().is_zero() {
            tokio::time::sleep(PROMISE_MAX * 5 / 4).await;
        }
        let leader = self.leader_slot.open(
            Serving { service: Arc::clone(&service), sink: Some(sink) },
            Some(Arc::clone(leadership)),
        );
        common::tasks::spawn(
            "watch_workers",
            Arc::clone(&service).watch_workers(leader.ended.clone()),
        );
        around.rebalance(&service, &leader.ended);
        tracing::info!("this node leads the catalog");
        let steered = async {
            let context = around.joined.wait().await;
            let drain = |_| std::future::ready(true).boxed();
            let successor =
                steering::steer(replica, &context.view, &context.leaving, &leader.stays, &drain)
                    .await;
            wait_out(|| service.oracle().end_promises()).await;
            successor
        };
        let successor = tokio::select! {
            biased;
            () = leadership.ended() => None,
            () = stop.cancelled() => None,
            successor = Box::pin(steered) => Some(successor),
        };
        self.leader_slot.close();
        wait_out(|| service.oracle().end_promises()).await;
        service.shut_down();
        _ = tokio::time::timeout(FLUSH_WAIT, leadership.applied(leadership.propose([]))).await;
        leadership.end();
        if let Some(successor) = successor {
            replica.hand_over(successor).await;
        }
        tracing::info!(
            handed_over = successor.is_some(),
            "this node does not lead the catalog any more"
        );
        Ok(())
    }

    /// Whether a node that is leaving has nothing to hand over here.
    pub(crate) fn has_left(&self) -> bool {
        self.replica.get().is_none_or(|replica| !replica.is_leader() || self.leader_slot.stays())
    }

    /// See [`rpc::host_api::HostApi::call_catalog`].
    pub(crate) async fn call(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answer<CatalogReply> {
        let leader = self.leader_slot.current()?;
        let service = &leader.service.service;
        let is_timestamp =
            matches!(call, CatalogCall::Timestamps { .. } | CatalogCall::ReadClock {});
        if let Some(leadership) = leader.leadership.as_ref().filter(|_| !is_timestamp) {
            leadership.room().await.map_err(|_| RpcError::NotLeader(GROUP))?;
        }
        let may_repeat = !matches!(
            call,
            CatalogCall::Sequence {
                call: SequenceCall::GiveBack { .. } | SequenceCall::Set { .. },
                ..
            }
        );
        let reply = match (context.seen.map_or(Ok(()), |seen| service.require_position(seen)), call)
        {
            (Err(error), _) => Err(error.into()),
            (Ok(()), CatalogCall::Propose { base, changes }) => {
                service.propose_once(context.proposal, base, &changes).map(CatalogReply::Propose)
            }
            (Ok(()), CatalogCall::ReadClock {}) => {
                read_clock(service, leader.leadership.as_deref()).await.map(CatalogReply::ReadClock)
            }
            (Ok(()), call) => call.run(service.as_ref()).await,
        };
        match leader.is_committed(is_timestamp).await {
            true => reply,
            false if may_repeat => Err(RpcError::NotLeader(GROUP).into()),
            false => Err(RpcError::LeaderLost(GROUP).into()),
        }
    }

    /// See [`rpc::host_api::HostApi::watch_catalog`].
    pub(crate) async fn watch(&self, context: CatalogContext) -> Answer<UpdateStream> {
        let leader = self.leader_slot.current()?;
        let is_known =
            context.seen.map_or(Ok(()), |seen| leader.service.service.require_position(seen));
        if !leader.is_committed(false).await {
            return Err(RpcError::NotLeader(GROUP).into());
        }
        is_known?;
        let updates = leader
            .service
            .service
            .watch()
            .await?
            .take_until(leader.ended.clone().cancelled_owned());
        let committed = updates.then(move |update| {
            let leader = Arc::clone(&leader);
            async move {
                if leader.is_committed(false).await {
                    update
                } else {
                    Err(RpcError::NotLeader(GROUP).into())
                }
            }
        });
        Ok(committed.boxed())
    }
}

/// The catalog as its replica slot sees it.
struct Replicated<'a> {
    slot: &'a CatalogSlot,
    around: &'a ReplicaContext,
}

impl Service for Replicated<'_> {
    fn serve<'a>(
        &'a self,
        replica: &'a Replica,
        leadership: &'a Arc<Leadership>,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), Report>> {
        Box::pin(self.slot.serve(self.around, replica, leadership, stop))
    }

    /// From the journal and the command line: the process may need this copy in order to join.
    fn addresses(&self) -> Vec<String> {
        let noted = self.around.store.journal().get(CATALOG_ADDRESSES).ok().flatten();
        let mut addresses: Vec<String> = noted.unwrap_or_default();
        let seeds = self.around.seeds.iter().filter(|seed| !addresses.contains(seed));
        let seeds: Vec<String> = seeds.cloned().collect();
        addresses.extend(seeds);
        addresses
    }

    fn keeps_copy(&self) -> bool {
        true
    }
}

impl LeaderService<Serving> {
    /// Waits until what the service has computed so far may be returned: all of it, or only
    /// timestamps.
    async fn is_committed(&self, only_oracle: bool) -> bool {
        if let Some(RaftSink { leadership, oracle }) = self.service.sink.as_deref() {
            let ticket = if only_oracle { *oracle.lock() } else { leadership.propose([]) };
            if leadership.applied(ticket).await.is_err() {
                return false;
            }
            wait_out(|| self.service.service.oracle().overrun()).await;
        }
        self.confirm().await
    }
}

/// The oracle makes no promise while it is ahead of its clock, as it is for a moment when many
/// nodes have taken ids together. They would all call for their timestamps for a while.
async fn read_clock(
    service: &CatalogService,
    leadership: Option<&Leadership>,
) -> Answer<Option<ClockReading>> {
    const ATTEMPTS: u32 = 4;
    let Some(leadership) = leadership else { return Ok(None) };
    for _ in 0..ATTEMPTS {
        if let Some(reading) = service.read_clock_within(|| leadership.lease_left())? {
            return Ok(Some(reading));
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(None)
}

/// Waits until no time is left.
async fn wait_out(left: impl Fn() -> Duration) {
    while let Some(left) = Some(left()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left).await;
    }
}

#[derive(Debug)]
struct RaftSink {
    leadership: Arc<Leadership>,
    /// Of the oracle's last mark.
    oracle: Mutex<Ticket>,
}

impl Sink for RaftSink {
    fn write(&self, entries: Vec<Entry>, moves_oracle: bool) {
        let ticket = self.leadership.propose([frame(entries)]);
        if moves_oracle {
            *self.oracle.lock() = ticket;
        }
    }
}

/// The frame that writes entries of the catalog.
pub(crate) fn frame(entries: Vec<Entry>) -> Frame {
    entries
        .into_iter()
        .map(|Entry { key, value }| {
            (ShardId(0), Record::Metadata { key: format!("{PREFIX}{key}").into(), value })
        })
        .collect()
}

/// The catalog in the engine at that path.
pub(crate) fn read(engine: &Engine, path: &Path) -> Result<Contents, Report> {
    let entries = engine.metadata_with_prefix(ShardId(0), PREFIX.as_bytes()).into_iter();
    Ok(Contents::decode(
        path,
        entries
            .map(|(key, value)| (String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned(), value))
            .collect(),
    )?)
}
