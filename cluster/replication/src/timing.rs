//! The timeouts of leases and elections, as functions of the measured round trip and sync time.

use std::time::Duration;

use rpc::identity::RunId;

/// Between a leader's heartbeats.
pub(crate) const HEARTBEAT: Duration = rpc::beat::BEAT;
/// The promise that a heartbeat asks of a near member.
const PROMISE_NEAR: Duration = Duration::from_millis(450);
/// How long a follower refuses votes after any message of its leader. The commit wait relies on
/// this length.
pub(crate) const PROMISE_MIN: Duration = Duration::from_millis(320);
/// The longest promise. Promises are not stored, so a replica keeps one of this length after its
/// start. It must never shrink from one release to the next.
pub(crate) const PROMISE_MAX: Duration = Duration::from_millis(800);
/// A replica whose journal has been at one write for this long neither leads nor supports a leader.
pub(crate) const STALL: Duration = Duration::from_secs(5);
/// What commits have been waiting for this long is an [obstacle](rpc::host_api::Obstacle).
pub const BLOCKED: Duration = Duration::from_secs(2);
/// Measurements are capped at these, which leave a margin above the supported 300 ms and 1 s.
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);
pub(crate) const SYNC_MAX: Duration = Duration::from_millis(1_500);
/// The bounds of the random time before a campaign.
const CAMPAIGN_MIN_MS: u64 = 60;
const CAMPAIGN_MAX_MS: u64 = 200;
/// A member is distant when so many heartbeats in a row have taken this long. A node that is only
/// busy answers quickly now and then.
const DISTANT_HEARTBEATS: u32 = 10;
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(4);

/// What was measured of a member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency {
    /// Of a heartbeat, which waits for no disk.
    pub(crate) round_trip: Duration,
    /// Of its journal.
    pub(crate) sync: Duration,
    /// Heartbeats since the last quick one.
    slow_heartbeats: u32,
}

impl Latency {
    /// Takes new measurements.
    pub(crate) fn note(&mut self, round_trip: Duration, sync: Duration) {
        self.round_trip = (self.round_trip + round_trip.min(ROUND_TRIP_MAX)) / 2;
        self.sync = sync.min(SYNC_MAX);
        self.slow_heartbeats = if round_trip < DISTANT_ROUND_TRIP {
            0
        } else {
            self.slow_heartbeats.saturating_add(1)
        };
    }

    /// Whether the network, and not the work, makes up most of the time of a message.
    pub(crate) fn is_distant(self) -> bool {
        self.slow_heartbeats >= DISTANT_HEARTBEATS
    }

    /// The worse of both in each respect.
    pub(crate) fn worse(self, other: Self) -> Self {
        Self {
            round_trip: self.round_trip.max(other.round_trip),
            sync: self.sync.max(other.sync),
            slow_heartbeats: self.slow_heartbeats.max(other.slow_heartbeats),
        }
    }

    /// The time to allow for so many round trips and writes. A write may wait for the sync before
    /// its own.
    pub(crate) fn allowing(self, round_trips: u32, writes: u32) -> Duration {
        self.round_trip * round_trips + self.sync * 2 * writes
    }

    /// The promise to ask for: its lease must last until the next heartbeat is answered.
    pub(crate) fn promise(self) -> Duration {
        PROMISE_MAX.min(PROMISE_NEAR + self.allowing(2, 0))
    }
}

/// How long a leader relies on a promise after it has asked for it. The fifth that is left covers
/// clocks whose rates differ by as much.
pub(crate) fn lease(promise: Duration) -> Duration {
    promise * 4 / 5
}

/// A random time, so that followers rarely campaign at once.
pub(crate) fn campaign_delay() -> Duration {
    let spread = RunId::random().0 as u64 % (CAMPAIGN_MAX_MS - CAMPAIGN_MIN_MS);
    Duration::from_millis(CAMPAIGN_MIN_MS + spread)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_outlasts_a_late_heartbeat_at_every_supported_round_trip() {
        for round_trip in (0..=300).map(Duration::from_millis) {
            let mut latency = Latency::default();
            (0..3).for_each(|_| latency.note(round_trip, Duration::ZERO));
            assert!(lease(latency.promise()) > round_trip + HEARTBEAT * 5 / 3, "{round_trip:?}");
        }
    }

    #[test]
    fn one_quick_answer_shows_that_a_member_is_near() {
        let mut latency = Latency::default();
        (0..DISTANT_HEARTBEATS).for_each(|_| latency.note(DISTANT_ROUND_TRIP, Duration::ZERO));
        assert!(latency.is_distant());
        latency.note(DISTANT_ROUND_TRIP / 2, Duration::ZERO);
        latency.note(ROUND_TRIP_MAX, Duration::ZERO);
        assert!(!latency.is_distant());
    }
}
