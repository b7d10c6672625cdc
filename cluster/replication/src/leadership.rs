//! One term of a replica as the serving leader of its group.
//!
//! It begins when an entry of its own is applied, and with it everything that earlier leaders had
//! committed. It ends for good when the vote changes, the lease stays lost, a proposal is not known
//! to be committed, or its owner says so. It ends *before* any caller hears of such a failure.
//!
//! While a majority is near, one entry is in flight at a time, and what is proposed meanwhile
//! becomes the next one. Otherwise entries overlap. Callers wait for [room](Leadership::room) in
//! the queue.

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use openraft::type_config::alias;
use rpc::beat::beat;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::simulation::{self, InjectedBug};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::{Instant as _, ServerState};
use storage::Frame;
use tokio::sync::{Mutex, mpsc, watch};
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

use crate::clock::Instant;
use crate::contacts::Contacts;
use crate::machine::Raft;
use crate::pipelining::DEPTH;
use crate::raft::{Metrics, Payload, Types, Vote, is_majority};
use crate::timing::HEARTBEAT;

/// The largest frame: an entry must fit into one message.
pub const FRAME_BYTES_MAX: usize = rpc::MESSAGE_MAX - (8 << 20);
/// An entry takes no further frames beyond this size.
const ENTRY_BYTES: usize = 1 << 20;
/// The queue has room while its frames, with those in flight, have fewer bytes than this.
const QUEUE_BYTES: usize = 32 << 20;
/// Callers that cannot wait may fill it up to this. One more frame ends the term.
const QUEUE_BYTES_MAX: usize = 2 * QUEUE_BYTES + FRAME_BYTES_MAX;
/// A leader whose lease has lapsed for this long and two round trips gives up.
const LEASE_WAIT: Duration = Duration::from_secs(1);
/// Between attempts to propose an entry that Raft refuses.
const PROPOSE_PAUSE: Duration = Duration::from_millis(10);
/// Raft refuses entries until a majority has answered it, and again minutes after the last answer.
/// Entries overlap only this long after a commit, so that none is accepted behind a refused one.
const OVERLAP_TIME: Duration = Duration::from_secs(60);

/// The term has ended. What was proposed and not answered may still be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deposed;

/// A position in the order of a term's proposals.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket(u64);

/// One term as leader.
pub struct Leadership {
    term: Arc<Term>,
    /// The ticket of the last frame that was queued, and the queue of frames with their sizes.
    queue: parking_lot::Mutex<(Ticket, mpsc::UnboundedSender<(Frame, usize)>)>,
    applied: watch::Receiver<Ticket>,
}

struct Term {
    raft: Raft,
    metrics: alias::WatchReceiverOf<Types, Metrics>,
    vote: Vote,
    contacts: watch::Receiver<Contacts>,
    /// Of the frames that are proposed and not applied.
    queued_bytes: AtomicUsize,
    ended: CancellationToken,
}

impl std::fmt::Debug for Leadership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leadership").field("vote", &self.term.vote).finish_non_exhaustive()
    }
}

impl Leadership {
    /// Begins a term under a vote that Raft has committed for this replica.
    pub(crate) async fn begin(
        raft: Raft,
        vote: Vote,
        contacts: watch::Receiver<Contacts>,
        proposing: &Arc<Mutex<()>>,
        ended: CancellationToken,
    ) -> Result<Arc<Self>, Deposed> {
        let proposing = Arc::clone(proposing).lock_owned().await;
        let term = Arc::new(Term {
            metrics: raft.metrics(),
            raft,
            vote,
            contacts,
            queued_bytes: AtomicUsize::new(0),
            ended,
        });
        let ((queue, frames), (applied_sender, applied)) =
            (mpsc::unbounded_channel(), watch::channel(Ticket::default()));
        let running = Arc::clone(&term);
        common::tasks::spawn("leadership", async move {
            let _proposing = proposing;
            let _end = running.ended.clone().drop_guard();
            tokio::select! {
                biased;
                () = running.ended.cancelled() => {}
                () = running.watch_lease() => {}
                _ = running.propose_all(frames, applied_sender) => {}
            }
        });
        let leadership = Arc::new(Self { term, queue: (Ticket::default(), queue).into(), applied });
        let first = leadership.propose([Frame::new()]);
        if !simulation::has_bug(InjectedBug::LeaderServesEarly) {
            leadership.applied(first).await?;
        }
        telemetry::metrics::METRICS.raft_terms.inc();
        Ok(leadership)
    }

