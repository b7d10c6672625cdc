//! Group membership: a leader shows it, changes it, and hands the
//! leadership over.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::ids::ReplicaId;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, LogIdOptionExt};
use rpc::host_api::{self, MemberStatus, Members};
use tokio::time::Instant;

use super::{Replica, failure};
use crate::network::Message;
use crate::raft::{Membership, Metrics, Peer};
use crate::rebuild::ANY_REPLICA;

/// How long a member may take to say whether it would lead, and then to win its election, beside
/// the time of the network and the disks.
const HANDOVER_WAIT: Duration = Duration::from_millis(500);
/// Samples of the commit index: at least this far apart, and this many at most.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const SAMPLES_MAX: usize = 512;

/// When the commit index had passed some indexes, oldest first. A member's lag is the age of the
/// first of them that it lacks.
#[derive(Debug, Default)]
pub(super) struct Commits(VecDeque<(u64, Instant)>);

impl Commits {
    fn note(&mut self, index: u64) {
        if self.0.back().is_none_or(|(last, at)| *last < index && at.elapsed() >= SAMPLE_INTERVAL) {
            // The oldest half is thinned out, so that a long lag is still known roughly.
            if self.0.len() >= SAMPLES_MAX {
                let mut number = 0;
                self.0.retain(|_| {
                    number += 1;
                    number % 2 == 1 || number > SAMPLES_MAX / 2
                });
            }
            self.0.push_back((index, Instant::now()));
        }
    }

