//! The sessions that wait for locks, and those that block them.

use std::collections::BTreeSet;

use common::datum::Datum;
use common::ids::GroupId;
use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::locks::{LockTarget, LockWaiter};

use super::{group_number, worker_number};
use crate::rows::pg_catalog::locks::{all_waits, lock_type, relation};
use crate::rows::{NULL, Reading, Row, big, text};

/// `partita.lock_waits`: who waits for whom, and where.
pub(crate) fn lock_waits(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (mut waits, leaders) = tokio::join!(all_waits(coordinator), reading.leaders());
        waits.sort_by_key(|(group, wait)| (wait.owner, *group, wait.ticket));
        let row = |(group, wait): (GroupId, LockWaiter)| {
            let kind = if matches!(wait.target, LockTarget::Row(_)) {
                "row"
            } else {
                lock_type(wait.target)
            };
            let table = match wait.target {
                LockTarget::Row(table) | LockTarget::Table(table) => {
                    relation(reading.catalog, table)
                }
                LockTarget::Advisory(_) => NULL,
            };
            let blockers: BTreeSet<i32> =
                wait.blockers.iter().map(|blocker| blocker.session).collect();
            vec![
                Datum::Int4(wait.owner.session),
                Datum::Array(blockers.into_iter().map(Datum::Int4).collect()),
                leaders.worker_of(group).map_or(NULL, worker_number),
                text(kind),
                table,
                text(wait.mode.name()),
                big(wait.waited_ms),
                group_number(group),
            ]
        };
        waits.into_iter().map(row).collect()
    }
    .boxed()
}
