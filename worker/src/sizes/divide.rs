//! Keys that divide the ranges of a scan into parts of one size, from the indexes of table files.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::RelationId;
use rpc::worker_api::PartitionRef;
use storage::ScanRange;

use crate::core::Core;
use crate::error::Result;
use crate::read::read;

/// The size of a part is exact to about this fraction.
const STRETCHES_PER_PART: u64 = 8;

/// See [`rpc::maintenance_api::MaintenanceRequest::Divide`].
pub(crate) async fn divide(
    core: &Arc<Core>,
    relation: RelationId,
    ranges: Vec<(PartitionRef, Bytes, Option<Bytes>)>,
    parts: u32,
) -> Result<Vec<Bytes>> {
    let (engine, parts) = (Arc::clone(&core.engine), u64::from(parts.max(1)));
    read(false, move || {
        let ranges = ranges.iter().map(|(partition, lo, hi)| {
            let range = ScanRange { relation, lo, hi: hi.as_deref(), reverse: false };
            (engine.view(partition.shard), range)
        });
        let (ranges, mut stretches) = (Vec::from_iter(ranges), BTreeMap::new());
        let sizes = ranges.iter().map(|(view, range)| view.stored_bytes(*range));
        let grain = sizes.sum::<Result<u64, _>>()? / (parts * STRETCHES_PER_PART);
        for (view, range) in &ranges {
            for (start, bytes) in view.stretches(*range, grain)? {
                *stretches.entry(start).or_default() += bytes;
            }
        }
        Ok(cuts(stretches, parts))
    })
    .await
}

/// `stretches` has the size of the keys from each of some keys on.
fn cuts(stretches: BTreeMap<Vec<u8>, u64>, parts: u64) -> Vec<Bytes> {
    let total = u128::from(stretches.values().sum::<u64>()).max(1);
    let (mut cuts, mut before, mut current) = (Vec::new(), 0, None);
    for (start, bytes) in stretches {
        // A stretch belongs to the part that has its middle.
        let part = u128::from(before + bytes / 2) * u128::from(parts) / total;
        let part = part.min(u128::from(parts - 1));
        if current.replace(part).is_some_and(|last| last != part) {
            cuts.push(start.into());
        }
        before += bytes;
    }
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_have_about_one_size() {
        let divided = |sizes: &[u64], parts| -> Vec<u8> {
            let stretches = (0..).map(|key| vec![key]).zip(sizes.iter().copied()).collect();
            cuts(stretches, parts).iter().map(|key| key[0]).collect()
        };
        assert_eq!(divided(&[10; 12], 4), [3, 6, 9]);
        assert_eq!(divided(&[60, 10, 10, 10, 10, 10, 10], 2), [1]);
        assert_eq!(divided(&[10, 10], 32), [1]);
        assert_eq!(divided(&[10, 10, 0], 2), [1]);
        assert!(divided(&[], 4).is_empty() && divided(&[10; 4], 1).is_empty());
    }
}
