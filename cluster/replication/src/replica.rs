//! One copy of a group: its Raft instance, its engine, and its answers to the other copies.

mod elections;
mod heartbeats;
pub(crate) mod members;
mod obstacles;
mod receiving;
mod repair;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{LogPosition, Timestamp, WorkerId};
use common::simulation::{self, InjectedBug};
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, LogIdOptionExt, RaftLogReader, ServerState};
use parking_lot::Mutex;
use rpc::beat::beat;
use rpc::error::RpcError;
use rpc::host_api::{Closed, Transport};
use storage::Engine;
use tokio_util::sync::CancellationToken;

use self::members::Commits;
use self::obstacles::Vigil;
use crate::clock::Instant;
use crate::leadership::Leadership;
use crate::log_store::LogStore;
use crate::machine::{Handle, Machine, Raft};
use crate::network::{Links, Message, Network};
use crate::progress::{Announced, Progress};
use crate::promise::Promise;
use crate::raft::{self, LeaderId, Metrics, Peer, blocking, pack, unpack};
use crate::rebuild::Outgoing;
use crate::retention::Kept;
use crate::snapshots::Incoming;
use crate::store::{ReplicaKey, Store, Stored};
use crate::timing::PROMISE_MAX;
use crate::wire::AppendReply;

/// Between syncs of the engine, after each of which the log is trimmed.
const TRIM: Duration = Duration::from_secs(1);
/// A replica keeps entries of so many engine segments for a follower that lags, and
/// [more](crate::retention) for the receiver of a snapshot.
const KEPT_SEGMENTS: u64 = 4;
/// A follower keeps entries for this many rounds of trimming: it may be elected, and another may
/// lag a little.
const FOLLOWER_ROUNDS: usize = 10;
/// One in so many announcements carries the decisions.
const DECISIONS_EVERY: u64 = 12;
const ANNOUNCE_WAIT: Duration = Duration::from_millis(500);

/// How to open a replica.
#[derive(Debug)]
pub struct Options {
    pub stored: Stored,
    /// Its engine, if that is open already.
    pub engine: Option<Arc<Engine>>,
    /// This process, as a group that it founds lists it.
    pub peer: Peer,
    /// For its memtables and caches.
    pub memory_bytes: usize,
}

/// One copy of a group.
pub struct Replica {
    key: ReplicaKey,
    peer: Peer,
    raft: Raft,
    machine: Arc<Machine>,
    log: LogStore,
    links: Arc<Links>,
    opened: Instant,
    promise: Mutex<Promise>,
    /// Signals a heartbeat.
    heard: tokio::sync::Notify,
    /// The term for which it sends no more heartbeats.
    resigned: Mutex<Option<LeaderId>>,
    /// It does not want to lead any more.
    is_leaving: AtomicBool,
    /// Held by whoever writes the directory of the next generation. An error is that of the latest
    /// chunk, whose sender has not heard of it yet.
    incoming: Arc<tokio::sync::Mutex<Option<Result<Incoming, Report>>>>,
    /// When it last got a part of a snapshot, unless nothing can be left of that.
    received: Mutex<Option<Instant>>,
    outgoing: tokio::sync::Mutex<Option<Outgoing>>,
    announced: Mutex<Announced>,
    announcements: AtomicU64,
    next_progress: Mutex<Option<Message>>,
    commits: Mutex<Commits>,
    vigil: Mutex<Vigil>,
    /// Where members may be, beside the addresses that the membership has.
    seeds: Mutex<Vec<String>>,
    /// Held by the task of a [`Leadership`], so that no proposal of one term comes after the first
    /// entry of the next.
    proposing: Arc<tokio::sync::Mutex<()>>,
    stop: CancellationToken,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Replica {
    /// Opens a replica that the store has. An engine that belongs to no group yet founds one, with
    /// this replica as its only member.
    ///
    /// The future is boxed so that this crate compiles it, with all of `openraft`, and not each
    /// caller.
    #[inline(never)]
    pub fn open(
        store: &Arc<Store>,
        transport: Arc<dyn Transport>,
        options: Options,
    ) -> BoxFuture<'_, Result<Arc<Self>, Report>> {
        Box::pin(Self::start(store, transport, options))
    }

