//! When a replica campaigns, and when it votes. Raft decides who wins, but its timers are fixed, so
//! they are not used.
//!
//! A voter whose [promise](crate::promise) has ended polls the others (pre-vote), and campaigns if
//! a majority would vote for it. One that is writing a vote declines, so no election begins while
//! another is waiting for disks, however slow they are.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::error::Report;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    FlushPoint, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{Instant as _, ServerState};
use rpc::error::RpcError;

use super::{Replica, stopped};
use crate::clock::Instant;
use crate::contacts::Contacts;
use crate::machine::Raft;
use crate::network::{ANSWER_WAIT, Message};
use crate::promise::Refusal;
use crate::raft::{LeaderId, Types, Vote, is_majority};
use crate::timing::{PROMISE_MIN, STALL, SYNC_MAX, campaign_delay};
use crate::wire::Candidacy;

/// A replica with a damaged copy campaigns this much later, so that an intact one wins if it can.
const DAMAGED_DELAY: Duration = Duration::from_secs(1);
/// The same for one that may not be able to commit. All may be, so this is only a little more than
/// the random delay.
const UNFIT_DELAY: Duration = Duration::from_millis(300);

impl Replica {
    /// Sends heartbeats while it leads, and otherwise campaigns whenever nobody does. Returns when
    /// Raft has stopped.
    pub(super) async fn keep_a_leader(self: &Arc<Self>) {
        let mut changes = self.raft.server_metrics();
        loop {
            let role = self.own_term();
            let changed = async {
                while self.own_term() == role {
                    changes.changed().await.ok()?;
                }
                Some(())
            };
            let acting = async {
                let Some(leader) = role else { self.campaign().await };
                tokio::select! {
                    biased;
                    () = self.send_heartbeats(leader) => {}
                    never = self.give_way_when_blocked() => never,
                }
                self.links.contacts.send_replace(Contacts::default());
                std::future::pending().await
            };
            let changed = tokio::select! {
                biased;
                changed = changed => changed,
                never = Box::pin(acting) => never,
            };
            self.links.contacts.send_replace(Contacts::default());
            if changed.is_none() {
                return;
            }
        }
    }

    /// The term in which Raft has this replica as the leader.
    pub(super) fn own_term(&self) -> Option<LeaderId> {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        (now.state == ServerState::Leader).then_some(now.vote.leader_id)
    }

    /// Polls overlap: a silent voter must not delay the next one, nor a distant one miss them all.
    async fn campaign(self: &Arc<Self>) -> ! {
        let mut polls = FuturesUnordered::new();
        loop {
            let handicap = match self.damage() {
                Some(_) => DAMAGED_DELAY,
                None if self.is_fit() => Duration::ZERO,
                None => UNFIT_DELAY,
            };
            let delay = campaign_delay() + handicap;
            let mut due = std::pin::pin!(async move {
                let mut since = Instant::now();
                loop {
                    // A heartbeat moves the timer on, so that it wakes no idle node.
                    let is_due = tokio::select! {
                        biased;
                        () = tokio::time::sleep_until((since + delay).0) => true,
                        () = self.heard.notified() => false,
                    };
                    let vacant_from = self.promise.lock().vacant_from();
                    if is_due && vacant_from <= since {
                        return;
                    }
                    since = since.max(vacant_from);
                }
            });
            polls.push(self.stand());
            loop {
                tokio::select! {
                    biased;
                    Some(()) = polls.next() => {}
                    () = &mut due => break,
                }
            }
        }
    }

    /// Begins an election, if it may and a poll says that it would win.
    async fn stand(self: &Arc<Self>) {
        let began = Instant::now();
        let is_voter = self.metrics(|now| {
            let committed = now.committed_membership_config.voter_ids();
            now.membership_config.voter_ids().chain(committed).any(|id| id == self.key.id.0)
        });
        let may_stand = || !self.is_leaving.load(Ordering::SeqCst) && self.is_vacant_since(began);
        if is_voter && may_stand() && self.poll().await && may_stand() {
            _ = self.ballot(None, |raft| async move { raft.trigger().elect(false).await }).await;
        }
    }

    fn is_vacant_since(&self, since: Instant) -> bool {
        !self.machine.store.journal().is_stalled() && self.promise.lock().is_vacant_since(since)
    }

