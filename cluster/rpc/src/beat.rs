//! The timers of periodic work. All of a process fire at multiples of their periods from one
//! origin. So an idle node wakes once for all its groups and tasks, and their messages share
//! packets. The origin is a multiple of the periods by the time of day, so the messages of other
//! nodes come at about the same moment too. Only the CPU time of an idle node depends on that.

use std::sync::LazyLock;
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use common::simulation;
use tokio::time::{Instant, Sleep};

/// Periods are multiples of this, which is the time between the heartbeats of a group.
pub const BEAT: Duration = Duration::from_millis(200);

/// A node's periodic calls of the catalog are made at multiples of this, [`before_beat`].
pub const REPORT: Duration = BEAT.saturating_mul(4);

/// A multiple of the periods of all reports.
const CYCLE: Duration = REPORT.saturating_mul(12);

static ORIGIN: LazyLock<Instant> = LazyLock::new(|| {
    let micros = if simulation::is_active() { 0 } else { SystemClock::new().unix_micros() };
    let (now, past) = (Instant::now(), u128::from(micros.unsigned_abs()) % CYCLE.as_micros());
    now.checked_sub(Duration::from_micros(past as u64)).unwrap_or(now)
});

/// Sleeps until the next multiple of a period.
pub fn beat(period: Duration) -> Sleep {
    beat_after(period, Instant::now())
}

/// Sleeps until the first multiple of a period after a moment.
pub fn beat_after(period: Duration, moment: Instant) -> Sleep {
    tokio::time::sleep_until(next(period, moment))
}

/// Sleeps until a moment before the next multiple of a period: for a call whose answer is to go
/// out with the heartbeats.
pub fn before_beat(period: Duration) -> Sleep {
    const LEAD: Duration = Duration::from_millis(20);
    tokio::time::sleep_until(next(period, Instant::now() + LEAD) - LEAD)
}

fn next(period: Duration, moment: Instant) -> Instant {
    let past = moment.saturating_duration_since(*ORIGIN).as_nanos() % period.as_nanos();
    moment + period - Duration::from_nanos(past as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_that_begin_apart_end_together() {
        let at = |millis| *ORIGIN + Duration::from_millis(millis);
        assert_eq!([1, 130, 199].map(|begun| next(BEAT, at(begun))), [at(200); 3]);
        assert_eq!([next(BEAT, at(800)), next(5 * BEAT, at(310))], [at(1_000); 2]);
    }
}