    async fn start(
        store: &Arc<Store>,
        transport: Arc<dyn Transport>,
        options: Options,
    ) -> Result<Arc<Self>, Report> {
        let Options { stored, engine, peer, memory_bytes } = options;
        let (key, machine) =
            (stored.key, Machine::open(Arc::clone(store), stored, engine, memory_bytes).await?);
        if stored.generation.is_some() && machine.applied().is_none() {
            machine.seed(peer.clone(), 1, 0, Vec::new()).await?;
        }
        let mut log = store.log(key)?;
        if let Some(applied) = machine.applied() {
            log.continue_from(applied).await.map_err(failure)?;
        }
        let vote = log.read_vote().await.map_err(failure)?.map(|vote| vote.leader_id);
        let has_led_alone = vote.is_some_and(|vote| vote.node_id == key.id.0)
            && machine.membership().voter_ids().eq([key.id.0])
            && log.last_id() == machine.applied();
        // Otherwise it may have given a promise before its restart.
        let is_free = has_led_alone || simulation::has_bug(InjectedBug::VotesAfterRestart);
        let links = Arc::new(Links::new(key.group, transport));
        let network = Network { links: Arc::clone(&links), machine: Arc::clone(&machine) };
        let config = Arc::new(raft::config().validate().map_err(failure)?);
        let raft = Box::pin(Raft::new(
            key.id.0,
            config,
            network,
            log.clone(),
            Handle(Arc::clone(&machine), log.clone()),
        ))
        .await
        .map_err(failure)?;
        let (is_leaving, incoming, announced, announcements, commits, proposing, stop) =
            Default::default();
        let opened = Instant::now();
        let replica = Arc::new(Self {
            key,
            peer,
            raft,
            machine,
            log,
            links,
            opened,
            promise: Promise::new(vote, if is_free { opened } else { opened + PROMISE_MAX }).into(),
            heard: tokio::sync::Notify::new(),
            resigned: Mutex::default(),
            vigil: Mutex::default(),
            seeds: Mutex::default(),
            next_progress: Mutex::default(),
            outgoing: tokio::sync::Mutex::default(),
            is_leaving,
            incoming,
            received: Mutex::new(Some(opened)),
            announced,
            announcements,
            commits,
            proposing,
            stop,
        });
        common::tasks::spawn("replica", Arc::clone(&replica).run());
        Ok(replica)
    }

    /// Its background work. A failure of Raft stops the process, unless the cause may be damage
    /// that another copy can repair.
    async fn run(self: Arc<Self>) {
        let tended = async {
            let Err(error) = self.tend().await else { return };
            let error =
                Report::new(error.sqlstate, format!("replica {} has failed: {error}", self.key));
            if self.damage().is_some() && self.peers().len() > 1 {
                tracing::error!(%error, "a damaged copy is stopped until it is rebuilt");
            } else {
                self.machine.store.journal().fail(error);
            }
        };
        let scrubbed = self.machine.store.scrubber.run(|| self.engine());
        let work =
            futures::future::join4(self.keep_a_leader(), tended, scrubbed, self.watch_room());
        self.stop.run_until_cancelled(Box::pin(work)).await;
    }

    /// Its name.
    pub fn key(&self) -> ReplicaKey {
        self.key
    }

    /// What the store has of it.
    pub fn stored(&self) -> Stored {
        *self.machine.stored.lock()
    }

    /// Its engine: none before its first snapshot, and another after each one.
    pub fn engine(&self) -> Option<Arc<Engine>> {
        self.machine.engine.load_full()
    }

    /// Why it cannot write to its disk, if so.
    pub fn problem(&self) -> Option<String> {
        let of_entries = self.machine.problem.lock().clone();
        of_entries
            .or_else(|| self.machine.store.journal().problem())
            .or_else(|| self.lack_of_room())
    }

    /// Gives its engine another memory budget.
    pub fn set_memory(&self, bytes: usize) {
        self.engine().inspect(|engine| self.machine.store.set_memory(engine, bytes));
    }

    /// Says where workers are now.
    pub fn set_addresses(&self, addresses: HashMap<WorkerId, String>) {
        *self.links.addresses.lock() = addresses;
    }

