//! A round may wait a moment for the clients that the last one has answered.
//!
//! Clients that commit again at once otherwise fall into two sets. Each arrives during the round of
//! the other, so every commit takes two rounds, and a round has half of them. Waiting pays if they
//! return within the time of a round. It does not pay for clients that arrive independently, so
//! waits that fail are followed by ever more rounds without one.

use std::time::Duration;

use tokio::time::Instant;

/// The longest wait, however slow rounds are.
const WAIT_MAX: Duration = Duration::from_millis(4);
/// A wait that succeeds earns one credit, and one that fails costs this many.
const FAILURE_COST: u32 = 2;
const CREDIT_MAX: u32 = 32;
/// The bounds of the rounds without a wait, after the credit is spent.
const PAUSE_MIN: u32 = 16;
const PAUSE_MAX: u32 = 2_048;

/// What a round waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    pub(super) jobs: usize,
    pub(super) until: Instant,
}

/// What a leader knows of the clients of one group.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// The jobs of the last round and those that were queued at its end, and when that was.
    last: Option<(usize, Instant)>,
    /// The mean time of a round, up to [`WAIT_MAX`].
    round: Duration,
    credit: u32,
    /// The rounds of the last pause, and how many of them are left.
    pause: u32,
    paused: u32,
}

impl Gathering {
    /// Notes the end of a round. `jobs` counts its own and the queued ones.
    pub(super) fn note_round(&mut self, jobs: usize, began: Instant, now: Instant) {
        self.last = Some((jobs, now));
        self.round = (self.round * 7 + (now - began).min(WAIT_MAX)) / 8;
        self.paused = self.paused.saturating_sub(1);
    }

    /// What the next round should wait for, if so many jobs are queued.
    pub(super) fn wait(&self, queued: usize, now: Instant) -> Option<Wait> {
        let (jobs, ended) = self.last?;
        (self.paused == 0 && queued < jobs && now < ended + self.round)
            .then(|| Wait { jobs, until: now + self.round })
    }

    /// Notes the end of a wait.
    pub(super) fn note_wait(&mut self, wait: Wait, now: Instant) {
        if now < wait.until {
            self.credit = CREDIT_MAX.min(self.credit + 1);
            if self.credit == CREDIT_MAX {
                self.pause = 0;
            }
        } else if let Some(left) = self.credit.checked_sub(FAILURE_COST) {
            self.credit = left;
        } else {
            self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
            (self.paused, self.credit) = (self.pause, FAILURE_COST);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_millis(1);
    const ROUNDS: usize = 20_000;

    /// Runs rounds for jobs that arrive at the given times. Each client comes back `returns` after
    /// its answer, if that is given. Returns the mean latency in rounds, and the number of waits.
    fn run(arrivals: impl Iterator<Item = Duration>, returns: Option<Duration>) -> (f64, usize) {
        let (mut gathering, mut now) = (Gathering::default(), Instant::now());
        let mut arrivals: std::collections::VecDeque<_> = arrivals.map(|at| now + at).collect();
        let (mut latency, mut jobs, mut waits) = (Duration::ZERO, 0, 0);
        for _ in 0..ROUNDS {
            let queued = |now| arrivals.partition_point(|at| *at <= now);
            now = now.max(arrivals[0]);
            if let Some(wait) = gathering.wait(queued(now), now) {
                now = arrivals.get(wait.jobs - 1).map_or(wait.until, |at| wait.until.min(*at));
                gathering.note_wait(wait, now);
                waits += 1;
            }
            let taken = queued(now);
            gathering.note_round(queued(now + ROUND), now, now + ROUND);
            now += ROUND;
            latency += arrivals.drain(..taken).map(|at| now - at).sum();
            jobs += taken;
            arrivals.extend(returns.iter().flat_map(|after| vec![now + *after; taken]));
        }
        (latency.div_duration_f64(ROUND) / jobs as f64, waits)
    }

    fn clients(count: u32) -> impl Iterator<Item = Duration> {
        (0..count).map(move |client| ROUND * client / count)
    }

    #[test]
    fn clients_that_return_at_once_commit_in_one_round_and_not_in_two() {
        for count in [2, 8, 100] {
            let (latency, _) = run(clients(count), Some(ROUND / 4));
            assert!(latency < 1.01, "{count} clients take {latency} rounds");
        }
    }

    #[test]
    fn a_single_client_never_waits() {
        assert_eq!(run(clients(1), Some(ROUND / 4)), (1.0, 0));
    }

    #[test]
    fn clients_that_arrive_independently_seldom_wait() {
        for per_round in [0.3, 1.0, 3.0, 10.0] {
            let arrivals = (0..20 * ROUNDS as u64).scan(Duration::ZERO, |at, seed| {
                let hash = xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes());
                let uniform = (hash as f64 + 1.0) / u64::MAX as f64;
                *at += ROUND.mul_f64(uniform.ln().abs() / per_round);
                Some(*at)
            });
            let (latency, waits) = run(arrivals, None);
            assert!(latency < 1.53 && waits < ROUNDS / 100, "{per_round}: {latency}, {waits}");
        }
    }
}
