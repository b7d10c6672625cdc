//! The snapshot of a statement that may read stale data (`partita.read_staleness`).
//!
//! A replica can serve, without its leader, every snapshot in its [`Closed`] range. The snapshot is
//! chosen from the ranges of each group's nearest replica, so neither the oracle nor any leader is
//! asked. A group whose nearest replica is too far behind has no say: its reads go to a replica
//! that has the snapshot, at the worst to its leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Worker;
use catalog::oracle::physical_micros;
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, GroupId, Timestamp};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rpc::host_api::Closed;
use rpc::route::Locality;

use crate::coordinator::Coordinator;
use crate::snapshots::Snapshot;

/// How long the ranges are used before the replicas are asked again.
const RANGES_KEPT: Duration = Duration::from_millis(100);
/// How long hosts may take to answer before those that are further away are asked.
const ANSWER_WAIT: Duration = Duration::from_millis(250);

/// What a coordinator knows of the snapshots that followers can serve.
#[derive(Debug, Default)]
pub(crate) struct StaleReads {
    /// Held while the replicas are asked, so that all who wait share one answer.
    ranges: tokio::sync::Mutex<Option<Ranges>>,
    /// The newest schema version, and a timestamp that is not before its change.
    schema: Mutex<Option<(CatalogVersion, Timestamp)>>,
}

/// The closed ranges of the groups' nearest replicas.
#[derive(Debug)]
struct Ranges {
    /// By the monotonic clock.
    answered: Duration,
    closed: Vec<Closed>,
}

impl StaleReads {
    /// A timestamp that is not before the last schema change: that of the first state that was seen
    /// with it. Plans do not fit older rows.
    pub(crate) fn schema_changed_by(&self, state: &CatalogState) -> Timestamp {
        let mut schema = self.schema.lock();
        let known = schema.filter(|(version, _)| *version >= state.schema_version());
        schema.insert(known.unwrap_or((state.schema_version(), state.made_at()))).1
    }
}

impl Coordinator {
    /// A snapshot that followers can serve, and that is no older than `bound`; `None` if the
    /// statement must read a fresh one.
    pub async fn stale_snapshot(&self, bound: Duration) -> Option<Arc<Snapshot>> {
        if !self.has_replicated_groups() {
            return None;
        }
        let mut ranges = self.stale_reads.ranges.lock().await;
        let age = |ranges: &Ranges| self.clock.monotonic().saturating_sub(ranges.answered);
        if ranges.as_ref().is_none_or(|ranges| age(ranges) > RANGES_KEPT) {
            let closed = self.nearest_ranges().await;
            *ranges = Some(Ranges { answered: self.clock.monotonic(), closed });
        }
        let ranges = ranges.as_ref()?;
        let at = choose(&ranges.closed, age(ranges), self.clock.unix_micros(), bound)?;
        (self.knows_schema_at(at)
            && at >= self.stale_reads.schema_changed_by(&self.cache.current()))
        .then(|| self.snapshots.keep(at))
    }

    async fn nearest_ranges(&self) -> Vec<Closed> {
        let state = self.cache.current();
        let groups: Vec<GroupId> =
            state.groups().filter(|group| group.is_replicated).map(|group| group.id).collect();
        let mut found = HashMap::new();
        for distance in std::iter::once(None).chain((0..=Locality::FARTHEST).map(Some)) {
            let hosts = state.workers().filter(|worker| self.distance(worker) == distance);
            let mut answers: FuturesUnordered<_> =
                hosts.map(|worker| self.replicas_of(&state, worker, ANSWER_WAIT)).collect();
            while found.len() < groups.len()
                && let Some(answer) = answers.next().await
            {
                for status in
                    answer.into_iter().flatten().filter(|status| groups.contains(&status.group))
                {
                    if let Some(closed) = status.closed {
                        found.entry(status.group).or_insert(closed);
                    }
                }
            }
        }
        found.into_values().collect()
    }

    /// `None` for this process.
    fn distance(&self, worker: &Worker) -> Option<u8> {
        (worker.address != self.options.address)
            .then(|| self.directory.locality().distance(&worker.locality()))
    }
}

/// The newest snapshot that all replicas have whose range is recent enough, and that no replica has
/// dropped. The ranges were reported `since` ago. The age of a range is measured twice: timestamps
/// may run ahead of this node's clock, and a replica may have learnt of an old one just now.
fn choose(
    ranges: &[Closed],
    since: Duration,
    now_micros: i64,
    bound: Duration,
) -> Option<Timestamp> {
    let kept_from = ranges.iter().map(|closed| closed.oldest).max()?;
    let is_recent = |closed: &&Closed| {
        let by_clock = Duration::from_micros(
            u64::try_from(now_micros.saturating_sub(physical_micros(closed.newest))).unwrap_or(0),
        );
        by_clock.max(Duration::from_millis(closed.age_ms).saturating_add(since)) <= bound
    };
    ranges
        .iter()
        .filter(is_recent)
        .map(|closed| closed.newest)
        .filter(|newest| *newest >= kept_from)
        .min()
}

#[cfg(test)]
mod tests {
    use catalog::oracle::at_micros;

    use super::*;

    /// The second of the snapshot at second 100, within 5 seconds, of ranges (oldest, newest, age)
    /// in seconds that were reported a second ago.
    fn chosen(ranges: &[(i64, i64, u64)]) -> Option<i64> {
        let at = |seconds: i64| at_micros(seconds * 1_000_000);
        let closed = |(oldest, newest, age): &(i64, i64, u64)| Closed {
            oldest: at(*oldest),
            newest: at(*newest),
            age_ms: age * 1_000,
        };
        let ranges: Vec<Closed> = ranges.iter().map(closed).collect();
        choose(&ranges, Duration::from_secs(1), 100_000_000, Duration::from_secs(5))
            .map(|at| physical_micros(at) / 1_000_000)
    }

    #[test]
    fn the_snapshot_is_recent_and_kept_by_all() {
        assert_eq!(chosen(&[(80, 99, 0), (80, 97, 0)]), Some(97));
        assert_eq!(chosen(&[(80, 99, 0), (80, 94, 0)]), Some(99), "too old by the clock");
        assert_eq!(chosen(&[(80, 109, 5)]), None, "too old although its timestamp is ahead");
        assert_eq!(chosen(&[(98, 99, 0), (80, 97, 0)]), Some(99), "dropped by another group");
        assert_eq!(chosen(&[]), None);
    }
}
