//! What a leader knows of the members from their answers to its heartbeats, itself included.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::clock::Instant;
use crate::raft::{LeaderId, Membership, is_majority};
use crate::timing::{HEARTBEAT, Latency};

/// A member is unreachable after so many heartbeats without an answer, and those of one round trip
/// more. Heartbeats are counted, and not time, because the leader itself may have stood still.
const UNANSWERED_MAX: u32 = 3;

/// One member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contact {
    pub(crate) latency: Latency,
    /// Until then the leader relies on its promise.
    pub(crate) lease: Option<Instant>,
    pub(crate) has_answered: bool,
    /// Heartbeats that were sent since its last answer arrived.
    pub(crate) unanswered: u32,
}

impl Contact {
    pub(crate) fn is_silent(&self) -> bool {
        HEARTBEAT * self.unanswered.saturating_sub(UNANSWERED_MAX) > self.latency.round_trip
    }
}

/// All members during one term; empty at a replica that does not lead.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    pub(crate) leader: Option<LeaderId>,
    pub(crate) members: BTreeMap<u64, Contact>,
    /// It hears no majority, cannot write, or gives way. Its followers may still hear it, and would
    /// never elect another leader, so it sends nothing that extends their promises.
    pub(crate) is_muted: bool,
    /// It cannot commit, and waits for another leader to be elected.
    pub(crate) is_giving_way: bool,
}

impl Contacts {
    /// Whether a majority has promised that leader to elect no other one now.
    pub(crate) fn has_lease(&self, leader: LeaderId, members: &Membership, now: Instant) -> bool {
        let has_promised = |id| self.members.get(&id).is_some_and(|it| it.lease > Some(now));
        self.leader == Some(leader) && is_majority(members, has_promised)
    }

    /// When that lease ends.
    pub(crate) fn lease_end(&self, leader: LeaderId, members: &Membership) -> Option<Instant> {
        let lasts = |end: &Instant| {
            is_majority(members, |id| {
                self.members.get(&id).is_some_and(|it| it.lease >= Some(*end))
            })
        };
        let ends = self.members.values().filter_map(|contact| contact.lease);
        ends.filter(lasts).max().filter(|_| self.leader == Some(leader))
    }

    pub(crate) fn is_reachable(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|it| it.has_answered && !it.is_silent())
    }

    pub(crate) fn is_silent(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(Contact::is_silent)
    }

    pub(crate) fn latency(&self, id: u64) -> Latency {
        self.members.get(&id).map(|it| it.latency).unwrap_or_default()
    }

    /// The round trip to the nearest distant member, unless a majority is near.
    pub(crate) fn distance(&self, members: &Membership) -> Option<Duration> {
        let latencies = self.members.values().map(|it| it.latency);
        let nearest = latencies.filter(|it| it.is_distant()).map(|it| it.round_trip).min()?;
        let is_near = |id| self.is_reachable(id) && !self.latency(id).is_distant();
        (!is_majority(members, is_near)).then_some(nearest)
    }

    /// The worst latency among the members that answer.
    pub(crate) fn worst_latency(&self) -> Latency {
        let answering = self.members.values().filter(|it| !it.is_silent());
        answering.map(|it| it.latency).fold(Latency::default(), Latency::worse)
    }
}
