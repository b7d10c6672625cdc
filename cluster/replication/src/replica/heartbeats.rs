//! Heartbeats: a leader asks each member for a [promise](crate::promise), and measures it.
//!
//! They are answered from memory, and several may be in flight. So the length of a lease depends on
//! the round trip alone, and a slow disk costs no leader its lease. Raft's own heartbeats wait for
//! the follower's disk, and only spread the commit index and the term.
//!
//! [Progress](crate::progress) goes out at the same moment, so an idle group costs one packet and
//! its answer for each member.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::Instant as _;
use rpc::beat::beat;

use super::Replica;
use crate::clock::Instant;
use crate::contacts::Contacts;
use crate::network::{ANSWER_WAIT, HeartbeatReply, Message};
use crate::raft::{LeaderId, Membership, Peer, is_majority};
use crate::timing::{HEARTBEAT, PROMISE_MAX, lease};

/// One in so many heartbeats is accompanied by one of Raft's: while a member may not know of a
/// commit, and otherwise. Raft takes no entries without answers to its own messages.
const RAFT_HEARTBEAT_EVERY: u64 = 3;
const IDLE_RAFT_HEARTBEAT_EVERY: u64 = 50;

impl Replica {
    /// Sends heartbeats until it is dropped, or the replica has resigned from this term.
    pub(super) async fn send_heartbeats(&self, leader: LeaderId) {
        self.links.contacts.send_replace(Contacts { leader: Some(leader), ..Contacts::default() });
        let mut in_flight = FuturesUnordered::new();
        let (mut round, mut lags) = (0_u64, false);
        while *self.resigned.lock() != Some(leader) {
            round += 1;
            let members = self.metrics(|now| Arc::clone(&now.membership_config));
            self.count_heartbeat(&members);
            let progress = self.next_progress.lock().take().map(Arc::new);
            in_flight.extend(members.nodes().map(|(id, peer)| {
                futures::future::join(
                    self.send_heartbeat(leader, *id, peer.clone()),
                    self.send_progress(*id, peer.clone(), progress.clone()),
                )
            }));
            let applied = self.machine.applied().map(|id| id.index);
            let mut is_refused = false;
            let mut next = std::pin::pin!(beat(HEARTBEAT));
            loop {
                tokio::select! {
                    biased;
                    Some((reply, ())) = in_flight.next() => {
                        is_refused |= Option::is_some_and(reply, |it| it.promised.is_none());
                        lags |= Option::is_some_and(reply, |it| it.applied < applied);
                    }
                    () = &mut next => break,
                }
            }
            let every = if lags { RAFT_HEARTBEAT_EVERY } else { IDLE_RAFT_HEARTBEAT_EVERY };
            if is_refused || round.is_multiple_of(every) {
                lags = false;
                _ = self.raft.trigger().heartbeat().await;
            }
        }
    }

    fn count_heartbeat(&self, membership: &Membership) {
        let is_stalled = self.machine.store.journal().is_stalled();
        self.links.contacts.send_modify(|Contacts { members, is_muted, is_giving_way, .. }| {
            members.retain(|id, _| membership.get_node(id).is_some());
            for (id, _) in membership.nodes() {
                let contact = members.entry(*id).or_default();
                contact.unanswered = contact.unanswered.saturating_add(1);
            }
            let answers = |id| members.get(&id).is_some_and(|it| !it.is_silent());
            *is_muted = is_stalled || *is_giving_way || !is_majority(membership, answers);
        });
    }

    async fn send_heartbeat(
        &self,
        leader: LeaderId,
        to: u64,
        peer: Peer,
    ) -> Option<HeartbeatReply> {
        let promise = {
            let contacts = self.links.contacts.borrow();
            (!contacts.is_muted).then(|| contacts.latency(to).promise())
        };
        let sent = Instant::now();
        let reply = if to == self.key.id.0 {
            self.answer_heartbeat(leader, promise)
        } else {
            let message = Message::Heartbeat { leader, promise };
            self.links.send(to, &peer, &message, ANSWER_WAIT).await.ok()?
        };
        self.links.contacts.send_modify(|contacts| {
            if let Some(contact) = contacts.members.get_mut(&to) {
                let until = reply.promised.min(promise).map(|promised| sent + lease(promised));
                contact.lease = contact.lease.max(until);
                contact.latency.note(sent.elapsed(), reply.sync);
                (contact.has_answered, contact.unanswered) = (true, 0);
            }
        });
        Some(reply)
    }

    pub(super) fn answer_heartbeat(
        &self,
        leader: LeaderId,
        promise: Option<Duration>,
    ) -> HeartbeatReply {
        let journal = self.machine.store.journal();
        let promised = promise
            .filter(|_| !journal.is_stalled())
            .map(|asked| asked.min(PROMISE_MAX))
            .filter(|length| self.promise.lock().give(leader, Instant::now() + *length).is_ok());
        self.heard.notify_waiters();
        let applied = self.machine.applied().map(|id| id.index);
        HeartbeatReply { promised, sync: journal.sync_time(), applied }
    }
}
