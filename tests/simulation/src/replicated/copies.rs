//! Invariants of the replicas after faults have stopped: they are where the catalog
//! wants them, and all of one group are the same.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::Group;
use common::ids::{GroupId, RelationId, ShardId, Timestamp};
use storage::{Engine, ScanRange};

use crate::cluster::Cluster;
use crate::network::Address;
use crate::nodes;

/// The key under which a replica's engine has the id of its last entry.
const APPLIED: &[u8] = b"raft/applied";

/// Whether a group has the replicas that are wanted, and no others.
pub(super) fn is_settled(group: &Group) -> bool {
    BTreeSet::from_iter(&group.members.voters) == BTreeSet::from_iter(&group.wanted)
        && group.members.learners.is_empty()
        && group.retiring.is_empty()
}

/// All nodes serve, no other belongs to the cluster, and each group has a leader and as many voters
/// as it can have.
pub(super) fn are_placed(cluster: &Cluster) -> Result<(), String> {
    let (state, addresses) = (cluster.nodes.state()?, cluster.addresses());
    let (hosts, running): (BTreeSet<_>, BTreeSet<_>) = (
        state.hosts().map(|host| host.id).collect(),
        addresses.iter().filter_map(|address| cluster.nodes.id(*address)).collect(),
    );
    if !cluster.is_whole() || hosts != running || state.hosts().any(|host| host.is_removed) {
        return Err(format!(
            "not all nodes are back: the directories are {running:?}, and the catalog has {:?}",
            Vec::from_iter(state.hosts())
        ));
    }
    let copies = (addresses.len().min(state.cluster_settings().replicas as usize) - 1) | 1;
    let is_well = |group: &Group| {
        is_settled(group)
            && group.wanted.len()
                == if group.placement.is_some() { state.copies_allowed(group) } else { copies }
            && !nodes::lease_holders(cluster, group.id).is_empty()
    };
    let unwell = state.all_groups().find(|group| !is_well(group));
    unwell.map_or(Ok(()), |group| {
        Err(format!("a group does not get a leader and {copies} copies: {group:?}"))
    })
}

/// The engines of all replicas at a moment at which those of each group have applied the same
/// entries.
pub(super) struct Level {
    groups: BTreeMap<GroupId, Vec<(Address, Arc<Engine>)>>,
    relations: BTreeSet<RelationId>,
}

/// The nodes hold just the replicas that are wanted; those have applied the same entries, and have
/// no undecided transaction.
pub(super) fn are_level(cluster: &Cluster) -> Result<Level, String> {
    are_placed(cluster)?;
    let (state, mut groups) = (cluster.nodes.state()?, BTreeMap::<_, Vec<_>>::new());
    for address in cluster.addresses() {
        for replica in
            nodes::life(cluster, address).ok_or("a node is away")?.host.replicas_running()
        {
            let engine =
                replica.engine().ok_or_else(|| format!("replica {} has no data", replica.key()))?;
            engine
                .scrub(storage::ScrubPosition::default(), usize::MAX)
                .map_err(|error| error.to_string())?;
            if let Some(damage) = replica.damage() {
                return Err(format!("replica {} stays damaged: {damage}", replica.key()));
            }
            let undecided = engine.recovered().map_err(|error| error.to_string())?;
            if !undecided.is_empty() {
                return Err(format!(
                    "replica {} has undecided transactions: {undecided:?}",
                    replica.key()
                ));
            }
            groups.entry(replica.key().group).or_default().push((address, engine));
        }
    }
    for group in state.all_groups().filter(|group| group.is_replicated) {
        let applied: Vec<_> = groups
            .get(&group.id)
            .into_iter()
            .flatten()
            .map(|(_, engine)| engine.metadata(ShardId(0), APPLIED))
            .collect();
        if applied.len() != group.wanted.len()
            || applied.iter().any(|id| id.is_none() || *id != applied[0])
        {
            return Err(format!("the replicas of group {} stay apart: {applied:?}", group.id));
        }
    }
    let relations = state
        .tables()
        .map(|table| table.storage)
        .chain(state.indexes().map(|index| index.storage))
        .collect();
    Ok(Level { groups, relations })
}

impl Level {
    /// Equal entries must have made equal log positions, metadata and rows.
    pub(super) fn compare(&self) -> Result<(), String> {
        for (group, engines) in &self.groups {
            let contents = |engine: &Engine| {
                Ok::<_, String>((
                    engine.log_end(),
                    engine.metadata_with_prefix(ShardId(0), b""),
                    self.rows(engine)?,
                ))
            };
            let (first, expected) = (engines[0].0, contents(&engines[0].1)?);
            for (address, engine) in &engines[1..] {
                let found = contents(engine)?;
                if found != expected {
                    return Err(format!(
                        "group {group} differs between {first:?} and \
                         {address:?}:\n{expected:?}\n{found:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn rows(&self, engine: &Engine) -> Result<Vec<(RelationId, Bytes, Bytes)>, String> {
        let mut rows = Vec::new();
        for view in (0..engine.shards()).map(|shard| engine.view(ShardId(shard))) {
            for relation in self.relations.iter().copied() {
                let all = ScanRange { relation, lo: &[], hi: None, reverse: false };
                let scanned =
                    view.scan(all, Timestamp(u64::MAX - 1), None, &mut |key, _, value| {
                        rows.push((
                            relation,
                            Bytes::copy_from_slice(key),
                            Bytes::copy_from_slice(value),
                        ));
                        ControlFlow::Continue(())
                    });
                scanned.map_err(|error| error.to_string())?;
            }
        }
        Ok(rows)
    }
}
