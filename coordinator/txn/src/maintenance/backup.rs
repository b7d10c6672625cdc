//! Reads and writes for `partita backup` and `partita restore` ([`catalog::backup`]). Each call
//! follows moves and failovers.

use std::sync::Arc;
use std::time::Duration;

use batch::access::paths::partition_ref;
use bytes::Bytes;
use catalog::backup::tenancy::Tenancy;
use catalog::backup::{Call, Reply, Request};
use catalog::objects::PartitionMap;
use common::error::Report;
use common::ids::RelationId;
use common::sqlstate::SqlState;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest, Versions};
use rpc::worker_api::{LockWait, Precondition};
use schema::write_set::{Destination, WriteSet};
use tokio::time::Instant;

use crate::coordinator::Coordinator;
use crate::transaction::{Committed, commit_statement};

/// For how long a call is repeated that meets a move, a failover or a schema change, and the pause
/// in between.
const RETRY_TIME: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl Coordinator {
    /// Carries out a request of a superuser.
    pub async fn backup_request(self: &Arc<Self>, request: &Request) -> Result<Reply, Report> {
        let deadline = Instant::now() + RETRY_TIME;
        loop {
            let done = match request {
                Request::Catalog(call) => self.change_for_backup(call).await,
                Request::Read(wanted) => self.read_versions(wanted).await,
                Request::Write { relation, rows } => self.write_restored(*relation, rows).await,
                Request::Tenancy(table) => Tenancy::of(&self.state(), *table).map(|tenancy| {
                    Reply::Tenancy(Tenancy { cluster: Some(self.cache.cluster()), ..tenancy })
                }),
            };
            match done {
                Err(error) if is_transient(&error) && Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_PAUSE).await
                }
                done => return done.map_err(|error| error.with(|error| error.retryable = false)),
            }
        }
    }

    async fn ask_catalog(&self, call: &Call) -> Result<Reply, Report> {
        Ok(Reply::decode(&self.catalog.backup(call.encode()).await?)?)
    }

    async fn change_for_backup(&self, call: &Call) -> Result<Reply, Report> {
        let reply = self.ask_catalog(call).await?;
        self.catch_up().await.map(|()| reply)
    }

    /// Reads in the partition that has the first key.
    async fn read_versions(&self, wanted: &Versions) -> Result<Reply, Report> {
        let state = self.cache.current();
        let (map, dropped_at) = match state.partition_map(wanted.relation) {
            Some(map) => (map, None),
            None => match self.ask_catalog(&Call::LastMap(wanted.relation)).await? {
                Reply::LastMap(Some((map, at))) => (Arc::new(map), Some(at)),
                _ => {
                    return Err(Report::new(
                        SqlState::SNAPSHOT_TOO_OLD,
                        "the hold of this backup has ended",
                    ));
                }
            },
        };
        let PartitionMap { partitions, .. } = map.as_ref();
        let position =
            partitions.partition_point(|partition| partition.lower <= wanted.lo).saturating_sub(1);
        let end = partitions
            .get(position + 1)
            .map(|next| next.lower.clone())
            .filter(|end| wanted.hi.as_ref().is_none_or(|hi| end < hi));
        let partition = &partitions[position];
        if let Some(at) = dropped_at.filter(|_| state.group(partition.group).is_none()) {
            return Ok(Reply::Lost(at));
        }
        let wanted = Versions { hi: end.clone().or_else(|| wanted.hi.clone()), ..wanted.clone() };
        let request = MaintenanceRequest::Export {
            version: state.version(),
            partition: partition_ref(partition),
            wanted,
        };
        let MaintenanceReply::Exported(mut exported) =
            self.leader(partition.group)?.maintenance(request).await?
        else {
            return Err(Report::internal(
                "a worker has answered a read of versions with something else",
            ));
        };
        exported.next = exported.next.or(end);
        Ok(Reply::Rows(exported))
    }

    /// The owners add the entries of local indexes, and feed the asynchronous ones.
    async fn write_restored(
        self: &Arc<Self>,
        relation: RelationId,
        rows: &[(Bytes, Bytes)],
    ) -> Result<Reply, Report> {
        let state = self.cache.current();
        let Some((map, bounds)) = state
            .partition_map(relation)
            .zip(state.bounds(relation))
            .filter(|_| state.restore().is_some())
        else {
            return Err(Report::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "these rows belong to no restore that is in progress",
            ));
        };
        let (to, mut writes) = (
            Destination { relation, map: &map, bounds: &bounds, constraint: None },
            WriteSet::default(),
        );
        rows.iter().for_each(|(key, row)| {
            writes.add(to, key.clone(), Some(row.clone()), Precondition::None)
        });
        match commit_statement(self, state.version(), &mut writes, LockWait::FOREVER).await? {
            Committed::At(_) => Ok(Reply::Done),
            Committed::Refused(_) => Err(Report::new(
                SqlState::DATA_CORRUPTED,
                "the rows of the backup violate a unique index",
            )),
        }
    }
}

/// Every request can be carried out twice.
fn is_transient(error: &Report) -> bool {
    let passing = [
        SqlState::SERIALIZATION_FAILURE,
        SqlState::STATEMENT_COMPLETION_UNKNOWN,
        SqlState::DEADLOCK_DETECTED,
    ];
    error.retryable
        || passing.contains(&error.sqlstate)
        || error.sqlstate.as_str().starts_with("08")
}
