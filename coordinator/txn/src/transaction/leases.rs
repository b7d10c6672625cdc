//! The [admission](super::admission) leases that a coordinator holds, and which it asks for.

use std::collections::HashMap;
use std::time::Duration;

use common::ids::RelationId;
use parking_lot::Mutex;
use rpc::worker_api::PartitionRef;

/// A lease delays the schema changes of its table, so it is not asked of an owner that is nearer.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(4);
/// A lease is to last for so many round trips.
const LEASE_ROUND_TRIPS: u32 = 16;
/// Partitions that are remembered; one more makes the coordinator forget all.
const PARTITIONS_MAX: usize = 4_096;

pub(super) type Target = (RelationId, PartitionRef);

/// What a coordinator knows of the partitions that it inserts into. Times are of its monotonic
/// clock.
#[derive(Debug, Default)]
pub(crate) struct AdmissionLeases(Mutex<HashMap<Target, Lease>>);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lease {
    pub(super) ends: Duration,
    /// How long the last two admissions have taken.
    took: [Duration; 2],
}

impl Lease {
    /// The length to ask for next.
    pub(super) fn wanted_ms(&self) -> u32 {
        let round_trip = Some(self.took[0].min(self.took[1])).filter(|it| *it >= ROUND_TRIP_MIN);
        let wanted = round_trip.unwrap_or_default() * LEASE_ROUND_TRIPS;
        wanted.as_millis().try_into().unwrap_or(u32::MAX)
    }
}

impl AdmissionLeases {
    pub(super) fn get(&self, target: Target) -> Lease {
        self.0.lock().get(&target).copied().unwrap_or_default()
    }

    /// Notes the answer to an admission.
    pub(super) fn note(&self, target: Target, sent: Duration, answered: Duration, granted_ms: u32) {
        let leases = &mut *self.0.lock();
        if leases.len() >= PARTITIONS_MAX {
            leases.clear();
        }
        let lease = leases.entry(target).or_default();
        lease.ends = lease.ends.max(sent + Duration::from_millis(granted_ms.into()));
        lease.took = [lease.took[1], answered.saturating_sub(sent)];
    }
}
