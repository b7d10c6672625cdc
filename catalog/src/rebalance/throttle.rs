//! The pace of copying: `partita.rebalance_rate`, and less while the groups are slow. The default
//! rate is for each node that sends, and one that was set is for all handovers together.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::WorkerId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Bytes of one chunk.
const CHUNK_BYTES: std::ops::RangeInclusive<u64> = 4 << 10..=1 << 20;
/// At a limited rate, a chunk is the share of so many in a second.
const CHUNKS_A_SECOND: u64 = 32;
/// Beside clients a chunk is no larger, since commits wait for it, and it is followed by a pause
/// of so many times its duration.
const BUSY_CHUNK_BYTES: u64 = 64 << 10;
const BUSY_PAUSE: u32 = 3;
/// A chunk that takes this many times as long as the fastest one has met a busy group.
const SLOWDOWN: u32 = 2;
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// What all handovers share.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// When the bytes that were copied so far are paid for, by [`Pace::sender`].
    paid: Mutex<BTreeMap<Option<WorkerId>, Instant>>,
}

/// What one handover has seen of its groups.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The shortest time that a byte has taken.
    fastest: Option<f64>,
    pub(super) has_clients: bool,
    /// The node whose rate it shares, unless all handovers share one.
    pub(super) sender: Option<WorkerId>,
}

impl Pace {
    /// The size of the next chunk. A rate of 0 is no limit.
    pub(super) fn chunk_bytes(&self, rate: u64) -> u32 {
        let most = if self.has_clients { BUSY_CHUNK_BYTES } else { *CHUNK_BYTES.end() };
        let bytes = if rate == 0 {
            *CHUNK_BYTES.end()
        } else {
            (rate / CHUNKS_A_SECOND).clamp(*CHUNK_BYTES.start(), most)
        };
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }
}

impl Throttle {
    /// When the next chunk may begin, after one of `bytes` that has just ended. Chunks pass through
    /// the same logs as the clients' commits, so a slow one means slow commits, and is followed by
    /// a longer pause.
    pub(super) fn next(
        &self,
        pace: &mut Pace,
        rate: u64,
        bytes: u64,
        began: Instant,
        now: Instant,
    ) -> Instant {
        if rate == 0 {
            return now;
        }
        let took = now.saturating_duration_since(began);
        let chunk = u64::from(pace.chunk_bytes(rate));
        if 2 * bytes >= chunk {
            let each = took.as_secs_f64() / bytes as f64;
            pace.fastest = Some(pace.fastest.map_or(each, |fastest| fastest.min(each)));
        }
        let usual =
            pace.fastest.map(|fastest| Duration::from_secs_f64(fastest * bytes.max(chunk) as f64));
        let late = usual.map_or(Duration::ZERO, |usual| took.saturating_sub(usual * SLOWDOWN));
        let backoff = (late + if pace.has_clients { took * BUSY_PAUSE } else { Duration::ZERO })
            .min(BACKOFF_MAX);
        let mut paid = self.paid.lock();
        let until = paid.entry(pace.sender).or_insert(began);
        *until = began.max(*until) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        (now + backoff).max(*until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handovers_share_the_rate_and_yield_to_slow_groups() {
        let (throttle, start, ms) = (Throttle::default(), Instant::now(), Duration::from_millis);
        let (mut one, mut other) = (Pace::default(), Pace::default());
        assert_eq!(
            throttle.next(&mut one, 1 << 20, 1 << 18, start, start + ms(10)),
            start + ms(250)
        );
        assert_eq!(
            throttle.next(&mut other, 1 << 20, 1 << 18, start, start + ms(10)),
            start + ms(500)
        );
        assert_eq!(
            throttle.next(&mut one, 1 << 20, 1 << 18, start + ms(500), start + ms(900)),
            start + ms(1_280)
        );
        let mut apart = Pace { sender: Some(WorkerId(2)), ..Pace::default() };
        assert_eq!(
            throttle.next(&mut apart, 1 << 20, 1 << 18, start, start + ms(10)),
            start + ms(250)
        );
        assert_eq!(throttle.next(&mut one, 0, 1 << 20, start, start + ms(900)), start + ms(900));
        let mut busy = Pace { has_clients: true, ..Pace::default() };
        assert_eq!(busy.chunk_bytes(1 << 30), 64 << 10);
        assert_eq!(
            Throttle::default().next(&mut busy, 1 << 30, 64 << 10, start, start + ms(2)),
            start + ms(8)
        );
    }
}
