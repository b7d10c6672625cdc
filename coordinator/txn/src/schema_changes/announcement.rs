//! A transaction announces the sequences that it locks among its pending changes. So every
//! coordinator learns of them with the catalog, and they are withdrawn if its own coordinator dies.

use catalog::error::CatalogError;
use catalog::state::changes::Change;
use catalog::state::pending::{AwaitedUsers, PendingChanges, Step};
use common::error::Report;
use common::ids::{CatalogVersion, Oid};

use super::{ATTEMPTS_MAX, PendingStatus, SchemaChanges, concurrent_change};

impl SchemaChanges {
    /// Returns the version that has the announcement, once every coordinator with a lease knows it.
    pub async fn announce_sequence(
        &self,
        sequence: Oid,
        awaited: AwaitedUsers,
    ) -> Result<CatalogVersion, Report> {
        let pending = PendingChanges {
            node: self.coordinator.options.name.clone(),
            sequences: [(sequence, awaited)].into(),
            ..PendingChanges::default()
        };
        let change = [Change::OfTransaction(self.transaction, Step::Add(pending))];
        for _ in 0..ATTEMPTS_MAX {
            let (whole, before) = (self.coordinator.cache.current(), self.changes.lock().status);
            let is_listed = whole.pending_changes().any(|(id, _)| id == self.transaction);
            if before == PendingStatus::Complete && !is_listed {
                return Err(CatalogError::Discarded.into());
            }
            self.changes.lock().status = PendingStatus::Unknown;
            match self.coordinator.propose(whole.version(), &change).await {
                Ok(version) => {
                    if before != PendingStatus::Unknown {
                        self.changes.lock().status = PendingStatus::Complete;
                    }
                    return Ok(version);
                }
                Err(error) if error.retryable => {
                    self.changes.lock().status = before;
                    self.coordinator.await_next_version(whole.version(), error).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Err(concurrent_change())
    }
}
