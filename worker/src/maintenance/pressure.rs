//! Divides the node's use of its processors among the partitions, by the sampled requests.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use common::ids::PartitionId;
use common::machine::Machine;
use rpc::handover_api::Pressure;
use rpc::maintenance_api::LoadSample;

/// A write costs a leader about as much as so many reads.
const WRITE_COST: f64 = 4.0;
/// A partition with a smaller share of the processors reports no keys.
const SHARE_MIN: f64 = 0.02;
/// Keys that a partition reports at most, and the samples that each stands for at least.
const QUANTILES_MAX: usize = 128;
const SAMPLES_MIN: usize = 4;
/// The CPU time is measured over at least this long.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// The share of its processors that this process uses.
#[derive(Debug, Default)]
pub(super) struct CpuMeter {
    /// The time of the last measurement, and the CPU time then.
    last: Option<(Duration, Duration)>,
    share: f64,
}

impl CpuMeter {
    /// Since the last call. A group that is not in use does not ask the system, and the nodes of a
    /// simulation use none.
    pub(super) fn share(&mut self, now: Duration, is_in_use: bool) -> f64 {
        if !is_in_use {
            *self = Self::default();
            return 0.0;
        }
        let is_due = self.last.is_none_or(|(then, _)| now >= then + PERIOD_MIN);
        if is_due
            && !common::simulation::is_active()
            && let Some(used) = Machine::own().cpu_time()
            && let Some((then, before)) = self.last.replace((now, used))
        {
            let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
            let busy = used.saturating_sub(before).div_duration_f64(now - then);
            self.share = busy / Machine::own().cores(cores.min(common::tasks::threads()));
        }
        self.share
    }
}

/// Of the partitions that have samples. Those are in the order of their times.
pub(super) fn pressures(samples: &[LoadSample], cpu_share: f64) -> BTreeMap<PartitionId, Pressure> {
    let mut by_partition: BTreeMap<PartitionId, Vec<&LoadSample>> = BTreeMap::new();
    for sample in samples {
        by_partition.entry(sample.partition).or_default().push(sample);
    }
    let total: f64 = samples.iter().map(cost).sum();
    let pressure = |own: Vec<&LoadSample>| {
        let insert_cost = own.iter().copied().filter(|it| it.is_insert).map(cost).sum();
        let cost: f64 = own.iter().copied().map(cost).sum();
        let cpu_share = cpu_share * cost / total;
        let (is_costly, writes) =
            (cpu_share >= SHARE_MIN, own.iter().filter(|it| it.is_write).count());
        let moves = is_costly && is_moving(&own);
        let is_tail = moves && 2 * writes > own.len();
        let quantiles = if is_costly && !moves { quantiles(own) } else { Vec::new() };
        Pressure { cost, cpu_share, quantiles, is_tail, insert_cost }
    };
    by_partition.into_iter().map(|(id, own)| (id, pressure(own))).collect()
}

fn cost(sample: &LoadSample) -> f64 {
    sample.rate * if sample.is_write { WRITE_COST } else { 1.0 }
}

/// Whether most of the later keys lie beyond nearly all of the earlier ones. A split among them
/// would leave all future requests on one side.
fn is_moving(samples: &[&LoadSample]) -> bool {
    let (earlier, later) = samples.split_at(samples.len() / 2);
    let mut keys: Vec<&Bytes> = earlier.iter().map(|sample| &sample.key).collect();
    keys.sort_unstable();
    let Some(low) = keys.get(keys.len() / 20) else { return false };
    let usual = *low..=keys[keys.len() - 1 - keys.len() / 20];
    2 * later.iter().filter(|sample| !usual.contains(&&sample.key)).count() > later.len()
}

fn quantiles(mut samples: Vec<&LoadSample>) -> Vec<Bytes> {
    samples.sort_unstable_by_key(|sample| &sample.key);
    let count = QUANTILES_MAX.min(samples.len() / SAMPLES_MIN);
    let step = samples.iter().copied().map(cost).sum::<f64>() / count as f64;
    let (mut keys, mut passed) = (Vec::with_capacity(count), 0.0);
    for sample in samples {
        passed += cost(sample);
        while keys.len() < count && (keys.len() as f64) * step < passed {
            keys.push(sample.key.clone());
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use common::ids::RelationId;

    use super::*;

    fn sample(partition: u64, key: u32, is_write: bool) -> LoadSample {
        let (relation, key) = (RelationId(1), Bytes::copy_from_slice(&key.to_be_bytes()));
        let (is_insert, partition) = (partition == 2, PartitionId(partition));
        LoadSample { relation, partition, key, is_write, is_insert, rate: 1.0 }
    }

    #[test]
    fn quantiles_follow_the_cost_and_ascending_keys_have_none() {
        // Keys below 200 are written, and cost as much as the 800 above.
        let scattered = (0..1_000).map(|n| n * 617 % 1_000).map(|key| sample(1, key, key < 200));
        let ascending = (0..400).map(|key| sample(2, key, true));
        let found = pressures(&scattered.chain(ascending).collect::<Vec<_>>(), 0.8);
        let (scattered, ascending) = (&found[&PartitionId(1)], &found[&PartitionId(2)]);
        assert_eq!((scattered.cost, ascending.cost), (1_600.0, 1_600.0));
        assert!((scattered.cpu_share - 0.4).abs() < 1e-9);
        assert_eq!(scattered.quantiles.len(), QUANTILES_MAX);
        assert_eq!(scattered.quantiles[QUANTILES_MAX / 2], 200_u32.to_be_bytes()[..]);
        assert_eq!(ascending.quantiles, Vec::<Bytes>::new());
        assert!(ascending.is_tail && !scattered.is_tail);
        assert_eq!((scattered.insert_cost, ascending.insert_cost), (0.0, 1_600.0));
    }
}
