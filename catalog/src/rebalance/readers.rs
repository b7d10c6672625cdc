//! Read replicas: copies of a group that follow its log, never vote, and serve stale reads.

use common::error::Report;
use common::ids::{PartitionId, WorkerId};
use common::sqlstate::SqlState;

use crate::state::CatalogState;
use crate::state::changes::Change;

/// The change that gives the group of a partition a read replica on a worker, or takes it away.
/// There is none to make if the worker has a copy.
pub fn change(
    state: &CatalogState,
    partition: PartitionId,
    worker: WorkerId,
    is_wanted: bool,
) -> Result<Option<Change>, Report> {
    let missing =
        |what: String| Report::new(SqlState::UNDEFINED_OBJECT, format!("{what} does not exist"));
    let found = state
        .partition_maps()
        .find_map(|map| state.group(map.partitions[map.position(partition)?].group));
    let group = found.ok_or_else(|| missing(format!("partition {partition}")))?;
    let host = state
        .worker(worker)
        .filter(|host| !host.is_removed && host.shards > 0)
        .ok_or_else(|| missing(format!("worker {worker}")))?;
    let mut readers: Vec<WorkerId> = group.readers.iter().map(|reader| reader.worker).collect();
    let has_address =
        |id: WorkerId| state.worker(id).is_some_and(|known| !known.address.is_empty());
    match (is_wanted, readers.contains(&worker)) {
        (false, true) => readers.retain(|reader| *reader != worker),
        (false, false) => {
            return Err(missing(format!(
                "a read replica of partition {partition} on worker {worker}"
            )));
        }
        (true, is_reader)
            if is_reader || group.wanted.iter().any(|voter| voter.worker == worker) =>
        {
            return Ok(None);
        }
        (true, _) if let Some(wish) = group.placement.as_ref().filter(|it| !it.admits(host)) => {
            let message = format!("worker {worker} may not hold rows that are placed in {wish}");
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        (true, _)
            if host.may_hold(group.id)
                && group.wanted.iter().all(|voter| has_address(voter.worker)) =>
        {
            readers.push(worker)
        }
        (true, _) => {
            let report = Report::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the workers of one process keep one copy of each partition",
            );
            return Err(report.with_hint("Read replicas need a cluster of nodes."));
        }
    }
    Ok(Some(Change::SetReaders { group: group.id, epoch: group.epoch, readers }))
}
