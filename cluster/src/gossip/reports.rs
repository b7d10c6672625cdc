//! Health reports that nodes gossip, and the detection of slow nodes from them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use common::ids::WorkerId;
use common::msgpack;
use foca::{BroadcastHandler, Invalidates};
use parking_lot::Mutex;
use rpc::host_api::Rumour;
use serde::{Deserialize, Serialize};

use super::Member;

/// A peer is late when it answers after this long, and so many times later than the nearest one
/// does.
const LATE_DELAY: Duration = Duration::from_millis(25);
const LATE_FACTOR: u32 = 4;
/// A report names so many late peers at most.
const LATE_MAX: usize = 64;
/// A peer's delay is the shortest of so many last calls, so that a busy moment does not count.
const CALLS_KEPT: usize = 8;

/// How long the last calls to each peer have taken.
#[derive(Debug, Default)]
pub(super) struct Delays(BTreeMap<WorkerId, VecDeque<Duration>>);

impl Delays {
    /// Answers whether the last calls to that peer differ so much that its classification may be
    /// changing.
    pub(super) fn note(&mut self, peer: WorkerId, took: Duration) -> bool {
        let calls = self.0.entry(peer).or_default();
        calls.truncate(CALLS_KEPT - 1);
        calls.push_front(took);
        calls
            .iter()
            .any(|earlier| *earlier.max(&took) > LATE_DELAY.max(*earlier.min(&took) * LATE_FACTOR))
    }

    /// Those of these members that are late; forgets other peers.
    pub(super) fn late(&mut self, alive: &[Member]) -> Vec<WorkerId> {
        self.0.retain(|peer, _| alive.iter().any(|member| member.worker == *peer));
        let measured = self.0.iter().filter(|(_, calls)| calls.len() == CALLS_KEPT);
        let delays: Vec<(WorkerId, Duration)> =
            measured.filter_map(|(peer, calls)| Some((*peer, *calls.iter().min()?))).collect();
        let limit = delays
            .iter()
            .map(|(_, delay)| *delay * LATE_FACTOR)
            .min()
            .unwrap_or_default()
            .max(LATE_DELAY);
        delays
            .into_iter()
            .filter(|(_, delay)| *delay > limit)
            .map(|(peer, _)| peer)
            .take(LATE_MAX)
            .collect()
    }
}

/// One node's report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct NodeReport {
    pub(super) member: Member,
    /// Rises with each report of that member.
    pub(super) number: u64,
    pub(super) load: u64,
    pub(super) late: Vec<WorkerId>,
}

impl Invalidates for NodeReport {
    fn invalidates(&self, other: &Self) -> bool {
        self.member.worker == other.member.worker
            && (self.member.run, self.number) > (other.member.run, other.number)
    }
}

/// The newest report of each node.
#[derive(Clone, Debug, Default)]
pub(super) struct Reports(Arc<Mutex<BTreeMap<WorkerId, NodeReport>>>);

impl BroadcastHandler<Member> for Reports {
    type Key = NodeReport;
    type Error = msgpack::DecodeError;

    fn receive_item(
        &mut self,
        data: &[u8],
        _: Option<&Member>,
    ) -> Result<Option<NodeReport>, Self::Error> {
        let (report, mut known) = (msgpack::decode::<NodeReport>(data)?, self.0.lock());
        if known.get(&report.member.worker).is_some_and(|known| !report.invalidates(known)) {
            return Ok(None);
        }
        known.insert(report.member.worker, report.clone());
        Ok(Some(report))
    }
}

impl Reports {
    /// What is known of the members that are alive; forgets the others. One is slow when most of
    /// the others find it late.
    pub(super) fn rumours(&self, alive: &[Member]) -> Vec<Rumour> {
        let mut known = self.0.lock();
        known.retain(|_, report| alive.contains(&report.member));
        let is_slow = |worker: &WorkerId| {
            2 * known.values().filter(|report| report.late.contains(worker)).count() >= known.len()
        };
        known
            .iter()
            .map(|(worker, report)| Rumour {
                worker: *worker,
                is_slow: is_slow(worker),
                load: report.load,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slow ones of nodes 0 to 2, when a call from one to another takes so many milliseconds.
    fn slow(millis: impl Fn(u32, u32) -> u64) -> Vec<u32> {
        let (alive, mut reports) =
            ([0, 1, 2].map(|id| Member { worker: WorkerId(id), run: 1 }), Reports::default());
        for member in alive {
            let mut delays = Delays::default();
            for peer in alive
                .iter()
                .filter(|peer| **peer != member)
                .flat_map(|peer| [peer.worker; CALLS_KEPT])
            {
                delays.note(peer, Duration::from_millis(millis(member.worker.0, peer.0)));
            }
            let report = NodeReport { member, number: 1, load: 0, late: delays.late(&alive) };
            reports.receive_item(&rmp_serde::to_vec(&report).unwrap(), None).unwrap();
        }
        reports
            .rumours(&alive)
            .into_iter()
            .filter(|rumour| rumour.is_slow)
            .map(|rumour| rumour.worker.0)
            .collect()
    }

    #[test]
    fn a_node_is_slow_when_most_others_find_it_so() {
        assert_eq!(slow(|from, to| if from == 2 || to == 2 { 100 } else { 1 }), [2]);
        assert_eq!(slow(|_, to| if to == 1 { 100 } else { 1 }), [1]);
        assert_eq!(slow(|_, to| if to == 1 { 10 } else { 1 }), [0; 0], "too short to matter");
        assert_eq!(slow(|from, to| 60 + u64::from(from + to) * 20), [0; 0], "all are far apart");
        assert_eq!(
            slow(|from, to| if from + to == 3 { 100 } else { 1 }),
            [0; 0],
            "one link is slow, and no node"
        );
    }
}
