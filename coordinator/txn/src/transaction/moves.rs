//! How a transaction follows partitions that move, split or merge while it runs.
//!
//! A partition stays in its group as long as a transaction has used it there. So before it sends
//! writes to a partition that is leaving, a transaction *claims* it by a request that locks no row.
//! A claim that is refused costs nothing: the writes are routed again. This spares the statement,
//! which may be a COPY or a COMMIT, the refusal of the writes themselves. While nothing moves, only
//! large writes are claimed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, PartitionId, RelationId};
use common::sqlstate::SqlState;
use futures::future::join_all;
use rpc::worker_api::{
    LockMode, LockRequest, LockWait, PartitionReads, PartitionRef, PartitionWrites, WriteRequest,
};
use schema::rerouting::{has_moved, rerouted};
use schema::write_set::WriteSet;

use crate::coordinator::Coordinator;
use crate::transaction::Transaction;

/// Writes of this size may be on their way for as long as a whole handover takes.
const LARGE_BYTES: usize = 256 << 10;
/// How often writes are routed again.
const ATTEMPTS_MAX: u32 = 20;

type Route = (GroupId, RelationId, PartitionRef);

/// Whether a group has refused a request because it knows a newer partition map.
pub fn is_stale(error: &Report) -> bool {
    error.retryable
        && matches!(
            error.sqlstate,
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE | rpc::error::TABLE_WAITED
        )
}

/// The partitions that a transaction has written, in the order of its first writes.
#[derive(Debug, Default)]
pub(super) struct WrittenPartitions {
    ordered: Vec<(RelationId, PartitionRef)>,
    ids: BTreeSet<(RelationId, PartitionId)>,
    /// The newest switch that is known to have moved none of them.
    checked: CatalogVersion,
}

impl WrittenPartitions {
    pub(super) fn len(&self) -> usize {
        self.ordered.len()
    }

    pub(super) fn add(&mut self, relation: RelationId, partition: PartitionRef) {
        if self.ids.insert((relation, partition.id)) {
            self.ordered.push((relation, partition));
        }
    }

    pub(super) fn truncate(&mut self, len: usize) {
        for (relation, partition) in self.ordered.drain(len.min(self.ordered.len())..) {
            self.ids.remove(&(relation, partition.id));
        }
    }
}

impl Coordinator {
    /// Refuses a plan of that version for a snapshot that was just taken, if a partition may have
    /// moved between the two. Its old owner would refuse too, but perhaps only after the client has
    /// got rows.
    pub async fn require_routes(&self, version: CatalogVersion) -> Result<(), Report> {
        if !self.cache.current().may_have_moved_since(version) {
            return Ok(());
        }
        Box::pin(self.catch_up()).await?;
        let stale = || {
            Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "partition map is stale")
                .with(|fields| fields.retryable = true)
        };
        if self.cache.current().last_switch().0 > version { Err(stale()) } else { Ok(()) }
    }

    /// Whether writes that were routed by that version need [`Transaction::follow_moves`].
    pub(super) fn may_meet_moves(&self, version: CatalogVersion, writes: &WriteSet) -> bool {
        let state = self.cache.peek();
        let is_moving = |(_, relation, partition): Route| {
            state.is_leaving(partition.id) || has_moved(&state, relation, partition)
        };
        state.may_have_moved_since(version) && writes.partitions().any(is_moving)
    }
}

impl Transaction {
    /// Fails if a partition that it has written has moved. That happens only after the old owner
    /// has lost or aborted the transaction, and the new owner cannot know it: reads there would
    /// miss its writes. No write may be on its way.
    pub fn require_unmoved(&mut self) -> Result<(), Report> {
        let state = self.coordinator.cache.peek();
        let switch = state.last_switch().0;
        if switch <= self.partitions.checked {
            return Ok(());
        }
        if self
            .partitions
            .ordered
            .iter()
            .any(|&(relation, partition)| has_moved(&state, relation, partition))
        {
            let message = "could not serialize access because the transaction has lost its locks \
                           in a partition that has moved";
            return Err(Report::new(SqlState::SERIALIZATION_FAILURE, message)
                .with_hint("The transaction might succeed if retried."));
        }
        self.partitions.checked = switch;
        Ok(())
    }