    /// Waits until this replica leads and has applied all that was committed before. One term at a
    /// time.
    pub async fn lead(&self) -> Arc<Leadership> {
        let mut changes = self.raft.server_metrics();
        loop {
            let vote = Some(changes.borrow_watched().clone())
                .filter(|now| now.state == ServerState::Leader)
                .map(|now| now.vote);
            match vote {
                Some(vote) => match Leadership::begin(
                    self.raft.clone(),
                    vote,
                    self.links.contacts.subscribe(),
                    &self.proposing,
                    self.stop.child_token(),
                )
                .await
                {
                    Ok(leadership) => return leadership,
                    Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                },
                None if changes.changed().await.is_ok() => {}
                None => std::future::pending().await,
            }
        }
    }

    /// Whether Raft has it as the leader, whether or not it serves.
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    /// From now on it does not campaign, and declines a handover.
    pub fn leave(&self) {
        self.is_leaving.store(true, Ordering::SeqCst);
    }

    /// Sends all members a closed timestamp that this replica has confirmed as their leader, and
    /// its horizons.
    pub async fn announce(&self, closed: Timestamp) {
        let message = self.progress(closed).map(Arc::new);
        let members = self.metrics(|now| Arc::clone(&now.membership_config));
        let send =
            |(id, peer): (&u64, &Peer)| self.send_progress(*id, peer.clone(), message.clone());
        futures::future::join_all(members.nodes().map(send)).await;
    }

    /// The same with the next heartbeats.
    pub fn announce_with_heartbeats(&self, closed: Timestamp) {
        *self.next_progress.lock() = self.progress(closed);
    }

    fn progress(&self, closed: Timestamp) -> Option<Message> {
        let (engine, applied) = self.engine().zip(self.machine.applied())?;
        let with_decisions =
            self.announcements.fetch_add(1, Ordering::Relaxed).is_multiple_of(DECISIONS_EVERY);
        let progress = Progress::of(&engine, applied.index, closed, with_decisions);
        self.announced.lock().add(progress.clone(), applied.index, None);
        Some(Message::Progress(progress))
    }

    async fn send_progress(&self, to: u64, peer: Peer, message: Option<Arc<Message>>) {
        if let Some(message) = message.filter(|_| to != self.key.id.0) {
            _ = self.links.send::<()>(to, &peer, &message, ANNOUNCE_WAIT).await;
        }
    }

    /// The snapshots that it can serve without a leader.
    pub fn closed(&self) -> Option<Closed> {
        let (engine, applied) = (self.engine()?, self.machine.applied()?);
        let follower = (!self.raft.is_leader()).then_some(&*engine);
        let mut announced = self.announced.lock();
        announced.advance(applied.index, follower);
        announced.closed(&engine)
    }

    /// Answers a message of another replica.
    pub fn handle<'a>(self: &'a Arc<Self>, body: &'a [u8]) -> BoxFuture<'a, Result<Bytes, Report>> {
        Box::pin(async move {
            if self.metrics(|now| now.running_state.is_err()) {
                return Err(RpcError::Stopping.into());
            }
            Ok(match unpack(body)? {
                Message::Append(request) => {
                    self.follow(request.vote.leader_id)?;
                    self.machine.hold_new_log();
                    let result = self.raft.append_entries(request).await.map_err(stopped)?;
                    pack(&AppendReply::from(result))
                }
                Message::Heartbeat { leader, promise } => {
                    pack(&self.answer_heartbeat(leader, promise))
                }
                Message::Vote(request) => pack(&self.answer_vote(request).await?),
                Message::PreVote(request) => pack(&self.answer_poll(&request)),
                Message::Transfer(request) => pack(&self.answer_transfer(request).await?),
                Message::Fetch { transfer, number, needed } => {
                    pack(&self.answer_fetch(transfer, number, needed, &[]).await?)
                }
                Message::Resume { transfer, needed, held } => {
                    pack(&self.answer_fetch(transfer, 0, needed, &held).await?)
                }
                Message::Progress(progress) => {
                    if let Some((engine, applied)) =
                        self.engine().zip(self.machine.applied()).filter(|_| !self.raft.is_leader())
                    {
                        self.announced.lock().add(progress, applied.index, Some(&engine));
                    }
                    pack(&())
                }
                Message::MayLead => pack(&self.may_lead()),
                Message::Moved(id, peer) => pack(&self.note_moved(id, peer).await),
                // In a task: the files must not change hands while work on them goes on for a
                // caller that has gone.
                message
                @ (Message::HeldFiles | Message::Chunk { .. } | Message::Install { .. }) => {
                    common::tasks::spawn("snapshot", Arc::clone(self).receive(message))
                        .await
                        .map_err(failure)??
                }
            })
        })
    }