    fn lag_ms(&self, matched: u64) -> u64 {
        let lacking = self.0.get(self.0.partition_point(|(index, _)| *index <= matched));
        lacking.map_or(0, |(_, at)| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

fn replica(id: u64, peer: &Peer) -> host_api::Replica {
    host_api::Replica { id: ReplicaId(id), worker: peer.worker }
}

pub(crate) fn members_of(membership: &Membership) -> Members {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let (voters, learners) = membership
        .nodes()
        .map(|(id, peer)| replica(*id, peer))
        .partition(|replica| voters.contains(&replica.id.0));
    Members {
        version: membership.log_id().map_or((0, 0), |id| (id.leader_id.term, id.index)),
        voters,
        learners,
    }
}

impl Replica {
    /// The membership, unless a change of it is not committed yet.
    pub fn members(&self) -> Option<Members> {
        self.metrics(|now| {
            (now.membership_config == now.committed_membership_config)
                .then(|| members_of(&now.membership_config))
        })
    }

    /// The addresses that its membership has.
    pub fn peers(&self) -> Vec<Peer> {
        self.metrics(|now| now.membership_config.nodes().map(|(_, peer)| peer.clone()).collect())
    }

    /// All members as their leader sees them; none at another replica.
    pub fn member_statuses(&self) -> Vec<MemberStatus> {
        let now = self.metrics(Metrics::clone);
        let Some(matched) = now.replication.as_ref() else {
            return Vec::new();
        };
        let voters: BTreeSet<u64> = now.membership_config.voter_ids().collect();
        let mut commits = self.commits.lock();
        commits.note(now.local_committed.index().unwrap_or(0));
        let status = |(id, peer): (&u64, &Peer)| {
            let is_own = *id == self.key.id.0;
            let heard = self.links.contacts.borrow().is_reachable(*id);
            let lag_ms = matched
                .get(id)
                .and_then(LogIdOptionExt::index)
                .map(|matched| commits.lag_ms(matched));
            let lag_ms = if is_own { Some(0) } else { lag_ms };
            MemberStatus {
                replica: replica(*id, peer),
                is_voter: voters.contains(id),
                is_reachable: is_own || heard,
                lag_ms,
            }
        };
        now.membership_config.nodes().map(status).collect()
    }

    /// Takes one step towards these voters: adds the missing ones as learners, makes them the
    /// voters once they have caught up, and removes all others but the `readers`, which stay
    /// learners. It never removes itself, but must hand over first. Returns whether it has changed
    /// anything.
    pub fn step_towards<'a>(
        &'a self,
        wanted: &'a BTreeMap<ReplicaId, Peer>,
        readers: &'a BTreeMap<ReplicaId, Peer>,
    ) -> BoxFuture<'a, Result<bool, Report>> {
        Box::pin(async move {
            let Some(change) = self.next_change(wanted, readers) else { return Ok(false) };
            tracing::info!(replica = %self.key, %change, "the membership changes");
            Box::pin(self.raft.change_membership(change, false))
                .await
                .map(|_| true)
                .map_err(failure)
        })
    }

    fn next_change(
        &self,
        wanted: &BTreeMap<ReplicaId, Peer>,
        readers: &BTreeMap<ReplicaId, Peer>,
    ) -> Option<ChangeMembers<u64, Peer>> {
        let (membership, statuses) = (
            self.metrics(|now| now.membership_config.membership().clone()),
            self.member_statuses(),
        );
        let status = |id: u64| statuses.iter().find(|status| status.replica.id.0 == id);
        let peers = || {
            wanted
                .iter()
                .chain(readers)
                .filter(|(_, peer)| !peer.address.is_empty())
                .map(|(id, peer)| (id.0, peer.clone()))
        };
        let missing: BTreeMap<u64, Peer> =
            peers().filter(|(id, _)| membership.get_node(id).is_none()).collect();
        if !missing.is_empty() {
            return Some(ChangeMembers::AddNodes(missing));
        }
        let moved: BTreeMap<u64, Peer> =
            peers().filter(|(id, peer)| membership.get_node(id) != Some(peer)).collect();
        if !moved.is_empty() {
            return Some(ChangeMembers::SetNodes(moved));
        }
        let voters: BTreeSet<u64> = wanted.keys().map(|id| id.0).chain([self.key.id.0]).collect();
        let is_ready = |id: &&u64| status(**id).is_some_and(MemberStatus::is_caught_up);
        let is_settled =
            |id: &u64| is_ready(&id) || status(*id).is_some_and(|status| status.is_voter);
        if *membership.get_joint_config() != [voters.clone()]
            && voters.iter().all(is_settled)
            && 2 * voters.iter().filter(is_ready).count() > voters.len()
        {
            return Some(ChangeMembers::ReplaceAllVoters(voters));
        }
        let unwanted: BTreeSet<u64> = membership
            .non_write_voter_ids()
            .filter(|id| !voters.contains(id) && !readers.contains_key(&ReplicaId(*id)))
            .collect();
        (!unwanted.is_empty()).then_some(ChangeMembers::RemoveNodes(unwanted))
    }

    /// Gives it addresses at which members may be, for the case that they have all moved.
    pub fn set_seeds(&self, seeds: Vec<String>) {
        *self.seeds.lock() = seeds;
    }

    /// The addresses at which members have said that they are now.
    pub fn moved_members(&self) -> Vec<String> {
        let moved = self.links.moved.lock();
        BTreeSet::from_iter(moved.values().cloned()).into_iter().collect()
    }

    /// Sends its address to the others while the membership has another one. They may have moved
    /// too, even to each other's addresses, so it goes to whichever replica is at a known one.
    pub(super) async fn announce_address(&self) {
        let (membership, own) =
            (self.metrics(|now| Arc::clone(&now.membership_config)), self.key.id.0);
        if membership.membership().get_node(&own).is_none_or(|known| *known == self.peer) {
            return;
        }
        let mut addresses = BTreeSet::from_iter(self.seeds.lock().iter().cloned());
        for (_, peer) in membership.nodes() {
            addresses.extend([peer.address.clone(), self.links.address_of(peer)]);
        }
        addresses.remove(&self.peer.address);
        let message = &Message::Moved(own, self.peer.clone());
        let announce = |address| async move {
            let anyone = Peer { address, ..Peer::default() };
            self.links.send::<bool>(ANY_REPLICA.0, &anyone, message, 2 * HANDOVER_WAIT).await
        };
        futures::future::join_all(addresses.into_iter().map(announce)).await;
    }

    /// Takes a member's new address, and answers so, if it does not answer at the known one. A copy
    /// of its directory must not replace it.
    pub(super) async fn note_moved(&self, id: u64, peer: Peer) -> bool {
        let known = self.metrics(|now| now.membership_config.membership().get_node(&id).cloned());
        let Some(known) =
            known.filter(|known| known.worker == peer.worker && !peer.address.is_empty())
        else {
            return false;
        };
        if id == self.key.id.0 {
            return false;
        }
        let is_gone =
            self.links.send::<bool>(id, &known, &Message::MayLead, HANDOVER_WAIT).await.is_err();
        self.links.moved.lock().extend(is_gone.then_some((peer.worker, peer.address)));
        is_gone
    }

    /// The first of these replicas that is a voter, has caught up, and says that it would lead.
    pub async fn successor(
        &self,
        candidates: impl IntoIterator<Item = ReplicaId>,
    ) -> Option<ReplicaId> {
        let (statuses, membership) = (
            self.member_statuses(),
            self.metrics(|now| now.membership_config.membership().clone()),
        );
        let is_fit = |id: &ReplicaId| {
            statuses
                .iter()
                .any(|status| status.replica.id == *id && status.is_voter && status.is_caught_up())
        };
        for id in candidates
            .into_iter()
            .filter(|id| *id != self.key.id)
            .filter(is_fit)
            .collect::<Vec<_>>()
        {
            if let Some(peer) = membership.get_node(&id.0)
                && self
                    .links
                    .send(id.0, peer, &Message::MayLead, HANDOVER_WAIT)
                    .await
                    .unwrap_or(false)
            {
                return Some(id);
            }
        }
        None
    }

    /// Makes another replica the leader. This one's [`crate::Leadership`] has ended: the others
    /// vote at once, whatever they have promised.
    pub async fn hand_over(&self, to: ReplicaId) {
        let (mut changes, term) = (self.raft.server_metrics(), self.own_term());
        let wait = HANDOVER_WAIT + self.links.contacts.borrow().worst_latency().allowing(2, 3);
        // A successor that has restarted must hear that its log is complete.
        _ = self.raft.trigger().heartbeat().await;
        if self.raft.trigger().transfer_leader(to.0).await.is_err() {
            return;
        }
        let elected = async {
            while changes
                .borrow_watched()
                .current_leader
                .is_none_or(|leader| leader == self.key.id.0)
            {
                changes.changed().await.ok()?;
            }
            Some(())
        };
        if tokio::time::timeout(wait, elected).await.is_err() && self.raft.is_leader() {
            tracing::warn!(replica = %self.key, %to, "the leadership was not taken over");
        }
        // Raft takes no more entries in that term, so the others must be free to elect a leader.
        *self.resigned.lock() = term;
    }
}