    /// Whether a majority would vote for its log. The term is left out of the question: a candidate
    /// learns of a higher one in the election.
    async fn poll(&self) -> bool {
        let (members, own) =
            (self.metrics(|now| Arc::clone(&now.membership_config)), self.key.id.0);
        let message = &Message::PreVote(
            VoteRequest::new(Vote::new(u64::MAX, own), self.log.last_id()).into(),
        );
        let (voters, mut answers) = (Vec::from_iter(members.voter_ids()), FuturesUnordered::new());
        for id in voters {
            let Some(peer) = members.get_node(&id).filter(|_| id != own) else { continue };
            answers.push(async move {
                let answer = self.links.send::<VoteResponse<Types>>(id, peer, message, ANSWER_WAIT);
                answer.await.is_ok_and(|answer| answer.vote_granted).then_some(id)
            });
        }
        let mut granted = BTreeSet::from([own]);
        while !is_majority(&members, |id| granted.contains(&id)) {
            let Some(answer) = answers.next().await else { return false };
            granted.extend(answer);
        }
        true
    }

    pub(super) fn answer_poll(&self, request: &Candidacy) -> VoteResponse<Types> {
        let last = self.log.last_id();
        let is_granted = request.last_log_id >= last && self.is_vacant_since(Instant::now());
        VoteResponse::new(self.metrics(|now| now.vote), last, is_granted)
    }

    pub(super) async fn answer_vote(
        self: &Arc<Self>,
        request: Candidacy,
    ) -> Result<VoteResponse<Types>, Report> {
        let transfer = request.leadership_transfer.then_some(request.vote.leader_id.term);
        let cast = |raft: Raft| async move {
            // A handover by its own leader makes Raft disregard its lease, which the promise
            // replaces.
            let own = raft.with_raft_state(|state| *state.vote_ref()).await.map_err(stopped)?;
            let Candidacy { vote, last_log_id, .. } = request;
            let request = VoteRequest { vote, last_log_id, leadership_transfer_from: Some(own) };
            raft.vote(request).await.map_err(stopped)
        };
        self.ballot(transfer, cast).await?
    }

    pub(super) async fn answer_transfer(
        self: &Arc<Self>,
        request: TransferLeaderRequest<Types>,
    ) -> Result<TransferLeaderResponse<Types>, Report> {
        if *request.to_node_id() != self.key.id.0 {
            return Ok(Ok(()));
        }
        // Raft waits until it has flushed the leader's last entry, which after a restart it knows
        // only from a message of that leader. No such message is admitted during a ballot.
        let needed = Some(FlushPoint::new(*request.from_leader(), request.last_log_id().copied()));
        let mut flushed = self.raft.watch_log_progress();
        let caught_up = tokio::time::timeout(STALL, flushed.wait_until_ge(&needed)).await;
        caught_up.map_err(|_| self.refusal())?.map_err(stopped)?;
        let term = request.from_leader().leader_id.term.saturating_add(1);
        self.ballot(Some(term), |raft| async move { raft.handle_transfer_leader(request).await })
            .await?
            .map_err(stopped)
    }

    /// Lets Raft do something that may change its vote, unless that would break the promise. It
    /// runs in a task, so that the ballot ends even if the caller goes away.
    async fn ballot<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        self: &Arc<Self>,
        transfer: Option<u64>,
        cast: impl FnOnce(Raft) -> F,
    ) -> Result<T, Report> {
        if !self.promise.lock().begin_ballot(Instant::now(), transfer) {
            return Err(self.refusal());
        }
        let (replica, cast) = (Arc::clone(self), cast(self.raft.clone()));
        let task = common::tasks::spawn("ballot", async move {
            let outcome = cast.await;
            let vote =
                replica.raft.with_raft_state(|state| state.vote_ref().leader_id).await.ok()?;
            let mut durable = replica.raft.metrics();
            while durable.borrow_watched().vote.leader_id < vote {
                durable.changed().await.ok()?;
            }
            let counting = 2 * replica.machine.store.journal().sync_time().min(SYNC_MAX);
            replica.promise.lock().end_ballot(vote, Instant::now(), counting);
            Some(outcome)
        });
        task.await.ok().flatten().ok_or_else(|| stopped(()))
    }

    /// Admits entries or a snapshot of a leader. Raft itself answers one that is superseded.
    pub(super) fn follow(&self, leader: LeaderId) -> Result<(), Report> {
        let is_refused = self.machine.store.journal().is_stalled()
            || self.promise.lock().give(leader, Instant::now() + PROMISE_MIN)
                == Err(Refusal::Voting);
        if is_refused { Err(self.refusal()) } else { Ok(()) }
    }

    fn refusal(&self) -> Report {
        RpcError::NotLeader(self.key.group).into()
    }
}