    fn metrics<T>(&self, read: impl FnOnce(&Metrics) -> T) -> T {
        read(&self.raft.metrics().borrow_watched())
    }

    /// Trims its log every second. Returns why Raft has stopped.
    async fn tend(&self) -> Result<(), Report> {
        let mut durable = VecDeque::new();
        loop {
            beat(TRIM).await;
            self.metrics(|now| now.running_state.clone()).map_err(failure)?;
            durable.push_back(self.metrics(|now| now.snapshot.index()));
            let long_ago =
                if durable.len() > FOLLOWER_ROUNDS { durable.pop_front().flatten() } else { None };
            self.trim(long_ago).await?;
            self.drop_idle_export();
            self.drop_idle_import();
            // A follower must know of its obstacles before it is asked.
            _ = self.obstacle();
            self.announce_address().await;
        }
    }

    /// Purges the entries that the engine has durably and that no member needs, or that are too
    /// many to keep for one.
    async fn trim(&self, long_ago: Option<u64>) -> Result<(), Report> {
        let now = self.metrics(Metrics::clone);
        let Some(engine) = self.engine() else { return Ok(()) };
        // The log must reach back to the snapshot that is being fetched.
        if engine.damage().is_some() && self.incoming.try_lock().is_err() {
            return Ok(());
        }
        let matched = now
            .replication
            .as_ref()
            .map(|members| members.values().map(LogIdOptionExt::index).min().flatten());
        let usual_bytes = engine.segment_bytes() * KEPT_SEGMENTS;
        let kept = self.links.retention.lock().review(
            usual_bytes,
            |id| now.replication.as_ref()?.get(&id)?.index(),
            |index| self.log.bytes_after(index) as u64,
        );
        let mut up_to = matched.unwrap_or(long_ago).max(self.excess(usual_bytes));
        if let Some(Kept { after, bytes_max }) = kept {
            up_to = up_to.min(Some(after)).max(self.excess(bytes_max));
        }
        if let Some(up_to) =
            up_to.min(now.snapshot.index()).filter(|up_to| Some(*up_to) > now.purged.index())
        {
            self.raft.trigger().purge_log(up_to).await.map_err(failure)?;
            self.links.given_up.fetch_max(up_to + 1, Ordering::Relaxed);
        }
        if now.snapshot < now.last_applied {
            self.raft.trigger().snapshot().await.map_err(failure)?;
        }
        Ok(())
    }

    /// The last of the entries that must go if the log is to have so many bytes.
    fn excess(&self, bytes: u64) -> Option<u64> {
        // A few old entries of an idle group must not keep the journal's segments either.
        let end = self.machine.store.journal().engine().log_end();
        let oldest = LogPosition(end.0.saturating_sub(4 * bytes));
        self.log.excess(usize::try_from(bytes).unwrap_or(usize::MAX), oldest)
    }

    /// Stops it. With `checkpoint` its engine is closed so that the next opening has nothing to
    /// recover.
    pub async fn close(&self, checkpoint: bool) {
        self.stop.cancel();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(replica = %self.key, %error, "Raft did not stop cleanly");
        }
        drop(self.incoming.lock().await.take());
        drop(self.outgoing.lock().await.take());
        let Some(engine) = self.engine() else { return };
        let closed = blocking(move || {
            engine.stop();
            if checkpoint { engine.shut_down() } else { Ok(()) }
        });
        if let Err(error) = closed.await {
            tracing::error!(replica = %self.key, %error, "the storage was not closed cleanly");
        }
    }
}

fn failure(error: impl std::fmt::Display) -> Report {
    Report::new(SqlState::IO_ERROR, error.to_string())
}

fn stopped<E>(_: E) -> Report {
    RpcError::Stopping.into()
}
