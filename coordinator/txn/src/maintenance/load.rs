//! The load of the last seconds, from the samples that the groups' leaders take.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use catalog::objects::{PartitionMap, Partitioning};
use common::ids::{PartitionId, RelationId};
use futures::future::BoxFuture;
use futures::future::join_all;
use partition::hot_keys::{self, HotKey, Sample};
use rpc::host_api::{PeerCall, Rumour};
use rpc::maintenance_api::{LoadSample, MaintenanceReply, MaintenanceRequest};

use crate::coordinator::Coordinator;

/// A node that takes longer to answer is left out.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The samples of all groups that have answered.
#[derive(Debug, Default)]
pub struct Load(BTreeMap<RelationId, Vec<LoadSample>>);

impl Load {
    /// The relations that have any.
    pub fn relations(&self) -> impl Iterator<Item = RelationId> {
        self.0.keys().copied()
    }

    /// The samples of one.
    pub fn of(&self, relation: RelationId) -> &[LoadSample] {
        self.0.get(&relation).map_or(&[], Vec::as_slice)
    }

    /// Reads and writes a second.
    pub fn by_partition(&self) -> HashMap<PartitionId, [f64; 2]> {
        let mut rates: HashMap<PartitionId, [f64; 2]> = HashMap::new();
        self.0.values().flatten().for_each(|sample| {
            rates.entry(sample.partition).or_default()[usize::from(sample.is_write)] += sample.rate
        });
        rates
    }

    /// The hot spots of a relation, but for the keys that are salted.
    pub fn hot_keys(&self, partitioning: &Partitioning, map: &PartitionMap) -> Vec<HotKey<'_>> {
        let positions: HashMap<PartitionId, usize> =
            map.partitions.iter().enumerate().map(|(at, partition)| (partition.id, at)).collect();
        let samples = self.of(map.relation).iter().filter_map(
            |LoadSample { partition, key, is_write, rate, .. }| {
                Some(Sample {
                    partition: *positions.get(partition)?,
                    key,
                    is_write: *is_write,
                    rate: *rate,
                })
            },
        );
        let mut found = hot_keys::find(
            &partitioning.key,
            partitioning.columns.len(),
            &samples.collect::<Vec<_>>(),
        );
        found.retain(|hot| {
            hot.kind == hot_keys::Kind::Row
                || partitioning.key.salts.iter().all(|salt| salt.value != hot.value)
        });
        found
    }
}

impl Coordinator {
    /// Asks all groups at the same time.
    pub fn load(&self) -> BoxFuture<'_, Load> {
        Box::pin(async move {
            let state = self.cache.current();
            let calls = state.live_groups().map(|group| async move {
                tokio::time::timeout(
                    ANSWER_WAIT,
                    self.leader(group.id).ok()?.maintenance(MaintenanceRequest::Load),
                )
                .await
                .ok()?
                .ok()
            });
            let mut load = Load::default();
            for reply in join_all(calls).await {
                let Some(MaintenanceReply::Load(samples)) = reply else { continue };
                samples
                    .into_iter()
                    .for_each(|sample| load.0.entry(sample.relation).or_default().push(sample));
            }
            load
        })
    }

    /// What gossip says of the nodes, as this one or the first other that answers has heard it;
    /// `None` without any such node.
    pub async fn rumours(&self) -> Option<Vec<Rumour>> {
        let state = self.cache.current();
        let mut hosts: Vec<_> = state.hosts().filter(|host| !host.address.is_empty()).collect();
        hosts.sort_by_key(|host| {
            (host.address != self.options.address, host.state != catalog::objects::WorkerState::Up)
        });
        for host in
            hosts.into_iter().take(3).filter_map(|host| self.directory.host(&host.address).ok())
        {
            if let Ok(Ok(rumours)) =
                tokio::time::timeout(ANSWER_WAIT / 4, host.peer(PeerCall::Rumours)).await
            {
                return Some(rumours);
            }
        }
        None
    }
}
