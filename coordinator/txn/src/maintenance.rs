//! Table maintenance at a coordinator.
//!
//! - [`load`]: the load of partitions, and hot keys.
//! - [`index_check`]: compares indexes with their tables, on demand and in the background.
//! - [`frequent`]: the statements that run often.
//! - [`counters`]: calls of statements and uses of tables. `statistics`: their sum over the
//!   cluster. [`timeline`]: throughput and load over the last minutes.
//! - `backup`: reads and writes for `partita backup` and `partita restore`.
//! - `plans`: rebalancing plans.
//! - [`samples`]: sampled transactions. [`following`]: leaders go where their clients are.
//! - [`transient`]: schemas that last as long as a task.

mod backup;
pub mod counters;
pub mod following;
pub mod frequent;
pub mod index_check;
pub mod load;
mod plans;
pub mod samples;
mod statistics;
pub mod timeline;
pub mod transient;

use std::collections::BTreeSet;

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, RelationId};
use futures::future::try_join_all;
use rpc::coordinator_api::StatementInfo;
use rpc::maintenance_api::{GraphStatus, MaintenanceReply, MaintenanceRequest};

use crate::coordinator::Coordinator;

/// The groups that have partitions of these relations.
pub fn owners(
    state: &CatalogState,
    relations: impl IntoIterator<Item = RelationId>,
) -> BTreeSet<GroupId> {
    let maps = relations.into_iter().filter_map(|relation| state.partition_map(relation));
    maps.flat_map(|map| map.partitions.iter().map(|partition| partition.group).collect::<Vec<_>>())
        .collect()
}

impl Coordinator {
    /// The graphs of a group's vector indexes, with those of a version of the catalog.
    pub async fn graphs(
        &self,
        group: GroupId,
        version: CatalogVersion,
    ) -> Result<Vec<GraphStatus>, Report> {
        match self.leader(group)?.maintenance(MaintenanceRequest::Graphs { version }).await? {
            MaintenanceReply::Graphs(graphs) => Ok(graphs),
            _ => Err(Report::internal("a group has answered with something other than its graphs")),
        }
    }

    /// Whether background work for the whole cluster is this coordinator's. For a moment two may
    /// think so.
    pub fn is_caretaker(&self) -> bool {
        self.cache.current().coordinators().map(|known| &known.name).min()
            == Some(&self.options.name)
    }

    /// The frequent statements of all coordinators that answer.
    pub async fn frequent_statements(&self) -> Vec<StatementInfo> {
        let others = self.ask_others(|other| async move { other.statements().await }).await;
        self.frequent.merged_with(others.into_iter().flatten())
    }

    /// Waits for the transactions that have written a table, or locked rows of it, without knowing
    /// that state.
    pub async fn await_users(
        &self,
        state: &CatalogState,
        relation: RelationId,
    ) -> Result<(), Report> {
        let calls = owners(state, [relation]).into_iter().map(|group| async move {
            let request = MaintenanceRequest::AwaitUsers { version: state.version(), relation };
            self.leader(group)?.maintenance(request).await
        });
        try_join_all(calls).await.map(drop)
    }
}
