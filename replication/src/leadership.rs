//! One term of a replica as the serving leader of its group.
//!
//! It begins when an entry of its own is applied, and with it everything that earlier leaders had
//! committed. It ends for good when the vote changes, the lease stays lost, a proposal is not known
//! to be committed, or its owner says so. It ends *before* any caller hears of such a failure.
//!
//! One entry is in flight at a time, and what is proposed meanwhile becomes the next one. The queue
//! is bounded by the callers, who each wait.

use openraft::type_config::alias;
use std::sync::Arc;
use std::time::Duration;

use common::simulation::{self, InjectedBug};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::{Instant, ServerState};
use storage::Frame;
use tokio::sync::{Mutex, mpsc, watch};
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

use crate::clock::{TICK, tick_after};
use crate::machine::Raft;
use crate::raft::{LEASE, Metrics, Payload, Types, Vote};

/// The largest frame: an entry must fit into one message.
pub const FRAME_BYTES_MAX: usize = rpc::grpc::MESSAGE_MAX - (8 << 20);
/// An entry takes no further frames beyond this size.
const ENTRY_BYTES: usize = 1 << 20;
/// A leader whose lease has lapsed for this long gives up.
const LEASE_WAIT: Duration = Duration::from_secs(1);
/// Between attempts to propose without a lease.
const PROPOSE_PAUSE: Duration = Duration::from_millis(10);

/// The term has ended. What was proposed and not answered may still be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deposed;

/// A position in the order of a term's proposals.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket(u64);

/// One term as leader.
pub struct Leadership {
    term: Arc<Term>,
    /// The ticket of the last frame that was queued, and the queue.
    queue: parking_lot::Mutex<(Ticket, mpsc::UnboundedSender<Frame>)>,
    applied: watch::Receiver<Ticket>,
}

struct Term {
    raft: Raft,
    metrics: alias::WatchReceiverOf<Types, Metrics>,
    vote: Vote,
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
        proposing: &Arc<Mutex<()>>,
        ended: CancellationToken,
    ) -> Result<Arc<Self>, Deposed> {
        let proposing = Arc::clone(proposing).lock_owned().await;
        let term = Arc::new(Term { metrics: raft.metrics(), raft, vote, ended });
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

    /// Queues frames after all earlier ones. Each takes effect as a whole. The ticket stands for
    /// them and all earlier ones.
    pub fn propose(&self, frames: impl IntoIterator<Item = Frame>) -> Ticket {
        let (last, queue) = &mut *self.queue.lock();
        for frame in frames {
            last.0 += 1;
            // Without a receiver the term has ended, and the ticket is never applied.
            _ = queue.send(frame);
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
        let mut changes = self.term.metrics.clone();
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
        (self.term.lease_age().is_some_and(|age| age < LEASE)
            || simulation::has_bug(InjectedBug::LeaseNeverExpires))
            && !self.term.ended.is_cancelled()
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

    /// Since the last message was sent that a majority has answered under this vote. The only voter
    /// is a majority by itself.
    fn lease_age(&self) -> Option<Duration> {
        let metrics = self.metrics.borrow_watched();
        let is_alone = metrics
            .membership_config
            .membership()
            .get_joint_config()
            .iter()
            .flatten()
            .all(|voter| *voter == metrics.id);
        let age = if is_alone {
            Some(Duration::ZERO)
        } else {
            metrics.last_quorum_acked.map(|sent| sent.into_inner().elapsed())
        };
        age.filter(|_| self.is_current(&metrics))
    }

    /// Returns when the vote has changed, or the lease has lapsed for too long.
    async fn watch_lease(&self) {
        let mut looks = 0;
        while self.is_current(&self.metrics.borrow_watched()) && TICK * looks < LEASE_WAIT {
            tick_after(tokio::time::Instant::now()).await;
            // Looks are counted, and not time: a process that stood still may find that nobody has
            // missed it.
            let is_valid = self.lease_age().is_some_and(|age| age < LEASE)
                || simulation::has_bug(InjectedBug::LeaseNeverExpires);
            looks = if is_valid { 0 } else { looks + 1 };
        }
    }

    async fn propose_all(
        &self,
        mut frames: mpsc::UnboundedReceiver<Frame>,
        applied: watch::Sender<Ticket>,
    ) -> Result<(), Deposed> {
        while let Some(first) = frames.recv().await {
            let (mut body, mut count, mut next) = (Vec::new(), 0, Some(first));
            while let Some(frame) = next {
                storage::encode_body(&frame, &mut body);
                count += 1;
                next = if body.len() < ENTRY_BYTES { frames.try_recv().ok() } else { None };
            }
            self.write(Payload(body.into())).await?;
            applied.send_modify(|applied| applied.0 += count);
        }
        Ok(())
    }

    async fn write(&self, payload: Payload) -> Result<(), Deposed> {
        loop {
            let (responder, written) = ProgressResponder::complete_only();
            self.raft
                .write(payload.clone())
                .with_leader(self.vote.leader_id)
                .responder(responder)
                .await
                .map_err(|_| Deposed)?;
            match written.await {
                Ok(Ok(_)) => return Ok(()),
                // Under the same vote Raft discards nothing: it has refused the entry, for lack of
                // a lease.
                Ok(Err(ClientWriteError::ForwardToLeader(_)))
                    if self.is_current(&self.metrics.borrow_watched()) => {}
                Ok(Err(_)) | Err(_) => return Err(Deposed),
            }
            tokio::time::sleep(PROPOSE_PAUSE).await;
        }
    }
}
