//! Messages to the other replicas of a group.

use openraft::type_config::alias;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, ReplicaId, WorkerId};
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{LogIdOptionExt, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use rpc::error::RpcError;
use rpc::host_api::{ReplicaMessage, Transport};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::contacts::Contacts;
use crate::machine::{Data, Machine};
use crate::notices::{Announced, without_notices};
use crate::pipelining::in_order;
use crate::progress::Progress;
use crate::raft::{LeaderId, LogId, Peer, SnapshotMeta, Types, Vote, pack, unpack};
use crate::retention::Retention;
use crate::snapshots::{self, Turn};
use crate::thrift::Thrift;
use crate::timing::STALL;
use crate::wire::{AppendReply, Candidacy};

/// Entries for a member that answers no heartbeats wait so long, or until it does. Each attempt
/// costs the leader a read of its journal and a connection.
const SILENT_PAUSE: Duration = Duration::from_secs(1);
/// A message is given up after this long, a round trip, and one second for each so many bytes.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(2);
const BYTES_PER_SECOND_MIN: usize = 1 << 20;
/// Entries get up to this much longer on a link that has proved to be slower.
const EXTRA_WAIT_MAX: Duration = Duration::from_secs(60);

type Sent<T> = Result<T, RPCError<Types>>;

/// The body of a [`ReplicaMessage`]. Each has its own kind of answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Append(AppendEntriesRequest<Types>),
    Vote(Candidacy),
    PreVote(Candidacy),
    Transfer(TransferLeaderRequest<Types>),
    /// Chunks are numbered from 0 within a transfer.
    Chunk {
        transfer: u64,
        number: u64,
        bytes: Bytes,
    },
    Install {
        transfer: u64,
        vote: Vote,
        meta: SnapshotMeta,
    },
    Progress(Progress),
    /// Would the replica take the leadership?
    MayLead,
    /// That replica is not where the membership says. Without a leader, nobody else could say so.
    Moved(u64, Peer),
    /// Asks for a promise of that length, or only for an answer. Since protocol 6.
    Heartbeat {
        leader: LeaderId,
        promise: Option<Duration>,
    },
    /// Asks for a chunk of a snapshot that includes the entry `needed`. Since protocol 6.
    Fetch {
        transfer: u64,
        number: u64,
        needed: Option<LogId>,
    },
    /// Asks which table files an interrupted snapshot has left. Since protocol 17.
    HeldFiles,
    /// As [`Self::Fetch`] of the first chunk, by a replica with such files. Since protocol 17.
    Resume {
        transfer: u64,
        needed: Option<LogId>,
        held: Bytes,
    },
}

/// The answer to [`Message::Heartbeat`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HeartbeatReply {
    pub(crate) promised: Option<Duration>,
    /// How long the member's journal takes to sync.
    pub(crate) sync: Duration,
    /// The last entry that it has applied. Since protocol 9.
    #[serde(default)]
    pub(crate) applied: Option<u64>,
}

/// The way to the other replicas of one group.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) group: GroupId,
    pub(crate) transport: Arc<dyn Transport>,
    /// Where the catalog says that workers are; for others the membership has the address.
    pub(crate) addresses: Mutex<HashMap<WorkerId, String>>,
    /// Where workers have said that they are, for as long as they answer there.
    pub(crate) moved: Mutex<HashMap<WorkerId, String>>,
    pub(crate) contacts: watch::Sender<Contacts>,
    pub(crate) retention: Mutex<Retention>,
    /// Raft was asked to purge the entries below this index.
    pub(crate) given_up: AtomicU64,
}

/// The time that a message of so many bytes is given beside its round trip.
pub(crate) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64)
}

impl Links {
    pub(crate) fn new(group: GroupId, transport: Arc<dyn Transport>) -> Self {
        let (addresses, moved, contacts, retention, given_up) = Default::default();
        Self { group, transport, addresses, moved, contacts, retention, given_up }
    }

    /// Where a member is called.
    pub(crate) fn address_of(&self, peer: &Peer) -> String {
        let moved = self.moved.lock().get(&peer.worker).cloned();
        let listed = || self.addresses.lock().get(&peer.worker).cloned();
        moved.or_else(listed).unwrap_or_else(|| peer.address.clone())
    }

    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        to: u64,
        peer: &Peer,
        message: &Message,
        wait: Duration,
    ) -> Result<T, Report> {
        let address = self.address_of(peer);
        let host = self.transport.host(&address)?;
        let body = pack(message);
        let round_trip = self.contacts.borrow().latency(to).round_trip;
        let wait = wait + round_trip + transfer_time(body.len());
        let answer = tokio::time::timeout(
            wait,
            host.deliver(ReplicaMessage { group: self.group, to: ReplicaId(to), body }),
        )
        .await;
        if !matches!(answer, Ok(Ok(_))) {
            self.moved.lock().retain(|worker, at| *worker != peer.worker || *at != address);
        }
        unpack(&answer.map_err(|_| {
            Report::new(
                SqlState::CONNECTION_FAILURE,
                format!("worker {} does not answer", peer.worker),
            )
        })??)
    }
}

/// Raft's way to the others.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) links: Arc<Links>,
    pub(crate) machine: Arc<Machine>,
}