    /// Whether the queue has room for another frame.
    pub fn has_room(&self) -> bool {
        self.term.queued_bytes.load(Ordering::SeqCst) < QUEUE_BYTES
    }

    /// Waits until it has.
    pub async fn room(&self) -> Result<(), Deposed> {
        if self.has_room() || self.applied.clone().wait_for(|_| self.has_room()).await.is_ok() {
            return Ok(());
        }
        self.end();
        Err(Deposed)
    }

    /// Queues frames after all earlier ones. Each takes effect as a whole. The ticket stands for
    /// them and all earlier ones.
    pub fn propose(&self, frames: impl IntoIterator<Item = Frame>) -> Ticket {
        let (last, queue) = &mut *self.queue.lock();
        for frame in frames {
            last.0 += 1;
            let bytes = storage::body_bound(&frame);
            if self.term.queued_bytes.fetch_add(bytes, Ordering::SeqCst) > QUEUE_BYTES_MAX {
                self.end();
            }
            // After the end of the term the ticket is never applied.
            if !self.term.ended.is_cancelled() {
                _ = queue.send((frame, bytes));
            }
        }
        *last
    }

    /// Waits until the frames up to a ticket are committed, and applied to this replica's engine.
    pub async fn applied(&self, ticket: Ticket) -> Result<(), Deposed> {
        if *self.applied.borrow() >= ticket
            || self.applied.clone().wait_for(|applied| *applied >= ticket).await.is_ok()
        {
            return Ok(());
        }
        self.end();
        Err(Deposed)
    }

    /// Succeeds if no other replica has led the group up to this call. It waits, for a short while,
    /// for a lease that has lapsed.
    pub async fn confirm(&self) -> Result<(), Deposed> {
        if self.has_lease() {
            return Ok(());
        }
        let mut changes = self.term.contacts.clone();
        while !self.has_lease() {
            self.term
                .ended
                .run_until_cancelled(changes.changed())
                .await
                .and_then(Result::ok)
                .ok_or(Deposed)?;
        }
        Ok(())
    }

    /// Whether the term goes on, and no other replica can have been elected.
    pub fn has_lease(&self) -> bool {
        // In this order: a handover begins only after the end of the term.
        self.term.has_lease() && !self.term.ended.is_cancelled()
    }

    /// For how long the promises of other replicas rule out another leader, even if this one
    /// restarts. The only voter has none.
    pub fn lease_left(&self) -> Duration {
        let metrics = self.term.metrics.borrow_watched();
        let members = &metrics.membership_config;
        if is_majority(members, |id| id == metrics.id) || !self.term.is_current(&metrics) {
            return Duration::ZERO;
        }
        let end = self.term.contacts.borrow().lease_end(self.term.vote.leader_id, members);
        end.map_or(Duration::ZERO, |end| end - Instant::now())
    }

    /// The round trip to the most distant member that answers.
    pub fn round_trip(&self) -> Duration {
        self.term.contacts.borrow().worst_latency().round_trip
    }

    /// The round trip to a majority, if that is so far away that entries overlap.
    pub fn distance(&self) -> Option<Duration> {
        self.term.distance()
    }

    /// Ends the term.
    pub fn end(&self) {
        self.term.ended.cancel();
    }

    /// Waits for the end of the term.
    pub fn ended(&self) -> WaitForCancellationFuture<'_> {
        self.term.ended.cancelled()
    }

    /// A token that is cancelled at the end of the term.
    pub fn token(&self) -> CancellationToken {
        self.term.ended.child_token()
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        self.end();
    }
}

impl Term {
    fn is_current(&self, metrics: &Metrics) -> bool {
        // The metrics have the vote as it is on the disk, where it may not be committed yet.
        metrics.vote.leader_id == self.vote.leader_id
            && metrics.state == ServerState::Leader
            && metrics.running_state.is_ok()
    }