    /// Routes writes to where their partitions are and will stay; answers the version to send them
    /// with.
    pub async fn follow_moves(
        &mut self,
        version: CatalogVersion,
        writes: &mut WriteSet,
        wait: LockWait,
    ) -> Result<CatalogVersion, Report> {
        let is_large = writes.bytes() >= LARGE_BYTES;
        if !is_large && !self.coordinator.may_meet_moves(version, writes) {
            return Ok(version);
        }
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let state = self.coordinator.cache.current();
            writes.reroute(&state);
            let is_at_risk = |route: &Route| is_large || state.is_leaving(route.2.id);
            let routes = writes
                .partitions()
                .filter(|route| is_at_risk(route) && !self.claimed.contains(&route.2.id))
                .collect();
            let Err(error) =
                Box::pin(self.claim_writes(state.version().max(version), routes, wait)).await
            else {
                return Ok(state.version().max(version));
            };
            if attempts.next().is_none() || !Box::pin(self.has_missed_switch(&state, &error)).await
            {
                return Err(error);
            }
        }
    }

    async fn has_missed_switch(&self, state: &CatalogState, error: &Report) -> bool {
        is_stale(error)
            && self.coordinator.catch_up().await.is_ok()
            && self.coordinator.cache.current().last_switch() > state.last_switch()
    }

    async fn claim_writes(
        &mut self,
        catalog_version: CatalogVersion,
        routes: Vec<Route>,
        wait: LockWait,
    ) -> Result<(), Report> {
        let mut by_group: BTreeMap<GroupId, Vec<PartitionWrites>> = BTreeMap::new();
        for &(group, relation, partition) in &routes {
            by_group.entry(group).or_default().push(PartitionWrites {
                relation,
                partition,
                writes: Vec::new(),
                constraint: None,
            });
        }
        let claims = by_group.into_iter().map(|(group, partitions)| {
            let (known, leader) = (self.touch(group), self.coordinator.leader(group));
            let (transaction, stage) = (self.id, self.stage);
            let request = WriteRequest {
                catalog_version,
                transaction,
                partitions,
                wait,
                is_known: known.get(),
                stage,
                is_serializable: false,
                is_admitted: false,
                leased: Vec::new(),
                snapshot: None,
            };
            async move { leader?.write(request).await.map(|_| known.set()) }
        });
        join_all(claims.collect::<Vec<_>>()).await.into_iter().collect::<Result<(), _>>()?;
        self.claimed.extend(routes.iter().map(|route| route.2.id));
        Ok(())
    }

    /// A serializable transaction's reads by the groups that must validate them, and the version
    /// that says so. The new owner of a partition has all its versions. `logged` is where they were
    /// read.
    pub(super) async fn follow_reads(
        &mut self,
        logged: BTreeMap<GroupId, Vec<PartitionReads>>,
        wait: LockWait,
    ) -> Result<(CatalogVersion, BTreeMap<GroupId, Vec<PartitionReads>>), Report> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let state = self.coordinator.cache.current();
            let mut by_group: BTreeMap<GroupId, Vec<PartitionReads>> = BTreeMap::new();
            for (group, parts) in &logged {
                let shared = parts.iter().filter_map(|part| self.shared_part(&state, part));
                for (group, part) in shared.flat_map(|part| rerouted(&state, *group, &part)) {
                    by_group.entry(group).or_default().push(part);
                }
            }
            let Err(error) = self.claim_reads(&state, &by_group, wait).await else {
                return Ok((state.version(), by_group));
            };
            if attempts.next().is_none() || !self.has_missed_switch(&state, &error).await {
                // The validation reports a change of the schema as a conflict.
                return if is_stale(&error) { Ok((state.version(), by_group)) } else { Err(error) };
            }
        }
    }

    /// What others may have changed of a read. They write no key space that this transaction has
    /// created, and which it may have dropped again. Its own local index stands for the table.
    fn shared_part(&self, state: &CatalogState, part: &PartitionReads) -> Option<PartitionReads> {
        let is_own = |storage: RelationId| state.creator_of(storage) == Some(self.id);
        if !is_own(part.relation) {
            return Some(part.clone());
        }
        let table = part.rows_of.filter(|table| !is_own(*table))?;
        let (partition, ranges) = (part.partition, vec![(Bytes::new(), None)]);
        Some(PartitionReads { partition, relation: table, rows_of: None, ranges })
    }

    async fn claim_reads(
        &mut self,
        state: &CatalogState,
        reads: &BTreeMap<GroupId, Vec<PartitionReads>>,
        wait: LockWait,
    ) -> Result<(), Report> {
        for (group, parts) in reads {
            for part in parts.iter().filter(|part| state.is_leaving(part.partition.id)) {
                let known = self.touch(*group);
                let request = LockRequest {
                    catalog_version: state.version(),
                    transaction: self.id,
                    relation: part.rows_of.unwrap_or(part.relation),
                    partition: part.partition,
                    keys: Vec::new(),
                    mode: LockMode::ForKeyShare,
                    wait,
                    rows_max: None,
                    may_depend: false,
                    is_known: known.get(),
                    stage: self.stage,
                };
                self.coordinator.leader(*group)?.lock(request).await?;
                known.set();
            }
        }
        Ok(())
    }
}
