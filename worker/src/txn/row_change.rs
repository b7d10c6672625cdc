//! An UPDATE or DELETE by key that is locked, computed and committed in one call.

use std::sync::Arc;

use batch::row_program::RowChange;
use rpc::row_change::{ChangeRequest, ChangeResponse};
use rpc::worker_api::{
    CommitRequest, CommitResponse, LockedRow, PartitionWrites, Precondition, RowWrite,
};

use crate::core::Core;
use crate::error::Result;
use crate::txn::row_locks::Purpose;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::change_row`].
    pub(crate) async fn change_row(
        self: &Arc<Self>,
        request: ChangeRequest,
    ) -> Result<ChangeResponse> {
        let ChangeRequest { lock, program, arguments, returns_row } = request;
        let locked = self.lock(lock.clone(), Purpose::Write).await?.pop();
        let (Some(LockedRow::Found(found)), [key]) = (&locked, &lock.keys[..]) else {
            return Ok(ChangeResponse::Locked(locked.unwrap_or(LockedRow::Missing)));
        };
        let declined = || ChangeResponse::Locked(LockedRow::Found(found.clone()));
        let row = match self.programs.run(&self.clock, &program, &found.row, &arguments) {
            Some(RowChange::Update(row)) => Some(row),
            Some(RowChange::Delete) => None,
            None => return Ok(declined()),
        };
        let returned = returns_row.then(|| row.as_ref().unwrap_or(&found.row).clone());
        let writes = vec![RowWrite { key: key.clone(), row, precondition: Precondition::None }];
        let (relation, partition) = (lock.relation, lock.partition);
        let commit = CommitRequest {
            catalog_version: lock.catalog_version,
            transaction: Some(lock.transaction),
            writes: vec![PartitionWrites { relation, partition, writes, constraint: None }],
            wait: lock.wait,
            is_known: true,
            validation: None,
            is_admitted: true,
            leased: Vec::new(),
        };
        Ok(match self.commit(commit).await? {
            CommitResponse::Committed(at) => ChangeResponse::Committed { at, row: returned },
            CommitResponse::Refused(_) => declined(),
        })
    }
}