    /// The only voter needs no promise.
    fn has_lease(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let members = &metrics.membership_config;
        let is_promised = is_majority(members, |id| id == metrics.id)
            || self.contacts.borrow().has_lease(self.vote.leader_id, members, Instant::now());
        (is_promised && self.is_current(&metrics))
            || simulation::has_bug(InjectedBug::LeaseNeverExpires)
    }

    fn distance(&self) -> Option<Duration> {
        let metrics = self.metrics.borrow_watched();
        self.contacts.borrow().distance(&metrics.membership_config)
    }

    /// Returns when the vote has changed, or the lease has lapsed for too long.
    async fn watch_lease(&self) {
        let limit = || LEASE_WAIT + self.contacts.borrow().worst_latency().allowing(2, 0);
        let mut looks = 0;
        while self.is_current(&self.metrics.borrow_watched()) && HEARTBEAT * looks < limit() {
            beat(HEARTBEAT).await;
            // Looks are counted, and not time: a process that stood still may find that nobody has
            // missed it.
            looks = if self.has_lease() { 0 } else { looks + 1 };
        }
    }

    async fn propose_all(
        &self,
        mut frames: mpsc::UnboundedReceiver<(Frame, usize)>,
        applied: watch::Sender<Ticket>,
    ) -> Result<(), Deposed> {
        let (mut overlapping, mut committed) = (FuturesOrdered::new(), None::<Instant>);
        loop {
            let (count, bytes) = tokio::select! {
                biased;
                Some(written) = overlapping.next() => written?,
                Some(first) = frames.recv(), if overlapping.len() < DEPTH => {
                    let (payload, size) = entry_from(first, &mut frames);
                    let may_overlap = self.distance().is_some()
                        && committed.is_some_and(|at| at.elapsed() < OVERLAP_TIME);
                    if may_overlap || !overlapping.is_empty() {
                        let written = self.submit(payload).await?;
                        overlapping.push_back(async move {
                            written.await?.then_some(size).ok_or(Deposed)
                        });
                        continue;
                    }
                    while !self.submit(payload.clone()).await?.await? {
                        tokio::time::sleep(PROPOSE_PAUSE).await;
                    }
                    size
                }
                else => return Ok(()),
            };
            committed = Some(Instant::now());
            self.queued_bytes.fetch_sub(bytes, Ordering::SeqCst);
            applied.send_modify(|applied| applied.0 += count);
        }
    }

    /// Gives Raft an entry. What it returns says whether that is applied, or else was refused.
    async fn submit(
        &self,
        payload: Payload,
    ) -> Result<impl Future<Output = Result<bool, Deposed>>, Deposed> {
        // An entry that no majority hears of would leave its outcome open for no reason.
        let mut changes = self.contacts.clone();
        while !self.has_lease() {
            changes.changed().await.map_err(|_| Deposed)?;
        }
        let (responder, written) = ProgressResponder::complete_only();
        self.raft
            .write(payload)
            .with_leader(self.vote.leader_id)
            .responder(responder)
            .await
            .map_err(|_| Deposed)?;
        Ok(async move {
            match written.await {
                Ok(Ok(_)) => Ok(true),
                // Under the same vote Raft discards nothing: no majority has answered it yet.
                Ok(Err(ClientWriteError::ForwardToLeader(_)))
                    if self.is_current(&self.metrics.borrow_watched()) =>
                {
                    Ok(false)
                }
                Ok(Err(_)) | Err(_) => Err(Deposed),
            }
        })
    }
}

/// An entry of a frame and those that are queued behind it, with their number and their bytes.
fn entry_from(
    first: (Frame, usize),
    frames: &mut mpsc::UnboundedReceiver<(Frame, usize)>,
) -> (Payload, (u64, usize)) {
    let (mut body, mut count, mut bytes, mut next) = (Vec::new(), 0, 0, Some(first));
    while let Some((frame, size)) = next {
        storage::encode_body(&frame, &mut body);
        (count, bytes) = (count + 1, bytes + size);
        next = if body.len() < ENTRY_BYTES { frames.try_recv().ok() } else { None };
    }
    (Payload(body.into()), (count, bytes))
}

#[cfg(test)]
mod tests;
