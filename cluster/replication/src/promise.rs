//! A replica's promise to its leader: it takes part in no election for a while. A leader's lease is
//! the promises of a majority.
//!
//! Promises and ballots exclude each other here, before Raft sees either. Raft may be waiting for
//! the disk, so it cannot be asked: while it has a ballot, nothing is promised.

use std::time::Duration;

use crate::clock::Instant;
use crate::raft::LeaderId;

/// Ballots that wait for Raft, at most.
const BALLOTS_MAX: usize = 16;

/// Why nothing is promised.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The replica knows of a later leader or candidate.
    Superseded,
    /// It may be voting for one.
    Voting,
}

#[derive(Debug)]
pub(crate) struct Promise {
    until: Instant,
    /// The term of the leader that it was last given to.
    term: u64,
    /// The latest leader that it was given to, or candidate that was voted for.
    latest: Option<LeaderId>,
    ballots: usize,
    /// Until then the candidate of its last vote may still win.
    counting_until: Instant,
}

impl Promise {
    /// That of a replica which has just started with this vote.
    pub(crate) fn new(latest: Option<LeaderId>, until: Instant) -> Self {
        let term = latest.map_or(0, |leader| leader.term);
        Self { until, term, latest, ballots: 0, counting_until: until }
    }

    /// Extends it for a leader.
    pub(crate) fn give(&mut self, leader: LeaderId, until: Instant) -> Result<(), Refusal> {
        if self.ballots > 0 {
            return Err(Refusal::Voting);
        }
        if Some(leader) < self.latest {
            return Err(Refusal::Superseded);
        }
        (self.latest, self.term) = (Some(leader), leader.term);
        (self.until, self.counting_until) = (self.until.max(until), until);
        Ok(())
    }

    /// Whether Raft may be given a ballot, which [`Self::end_ballot`] must then follow. `transfer`
    /// is the term of a candidate to which the leader before has handed over: that leader has given
    /// up its lease, but a later one has not.
    pub(crate) fn begin_ballot(&mut self, now: Instant, transfer: Option<u64>) -> bool {
        let is_free = now >= self.until || transfer.is_some_and(|term| term > self.term);
        let is_admitted = is_free && self.ballots < BALLOTS_MAX;
        self.ballots += usize::from(is_admitted);
        is_admitted
    }

    /// Notes the vote that Raft has after a ballot. A new one is left time to be counted.
    pub(crate) fn end_ballot(&mut self, vote: LeaderId, now: Instant, counting: Duration) {
        self.ballots -= 1;
        if Some(vote) > self.latest {
            (self.latest, self.counting_until) = (Some(vote), now + counting);
        }
    }

    /// From when on another election is welcome, unless a ballot is open.
    pub(crate) fn vacant_from(&self) -> Instant {
        self.until.max(self.counting_until)
    }

    /// Whether it has known neither a leader nor an election from that time on.
    pub(crate) fn is_vacant_since(&self, since: Instant) -> bool {
        self.ballots == 0 && self.vacant_from() <= since
    }
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn leader(term: u64) -> LeaderId {
        LeaderId { term, node_id: 1 }
    }

    #[test]
    fn a_shorter_promise_does_not_end_a_longer_one() {
        let now = Instant::now();
        let mut promise = Promise::new(None, now);
        promise.give(leader(1), now + 2 * SECOND).unwrap();
        promise.give(leader(1), now).unwrap();
        assert!(!promise.begin_ballot(now + SECOND, None));
        assert!(promise.begin_ballot(now + 2 * SECOND, None));
    }

    #[test]
    fn a_leader_gets_no_promise_during_a_ballot_or_after_a_granted_vote() {
        let now = Instant::now();
        let mut promise = Promise::new(Some(leader(1)), now);
        for (vote, after) in [(1, Ok(())), (2, Err(Refusal::Superseded))] {
            assert!(promise.begin_ballot(now, None));
            assert_eq!(promise.give(leader(1), now), Err(Refusal::Voting));
            promise.end_ballot(leader(vote), now, SECOND);
            assert_eq!(promise.give(leader(1), now), after);
        }
    }

    #[test]
    fn a_late_transfer_does_not_break_the_promise_to_a_later_leader() {
        let now = Instant::now();
        let mut promise = Promise::new(None, now);
        promise.give(leader(2), now + SECOND).unwrap();
        assert!(!promise.begin_ballot(now, Some(2)));
        assert!(promise.begin_ballot(now, Some(3)));
    }
}