/// Its way to one of them.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) network: Network,
    pub(crate) to: u64,
    pub(crate) peer: Peer,
    thrift: Arc<Mutex<Thrift>>,
    announced: Arc<Mutex<Announced<Option<LogId>>>>,
    /// What entries are given beyond the usual time, after earlier ones have needed more.
    extra_wait: Arc<Mutex<Duration>>,
    pub(crate) turn: Turn,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, peer: &Peer) -> Link {
        let (thrift, announced, extra_wait, turn) = Default::default();
        Link { network: self.clone(), to, peer: peer.clone(), thrift, announced, extra_wait, turn }
    }
}

impl Link {
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        message: Message,
        wait: Duration,
    ) -> Result<T, Report> {
        self.network.links.send(self.to, &self.peer, &message, wait).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        message: Message,
        disk_time: Duration,
    ) -> Result<T, RPCError<Types>> {
        self.send(message, ANSWER_WAIT + disk_time)
            .await
            .map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    async fn append(&self, request: AppendEntriesRequest<Types>) -> Sent<AppendResult<Types>> {
        let (before, last) = (request.prev_log_id, request.last_log_id());
        self.send_entries(request).await?.result(before, last).ok_or_else(|| {
            let error = Report::internal("the member reports a conflict at the start of the log");
            RPCError::Unreachable(Unreachable::new(&error))
        })
    }

    async fn send_entries(&self, request: AppendEntriesRequest<Types>) -> Sent<AppendReply> {
        let links = &self.network.links;
        let is_silent = |contacts: &Contacts| contacts.is_silent(self.to);
        if is_silent(&links.contacts.borrow()) {
            let mut changes = links.contacts.subscribe();
            let answers = async { changes.wait_for(|contacts| !is_silent(contacts)).await.is_ok() };
            _ = tokio::time::timeout(SILENT_PAUSE, answers).await;
        }
        if links.contacts.borrow().is_muted {
            let error = Report::from(RpcError::NotLeader(links.group));
            return Err(RPCError::Unreachable(Unreachable::new(&error)));
        }
        // The follower may have to write a vote and a truncation first.
        let disk_time = links.contacts.borrow().latency(self.to).allowing(0, 3);
        if request.entries.is_empty() {
            return self.call(Message::Append(request), disk_time).await;
        }
        let (sent, extra) = (Instant::now(), *self.extra_wait.lock());
        let answer = self.call(Message::Append(request), disk_time + extra).await;
        // Entries that time out while heartbeats are answered would do so again and again.
        let (took, is_heard) = (sent.elapsed(), !is_silent(&links.contacts.borrow()));
        *self.extra_wait.lock() = match &answer {
            Ok(_) => extra.min(2 * took),
            Err(_) if !is_heard => Duration::ZERO,
            Err(_) if took >= ANSWER_WAIT + extra => EXTRA_WAIT_MAX.min(2 * took),
            Err(_) => extra,
        };
        answer
    }

    async fn append_in_stream(
        &self,
        mut request: AppendEntriesRequest<Types>,
    ) -> Sent<AppendResult<Types>> {
        let before = request.prev_log_id;
        let (last, sent) = (request.entries.last().map(|entry| entry.log_id), Instant::now());
        // Raft postpones a purge while any stream needs an entry, however far that one lags. After
        // a failure it purges, and sends a snapshot.
        let given_up = self.network.links.given_up.load(Ordering::Relaxed);
        if last.is_some() && before.next_index() < given_up {
            let error = Report::internal("the member lags by more than the log keeps");
            return Err(RPCError::Unreachable(Unreachable::new(&error)));
        }
        // Raft sends a notice only of a commit that comes after the request.
        if request.leader_commit < last {
            request.leader_commit =
                self.announced.lock().beside_entries(request.leader_commit, sent);
        }
        let answer = self.append(request).await?;
        if last.is_some() {
            self.thrift.lock().note(sent, self.network.machine.applied() >= last);
        }
        Ok(answer)
    }

    /// Requests are made when they are taken, so a later one has more entries.
    fn thriftily<R>(&self, requests: impl Stream<Item = R> + Unpin) -> impl Stream<Item = R> {
        futures::stream::unfold(requests, move |mut requests| async move {
            let until = self.thrift.lock().paused_until();
            if let Some(until) = until {
                tokio::time::sleep_until(until).await;
            }
            Some((requests.next().await?, requests))
        })
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Data;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        self.append(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Sent<BoxStream<'s, Sent<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let link = &*self;
        let send = move |request| link.append_in_stream(request).boxed();
        let requests = without_notices(requests, |request| request.entries.is_empty(), send);
        let answers = in_order(
            link.thriftily(requests.boxed()).boxed(),
            send,
            move || link.network.links.contacts.borrow().latency(link.to).is_distant(),
            |answer| matches!(answer, Ok(Err(AppendError::Conflict { .. }))),
        );
        std::future::ready(Ok(answers.boxed())).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(Message::Vote(request.into()), STALL).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(Message::Transfer(request), STALL).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        asked: alias::SnapshotOf<Types, Data>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = Box::pin(snapshots::send(self, vote, asked.meta.last_log_id)) => {
                sent.map_err(|error| Unreachable::new(&error).into())
            }
        }
    }
}
